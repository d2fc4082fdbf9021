//! `Destinations`: the nodes that may get a replica, and the choice of the best one for a
//! partition.

use crate::catalogue::load::Load;
use crate::catalogue::placement::copysets;
use crate::catalogue::{Catalogue, PartitionInfo};
use dlog_core::racks::Racks;
use dlog_core::{NodeId, ReplicaId};
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that answer and accept replicas.
pub(super) struct Destinations<'a> {
    catalogue: &'a Catalogue,
    nodes: Vec<NodeId>,
    pub(super) racks: Racks,
    /// The copysets for each number of replicas, generated on first use.
    copysets: RefCell<BTreeMap<usize, BTreeSet<Vec<NodeId>>>>,
}

impl<'a> Destinations<'a> {
    pub(super) fn new(catalogue: &'a Catalogue, alive: &BTreeSet<NodeId>) -> Destinations<'a> {
        let takers =
            catalogue.nodes().filter(|info| info.takes_replicas() && alive.contains(&info.node));
        let nodes = takers.map(|info| info.node).collect();
        Destinations { catalogue, nodes, racks: catalogue.racks(), copysets: RefCell::default() }
    }

    pub(super) fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// The best node for a new replica of a partition, which replaces `leaver`. The criteria are,
    /// in this order: a rack without another replica, a low `load`, and a set of nodes that is a
    /// copyset.
    pub(super) fn best<L: Ord>(
        &self,
        partition: &PartitionInfo,
        leaver: ReplicaId,
        load: impl Fn(NodeId) -> L,
    ) -> Option<NodeId> {
        let stay: Vec<NodeId> = partition
            .intended
            .iter()
            .filter(|other| **other != leaver)
            .map(|other| other.node())
            .collect();
        let free = self.nodes.iter().copied().filter(|node| partition.replica_on(*node).is_none());
        self.best_beside(&stay, free, load)
    }

    fn best_beside<L: Ord>(
        &self,
        stay: &[NodeId],
        free: impl Iterator<Item = NodeId>,
        load: impl Fn(NodeId) -> L,
    ) -> Option<NodeId> {
        free.min_by_key(|node| {
            let set: Vec<NodeId> = stay.iter().copied().chain([*node]).collect();
            (self.racks.shared(&set), load(*node), !self.is_copyset(set), *node)
        })
    }

    /// The nodes of a partition and further ones, `count` in all; `None` if there are too few. It
    /// is a copyset if one has the partition's nodes, unless other nodes share fewer racks.
    pub(super) fn extended(
        &self,
        partition: &PartitionInfo,
        count: usize,
        load: &Load,
    ) -> Option<Vec<NodeId>> {
        let stay: Vec<NodeId> = partition.intended.iter().map(|replica| replica.node()).collect();
        let mut picked = stay.clone();
        while picked.len() < count {
            let free = self.nodes.iter().copied().filter(|node| !picked.contains(node));
            let best = self.best_beside(&picked, free, |node| load.replicas(node))?;
            picked.push(best);
        }
        let fits = |set: &&Vec<NodeId>| {
            stay.iter().all(|node| set.contains(node))
                && set.iter().all(|node| stay.contains(node) || self.nodes.contains(node))
                && self.racks.shared(set) <= self.racks.shared(&picked)
        };
        let carried = |set: &&Vec<NodeId>| set.iter().map(|node| load.replicas(*node)).sum::<u64>();
        let copyset = self.copysets_of(count).iter().filter(fits).min_by_key(carried).cloned();
        Some(copyset.unwrap_or(picked))
    }

    /// Whether these nodes are one of the copysets, from which new partitions get their nodes.
    pub(super) fn is_copyset(&self, mut set: Vec<NodeId>) -> bool {
        set.sort_unstable();
        self.copysets_of(set.len()).contains(&set)
    }

    fn copysets_of(&self, count: usize) -> RefMut<'_, BTreeSet<Vec<NodeId>>> {
        let generate = || copysets(self.catalogue, count as u32).sets().iter().cloned().collect();
        RefMut::map(self.copysets.borrow_mut(), |drawn| drawn.entry(count).or_insert_with(generate))
    }
}
