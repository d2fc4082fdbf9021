//! The requests to a coordinator, and its answers.

use crate::consumer_group::{Assignment, Beat, MemberState, Subscription};
use crate::error::GroupError;
use crate::queue;
use crate::transactions::{self, TransactionError};
use bytes::Bytes;
use dlog_core::transaction::{CheckId, InTransaction, Marker, ProducerEpoch};
use dlog_core::{LogIndex, MonotonicTime, Offset, PartitionIndex, TopicId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The protocol type of Kafka's consumers, and of groups of the new protocol.
pub const CONSUMER: &str = "consumer";
/// The most bytes of a group's name.
pub const NAME_BYTES_MAX: usize = 1024;
/// The most bytes of metadata that a client may store with a committed offset.
pub const METADATA_BYTES_MAX: usize = 4096;
/// The shortest session timeout. With a shorter one, a member would be removed when it is busy for
/// a moment.
pub const SESSION_MIN: Duration = Duration::from_secs(1);
/// The longest session timeout. A rebalance may have to wait that long for a member that has died.
pub const SESSION_MAX: Duration = Duration::from_secs(30 * 60);

/// A request to a coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A client joins the group, or joins again in a rebalance.
    Join(Join),
    /// A member asks for its assignment. The leader sends those of all members with it.
    Sync(Sync),
    /// A member extends its session.
    Heartbeat(Membership),
    /// Follows a [`Request::Heartbeat`] that got [`Answer::Outdated`].
    Rights(Rights),
    /// A member of a group of the new protocol joins, asks for its partitions, or leaves.
    Beat(Box<Beat>),
    /// Removes members from the group.
    Leave { group: String, members: Vec<Leaver> },
    /// Commits offsets.
    Commit(Commit),
    /// Reads committed offsets.
    Offsets {
        group: String,
        /// `None` means all partitions.
        partitions: Option<Vec<Partition>>,
    },
    /// Like [`Request::Offsets`], and also finds the partitions that have an offset in a
    /// transaction which hasn't ended.
    StableOffsets { group: String, partitions: Option<Vec<Partition>> },
    /// Offsets that become committed offsets if their transaction commits.
    Stage {
        commit: Commit,
        transaction: InTransaction,
        producer: ProducerEpoch,
        /// When the connection of a request of Kafka's old protocol was accepted.
        connected: Option<MonotonicTime>,
    },
    /// The answer to a [`crate::message::Message::Check`]. It gets no answer itself.
    Checked { id: CheckId, result: Result<u64, TransactionError> },
    /// Ends a transaction in a group.
    Marker { group: String, marker: Marker },
    /// A request about a transactional id.
    Transaction(transactions::Request),
    /// A request about a queue.
    Queue(Box<queue::Request>),
    /// Lists the groups of this coordinator.
    List,
    /// Describes a group and its members.
    Describe { group: String },
    /// Deletes a group without members, and its committed offsets.
    Delete {
        group: String,
        /// Whether a queue's settings stay with its name, as in Kafka. This needs level 7.
        keeps_settings: bool,
    },
    /// Deletes committed offsets.
    DeleteOffsets {
        group: String,
        partitions: Vec<Partition>,
        /// The names of their topics. The request is refused if a member reads one of them.
        topics: Vec<String>,
    },
    /// Deletes the committed offsets of those topics that no member reads, as Kafka does.
    DeleteUnusedOffsets {
        group: String,
        /// The name of each topic, and its partitions.
        topics: Vec<(String, Vec<Partition>)>,
    },
}

/// A partition by its topic's id.
pub type Partition = (TopicId, PartitionIndex);

/// A member that joins.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub group: String,
    /// The member's id; empty if it has none yet.
    pub member: String,
    /// The instance id, which the client keeps when it restarts.
    pub instance: Option<String>,
    /// The client id, a name that the client chooses.
    pub client: String,
    /// The client's address.
    pub host: String,
    /// The session timeout: how long it may send nothing before it is removed.
    pub session: Duration,
    /// The rebalance timeout: how long the others wait for it to join again.
    pub rebalance: Duration,
    /// The protocol type, such as `consumer`. All members of a group have the same.
    pub kind: String,
    /// The protocols by which it can assign partitions, best first, each with its metadata.
    pub protocols: Vec<(String, Bytes)>,
    /// Whether a new member first gets an id and has to join again with it. Older clients don't
    /// support that, and would retry for ever.
    pub names_id_first: bool,
    /// A unique id for a new member. The caller draws it at random, since this crate is
    /// deterministic.
    pub fresh_id: String,
    /// The topics of its subscription that it may not read. They count only in a group of the new
    /// protocol.
    pub forbidden: BTreeSet<String>,
}

/// What a classic member of a group of the new protocol may not read.
#[derive(Clone, Debug, PartialEq)]
pub struct Rights {
    pub group: String,
    pub member: String,
    pub forbidden: BTreeSet<String>,
    /// The index of the catalogue that says so.
    pub as_of: LogIndex,
}

/// The member that sends a request, and its generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub group: String,
    /// -1 for a client outside the group.
    pub generation: i32,
    /// The member's id.
    pub member: String,
    /// Its instance id.
    pub instance: Option<String>,
}

impl Membership {
    /// Older clients name no member when they add offsets to a transaction.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.generation < 0 && self.member.is_empty() && self.instance.is_none()
    }
}

/// A member's request for its assignment.
#[derive(Clone, Debug, PartialEq)]
pub struct Sync {
    pub from: Membership,
    /// The protocol type and name that the member expects, if it says so.
    pub protocol: (Option<String>, Option<String>),
    /// The assignments by member id. Only the leader sends them.
    pub assignments: Vec<(String, Bytes)>,
}

/// A member to remove, by its id or by its instance id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaver {
    /// Its id. It may be empty if the instance id identifies it.
    pub member: String,
    /// Its instance id.
    pub instance: Option<String>,
}

/// Offsets to commit.
#[derive(Clone, Debug, PartialEq)]
pub struct Commit {
    /// The sender. A client outside the group has no generation and no member id. Only a group
    /// without members accepts its commits.
    pub from: Membership,
    pub positions: Vec<(Partition, CommittedOffset)>,
}

impl Request {
    /// Whether it makes its group, if there is none of that name.
    pub fn may_make_group(&self) -> bool {
        match self {
            Request::Join(join) => join.member.is_empty(),
            Request::Beat(beat) => beat.epoch == crate::consumer_group::JOINS,
            Request::Commit(commit) | Request::Stage { commit, .. } => commit.from.generation < 0,
            Request::Queue(request) => matches!(**request, crate::queue::Request::Configure(_)),
            _ => false,
        }
    }
}

/// A group's committed offset in a partition: how far it has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the record before it; -1 if the client didn't send it.
    pub epoch: i32,
    pub metadata: String,
    /// When it was committed, in milliseconds since the Unix epoch. The coordinator sets it.
    pub at_ms: i64,
    /// How long its client wants it kept, in place of the cluster's setting.
    pub retention_ms: Option<u64>,
    /// Since when the group's members have been seen to read only other topics. The coordinator
    /// sets it.
    pub left_ms: Option<i64>,
}

impl CommittedOffset {
    /// How long it is kept under the cluster's retention. `None` is for ever.
    pub fn kept_ms(&self, of_cluster: Option<Duration>) -> Option<u64> {
        self.retention_ms.or_else(|| of_cluster.map(|time| time.as_millis() as u64))
    }

    /// When it expires, if its group stays as it is. `empty_since_ms` is `None` for a group with
    /// members.
    pub fn expires_ms(
        &self,
        empty_since_ms: Option<i64>,
        retention: Option<Duration>,
    ) -> Option<i64> {
        // Clients outside the group can commit while it is empty.
        let since = empty_since_ms.or(self.left_ms)?.max(self.at_ms);
        Some(since.saturating_add_unsigned(self.kept_ms(retention)?))
    }

    /// The next offset to read. `None` for a negative one, which Kafka's clients commit to reset a
    /// partition: it counts as not committed.
    pub fn next_offset(&self) -> Option<Offset> {
        u64::try_from(self.offset).ok().map(Offset)
    }
}

/// The result of a coordinator's step.
pub type Outcome<C> = crate::machine::Outcome<C, Result<Answer, GroupError>>;

/// A coordinator's answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To [`Request::Join`].
    Joined(Joined),
    /// To [`Request::Sync`].
    Assigned {
        /// The protocol type.
        kind: String,
        protocol: String,
        /// The member's assignment, in the protocol's own format.
        assignment: Bytes,
    },
    /// To [`Request::Beat`]. A member that leaves gets [`Answer::Done`].
    Shared(Assignment),
    /// To a [`Request::Beat`] that has to be sent again with this subscription, newly looked up.
    Outdated(Subscription),
    /// To [`Request::Heartbeat`], [`Request::Delete`], [`Request::DeleteOffsets`] and
    /// [`Request::Marker`].
    Done,
    /// To [`Request::Leave`]: a result for each member.
    Left(Vec<Result<(), GroupError>>),
    /// To [`Request::Commit`] and [`Request::Stage`]: a result for each offset.
    Committed(Vec<Result<(), GroupError>>),
    /// To [`Request::DeleteUnusedOffsets`]: a result for each topic.
    Deleted(Vec<Result<(), GroupError>>),
    /// To [`Request::Offsets`]. Partitions without a committed offset are left out.
    Offsets(Vec<(Partition, CommittedOffset)>),
    /// To [`Request::StableOffsets`]. Unstable partitions are left out of `offsets`.
    StableOffsets { offsets: Vec<(Partition, CommittedOffset)>, unstable: Vec<Partition> },
    /// To [`Request::Transaction`].
    Transaction(transactions::Answer),
    /// To [`Request::Queue`].
    Queue(Box<queue::Answer>),
    /// To [`Request::List`].
    Groups(Vec<Listed>),
    /// To [`Request::Describe`].
    Described(Described),
}

/// The answer to a member that has joined.
#[derive(Clone, Debug, PartialEq)]
pub struct Joined {
    /// The member's id.
    pub member: String,
    pub generation: i32,
    /// The protocol type.
    pub kind: String,
    /// The chosen protocol, by which the leader assigns partitions.
    pub protocol: String,
    /// The leader's member id.
    pub leader: String,
    /// Whether the leader keeps the current assignment instead of making a new one.
    pub skips_assignment: bool,
    /// All members if this member is the leader, otherwise none.
    pub members: Vec<JoinedMember>,
}

/// A member, as described to the group's leader.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinedMember {
    /// Its id.
    pub member: String,
    /// Its instance id.
    pub instance: Option<String>,
    /// Its metadata for the chosen protocol.
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub group: String,
    /// Its protocol type; empty if the group has only stored committed offsets.
    pub kind: String,
    pub phase: PhaseName,
    pub members: usize,
    pub has_new_protocol: bool,
    pub is_queue: bool,
}

/// The phase of a group, which Kafka calls its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PhaseName {
    /// It has no members.
    Empty,
    /// Members join, in a new group or a rebalance. In a group of the new protocol, partitions
    /// move.
    Preparing,
    /// The leader assigns the partitions.
    Completing,
    /// All members have their assignments.
    Stable,
}

impl PhaseName {
    /// The name that Kafka's protocol uses.
    pub const fn name(self) -> &'static str {
        match self {
            PhaseName::Empty => "Empty",
            PhaseName::Preparing => "PreparingRebalance",
            PhaseName::Completing => "CompletingRebalance",
            PhaseName::Stable => "Stable",
        }
    }
}

/// A group and its members.
#[derive(Clone, Debug, PartialEq)]
pub struct Described {
    pub phase: PhaseName,
    pub generation: i32,
    /// The protocol type.
    pub kind: String,
    /// The chosen protocol; empty while there is none.
    pub protocol: String,
    pub members: Vec<DescribedMember>,
    /// The names of its topics, if it is a queue.
    pub queue_topics: Option<std::collections::BTreeSet<String>>,
}

impl Described {
    pub fn has_new_protocol(&self) -> bool {
        self.queue_topics.is_none()
            && self.members.iter().any(|member| member.new_protocol.is_some())
    }

    /// The names of the topics that its members subscribe to, and those of a queue.
    pub fn topics(&self) -> std::collections::BTreeSet<String> {
        let of_member = |member: &DescribedMember| match &member.new_protocol {
            None if [CONSUMER, crate::group::SOLE_READER].contains(&self.kind.as_str()) => {
                crate::consumer_format::topics(&member.metadata).unwrap_or_default()
            }
            _ => Vec::new(),
        };
        let states = self.members.iter().filter_map(|member| member.new_protocol.as_ref());
        let mut topics = crate::consumer_group::topics_of(states.map(|it| &it.subscription));
        topics.extend(self.members.iter().flat_map(of_member));
        topics.extend(self.queue_topics.iter().flatten().cloned());
        topics
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    /// Its id.
    pub member: String,
    /// Its instance id.
    pub instance: Option<String>,
    /// The client id, a name that the client chooses.
    pub client: String,
    /// The client's address.
    pub host: String,
    /// Its metadata for the chosen protocol.
    pub metadata: Bytes,
    /// Its assignment, in the protocol's own format.
    pub assignment: Bytes,
    /// In a group of the new protocol, this takes the place of `metadata` and `assignment`.
    pub new_protocol: Option<MemberState>,
}
