//! The heartbeat of a shared group's member, and its answer.

use crate::request::Partition;
use dlog_core::{LogIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The epoch with which a member joins. If it is known already, it loses its partitions.
pub const JOINS: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVES: i32 = -1;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Beat {
    pub group: String,
    /// An id that the member chooses.
    pub member: String,
    /// That of its last answer, [`JOINS`] or [`LEAVES`].
    pub epoch: i32,
    /// It rises from 1, so that a call that arrives late releases nothing.
    pub sequence: u64,
    pub client: String,
    pub host: String,
    /// How long it may send nothing.
    pub session: Duration,
    /// How long it may take to release partitions.
    pub rebalance: Duration,
    pub subscription: Subscription,
    /// The partitions that it still uses.
    pub owned: BTreeSet<Partition>,
}

/// What a member wants to read. A coordinator knows no catalogue, so its node looks the topics up.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Subscription {
    pub names: BTreeSet<String>,
    /// The partition counts of those that exist.
    pub topics: BTreeMap<TopicId, u32>,
    /// The index of the catalogue in which they were looked up.
    pub as_of: LogIndex,
}

/// The answer to a [`Beat`].
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub epoch: i32,
    /// All that the member may read, sorted. It must release any other partition.
    pub partitions: Vec<Partition>,
    /// Whether no partition is on its way to or from the member.
    pub is_complete: bool,
}

impl Assignment {
    /// The pause before the next heartbeat. Members learn of changes only by asking.
    pub fn interval(&self) -> Duration {
        Duration::from_millis(if self.is_complete { 500 } else { 100 })
    }
}

/// The part of a member's description that only a shared group has.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    pub names: Vec<String>,
    /// Those that it has yet to release too.
    pub owned: Vec<Partition>,
    pub target: Vec<Partition>,
}
