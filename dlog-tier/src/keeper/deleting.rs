//! Deletes objects a whole delay after the log start has passed them. Until then a replica that
//! lags still reads them, and an operator can still save what was trimmed by mistake.

use super::{Failure, Work};
use crate::store::Store;
use dlog_core::{MonotonicTime, Offset};
use dlog_storage::Disk;
use std::collections::VecDeque;
use std::time::Duration;

/// The most deletions in a round, so that uploads get their turn.
const ROUND_DELETIONS: usize = 64;
/// A log start is noted at most so often in a delay.
const NOTES_PER_DELAY: u32 = 4;

/// Committed log starts, each with the time since which this node has known it.
#[derive(Debug, Default)]
pub(super) struct KnownStarts(VecDeque<(MonotonicTime, Offset)>);

impl KnownStarts {
    /// Notes the present log start, and returns the greatest that has been known for a delay.
    fn settled(&mut self, now: MonotonicTime, log_start: Offset, delay: Duration) -> Option<Offset> {
        if self.0.back().is_none_or(|(at, known)| *known < log_start && now.since(*at) >= delay / NOTES_PER_DELAY) {
            self.0.push_back((now, log_start));
        }
        let settled = self.0.iter().rposition(|(at, _)| now.since(*at) >= delay)?;
        self.0.drain(..settled);
        Some(self.0[0].1)
    }
}

impl<S: Store, D: Disk> Work<'_, S, D> {
    pub(super) fn delete_expired(&mut self) -> Result<(), Failure> {
        let settled = self.keeper.starts.settled(self.leader.now, self.leader.log_start, self.settings.delete_delay);
        let Some(log_start) = settled.filter(|_| self.leader.may_delete) else { return Ok(()) };
        for _ in 0..ROUND_DELETIONS {
            let oldest = self.keeper.listing.oldest().filter(|object| object.offsets().end <= log_start);
            let Some(&object) = oldest else { return Ok(()) };
            if self.is_foreign(&object)? {
                self.keeper.listing.disown(object.name);
            } else {
                self.store.delete(&self.key(&object.name))?;
                self.keeper.listing.remove(&object.name);
            }
        }
        self.round.has_more = true;
        Ok(())
    }
}
