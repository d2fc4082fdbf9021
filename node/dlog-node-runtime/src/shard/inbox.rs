//! The message queue of a shard's replicator. Its senders limit the bytes in it.
//!
//! There are two counters. *Admitted* bytes are those of producers' batches, from admission to the
//! reply. Above the limit, producers get `overloaded`. *Received* bytes are those of entries from
//! peers, from the socket until they are durable. Above the limit, the node stops reading from its
//! peers, so that their leaders slow down.

use super::repair::RepairMessage;
use super::replicas::deletions::Confirmed;
use crate::shard::heartbeats::Heartbeat;
use bytes::Bytes;
use dlog_consensus::{
    FetchId, LogStart, PeerMessage, ProducerStatus, Proposal, Reply, Span, StateImage, WriteId,
};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::transaction::{CheckId, Marker};
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogId, LogIndex, ReplicaId, Space, Term, TimestampMs, limits};
use dlog_replication::Intent;
use dlog_storage::log::retention::RetentionLimits;
use dlog_storage::{Arrival, GroupNumber, WrittenOut};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{Notify, mpsc, oneshot};

/// The result of a request to the replicator.
pub type ReplyResult = Result<Reply, ErrorDetail>;

/// A message to the replicator.
pub enum ShardMessage {
    /// See [`dlog_consensus::Input::RetriesEnded`].
    RetriesEnded(ReplicaId, LogIndex),
    /// See [`dlog_consensus::Input::ExpireProducers`].
    ExpireProducers(ReplicaId, Confirmed<LogIndex>),
    /// A follower has got its first reader.
    HasReaders { replica: ReplicaId },
    /// See [`Inbox::await_segments`].
    SegmentsAwaited,
    /// A producer's batch for a replica led here. `permit` is released with the reply.
    Propose {
        replica: ReplicaId,
        proposal: Proposal,
        permit: AdmissionPermit,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// A command for the state machine of a log. If `term` is given, the command is refused in any
    /// other term.
    Command {
        replica: ReplicaId,
        command: Bytes,
        term: Option<Term>,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// An entry of compaction, which is refused in any other term.
    Compaction {
        replica: ReplicaId,
        entry: Confirmed<Bytes>,
        term: Term,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// Moves the tiered end or the floor.
    Tier {
        replica: ReplicaId,
        entry: Box<dlog_core::tier::Entry>,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// Ends a transaction in a partition that is led here.
    Marker {
        replica: ReplicaId,
        marker: Marker,
        at: TimestampMs,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// A coordinator's answer about the transaction of held batches.
    Checked { replica: ReplicaId, check: CheckId, result: Result<u64, ErrorDetail> },
    /// Asks for the producers that a partition remembers.
    Producers { replica: ReplicaId, reply: oneshot::Sender<Vec<ProducerStatus>> },
    /// Asks for [`dlog_consensus::Replica::cut`].
    Cut {
        replica: ReplicaId,
        reply: oneshot::Sender<Option<(dlog_core::Offset, Vec<dlog_consensus::OpenTransaction>)>>,
    },
    /// Asks for the end of a log, which a leader confirms with a read index.
    ReadIndex { replica: ReplicaId, reply: oneshot::Sender<ReplyResult> },
    /// Delete the records below `to`. A leader replies once the new log start is committed.
    MoveLogStart {
        replica: ReplicaId,
        to: Confirmed<LogStart>,
        reply: oneshot::Sender<ReplyResult>,
    },
    /// Messages from replicas on other nodes. Their bytes are already counted as received.
    Peers(FromPeers),
    /// The committer has checked its disk's free space.
    Space(Space),
    /// A journal group is durable. The message has the last write of each replica in the group, and
    /// the replicas whose logs it truncates.
    Committed { group: GroupNumber, writes: Vec<(ReplicaId, WriteId)>, truncated: Vec<ReplicaId> },
    /// Newly written frames are in their segments. `as_of` is the last journal group that the
    /// flusher has handled.
    Written { as_of: GroupNumber, written: Vec<WrittenOut> },
    /// Segments below the log start were deleted. The message has, for each replica, the position
    /// before its first remaining frame.
    LocalStarts(Vec<(ReplicaId, LogPoint)>),
    /// Old frames that a slow follower needs.
    EntriesRead { replica: ReplicaId, fetch: FetchId, frames: Result<Vec<Frame>, String> },
    /// The bytes of a part of a log, which its replica has requested.
    Measured { replica: ReplicaId, span: Span, result: Result<u64, String> },
    /// The state machine of a log has applied all entries up to this index.
    Applied { replica: ReplicaId, index: LogIndex },
    /// The state of a log's state machine, which a replica has requested.
    StateTaken { replica: ReplicaId, index: LogIndex, state: StateImage },
    /// The result of installing the state of a snapshot.
    StateInstalled { replica: ReplicaId, index: LogIndex, result: Result<(), String> },
    /// The stream to a node has failed, so messages to it may be lost.
    Unreachable { node: dlog_core::NodeId },
    /// A replica's message to a peer didn't fit into the queue of its stream.
    Dropped { replica: ReplicaId, peer: ReplicaId },
    /// The round trips to other nodes have changed, or the nodes that should lead.
    Topology(Arc<dlog_consensus::Topology>),
    /// Small messages reach a node, but large ones don't.
    Blocked { node: dlog_core::NodeId },
    /// The process of another node has ended: it accepts no connections, and has no open stream to
    /// this node.
    Ended { node: dlog_core::NodeId },
    /// Start a replica that the catalogue assigns to this node.
    Start(NewReplica),
    /// The present settings of the replica's topic. Each replica gets them after every change, and
    /// once after the node's start.
    Settings {
        replica: ReplicaId,
        /// The size in bytes at which a segment ends.
        segment_bytes: u64,
        retention: RetentionLimits,
        /// Whether the partition refuses records when it is full.
        has_bound: bool,
    },
    /// The shard has got all settings of the catalogue at this index.
    SettingsAsOf(LogIndex),
    /// The membership that the catalogue wants for a replica's log.
    Intend { replica: ReplicaId, intent: Intent },
    /// Delete a replica permanently. The catalogue at the group 0 index `ended` says that it is out
    /// of use.
    Delete { replica: ReplicaId, ended: LogIndex },
    /// Transfer the leadership from one replica to another.
    Transfer { replica: ReplicaId, to: ReplicaId },
    /// The committer requests the present producer tables for its next checkpoint.
    TakeProducers,
    /// Transfer all leaderships to other nodes. The reply is the number of logs that are still led
    /// here.
    HandOver { reply: oneshot::Sender<usize> },
    /// Update the status of these replicas, or of all, at once. Replies when that is done.
    RefreshStatus { only: Option<Vec<ReplicaId>>, done: oneshot::Sender<()> },
    /// A message about damaged segments and their repair.
    Repair(RepairMessage),
    /// Stop after all messages that were queued before.
    Stop,
}

/// Messages from the replicas of another node that arrived together.
#[derive(Default)]
pub struct FromPeers {
    /// Heartbeats without further content.
    pub heartbeats: Vec<Heartbeat>,
    /// All other messages.
    pub messages: Vec<PeerMessage>,
    /// The original arrival times of old entries that these messages copy.
    pub arrivals: Vec<(ReplicaId, Arrival)>,
    /// The size of all of them in bytes.
    pub bytes: usize,
}

/// The catalogue's data for the start of a replica.
pub struct NewReplica {
    pub replica: ReplicaId,
    pub log: LogId,
    /// The encoded membership with which the partition was created.
    pub membership: Bytes,
    /// The group 0 index of the intent.
    pub intent: LogIndex,
    /// The term in which it begins.
    pub first_term: Term,
    /// Whether this replica must start the first election, so that the partition begins with its
    /// preferred leader.
    pub preferred: bool,
    /// The size in bytes at which a segment ends.
    pub segment_bytes: u64,
    pub retention: RetentionLimits,
    /// Whether the partition refuses records when it is full.
    pub has_bound: bool,
}

/// The admitted bytes of one produce request. Dropping it releases them.
pub struct AdmissionPermit {
    bytes: usize,
    admitted: Arc<AtomicUsize>,
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.admitted.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The bytes that were received from peers and aren't durable yet.
#[derive(Default)]
pub struct ReceivedBytes {
    bytes: AtomicUsize,
    freed: Notify,
}

impl ReceivedBytes {
    /// The present number of bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Releases bytes that are durable or were dropped.
    pub fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.freed.notify_waiters();
        }
    }
}

/// A sender to one shard's replicator. Clones share the queue and its counters.
#[derive(Clone)]
pub struct Inbox {
    sender: mpsc::UnboundedSender<ShardMessage>,
    woken: Arc<Notify>,
    admitted: Arc<AtomicUsize>,
    received: Arc<ReceivedBytes>,
    received_max: usize,
    readers: Arc<AtomicUsize>,
}

/// Until this is dropped, a shard writes new records to their segments at once.
#[derive(Debug)]
pub struct Awaiting(Arc<AtomicUsize>);

impl Drop for Awaiting {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Inbox {
    #[cfg(any(test, feature = "testing"))]
    pub fn new() -> (Inbox, mpsc::UnboundedReceiver<ShardMessage>) {
        Inbox::sized(limits::SHARD_INBOX_BYTES_MAX)
    }

    /// A new queue, with its sender and its receiver. Peers wait while `received_max` bytes aren't
    /// durable.
    pub fn sized(received_max: usize) -> (Inbox, mpsc::UnboundedReceiver<ShardMessage>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let (woken, admitted, received, readers) = Default::default();
        (Inbox { sender, woken, admitted, received, received_max, readers }, receiver)
    }

    /// Queues a message. `false` if the thread has ended.
    pub fn send(&self, message: ShardMessage) -> bool {
        let is_sent = self.sender.send(message).is_ok();
        self.woken.notify_one();
        is_sent
    }

    /// Registers a reader of segments until the returned value is dropped.
    pub fn await_segments(&self) -> Awaiting {
        if self.readers.fetch_add(1, Ordering::Relaxed) == 0 {
            self.send(ShardMessage::SegmentsAwaited);
        }
        Awaiting(Arc::clone(&self.readers))
    }

    /// Whether any reader is registered.
    pub fn is_awaited(&self) -> bool {
        self.readers.load(Ordering::Relaxed) > 0
    }

    /// Notified of each new message.
    pub fn woken(&self) -> Arc<Notify> {
        Arc::clone(&self.woken)
    }

    /// Counts `bytes` of a producer as admitted, or refuses.
    ///
    /// # Errors
    /// `overloaded` (rejected, retryable) when the shard has too much in flight.
    pub fn admit(&self, bytes: usize) -> Result<AdmissionPermit, ErrorDetail> {
        let before = self.admitted.fetch_add(bytes, Ordering::Relaxed);
        let permit = AdmissionPermit { bytes, admitted: Arc::clone(&self.admitted) };
        if before > 0 && before + bytes > limits::SHARD_INBOX_BYTES_MAX {
            return Err(ErrorDetail::new(
                ErrorCode::Overloaded,
                Stage::Admission,
                Outcome::Rejected,
                format!(
                    "{before} bytes are waiting for the disk or for other replicas; retry in a \
                     moment"
                ),
            )
            .with_retry_after_ms(20));
        }
        Ok(permit)
    }

    /// Queues messages from peers. Waits while too many received bytes aren't durable yet. `false`
    /// if the replicator has ended.
    pub async fn send_peers(&self, messages: FromPeers) -> bool {
        loop {
            let freed = self.received.freed.notified();
            if self.received.bytes.load(Ordering::Relaxed) < self.received_max {
                break;
            }
            freed.await;
        }
        self.received.bytes.fetch_add(messages.bytes, Ordering::Relaxed);
        self.send(ShardMessage::Peers(messages))
    }

    /// The counter of received bytes, for the thread that releases them.
    pub fn received(&self) -> Arc<ReceivedBytes> {
        Arc::clone(&self.received)
    }

    /// The admitted bytes of all producers.
    pub fn admitted_bytes(&self) -> usize {
        self.admitted.load(Ordering::Relaxed)
    }
}
