//! A node's monotonic clock, and the wall clock.

pub mod agreement;

use dlog_core::{MonotonicTime, TimestampMs};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// A monotonic clock that starts at zero. Copies show the same time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    /// Time since the start.
    pub fn now(self) -> MonotonicTime {
        self.at(Instant::now())
    }

    /// What the clock showed at an instant; zero before its start.
    pub fn at(self, instant: Instant) -> MonotonicTime {
        MonotonicTime(
            u64::try_from(instant.saturating_duration_since(self.start).as_nanos())
                .unwrap_or(u64::MAX),
        )
    }
}

/// The wall clock, for the time stamps of records. [`agreement::ClockAgreement`] says whether
/// retention by age may use it too.
pub fn wall_clock() -> TimestampMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Milliseconds since the epoch as an RFC 3339 time in UTC, to the second.
pub fn show_time(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms)
        .map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}
