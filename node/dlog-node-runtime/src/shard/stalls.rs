//! [`StallWatch`]: notices when a shard's writes make no progress, and names the work that was in
//! progress.
//!
//! A stall is a time in which writes wait and no group becomes durable. A long queue that moves is
//! load, not a stall.

use dlog_core::MonotonicTime;
use dlog_metrics::Stall;
use dlog_shard::Work;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The name by which `RUST_LOG` selects these lines, as the runbook has it.
const TARGET: &str = "dlog_node::shard::stalls";

/// Writes that make no progress for this long are a stall.
const STALL: Duration = Duration::from_millis(100);
/// Shorter work explains no pause, and isn't kept.
const SPAN_MIN: Duration = Duration::from_millis(1);
/// How many spans of work a thread remembers.
const SPANS_MAX: usize = 64;
/// From this length on, a pause is a line at the level `debug`.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The shortest time between two lines about stalls: a slow disk stalls all the time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The latest work of one thread. Clones share it.
#[derive(Clone, Default)]
pub struct Timeline(Arc<Mutex<Spans>>);

#[derive(Default)]
struct Spans {
    /// Work with its beginning and its end, the latest first.
    ended: VecDeque<(Work, MonotonicTime, MonotonicTime)>,
    current: Option<(Work, MonotonicTime)>,
}

impl Timeline {
    /// Ends the current work and begins the next; `None` if the thread rests.
    pub fn set(&self, next: Option<Work>, now: MonotonicTime) {
        let mut spans = self.0.lock().expect("no holder panics");
        let before = std::mem::replace(&mut spans.current, next.map(|work| (work, now)));
        if let Some((work, began)) = before.filter(|(_, began)| now.since(*began) >= SPAN_MIN) {
            spans.ended.truncate(SPANS_MAX - 1);
            spans.ended.push_front((work, began, now));
        }
    }

    /// The work that took the most time since `from`, if that is at least a quarter.
    fn longest(&self, from: MonotonicTime, now: MonotonicTime) -> Option<Work> {
        let spans = self.0.lock().expect("no holder panics");
        let current = spans.current.map(|(work, began)| (work, began, now));
        let mut sums = BTreeMap::<Work, Duration>::new();
        for (work, began, ended) in spans.ended.iter().copied().chain(current) {
            *sums.entry(work).or_default() += ended.since(began.max(from));
        }
        let (work, sum) = sums.into_iter().max_by_key(|(_, sum)| *sum)?;
        (sum >= now.since(from) / 4).then_some(work)
    }
}

/// Watches the writes of one shard.
#[derive(Default)]
pub struct StallWatch {
    pub committer: Timeline,
    pub flusher: Timeline,
    /// When the last two groups became durable, the later first.
    committed: [MonotonicTime; 2],
    logged: Option<MonotonicTime>,
}

impl StallWatch {
    /// Notes that a group is durable.
    pub fn committed(&mut self, now: MonotonicTime) {
        self.committed = [now, self.committed[0]];
    }

    /// Notes that the last group has writes that were queued at `since`. Logs and returns their
    /// stall with its length, once for each group.
    pub fn finished(&mut self, since: MonotonicTime) -> Option<(Stall, Duration)> {
        let now = self.committed[0];
        let from = since.max(std::mem::replace(&mut self.committed[1], now));
        let took = now.since(from);
        if took < PAUSE_MIN
            || (took < STALL && !tracing::enabled!(target: TARGET, tracing::Level::DEBUG))
        {
            return None;
        }
        let cause = self.committer.longest(from, now).map_or("processor", Work::name);
        let beside = self.flusher.longest(from, now).map_or("nothing", Work::name);
        let ms = took.as_millis();
        if took >= STALL && self.logged.is_none_or(|at| now.since(at) >= LOG_INTERVAL) {
            self.logged = Some(now);
            tracing::info!(target: TARGET, %cause, %beside, ms, "writes stalled");
        } else {
            tracing::debug!(target: TARGET, %cause, %beside, ms, "writes paused");
        }
        (took >= STALL).then_some((Stall { cause, beside }, took))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn a_stall_names_the_longest_work_of_both_threads_once() {
        let mut watch = StallWatch::default();
        watch.committer.set(Some(Work::JournalFile), at(0));
        watch.committer.set(Some(Work::Ballast), at(1010));
        watch.committer.set(Some(Work::JournalSync), at(1180));
        watch.flusher.set(Some(Work::Deletion), at(1050));
        watch.committed(at(1200));
        let stall = Stall { cause: "ballast", beside: "deletion" };
        assert_eq!(watch.finished(at(1000)), Some((stall, Duration::from_millis(200))));
        assert_eq!(watch.finished(at(1001)), None, "the same group");
    }

    #[test]
    fn a_queue_that_moves_is_no_stall() {
        let mut watch = StallWatch::default();
        watch.committed(at(950));
        watch.committed(at(1000));
        assert_eq!(watch.finished(at(0)), None);
    }

    #[test]
    fn a_thread_without_work_waited_for_the_processor() {
        let mut watch = StallWatch::default();
        watch.committer.set(Some(Work::JournalSync), at(198));
        watch.committed(at(200));
        let stall = Stall { cause: "processor", beside: "nothing" };
        assert_eq!(watch.finished(at(0)), Some((stall, Duration::from_millis(200))));
    }
}
