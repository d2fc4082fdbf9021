//! The committed offsets of groups. They are only in the state store, and expire after [`KEPT`].

use crate::changes::Change;
use crate::machine::StateView;
use crate::request::{CommittedOffset, Partition};
use crate::state::{OFFSETS, decode_offset, encode_offset, group_of, offset_key, offsets_prefix, partition_of};
use dlog_core::{PartitionIndex, TopicId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a group without members keeps its committed offsets: longer than a holiday weekend.
pub const KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

/// The bit in a partition's number that makes it a mark's. No partition has so high a number.
const MARK: u32 = 1 << 31;

/// The place of a partition's *mark*: the offset that a mirror has committed there last. While both are
/// equal, nobody else has moved the group. A mark is committed with its offset, and expires like one.
pub fn mark_of((topic, index): Partition) -> Partition {
    (topic, PartitionIndex(index.0 | MARK))
}

pub(crate) fn is_mark((_, index): &Partition) -> bool {
    index.0 & MARK != 0
}

/// Returns the known committed offsets in these partitions, or in all; each of them once. Marks come
/// only if they are named.
pub(crate) fn read(state: &impl StateView, group: &str, of: Option<&[Partition]>) -> Vec<(Partition, CommittedOffset)> {
    match of {
        None => all(state, group).into_iter().filter(|(partition, _)| !is_mark(partition)).collect(),
        Some(partitions) => {
            let known =
                |partition: &Partition| Some((*partition, decode_offset(&state.get(&offset_key(group, *partition))?)?));
            BTreeSet::from_iter(partitions).into_iter().filter_map(known).collect()
        }
    }
}

fn all(state: &impl StateView, group: &str) -> Vec<(Partition, CommittedOffset)> {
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

/// Deletes the committed offsets of deleted topics, and all that are older than [`KEPT`] in a group
/// that has been empty since `empty_since_ms`. Returns whether any is left.
pub(crate) fn expire(
    state: &impl StateView,
    group: &str,
    (wall_ms, empty_since_ms): (i64, Option<i64>),
    exists: &impl Fn(TopicId) -> bool,
    changes: &mut Vec<Change>,
) -> bool {
    let kept_ms = KEPT.as_millis() as i64;
    let mut is_left = false;
    for (partition, position) in all(state, group) {
        // Clients outside the group can commit while it is empty.
        let is_old = empty_since_ms.is_some_and(|since| wall_ms - since.max(position.at_ms) >= kept_ms);
        if is_old || !exists(partition.0) {
            changes.push((offset_key(group, partition), None));
            continue;
        }
        is_left = true;
        if empty_since_ms.is_some() && position.at_ms > wall_ms {
            // A clock was ahead, and the offset would stay for as much longer.
            let position = CommittedOffset { at_ms: wall_ms, ..position };
            changes.push((offset_key(group, partition), Some(encode_offset(&position))));
        }
    }
    is_left
}
