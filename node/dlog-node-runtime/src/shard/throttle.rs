//! [`Throttle`]: the limit in bytes a second that a node's shards share for replicas that catch up.

use dlog_core::MonotonicTime;
use std::sync::{Mutex, MutexGuard};

/// Shards look once a tick, so the allowance of this time is saved up.
const SAVED_SECONDS: f64 = 0.1;

#[derive(Debug, Default)]
pub struct Throttle(Mutex<Allowance>);

/// It counts bytes and not time, so that a new rate applies at once.
#[derive(Debug, Default)]
struct Allowance {
    rate: Option<u64>,
    /// Below 0 while reads are ahead of the rate.
    bytes: f64,
    as_of: MonotonicTime,
}

impl Throttle {
    /// `None` removes the limit.
    pub fn set_rate(&self, rate: Option<u64>) {
        self.allowance().rate = rate;
    }

    /// Whether a read may begin now. If so, it counts with these bytes.
    pub fn take(&self, now: MonotonicTime, bytes: usize) -> bool {
        let mut allowance = self.allowance();
        let Some(rate) = allowance.rate.map(|rate| rate as f64) else {
            allowance.bytes = 0.0;
            return true;
        };
        let now = now.max(allowance.as_of);
        let earned = now.since(allowance.as_of).as_secs_f64() * rate;
        (allowance.bytes, allowance.as_of) =
            ((allowance.bytes + earned).min(SAVED_SECONDS * rate), now);
        let has_some = allowance.bytes > 0.0;
        if has_some {
            allowance.bytes -= bytes as f64;
        }
        has_some
    }

    /// Corrects the count of a read, whose size is known only afterwards.
    pub fn correct(&self, taken: usize, read: usize) {
        self.allowance().bytes += taken as f64 - read as f64;
    }

    fn allowance(&self) -> MutexGuard<'_, Allowance> {
        self.0.lock().expect("no holder panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn reads_of_any_size_get_the_rate_and_a_new_one_applies_at_once() {
        let (throttle, mut now) = (Throttle::default(), MonotonicTime(0));
        for (rate, size) in [
            (1_000_000, 250_000),
            (1, 250_000),
            (20_000_000, 250_000),
            (50_000, 100),
            (500_000, 900_000),
        ] {
            throttle.set_rate(Some(rate));
            let mut sent = 0;
            for _ in 0..2000 {
                now = now.plus(Duration::from_millis(50));
                while throttle.take(now, 250_000) {
                    throttle.correct(250_000, size);
                    sent += size as u64;
                }
            }
            assert!(
                sent.abs_diff(100 * rate) <= rate + 1_000_000,
                "{sent} bytes in 100 s at {rate}"
            );
        }
        throttle.set_rate(None);
        assert!((0..100).all(|_| throttle.take(now, 250_000)));
    }
}
