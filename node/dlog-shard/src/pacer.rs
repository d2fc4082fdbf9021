//! [`Pacer`]: spreads background work evenly over time, so that it leaves the disk to acks.
//!
//! A volume's budget holds for fractions of a second. A burst beyond it stops every write, however
//! low the average is. Write-back, catching up, compaction and the scrub each have a pacer.

use dlog_core::MonotonicTime;
use std::time::Duration;

/// Sleeps are too coarse for single steps, so this much unused time counts.
const CREDIT: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub struct Pacer {
    /// The bytes by which the work is ahead of its rate.
    ahead: f64,
    as_of: MonotonicTime,
    rate: f64,
}

impl Pacer {
    pub fn new(now: MonotonicTime) -> Pacer {
        Pacer { ahead: 0.0, as_of: now, rate: 1.0 }
    }

    /// Counts a step that began at `now`. If it began early, later steps don't wait longer.
    pub fn count(&mut self, now: MonotonicTime, bytes: u64) {
        self.pause(now, self.rate);
        self.ahead = self.ahead.min(0.0) + bytes as f64;
    }

    /// How long the next step has to wait at this rate, in bytes a second. It must be above 0.
    pub fn pause(&mut self, now: MonotonicTime, rate: f64) -> Duration {
        self.rate = rate;
        let passed = now.since(std::mem::replace(&mut self.as_of, now));
        self.ahead = (self.ahead - passed.as_secs_f64() * rate).max(-CREDIT.as_secs_f64() * rate);
        Duration::from_micros((self.ahead / rate * 1e6) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_allows_no_burst_and_a_new_rate_counts_at_once() {
        let (mut pacer, later) =
            (Pacer::new(MonotonicTime(0)), MonotonicTime(0).plus(Duration::from_secs(60)));
        assert_eq!(pacer.pause(later, 1000.0), Duration::ZERO);
        pacer.count(later, 510);
        assert_eq!([1000.0, 4000.0].map(|rate| pacer.pause(later, rate).as_millis()), [500, 125]);
        assert_eq!(pacer.pause(later.plus(Duration::from_millis(125)), 4000.0), Duration::ZERO);
    }
}
