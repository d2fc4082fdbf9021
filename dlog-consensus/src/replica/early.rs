//! Holds producers' batches that arrive before a new leader can check their sequence numbers. The
//! leader knows the last numbers only when it has applied all earlier entries, and for that its own
//! first entry must be committed. This takes some milliseconds. Refusing the batches would cost
//! more time, because the producers would wait and look for a leader again.
//!
//! The batches for a log with a bound also wait until the leader knows whether it is full
//! (`room.rs`).

use super::Replica;
use crate::bound::SizeLimit;
use crate::input::Proposal;
use crate::options::PENDING_REQUESTS_MAX;
use crate::output::Output;
use dlog_core::MonotonicTime;
use dlog_core::batch::BatchHeader;
use dlog_core::error::ErrorDetail;
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::mutants::{self, Mutant};

/// Proposals that wait for the leader's first entry, in the order in which they came.
///
/// Invariant: between two steps, only a leader that hasn't applied an entry of its own term has
/// any, or one that waits for a measurement.
#[derive(Debug, Default)]
pub(crate) struct Early {
    proposals: Vec<Proposal>,
    bytes: usize,
    /// They wait because of a bound, so batches without a sequence number wait too.
    pub(super) is_for_bound: bool,
}

impl Early {
    pub(crate) fn len(&self) -> usize {
        self.proposals.len()
    }

    /// Fails all held proposals. None of them was appended.
    pub(crate) fn fail_all(&mut self, error: &ErrorDetail, out: &mut Vec<Output>) {
        let early = std::mem::take(self);
        let replies = early.proposals.into_iter().map(|proposal| proposal.request);
        out.extend(replies.map(|request| Output::Reply { request, result: Err(error.clone()) }));
    }
}

impl Replica {
    /// Holds the proposals that must wait, as far as there is room, and returns the others.
    pub(super) fn keep_early(
        &mut self,
        proposals: Vec<Proposal>,
        out: &mut Vec<Output>,
    ) -> Vec<Proposal> {
        let is_for_bound = self.early.is_for_bound || self.is_room_unknown(&proposals, out);
        if !self.is_early() && !is_for_bound {
            return proposals;
        }
        let mut others = Vec::new();
        for proposal in proposals {
            let bytes = self.early.bytes + proposal.batch.len();
            let waiting = self.pending.len() + self.early.len();
            let has_room =
                bytes <= self.options.uncommitted_bytes_max && waiting < PENDING_REQUESTS_MAX;
            let producer =
                BatchHeader::decode(&proposal.batch).ok().and_then(|header| header.producer());
            // It must stay behind the batches that wait for their transaction's coordinator.
            let joins_check = producer.is_some_and(|producer| self.held.has(producer.id));
            if has_room && !joins_check && (producer.is_some() || is_for_bound) {
                self.early.is_for_bound = is_for_bound;
                self.early.bytes = bytes;
                self.early.proposals.push(proposal);
            } else {
                others.push(proposal);
            }
        }
        others
    }

    /// Whether these proposals may reach a bound, and the leader can't tell yet.
    fn is_room_unknown(&mut self, proposals: &[Proposal], out: &mut Vec<Output>) -> bool {
        let logged = self.bound();
        let bounds = proposals.iter().filter_map(|proposal| logged.or_newer(proposal.bound).bytes);
        let Some(bound) = bounds.min() else { return false };
        if self.check_leading().is_err() {
            return false;
        }
        self.counts_bytes = true;
        self.count_bytes(out);
        let beside = 2 * FRAME_HEADER_BYTES + SizeLimit::BYTES_MAX;
        let bytes = proposals.iter().map(|proposal| (proposal.batch.len() + beside) as u64);
        let may_fill = self.held_bytes().is_none_or(|held| held + bytes.sum::<u64>() >= bound);
        self.is_early() || (self.is_measuring() && may_fill)
    }

    /// Proposes the held batches as soon as they can be checked. If leadership was lost or is being
    /// handed over, they are refused.
    pub(super) fn take_early(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let is_measuring =
            self.early.is_for_bound && self.is_measuring() && self.check_leading().is_ok();
        if self.early.len() > 0 && !self.is_early() && !is_measuring {
            let early = std::mem::take(&mut self.early);
            self.propose_all(now, early.proposals, out);
        }
    }

    /// Whether this replica leads but doesn't know the producers' last sequence numbers yet.
    fn is_early(&self) -> bool {
        let knows =
            self.driver.raft().apply_to_current_term() || mutants::is(Mutant::EarlyProducers);
        !knows && self.check_leading().is_ok()
    }
}
