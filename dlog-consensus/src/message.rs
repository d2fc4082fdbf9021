//! The messages between the replicas of one log. The raft crate's own types never leave this crate.
//!
//! All kinds share one struct: a field that a kind doesn't use is zero. [`PeerMessage::validate`]
//! checks everything that doesn't depend on the receiver. `replica/guard.rs` checks a message
//! against the receiver's log before the raft crate sees it.

use crate::error::Refusal;
use bytes::Bytes;
use dlog_core::batch::BatchHeader;
use dlog_core::compaction::entry::is_chunk;
use dlog_core::{Frame, FrameKind, LogId, LogIndex, ReplicaId, SpaceLevel, Term, limits};
use raft_proto::eraftpb::{Entry, EntryType, Message, MessageType};

/// The highest valid term or index. No honest replica reaches it, and arithmetic below it can't
/// overflow.
pub const NUMBER_MAX: u64 = 1 << 60;
/// The most entries in one message. It bounds the work of checking a message.
pub const ENTRIES_PER_MESSAGE_MAX: usize = 16 * 1024;
/// The most bytes of a message's context.
pub const CONTEXT_BYTES_MAX: usize = 64;

/// The kind of a message. The numbers are those of `RaftMessageKind` in `peer.proto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum MessageKind {
    /// Entries, or a probe without any.
    Append = 1,
    /// The follower's last durable index, or where the logs differ.
    AppendResponse = 2,
    /// A candidate asks for a vote.
    RequestVote = 3,
    /// The answer to [`MessageKind::RequestVote`].
    RequestVoteResponse = 4,
    /// A replica asks whether it would get a vote, before it begins a new term.
    RequestPreVote = 5,
    /// The answer to [`MessageKind::RequestPreVote`].
    RequestPreVoteResponse = 6,
    /// The leader's heartbeat, with the commit index as far as the follower has the log.
    Heartbeat = 7,
    /// The follower's answer to a heartbeat.
    HeartbeatResponse = 8,
    /// The leader hands leadership over: the receiver campaigns at once.
    TimeoutNow = 9,
    /// A follower asks where the log ends.
    ReadIndex = 10,
    /// The leader's answer to [`MessageKind::ReadIndex`].
    ReadIndexResponse = 11,
    /// The point from which the follower continues, because the leader has dropped older entries.
    Snapshot = 12,
    /// How many bytes of a snapshot's state have arrived (group 0). With `reject`: the state can't
    /// be installed.
    SnapshotResponse = 13,
    /// Asks for the entries after `index`, up to `commit`, which the sender's disk has lost.
    RepairRequest = 14,
    /// The first of the requested entries. With `reject`: the sender doesn't have them either.
    RepairResponse = 15,
}

impl MessageKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [MessageKind; 15] = [
        MessageKind::Append,
        MessageKind::AppendResponse,
        MessageKind::RequestVote,
        MessageKind::RequestVoteResponse,
        MessageKind::RequestPreVote,
        MessageKind::RequestPreVoteResponse,
        MessageKind::Heartbeat,
        MessageKind::HeartbeatResponse,
        MessageKind::TimeoutNow,
        MessageKind::ReadIndex,
        MessageKind::ReadIndexResponse,
        MessageKind::Snapshot,
        MessageKind::SnapshotResponse,
        MessageKind::RepairRequest,
        MessageKind::RepairResponse,
    ];

    /// The number on the wire.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The kind with this number, if there is one.
    pub fn from_number(number: u8) -> Option<MessageKind> {
        MessageKind::ALL.into_iter().find(|kind| kind.number() == number)
    }

    /// Whether the message answers another one. Answers are accepted only from members.
    pub const fn is_response(self) -> bool {
        matches!(
            self,
            MessageKind::AppendResponse
                | MessageKind::RequestVoteResponse
                | MessageKind::RequestPreVoteResponse
                | MessageKind::HeartbeatResponse
                | MessageKind::SnapshotResponse
                | MessageKind::RepairResponse
        )
    }

    fn of_raft(kind: MessageType) -> Option<MessageKind> {
        Some(match kind {
            MessageType::MsgAppend => MessageKind::Append,
            MessageType::MsgAppendResponse => MessageKind::AppendResponse,
            MessageType::MsgRequestVote => MessageKind::RequestVote,
            MessageType::MsgRequestVoteResponse => MessageKind::RequestVoteResponse,
            MessageType::MsgRequestPreVote => MessageKind::RequestPreVote,
            MessageType::MsgRequestPreVoteResponse => MessageKind::RequestPreVoteResponse,
            MessageType::MsgHeartbeat => MessageKind::Heartbeat,
            MessageType::MsgHeartbeatResponse => MessageKind::HeartbeatResponse,
            MessageType::MsgTimeoutNow => MessageKind::TimeoutNow,
            MessageType::MsgReadIndex => MessageKind::ReadIndex,
            MessageType::MsgReadIndexResp => MessageKind::ReadIndexResponse,
            MessageType::MsgSnapshot => MessageKind::Snapshot,
            _ => return None,
        })
    }

    const fn to_raft(self) -> MessageType {
        match self {
            MessageKind::Append => MessageType::MsgAppend,
            MessageKind::AppendResponse => MessageType::MsgAppendResponse,
            MessageKind::RequestVote => MessageType::MsgRequestVote,
            MessageKind::RequestVoteResponse => MessageType::MsgRequestVoteResponse,
            MessageKind::RequestPreVote => MessageType::MsgRequestPreVote,
            MessageKind::RequestPreVoteResponse => MessageType::MsgRequestPreVoteResponse,
            MessageKind::Heartbeat => MessageType::MsgHeartbeat,
            MessageKind::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
            MessageKind::TimeoutNow => MessageType::MsgTimeoutNow,
            MessageKind::ReadIndex => MessageType::MsgReadIndex,
            MessageKind::ReadIndexResponse => MessageType::MsgReadIndexResp,
            MessageKind::Snapshot => MessageType::MsgSnapshot,
            // The raft crate never gets these: `replica/state_sending.rs` and
            // `replica/repairing.rs` handle them.
            MessageKind::SnapshotResponse
            | MessageKind::RepairRequest
            | MessageKind::RepairResponse => MessageType::MsgSnapStatus,
        }
    }
}

/// One message between two replicas of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerMessage {
    /// The log of both replicas.
    pub log: LogId,
    /// The sender. The shell has checked that this replica belongs to the authenticated peer node.
    pub from: ReplicaId,
    /// The receiver.
    pub to: ReplicaId,
    /// The message's kind.
    pub kind: MessageKind,
    /// The sender's term; 0 only for [`MessageKind::ReadIndex`].
    pub term: Term,
    /// The term of the entry at `index`.
    pub log_term: Term,
    /// Append: the index before the first entry. Responses: the last index that matches, or the
    /// rejected one, or the snapshot's index. Votes: the sender's last index.
    pub index: LogIndex,
    /// The sender's commit index. In [`MessageKind::Heartbeat`], at most the last index that the
    /// receiver is known to have. In [`MessageKind::RepairRequest`], the last requested index.
    pub commit: LogIndex,
    /// The term of the entry at `commit` (votes only).
    pub commit_term: Term,
    /// The entries, contiguous from `index + 1`.
    pub entries: Vec<WireEntry>,
    /// The response is a rejection. In [`MessageKind::HeartbeatResponse`]: the sender's disk is
    /// full.
    pub reject: bool,
    /// In a rejection, the index that the follower suggests to try next. In
    /// [`MessageKind::SnapshotResponse`], the bytes of the state that have arrived. In
    /// [`MessageKind::HeartbeatResponse`], 1 if the disk is so full that it takes no records even
    /// from a leader.
    pub reject_hint: LogIndex,
    /// A campaign's name, or a read's number.
    pub context: MessageContext,
    /// The sender's priority in an election (votes only).
    pub priority: i32,
    /// Only with [`MessageKind::Snapshot`]. It is boxed to keep the struct small, because other
    /// messages are frequent and are moved many times.
    pub snapshot: Option<Box<WireSnapshot>>,
}

// A message is moved some twenty times on its way. Above 128 bytes, each move is a call of
// `memcpy`.
const _: () = assert!(size_of::<PeerMessage>() <= 120);

/// The bytes of [`PeerMessage::context`]. Few messages have any, so they are kept apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageContext(Option<Box<Bytes>>);

impl From<Bytes> for MessageContext {
    fn from(bytes: Bytes) -> MessageContext {
        MessageContext((!bytes.is_empty()).then(|| Box::new(bytes)))
    }
}

impl From<MessageContext> for Bytes {
    fn from(context: MessageContext) -> Bytes {
        context.0.map(|bytes| *bytes).unwrap_or_default()
    }
}

impl std::ops::Deref for MessageContext {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_deref().map_or(&[], |bytes| bytes)
    }
}

/// A snapshot on the wire: the point at which the log continues, and the state as of that point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireSnapshot {
    /// The index before the first entry that follows.
    pub index: LogIndex,
    pub term: Term,
    /// The encoded membership.
    pub membership: Bytes,
    /// The rest of the snapshot, in this crate's own encoding.
    pub data: Bytes,
}

impl WireSnapshot {
    /// The size of the content in bytes.
    pub fn bytes(&self) -> usize {
        self.membership.len() + self.data.len()
    }
}

/// An entry on the wire: a frame without what the receiver computes itself (offset, record count,
/// CRCs).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireEntry {
    /// The entry's term.
    pub term: Term,
    pub index: LogIndex,
    /// The kind of the payload.
    pub kind: FrameKind,
    /// The payload. It shares the batch's buffer.
    pub payload: Bytes,
}

impl WireEntry {
    /// Whether it holds new or compacted records. They must not use a disk's reserve; a marker may.
    pub(crate) fn has_records(&self) -> bool {
        match self.kind {
            FrameKind::Records => !BatchHeader::has_control_flag(&self.payload),
            FrameKind::Compaction => is_chunk(&self.payload),
            _ => false,
        }
    }
}

impl PeerMessage {
    /// Checks everything that doesn't depend on the receiver: bounds, contiguity, and which fields
    /// the kind uses.
    ///
    /// # Errors
    /// [`Refusal`] names the field.
    pub fn validate(&self) -> Result<(), Refusal> {
        if self.from.node().0 == 0 || self.from == self.to {
            return Err(Refusal::Sender(self.from));
        }
        if self.snapshot.is_some() != (self.kind == MessageKind::Snapshot) {
            return Err(Refusal::Field("snapshot"));
        }
        if self.snapshot.as_ref().is_some_and(|snapshot| snapshot.term > self.term) {
            return Err(Refusal::Field("snapshot"));
        }
        let numbers = [
            ("term", self.term.0),
            ("log_term", self.log_term.0),
            ("index", self.index.0),
            ("commit", self.commit.0),
            ("commit_term", self.commit_term.0),
            ("reject_hint", self.reject_hint.0),
        ];
        if let Some((field, _)) = numbers.into_iter().find(|(_, number)| *number > NUMBER_MAX) {
            return Err(Refusal::Field(field));
        }
        // The raft crate takes a message of term 0 for a local one and trusts it.
        if (self.term.0 == 0) != (self.kind == MessageKind::ReadIndex) {
            return Err(Refusal::Field("term"));
        }
        // A replica of term 0 that rejects a vote for its priority would answer with term 0, on
        // which the raft crate panics.
        if self.priority < 0 {
            return Err(Refusal::Field("priority"));
        }
        if self.context.len() > CONTEXT_BYTES_MAX {
            return Err(Refusal::Field("context"));
        }
        let is_read = matches!(self.kind, MessageKind::ReadIndex | MessageKind::ReadIndexResponse);
        if is_read && self.context.is_empty() {
            return Err(Refusal::Field("context"));
        }
        let has_entries = matches!(self.kind, MessageKind::Append | MessageKind::RepairResponse);
        if !has_entries && !self.entries.is_empty() {
            return Err(Refusal::Field("entries"));
        }
        match self.kind {
            MessageKind::Append => self.validate_append(),
            MessageKind::RepairResponse => self.validate_entries(),
            _ => Ok(()),
        }
    }

    fn validate_append(&self) -> Result<(), Refusal> {
        // At an index beyond its log the raft crate takes term 0 for a match, and panics on the
        // gap.
        if (self.index.0 == 0) != (self.log_term.0 == 0) {
            return Err(Refusal::Field("log_term"));
        }
        if self.log_term > self.term {
            return Err(Refusal::Field("log_term"));
        }
        self.validate_entries()
    }

    fn validate_entries(&self) -> Result<(), Refusal> {
        if self.entries.len() > ENTRIES_PER_MESSAGE_MAX {
            return Err(Refusal::Field("entries"));
        }
        let bytes: usize = self.entries.iter().map(|entry| entry.payload.len()).sum();
        if bytes > limits::APPEND_BYTES_MAX + limits::FRAME_PAYLOAD_BYTES_MAX {
            return Err(Refusal::Field("entries"));
        }
        let mut before = (self.index, self.log_term);
        for entry in &self.entries {
            let fits =
                entry.index == before.0.next() && entry.term >= before.1 && entry.term <= self.term;
            if !fits || entry.term.0 == 0 {
                return Err(Refusal::Sequence(entry.index));
            }
            if entry.payload.len() > limits::FRAME_PAYLOAD_BYTES_MAX {
                return Err(Refusal::Entry {
                    index: entry.index,
                    reason: "payload too large".to_owned(),
                });
            }
            before = (entry.index, entry.term);
        }
        Ok(())
    }

    /// Creates a message with sender, receiver, term and index. All other fields are empty.
    pub fn blank(
        kind: MessageKind,
        (log, from, to): (LogId, ReplicaId, ReplicaId),
        term: Term,
        index: LogIndex,
    ) -> PeerMessage {
        PeerMessage {
            log,
            from,
            to,
            kind,
            term,
            log_term: Term::ZERO,
            index,
            commit: LogIndex::ZERO,
            commit_term: Term::ZERO,
            entries: Vec::new(),
            reject: false,
            reject_hint: LogIndex::ZERO,
            context: MessageContext::default(),
            priority: 0,
            snapshot: None,
        }
    }

    /// Adds the free space of the sender's disk to an answer to a heartbeat.
    pub(crate) fn set_space(&mut self, level: SpaceLevel) {
        self.reject = level > SpaceLevel::Ample;
        self.reject_hint = LogIndex(u64::from(level == SpaceLevel::Exhausted));
    }

    /// Removes and returns the free space in an answer to a heartbeat, so that the raft crate
    /// doesn't see it.
    pub(crate) fn take_space(&mut self) -> SpaceLevel {
        match (std::mem::take(&mut self.reject), std::mem::take(&mut self.reject_hint)) {
            (false, _) => SpaceLevel::Ample,
            (true, LogIndex::ZERO) => SpaceLevel::Full,
            (true, _) => SpaceLevel::Exhausted,
        }
    }

    /// Says in an answer to an append that the sender has no readers. Only votes have a priority.
    pub(crate) fn set_unread(&mut self) {
        self.priority = 1;
    }

    /// Removes and returns what [`PeerMessage::set_unread`] has said.
    pub(crate) fn take_unread(&mut self) -> bool {
        std::mem::take(&mut self.priority) == 1
    }

    /// Converts the message for the raft crate. Of a snapshot only index and term are kept.
    pub(crate) fn into_raft(self) -> Message {
        let mut message = Message::default();
        message.set_msg_type(self.kind.to_raft());
        message.from = self.from.0;
        message.to = self.to.0;
        message.term = self.term.0;
        message.log_term = self.log_term.0;
        message.index = self.index.0;
        message.commit = self.commit.0;
        message.commit_term = self.commit_term.0;
        message.reject = self.reject;
        message.reject_hint = self.reject_hint.0;
        message.priority = self.priority.into();
        if matches!(self.kind, MessageKind::ReadIndex | MessageKind::ReadIndexResponse) {
            // The crate indexes entries[0] unchecked.
            message
                .set_entries(vec![Entry { data: self.context.into(), ..Entry::default() }].into());
        } else {
            message.context = self.context.into();
            let entries: Vec<Entry> = self.entries.into_iter().map(WireEntry::into_raft).collect();
            message.set_entries(entries.into());
        }
        if let Some(snapshot) = self.snapshot {
            let metadata = message.mut_snapshot().mut_metadata();
            (metadata.index, metadata.term) = (snapshot.index.0, snapshot.term.0);
        }
        message
    }

    /// Converts a message of the raft crate. The caller adds a snapshot's content. `None` for
    /// messages that dlog never sends (forwarded proposals).
    pub(crate) fn from_raft(log: LogId, mut message: Message) -> Option<PeerMessage> {
        let kind = MessageKind::of_raft(message.get_msg_type())?;
        let mut raft_entries: Vec<Entry> = message.take_entries().into();
        let is_read = matches!(kind, MessageKind::ReadIndex | MessageKind::ReadIndexResponse);
        let context = if is_read {
            std::mem::take(&mut raft_entries.first_mut()?.data)
        } else {
            std::mem::take(&mut message.context)
        };
        let entries = if is_read {
            Vec::new()
        } else {
            raft_entries.into_iter().map(WireEntry::from_raft).collect()
        };
        Some(PeerMessage {
            log,
            from: ReplicaId(message.from),
            to: ReplicaId(message.to),
            kind,
            term: Term(message.term),
            log_term: Term(message.log_term),
            index: LogIndex(message.index),
            commit: LogIndex(message.commit),
            commit_term: Term(message.commit_term),
            entries,
            reject: message.reject,
            reject_hint: LogIndex(message.reject_hint),
            context: context.into(),
            priority: i32::try_from(message.priority)
                .expect("no replica has a priority of its own"),
            snapshot: None,
        })
    }
}

impl WireEntry {
    pub(crate) fn into_raft(self) -> Entry {
        raft_entry(self.kind, self.term, self.index, self.payload)
    }

    /// Converts a frame. The entry shares its payload.
    pub(crate) fn of_frame(frame: &Frame) -> WireEntry {
        WireEntry {
            term: frame.term,
            index: frame.index,
            kind: frame.kind,
            payload: frame.payload.clone(),
        }
    }

    fn from_raft(entry: Entry) -> WireEntry {
        let term = Term(entry.term);
        let index = LogIndex(entry.index);
        WireEntry { term, index, kind: kind_of(&entry), payload: entry.data }
    }
}

/// Encodes the kind as one byte for the entry's context. The raft crate copies the context with the
/// entry.
pub(crate) fn kind_context(kind: FrameKind) -> Bytes {
    Bytes::from_static(match kind {
        FrameKind::Records => &[FrameKind::Records as u8],
        FrameKind::NoOp => &[FrameKind::NoOp as u8],
        FrameKind::Configuration => &[FrameKind::Configuration as u8],
        FrameKind::Command => &[FrameKind::Command as u8],
        FrameKind::LogStart => &[FrameKind::LogStart as u8],
        FrameKind::ProducerExpiry => &[FrameKind::ProducerExpiry as u8],
        FrameKind::Compaction => &[FrameKind::Compaction as u8],
        FrameKind::Tier => &[FrameKind::Tier as u8],
        FrameKind::Transaction => &[FrameKind::Transaction as u8],
        FrameKind::Bound => &[FrameKind::Bound as u8],
    })
}

/// The kind of an entry that the raft crate holds. An entry without a context is a no-op, which the
/// crate made itself.
pub(crate) fn kind_of(entry: &Entry) -> FrameKind {
    entry
        .context
        .first()
        .and_then(|number| FrameKind::from_number(*number))
        .unwrap_or(FrameKind::NoOp)
}

/// Creates an entry for the raft crate.
pub(crate) fn raft_entry(kind: FrameKind, term: Term, index: LogIndex, payload: Bytes) -> Entry {
    let mut entry = Entry { term: term.0, index: index.0, data: payload, ..Entry::default() };
    if kind == FrameKind::Configuration {
        entry.set_entry_type(EntryType::EntryConfChangeV2);
    }
    if kind != FrameKind::NoOp {
        entry.context = kind_context(kind);
    }
    entry
}

/// Converts a frame for the raft crate. The entry shares its payload.
pub(crate) fn entry_of_frame(frame: &Frame) -> Entry {
    raft_entry(frame.kind, frame.term, frame.index, frame.payload.clone())
}
