//! Measurements of a shard's committer and flusher: the durations of the journal's writes and
//! syncs, and the sizes of the files.

use dlog_storage::{SegmentStats, StoreStats};
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The longest time that is measured, in microseconds: one minute.
const LONGEST_US: u64 = 60_000_000;
/// Number of the latest syncs whose median is the usual duration. On a slow disk they take some
/// seconds, so that a short delay doesn't change the median.
const RECENT_SYNCS: usize = 33;
/// After this time without a sync, the latest syncs have no meaning.
const RECENT_FOR: Duration = Duration::from_secs(60);

/// A histogram of journal groups' write + fdatasync times since the start of the process.
/// With it, the shard's sizes on disk as of the last group.
pub struct SyncTimes {
    histogram: Mutex<Histogram<u64>>,
    late: Mutex<Late>,
    sizes: Mutex<StoreStats>,
}

/// The latest syncs, and when the last one was.
#[derive(Default)]
struct Late {
    took_us: VecDeque<u64>,
    at: Option<Instant>,
}

impl Late {
    fn push(&mut self, us: u64, now: Instant) {
        self.took_us.truncate(RECENT_SYNCS - 1);
        self.took_us.push_front(us);
        self.at = Some(now);
    }

    fn median(&self, now: Instant) -> Option<Duration> {
        let is_late = self.at.is_some_and(|at| now.duration_since(at) < RECENT_FOR);
        if !is_late || self.took_us.len() < RECENT_SYNCS {
            return None;
        }
        let mut sorted: Vec<u64> = self.took_us.iter().copied().collect();
        sorted.sort_unstable();
        Some(Duration::from_micros(sorted[RECENT_SYNCS / 2]))
    }
}

impl Default for SyncTimes {
    fn default() -> SyncTimes {
        let histogram = Histogram::new_with_bounds(1, LONGEST_US, 3)
            .expect("the bounds are constants that fit");
        SyncTimes {
            histogram: Mutex::new(histogram),
            late: Mutex::default(),
            sizes: Mutex::default(),
        }
    }
}

impl SyncTimes {
    /// Counts one sync.
    pub fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(LONGEST_US).clamp(1, LONGEST_US);
        let mut histogram = self.histogram.lock().expect("no holder panics");
        histogram.saturating_record(us);
        drop(histogram);
        self.late.lock().expect("no holder panics").push(us, Instant::now());
    }

    /// The median duration of the latest syncs; `None` if there were too few.
    pub fn recent_median(&self) -> Option<Duration> {
        self.late.lock().expect("no holder panics").median(Instant::now())
    }

    /// A copy of the histogram, in microseconds.
    pub fn histogram(&self) -> Histogram<u64> {
        self.histogram.lock().expect("no holder panics").clone()
    }

    /// Notes the journal's sizes.
    pub fn set_journal(&self, sizes: StoreStats) {
        let mut known = self.sizes.lock().expect("no holder panics");
        *known = StoreStats { segments: known.segments, ..sizes };
    }

    /// Notes the segments' sizes.
    pub fn set_segments(&self, sizes: SegmentStats) {
        self.sizes.lock().expect("no holder panics").segments = sizes;
    }

    /// The sizes as of the last group.
    pub fn sizes(&self) -> StoreStats {
        *self.sizes.lock().expect("no holder panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_time_is_of_late_and_no_single_moment() {
        let (mut late, now) = (Late::default(), Instant::now());
        for _ in 1..RECENT_SYNCS {
            late.push(1_000, now);
        }
        assert_eq!(late.median(now), None, "too few");
        late.push(900_000, now);
        assert_eq!(late.median(now), Some(Duration::from_millis(1)), "one slow moment");
        for _ in 0..RECENT_SYNCS / 2 {
            late.push(300_000, now);
        }
        assert_eq!(late.median(now), Some(Duration::from_millis(300)));
        assert_eq!(late.median(now + RECENT_FOR), None, "nothing was synced since");
    }
}
