//! The metrics of groups, queues and transactions, as they were last measured.

use crate::state::{Groups, TopicLag};
use dlog_metrics::families::{self, GROUP_LAGS_MAX};
use dlog_metrics::recent::UNKNOWN;
use dlog_metrics::render::{Samples, Value};
use dlog_node::api::NodeContext;
use dlog_node_runtime::base::clock::wall_clock;
use std::collections::BTreeMap;

pub fn add(samples: &mut Samples, node: &NodeContext, groups: &Groups) {
    let lags = groups.lags();
    let now_ms = wall_clock().0;
    for lag in lags.iter().take(GROUP_LAGS_MAX) {
        let labels = || vec![("group", lag.group.clone()), ("topic", lag.topic.clone())];
        // An unknown number has no sample.
        if !lag.is_partial || lag.lost > 0 {
            samples.add(families::GROUP_LOST, labels(), Value::Whole(lag.lost));
        }
        if lag.is_partial {
            continue;
        }
        samples.add(families::GROUP_LAG_RECORDS, labels(), Value::Whole(lag.records));
        if lag.since_ms.is_some() || !lag.lacks_time {
            let seconds = lag.since_ms.map_or(0.0, |since| (now_ms - since).max(0) as f64 / 1000.0);
            samples.add(families::GROUP_LAG_SECONDS, labels(), Value::Real(seconds));
        }
    }
    let unlisted = [lags.len(), groups.queues().len()]
        .map(|count| count.saturating_sub(GROUP_LAGS_MAX) as u64);
    samples.whole(families::GROUP_LAGS_UNLISTED, unlisted.iter().sum());
    samples.whole(
        families::GROUP_LAGS_UNKNOWN,
        lags.iter().filter(|lag| lag.is_partial).count() as u64,
    );
    let waiting = groups.waiting.all(node.clock().now());
    samples.whole(families::GROUP_MEMBERS_WAITING, waiting.len() as u64);
    jobs(samples, groups);
    for (result, count) in
        ["committed", "aborted", "timed_out"].into_iter().zip(&node.metrics().transactions)
    {
        samples.labelled(families::TRANSACTIONS, "result", result, count.get());
    }
    let oldest = groups.busy_transactions().iter().filter_map(|id| id.began_ms).min();
    let seconds = oldest.map_or(0.0, |since| (now_ms - since).max(0) as f64 / 1000.0);
    samples.add(families::TRANSACTION_OLDEST, Vec::new(), Value::Real(seconds));
}

fn jobs(samples: &mut Samples, groups: &Groups) {
    for measured in groups.queues().iter().take(GROUP_LAGS_MAX) {
        let (Some(definition), Some(jobs)) =
            (&measured.described.definition, measured.described.jobs)
        else {
            continue;
        };
        let of_queue = || vec![("queue", definition.queue.clone())];
        samples.add(families::QUEUE_DEAD_KEPT, of_queue(), Value::Whole(measured.kept));
        samples.add(families::QUEUE_DEAD_DROPPED, of_queue(), Value::Whole(measured.dropped));
        if jobs.ready.is_some() {
            let age_ms = measured
                .ready_since_ms()
                .map_or(0, |since| wall_clock().0.saturating_sub(since).max(0));
            samples.add(
                families::QUEUE_OLDEST_READY,
                of_queue(),
                Value::Real(age_ms as f64 / 1000.0),
            );
        }
        let known = [
            ("locked", jobs.locked),
            ("delayed", jobs.delayed + measured.unexamined()),
            ("dying", jobs.dying),
            ("dead", jobs.dead),
            ("lost", jobs.lost),
        ];
        // An unknown number has no sample.
        let ready = jobs.ready.map(|ready| ("ready", ready.saturating_sub(measured.unexamined())));
        for (state, count) in ready.into_iter().chain(known) {
            let labels = vec![("queue", definition.queue.clone()), ("state", state.to_owned())];
            samples.add(families::QUEUE_JOBS, labels, Value::Whole(count));
        }
    }
}

/// The lag of each group in all its topics.
pub fn lags(of_topics: &[TopicLag]) -> BTreeMap<String, i64> {
    let mut sums = BTreeMap::new();
    for lag in of_topics {
        let sum: &mut i64 = sums.entry(lag.group.clone()).or_default();
        *sum = if lag.is_partial || *sum == UNKNOWN {
            UNKNOWN
        } else {
            sum.saturating_add_unsigned(lag.records)
        };
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_with_a_part_missing_is_unknown() {
        let lag = |group: &str, is_partial| TopicLag {
            group: group.into(),
            records: 4,
            is_partial,
            ..TopicLag::default()
        };
        let found = lags(&[lag("a", false), lag("a", false), lag("b", true), lag("b", false)]);
        assert_eq!((found["a"], found["b"]), (8, UNKNOWN));
    }
}
