//! `Destinations`: the nodes that may get a replica, and the choice of the best one for a
//! partition.

use crate::catalogue::load::Load;
use crate::catalogue::placement::copysets;
use crate::catalogue::{Catalogue, PartitionInfo};
use dlog_core::{NodeId, ReplicaId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that answer and accept replicas.
pub(super) struct Destinations<'a> {
    catalogue: &'a Catalogue,
    nodes: Vec<NodeId>,
    /// The copysets for each number of replicas, generated on first use.
    copysets: RefCell<BTreeMap<usize, BTreeSet<Vec<NodeId>>>>,
}

impl<'a> Destinations<'a> {
    pub(super) fn new(catalogue: &'a Catalogue, alive: &BTreeSet<NodeId>) -> Destinations<'a> {
        let takers = catalogue.nodes().filter(|info| info.takes_replicas() && alive.contains(&info.node));
        Destinations { catalogue, nodes: takers.map(|info| info.node).collect(), copysets: RefCell::default() }
    }

    pub(super) fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// The best node for a new replica of a partition, which replaces `leaver` if that is given.
    /// The criteria are, in this order: a rack without another replica, few replicas on the node,
    /// and a set of nodes that is a copyset.
    pub(super) fn best(&self, partition: &PartitionInfo, leaver: Option<ReplicaId>, load: &Load) -> Option<NodeId> {
        let stay: Vec<NodeId> =
            partition.intended.iter().filter(|other| Some(**other) != leaver).map(|other| other.node()).collect();
        let free = self.nodes.iter().copied().filter(|node| partition.replica_on(*node).is_none());
        free.min_by_key(|node| {
            let set: Vec<NodeId> = stay.iter().copied().chain([*node]).collect();
            (self.shared_racks(&set), load.replicas(*node), !self.is_copyset(set), *node)
        })
    }

    /// How many pairs of these nodes share a rack.
    pub(super) fn shared_racks(&self, set: &[NodeId]) -> usize {
        let rack = |node: &NodeId| self.catalogue.node(*node).and_then(|info| info.rack.as_deref());
        let racks: Vec<&str> = set.iter().filter_map(rack).collect();
        (1..racks.len()).map(|at| racks[..at].iter().filter(|other| **other == racks[at]).count()).sum()
    }

    /// Whether these nodes are one of the copysets, from which new partitions get their nodes.
    pub(super) fn is_copyset(&self, mut set: Vec<NodeId>) -> bool {
        let mut drawn = self.copysets.borrow_mut();
        let sets = drawn
            .entry(set.len())
            .or_insert_with(|| copysets(self.catalogue, set.len() as u32).sets().iter().cloned().collect());
        set.sort_unstable();
        sets.contains(&set)
    }
}
