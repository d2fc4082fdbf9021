//! [`WallWatch`]: notices when the wall clock is set. Segments have their times from that clock.

use dlog_core::{MonotonicTime, TimestampMs};
use dlog_storage::log::retention::{ClockGuard, ClockVerdict};
use dlog_storage::{Disk, SegmentSide};
use std::time::Duration;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct WallWatch {
    guard: ClockGuard,
    started: MonotonicTime,
    /// The time that the present clock would have shown then.
    since: TimestampMs,
    looked: MonotonicTime,
    /// The clock jumped, and files have times of the old clock.
    jumped: bool,
}

impl WallWatch {
    pub fn new(now: MonotonicTime, wall: TimestampMs) -> WallWatch {
        let mut guard = ClockGuard::default();
        guard.look(wall, 0);
        WallWatch { guard, started: now, since: wall, looked: now, jumped: false }
    }

    /// Checks the wall clock. Once it is corrected, this also corrects the times of segments that
    /// were written meanwhile.
    pub fn look<D: Disk>(
        &mut self,
        now: MonotonicTime,
        wall: TimestampMs,
        segments: &mut SegmentSide<D>,
    ) {
        if now.since(self.looked) < CHECK_INTERVAL {
            return;
        }
        self.looked = now;
        let running_ms = u64::try_from(now.since(self.started).as_millis()).unwrap_or(u64::MAX);
        match self.guard.look(wall, running_ms) {
            ClockVerdict::Jumped(by_ms) => {
                segments.note_clock_jump(self.since, by_ms, wall);
                self.since = TimestampMs(self.since.0.saturating_add(by_ms));
                self.jumped = true;
            }
            ClockVerdict::Steady if std::mem::take(&mut self.jumped) => segments.restore_times(),
            ClockVerdict::Steady | ClockVerdict::Settling => {}
        }
    }
}
