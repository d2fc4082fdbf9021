//! Decides whether a write's condition still holds. A table's index has only committed records, and
//! lags behind them. So a leader that gets conditional writes remembers where it has appended each
//! key.

use super::Replica;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::table::Guard;
use dlog_core::{MonotonicTime, Offset};
use std::time::Duration;

/// Keys that share a slot only make each other wait for the index.
const SLOTS: usize = 8192;
/// How long the slots are kept without a conditional write.
const KEPT: Duration = Duration::from_secs(10);

/// Invariant: no record of this leader's log is at or above the offset in the slot of its key.
#[derive(Debug)]
pub(super) struct RecentKeys {
    slots: Vec<Offset>,
    used_at: MonotonicTime,
}

impl Replica {
    /// `None` if the batch may be appended at `log_end`. Otherwise the offset that a new look must
    /// cover.
    pub(super) fn check_guard(
        &mut self,
        now: MonotonicTime,
        guard: Guard,
        log_end: Offset,
    ) -> Result<Option<Offset>, ErrorDetail> {
        if guard.is_retry && !self.knows_who_retries() {
            let text = "an earlier attempt got no answer, and the partition has too many producers \
                        to remember it";
            return Err(ErrorDetail::unknown(ErrorCode::UnsafeRefused, Stage::Admission, text));
        }
        let changed_below = guard.key.map_or(log_end, |key| {
            let recent = self
                .recent_keys
                .get_or_insert_with(|| RecentKeys { slots: vec![log_end; SLOTS], used_at: now });
            recent.used_at = now;
            recent.slots[key as usize % SLOTS]
        });
        let is_current = changed_below <= guard.since || mutants::is(Mutant::KeysInFlightIgnored);
        Ok((!guard.holds || !is_current).then_some(changed_below))
    }

    /// Notes the hashes of the keys in a batch that ends at `end`; `None` if they aren't known.
    pub(super) fn note_keys(&mut self, keys: Option<&[u32]>, end: Offset) {
        match (&mut self.recent_keys, keys) {
            (Some(recent), Some(keys)) => {
                keys.iter().for_each(|key| recent.slots[*key as usize % SLOTS] = end)
            }
            _ => self.recent_keys = None,
        }
    }

    pub(super) fn expire_recent_keys(&mut self, now: MonotonicTime) {
        self.recent_keys.take_if(|recent| now.since(recent.used_at) >= KEPT);
    }
}
