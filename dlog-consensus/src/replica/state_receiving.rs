//! Receives a snapshot with a state on a follower. It assembles the parts, installs the state in
//! the state store, and only then resets the log.
//!
//! The order, and what a start finds after a crash:
//!
//! | crash after | state store | log | the start |
//! |---|---|---|---|
//! | some parts | old | old | normal; the parts are sent again |
//! | the state and its origin are synced | as of P | old | if the log lacks P, it is reset to P |
//! | the reset is durable | as of P | begins after P | normal |
//!
//! In the reverse order, a crash could leave a log that begins after P and a state from before P:
//! the commands in between would be lost. A state store that is ahead of the log is harmless: P is
//! committed, and the state machine skips the commands up to it. So nothing must be undone if the
//! leader changes and the log is never reset.

use super::Replica;
use crate::message::{MessageKind, PeerMessage};
use crate::output::Output;
use crate::snapshot::Snapshot;
use crate::state_image::Assembly;
use dlog_core::LogIndex;
use raft::StateRole;

/// Election timeouts after which an incomplete state is dropped, because its sender is gone. It is
/// longer than the sender itself waits.
const SILENT_ELECTIONS: u64 = 8;

/// A snapshot that arrives in parts, or is being installed.
pub(crate) struct Incoming {
    /// The last part's message without its bytes. The crate gets it once the state is installed.
    message: PeerMessage,
    head: Snapshot,
    assembly: Assembly,
    bytes: usize,
    installing: bool,
    /// The tick of the last part.
    heard: u64,
}

impl Incoming {
    /// The bytes that have arrived; all of them while the state is being installed.
    fn have(&self) -> usize {
        if self.installing { self.bytes } else { self.assembly.have() }
    }
}

impl Replica {
    /// Whether this snapshot would reset the log. Then its state must be installed first.
    pub(super) fn needs_state(&self, snapshot: &Snapshot) -> bool {
        let point = snapshot.point;
        let view = &self.driver.storage().view;
        self.log.has_state()
            && point.index > self.driver.commit()
            && view.term(point.index) != Some(point.term)
    }

    /// Adds a part and answers with the number of bytes that have arrived. A part of another term
    /// is ignored: the next heartbeat brings the term, and the sender repeats the part.
    pub(super) fn take_state_part(
        &mut self,
        message: PeerMessage,
        mut snapshot: Snapshot,
        out: &mut Vec<Output>,
    ) {
        let follows =
            self.driver.raft().state == StateRole::Follower && message.term == self.term();
        let Some(part) = snapshot.state.take() else { return };
        if !follows {
            return;
        }
        let message = PeerMessage { snapshot: Some(Box::new(snapshot.encode())), ..message };
        let heard = self.ticks;
        match &mut self.incoming {
            Some(known) if known.head.point == snapshot.point && known.assembly.is_of(&part) => {
                known.heard = heard;
                // The newest message counts, because the term and the leader may have changed.
                (known.message, known.head) = (message, snapshot);
            }
            // The state store installs one state at a time.
            Some(known) if known.installing => return,
            other => {
                let assembly = Assembly::begin_with(&part);
                let bytes = part.total;
                *other = Some(Incoming {
                    message,
                    head: snapshot,
                    assembly,
                    bytes,
                    installing: false,
                    heard,
                });
            }
        }
        let Some(incoming) = &mut self.incoming else { return };
        if !incoming.installing {
            incoming.assembly.take(&part);
            if incoming.assembly.is_whole() {
                incoming.installing = true;
                let index = incoming.head.point.index;
                let origin = incoming.head.to_origin();
                match incoming.assembly.finish() {
                    Some(state) => out.push(Output::InstallState { index, state, origin }),
                    None => {
                        tracing::warn!(
                            index = index.0,
                            "a snapshot's state was damaged in transit; it will be sent again"
                        );
                        self.refuse_state(out);
                        return;
                    }
                }
            }
        }
        self.answer_part(false, out);
    }

    fn refuse_state(&mut self, out: &mut Vec<Output>) {
        self.answer_part(true, out);
        self.incoming = None;
    }

    fn answer_part(&mut self, reject: bool, out: &mut Vec<Output>) {
        let Some(incoming) = &self.incoming else { return };
        let kind = MessageKind::SnapshotResponse;
        let parties = (self.log, self.replica, incoming.message.from);
        let blank = PeerMessage::blank(kind, parties, self.term(), incoming.head.point.index);
        let answer = PeerMessage { reject, reject_hint: LogIndex(incoming.have() as u64), ..blank };
        self.driver.send(false, vec![answer], out);
    }

    /// Handles the end of an installation. The state store then has the snapshot's state or a later
    /// one, even if the log isn't reset.
    pub(super) fn on_state_installed(
        &mut self,
        index: LogIndex,
        result: Result<(), String>,
        out: &mut Vec<Output>,
    ) {
        let asked = self
            .incoming
            .as_ref()
            .is_some_and(|known| known.installing && known.head.point.index == index);
        if !asked {
            self.halt(format!("a state as of {index} was installed that nobody asked for"), out);
            return;
        }
        if let Err(reason) = result {
            tracing::error!(
                index = index.0,
                reason,
                "a snapshot's state can't be installed; it will be sent again"
            );
            self.refuse_state(out);
            return;
        }
        let Some(Incoming { message, head, .. }) = self.incoming.take() else { return };
        if index > self.state_applied {
            self.state_applied = index;
            self.states.replace(head.point);
            self.untold.retain(|frame| frame.index > index);
        }
        // The message is checked again, because during the installation the log may have caught up
        // by itself, or another replica may have become leader.
        match self.check_place(&head) {
            Ok(()) => self.step_message(message, Some(Box::new(head))),
            Err(refusal) => out.push(Output::Refused { from: message.from, refusal }),
        }
    }

    pub(super) fn expire_incoming(&mut self) {
        let silent = SILENT_ELECTIONS * u64::from(self.options.election_ticks);
        let gone =
            |incoming: &Incoming| !incoming.installing && incoming.heard + silent <= self.ticks;
        if self.incoming.as_ref().is_some_and(gone) {
            self.incoming = None;
        }
    }
}
