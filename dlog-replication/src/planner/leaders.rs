//! Spreads the preferred leaders: those of each topic, and then those of all topics together.
//!
//! A step for one topic makes it more even, and a step for the totals makes no topic less even. So
//! the steps come to an end. The coordinators count as a topic, but not in the totals, since most
//! of them are idle.

use super::Planner;
use super::spread::slack;
use crate::catalogue::PartitionInfo;
use dlog_core::{NodeId, TopicId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How many partitions each node should lead.
#[derive(Default)]
struct Counts {
    /// Without an operator's choices, so that none of them makes another leadership move.
    by_topic: BTreeMap<(TopicId, NodeId), u64>,
    totals: BTreeMap<NodeId, u64>,
}

impl Counts {
    fn of_topic(&self, partition: &PartitionInfo, node: NodeId) -> u64 {
        self.by_topic.get(&(partition.topic, node)).copied().unwrap_or_default()
    }

    fn total(&self, node: NodeId) -> u64 {
        self.totals.get(&node).copied().unwrap_or_default()
    }

    fn add(&mut self, partition: &PartitionInfo, node: NodeId, count: i64) {
        let change = |counted: &mut u64| *counted = counted.saturating_add_signed(count);
        if !partition.chosen {
            change(self.by_topic.entry((partition.topic, node)).or_default());
        }
        if !partition.log.has_state() {
            change(self.totals.entry(node).or_default());
        }
    }
}

impl<'a> Planner<'a> {
    pub(super) fn spread_leaders(&mut self) {
        let mut counts = Counts::default();
        for partition in self.catalogue.partitions() {
            counts.add(partition, partition.preferred.node(), 1);
        }
        while self.steps.len() < self.at_once {
            let Some((partition, to)) = self.best_leader_move(&counts) else { return };
            counts.add(partition, partition.preferred.node(), -1);
            counts.add(partition, to, 1);
            self.arrange(partition, partition.nodes(), to);
        }
    }

    /// The move across the widest gap within a topic, and among those, between the totals.
    fn best_leader_move(&self, counts: &Counts) -> Option<(&'a PartitionInfo, NodeId)> {
        let slack = slack(&self.loads(|node| counts.total(node)));
        let mut moves = Vec::new();
        for partition in self.catalogue.partitions() {
            let from = partition.preferred.node();
            for to in partition.intended.iter().map(|replica| replica.node()) {
                let in_topic =
                    counts.of_topic(partition, from).saturating_sub(counts.of_topic(partition, to));
                let in_total = counts.total(from).saturating_sub(counts.total(to));
                let evens_totals = in_topic == 1 && in_total > slack && !partition.log.has_state();
                if (in_topic > 1 || evens_totals)
                    && self.catalogue.may_lead(to)
                    && self.is_free(partition)
                {
                    moves.push(((in_topic, in_total, Reverse(counts.total(to))), partition, to));
                }
            }
        }
        moves.into_iter().max_by_key(|(gain, ..)| *gain).map(|(_, partition, to)| (partition, to))
    }
}
