//! Replay: opens every log as of the checkpoint, without the frames that the journal removes. Then
//! it writes all later frames again.

use super::net_effect::{NetEffect, NetEffects};
use super::{ShardPaths, list};
use crate::checkpoint::{Checkpoint, ReplicaCheckpoint, Tombstone, TombstoneKind};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::journal::file::{file_name, read_whole};
use crate::journal::group::{GroupContext, GroupCopy};
use crate::journal::{GroupAt, JournalScan};
use crate::log::log_state::{LogIdentity, LogOptions, LogState};
use crate::log::quarantine;
use crate::log::tail_cache::TailCache;
use crate::log::writer::Log;
use crate::recovery::replica_meta::ReplicaMeta;
use crate::state_store::state_logs::StateLogs;
use bytes::Bytes;
use dlog_core::write::{DirectFrame, ReplicaWrite, WriteOp};
use dlog_core::{ClusterId, Frame, LogId, LogIndex, ReplicaId, ShardId, TimestampMs};
use std::collections::BTreeMap;

/// The settings with which logs are opened.
pub(crate) struct LogMaker {
    /// The cluster id, which is in every segment.
    pub cluster: ClusterId,
    /// The sizes of the logs' files.
    pub options: LogOptions,
    /// The sizes of logs with a state machine.
    pub state_logs: StateLogs,
    /// The shard's tail cache.
    pub cache: TailCache,
}

/// One replica after a replay.
pub(crate) struct Restored<D: Disk> {
    /// Its state without the frames.
    pub meta: ReplicaMeta,
    /// Its frames.
    pub log: Log<D>,
}

/// All replicas of a shard after a replay. Their frames are synced.
pub(crate) struct Replayed<D: Disk> {
    /// The replicas by id.
    pub replicas: BTreeMap<ReplicaId, Restored<D>>,
    /// The deleted and retired replicas.
    pub tombstones: BTreeMap<ReplicaId, Tombstone>,
}

impl<D: Disk> Default for Replayed<D> {
    fn default() -> Replayed<D> {
        Replayed { replicas: BTreeMap::new(), tombstones: BTreeMap::new() }
    }
}

impl LogMaker {
    pub(crate) fn identity(&self, log: LogId, replica: ReplicaId) -> LogIdentity {
        LogIdentity { cluster: self.cluster, log, replica }
    }

    /// The sizes of a log's files. A log with a state machine has small segments, because only
    /// whole segments can be removed.
    pub(crate) fn options(&self, log: LogId) -> LogOptions {
        let mut options = self.options;
        if let Some(state_log) = self.state_logs.of(log) {
            options.segment_bytes = options.segment_bytes.min(state_log.segment_bytes);
        }
        options
    }
}

struct Replay<'a, D: Disk> {
    disk: &'a D,
    paths: &'a ShardPaths,
    net_effects: &'a NetEffects,
    make: &'a LogMaker,
    done: Replayed<D>,
    /// The number of replayed appends of each replica.
    appends: BTreeMap<ReplicaId, u64>,
    /// When the current journal file was last written to. Its records had arrived by then.
    written: TimestampMs,
}

/// Replays the groups of `scan` on top of `checkpoint`. All logs and their names are synced when
/// this returns.
pub(crate) fn replay<D: Disk>(
    disk: &D,
    paths: &ShardPaths,
    (cluster, shard): (ClusterId, ShardId),
    checkpoint: &Checkpoint,
    scan: &JournalScan,
    net_effects: &NetEffects,
    make: &LogMaker,
) -> Result<Replayed<D>, StorageError> {
    let done = Replayed { replicas: BTreeMap::new(), tombstones: checkpoint.tombstones.clone() };
    let mut replay = Replay {
        disk,
        paths,
        net_effects,
        make,
        done,
        appends: BTreeMap::new(),
        written: TimestampMs::NONE,
    };
    for replica in &checkpoint.replicas {
        replay.open(replica)?;
    }
    for groups in scan.groups.chunk_by(|one, two| one.generation == two.generation) {
        let generation = groups[0].generation;
        let path = format!("{}/{}", paths.journal, file_name(generation));
        let bytes = read_whole(disk, &path)?;
        replay.written = disk
            .modified(&path)
            .map_err(|error| StorageError::io("read the time of", &path, error))?;
        for group in groups {
            let writes =
                read_group(GroupContext { cluster, shard, generation }, &path, &bytes, group)?;
            for write in &writes {
                let taken = replay.take(write);
                taken.map_err(|error| match error {
                    StorageError::Invalid { detail } => {
                        StorageError::corrupt(&path, group.position, detail)
                    }
                    other => other,
                })?;
            }
        }
    }
    replay.finish()
}

/// Reads a group again that the scan found valid.
fn read_group(
    context: GroupContext,
    path: &str,
    bytes: &Bytes,
    at: &GroupAt,
) -> Result<Vec<ReplicaWrite>, StorageError> {
    let copy = GroupCopy::at_head(context, bytes, at.position)
        .or_else(|| GroupCopy::at_tail(context, bytes, at.position + at.bytes))
        .filter(|copy| copy.header.number == at.number);
    let copy = copy.ok_or_else(|| {
        StorageError::corrupt(path, at.position, "a group changed while it was read")
    })?;
    copy.writes(bytes).map_err(|what| StorageError::corrupt(path, at.position, what))
}

impl<D: Disk> Replay<'_, D> {
    fn open(&mut self, from: &ReplicaCheckpoint) -> Result<(), StorageError> {
        let replica = from.state.replica;
        let log = from.state.log;
        let net_effect = self.net_effects.get(replica);
        if let Some(until) = net_effect.and_then(|net_effect| net_effect.deleted) {
            return self.delete(replica, log, until);
        }
        let mut state = from.log_state.clone();
        if let Some(net_effect) = net_effect {
            reduce(&mut state, net_effect);
        }
        let mut log = self.open_log(log, replica, &state)?;
        if let Some(truncate) = net_effect.and_then(|net_effect| net_effect.truncate) {
            log.truncate(truncate)?;
        }
        let meta = ReplicaMeta {
            state: from.state.clone(),
            producers: from.producers,
            producers_newest: from.producers,
            local_start: from.log_state.local_start.index,
            last_index: from.log_state.last.index,
            last: Some(from.log_state.last),
            deleted: None,
        };
        self.done.replicas.insert(replica, Restored { meta, log });
        Ok(())
    }

    /// Opens a log with the given state. Segments of direct writes in the journal are not moved to
    /// the quarantine.
    fn open_log(
        &self,
        log: LogId,
        replica: ReplicaId,
        state: &LogState,
    ) -> Result<Log<D>, StorageError> {
        let dir = self.paths.replica(log, replica);
        self.disk.create_dir(&dir).map_err(|error| StorageError::io("create", &dir, error))?;
        let identity = self.make.identity(log, replica);
        let options = self.make.options(log);
        let direct = self.net_effects.get(replica).map(NetEffect::direct).unwrap_or_default();
        Log::open(
            self.disk.clone(),
            &dir,
            identity,
            state,
            options,
            self.make.cache.clone(),
            &direct,
        )
    }

    fn create(
        &mut self,
        write: &ReplicaWrite,
        create: &dlog_core::write::Create,
    ) -> Result<(), StorageError> {
        let net_effect =
            self.net_effects.get(write.replica).expect("the net has every replica of the journal");
        if let Some(until) = net_effect.deleted {
            return self.delete(write.replica, write.log, until);
        }
        let mut start = LogState::empty(create.start);
        reduce(&mut start, net_effect);
        let log = self.open_log(write.log, write.replica, &start)?;
        let meta = ReplicaMeta::create(write, create);
        self.done.replicas.insert(write.replica, Restored { meta, log });
        Ok(())
    }

    fn delete(
        &mut self,
        replica: ReplicaId,
        log: LogId,
        until: LogIndex,
    ) -> Result<(), StorageError> {
        let log_dir = self.paths.log(log);
        if list(self.disk, &log_dir)?.contains(&replica.0.to_string()) {
            quarantine::remove_folder(self.disk, &self.paths.replica(log, replica))?;
        }
        self.done.tombstones.insert(replica, Tombstone { until, kind: TombstoneKind::Deleted });
        Ok(())
    }

    fn take(&mut self, write: &ReplicaWrite) -> Result<(), StorageError> {
        if let Some(WriteOp::Create(create)) = write.ops.first() {
            self.create(write, create)?;
        }
        // A deleted replica has nothing left to replay.
        let Some(restored) = self.done.replicas.get_mut(&write.replica) else { return Ok(()) };
        restored.meta.apply(write)?;
        let net_effect =
            self.net_effects.get(write.replica).expect("the net has every replica of the journal");
        let appends = self.appends.entry(write.replica).or_default();
        restored.log.set_replayed_at(Some(self.written));
        for op in &write.ops {
            match op {
                WriteOp::Append(frames) => {
                    let kept =
                        frames.iter().filter(|frame| net_effect.keeps(*appends, frame.index));
                    let kept: Vec<Frame> = kept.map(detached).collect();
                    if !kept.is_empty() {
                        restored.log.append(&kept)?;
                    }
                }
                WriteOp::Direct { generation, position, frames } => {
                    let kept = frames
                        .iter()
                        .filter(|frame| net_effect.keeps(*appends, frame.header.index));
                    let kept: Vec<DirectFrame> = kept.copied().collect();
                    if !kept.is_empty() {
                        restored.log.adopt(*generation, *position, &kept)?;
                    }
                }
                _ => continue,
            }
            *appends += 1;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Replayed<D>, StorageError> {
        for (replica, restored) in &mut self.done.replicas {
            restored.log.truncate_tail()?;
            restored.log.sync()?;
            restored.log.set_replayed_at(None);
            if restored.meta.last_index != restored.log.last().index {
                let expected = restored.meta.last_index;
                let found = restored.log.last().index;
                let detail =
                    format!("replica {replica} ends at {found} after replay, not at {expected}");
                return Err(StorageError::Invalid { detail });
            }
            restored.meta.last = Some(restored.log.last());
        }
        for log in list(self.disk, &self.paths.logs)? {
            let dir = format!("{}/{log}", self.paths.logs);
            self.disk.sync_dir(&dir).map_err(|error| StorageError::sync(&dir, error))?;
        }
        self.disk
            .sync_dir(&self.paths.logs)
            .map_err(|error| StorageError::sync(&self.paths.logs, error))?;
        Ok(self.done)
    }
}

/// Removes from a state what the journal removes later, because those files may be deleted already.
fn reduce(state: &mut LogState, net_effect: &NetEffect) {
    if let Some(at) = net_effect.reset {
        state.segments.clear();
        state.term_starts.clear();
        (state.local_start, state.last) = (at, at);
    } else if let Some(from) = net_effect.truncate {
        state.trim(from);
    }
    state.log_start = state.log_start.max(net_effect.log_start.unwrap_or_default());
}

/// Copies a frame's payload. The frame goes to the tail cache and would otherwise keep the buffer
/// of a whole journal file in memory.
fn detached(frame: &Frame) -> Frame {
    Frame { payload: Bytes::copy_from_slice(&frame.payload), ..frame.clone() }
}
