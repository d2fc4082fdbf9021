//! Spreads the replicas of each topic, and then those of all topics together.
//!
//! A few topics usually have most of the load. So a node that has only its number of replicas may
//! have none of the work.

use super::spread::slack;
use super::{Planner, Seen};
use crate::catalogue::{Catalogue, PartitionInfo};
use crate::level::LEVEL_OF_SHARES;
use dlog_core::{NodeId, ReplicaId, TopicId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What each node should hold.
#[derive(Default)]
pub(super) struct Shares {
    /// Without an operator's choices, so that none of them makes another replica move.
    by_topic: BTreeMap<(TopicId, NodeId), u64>,
    bytes: BTreeMap<NodeId, u64>,
    /// The bytes that the steps of this pass bring to each node.
    coming: BTreeMap<NodeId, u64>,
}

/// A replica that may move to a certain node.
#[derive(Clone, Copy)]
pub(super) struct Movable<'a> {
    pub partition: &'a PartitionInfo,
    pub replica: ReplicaId,
    pub bytes: u64,
    pub is_copyset: bool,
}

/// Two nodes between which a move of a topic's replica helps.
struct Gap {
    /// How many more the first node has: in the topic, and in all topics.
    width: (u64, u64),
    topic: TopicId,
    from: NodeId,
    to: NodeId,
}

impl Shares {
    pub fn of(catalogue: &Catalogue, seen: &Seen) -> Shares {
        let mut shares = Shares::default();
        let counts_topics = catalogue.level() >= LEVEL_OF_SHARES;
        for partition in catalogue.partitions() {
            let bytes = seen.bytes(partition);
            for node in partition.intended.iter().map(|replica| replica.node()) {
                *shares.bytes.entry(node).or_default() += bytes;
                if counts_topics && !partition.chosen {
                    *shares.by_topic.entry((partition.topic, node)).or_default() += 1;
                }
            }
        }
        shares
    }

    pub fn in_topic(&self, topic: TopicId, node: NodeId) -> u64 {
        self.by_topic.get(&(topic, node)).copied().unwrap_or_default()
    }

    pub fn bytes(&self, node: NodeId) -> u64 {
        self.bytes.get(&node).copied().unwrap_or_default()
    }

    pub fn coming(&self, node: NodeId) -> u64 {
        self.coming.get(&node).copied().unwrap_or_default()
    }

    pub fn exchange(&mut self, partition: &PartitionInfo, bytes: u64, from: NodeId, to: NodeId) {
        *self.bytes.entry(from).or_default() -= bytes;
        *self.bytes.entry(to).or_default() += bytes;
        *self.coming.entry(to).or_default() += bytes;
        if !partition.chosen
            && let Some(count) = self.by_topic.get_mut(&(partition.topic, from))
        {
            *count -= 1;
            *self.by_topic.entry((partition.topic, to)).or_default() += 1;
        }
    }
}

impl<'a> Planner<'a> {
    /// Moves one replica across the widest gap within a topic, and among those, between the totals.
    /// Of equally good moves it chooses the smallest replica.
    pub(super) fn spread_topic(&mut self) -> bool {
        let mut gaps = self.gaps();
        gaps.sort_by_key(|gap| Reverse(gap.width));
        let best_of = |equal: &[Gap]| {
            let mut moves = Vec::new();
            for gap in equal {
                let partitions = self.catalogue.partitions_of(gap.topic);
                let movable = partitions.filter_map(|it| self.movable(it, gap.from, gap.to));
                moves.extend(movable.map(|movable| (movable, gap.to)));
            }
            moves.into_iter().min_by_key(|(it, _)| (!it.is_copyset, it.bytes, it.partition.log))
        };
        let best = gaps.chunk_by(|one, next| one.width == next.width).find_map(best_of);
        best.inspect(|(it, to)| self.exchange(it.partition, it.replica, *to)).is_some()
    }

    /// A move for the totals must make no topic less even.
    fn gaps(&self) -> Vec<Gap> {
        let totals = self.loads(|node| self.load.replicas(node));
        let slack = slack(&totals);
        let mut gaps = Vec::new();
        for (&(topic, from), count) in &self.shares.by_topic {
            for &(total, to) in &totals {
                let in_topic = count.saturating_sub(self.shares.in_topic(topic, to));
                let in_total = self.load.replicas(from).saturating_sub(total);
                if in_topic > 1 || (in_topic == 1 && in_total > slack) {
                    gaps.push(Gap { width: (in_topic, in_total), topic, from, to });
                }
            }
        }
        gaps
    }

    /// A partition's replica on one node, if it may move to another for the balance.
    pub(super) fn movable(
        &self,
        partition: &'a PartitionInfo,
        from: NodeId,
        to: NodeId,
    ) -> Option<Movable<'a>> {
        let replica = partition.replica_on(from)?;
        if !self.is_free(partition) {
            return None;
        }
        let is_copyset = self.fits(partition, replica, to)?;
        Some(Movable { partition, replica, bytes: self.seen.bytes(partition), is_copyset })
    }
}
