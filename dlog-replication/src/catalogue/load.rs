//! [`Load`]: the numbers of replicas and leaderships of each node, as the catalogue intends them.

use crate::catalogue::{Catalogue, PartitionInfo};
use dlog_core::NodeId;
use std::collections::BTreeMap;

/// How many replicas each node should hold, and how many partitions it should lead. Nodes that hold
/// nothing are included with 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    replicas: BTreeMap<NodeId, u64>,
    leaderships: BTreeMap<NodeId, u64>,
}

impl Load {
    /// The load of all nodes of a catalogue.
    pub fn of(catalogue: &Catalogue) -> Load {
        catalogue.topics.load().clone()
    }

    pub(super) fn add(&mut self, partition: &PartitionInfo) {
        *self.leaderships.entry(partition.preferred.node()).or_default() += 1;
        partition.intended.iter().for_each(|replica| self.take(replica.node()));
    }

    pub(super) fn remove(&mut self, partition: &PartitionInfo) {
        lower(&mut self.leaderships, partition.preferred.node());
        partition.intended.iter().for_each(|replica| self.give_up(replica.node()));
    }

    /// The number of replicas that a node should hold.
    pub fn replicas(&self, node: NodeId) -> u64 {
        self.replicas.get(&node).copied().unwrap_or_default()
    }

    /// The number of partitions that a node should lead.
    pub fn leaderships(&self, node: NodeId) -> u64 {
        self.leaderships.get(&node).copied().unwrap_or_default()
    }

    /// Adds one replica to a node.
    pub fn take(&mut self, node: NodeId) {
        *self.replicas.entry(node).or_default() += 1;
    }

    /// Removes one replica from a node.
    pub fn give_up(&mut self, node: NodeId) {
        lower(&mut self.replicas, node);
    }

    /// Moves one replica from one node to another.
    pub fn exchange(&mut self, leaves: NodeId, comes: NodeId) {
        shift(&mut self.replicas, leaves, comes);
    }

    /// Moves one leadership from one node to another.
    pub fn hand_over(&mut self, from: NodeId, to: NodeId) {
        shift(&mut self.leaderships, from, to);
    }
}

fn shift(counts: &mut BTreeMap<NodeId, u64>, from: NodeId, to: NodeId) {
    lower(counts, from);
    *counts.entry(to).or_default() += 1;
}

/// No count is 0, so that equal loads are equal values.
fn lower(counts: &mut BTreeMap<NodeId, u64>, node: NodeId) {
    if let Some(count @ 2..) = counts.remove(&node) {
        counts.insert(node, count - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support_tests::{cluster, create_topic};

    #[test]
    fn nothing_is_lost_on_the_way() {
        let mut catalogue = cluster(&["", "", "", ""]);
        create_topic(&mut catalogue, "a", 4, 3);
        let mut load = Load::of(&catalogue);
        let sum = |load: &Load| (1..=4).map(|node| load.replicas(NodeId(node))).sum::<u64>();
        assert_eq!(sum(&load), 12);
        assert!((1..=4).all(|node| load.leaderships(NodeId(node)) == 1));
        load.exchange(NodeId(1), NodeId(4));
        load.hand_over(NodeId(1), NodeId(4));
        assert_eq!(
            (sum(&load), load.leaderships(NodeId(4)), load.leaderships(NodeId(1))),
            (12, 2, 0)
        );
    }
}
