//! Counts and logs the times in which a network thread served no requests.
//!
//! A shard notices only stalls of writes that it has queued. While a network thread doesn't run,
//! requests wait in their sockets, and nothing is queued.

use dlog_metrics::Stall;
use dlog_node::api::NodeContext;
use dlog_node_runtime::base::clock::wall_clock;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

/// The pause between two samples.
const INTERVAL: Duration = Duration::from_millis(50);
/// This much lost time in a row is a stall, as for a shard's writes.
const STALL: Duration = Duration::from_millis(100);
/// The share of an interval that a thread must have waited for a core. On busy cores it often waits
/// for half of the time, and latencies are still usual.
const WAITING_SHARE: f64 = 0.7;
/// A stall that goes on is reported in parts of this length.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The shortest time between two lines about one cause.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Cause {
    /// The thread was ready, but the cores had other work.
    Processor,
    /// The thread ran, but one task kept it.
    NetworkThread,
    /// The thread was neither ready nor running, as in a stopped or swapped process.
    Paused,
}

impl Cause {
    fn name(self) -> &'static str {
        match self {
            Cause::Processor => "processor",
            Cause::NetworkThread => "network_thread",
            Cause::Paused => "paused",
        }
    }
}

/// What the scheduler has counted for a thread.
#[derive(Clone, Copy, Default)]
struct Times {
    ran: Duration,
    waited: Duration,
}

impl Times {
    /// `None` if the kernel doesn't count them, or if no file descriptor is free.
    fn read(schedstat: &Path) -> Option<Times> {
        let text = std::fs::read_to_string(schedstat).ok()?;
        let mut times = text.split(' ').flat_map(str::parse).map(Duration::from_nanos);
        Some(Times { ran: times.next()?, waited: times.next()? })
    }

    /// The time that a thread with these times has lost in an interval that ended `late`.
    fn loss(self, late: Duration) -> Option<(Cause, Duration)> {
        if self.waited >= (INTERVAL + late).mul_f64(WAITING_SHARE) {
            Some((Cause::Processor, self.waited))
        } else if late < STALL {
            None
        } else if self.waited >= late / 2 && self.waited > self.ran {
            Some((Cause::Processor, late))
        } else if self.ran > INTERVAL.max(late / 2) {
            Some((Cause::NetworkThread, late))
        } else {
            Some((Cause::Paused, late))
        }
    }
}

/// The threads that the watch has run on, with their files in `/proc` and their last times.
#[derive(Default)]
struct Threads(HashMap<ThreadId, (PathBuf, Option<Times>)>);

impl Threads {
    /// The longest times of any thread since the last call.
    fn sample(&mut self) -> Times {
        let mut longest = Times::default();
        for (schedstat, times) in self.0.values_mut() {
            let before = std::mem::replace(times, Times::read(schedstat));
            if let (Some(before), Some(now)) = (before, *times) {
                longest.ran = longest.ran.max(now.ran.saturating_sub(before.ran));
                longest.waited = longest.waited.max(now.waited.saturating_sub(before.waited));
            }
        }
        self.0.entry(std::thread::current().id()).or_insert_with(|| {
            let own = std::fs::canonicalize("/proc/thread-self/schedstat").unwrap_or_default();
            let times = Times::read(&own);
            (own, times)
        });
        longest
    }
}

/// Adds up the losses of consecutive intervals. A thread on busy cores loses a little in each.
#[derive(Default)]
struct Losses {
    current: Option<(Cause, Duration)>,
}

impl Losses {
    /// Takes an interval's loss. Returns the stall that has ended with it, if any has.
    fn add(&mut self, loss: Option<(Cause, Duration)>) -> Option<(Cause, Duration)> {
        if let (Some((cause, sum)), Some((next_cause, lost))) = (&mut self.current, loss)
            && *cause == next_cause
            && *sum < STALL_MAX
        {
            *sum += lost;
            return None;
        }
        std::mem::replace(&mut self.current, loss).filter(|(_, sum)| *sum >= STALL)
    }
}

/// Runs on the runtime of the sockets, and ends with it.
pub async fn watch(context: Arc<NodeContext>) {
    let mut threads = Threads::default();
    let mut losses = Losses::default();
    let mut logged = HashMap::<Cause, Instant>::new();
    loop {
        let due = Instant::now() + INTERVAL;
        tokio::time::sleep(INTERVAL).await;
        let late = due.elapsed();
        let loss = threads.sample().loss(late);
        let Some((cause, took)) = losses.add(loss) else { continue };
        // A network thread serves all shards, and doesn't see what their flushers do.
        let stall = Stall { cause: cause.name(), beside: "unknown" };
        context.metrics().stalled(stall, took, wall_clock());
        if logged.get(&cause).is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged.insert(cause, Instant::now());
            tracing::info!(cause = %cause.name(), ms = took.as_millis(), "requests stalled");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// The loss in one interval, in milliseconds.
    fn loss(late: u64, ran: u64, waited: u64) -> Option<(Cause, Duration)> {
        Times { ran: ms(ran), waited: ms(waited) }.loss(ms(late))
    }

    #[test]
    fn a_late_thread_has_the_cause_that_took_the_time() {
        assert_eq!(loss(200, 10, 230), Some((Cause::Processor, ms(230))));
        assert_eq!(loss(200, 10, 110), Some((Cause::Processor, ms(200))));
        assert_eq!(loss(200, 220, 20), Some((Cause::NetworkThread, ms(200))));
        assert_eq!(loss(200, 30, 10), Some((Cause::Paused, ms(200))));
    }

    #[test]
    fn a_busy_thread_that_gets_its_core_loses_nothing() {
        assert_eq!(loss(2, 45, 5), None);
        assert_eq!(loss(2, 20, 30), None);
    }

    #[test]
    fn short_waits_for_a_core_add_up_only_in_a_row() {
        let mut losses = Losses::default();
        for waited in [40, 40, 10, 40, 40, 40] {
            assert_eq!(losses.add(loss(0, 10, waited)), None);
        }
        assert_eq!(losses.add(None), Some((Cause::Processor, ms(120))));
        assert_eq!(losses.add(None), None);
    }

    #[test]
    fn a_stall_without_end_is_reported_in_parts() {
        let mut losses = Losses::default();
        let stalls = Vec::from_iter((0..60).filter_map(|_| losses.add(loss(0, 10, 40))));
        assert_eq!(stalls, [(Cause::Processor, STALL_MAX); 2]);
    }
}
