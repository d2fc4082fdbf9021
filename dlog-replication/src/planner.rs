//! The planner: moves replicas and leaderships when nodes join, leave or are lost.
//!
//! First it removes surplus replicas, and moves replicas off nodes that are removed or being
//! decommissioned, one replica of a partition at a time. It removes decommissioned nodes without
//! replicas, and adds the replicas that partitions lack. Then it spreads partitions over the racks,
//! and moves replicas, bytes and leaderships from nodes with many to nodes with few, except where an
//! operator has placed them. Every step is a command with the intent on which it is based, so the
//! catalogue refuses a late one. A new replica is first added as a learner, so the log keeps its
//! quorum all the time.

mod bytes;
mod destination;
mod forecast;
mod leaders;
mod resize;
mod shares;
mod spread;

pub use forecast::{Forecast, Move, destined, forecast};

use crate::catalogue::load::Load;
use crate::catalogue::{Catalogue, PartitionInfo};
use crate::command::{CommandBody, Rearrange, SetNodeState};
use crate::node_state::NodeState;
use destination::Destinations;
use dlog_core::{LogId, NodeId, ReplicaId};
use shares::Shares;
use std::collections::{BTreeMap, BTreeSet};

/// Number of partitions that move at the same time. For each, the leader sends a copy of the data
/// to the new replica.
pub const MOVES_AT_ONCE: usize = 8;
/// Number of partitions that lose surplus replicas at the same time. That copies nothing, and each
/// round of the planner looks at all partitions.
const REMOVALS_AT_ONCE: usize = 256;

/// The planner's knowledge of the nodes and of the partitions' leaders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// Nodes that answer.
    pub alive: BTreeSet<NodeId>,
    /// Nodes that have been silent for too long. No move waits for them. None of them is alive.
    pub away: BTreeSet<NodeId>,
    /// The reports of the partitions' leaders. Partitions without a leader are missing.
    pub led: BTreeMap<LogId, Led>,
    /// Partitions with a replica that may not have the right records, even if it is in sync.
    pub damaged: BTreeSet<LogId>,
    /// What the nodes have room for. Only moves for the balance heed it.
    pub rooms: BTreeMap<NodeId, Room>,
}

/// What a node has room for, as far as it has said so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// The free bytes of its disk, above the reserve.
    pub bytes: Option<u64>,
    /// The most replicas for its memory.
    pub replicas_max: Option<u64>,
}

/// A partition's state, as its leader reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Led {
    /// The voters in sync, including the leader.
    pub in_sync: BTreeSet<ReplicaId>,
    /// Bytes of one replica.
    pub bytes: u64,
}

impl Seen {
    /// The size of one replica; 0 without a leader.
    fn bytes(&self, partition: &PartitionInfo) -> u64 {
        self.led.get(&partition.log).map_or(0, |led| led.bytes)
    }

    /// A state in which every node answers, and every partition has a leader and all its confirmed
    /// replicas in sync.
    pub fn well(catalogue: &Catalogue) -> Seen {
        let led = |partition: &PartitionInfo| {
            (
                partition.log,
                Led { in_sync: partition.confirmed.iter().copied().collect(), bytes: 0 },
            )
        };
        Seen {
            alive: catalogue.nodes().map(|info| info.node).collect(),
            away: BTreeSet::new(),
            led: catalogue.partitions().map(led).collect(),
            damaged: BTreeSet::new(),
            rooms: BTreeMap::new(),
        }
    }
}

/// The commands to propose now, of which at most [`MOVES_AT_ONCE`] copy data. The result is empty
/// if there is nothing to do, or if running moves must finish first. It depends only on the
/// arguments.
pub fn next_steps(catalogue: &Catalogue, seen: &Seen) -> Vec<CommandBody> {
    let mut steps = let_go(catalogue);
    let mut planner = Planner::new(catalogue, seen, MOVES_AT_ONCE);
    planner.mend();
    if planner.steps.is_empty() && planner.under_way == 0 {
        planner.spread();
    }
    steps.extend(planner.steps.into_iter().map(CommandBody::Rearrange));
    steps
}

/// Removes decommissioned nodes that hold no replica except that of group 0.
fn let_go(catalogue: &Catalogue) -> Vec<CommandBody> {
    let voters = catalogue.metadata_voters();
    let is_empty = |node: NodeId| {
        let votes = !voters.is_confirmed() || voters.intended.contains(&node);
        !votes && catalogue.partitions().all(|partition| partition.holder_on(node).is_none())
    };
    let leaving = catalogue.nodes().filter(|info| info.state == NodeState::Decommissioning);
    let gone = leaving.filter(|info| is_empty(info.node)).map(|info| SetNodeState {
        node: info.node.0,
        state: NodeState::Removed.number(),
        from: Some(NodeState::Decommissioning.number()),
        lost: false,
    });
    // Remove one node at a time, because each removal changes the learners of group 0.
    gone.take(1).map(CommandBody::SetNodeState).collect()
}

/// The steps of one pass, and the nodes' load after them.
struct Planner<'a> {
    catalogue: &'a Catalogue,
    seen: &'a Seen,
    at_once: usize,
    under_way: usize,
    load: Load,
    shares: Shares,
    destinations: Destinations<'a>,
    touched: BTreeSet<LogId>,
    steps: Vec<Rearrange>,
}

impl<'a> Planner<'a> {
    fn new(catalogue: &'a Catalogue, seen: &'a Seen, at_once: usize) -> Planner<'a> {
        Planner {
            catalogue,
            seen,
            at_once,
            under_way: catalogue.partitions().filter(|partition| !partition.is_confirmed()).count(),
            load: Load::of(catalogue),
            shares: Shares::of(catalogue, seen),
            destinations: Destinations::new(catalogue, &seen.alive),
            touched: BTreeSet::new(),
            steps: Vec::new(),
        }
    }

    /// Plans all steps that are needed, as opposed to those that only balance the load. A surplus
    /// replica needs no replacement, and a lost one is more urgent than an additional one.
    fn mend(&mut self) {
        self.shrink();
        self.replace();
        self.grow();
    }

    /// Whether a change of this partition would exceed the number of moves at the same time.
    fn must_wait(&self, partition: &PartitionInfo) -> bool {
        partition.is_confirmed() && self.under_way >= self.at_once
    }

    /// Replaces replicas on removed nodes first, then those on nodes that are being decommissioned.
    fn replace(&mut self) {
        for state in [NodeState::Removed, NodeState::Decommissioning] {
            for partition in self.catalogue.partitions() {
                let waits = self.must_wait(partition);
                if waits
                    || self.touched.contains(&partition.log)
                    || !self.seen.led.contains_key(&partition.log)
                {
                    continue;
                }
                let Some(leaver) = self.leaver(partition, state) else { continue };
                if let Some(destination) = self.destination(partition, leaver) {
                    self.exchange(partition, leaver, destination);
                }
            }
        }
    }

    /// The next replica of a partition to replace, if its node is in this state. While the
    /// partition moves, only a new replica that can't be completed is replaced.
    fn leaver(&self, partition: &PartitionInfo, state: NodeState) -> Option<ReplicaId> {
        let node_is = |replica: &ReplicaId| self.catalogue.node_state(replica.node()) == state;
        if partition.is_confirmed() {
            return partition.intended.iter().copied().find(node_is);
        }
        let lost = |replica: &ReplicaId| {
            state == NodeState::Removed && self.seen.away.contains(&replica.node())
        };
        let mut newcomers = partition
            .intended
            .iter()
            .copied()
            .filter(|replica| !partition.confirmed.contains(replica));
        newcomers.find(|replica| node_is(replica) || lost(replica))
    }

    /// The best node for a replica in the place of `leaver`.
    fn destination(&self, partition: &PartitionInfo, leaver: ReplicaId) -> Option<NodeId> {
        let load = |node| (self.shares.in_topic(partition.topic, node), self.load.replicas(node));
        self.destinations.best(partition, leaver, load)
    }

    /// Replaces a replica of a partition with one on another node.
    fn exchange(&mut self, partition: &PartitionInfo, leaver: ReplicaId, destination: NodeId) {
        let stay = partition
            .intended
            .iter()
            .filter(|replica| **replica != leaver)
            .map(|replica| replica.node());
        let nodes: Vec<NodeId> = stay.chain([destination]).collect();
        let led = partition.preferred.node();
        let leader = if partition.preferred == leaver {
            let may_lead = |node: &&NodeId| self.catalogue.may_lead(**node);
            // Among nodes with equally few leaderships, choose the new one.
            let least = nodes
                .iter()
                .rev()
                .filter(may_lead)
                .min_by_key(|node| self.load.leaderships(**node));
            least.copied().unwrap_or(nodes[0])
        } else {
            led
        };
        self.load.exchange(leaver.node(), destination);
        self.shares.exchange(partition, self.seen.bytes(partition), leaver.node(), destination);
        self.under_way += usize::from(partition.is_confirmed());
        self.arrange(partition, nodes, leader);
    }

    fn arrange(&mut self, partition: &PartitionInfo, mut nodes: Vec<NodeId>, leader: NodeId) {
        // The sort is stable, so the other nodes keep their order.
        nodes.sort_by_key(|node| *node != leader);
        self.load.hand_over(partition.preferred.node(), leader);
        self.touched.insert(partition.log);
        self.steps.push(Rearrange {
            topic: partition.topic.0,
            partition: partition.index.0,
            nodes: nodes.iter().map(|node| node.0).collect(),
            intent: partition.intent.0,
        });
    }
}

#[cfg(test)]
pub(crate) mod tests;
