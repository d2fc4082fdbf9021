//! [`Clock`]: converts the runtime's clock to the [`MonotonicTime`] of this crate's state machines.

use dlog_core::MonotonicTime;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Tasks with a deadline on this clock must read it at least this often.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// The most that the clock advances between two reads. So if the process was suspended, its
/// deadlines don't pass at once: the answers to its requests may already have arrived.
const STEP_MAX: Duration = Duration::from_secs(1);

/// Converts instants of the runtime to [`MonotonicTime`] and back. Times of two different clocks
/// can't be compared.
#[derive(Debug)]
pub(crate) struct Clock {
    origin: Instant,
    last_read: Mutex<LastRead>,
}

/// The state of the clock at its latest read.
#[derive(Clone, Copy, Debug, Default)]
struct LastRead {
    /// Time since the origin.
    at: Duration,
    /// The part of `at` that doesn't count, because the process was suspended.
    suspended: Duration,
}

impl Clock {
    /// A clock whose time 0 is now.
    pub(crate) fn new() -> Clock {
        Clock { origin: Instant::now(), last_read: Mutex::default() }
    }

    pub(crate) fn now(&self) -> MonotonicTime {
        let mut last_read = self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        // The time is read under the lock, so that it never goes back.
        last_read.advance(self.origin.elapsed())
    }

    /// The instant at which this clock will show `at`, if the process isn't stopped meanwhile.
    pub(crate) fn instant(&self, at: MonotonicTime) -> Instant {
        let suspended = self.last_read.lock().unwrap_or_else(PoisonError::into_inner).suspended;
        self.origin + suspended + Duration::from_nanos(at.0)
    }
}

impl LastRead {
    fn advance(&mut self, at: Duration) -> MonotonicTime {
        self.suspended += at.saturating_sub(self.at).saturating_sub(STEP_MAX);
        self.at = at;
        MonotonicTime::default().plus(at.saturating_sub(self.suspended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_leads_to_an_instant() {
        let clock = Clock::new();
        let at = clock.now().plus(Duration::from_secs(600));
        assert_eq!(clock.instant(at), clock.origin + Duration::from_nanos(at.0));
        assert!(clock.now() < at);
    }

    #[test]
    fn a_pause_of_the_process_hardly_counts() {
        let mut last_read = LastRead::default();
        let mut look =
            |seconds: f64| last_read.advance(Duration::from_secs_f64(seconds)).0 as f64 / 1e9;
        assert_eq!([0.5, 1.0, 1.5].map(&mut look), [0.5, 1.0, 1.5]);
        // Stopped for an hour.
        assert_eq!([3601.5, 3602.0].map(look), [2.5, 3.0]);
        assert_eq!(last_read.suspended, Duration::from_secs(3599));
    }
}
