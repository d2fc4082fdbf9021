//! Repairs damage on this replica's disk with frames from other replicas, and sends other replicas
//! the frames that they have lost. `repair.rs` decides when.
//!
//! While a repair is possible, a replica hands over its leadership, refuses to take one, and
//! campaigns only after a longer timeout. The reason is that a lagging follower might need the
//! damaged frames. It votes and takes entries as usual, since its log still has the same end.

use super::Replica;
use crate::giving::Giving;
use crate::input::FetchError;
use crate::message::{MessageKind, PeerMessage};
use crate::output::{FetchId, Output};
use crate::repair::{FaultStatus, Next, Question, of_our_terms};
use dlog_core::{Fault, Frame, LogIndex, Repaired, ReplicaId, Term};

/// The election timeout is multiplied by this during a repair, so it is longer than most repairs.
/// If no other replica can lead, a leader with damage is better than none.
pub(crate) const PATIENCE: u32 = 8;

impl Replica {
    /// The damaged parts of the log, and whether other replicas have them.
    pub fn faults(&self) -> Vec<FaultStatus> {
        self.repair.statuses()
    }

    pub(super) fn on_faulty(&mut self, faults: &[Fault]) {
        self.repair.add(faults);
        let other = |member: &ReplicaId| {
            *member != self.replica && self.peers.in_sync(*member, self.matched(*member))
        };
        // The next leader can read these frames from an intact disk.
        if self.repair.is_repairing() && self.membership.voters.iter().any(other) {
            self.begin_handover(None);
        }
    }

    pub(super) fn on_repaired(&mut self, fault: &Fault, result: Result<Repaired, String>) {
        if let Err(reason) = &result {
            tracing::warn!(
                log = self.log.0,
                replica = self.replica.0,
                reason,
                "can't repair the damage at the moment"
            );
        }
        self.repair.wrote(fault, result);
    }

    /// Requests or writes the next frames. Elections wait as long as a repair is possible.
    pub(super) fn advance_repair(&mut self, out: &mut Vec<Output>) {
        if self.repair.is_empty() {
            self.driver.put_off_elections(1);
            return;
        }
        if !self.log.has_state() {
            self.repair.forget_below(self.log_start, self.tier().floor.index);
        }
        let next = self.repair.next(self.replica, || self.membership.members());
        self.driver.put_off_elections(if self.repair.is_repairing() { PATIENCE } else { 1 });
        match next {
            Some(Next::Ask(question)) => {
                let message = ask(self, question);
                out.push(Output::Send { message });
            }
            Some(Next::Write(part)) => out.push(part.into()),
            None => {}
        }
    }

    pub(super) fn on_repair_response(&mut self, message: PeerMessage, out: &mut Vec<Output>) {
        let from = message.from;
        let after = message.index;
        let view = &self.driver.storage().view;
        let entries =
            of_our_terms((!message.reject).then_some(message.entries), |index| view.term(index));
        match self.repair.answered(self.log, from, after, entries) {
            Ok(part) => out.extend(part.map(Output::from)),
            Err(refusal) => out.push(Output::Refused { from, refusal }),
        }
    }

    /// Handles another replica's request for lost frames. They are read if this log has them.
    pub(super) fn on_repair_request(&mut self, message: &PeerMessage, out: &mut Vec<Output>) {
        let view = &self.driver.storage().view;
        let has = view.local_start().index..=view.written().index;
        let bytes = self.options.append_bytes_max;
        let answer = blank(self, MessageKind::RepairResponse, message.from, message.index);
        out.push(self.giving.begin(answer, message.commit, has, bytes));
    }

    /// Handles frames that were read for another replica's repair or for a lagging peer.
    pub(super) fn on_read(
        &mut self,
        fetch: FetchId,
        result: Result<Vec<Frame>, FetchError>,
        out: &mut Vec<Output>,
    ) {
        if Giving::owns(fetch) {
            out.extend(self.giving.finish(fetch, result));
        } else {
            self.on_entries_read(fetch, result);
        }
    }

    fn on_entries_read(&mut self, fetch: FetchId, result: Result<Vec<Frame>, FetchError>) {
        let read = match result {
            Ok(frames) => !frames.is_empty() && self.driver.entries_read(fetch, frames),
            Err(error) => {
                tracing::warn!(
                    log = self.log.0,
                    replica = self.replica.0,
                    %error,
                    "frames for a lagging peer can't be read"
                );
                false
            }
        };
        if !read {
            self.failed_fetches += 1;
            self.driver.storage_mut().forget_fetch(fetch);
        }
    }
}

fn ask(replica: &Replica, question: Question) -> PeerMessage {
    let request = blank(replica, MessageKind::RepairRequest, question.to, question.after);
    PeerMessage { commit: question.through, ..request }
}

fn blank(replica: &Replica, kind: MessageKind, to: ReplicaId, index: LogIndex) -> PeerMessage {
    PeerMessage::blank(kind, (replica.log, replica.replica, to), replica.term().max(Term(1)), index)
}
