//! Clients of consumer groups: of each group one commits offsets, and one fetches them.

use crate::checkers::committed_offsets::At;
use dlog_core::{LogId, PartitionIndex, TopicId, limits};
use dlog_groups::coordinator::outside;
use dlog_groups::request::{Commit, CommittedOffset, Partition, Request};
use std::collections::BTreeMap;

/// Partitions in which a group commits offsets. They are committed together, in as many entries as
/// that takes.
const PARTITIONS: u32 = 3;
/// The most bytes of an offset's metadata: enough for logs to be shortened.
const METADATA_BYTES_MAX: usize = 300;

/// A question that isn't answered.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    /// When it was first asked, in nanoseconds.
    pub since: u64,
    /// The offset that it commits, or the least that its last fetch may return.
    pub at: At,
}

/// A client of one group: it commits, or it reads.
#[derive(Debug)]
pub struct GroupClient {
    /// The group.
    pub group: String,
    /// The log of its coordinator.
    pub log: LogId,
    /// Whether it is the one that commits.
    pub commits: bool,
    /// The node that it takes for the coordinator.
    pub node: usize,
    /// What it waits for.
    pub question: Option<Question>,
    /// Attempts so far. Only the answer to the last one ends the question.
    pub attempts: u64,
    /// For each fetch without an answer, by its attempt: the least offset that it may return.
    pub fetches: BTreeMap<u64, At>,
    /// The last offset that it committed, or tried to.
    last: At,
}

impl GroupClient {
    /// A client of the group with this number.
    pub fn new(number: u32, commits: bool) -> GroupClient {
        let group = format!("group-{number}");
        let log = LogId(
            LogId::FIRST_STATE.0
                + u64::from(dlog_groups::coordinator_of(&group) % limits::COORDINATORS),
        );
        GroupClient {
            group,
            log,
            commits,
            node: 0,
            question: None,
            attempts: 0,
            fetches: BTreeMap::new(),
            last: -1,
        }
    }

    /// The next offset to commit.
    pub fn next_offset(&mut self) -> At {
        self.last += 1;
        self.last
    }

    /// What it says to the coordinator.
    pub fn request(&self, random: &mut fastrand::Rng, at: At) -> Request {
        let group = self.group.clone();
        if !self.commits {
            return Request::Offsets { group, partitions: None };
        }
        let mut offset = |index| {
            let metadata = "m".repeat(random.usize(0..=METADATA_BYTES_MAX));
            (
                partition(index),
                CommittedOffset { offset: at, epoch: -1, metadata, ..Default::default() },
            )
        };
        let positions = (0..PARTITIONS).map(&mut offset).collect();
        Request::Commit(Commit { from: outside(&group), positions })
    }
}

fn partition(index: u32) -> Partition {
    (TopicId(1), PartitionIndex(index))
}

/// The oldest of a group's committed offsets; -1 if one is missing.
pub fn oldest(offsets: &[(Partition, CommittedOffset)]) -> At {
    let of = |index| {
        offsets
            .iter()
            .find(|(known, _)| *known == partition(index))
            .map_or(-1, |found| found.1.offset)
    };
    (0..PARTITIONS).map(of).min().unwrap_or(-1)
}
