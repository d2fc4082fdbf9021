//! [`ByteRate`]: schedules transfers so that they stay within a number of bytes a second.

use std::ops::{Add, Range};
use std::time::Duration;

/// `T` is the time of the caller's clock.
#[derive(Debug)]
pub struct ByteRate<T> {
    /// It is above 0.
    pub bytes_per_second: u64,
    /// The transfers so far are within the rate at this time.
    pub busy_until: T,
}

impl<T: Copy + Ord + Add<Duration, Output = T>> ByteRate<T> {
    pub fn new(bytes_per_second: u64, now: T) -> Self {
        ByteRate { bytes_per_second, busy_until: now }
    }

    /// Counts a transfer, and returns when it begins and ends at this rate. Idle time before
    /// `earliest` isn't saved up.
    pub fn reserve(&mut self, earliest: T, bytes: u64) -> Range<T> {
        let begins = self.busy_until.max(earliest);
        self.busy_until =
            begins + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        begins..self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_for_those_before_it_and_idle_time_allows_no_burst() {
        let at = Duration::from_secs;
        let mut rate = ByteRate::new(100, at(0));
        assert_eq!(
            [200, 100, 100].map(|bytes| rate.reserve(at(0), bytes).start),
            [0, 2, 3].map(at)
        );
        assert_eq!(
            [100, 100].map(|bytes| rate.reserve(at(60), bytes)),
            [at(60)..at(61), at(61)..at(62)]
        );
    }
}
