//! [`Rate`]: keeps the transfers of one direction within `--tier-rate`.

use std::sync::Mutex;
use std::time::{Duration, Instant};

/// So much unused time counts, so that a reader that pauses briefly still gets the whole rate.
const CREDIT: Duration = Duration::from_millis(250);

pub struct Rate {
    bytes_per_second: u64,
    /// The transfers so far are within the rate at this time.
    paid_until: Mutex<Instant>,
}

impl Rate {
    pub fn new(bytes_per_second: u64, now: Instant) -> Rate {
        Rate { bytes_per_second, paid_until: Mutex::new(now) }
    }

    /// Counts a transfer, and returns when it may begin.
    pub fn reserve(&self, now: Instant, bytes: u64) -> Instant {
        let mut paid_until = self.paid_until.lock().expect("no holder panics");
        let begins = (*paid_until).max(now.checked_sub(CREDIT).unwrap_or(now));
        *paid_until = begins + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        begins
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_for_those_before_it_and_idle_time_earns_little() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let rate = Rate::new(100, start);
        assert_eq!([200, 100, 100].map(|bytes| rate.reserve(start, bytes) - start), [0, 2, 3].map(|n| n * second));
        let later = start + 60 * second;
        assert_eq!([100, 100].map(|bytes| rate.reserve(later, bytes) + CREDIT - later), [0, 1].map(|n| n * second));
    }
}
