//! Placement: the replica set of each partition of a new topic.
//!
//! First each partition gets a leader: the partitions are assigned in turn to all nodes that may
//! lead, beginning with the nodes that lead the fewest partitions. So within a topic, the numbers
//! of partitions that two nodes lead differ by at most one. Then each partition gets, among the
//! copysets with its leader, the one whose nodes hold the fewest replicas: of these partitions, and
//! then of all. The result depends only on the catalogue.

use crate::catalogue::load::Load;
use crate::catalogue::{Catalogue, NodeInfo};
use crate::copyset::{Candidate, Copysets, Fnv, SCATTER_WIDTH_DEFAULT};
use crate::level::{LEVEL_OF_SHARES, past};
use dlog_core::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The reason why no placement is possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// There are fewer nodes than replicas, and a node holds at most one replica of a partition.
    #[error(
        "{replicas} replicas need as many nodes, the cluster has {nodes}; start more nodes or ask \
         for fewer replicas (--replicas {nodes})"
    )]
    NotEnoughNodes {
        /// How many replicas were asked for.
        replicas: u32,
        /// How many nodes there are.
        nodes: u32,
    },
    /// The number of replicas is 0.
    #[error("0 replicas hold no data; ask for at least one (--replicas 1)")]
    NoReplicas,
}

/// The nodes of each of `partitions` new partitions with `replicas` replicas; the first of each set
/// should lead. Nodes in `avoid` lead nothing and hold as few replicas as the copysets allow,
/// unless there are too few other nodes.
///
/// # Errors
/// [`PlacementError`] if there are fewer nodes than replicas, or no replicas.
pub fn place(
    catalogue: &Catalogue,
    partitions: u32,
    replicas: u32,
    avoid: &BTreeSet<NodeId>,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let nodes = catalogue.nodes().filter(|info| info.takes_replicas()).count() as u32;
    if replicas == 0 {
        return Err(PlacementError::NoReplicas);
    }
    if nodes < replicas {
        return Err(PlacementError::NotEnoughNodes { replicas, nodes });
    }
    let copysets = copysets(catalogue, replicas);
    let mut load = Load::of(catalogue);
    let leaders = nodes_by_leaderships(catalogue, &load, avoid);
    let mut sets_of: BTreeMap<NodeId, Vec<&[NodeId]>> = BTreeMap::new();
    for set in copysets.sets() {
        set.iter().for_each(|&node| sets_of.entry(node).or_default().push(set));
    }
    // Each leader counts from the start, so that the first partitions don't take its place.
    let mut own = Load::default();
    let spreads_own = catalogue.level() >= LEVEL_OF_SHARES;
    if spreads_own {
        leaders.iter().cycle().take(partitions as usize).for_each(|leader| own.take(*leader));
    }
    let mut placed = Vec::with_capacity(partitions as usize);
    for (partition, &leader) in (0..partitions as usize).zip(leaders.iter().cycle()) {
        let sets = sets_of.get(&leader).map_or(&[][..], Vec::as_slice);
        // Equal sets are tried in another order each time, so that a leader's partitions don't all
        // share one set.
        let first = partition / leaders.len();
        let rotated = (0..sets.len()).map(|at| sets[(first + at) % sets.len()]);
        let avoided = |set: &&[NodeId]| set.iter().filter(|node| avoid.contains(node)).count();
        own.give_up(leader);
        let rank =
            |set: &&[NodeId]| (avoided(set), replicas_of(&own, set), replicas_of(&load, set));
        let set = rotated.min_by_key(rank).unwrap_or_default();
        if spreads_own {
            set.iter().for_each(|node| own.take(*node));
        }
        placed.push(take(&mut load, leader, set));
    }
    Ok(placed)
}

/// The copysets of this catalogue's nodes for a number of replicas, without nodes that take none.
pub fn copysets(catalogue: &Catalogue, replicas: u32) -> Copysets {
    let takers = catalogue.nodes().filter(|info| info.takes_replicas());
    let candidates: Vec<Candidate> =
        takers.map(|info| Candidate { node: info.node, rack: info.rack.clone() }).collect();
    let generate = if catalogue.level() >= past::RACKS {
        Copysets::generate
    } else {
        Copysets::generate_capped
    };
    generate(&candidates, replicas as usize, SCATTER_WIDTH_DEFAULT)
}

/// All nodes that may lead, sorted by the number of partitions that they should lead. The order of
/// nodes with equal numbers differs from topic to topic.
fn nodes_by_leaderships(
    catalogue: &Catalogue,
    load: &Load,
    avoid: &BTreeSet<NodeId>,
) -> Vec<NodeId> {
    let named = |allowed: fn(&NodeInfo) -> bool| -> Vec<NodeId> {
        catalogue.nodes().filter(|info| allowed(info)).map(|info| info.node).collect()
    };
    let mut nodes = named(NodeInfo::may_lead);
    if nodes.is_empty() {
        nodes = named(NodeInfo::takes_replicas);
    }
    if nodes.iter().any(|node| !avoid.contains(node)) {
        nodes.retain(|node| !avoid.contains(node));
    }
    let mut seed = Fnv::new();
    seed.add(&(catalogue.partitions().len() as u64).to_le_bytes());
    nodes.iter().for_each(|node| seed.add(&node.0.to_le_bytes()));
    fastrand::Rng::with_seed(seed.0).shuffle(&mut nodes);
    nodes.sort_by_key(|node| load.leaderships(*node));
    nodes
}

/// The load of a set, as a sort key: the replicas on its most loaded node, then those on all its
/// nodes.
fn replicas_of(load: &Load, set: &[NodeId]) -> (u64, u64) {
    let loads = set.iter().map(|node| load.replicas(*node));
    loads.fold((0, 0), |(most, all), load| (most.max(load), all + load))
}

/// Puts a partition on `set`: the leader first, the others after it in the set's order.
fn take(load: &mut Load, leader: NodeId, set: &[NodeId]) -> Vec<NodeId> {
    set.iter().for_each(|&node| load.take(node));
    let at = set.iter().position(|&node| node == leader).unwrap_or_default();
    set[at..].iter().chain(&set[..at]).copied().collect()
}

#[cfg(test)]
mod tests;
