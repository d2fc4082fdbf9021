//! [`DiskLoad`]: how close a shard's disk is to its limit.
//!
//! A busy disk says nothing: with group commit, some sync is always in flight. But a disk within
//! its budget answers each one in milliseconds. So the time of slow syncs counts.

use dlog_core::limits::CATCH_UP_BYTES_PER_SECOND;
use std::time::Duration;

/// A slow sync takes at least this long, and this many times as long as the fastest one.
const SLOW_SYNC: Duration = Duration::from_millis(20);
const SLOW_FACTOR: u32 = 5;
/// From this share of the time in slow syncs on, the disk is the limit.
const SATURATED: f64 = 0.7;
/// A shorter time at the limit is a passing burst.
const LIMITED_AFTER: Duration = Duration::from_secs(10);
/// From this share of the time in slow syncs on, background work slows down.
const DISTURBED: f64 = 0.1;
/// Background work always keeps this share of its rate.
const BACKGROUND_MIN: f64 = 0.25;

/// The syncs of a committer or a flusher in some time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effort {
    /// The disk's latency. A disk that always needs long is not saturated.
    pub(crate) fastest_sync: Duration,
    pub(crate) bytes: u64,
    pub(crate) syncs: u64,
    pub(crate) slow_syncs: u64,
    pub(crate) slow_time: Duration,
}

impl Effort {
    pub(crate) fn note(&mut self, bytes: u64, took: Duration) {
        self.bytes += bytes;
        self.syncs += 1;
        if self.is_slow(took) {
            self.slow_syncs += 1;
            self.slow_time += took;
        }
    }

    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        took >= SLOW_SYNC.max(self.fastest_sync.saturating_mul(SLOW_FACTOR))
    }
}

/// A disk's load in the last second or so.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DiskLoad {
    /// The share of the time in slow syncs, from 0 to 1.
    pub saturation: f64,
    /// The bytes of records that became durable in a second.
    pub bytes_per_second: f64,
    /// The logs that skip the journal because the disk is short of bytes.
    pub logs_written_once: usize,
    /// About how long the disk has been the limit. Time within its budget counts against that.
    limited_for: Duration,
    /// The share of its usual rate that background work may have.
    pub background: f64,
}

impl Default for DiskLoad {
    fn default() -> DiskLoad {
        let limited_for = Duration::ZERO;
        DiskLoad {
            saturation: 0.0,
            bytes_per_second: 0.0,
            logs_written_once: 0,
            limited_for,
            background: 1.0,
        }
    }
}

impl DiskLoad {
    /// Whether an operator should hear that the disk's throughput limits the shard.
    pub fn is_the_limit(&self) -> bool {
        self.limited_for >= LIMITED_AFTER
    }

    /// The bytes a second that a shard reads for lagging replicas. It is always above the rate of
    /// new records, or they would never catch up.
    pub fn catch_up_rate(&self) -> f64 {
        (self.background * CATCH_UP_BYTES_PER_SECOND as f64)
            .max((1.0 + self.background) * self.bytes_per_second)
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.saturation < DISTURBED
    }

    pub(crate) fn is_saturated(&self) -> bool {
        self.saturation >= SATURATED
    }

    /// Takes the bytes of records and the time of slow syncs in a further stretch of time.
    pub(crate) fn advance(&mut self, passed: Duration, bytes: u64, slow_time: Duration) {
        self.saturation = slow_time.div_duration_f64(passed).min(1.0);
        self.bytes_per_second = bytes as f64 / passed.as_secs_f64();
        self.limited_for = if self.is_saturated() || self.logs_written_once > 0 {
            (self.limited_for + passed).min(2 * LIMITED_AFTER)
        } else {
            self.limited_for.saturating_sub(passed)
        };
        let background = if self.saturation >= DISTURBED {
            self.background / 2.0
        } else {
            self.background + 0.125
        };
        self.background = background.clamp(BACKGROUND_MIN, 1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_with_a_long_latency_is_not_slow() {
        let mut effort = Effort { fastest_sync: Duration::from_millis(12), ..Effort::default() };
        [30, 40, 100].into_iter().for_each(|ms| effort.note(0, Duration::from_millis(ms)));
        assert_eq!(effort.slow_time, Duration::from_millis(100));
    }

    #[test]
    fn catching_up_yields_to_acks_and_never_starves() {
        // MiB of records and milliseconds of slow syncs in each second, and the MiB for catching
        // up.
        for (records, slow, wanted) in
            [(0, 0, 32), (8, 0, 32), (128, 0, 256), (1, 500, 8), (128, 1000, 160)]
        {
            let mut load = DiskLoad::default();
            (0..9).for_each(|_| {
                load.advance(Duration::from_secs(1), records << 20, Duration::from_millis(slow))
            });
            assert_eq!(load.catch_up_rate() as u64 >> 20, wanted);
        }
    }
}
