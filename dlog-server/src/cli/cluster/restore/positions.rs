//! Positions of consumer groups, moved to the offsets that records have after a restore.

use crate::cli::cluster::archive::batches::{Batches, Extent};
use crate::cli::cluster::archive::groups::PositionFile;
use crate::cli::cluster::archive::{Archive, TopicFile};
use crate::out;
use anyhow::Context;
use dlog_client::v1::GroupPosition;
use dlog_client::{Client, ErrorCode};
use std::collections::BTreeMap;

/// Sets the positions of all groups in these topics; returns how many groups have moved. None moves
/// back: a group may have read on since an earlier restore.
///
/// # Errors
/// What the cluster says, and what can't be read.
pub async fn restore(client: &Client, archive: &Archive, topics: &[&TopicFile]) -> anyhow::Result<usize> {
    let mut moved = 0;
    for group in archive.groups()? {
        let name = &group.group;
        let known = match client.admin().describe_group(name).await {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
            known => known.with_context(|| format!("can't tell how far group {name} has come"))?,
        };
        let known = known.positions.into_iter().filter_map(|lag| lag.position);
        let known: BTreeMap<(String, u32), u64> = known.map(|at| ((at.topic, at.partition), at.offset)).collect();
        let mut positions = Vec::new();
        for at in group.positions {
            let Some(topic) = topics.iter().find(|topic| topic.name == at.topic) else { continue };
            let offset = tokio::task::block_in_place(|| new_offset(archive, topic, &at))?;
            let PositionFile { topic, partition, metadata, .. } = at;
            if known.get(&(topic.clone(), partition)).is_none_or(|known| *known < offset) {
                positions.push(GroupPosition { topic, partition, offset, metadata });
            }
        }
        if positions.is_empty() {
            continue;
        }
        match client.admin().set_positions(name, positions).await {
            Ok(()) => moved += 1,
            Err(error) if error.code() == ErrorCode::GroupInUse => {
                out::note(format!("group {name} is left where it is, since somebody reads as it"));
            }
            Err(error) => return Err(error).with_context(|| format!("can't move group {name}")),
        }
    }
    Ok(moved)
}

/// A record's number in the backup is its offset after a restore.
fn new_offset(archive: &Archive, topic: &TopicFile, at: &PositionFile) -> anyhow::Result<u64> {
    let Some(has) = topic.partitions.get(at.partition as usize).filter(|has| has.bytes > 0) else { return Ok(0) };
    let path = archive.partition_path(&topic.name, at.partition);
    Batches::open(&path, Extent::empty(at.partition), has.bytes)?.records_before(at.offset)
}
