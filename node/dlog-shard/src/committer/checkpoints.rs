//! [`Checkpoints`]: what decides when a committer asks for one.
//!
//! A checkpoint lists all segments, so its size follows the node's past and not its load. One that
//! nothing needs therefore waits until time or records have made up for the last one.

use dlog_core::MonotonicTime;
use std::time::Duration;

/// So many seconds of the rate may be used at once. A small shard then rarely waits.
const BURST_SECONDS: u64 = 60;

#[derive(Default)]
pub(super) struct Checkpoints {
    /// A checkpoint was requested, or is being made.
    pub(super) asked: bool,
    /// When the last checkpoint was finished or given up.
    ended: Option<MonotonicTime>,
    /// The last checkpoint was given up for lack of room.
    pub(super) failed: bool,
    /// Retention has ended a segment, which the journal doesn't record. A crash would add later
    /// records to it.
    pub(super) lack_segment_end: bool,
    /// Each checkpoint adds its bytes, and records subtract theirs. `excess_at` also subtracts the
    /// bytes that the rate has allowed since `ended`.
    excess: u64,
    bytes_per_second: u64,
}

impl Checkpoints {
    pub(super) fn new(bytes_per_second: u64) -> Checkpoints {
        Checkpoints { bytes_per_second, ..Checkpoints::default() }
    }

    pub(super) fn since_last(&self, now: MonotonicTime) -> Duration {
        self.ended.map_or(Duration::MAX, |ended| now.since(ended))
    }

    pub(super) fn note_end(&mut self, now: MonotonicTime, bytes: u64, failed: bool) {
        // Needed checkpoints don't wait, and must not add up to a wait of days.
        self.excess = self.excess_at(now).min(self.burst()) + bytes;
        (self.asked, self.ended, self.failed) = (false, Some(now), failed);
    }

    pub(super) fn note_records(&mut self, bytes: u64) {
        self.excess = self.excess.saturating_sub(bytes);
    }

    /// Whether an idle shard may make one.
    pub(super) fn allow_idle(&self, now: MonotonicTime) -> bool {
        !self.asked && self.excess_at(now) <= self.burst()
    }

    fn excess_at(&self, now: MonotonicTime) -> u64 {
        self.excess
            .saturating_sub(self.since_last(now).as_secs().saturating_mul(self.bytes_per_second))
    }

    fn burst(&self) -> u64 {
        BURST_SECONDS * self.bytes_per_second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_checkpoints_take_their_rate_or_as_much_as_the_records() {
        for (bytes, records, expected) in
            [(500, 0, 1000), (50_000, 0, 22), (2_000_000, 0, 1), (50_000, 50_000, 1000)]
        {
            let (mut checkpoints, mut made) = (Checkpoints::new(1000), 0);
            for now in (0..1000).map(|second| MonotonicTime(0).plus(Duration::from_secs(second))) {
                checkpoints.note_records(records);
                if checkpoints.allow_idle(now) {
                    checkpoints.note_end(now, bytes, false);
                    made += 1;
                }
            }
            assert_eq!(made, expected, "of {bytes} bytes");
        }
    }
}
