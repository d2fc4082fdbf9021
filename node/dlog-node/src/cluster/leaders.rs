//! Logs how many partitions this node leads once that number is stable, and which have had no
//! leader for a long time.

use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::LogId;
use dlog_node_runtime::base::grouped_log::some_of;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the node checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// An election takes one to two seconds, a restart some more.
const MISSED_AFTER: Duration = Duration::from_secs(60);

/// Runs until the node stops.
pub async fn log_changes(context: Arc<NodeContext>) {
    let mut leaders = Leaders::default();
    let mut before = LeaderCount::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let count = LeaderCount::at(&context);
        leaders.log_led(&before, &count);
        leaders.log_missed(&count, Instant::now(), |log| context.replicas.names.of_log(log));
        before = count;
    }
}

/// The replicas of this node at one moment; the metadata group counts only where it has no leader.
#[derive(Debug, Default, PartialEq, Eq)]
struct LeaderCount {
    all: usize,
    led: usize,
    leaderless: BTreeSet<LogId>,
}

impl LeaderCount {
    fn at(context: &NodeContext) -> LeaderCount {
        let mut count = LeaderCount::default();
        for handle in context.replicas.all() {
            let progress = handle.progress();
            let is_partition = handle.log != LogId::GROUP_ZERO;
            count.all += usize::from(is_partition);
            count.led += usize::from(is_partition && progress.role == Role::Leader);
            if progress.leader.is_none() {
                count.leaderless.insert(handle.log);
            }
        }
        count
    }
}

/// What was logged already.
#[derive(Default)]
struct Leaders {
    led: (usize, usize),
    leaderless: BTreeMap<LogId, Instant>,
    missed: bool,
}

impl Leaders {
    fn log_led(&mut self, before: &LeaderCount, now: &LeaderCount) -> bool {
        let led = (now.led, now.all);
        let is_news = led != self.led && led == (before.led, before.all);
        if is_news {
            tracing::info!(led = now.led, of = now.all, "partitions that this node leads");
            self.led = led;
        }
        is_news
    }

    fn log_missed(&mut self, count: &LeaderCount, now: Instant, name: impl Fn(LogId) -> String) {
        self.leaderless.retain(|log, _| count.leaderless.contains(log));
        for log in &count.leaderless {
            self.leaderless.entry(*log).or_insert(now);
        }
        let missed =
            self.leaderless.iter().filter(|(_, since)| now.duration_since(**since) >= MISSED_AFTER);
        let missed: BTreeSet<String> = missed.map(|(log, _)| name(*log)).collect();
        if !missed.is_empty() && !self.missed {
            let count = missed.len();
            let partitions = some_of(&missed);
            tracing::warn!(
                count,
                partitions,
                "no leader for a minute, so writes are failing: dlog cluster health shows why"
            );
        } else if self.leaderless.is_empty() && self.missed {
            tracing::info!("every partition of this node has a leader again");
        }
        self.missed = !missed.is_empty() || (self.missed && !self.leaderless.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_led_is_told_once_it_has_settled() {
        let counts = [0, 3, 8, 8, 8, 5, 8, 8].map(|led| LeaderCount {
            all: 9,
            led,
            leaderless: BTreeSet::new(),
        });
        let mut leaders = Leaders::default();
        let told: Vec<bool> =
            counts.windows(2).map(|two| leaders.log_led(&two[0], &two[1])).collect();
        assert_eq!(told, [false, false, true, false, false, false, false]);
    }

    #[test]
    fn a_leader_is_missed_after_a_minute_until_all_have_one() {
        let (mut leaders, began) = (Leaders::default(), Instant::now());
        let mut missed_at = |seconds, logs: &[u64]| {
            let count = LeaderCount {
                leaderless: logs.iter().copied().map(LogId).collect(),
                ..LeaderCount::default()
            };
            leaders.log_missed(&count, began + Duration::from_secs(seconds), |log| log.to_string());
            leaders.missed
        };
        assert!(!missed_at(0, &[1, 2]) && !missed_at(59, &[1]));
        assert!(missed_at(60, &[1, 2]), "one had none all the time");
        assert!(missed_at(61, &[2]), "the other still has none");
        assert!(!missed_at(62, &[]) && !missed_at(200, &[2]));
    }
}
