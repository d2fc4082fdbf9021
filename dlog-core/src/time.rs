//! Two types for two kinds of time: [`MonotonicTime`] for timeouts and other decisions, and
//! [`TimestampMs`] for the wall-clock time stamps of records.

use std::fmt;
use std::time::Duration;

/// A point on the process's own monotonic clock, in nanoseconds since an arbitrary start. Crates
/// that don't read a clock themselves get it as an argument. In the simulator it is virtual.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct MonotonicTime(pub u64);

impl MonotonicTime {
    /// This point plus `duration`.
    pub fn plus(self, duration: Duration) -> MonotonicTime {
        MonotonicTime(self.0.saturating_add(duration.as_nanos() as u64))
    }

    /// The time from `earlier` to this point; zero if `earlier` is later.
    pub fn since(self, earlier: MonotonicTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Milliseconds since the Unix epoch by a wall clock, as in the time stamps of records. The clock
/// may jump in either direction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct TimestampMs(pub i64);

impl TimestampMs {
    /// No time stamp. Kafka's format has the same value.
    pub const NONE: TimestampMs = TimestampMs(-1);

    /// The time until `end`, or zero if that has passed.
    pub fn until(self, end: TimestampMs) -> Duration {
        Duration::from_millis(end.0.saturating_sub(self.0).try_into().unwrap_or(0))
    }
}

/// The time on which the clocks of most nodes agree. A future time that a node stores or sends on
/// counts from this one, since another node's clock will judge it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AgreedTime(TimestampMs);

impl AgreedTime {
    /// Only the comparison of the nodes' clocks may call this, which `tests/tidy` checks.
    pub fn of_majority(time: TimestampMs) -> AgreedTime {
        AgreedTime(time)
    }

    /// The time itself.
    pub fn time(self) -> TimestampMs {
        self.0
    }

    /// The time at which a delay ends that begins now.
    pub fn plus(self, delay: Duration) -> TimestampMs {
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        TimestampMs(self.0.0.saturating_add_unsigned(delay_ms))
    }

    /// How long it is until `end`; zero if that has passed.
    pub fn until(self, end: TimestampMs) -> Duration {
        self.0.until(end)
    }
}

impl fmt::Display for TimestampMs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}
