//! Counts and logs the times in which a network thread served no requests.
//!
//! A shard notices only stalls of writes that it has queued. While a network thread doesn't run,
//! requests wait in their sockets, and nothing is queued.

use dlog_metrics::Stall;
use dlog_node::api::NodeContext;
use dlog_node::base::clock::wall_clock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause between two samples.
const INTERVAL: Duration = Duration::from_millis(50);
/// This much lost time in a row is a stall, as for a shard's writes.
const STALL: Duration = Duration::from_millis(100);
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
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    ran: Duration,
    waited: Duration,
}

impl Sample {
    /// The times are zero if the kernel doesn't count them.
    fn of_this_thread() -> Sample {
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let mut times = text.split(' ').flat_map(str::parse).map(Duration::from_nanos);
        let ran = times.next().unwrap_or_default();
        let waited = times.next().unwrap_or_default();
        Sample { at: Instant::now(), ran, waited }
    }

    /// The time that the thread has lost since an earlier sample, if this one came `late`.
    fn loss_since(&self, earlier: &Sample, late: Duration) -> Option<(Cause, Duration)> {
        let passed = self.at.duration_since(earlier.at);
        let ran = self.ran.saturating_sub(earlier.ran);
        let waited = self.waited.saturating_sub(earlier.waited);
        if waited >= passed / 2 {
            // With several threads, the earlier sample may be much older than the last interval.
            Some((Cause::Processor, waited.min(INTERVAL + late)))
        } else if late < STALL {
            None
        } else if waited >= late / 2 && waited > ran {
            Some((Cause::Processor, late))
        } else if ran >= late / 2 {
            Some((Cause::NetworkThread, late))
        } else {
            Some((Cause::Paused, late))
        }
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
    let mut samples = HashMap::new();
    let mut losses = Losses::default();
    let mut logged = HashMap::<Cause, Instant>::new();
    loop {
        let due = Instant::now() + INTERVAL;
        tokio::time::sleep(INTERVAL).await;
        let sample = Sample::of_this_thread();
        let earlier = samples.insert(std::thread::current().id(), sample);
        let late = sample.at.duration_since(due);
        let loss = earlier.and_then(|earlier| sample.loss_since(&earlier, late));
        let Some((cause, took)) = losses.add(loss) else { continue };
        let stall = Stall { cause: cause.name(), beside: "nothing" };
        context.metrics().stalled(stall, took, wall_clock());
        if logged.get(&cause).is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged.insert(cause, sample.at);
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
        let earlier = Sample { at: Instant::now(), ran: ms(7000), waited: ms(900) };
        let at = earlier.at + INTERVAL + ms(late);
        let sample = Sample { at, ran: earlier.ran + ms(ran), waited: earlier.waited + ms(waited) };
        sample.loss_since(&earlier, ms(late))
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
