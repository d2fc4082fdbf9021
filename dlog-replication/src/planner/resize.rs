//! Gives each partition the number of replicas that its topic should have, also if an operator has
//! placed it.
//!
//! A partition gets its new set in one step. So on the way from one replica to three it never has
//! two voters, with which the failure of either node would stop its writes.

use super::{Led, Planner, REMOVALS_AT_ONCE};
use crate::catalogue::PartitionInfo;
use crate::quorum::majority;
use dlog_core::{NodeId, ReplicaId};

impl Planner<'_> {
    /// Removes the replicas that partitions have too many of. That includes partitions that move,
    /// so a lower number also cancels a change that is stuck.
    pub(super) fn shrink(&mut self) {
        for partition in self.catalogue.partitions() {
            let Some(led) = self.seen.led.get(&partition.log) else { continue };
            // The replica that would go may be the only one from which another can be repaired.
            if self.seen.damaged.contains(&partition.log) {
                continue;
            }
            let wanted = self.wanted(partition);
            let may_begin = !self.must_wait(partition) || self.under_way < REMOVALS_AT_ONCE;
            let candidates = if self.is_stranded(partition) {
                &partition.confirmed
            } else if partition.intended.len() > wanted && may_begin {
                &partition.intended
            } else {
                continue;
            };
            let kept = self.keep(partition, led, candidates, wanted);
            self.resize(partition, kept.iter().map(|replica| replica.node()).collect());
        }
    }

    /// Adds the replicas that partitions lack, if there are nodes for all of them. A running move
    /// finishes first.
    pub(super) fn grow(&mut self) {
        for partition in self.catalogue.partitions() {
            let wanted = self.wanted(partition);
            let is_idle = partition.is_confirmed() && !self.touched.contains(&partition.log);
            let is_small =
                partition.intended.len() < wanted && self.seen.led.contains_key(&partition.log);
            if is_idle
                && is_small
                && !self.must_wait(partition)
                && let Some(nodes) = self.destinations.extended(partition, wanted, &self.load)
            {
                self.resize(partition, nodes);
            }
        }
    }

    fn wanted(&self, partition: &PartitionInfo) -> usize {
        let topic = self.catalogue.topic(partition.topic);
        topic.map_or(partition.intended.len(), |topic| {
            self.catalogue.replicas_wanted(topic) as usize
        })
    }

    /// Whether a partition was to lose replicas, but too few of the remaining ones still answer.
    /// Its leader doesn't enter such a membership, so others must be chosen.
    fn is_stranded(&self, partition: &PartitionInfo) -> bool {
        let alive =
            partition.intended.iter().filter(|replica| self.seen.alive.contains(&replica.node()));
        partition.intended.len() < partition.confirmed.len()
            && alive.count() < majority(partition.intended.len())
    }

    /// The best `wanted` of these replicas. Those that may lack records go first, then those on
    /// nodes that leave or are drained. The preferred leader goes last. Among the others, racks
    /// and then the nodes' load decide.
    fn keep(
        &self,
        partition: &PartitionInfo,
        led: &Led,
        candidates: &[ReplicaId],
        wanted: usize,
    ) -> Vec<ReplicaId> {
        let mut kept = candidates.to_vec();
        while kept.len() > wanted {
            let worth = |replica: &ReplicaId| {
                let node = replica.node();
                let others = Vec::from_iter(
                    kept.iter().map(|other| other.node()).filter(|other| *other != node),
                );
                (
                    (self.seen.alive.contains(&node), led.in_sync.contains(replica)),
                    (self.catalogue.takes_replicas(node), self.catalogue.may_lead(node)),
                    *replica == partition.preferred,
                    self.destinations.racks.shared(&others),
                    std::cmp::Reverse(self.load.replicas(node)),
                )
            };
            let least = kept.iter().copied().min_by_key(worth);
            kept.retain(|replica| Some(*replica) != least);
        }
        kept
    }

    /// Gives a partition these nodes, unless it has them. Its preferred leader stays if it can.
    fn resize(&mut self, partition: &PartitionInfo, nodes: Vec<NodeId>) {
        let before = Vec::from_iter(partition.intended.iter().map(|replica| replica.node()));
        if nodes.len() == before.len() && nodes.iter().all(|node| before.contains(node)) {
            return;
        }
        before.iter().for_each(|node| self.load.give_up(*node));
        nodes.iter().for_each(|node| self.load.take(*node));
        let preferred = partition.preferred.node();
        let rank = |node: &NodeId| {
            (*node != preferred, !self.catalogue.may_lead(*node), self.load.leaderships(*node))
        };
        let leader = nodes.iter().copied().min_by_key(rank).unwrap_or(preferred);
        self.under_way += usize::from(partition.is_confirmed());
        self.arrange(partition, nodes, leader);
    }
}
