//! The committed offsets of groups. They are only in the state store; `coordinator/expiry.rs`
//! deletes them.

use crate::machine::StateView;
use crate::request::{CommittedOffset, Partition};
use crate::state::{
    GROUPS, GroupValue, OFFSETS, decode_offset, group_of, offset_key, offsets_prefix, partition_of,
};
use dlog_core::{Offset, PartitionIndex, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The bit in a partition's number that makes it a mark's. No partition has so high a number.
const MARK: u32 = 1 << 31;

/// The place of a partition's *mark*: the offset that a mirror has committed there last. While both
/// are equal, nobody else has moved the group. A mark is committed with its offset, and expires
/// like one.
pub fn mark_of((topic, index): Partition) -> Partition {
    (topic, PartitionIndex(index.0 | MARK))
}

pub(crate) fn is_mark((_, index): &Partition) -> bool {
    index.0 & MARK != 0
}

/// Returns the known committed offsets in these partitions, or in all; each of them once. Marks
/// come only if they are named.
pub(crate) fn read(
    state: &impl StateView,
    group: &str,
    of: Option<&[Partition]>,
) -> Vec<(Partition, CommittedOffset)> {
    match of {
        None => {
            all(state, group).into_iter().filter(|(partition, _)| !is_mark(partition)).collect()
        }
        Some(partitions) => {
            let known = |partition: &Partition| {
                Some((*partition, decode_offset(&state.get(&offset_key(group, *partition))?)?))
            };
            BTreeSet::from_iter(partitions).into_iter().filter_map(known).collect()
        }
    }
}

pub(crate) fn all(state: &impl StateView, group: &str) -> Vec<(Partition, CommittedOffset)> {
    let entries = state.scan(&offsets_prefix(group)).into_iter();
    entries.filter_map(|(key, value)| Some((partition_of(&key)?, decode_offset(&value)?))).collect()
}

/// The committed offsets of all groups, by group.
pub fn of_all_groups(state: &impl StateView) -> Vec<(String, Partition, CommittedOffset)> {
    let known = |(key, value): &(bytes::Bytes, bytes::Bytes)| {
        Some((
            group_of(key)?.to_owned(),
            partition_of(key).filter(|partition| !is_mark(partition))?,
            decode_offset(value)?,
        ))
    };
    state.scan(OFFSETS).iter().filter_map(known).collect()
}

/// What the lag needs of a coordinator's state, in a few bytes for each offset.
#[derive(Debug, Default)]
pub struct Summary {
    pub topics: Vec<Arc<TopicOffsets>>,
    /// When each group's last member left. That says nothing of a group that has members now.
    pub empty_since_ms: BTreeMap<String, i64>,
}

/// A group's committed offsets in one topic.
#[derive(Debug, Default)]
pub struct TopicOffsets {
    pub group: String,
    pub topic: TopicId,
    /// By partition, without those that were reset.
    pub offsets: Vec<(PartitionIndex, Offset)>,
    /// The time of the newest commit.
    pub committed_ms: i64,
    /// Of the offsets with the same retention, the one that expires first.
    pub oldest: Vec<CommittedOffset>,
}

impl TopicOffsets {
    pub fn get(&self, partition: PartitionIndex) -> Option<Offset> {
        let at = self.offsets.binary_search_by_key(&partition, |(index, _)| *index).ok()?;
        Some(self.offsets[at].1)
    }

    /// Partitions must come in order.
    pub fn add(&mut self, partition: PartitionIndex, offset: &CommittedOffset) {
        self.offsets.extend(offset.next_offset().map(|next| (partition, next)));
        self.committed_ms = self.committed_ms.max(offset.at_ms);
        let is_alike = |known: &&mut CommittedOffset| {
            (known.retention_ms, known.left_ms) == (offset.retention_ms, offset.left_ms)
        };
        match self.oldest.iter_mut().find(is_alike) {
            Some(known) => known.at_ms = known.at_ms.min(offset.at_ms),
            None => self.oldest.push(CommittedOffset { metadata: String::new(), ..*offset }),
        }
    }
}

impl Summary {
    pub fn of(state: &impl StateView) -> Summary {
        let mut topics = Vec::<TopicOffsets>::new();
        state.visit(OFFSETS, &mut |key, value| {
            let partition = partition_of(key).filter(|partition| !is_mark(partition));
            let Some(((group, (topic, index)), offset)) =
                group_of(key).zip(partition).zip(decode_offset(value))
            else {
                return;
            };
            if topics.last().is_none_or(|last| last.topic != topic || last.group != group) {
                topics.push(TopicOffsets { group: group.to_owned(), topic, ..Default::default() });
            }
            topics.last_mut().expect("there is one now").add(index, &offset);
        });
        let mut empty_since_ms = BTreeMap::new();
        state.visit(GROUPS, &mut |key, value| {
            if let Some(group) = GroupValue::decode(value).ok().filter(|it| it.members.is_empty()) {
                let name = String::from_utf8_lossy(&key[GROUPS.len()..]).into_owned();
                empty_since_ms.insert(name, group.empty_since_ms);
            }
        });
        Summary { topics: topics.into_iter().map(Arc::new).collect(), empty_since_ms }
    }

    /// When each group without members last had one, or last committed.
    pub fn idle_since_ms(&self) -> BTreeMap<String, i64> {
        let mut all = self.empty_since_ms.clone();
        for offsets in &self.topics {
            if let Some(since) = all.get_mut(&offsets.group) {
                *since = offsets.committed_ms.max(*since);
            }
        }
        all
    }
}
