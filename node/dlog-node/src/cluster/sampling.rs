//! Measures the figures of [`Recent`](dlog_metrics::recent::Recent) every ten seconds.

use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::{ReplicaId, TopicId};
use dlog_metrics::histogram::Reading;
use dlog_metrics::{Metrics, process};
use dlog_protocol::Acks;
use dlog_protocol::v1::RecentFigures;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The sampling interval. It is part of the protocol: clients compute rates with it.
const EVERY: Duration = Duration::from_secs(10);

/// Counts since the start.
struct Counts {
    records_in: u64,
    records_out: u64,
    bytes_in: u64,
    bytes_out: u64,
    errors: u64,
    acks: Reading,
    syncs: Reading,
}

impl Counts {
    fn of(metrics: &Metrics) -> Counts {
        Counts {
            records_in: metrics.produced.records.get(),
            records_out: metrics.consumed.records.get(),
            bytes_in: metrics.produced.bytes.get(),
            bytes_out: metrics.consumed.bytes.get(),
            acks: metrics.ack(Acks::Quorum).read(),
            syncs: metrics.journal_sync.read(),
            errors: metrics.errors().map(|(_, count)| count).sum(),
        }
    }

    fn since(&self, before: &Counts, context: &NodeContext) -> RecentFigures {
        RecentFigures {
            records_in: self.records_in - before.records_in,
            records_out: self.records_out - before.records_out,
            bytes_in: self.bytes_in - before.bytes_in,
            bytes_out: self.bytes_out - before.bytes_out,
            ack_p99_us: p99_us(&before.acks, &self.acks),
            sync_p99_us: p99_us(&before.syncs, &self.syncs),
            errors: self.errors - before.errors,
            memory_bytes: process::resident_bytes(),
            disk_free_bytes: process::disk(&context.config.data_dir).map(|(free, _)| free),
        }
    }
}

/// The 99th percentile of the durations between two readings, as a bucket's upper bound.
fn p99_us(before: &Reading, after: &Reading) -> Option<u64> {
    let counts = after
        .buckets
        .iter()
        .zip(&before.buckets)
        .map(|((bound, now), (_, then))| (*bound, now - then));
    let all: u64 = counts.clone().map(|(_, count)| count).sum();
    let mut left = all.checked_sub(1)? - all / 100;
    let longest = after.buckets.iter().rev().nth(1)?.0;
    for (bound, count) in counts {
        if count > left {
            return Some((bound.min(longest) * 1e6) as u64);
        }
        left -= count;
    }
    None
}

/// How far the replicas were at the last sample.
#[derive(Default)]
struct Marks {
    /// The high watermark if the replica had a leader, and the records read.
    replicas: BTreeMap<ReplicaId, (Option<u64>, u64)>,
    /// The greatest id of a topic; `None` if the node may not have known all.
    newest: Option<u64>,
}

impl Marks {
    /// The records in and out of each topic since the last call.
    fn advance(&mut self, context: &NodeContext) -> BTreeMap<TopicId, (u32, u32)> {
        let catalogue = context.catalogue();
        let before = std::mem::take(&mut self.replicas);
        let mut topics: BTreeMap<TopicId, (u32, u32)> = BTreeMap::new();
        let more =
            |sum: u32, records: u64| sum.saturating_add(u32::try_from(records).unwrap_or(u32::MAX));
        for handle in context.replicas.all() {
            let Some(partition) = catalogue.partition_of_log(handle.log) else { continue };
            let progress = handle.progress();
            let read = handle.reads.records.get();
            let end = progress.high_watermark.0;
            self.replicas.insert(handle.replica, (progress.leader.map(|_| end), read));
            let (end_before, read_before) =
                before.get(&handle.replica).copied().unwrap_or_default();
            // The records of a replica that is seen for the first time may be old, unless its topic
            // is new.
            let end_before =
                end_before.or(self.newest.filter(|newest| partition.topic.0 > *newest).map(|_| 0));
            let led = if progress.role == Role::Leader {
                end_before.map_or(0, |then| end.saturating_sub(then))
            } else {
                0
            };
            let sum = topics.entry(partition.topic).or_default();
            *sum = (more(sum.0, led), more(sum.1, read.saturating_sub(read_before)));
        }
        self.newest = catalogue.topics().map(|info| info.topic.0).max().or(Some(0));
        topics
    }
}

/// Takes samples until the node stops.
pub async fn keep(context: Arc<NodeContext>) {
    let mut tick = tokio::time::interval(EVERY);
    tick.tick().await;
    let mut before = Counts::of(&context.metrics);
    let mut marks = Marks::default();
    // A node that joins has yet to learn of the topics.
    if context.config.join.is_empty() {
        marks.advance(&context);
    }
    loop {
        tick.tick().await;
        let now = Counts::of(&context.metrics);
        let node = now.since(&before, &context);
        let topics = marks.advance(&context);
        context.metrics.recent.add(node, topics, context.coordinators.lag_by_group());
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_metrics::histogram::Histogram;

    #[test]
    fn one_slow_ack_of_a_hundred_is_left_out() {
        let acks = Histogram::of_durations();
        acks.observe_duration(Duration::from_secs(9));
        let before = acks.read();
        assert_eq!(p99_us(&before, &acks.read()), None, "nothing was acked since");
        for _ in 0..99 {
            acks.observe_duration(Duration::from_millis(2));
        }
        acks.observe_duration(Duration::from_secs(2));
        assert_eq!(p99_us(&before, &acks.read()), Some(2_500));
        acks.observe_duration(Duration::from_secs(2));
        assert_eq!(p99_us(&before, &acks.read()), Some(2_500_000));
    }
}
