//! A simulated node: a disk that outlives its processes, and at most one process.

pub mod states;

use crate::clients::Asker;
use crate::harness::{DiskReport, Shard};
use crate::world::coordinators::Coordinators;
use bytes::Bytes;
use dlog_consensus::{FetchError, FetchId, PeerMessage, Proposal, ReplicaProgress, StateImage};
use dlog_core::error::ErrorDetail;
use dlog_core::transaction::{AbortIndex, CheckId, Marker};
use dlog_core::{
    DiskState, Fault, Frame, LogId, LogIndex, LogKind, MonotonicTime, NodeId, Offset, Repaired,
    ReplicaId,
};
use dlog_core::{Term, tier};
use dlog_replication::leadership::Balancer;
use dlog_replication::links::Links;
use dlog_replication::{Catalogue, Intent, LocalReplicas};
use dlog_shard::StateWork;
use dlog_shard::{CommitterOutput, Loaded, Next};
use dlog_storage::state_store::memory::MemoryStateStore;
use dlog_storage::{GroupNumber, LoseUnsynced, SimDisk, StallWatch};
use states::States;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

/// What waits for a node's replicator.
#[derive(Debug)]
pub enum Inbound {
    /// A producer's request.
    Propose {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// The request; its id is given when it is taken.
        proposal: Proposal,
    },
    /// Where does the log end?
    ReadIndex {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
    },
    /// Move the log start, to this many thousandths of what is committed.
    Trim {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// How far.
        per_mille: u64,
    },
    /// Move the log start to an offset.
    MoveLogStart {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// The new log start.
        to: Offset,
    },
    /// A message of another node.
    Peer(Box<PeerMessage>),
    /// What the disk allows from now on.
    Disk(DiskState),
    /// A report of the committer or the flusher.
    Report(DiskReport),
    /// The answer of the read thread.
    EntriesRead {
        /// Who asked.
        replica: ReplicaId,
        /// Which question.
        fetch: FetchId,
        /// The frames.
        result: Result<Vec<Frame>, FetchError>,
    },
    /// The bytes that a replica's segments hold.
    Measured(ReplicaId, dlog_consensus::Span, Result<u64, String>),
    /// Frames of a replica can't be read.
    Faulty(ReplicaId, Vec<Fault>),
    /// What became of frames that were put back.
    Repaired(ReplicaId, Box<(Fault, Result<Repaired, String>)>),
    /// What became of a replica that had to be repaired first.
    Loaded(ReplicaId, Loaded),
    /// A connection broke.
    Unreachable(NodeId),
    /// Large messages don't reach a node.
    Blocked(NodeId),
    /// How far away the other nodes are, and which should lead.
    Topology(std::sync::Arc<dlog_consensus::Topology>),
    /// Nobody listens any more where a node did.
    Ended(NodeId),
    /// Somebody wants another leader of a log.
    Transfer(LogId),
    /// Hand leadership to the replica that the catalogue prefers.
    Prefer {
        /// Which leads here.
        replica: ReplicaId,
        /// Which should.
        to: ReplicaId,
    },
    /// A command for a log's state machine.
    Command {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// Encoded.
        command: Bytes,
        /// The term in which it was decided, if it holds results.
        term: Option<Term>,
    },
    /// An entry of compaction.
    Compaction {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// Encoded.
        entry: Bytes,
        /// The term in which it was made.
        term: Term,
    },
    /// An entry of tiering.
    Tier {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// What a round wants.
        entry: tier::Entry,
    },
    /// The end of a transaction.
    Marker {
        /// Of which log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// The coordinator's decision.
        marker: Marker,
    },
    /// The answer to a replica's check of a transaction.
    Checked(ReplicaId, CheckId, Result<u64, ErrorDetail>),
    /// A request about a consumer group or a transaction, for the leader of this log.
    Group {
        /// The log.
        log: LogId,
        /// Who waits.
        asker: Asker,
        /// What it wants.
        request: dlog_groups::Request,
    },
    /// An apply thread applied commands up to here.
    Applied(ReplicaId, LogIndex),
    /// An apply thread gives a state.
    StateTaken(ReplicaId, LogIndex, StateImage),
    /// What became of a state that came with a snapshot.
    StateInstalled(ReplicaId, LogIndex, Result<(), String>),
    /// The reconciler wants a replica started.
    Start(NewReplica),
    /// The reconciler wants a replica deleted.
    Delete(ReplicaId, LogIndex),
    /// What the catalogue wants of the membership of a replica's log.
    Intend(ReplicaId, Box<Intent>),
    /// Hand over what is led here, before a stop.
    HandOver,
    /// The committer wants producer tables for a checkpoint.
    TakeProducers,
    /// Stop in order.
    Stop,
}

impl Inbound {
    /// About how many bytes it holds.
    pub fn bytes(&self) -> usize {
        match self {
            Inbound::Propose { proposal, .. } => proposal.batch.len(),
            Inbound::Command { command: bytes, .. } | Inbound::Compaction { entry: bytes, .. } => {
                bytes.len()
            }
            Inbound::Peer(message) => message.entries.iter().map(|entry| entry.payload.len()).sum(),
            _ => 0,
        }
    }
}

/// A replica that is to be made.
#[derive(Clone, Debug)]
pub struct NewReplica {
    /// Its id.
    pub replica: ReplicaId,
    /// Its log.
    pub log: LogId,
    /// Its members, encoded.
    pub membership: Bytes,
    /// The group 0 index that intended it.
    pub intent: LogIndex,
    /// The term in which it begins.
    pub first_term: Term,
    /// Whether it campaigns at once.
    pub preferred: bool,
}

/// What a node's committer does next.
#[derive(Debug, Default)]
pub enum DiskStep {
    /// Wait for a message, or for its next turn after a pause.
    #[default]
    Rest,
    /// Take a turn: a sync is on its way.
    Turn,
    /// Carry out what the committer said in its turn.
    Tell(Vec<CommitterOutput>, Next),
}

/// The shell around a committer.
#[derive(Debug, Default)]
pub struct DiskThread {
    /// What is scheduled.
    pub step: DiskStep,
    /// Names the scheduled step; events with an older one are void.
    pub token: u64,
    /// The operation in flight.
    pub in_flight: Option<u64>,
    /// Bytes of frames that aren't durable yet.
    pub owed: usize,
    /// The last group that anybody was told of.
    pub synced: GroupNumber,
    /// When the committer asked for the checkpoint that it still waits for, in nanoseconds.
    pub checkpoint_since: Option<u64>,
    /// The store is closed.
    pub closed: bool,
}

/// Who watches a node's disk.
pub struct DiskWatch {
    /// Whether it answers.
    pub stall: StallWatch,
    /// What replicas were told last.
    pub told: DiskState,
}

/// What the apply thread has to do, and what it has done.
#[derive(Debug, Default)]
pub struct ApplyThread {
    /// The catalogue that it changes.
    pub catalogue: Catalogue,
    /// What it hasn't looked at.
    pub queue: VecDeque<(ReplicaId, StateWork)>,
    /// Whether it is scheduled.
    pub due: bool,
    /// When it last synced the state store, in nanoseconds.
    pub synced_at: u64,
    /// Who waits until an index is applied here.
    pub waiting: Vec<(LogIndex, Asker)>,
}

/// What the apply thread of the coordinators' logs has to do.
#[derive(Debug, Default)]
pub struct StatesThread {
    /// What it hasn't looked at.
    pub queue: VecDeque<(ReplicaId, StateWork)>,
    /// Whether it is scheduled.
    pub due: bool,
    /// When it last synced the states, in nanoseconds.
    pub synced_at: u64,
}

/// Why a node is out of the cluster for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// Its disk was emptied. It starts, as another directory.
    Wiped,
    /// An old copy of its disk was put back. It starts, as one that has forgotten.
    Restored,
    /// Its disk decayed, and it found so. It doesn't start.
    Damaged,
}

/// A copy of a node's directory.
pub struct Copy {
    /// Its files.
    pub disk: SimDisk,
    /// Group 0's state.
    pub state: MemoryStateStore,
    /// Those of the coordinators' logs.
    pub states: States,
}

/// A process.
pub struct Process {
    /// Its loops.
    pub shard: Shard<Asker>,
    /// Which replica is of which log: a node has at most one of each.
    pub by_log: BTreeMap<LogId, ReplicaId>,
    /// The catalogue as it is published here.
    pub catalogue: Rc<Catalogue>,
    /// The apply thread of group 0.
    pub apply: ApplyThread,
    /// That of the coordinators' logs.
    pub states: StatesThread,
    /// The coordinators.
    pub coordinators: Coordinators,
    /// Whether the reconciler is scheduled.
    pub reconcile_due: bool,
    /// What should be led elsewhere.
    pub balancer: Balancer,
    pub lag: dlog_replication::connectivity::CatalogueLag,
    /// What the last look at `lag` said.
    pub is_behind: bool,
    pub links: Links,
    /// What the reconciler takes for standing here.
    pub local: LocalReplicas,
    /// As published to readers.
    pub progress: BTreeMap<ReplicaId, ReplicaProgress>,
    /// Likewise, of logs that have had transactions.
    pub aborts: BTreeMap<ReplicaId, Arc<AbortIndex>>,
    /// What readers get from memory.
    pub tails: BTreeMap<ReplicaId, Arc<dlog_shard::Tail>>,
    /// Replicas with damage that is known.
    pub faulty: BTreeSet<ReplicaId>,
    /// The last index that the checkers have looked at in this life.
    pub observed: BTreeMap<ReplicaId, LogIndex>,
    /// What waits for the replicator.
    pub inbox: VecDeque<Inbound>,
    /// Whether a turn is scheduled.
    pub turn_due: bool,
    /// The notice of a commit index for which a turn is scheduled.
    pub notice_turn: Option<MonotonicTime>,
    /// Whether a tick is due at the next turn.
    pub tick_due: bool,
    /// The committer.
    pub disk: DiskThread,
    /// When the flusher has its next turn, in nanoseconds; events for another time are void.
    pub segments_at: Option<u64>,
    /// Until then it has no turn, in nanoseconds.
    pub segments_still_until: u64,
    /// Its disk.
    pub watch: DiskWatch,
    /// Turns so far.
    pub turns: u64,
    /// Ticks so far.
    pub ticks: u64,
}

impl Process {
    /// Whether a replica is of a coordinators' log.
    pub fn has_groups(&self, replica: ReplicaId) -> bool {
        let machine = self.shard.replicator.host().get(replica);
        machine.is_some_and(|machine| machine.log().kind() == LogKind::Coordinator)
    }
}

/// A node.
pub struct Node {
    /// Outlives its processes.
    pub disk: SimDisk,
    /// Group 0's state store; outlives them too.
    pub state: MemoryStateStore,
    /// Those of the coordinators' logs.
    pub states: States,
    /// Counts the processes; events of an earlier one are void.
    pub life: u64,
    /// The running one.
    pub process: Option<Process>,
    /// Whether a start is scheduled.
    pub start_due: bool,
    /// It stays down until this is lifted.
    pub held_down: bool,
    /// What its monotonic clock is ahead, in nanoseconds.
    pub clock_ahead: u64,
    /// What its wall clock is ahead of the others', in milliseconds; below 0: behind.
    pub wall_ahead_ms: i64,
    /// The length of its ticks, in nanoseconds.
    pub tick_ns: u64,
    /// Until then the process stands still, in nanoseconds.
    pub paused_until: u64,
    /// Until then its syncs are slow, in nanoseconds.
    pub slow_until: u64,
    /// How slow, in nanoseconds.
    pub slow_ns: u64,
    /// Until then its disk is full, in nanoseconds; 0: it has room.
    pub full_until: u64,
    /// Errors were asked for: what the store says because of them is no bug.
    pub disk_faulted: bool,
    /// The disk will lose power in the middle of a call: how.
    pub power_armed: Option<LoseUnsynced>,
    /// Leaves for an orderly stop.
    pub stopping: bool,
    /// Bytes that it had synced were changed: it may find so, and isn't counted on.
    pub decayed: bool,
    /// It is out for good.
    pub lost: Option<Lost>,
    /// What an operator could put back.
    pub copy: Option<Copy>,
}

impl Node {
    /// The node's own time.
    pub fn clock(&self, now: u64) -> MonotonicTime {
        MonotonicTime(now + self.clock_ahead)
    }
}

/// The id of a node, counted from 0 here.
pub fn id_of(node: usize) -> NodeId {
    NodeId(node as u32 + 1)
}

/// The name of a node, counted from 0 here.
pub fn name_of(node: usize) -> String {
    format!("n{}", node + 1)
}

/// The directory id of a node, counted from 0 here.
pub fn directory_of(node: usize) -> [u8; 16] {
    [node as u8 + 1; 16]
}

/// The node with this id, from 0.
pub fn number_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// The node of a replica, from 0.
pub fn node_of(replica: ReplicaId) -> usize {
    number_of(replica.node())
}
