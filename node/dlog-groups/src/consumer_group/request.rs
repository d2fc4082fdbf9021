//! The heartbeat of a member of the new protocol, and its answer.

use super::assignor::Assignor;
use crate::request::Partition;
use dlog_core::{LogIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The epoch with which a member joins. If it is known already, it loses its partitions.
pub const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVES: i32 = -1;
/// The epoch with which a static member stops. Its partitions wait for a session.
pub const PAUSES: i32 = -2;

/// Kafka's members leave out what hasn't changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Beat {
    pub group: String,
    /// An id that the member chooses.
    pub member: String,
    /// The id that a static member keeps when it restarts.
    pub instance: Option<String>,
    /// That of its last answer, [`JOINS`], [`LEAVES`] or [`PAUSES`].
    pub epoch: i32,
    /// It rises from 1, so that a call that arrives late releases nothing. Kafka's members have
    /// none.
    pub sequence: Option<u64>,
    /// Whether its join converts a classic group. dlog's own members are refused there.
    pub converts: bool,
    pub client: String,
    pub host: String,
    pub rack: Option<String>,
    pub assignor: Option<Assignor>,
    /// How long it may send nothing.
    pub session: Duration,
    /// How long it may take to release partitions.
    pub rebalance: Option<Duration>,
    pub subscription: Option<Subscription>,
    /// The index of the node's catalogue. If the subscription is left out, and the stored one is
    /// old, the heartbeat only returns that one, so that the node can look it up again.
    pub as_of: LogIndex,
    /// The partitions that it still uses.
    pub owned: Option<BTreeSet<Partition>>,
}

/// What a member wants to read. A coordinator knows no catalogue, so its node looks the topics up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub names: BTreeSet<String>,
    /// A regular expression for further topics, or nothing.
    pub pattern: String,
    pub matches: BTreeSet<String>,
    /// The partition counts of those that exist.
    pub topics: BTreeMap<TopicId, u32>,
}

impl Subscription {
    pub fn all_names(&self) -> impl Iterator<Item = &String> {
        self.names.union(&self.matches)
    }
}

/// The answer to a [`Beat`].
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub epoch: i32,
    /// All that the member may read, sorted. It must release any other partition.
    pub partitions: Vec<Partition>,
    /// Whether no partition is on its way to or from the member.
    pub is_complete: bool,
    /// Whether the member has reported exactly these partitions, and so needn't be told again.
    pub is_known: bool,
}

/// The part of a member's description that only a group of the new protocol has.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    pub epoch: i32,
    /// Whether it speaks the classic protocol.
    pub is_classic: bool,
    pub rack: Option<String>,
    pub subscription: Arc<Subscription>,
    /// Whether it lacks new topics or partitions, because its subscription would be too large.
    pub is_outgrown: bool,
    /// Those that it has yet to release too.
    pub owned: Vec<Partition>,
    pub target: Vec<Partition>,
}
