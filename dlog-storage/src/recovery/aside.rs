//! The replicas that a forced recovery has left out, in `shard-N/aside/LOG-REPLICA.N`. Each has a
//! checkpoint of its own there, with which a later recovery can bring it back.

use super::files::move_to_quarantine;
use super::{Look, ShardPaths, list, look, sync_up};
use crate::checkpoint::{Checkpoint, ReplicaCheckpoint, replace_file, write_slot};
use crate::journal::file::read_whole;
use crate::log::quarantine::remove_if_there;
use crate::{Disk, ShardIdentity, StorageError};
use dlog_core::{LogId, ReplicaId};
use std::collections::BTreeMap;

const CHECKPOINT: &str = "checkpoint";

pub struct AsideReplica {
    pub log: LogId,
    pub replica: ReplicaId,
    pub(crate) dir: String,
    /// `None` if it is damaged, or if version 0.6 or a start has moved the folder.
    pub(crate) checkpoint: Option<ReplicaCheckpoint>,
}

/// The replicas of partitions that are aside in a shard.
pub(crate) fn replicas<D: Disk>(
    disk: &D,
    identity: ShardIdentity,
) -> Result<Vec<AsideReplica>, StorageError> {
    let folder = format!("{}/aside", ShardPaths::new("", identity.shard).dir);
    let read = |name: &String| {
        let (log, replica) = name.split_once('.')?.0.split_once('-')?;
        let log = LogId(log.parse().ok()?);
        let replica = ReplicaId(replica.parse().ok()?);
        let dir = format!("{folder}/{name}");
        let bytes = read_whole(disk, &format!("{dir}/{CHECKPOINT}")).ok();
        let checkpoint = bytes
            .and_then(|bytes| Checkpoint::decode(&bytes, identity.cluster, identity.shard).ok());
        let checkpoint = checkpoint.and_then(|mut it| it.replicas.pop());
        (!log.has_state() && disk.list(&dir).is_ok()).then_some(AsideReplica {
            log,
            replica,
            dir,
            checkpoint,
        })
    };
    Ok(list(disk, &folder)?.iter().filter_map(read).collect())
}

/// Moves the files of replicas that are about to be deleted. The shard must be open, and unchanged
/// since.
///
/// # Errors
/// The disk's errors.
pub fn set_aside<D: Disk>(
    disk: &D,
    identity: ShardIdentity,
    leaving: &[ReplicaId],
) -> Result<(), StorageError> {
    let paths = ShardPaths::new("", identity.shard);
    let Look::Used(found) = look(disk, &paths, (identity.cluster, identity.shard))? else {
        return Ok(());
    };
    let Checkpoint { sequence, position, replicas: all, .. } = found.checkpoint;
    // After an interrupted run, the folder that has the checkpoint has the records too.
    let moved =
        Vec::from_iter(replicas(disk, identity)?.into_iter().filter(|it| it.checkpoint.is_some()));
    for one in all.into_iter().filter(|it| leaving.contains(&it.state.replica)) {
        let log = one.state.log;
        let replica = one.state.replica;
        let dir = paths.replica(log, replica);
        if moved.iter().all(|it| it.replica != replica) && !list(disk, &dir)?.is_empty() {
            let own =
                Checkpoint { sequence, position, replicas: vec![one], tombstones: BTreeMap::new() };
            replace_file(disk, &dir, CHECKPOINT, &[&own.encode(identity.cluster, identity.shard)])?;
            move_to_quarantine(
                disk,
                &paths,
                &paths.log(log),
                &replica.0.to_string(),
                &format!("{}-{}", log.0, replica.0),
            )?;
        }
        disk.create_dir(&dir).map_err(|error| StorageError::io("create", &dir, error))?;
    }
    Ok(())
}

/// Makes the wanted replicas part of their shard again, and returns them. The shard must have been
/// opened and closed just before. After a crash in between, the next opening moves them aside
/// again.
///
/// # Errors
/// The disk's errors.
pub fn bring_back<D: Disk>(
    disk: &D,
    identity: ShardIdentity,
    is_wanted: impl Fn(ReplicaId) -> bool,
) -> Result<Vec<ReplicaId>, StorageError> {
    let paths = ShardPaths::new("", identity.shard);
    let Look::Used(found) = look(disk, &paths, (identity.cluster, identity.shard))? else {
        return Ok(Vec::new());
    };
    let mut checkpoint = found.checkpoint;
    let mut back = BTreeMap::new();
    for aside in replicas(disk, identity)?.into_iter().filter(|it| is_wanted(it.replica)) {
        let place = checkpoint.replicas.binary_search_by_key(&aside.replica, |it| it.state.replica);
        let (Err(place), Some(own)) = (place, aside.checkpoint) else { continue };
        let folder = paths.log(aside.log);
        let dir = paths.replica(aside.log, aside.replica);
        disk.create_dir(&folder).map_err(|error| StorageError::io("create", &folder, error))?;
        sync_up(disk, &folder)?;
        disk.rename(&aside.dir, &dir)
            .map_err(|error| StorageError::io("rename", &aside.dir, error))?;
        sync_up(disk, &folder)?;
        sync_up(disk, &format!("{}/aside", paths.dir))?;
        checkpoint.tombstones.remove(&aside.replica);
        checkpoint.replicas.insert(place, own);
        back.insert(aside.replica, dir);
    }
    if back.is_empty() {
        return Ok(Vec::new());
    }
    // A start that falls back to the older checkpoint must not replay the deletion.
    for slot in [found.slots.newest().other(), found.slots.newest()] {
        checkpoint.sequence += 1;
        write_slot(disk, &paths.dir, slot, &checkpoint.encode(identity.cluster, identity.shard))?;
    }
    back.values().try_for_each(|dir| remove_if_there(disk, &format!("{dir}/{CHECKPOINT}")))?;
    Ok(back.into_keys().collect())
}
