//! The events that a replica handles.

use crate::bound::{SizeLimit, Span};
use crate::chain::Chain;
use crate::message::PeerMessage;
use crate::output::{FetchId, Output, WriteId};
use crate::state_image::StateImage;
use crate::topology::Topology;
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_core::transaction::{CheckId, InTransaction, Marker};
use dlog_core::write::LogPoint;
use dlog_core::{
    Acks, DiskState, Fault, Frame, LogIndex, Offset, Repaired, ReplicaId, RequestId, Term,
    TimestampMs,
};
use dlog_replication::Intent;
use std::sync::Arc;

/// One event. The shell passes the events of a replica one at a time, in the order in which they
/// happened.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// One tick of the clock passed (50 ms in production).
    Tick,
    /// Append producers' batches, which share one write and one message per peer.
    ProposeAll(Vec<Proposal>),
    /// Append a command for the log's state machine.
    ProposeCommand {
        /// Names the reply.
        request: RequestId,
        /// The encoded command; at most [`crate::options::COMMAND_BYTES_MAX`].
        command: Bytes,
        /// The term in which the command was made, if it contains results that are valid only then.
        /// In a later term it is refused: another leader may have led in between, and the command
        /// would overwrite newer results.
        term: Option<Term>,
    },
    /// Append an entry of key compaction. The answer is [`crate::Reply::Command`].
    ProposeCompaction {
        /// Names the reply.
        request: RequestId,
        /// An encoded [`dlog_core::compaction::entry::Entry`].
        entry: Bytes,
        /// The term in which it was made. It is refused in any other.
        term: Term,
    },
    /// Move the tiered end or the floor. The answer is [`crate::Reply::Command`].
    ProposeTier {
        /// Names the reply.
        request: RequestId,
        /// It speaks only of committed frames, so any term will do.
        entry: dlog_core::tier::Entry,
    },
    /// End a transaction, if it is open here. Any answer but an error acknowledges the marker.
    ProposeMarker {
        /// Names the reply.
        request: RequestId,
        marker: Marker,
        /// The marker's timestamp.
        at: TimestampMs,
    },
    /// The answer to [`crate::Output::CheckTransaction`].
    TransactionChecked {
        check: CheckId,
        /// The number of the open transaction, or the error for the producer.
        result: Result<u64, ErrorDetail>,
    },
    /// A message from another replica of this log.
    Peer(PeerMessage),
    /// Every write up to and including this one is durable. Writes without operations need no
    /// report.
    Persisted {
        /// The id of the last durable write.
        write: WriteId,
    },
    /// Frames up to and including `index` are in the replica's segments or in the tail cache, where
    /// readers find them.
    ///
    /// Must arrive in order with [`Input::Persisted`]: a report after the `Persisted` of a
    /// truncation must be about frames written after it.
    WrittenOut {
        /// The last frame there.
        index: LogIndex,
        /// The offset after it.
        next_offset: Offset,
    },
    /// The answer to [`crate::Output::ReadEntries`]. Delaying it is the throttle of catch-up.
    EntriesRead {
        /// The id of the read.
        fetch: FetchId,
        /// At least one frame, contiguous from the first requested index; or why they can't be
        /// read.
        result: Result<Vec<Frame>, FetchError>,
    },
    /// Find the end of the log. The reply comes after a majority has confirmed the leader. A
    /// follower asks its leader.
    ReadIndex {
        /// Names the reply.
        request: RequestId,
    },
    /// Move the log start to `to`, which is at most the high watermark. Records below it become
    /// unreadable on all replicas. The answer is [`crate::Reply::LogStart`]. It comes at once if
    /// the log already starts there or later.
    MoveLogStart {
        /// Names the reply.
        request: RequestId,
        /// The new log start.
        to: crate::LogStart,
    },
    /// Whether a leader counts the bytes that the log holds, for its status. A proposal with a
    /// bound turns this on as well.
    CountBytes(bool),
    /// The entries up to this one were committed at least [`crate::RETRIES_END_AFTER`] ago.
    RetriesEnded { through: LogIndex },
    /// A leader shall forget the producers that have no batch after this entry.
    ExpireProducers { through: LogIndex },
    /// The answer to [`crate::Output::Measure`].
    Measured {
        span: Span,
        /// The bytes of its frames, or why they can't be measured.
        result: Result<u64, String>,
    },
    /// Storage has dropped all frames up to and including `start`. A peer that needs such frames
    /// gets a snapshot.
    LocalStart {
        /// The point before the first frame that is kept.
        start: LogPoint,
    },
    /// Hand leadership over. Ignored unless this replica leads.
    TransferLeadership {
        /// The new leader; `None`: the most caught-up voter.
        to: Option<ReplicaId>,
    },
    /// The membership that the catalogue wants. The leader changes the log's membership step by
    /// step and then emits [`crate::Output::Confirmed`]. Other replicas store the intent in case
    /// they become leader. An intent that is older than the newest known one is ignored, and so is
    /// an invalid one.
    Intend(Intent),
    /// Try to become leader now, because the catalogue prefers this replica. Ignored while a leader
    /// is known.
    Campaign,
    /// The connection to this peer broke. Messages in flight to it may be lost.
    Unreachable { peer: ReplicaId },
    /// Small messages reach this peer, but large ones don't. It counts for a few seconds.
    Blocked { peer: ReplicaId },
    /// The process of this peer has ended: its port is closed, and it has no open connection to
    /// this node. So its followers and its leader needn't wait for a timeout. If the report is
    /// wrong, the next message from the peer corrects it.
    Ended { peer: ReplicaId },
    /// The log's state machine has applied all commands up to and including this index.
    Applied {
        /// The last applied index.
        index: LogIndex,
    },
    /// The answer to [`crate::Output::TakeState`]: the log's state as of the last command applied.
    /// It must arrive after the [`Input::Applied`] of that command.
    StateTaken {
        /// The state store's applied index.
        index: LogIndex,
        /// The whole state.
        state: StateImage,
    },
    /// The answer to [`crate::Output::InstallState`].
    StateInstalled {
        /// The index of the requested state.
        index: LogIndex,
        /// `Ok` if that state or a later one is durable in the state store; otherwise the reason.
        result: Result<(), String>,
    },
    /// Storage found damaged frames. The replica asks others for them. Known damage may be reported
    /// again.
    Faulty {
        /// The damaged ranges.
        faults: Vec<Fault>,
    },
    /// The answer to [`crate::Output::Repair`].
    Repaired {
        /// The fault that the frames belong to.
        fault: Box<Fault>,
        /// The result of the write. After an error, for instance a full disk, the replica tries
        /// again by itself.
        result: Result<Repaired, String>,
    },
    /// The new state of the node's disk: its free space, and whether it answers.
    Disk(DiskState),
    /// The node's new view of the other nodes.
    Topology(Arc<Topology>),
    /// Send the commit index to followers that don't have it yet. [`crate::Host`] gives this input
    /// when it is due.
    SendCommitNotice,
    /// The replica is read while it follows, so it asks its leaders for each commit index at once.
    HasReaders,
}

// See the size of `PeerMessage`.
const _: () = assert!(size_of::<Input>() <= 128 && size_of::<(ReplicaId, Output)>() <= 128);

impl Input {
    /// Answers every request in this input with `error`. For replicas that accept no requests.
    pub(crate) fn refuse(&self, error: &ErrorDetail, out: &mut Vec<Output>) {
        let requests = match self {
            Input::ProposeAll(proposals) => {
                proposals.iter().map(|proposal| proposal.request).collect()
            }
            Input::ProposeCommand { request, .. }
            | Input::ProposeCompaction { request, .. }
            | Input::ProposeTier { request, .. }
            | Input::ProposeMarker { request, .. }
            | Input::ReadIndex { request }
            | Input::MoveLogStart { request, .. } => vec![*request],
            _ => Vec::new(),
        };
        out.extend(
            requests
                .into_iter()
                .map(|request| Output::Reply { request, result: Err(error.clone()) }),
        );
    }
}

/// A producer's request to append a batch.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    /// Names the reply.
    pub request: RequestId,
    /// A validated record batch. It becomes one entry.
    pub batch: Bytes,
    /// The timestamp to write into the batch, for topics that store the append time.
    pub append_time: Option<TimestampMs>,
    /// Whether an unknown producer may begin with any sequence number. It is refused all the same
    /// if a full producer table has lately forgotten a producer that may still retry a batch.
    pub any_first_sequence: bool,
    /// Links it to the earlier proposals that it must not overtake.
    pub chain: Option<Chain>,
    /// The request's transactional id. A transactional batch needs one.
    pub transaction: Option<InTransaction>,
    /// The bound of the log, according to the catalogue of this node.
    pub bound: SizeLimit,
    /// For a table: the hash of each record's key.
    pub keys: Option<Arc<[u32]>>,
    /// For a write with a condition.
    pub guard: Option<dlog_core::table::Guard>,
    /// For a [copy](dlog_core::copy): where the log must end. The batch then keeps its offsets.
    pub after: Option<Offset>,
    /// When to reply.
    pub acks: Acks,
}

/// Why storage can't read entries for a peer that catches up. The peer's next answer starts a new
/// read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("reading entries for a peer failed: {reason}")]
pub struct FetchError {
    /// The error of the storage layer.
    pub reason: String,
}
