//! [`SyncPace`]: lets the flusher sync small parts at the pace at which records arrive.

use crate::Pacer;
use dlog_core::MonotonicTime;
use std::time::Duration;

/// The time over which arrivals are measured. It spans several handovers of the committer.
const WINDOW: Duration = Duration::from_secs(1);
/// Write-back may be this much faster than the arrivals, so that it catches up.
const GAIN: f64 = 1.2;
const BYTES_PER_SECOND_MIN: f64 = 2e6;
/// A sync also writes some 25 KiB of metadata, so a part has at least ten times that.
const PART_BYTES_MIN: u64 = 256 << 10;
/// Above this rate the parts grow quickly, since small ones cost a fast disk a fifth of its
/// throughput.
const HEAVY_BYTES_PER_SECOND: f64 = 32e6;
/// A checkpoint's step takes about eight operations of the disk, however few bytes it has.
const STEPS_PER_SECOND_MIN: f64 = 100.0;
/// A checkpoint that has taken this long no longer pauses, since retention waits for it.
const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(15);
/// After this time without a group, there is no ack to yield to.
const IDLE_AFTER: Duration = Duration::from_millis(500);

pub(super) struct SyncPace {
    bytes: Pacer,
    steps: Pacer,
    /// When the window began, and the bytes that had arrived by then.
    window: (MonotonicTime, u64),
    /// Arriving bytes a second.
    rate: f64,
    pub(super) last_group: MonotonicTime,
    pub(super) checkpoint_began: MonotonicTime,
}

impl SyncPace {
    pub(super) fn new(now: MonotonicTime) -> SyncPace {
        let [bytes, steps] = [Pacer::new(now); 2];
        SyncPace {
            bytes,
            steps,
            window: (now, 0),
            rate: 0.0,
            last_group: now,
            checkpoint_began: now,
        }
    }

    /// Takes the bytes that have been written to segments so far.
    pub(super) fn observe(&mut self, now: MonotonicTime, arrived: u64) {
        let passed = now.since(self.window.0);
        let rate = arrived.saturating_sub(self.window.1) as f64 / passed.max(WINDOW).as_secs_f64();
        if passed >= WINDOW {
            (self.window, self.rate) = ((now, arrived), rate);
        }
        // A rising load counts before its window ends.
        self.rate = self.rate.max(rate);
    }

    pub(super) fn part_bytes(&self) -> u64 {
        (PART_BYTES_MIN as f64 * (self.rate / HEAVY_BYTES_PER_SECOND).max(1.0).powi(2)) as u64
    }

    /// The pause before the next sync.
    pub(super) fn pause(&mut self, now: MonotonicTime) -> Duration {
        let pause = self.bytes.pause(now, BYTES_PER_SECOND_MIN.max(GAIN * self.rate));
        pause.min(IDLE_AFTER.saturating_sub(now.since(self.last_group)))
    }

    /// The pause before a checkpoint's next step.
    pub(super) fn step_pause(&mut self, now: MonotonicTime) -> Duration {
        let pause = self
            .steps
            .pause(now, STEPS_PER_SECOND_MIN.max(2.0 * self.rate / PART_BYTES_MIN as f64));
        let yields = now.since(self.last_group) < IDLE_AFTER
            && now.since(self.checkpoint_began) < CHECKPOINT_TIME_MAX;
        if yields { pause.max(self.pause(now)) } else { Duration::ZERO }
    }

    pub(super) fn count(&mut self, now: MonotonicTime, bytes: u64, is_step: bool) {
        self.bytes.count(now, bytes);
        if is_step {
            self.steps.count(now, 1);
        }
    }
}
