//! Spreads each partition over the racks, and then balances the load: moves replicas and
//! leaderships from nodes with many to nodes with few, for example after a new node has joined.
//!
//! A move for the racks lowers the pairs of replicas that share one, and a move for the balance
//! never raises them. In the same way, each topic's spread comes before the nodes' numbers of
//! replicas, and those before their bytes. Copysets only decide between equal moves. So no rule
//! undoes the work of another.

use super::{Planner, Room};
use crate::best_spread::BestSpread;
use crate::catalogue::PartitionInfo;
use crate::level::LEVEL_OF_SHARES;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{NodeId, ReplicaId};
use std::cmp::Reverse;

/// The difference in load between two nodes that is always accepted, because a move would cost more
/// than it helps.
const SLACK_MIN: u64 = 2;
/// The accepted difference as a percentage of the mean load, if that is greater.
const SLACK_PERCENT: u64 = 10;
/// No move for the balance leaves less of a node's disk free, since its partitions grow.
const FREE_PERCENT_MIN: u64 = 20;

/// The accepted difference in load between two nodes, if the nodes have these loads.
pub(super) fn slack(loads: &[(u64, NodeId)]) -> u64 {
    let all: u64 = loads.iter().map(|(load, _)| load).sum();
    (all / loads.len().max(1) as u64 * SLACK_PERCENT / 100).max(SLACK_MIN)
}

impl Planner<'_> {
    /// Does nothing while a node doesn't answer or is leaving, since replacing its replicas is more
    /// important, and a rack that is only down must keep its share. Replicas move first, because
    /// leaderships depend on them.
    pub(super) fn spread(&mut self) {
        let is_well = |node: NodeId| self.destinations.nodes().contains(&node);
        if !self.catalogue.nodes().all(|info| is_well(info.node)) {
            return;
        }
        self.spread_over_racks();
        if self.catalogue.level() >= LEVEL_OF_SHARES {
            while self.under_way < self.at_once && self.spread_topic() {}
            if self.steps.is_empty() {
                self.even_out_bytes();
            }
        } else {
            while self.under_way < self.at_once && self.spread_replica() {}
        }
        if self.steps.is_empty() {
            self.spread_leaders();
        }
    }

    /// Moves one replica of each partition that a move spreads better. The coordinators come first,
    /// since they are small, and all groups and transactions need them.
    fn spread_over_racks(&mut self) {
        let best = BestSpread::of(self.catalogue);
        let mut crowded =
            Vec::from_iter(self.catalogue.partitions().filter(|it| best.improves_on(&it.nodes())));
        crowded.retain(|partition| self.is_free(partition));
        crowded.sort_by_key(|partition| {
            (!partition.log.has_state(), self.seen.led[&partition.log].bytes)
        });
        for partition in crowded.into_iter().take(self.at_once.saturating_sub(self.under_way)) {
            let nodes = partition.nodes();
            let racks = &self.destinations.racks;
            let leaver = partition.intended.iter().copied().max_by_key(|replica| {
                let node = replica.node();
                (
                    racks.beside(node, &nodes),
                    self.load.replicas(node),
                    Reverse(*replica == partition.preferred),
                )
            });
            let leaver = leaver.expect("a partition has a replica");
            // All nodes answer, so the best of them is in a rack with fewer replicas.
            if let Some(to) = self.destination(partition, leaver) {
                self.exchange(partition, leaver, to);
            }
        }
    }

    /// The nodes with their load, the lowest load first.
    pub(super) fn loads(&self, carries: impl Fn(NodeId) -> u64) -> Vec<(u64, NodeId)> {
        let mut loads: Vec<(u64, NodeId)> =
            self.destinations.nodes().iter().map(|node| (carries(*node), *node)).collect();
        loads.sort_unstable();
        loads
    }

    /// Whether a partition may be moved only to balance the load.
    pub(super) fn is_free(&self, partition: &PartitionInfo) -> bool {
        let in_sync = |replica: &ReplicaId| {
            self.seen.led.get(&partition.log).is_some_and(|led| led.in_sync.contains(replica))
        };
        let is_idle = partition.is_confirmed() && !self.touched.contains(&partition.log);
        !partition.chosen && is_idle && partition.intended.iter().all(in_sync)
    }

    /// Moves one replica by the totals alone, as a planner of version 0.9 does. Among equally good
    /// moves it chooses the smallest replica.
    fn spread_replica(&mut self) -> bool {
        let loads = self.loads(|node| self.load.replicas(node));
        let slack = slack(&loads);
        for (most, from) in loads.iter().rev() {
            let few: Vec<&(u64, NodeId)> =
                loads.iter().take_while(|(least, _)| least + slack < *most).collect();
            if few.is_empty() {
                return false;
            }
            let free =
                self.catalogue.replicas_on(*from).filter(|(_, partition)| self.is_free(partition));
            let best = free.flat_map(|(leaver, partition)| {
                let bytes = self.seen.bytes(partition);
                let to_any = few.iter().filter_map(|(least, to)| {
                    let is_copyset = self.fits(partition, leaver, *to)?;
                    Some(((*least, !is_copyset, bytes, partition.log), partition, leaver, *to))
                });
                to_any.collect::<Vec<_>>()
            });
            if let Some((_, partition, leaver, to)) = best.min_by_key(|(rank, ..)| *rank) {
                self.exchange(partition, leaver, to);
                return true;
            }
        }
        false
    }

    /// `None` if the replica can't move to this node, otherwise whether the resulting nodes are a
    /// copyset. A partition's replicas must not share more racks than before.
    pub(super) fn fits(
        &self,
        partition: &PartitionInfo,
        leaver: ReplicaId,
        to: NodeId,
    ) -> Option<bool> {
        if partition.replica_on(to).is_some() || !self.has_room(to, self.seen.bytes(partition)) {
            return None;
        }
        let before: Vec<NodeId> = partition.intended.iter().map(|replica| replica.node()).collect();
        let after: Vec<NodeId> =
            before.iter().map(|node| if *node == leaver.node() { to } else { *node }).collect();
        let racks = &self.destinations.racks;
        let keeps_spread = racks.shared(&after) <= racks.shared(&before);
        (keeps_spread || mutants::is(Mutant::BalanceIgnoresRacks))
            .then(|| self.destinations.is_copyset(after))
    }

    /// Whether a node can take one more replica of this size, and keep a part of its disk free.
    fn has_room(&self, node: NodeId, bytes: u64) -> bool {
        let Room { bytes: free, replicas_max } =
            self.seen.rooms.get(&node).copied().unwrap_or_default();
        let fits_disk = |free: u64| {
            let coming = self.shares.coming(node) + bytes;
            let kept_free = (self.shares.bytes(node) + free) / 100 * FREE_PERCENT_MIN;
            coming + kept_free <= free
        };
        free.is_none_or(fits_disk)
            && replicas_max.is_none_or(|most| self.load.replicas(node) < most)
    }
}
