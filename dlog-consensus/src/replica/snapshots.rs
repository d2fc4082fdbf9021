//! Sends snapshots to peers whose next entries this log has dropped, and installs received
//! snapshots.
//!
//! After a snapshot the raft crate sends that peer nothing else until it gets a result. So each
//! snapshot is tracked until the peer answers, the connection breaks, or a timeout passes. Then the
//! crate requests another one if the peer still needs it.

use super::Replica;
use crate::error::Refusal;
use crate::message::{MessageKind, PeerMessage};
use crate::output::Output;
use crate::producers::ProducerTable;
use crate::snapshot::Snapshot;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, ReplicaId};
use std::collections::BTreeMap;

/// Election timeouts after which an unanswered snapshot counts as lost. A large table is sent and
/// synced in less time. A late answer is harmless.
const ANSWER_ELECTIONS: u64 = 4;

/// A snapshot that was sent and isn't answered yet.
#[derive(Clone, Copy, Debug)]
struct Sent {
    index: LogIndex,
    /// The tick at which the snapshot counts as lost.
    until: u64,
}

/// The snapshots that a leader has sent.
#[derive(Debug, Default)]
pub(crate) struct Sending {
    under_way: BTreeMap<ReplicaId, Sent>,
    sent: u64,
    failed: u64,
}

impl Sending {
    /// Forgets all sent snapshots when leadership is lost. The crate does the same.
    pub(crate) fn clear(&mut self) {
        self.under_way.clear();
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed
    }
}

impl Replica {
    /// Adds the current state to the snapshots that the crate wants to send, and sends them.
    pub(super) fn send_snapshots(&mut self, mut messages: Vec<PeerMessage>, out: &mut Vec<Output>) {
        // A replica that was just removed is no longer a member, and couldn't install the snapshot.
        messages.retain(|message| self.membership.contains(message.to));
        if messages.is_empty() {
            return;
        }
        if self.log.has_state() {
            self.send_states(messages, out);
            return;
        }
        let view = &self.driver.storage().view;
        let mut snapshot = Snapshot {
            point: view.local_start(),
            as_of: view.applied().max(self.as_of),
            log_start: self.log_start,
            membership: self.membership.clone(),
            table: self.producers.table().clone(),
            state: None,
        };
        match () {
            () if mutants::is(Mutant::SnapshotWithoutProducers) => {
                snapshot.table = ProducerTable::new(1)
            }
            () if mutants::is(Mutant::SnapshotWithoutFinish) => {
                snapshot.table.compaction.finished = None
            }
            () if mutants::is(Mutant::SnapshotOfPlace) => snapshot.as_of = snapshot.point.index,
            () if mutants::is(Mutant::StateOfApplied) => snapshot.as_of = view.applied(),
            () => {}
        }
        let wire = snapshot.encode();
        for message in &mut messages {
            message.snapshot = Some(Box::new(wire.clone()));
            self.count_sent();
            self.await_answer(message.to, wire.index);
        }
        self.driver.send(self.driver.is_leader(), messages, out);
    }

    /// Starts the timeout of a snapshot to `peer`, or restarts it after progress.
    pub(super) fn await_answer(&mut self, peer: ReplicaId, index: LogIndex) {
        let until = self.answer_by();
        self.sending.under_way.insert(peer, Sent { index, until });
    }

    pub(super) fn count_sent(&mut self) {
        self.sending.sent += 1;
    }

    /// The tick at which a snapshot counts as lost if it is sent in the current tick.
    pub(super) fn answer_by(&self) -> u64 {
        self.ticks + ANSWER_ELECTIONS * u64::from(self.options.election_ticks)
    }

    /// Notes that a peer has the snapshot, if it acks the snapshot's index or a later one.
    pub(super) fn note_snapshot_answer(&mut self, message: &PeerMessage) {
        let is_answer = message.kind == MessageKind::AppendResponse
            && !message.reject
            && message.term == self.term();
        let Some(sent) = self.sending.under_way.get(&message.from) else { return };
        if !is_answer {
            return;
        }
        if message.index >= sent.index {
            self.sending.under_way.remove(&message.from);
            self.states.end(message.from);
            self.driver.report_snapshot(message.from, true);
        }
    }

    /// Gives up the snapshot that was sent to a peer, for instance because the connection broke.
    pub(super) fn give_up_snapshot(&mut self, peer: ReplicaId) {
        if self.sending.under_way.remove(&peer).is_some() {
            self.sending.failed += 1;
            self.states.end(peer);
            self.driver.report_snapshot(peer, false);
        }
    }

    /// Gives up snapshots that weren't answered in time.
    pub(super) fn expire_snapshots(&mut self) {
        if self.sending.under_way.is_empty() {
            return;
        }
        let ticks = self.ticks;
        let late = self.sending.under_way.iter().filter(|(_, sent)| sent.until <= ticks);
        let late: Vec<ReplicaId> = late.map(|(peer, _)| *peer).collect();
        for peer in late {
            self.give_up_snapshot(peer);
        }
    }

    /// Checks and decodes a message's snapshot before the crate sees it. `None` if the message has
    /// none.
    pub(super) fn check_snapshot(
        &self,
        message: &PeerMessage,
    ) -> Result<Option<Box<Snapshot>>, Refusal> {
        let Some(wire) = &message.snapshot else { return Ok(None) };
        let snapshot = Snapshot::decode(wire, self.options.producers_max)
            .map_err(|error| Refusal::Snapshot(error.to_string()))?;
        if snapshot.state.is_some() != self.log.has_state() {
            return Err(Refusal::Snapshot(
                "only that of a state machine comes with a state, and always".to_owned(),
            ));
        }
        self.check_place(&snapshot)?;
        Ok(Some(Box::new(snapshot)))
    }

    /// Checks that this log may be reset to the snapshot, or already includes its point.
    pub(super) fn check_place(&self, snapshot: &Snapshot) -> Result<(), Refusal> {
        let index = snapshot.point.index;
        let next_offset = snapshot.point.next_offset;
        // The crate would drop the snapshot, but answer with this replica's commit index as if it
        // had succeeded.
        if !snapshot.membership.contains(self.replica) {
            return Err(Refusal::Snapshot("this replica is none of its members".to_owned()));
        }
        let commit = self.driver.commit();
        if index > commit && next_offset < self.progress.high_watermark {
            return Err(Refusal::Snapshot("its offsets go back".to_owned()));
        }
        // A new leader may have applied fewer entries than its predecessor. Its older table would
        // lack the batches in between, so the snapshot is refused. After a timeout the leader sends
        // another one, and has applied more entries by then.
        let known =
            self.driver.installing_as_of().map_or(self.as_of, |as_of| as_of.max(self.as_of));
        if index > commit && snapshot.as_of < known {
            let text =
                format!("it is as of {}, and what is known here as of {known}", snapshot.as_of);
            return Err(Refusal::Snapshot(text));
        }
        // The crate would install such a snapshot.
        if index == commit && self.driver.storage().view.term(index) != Some(snapshot.point.term) {
            return Err(Refusal::Committed(index));
        }
        Ok(())
    }

    /// Adopts the state of a snapshot whose write has become durable.
    pub(super) fn install_snapshot(&mut self) {
        let Some(snapshot) = self.driver.take_installed() else { return };
        tracing::info!(
            log = self.log.0,
            replica = self.replica.0,
            index = snapshot.point.index.0,
            as_of = snapshot.as_of.0,
            "installed a snapshot; the records after it follow"
        );
        self.installed_snapshots += 1;
        debug_assert!(snapshot.as_of >= self.as_of, "checked when it came");
        self.as_of = snapshot.as_of;
        self.membership_index = snapshot.as_of;
        self.membership = snapshot.membership;
        self.changes.wake();
        self.log_start = self.log_start.max(snapshot.log_start);
        self.retries.note_snapshot(snapshot.as_of);
        self.producers.install(snapshot.table);
        (self.compaction_unsaid, self.tier_unsaid) = (true, true);
    }
}
