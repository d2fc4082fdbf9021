//! [`Cluster`]: the replicas of one log, each on a node of its own. Nothing happens until the
//! caller says which disk syncs, which message arrives and whose clock ticks, or lets a seed say
//! it.
//!
//! The rules of `cluster/checks.rs` are asserted after every turn, so any call may panic.

mod checks;
mod disks;
mod members;
mod model;
mod network;
mod node;
mod requests;
mod starts;
mod state;
mod steps;
mod transcript;
mod turns;
pub mod words;

pub use node::{ApplyJob, Job, Node};
pub use requests::{Answer, Asked, batch_of, named, proposal};
pub use steps::Weather;

use super::Bundle;
use crate::checkers::leaders::Leaders;
use crate::checkers::tables::Tables;
use bytes::Bytes;
use dlog_consensus::{Intent, Membership, Refusal, Replica, ReplicaOptions};
use dlog_core::transaction::{Check, CheckId};
use dlog_core::{
    Frame, LogId, LogIndex, MonotonicTime, NodeId, Offset, ReplicaId, RequestId, TimestampMs,
};
use dlog_storage::{JournalOptions, LogOptions, StoreOptions};
use fastrand::Rng;
use members::Confirmation;
use std::collections::{BTreeMap, BTreeSet};
use transcript::Transcript;

/// What a cluster is made with.
#[derive(Clone, Debug)]
pub struct Setup {
    pub seed: u64,
    pub log: LogId,
    pub replica: ReplicaOptions,
    pub store: StoreOptions,
}

impl Default for Setup {
    /// Small files, for writes of up to 100 KiB. The journal never fills up, so that only the
    /// caller decides when a checkpoint is made.
    fn default() -> Setup {
        let journal = JournalOptions {
            first_file_bytes: 128 << 10,
            file_bytes: 128 << 10,
            files_max: 1000,
            reserve_bytes: 16 << 10,
        };
        let log = LogOptions { segment_bytes: 1 << 20, index_interval_bytes: 1024 };
        let store = StoreOptions { journal, log, tail_cache_bytes: 0, ..StoreOptions::default() };
        Setup { seed: 0, log: LogId(1), replica: ReplicaOptions::default(), store }
    }
}

impl Setup {
    /// Starts voters 1 to `voters`, and learners after them.
    pub fn start(self, voters: u32, learners: u32) -> Cluster {
        let mut membership = Membership::of_voters((1..=voters).map(replica));
        membership.learners = (voters + 1..=voters + learners).map(replica).collect();
        let mut cluster = Cluster::new(self);
        cluster.form(membership);
        cluster
    }
}

/// How much is checked after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checks {
    All,
    /// Without the replica's own invariants, whose cost grows with all that it holds.
    Quick,
    /// Only those, and the order of its writes. The others don't hold after a forged message.
    Local,
}

/// The nodes, the network between them, and all that they have said.
///
/// A node has at most one replica at a time, so methods name a node by any replica id on it.
pub struct Cluster {
    pub setup: Setup,
    pub random: Rng,
    /// The time of all nodes.
    pub now: MonotonicTime,
    pub nodes: BTreeMap<NodeId, Node>,
    /// Messages on their way, the oldest first.
    pub network: Vec<Bundle>,
    /// From whose node to whose node nothing goes.
    pub blocked: BTreeSet<(ReplicaId, ReplicaId)>,
    /// Whose disks work only when the caller names them.
    pub stuck: BTreeSet<ReplicaId>,
    /// A node that loses power after so many more turns.
    pub doomed: Option<(ReplicaId, u32)>,
    pub weather: Weather,
    /// Whether state machines work without a call of [`Cluster::apply`].
    pub applies_at_once: bool,
    pub checks: Checks,
    pub transcript: Transcript,

    /// Every frame that any node knew to be committed.
    pub ledger: Vec<Frame>,
    /// The memberships of the ledger, each with the entry that made it.
    pub history: Vec<(LogIndex, Membership)>,
    /// All intents, the newest last.
    pub intents: Vec<Intent>,
    pub confirmations: Vec<Confirmation>,
    pub leaders: Leaders,
    tables: Tables,
    /// Requests without an answer.
    pub asked: BTreeMap<RequestId, Asked>,
    pub answers: Vec<Answer>,
    proposed: BTreeMap<RequestId, Bytes>,
    next_request: u64,
    /// The end of the records that a client knows to be committed.
    known_end: Offset,
    pub refusals: Vec<(ReplicaId, Refusal)>,
    /// Questions to the coordinators of transactions. The caller answers them, or doesn't.
    pub transaction_checks: Vec<(CheckId, Check)>,
    /// Reads for lagging peers.
    pub fetches: u64,
    /// Snapshots that logs were reset to.
    pub installs: u64,
}

/// The first replica of the node with this number.
pub fn replica(node: u32) -> ReplicaId {
    ReplicaId::new(NodeId(node), 1)
}

impl Cluster {
    /// A cluster without nodes.
    pub fn new(setup: Setup) -> Cluster {
        Cluster {
            random: Rng::with_seed(setup.seed),
            setup,
            now: MonotonicTime(0),
            nodes: BTreeMap::new(),
            network: Vec::new(),
            blocked: BTreeSet::new(),
            stuck: BTreeSet::new(),
            doomed: None,
            weather: Weather::default(),
            applies_at_once: false,
            checks: Checks::All,
            transcript: Transcript::default(),
            ledger: Vec::new(),
            history: Vec::new(),
            intents: Vec::new(),
            confirmations: Vec::new(),
            leaders: Leaders::default(),
            tables: Tables::default(),
            asked: BTreeMap::new(),
            answers: Vec::new(),
            proposed: BTreeMap::new(),
            next_request: 0,
            known_end: Offset::ZERO,
            refusals: Vec::new(),
            transaction_checks: Vec::new(),
            fetches: 0,
            installs: 0,
        }
    }

    /// The replicas that weren't deleted, running or not.
    pub fn ids(&self) -> Vec<ReplicaId> {
        self.nodes.values().filter(|node| !node.deleted).map(|node| node.id).collect()
    }

    /// The nodes that are up and not paused.
    pub fn awake(&self) -> Vec<ReplicaId> {
        self.nodes
            .values()
            .filter(|node| node.shard.is_some() && !node.paused)
            .map(|node| node.id)
            .collect()
    }

    pub fn node(&self, id: ReplicaId) -> &Node {
        &self.nodes[&id.node()]
    }

    pub fn node_mut(&mut self, id: ReplicaId) -> &mut Node {
        self.nodes.get_mut(&id.node()).expect("the node exists")
    }

    pub fn is_up(&self, id: ReplicaId) -> bool {
        self.nodes.get(&id.node()).is_some_and(|node| node.shard.is_some())
    }

    pub fn machine(&self, id: ReplicaId) -> &Replica {
        self.node(id).machine().expect("the replica runs")
    }

    /// All running replicas.
    pub fn machines(&self) -> impl Iterator<Item = &Replica> {
        self.nodes.values().filter_map(Node::machine)
    }

    pub fn leads(&self, id: ReplicaId) -> bool {
        self.node(id).machine().is_some_and(Replica::is_leader)
    }

    /// The leader of the highest term that still thinks so.
    pub fn leader(&self) -> Option<ReplicaId> {
        let leaders = self.machines().filter(|machine| machine.is_leader());
        leaders.max_by_key(|machine| machine.progress().term).map(Replica::id)
    }

    /// Nobody sets a wall clock here.
    fn wall_clock(&self) -> TimestampMs {
        TimestampMs((self.now.0 / 1_000_000) as i64)
    }
}
