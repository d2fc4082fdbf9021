//! The committed offsets of groups. They are only in the state store; `coordinator/expiry.rs`
//! deletes them.

use crate::machine::StateView;
use crate::request::{CommittedOffset, Partition};
use crate::state::{
    GROUPS, GroupValue, OFFSETS, decode_offset, group_of, offset_key, offsets_prefix, partition_of,
};
use dlog_core::PartitionIndex;
use prost::Message as _;
use std::collections::BTreeSet;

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

/// When each group's last member left. That says nothing of a group that has members now.
pub fn empty_since_ms(state: &impl StateView) -> Vec<(String, i64)> {
    let of_group = |(key, value): (bytes::Bytes, bytes::Bytes)| {
        let group = GroupValue::decode(value).ok().filter(|group| group.members.is_empty())?;
        Some((String::from_utf8_lossy(&key[GROUPS.len()..]).into_owned(), group.empty_since_ms))
    };
    state.scan(GROUPS).into_iter().filter_map(of_group).collect()
}
