//! Forgets producers that have been silent for long, on all replicas at the same entry.
//!
//! The node says how old the entries are, because it knows that across restarts. The leader names
//! the producers without a newer batch in an entry, each with its last batch. A producer that has
//! appended another batch in the meantime stays.

use super::Replica;
use crate::output::Output;
use crate::payload::{EXPIRED_PRODUCERS_MAX, encode_expiry};
use dlog_core::batch::BatchHeader;
use dlog_core::{FrameKind, LogIndex, MonotonicTime};

impl Replica {
    /// Whether the table has every producer that may still retry a batch.
    pub(super) fn knows_who_retries(&self) -> bool {
        self.retries.have_ended(self.producers.table().pushed_out())
    }

    /// Whether the batch of a producer that the table lacks can't be in the log already.
    pub(super) fn is_no_retry(&self, header: &BatchHeader) -> bool {
        self.retries.is_new(header.base_timestamp, self.producers.table().pushed_out())
    }

    /// A leader proposes to forget the producers whose last batch is at or below `through`.
    pub(super) fn expire_producers(
        &mut self,
        now: MonotonicTime,
        through: LogIndex,
        out: &mut Vec<Output>,
    ) {
        if self.check_leading().is_err() || !self.driver.raft().apply_to_current_term() {
            return;
        }
        for expired in self.producers.silent(through).chunks(EXPIRED_PRODUCERS_MAX) {
            // If there is no room for the entry, the node's next search tries again.
            if self
                .propose_entry(now, FrameKind::ProducerExpiry, encode_expiry(expired), None, out)
                .is_err()
            {
                return;
            }
        }
    }
}
