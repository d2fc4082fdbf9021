//! The actions that a replica asks its shell to execute.
//!
//! The shell executes outputs in the given order. The replica itself delays messages that must wait
//! for a sync and replies that must wait for a majority. So the shell may send an [`Output::Send`]
//! or an [`Output::Reply`] at once.

use crate::bound::Span;
use crate::error::Refusal;
use crate::membership::Membership;
use crate::message::PeerMessage;
use crate::state_image::StateImage;
use bytes::Bytes;
use dlog_core::compaction::CompactionState;
use dlog_core::error::ErrorDetail;
use dlog_core::tier::TierState;
use dlog_core::transaction::{AbortIndex, Check, CheckId};
use dlog_core::write::ReplicaWrite;
use dlog_core::{Fault, Frame, LogIndex, NodeId, Offset, RepairPlace, ReplicaId, RequestId, Term};
use std::sync::Arc;

/// The number of a replica's write: 1 for the first write after a start, then rising.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WriteId(pub u64);

/// The number of a replica's read of frames, unique since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct FetchId(pub u64);

/// One action.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Make this write durable, in the order of ids, then send [`crate::Input::Persisted`]. A write
    /// without operations only stores the commit index: it needs neither a sync nor a report.
    Write {
        /// The write's id.
        id: WriteId,
        /// The operations and the commit index.
        write: ReplicaWrite,
    },
    /// Send this message. The network may lose, duplicate or reorder it.
    Send {
        /// The message; its `to` names the receiver.
        message: PeerMessage,
    },
    /// Read frames for a peer that lags or repairs its log, then send
    /// [`crate::Input::EntriesRead`].
    ReadEntries {
        /// Names the answer.
        fetch: FetchId,
        /// The first index to read.
        from: LogIndex,
        /// The index to stop before.
        to: LogIndex,
        /// Stop after this many bytes of payload, but read at least one frame.
        max_bytes: u64,
        /// A peer that waits for the frames.
        peer: ReplicaId,
    },
    /// Measure the bytes of these frames, then send [`crate::Input::Measured`].
    Measure { span: Span },
    /// The log's readable range or its end has changed.
    Progress(ReplicaProgress),
    /// The answer to a request. Each request gets exactly one.
    Reply {
        request: RequestId,
        /// The client's answer.
        result: Result<Reply, ErrorDetail>,
    },
    /// Give the log's segments this state of compaction, after all writes that are durable.
    Compacted(Box<CompactionState>),
    /// The same for the state of tiering.
    Tiered(Box<TierState>),
    /// The aborted transactions have changed. Readers need them before the next progress.
    Aborts(Arc<AbortIndex>),
    /// Ask the transaction's coordinator, then send [`crate::Input::TransactionChecked`]. The
    /// question or the answer may get lost.
    CheckTransaction { check: CheckId, ask: Check },
    /// The term, role or leader has changed.
    Role(ReplicaProgress),
    /// Apply these committed commands to the log's state machine, in order.
    Apply {
        /// The commands.
        frames: Vec<Frame>,
    },
    /// Take the log's state as of the last applied command and send it with
    /// [`crate::Input::StateTaken`], because a peer needs a snapshot. There is one such request at
    /// a time.
    TakeState,
    /// Replace the log's state by this one, which came with a snapshot, and store `origin` with it
    /// in the same synced step (a start gives it to [`crate::ReplicaLoader::with_state`]). Then
    /// send [`crate::Input::StateInstalled`]. Apply earlier commands first. If the state is already
    /// as of `index` or later, syncing it is enough. There is one installation at a time.
    InstallState {
        /// The last entry that the state includes.
        index: LogIndex,
        state: StateImage,
        /// The encoded point at which the log continues.
        origin: Bytes,
    },
    /// Write these frames to the place where the disk has lost them, then send
    /// [`crate::Input::Repaired`]. There is one repair at a time.
    Repair {
        fault: Box<Fault>,
        /// The place of the first frame.
        place: RepairPlace,
        /// Contiguous frames after `place`. Empty if only the segment's header is missing.
        frames: Vec<Frame>,
    },
    /// The log of a replica that couldn't start is repaired: take the replica from the host and
    /// load it. Only [`crate::Host`] emits this.
    Intact,
    /// The log's membership matches the intent, and no change is under way. Only a leader emits
    /// this, after a majority has confirmed that it still leads. It repeats the output from time to
    /// time until the catalogue has confirmed the intent.
    Confirmed {
        /// The intent's version.
        intent: LogIndex,
        /// The entry up to which the membership is valid. Of two confirmations, the one with the
        /// lower index is older.
        membership_index: LogIndex,
        /// The intent's voters and learners.
        membership: Box<Membership>,
    },
    /// A peer's message was refused. It had no effect.
    Refused {
        /// The sender that the message names.
        from: ReplicaId,
        /// The reason.
        refusal: Refusal,
    },
    /// The next records that are committed and durable here, unless the segments have them. The
    /// progress that includes them follows.
    Unwritten(Vec<Frame>),
    /// The replica has stopped for good. The reason is for the operator.
    Fatal {
        /// What happened.
        reason: String,
    },
}

/// A replica's progress, role and known leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ReplicaProgress {
    /// Whether damage keeps the replica from starting. Its high watermark and bounds are unknown
    /// then.
    pub is_stopped: bool,
    /// The offset after the last committed entry known here.
    pub high_watermark: Offset,
    /// Whether it leads, but acknowledged records may follow its high watermark. That lasts until
    /// the first entry of its term is committed.
    pub is_end_unknown: bool,
    /// Raft's commit index. It may be beyond what is durable here.
    pub commit: LogIndex,
    /// Whatever reads the segments stops at this offset: records below it are committed and in
    /// them. It never decreases.
    pub read_bound: Offset,
    /// Consumers stop at this offset: records below it are committed and durable here. Those from
    /// `read_bound` on came as [`Output::Unwritten`]. It never decreases.
    pub durable_bound: Offset,
    /// The bytes of the batches that `durable_bound` has passed since the replica started.
    pub durable_bytes: u64,
    /// The offset after the last record of this replica's log.
    pub log_end: Offset,
    /// The first readable offset. It never decreases while the replica runs. It may be above the
    /// high watermark while the replica catches up after a snapshot.
    pub log_start: Offset,
    /// The least first offset of the transactions that haven't ended here.
    pub open_from: Option<Offset>,
    /// Whether the log has had transactions. Otherwise it has no markers and no aborted batches.
    pub has_transactions: bool,
    /// The current term.
    pub term: Term,
    /// This replica's role in the term.
    pub role: Role,
    /// The leader of the term, if known.
    pub leader: Option<ReplicaId>,
}

impl ReplicaProgress {
    /// The last stable offset: every record below it is committed, and its transaction has ended.
    pub fn last_stable(&self) -> Offset {
        self.open_from.map_or(self.high_watermark, |first| first.min(self.high_watermark))
    }

    /// Where consumers of committed records stop.
    pub fn committed_bound(&self) -> Offset {
        self.durable_bound.min(self.last_stable())
    }

    /// Where compaction and uploads stop.
    pub fn stable_bound(&self) -> Offset {
        self.read_bound.min(self.last_stable())
    }

    /// The leader's node, if the leader is known and isn't on the node `own`. A client can retry
    /// there.
    pub fn other_leader(&self, own: NodeId) -> Option<NodeId> {
        self.leader.map(ReplicaId::node).filter(|leader| *leader != own)
    }
}

/// A successful answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The batch is as durable as the requested acks demand.
    Appended(Appended),
    /// The batch's guard has kept it out of the log. If its condition held, a write below `look_to`
    /// may have changed that.
    NotAppended { look_to: Offset },
    /// The log's end at the time of the request, or a later one. A follower answers as soon as it
    /// knows that these entries are committed. They are readable there once
    /// [`ReplicaProgress::read_bound`] has reached `high_watermark`.
    ReadIndex {
        /// The offset after `index`. Every record that was acked before the request is below it.
        high_watermark: Offset,
        /// The commit index that belongs to `high_watermark`.
        index: LogIndex,
    },
    /// The log start is committed, and is at the requested offset or above.
    LogStart {
        /// The first readable offset.
        log_start: Offset,
    },
    /// The command, entry of compaction or marker is committed. It takes effect once `index` is
    /// applied.
    Command { index: LogIndex },
}

/// The place of a batch in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// The batch was already in the log. The offsets are those of the first append.
    pub duplicate: bool,
}

/// The role of a replica in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Role {
    /// Follows a leader, or knows none.
    #[default]
    Follower,
    /// Asks for votes or pre-votes.
    Candidate,
    /// Leads the log.
    Leader,
}
