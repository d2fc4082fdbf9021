//! Why a replica can't be started, and why a peer's message is refused.

use dlog_core::{LogId, LogIndex, Offset, ReplicaId};

/// Why a replica can't start from the state that storage restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The options contradict each other.
    #[error("the options of replica {replica} are not valid: {reason}")]
    Options {
        replica: ReplicaId,
        /// What is wrong.
        reason: String,
    },
    /// The stored membership can't be read.
    #[error("the membership of replica {replica} can't be read: {reason}")]
    Membership {
        replica: ReplicaId,
        /// What is wrong.
        reason: String,
    },
    /// The indexes that storage gave contradict each other.
    #[error(
        "replica {replica} has first {first}, last {last}, commit {commit}, applied {applied}: \
         these are inconsistent"
    )]
    Indexes {
        replica: ReplicaId,
        /// The local start.
        first: LogIndex,
        /// The last frame.
        last: LogIndex,
        /// The persisted commit index.
        commit: LogIndex,
        /// The state store's applied index.
        applied: LogIndex,
    },
    /// The term starts don't cover the log in order.
    #[error(
        "the term starts of replica {replica} don't match its log; run `dlog verify` on the data \
         directory"
    )]
    TermStarts { replica: ReplicaId },
    /// A replayed frame isn't the next one.
    #[error(
        "replica {replica} was given frame {found} for replay where {expected} was expected: \
         {reason}"
    )]
    Frame {
        replica: ReplicaId,
        /// The expected index.
        expected: LogIndex,
        /// The index of the given frame.
        found: LogIndex,
        /// What doesn't fit.
        reason: String,
    },
    /// Some frames that the start needs were not replayed.
    #[error("replica {replica} was started before frame {missing} was replayed")]
    Incomplete {
        replica: ReplicaId,
        /// The first frame missing.
        missing: LogIndex,
    },
    /// The origin that is stored with a state doesn't belong to this log.
    #[error("the origin of replica {replica}'s state can't be used: {reason}")]
    Origin {
        replica: ReplicaId,
        /// What is wrong.
        reason: String,
    },
    /// The producer table can't be read.
    #[error(
        "the producer table of replica {replica} can't be read: {reason}; replay from an older one"
    )]
    Producers {
        replica: ReplicaId,
        /// What is wrong.
        reason: String,
    },
    /// This replica is already on the host.
    #[error("replica {replica} is here already")]
    Exists { replica: ReplicaId },
}

/// Why a peer's message was refused. A refused message changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The message is addressed to another replica.
    #[error("the message is for replica {0}")]
    NotForUs(ReplicaId),
    /// The message belongs to another log.
    #[error("the message is of log {0}")]
    AnotherLog(LogId),
    /// The sender's id is invalid, or it is the receiver's own.
    #[error("replica {0} can't have sent this")]
    Sender(ReplicaId),
    /// A field is out of bounds.
    #[error("field {0} is out of bounds")]
    Field(&'static str),
    /// The entries aren't contiguous, or their terms decrease.
    #[error("entry {0} is not the next one")]
    Sequence(LogIndex),
    /// An entry is not valid in this log.
    #[error("entry {index} can't be appended: {reason}")]
    Entry {
        /// The entry.
        index: LogIndex,
        /// What is wrong.
        reason: String,
    },
    /// A batch would leave a gap in the offsets, or overlap another one.
    #[error("entry {index} has base offset {found} where {expected} is expected")]
    BaseOffset {
        /// The entry.
        index: LogIndex,
        /// The expected offset.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The message contradicts entries that are committed here.
    #[error("entry {0} conflicts with a committed one")]
    Committed(LogIndex),
    /// The message names an index beyond the end of the log.
    #[error("index {index} is beyond the last one, {last}")]
    Beyond {
        /// The index named.
        index: LogIndex,
        /// The last index of this log.
        last: LogIndex,
    },
    /// The sender is not a member of the log, as far as this replica knows.
    #[error("replica {0} is not a member")]
    NotAMember(ReplicaId),
    /// Only a leader can answer.
    #[error("this replica does not lead")]
    NotLeader,
    /// The message answers no pending request.
    #[error("no request is waiting for this response")]
    Unasked,
    /// Frames are not durable yet, and the message would need them durable.
    #[error("frames are not durable yet")]
    NotDurable,
    /// Too many bytes or reads are pending here.
    #[error("too many bytes wait for the disk")]
    Overloaded,
    /// The disk has no room for these records. The leader sends them again later.
    #[error("the disk is full")]
    DiskFull,
    /// The disk doesn't answer, so this replica can't lead.
    #[error("the disk is stuck")]
    DiskStuck,
    /// The node serves no client, so this replica shouldn't lead.
    #[error("the node leads no partition now")]
    Abstains,
    /// The snapshot can't be installed.
    #[error("the snapshot can't be installed: {0}")]
    Snapshot(String),
    /// The replica's disk has lost frames that other replicas may still have. It takes no
    /// leadership until they are repaired.
    #[error("the replica's log is being repaired")]
    Damaged,
}
