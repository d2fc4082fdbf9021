//! [`Node`]: a disk that outlives its processes, the queues between a process's loops, and what the
//! checks know of its replica.

use super::model::Model;
use super::state::StateStore;
use crate::checkers::promises::Promises;
use crate::harness::{DiskReport, Fetch, Shard};
use bytes::Bytes;
use dlog_consensus::{Replica, ReplicaProgress, Span, StateImage, WriteId};
use dlog_core::transaction::AbortIndex;
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{Boot, Frame, LogIndex, ReplicaId, RequestId};
use dlog_shard::ProducerTable;
use dlog_storage::SimDisk;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// What waits for the committer.
#[derive(Clone, Debug)]
pub enum Job {
    Write(WriteId, ReplicaWrite),
    Checkpoint(Vec<ProducerTable>),
}

impl Job {
    pub fn ops(&self) -> &[WriteOp] {
        match self {
            Job::Write(_, write) => &write.ops,
            Job::Checkpoint(_) => &[],
        }
    }

    /// The entries whose memberships it writes down.
    pub fn memberships(&self) -> Vec<LogIndex> {
        let index = |op: &WriteOp| match op {
            WriteOp::Configuration { index, .. } => Some(*index),
            _ => None,
        };
        self.ops().iter().filter_map(index).collect()
    }
}

/// A node with at most one replica.
pub struct Node {
    /// Its newest replica.
    pub id: ReplicaId,
    pub(super) deleted: bool,
    pub disk: SimDisk,
    /// How often its disk was replaced.
    pub(super) disks: u8,
    /// The next start may find something else than what was durable.
    pub tampered: bool,
    /// Counts its starts.
    pub(super) lives: u64,
    /// The running process.
    pub shard: Option<Shard<RequestId>>,
    /// It neither ticks nor takes messages while the others settle.
    pub paused: bool,
    /// The replicas that its disk knew at the start, deleted or not, and those created since.
    pub(super) used: BTreeSet<ReplicaId>,
    /// The starts of others that this process has refused.
    pub(super) refused: Vec<Boot>,

    pub jobs: VecDeque<Job>,
    /// Reports that the replicator hasn't heard yet.
    pub told: VecDeque<DiskReport>,
    pub reads: VecDeque<Fetch>,
    pub measures: VecDeque<Span>,
    pub apply: VecDeque<ApplyJob>,
    /// The state machine of a log that has one.
    pub store: StateStore,

    /// All writes, durable or not.
    pub said: Model,
    pub durable: Model,
    pub(super) last_write: WriteId,
    pub(super) promises: Promises,
    pub progress: ReplicaProgress,
    /// As published to readers.
    pub aborts: Arc<AbortIndex>,
    /// Committed frames that were compared with the ledger.
    pub(super) checked: LogIndex,
    /// What the replica was told to be in segments.
    pub(super) written: LogIndex,
    /// How far segments really hold the durable log.
    pub(super) flushed: LogIndex,
}

/// What waits for the apply thread.
#[derive(Clone, Debug)]
pub enum ApplyJob {
    Command(Frame),
    Take,
    Install(LogIndex, StateImage, Bytes),
}

impl Node {
    pub(super) fn new(id: ReplicaId, disk: SimDisk) -> Node {
        Node {
            id,
            deleted: false,
            disk,
            disks: 0,
            tampered: false,
            lives: 0,
            shard: None,
            paused: false,
            used: BTreeSet::new(),
            refused: Vec::new(),
            jobs: VecDeque::new(),
            told: VecDeque::new(),
            reads: VecDeque::new(),
            measures: VecDeque::new(),
            apply: VecDeque::new(),
            store: StateStore::default(),
            said: Model::default(),
            durable: Model::default(),
            last_write: WriteId(0),
            promises: Promises::default(),
            progress: ReplicaProgress::default(),
            aborts: Arc::default(),
            checked: LogIndex::ZERO,
            written: LogIndex::ZERO,
            flushed: LogIndex::ZERO,
        }
    }

    /// Its replica, if that runs.
    pub fn machine(&self) -> Option<&Replica> {
        self.shard.as_ref()?.replicator.host().get(self.id)
    }

    /// The process, which must run.
    pub(super) fn running(&mut self) -> &mut Shard<RequestId> {
        self.shard.as_mut().expect("the node runs")
    }

    /// Reads its replica's segments: the index before them, and their frames, committed or not.
    pub fn segments(&self) -> Option<(LogIndex, Vec<Frame>)> {
        let reader = self.shard.as_ref()?.store.readers.get(&self.id)?;
        let (start, end) = (reader.local_start().index, reader.last().index.next());
        let (mut frames, mut next) = (Vec::new(), start.next());
        while next < end {
            frames.extend(reader.read_frames(next, end, 1 << 20).expect("segments can be read"));
            next = frames.last().map_or(end, |frame| frame.index.next());
        }
        Some((start, frames))
    }

    /// Puts another disk in. An empty one becomes a new directory under the node's old name.
    pub fn replace_disk(&mut self, disk: SimDisk) {
        self.disks += 1;
        // The peers must notice what it has forgotten.
        (self.disk, self.tampered, self.promises) = (disk, true, Promises::default());
    }
}
