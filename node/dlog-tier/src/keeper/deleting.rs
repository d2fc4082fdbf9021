//! Deletes objects a whole delay after the log start has passed them. Until then a replica that
//! lags still reads them, and an operator can still save what was trimmed by mistake.

use super::{Failure, Work};
use crate::store::Store;
use dlog_core::Offset;
use dlog_storage::Disk;

/// The most deletions in a round, so that uploads get their turn.
const ROUND_DELETIONS: usize = 64;

impl<S: Store, D: Disk> Work<'_, S, D> {
    pub(super) fn delete_expired(&mut self) -> Result<(), Failure> {
        if !self.leader.may_delete {
            return Ok(());
        }
        let settled =
            self.leader.ages.seen.log_starts.before(self.settings.delete_delay, self.leader.now);
        let log_start = Offset(settled).min(self.leader.log_start);
        for _ in 0..ROUND_DELETIONS {
            let oldest =
                self.keeper.listing.oldest().filter(|object| object.offsets().end <= log_start);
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
