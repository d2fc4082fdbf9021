//! [`Countdown`]: when a new coordinator stores what is left of the locks that it has taken over.
//!
//! A short lock begins again at a new coordinator, because its renewals aren't stored. If that
//! happened at every move, frequent moves would keep a dead worker's lock for ever. So coordinators
//! add up the time for which they have waited for a renewal. Time without a coordinator doesn't
//! count, since no worker could renew then.

use dlog_core::MonotonicTime;
use std::time::Duration;

const FIRST_STORE_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(super) struct Countdown {
    pub(super) loaded_at: MonotonicTime,
    pub(super) store_at: MonotonicTime,
}

impl Countdown {
    pub(super) fn start(now: MonotonicTime) -> Countdown {
        Countdown { loaded_at: now, store_at: now.plus(FIRST_STORE_AFTER) }
    }

    /// The intervals double. So a lock costs few writes, and half of a coordinator's time counts.
    pub(super) fn after_store(self, now: MonotonicTime) -> Countdown {
        Countdown { store_at: now.plus(now.since(self.loaded_at)), ..self }
    }
}
