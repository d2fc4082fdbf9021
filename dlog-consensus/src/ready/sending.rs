//! Sends messages, at once or after the writes that they depend on are durable.

use super::Driver;
use crate::message::{MessageKind, PeerMessage, WireEntry};
use crate::output::Output;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{ReplicaId, SpaceLevel};

/// The most messages that wait for one write. Further messages are dropped, which raft tolerates.
/// This bounds the memory that a stuck disk costs.
const HELD_MESSAGES_MAX: usize = 1024;

impl Driver {
    /// Sends each message at once if it may leave early. All others wait until every earlier write
    /// is durable.
    pub(crate) fn send(
        &mut self,
        leads: bool,
        messages: impl IntoIterator<Item = PeerMessage>,
        out: &mut Vec<Output>,
    ) {
        messages.into_iter().for_each(|message| self.send_one(leads, message, out));
    }

    pub(super) fn send_one(
        &mut self,
        leads: bool,
        mut message: PeerMessage,
        out: &mut Vec<Output>,
    ) {
        let term_is_durable = self.hard_states == 0;
        let kind = message.kind;
        match kind {
            MessageKind::HeartbeatResponse => {
                message.set_space(self.disk.space.level);
                message.commit = self.known_commit();
            }
            MessageKind::AppendResponse if !self.has_readers => message.set_unread(),
            MessageKind::Append if !self.has_use_for(&mut message) => return,
            _ => {}
        }
        let promises_nothing = matches!(
            kind,
            MessageKind::HeartbeatResponse | MessageKind::ReadIndex | MessageKind::SnapshotResponse
        );
        let at_once = term_is_durable && (leads || promises_nothing)
            || mutants::is(Mutant::AnswerBeforeSync) && kind == MessageKind::AppendResponse
            || mutants::is(Mutant::VoteBeforeSync) && kind == MessageKind::RequestVoteResponse
            || mutants::is(Mutant::LeadsBeforeTerm) && leads;
        match self.outstanding.back_mut() {
            Some(newest) if !at_once => {
                if newest.messages.len() < HELD_MESSAGES_MAX {
                    newest.messages.push(message);
                }
            }
            _ => out.push(Output::Send { message }),
        }
    }

    pub(super) fn is_exhausted(&self, peer: ReplicaId) -> bool {
        self.peer_space.get(&peer) == Some(&SpaceLevel::Exhausted)
    }

    /// Removes records from a message to a peer whose disk is exhausted. The peer would refuse them
    /// ten times a second. The raft crate takes them for lost and sends them again. Returns `false`
    /// if the message shouldn't be sent at all.
    fn has_use_for(&self, message: &mut PeerMessage) -> bool {
        if !self.is_exhausted(message.to) {
            return true;
        }
        let records = message.entries.iter().position(WireEntry::has_records);
        message.entries.truncate(records.unwrap_or(message.entries.len()));
        records != Some(0)
    }
}

/// Sends a message that has waited for a write. The appends of one sync get a single answer, since
/// each answer costs the leader a step.
pub(super) fn release(message: PeerMessage, out: &mut Vec<Output>) {
    out.pop_if(
        |last| matches!(last, Output::Send { message: earlier } if replaces(&message, earlier)),
    );
    out.push(Output::Send { message });
}

/// Whether both accept appends of one leader, and `later` says all that `earlier` does.
fn replaces(later: &PeerMessage, earlier: &PeerMessage) -> bool {
    let accepts =
        |message: &PeerMessage| message.kind == MessageKind::AppendResponse && !message.reject;
    let has_same_parties =
        (later.from, later.to, later.term) == (earlier.from, earlier.to, earlier.term);
    accepts(later) && accepts(earlier) && has_same_parties && later.index >= earlier.index
}
