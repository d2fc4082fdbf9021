//! The messages to a shard's loops, from each other and from outside.

use bytes::Bytes;
use dlog_consensus::WriteId;
use dlog_core::compaction::CompactionState;
use dlog_core::tier::TierState;
use dlog_core::write::ReplicaWrite;
use dlog_core::{Fault, Frame, LogIndex, MonotonicTime, RepairPlace, ReplicaId};
use dlog_storage::{
    Arrival, CheckpointStart, ClosedSegments, DurableGroup, JournalNeed, StorageError,
};

/// A replica's producers as of an index, encoded by dlog-consensus.
pub type ProducerTable = (ReplicaId, LogIndex, Bytes);

/// A message to a [`Committer`](crate::Committer).
#[derive(Debug)]
pub enum CommitterMessage {
    /// The writes of one turn of the replicator, in order.
    Writes {
        /// Each write has the id under which its replica waits for it.
        writes: Vec<(WriteId, ReplicaWrite)>,
        /// The bytes received from other nodes that are released once the writes are durable.
        received: usize,
        /// When they were written.
        since: MonotonicTime,
    },
    /// The changed producer tables, for a checkpoint. They include all earlier writes.
    Producers(Vec<ProducerTable>),
    /// A command for segments, which takes effect after all groups so far.
    Segments(SegmentCommand),
    /// Somebody has begun to wait for records to reach their segments.
    Awaited,
    /// A report of the flusher.
    Flusher(FlusherReport),
    /// Another write of the node failed, because this disk is full.
    NoRoom(StorageError),
    /// Close the store in order, with these tables, and end.
    Stop(Vec<ProducerTable>),
}

/// A change of segments that isn't a write of a replica.
#[derive(Debug)]
pub enum SegmentCommand {
    /// The size at which a replica's segments roll.
    SegmentBytes(ReplicaId, u64),
    /// Ends a replica's active segment, so that retention can delete it.
    EndSegment(ReplicaId),
    /// The state of a replica's compaction: where its clean part is, and which segments can go.
    Compacted(ReplicaId, Box<CompactionState>),
    /// The state of a replica's tiering, which says which segments can go.
    Tiered(ReplicaId, Box<TierState>),
    /// The times at which other replicas got the entries that replicas here copy.
    Arrivals(Vec<(ReplicaId, Arrival)>),
    /// The index up to which group 0's state is on stable storage.
    CatalogueSynced(LogIndex),
    /// The indexes up to which the states of coordinators' logs are on stable storage.
    StatesSynced(Vec<(ReplicaId, LogIndex)>),
    /// Frames from another replica, for a damaged range here.
    Repair {
        replica: ReplicaId,
        /// The damaged range.
        fault: Box<Fault>,
        /// The position of the first frame.
        place: RepairPlace,
        frames: Vec<Frame>,
    },
}

/// A message to a [`Flusher`](crate::Flusher). Only its committer sends them, in the order in which
/// they take effect.
#[derive(Debug)]
pub enum FlusherMessage {
    /// The next durable groups.
    Follow(Vec<DurableGroup>),
    /// Make a checkpoint with these tables, which include all earlier groups.
    Checkpoint(CheckpointStart),
    Command(SegmentCommand),
    /// Try again to write segments: there may be room.
    Retry,
    /// Close the segments in order, with these tables, and end.
    Stop(Vec<ProducerTable>),
}

/// A report of a flusher to its committer.
#[derive(Debug)]
pub enum FlusherReport {
    /// The flusher has caught up. The committer may have waited for it.
    CaughtUp,
    /// A checkpoint was made. The report names the journal files that are still needed, and the
    /// bytes that it took.
    Checkpoint(JournalNeed, u64),
    /// A checkpoint was given up for lack of room.
    NoCheckpoint(StorageError),
    /// The flusher can't write segments for lack of room. Their frames stay in the journal.
    NoRoom(StorageError),
    /// Segments are written again.
    Written,
    /// All segments are closed.
    Closed(ClosedSegments),
    /// The flusher has ended without room for a last checkpoint. The journal has all that is
    /// missing.
    NotClosed(StorageError),
}
