//! [`JournalSide`]: the side of a shard that makes writes durable. It checks them, writes them to
//! the journal in one group, and passes them to the segments' side. Acks wait only for this side.

use super::direct_write::{self, DirectWriter, Placement};
use super::{CheckpointStart, ClosedSegments, Poison, ProducerTable, StoreStats, unknown};
use crate::checkpoint::manifest::{self, Manifest};
use crate::checkpoint::producers;
use crate::checkpoint::{Tombstone, TombstoneKind};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::journal::{GroupFailure, GroupWeight, Journal, JournalPosition, weight};
use crate::recovery::replica_meta::ReplicaMeta;
use crate::recovery::{ShardPaths, Slots};
use dlog_core::limits::{
    CHECKPOINT_LOGS_PER_FILE, CHECKPOINT_SPARE_FILES, JOURNAL_GROUP_BYTES_TARGET,
};
use dlog_core::write::{ReplicaState, ReplicaWrite, WriteOp};
use dlog_core::{Frame, FrameKind, GroupNumber, LogId, LogIndex, ReplicaId};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// A group of durable writes, for [`SegmentSide::follow`](super::SegmentSide::follow).
#[derive(Clone, Debug)]
pub struct DurableGroup {
    /// The writes, in their order. Those without operations only note a commit index.
    pub(super) writes: Vec<ReplicaWrite>,
    /// The journal position after the group.
    pub(super) position: JournalPosition,
    /// The frames that direct writes have already put into segments.
    pub(super) direct: Vec<Placement>,
}

impl DurableGroup {
    /// The approximate size of the frames in memory, in bytes. They are freed when they are written
    /// to segments.
    pub fn bytes(&self) -> usize {
        self.writes.iter().map(|write| GroupWeight::of(write).bytes).sum()
    }

    /// The replicas that get frames.
    pub fn appended(&self) -> impl Iterator<Item = ReplicaId> {
        let appends =
            |write: &&ReplicaWrite| write.ops.iter().any(|op| matches!(op, WriteOp::Append(_)));
        self.writes.iter().filter(appends).map(|write| write.replica)
    }

    /// Whether the group does nothing but add records and commands to logs.
    pub fn only_appends(&self) -> bool {
        let is_plain =
            |frame: &Frame| matches!(frame.kind, FrameKind::Records | FrameKind::Command);
        let mut ops = self.writes.iter().flat_map(|write| &write.ops);
        ops.all(|op| matches!(op, WriteOp::Append(frames) if frames.iter().all(is_plain)))
    }

    /// The replicas that the group creates.
    pub fn created(&self) -> impl Iterator<Item = ReplicaId> {
        let creates = |write: &&ReplicaWrite| matches!(write.ops.first(), Some(WriteOp::Create(_)));
        self.writes.iter().filter(creates).map(|write| write.replica)
    }

    /// The replicas whose logs the group truncates or resets.
    pub fn shortened(&self) -> impl Iterator<Item = ReplicaId> {
        let cuts = |op: &WriteOp| matches!(op, WriteOp::Truncate { .. } | WriteOp::Reset(_));
        self.writes
            .iter()
            .filter(move |write| write.ops.iter().any(cuts))
            .map(|write| write.replica)
    }

    /// The replicas that the group deletes.
    pub fn deleted(&self) -> impl Iterator<Item = ReplicaId> {
        let deletes =
            |write: &&ReplicaWrite| write.ops.iter().any(|op| matches!(op, WriteOp::Delete { .. }));
        self.writes.iter().filter(deletes).map(|write| write.replica)
    }
}

/// Which journal files the checkpoints need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalNeed {
    /// The newest checkpoint begins in the file of this generation.
    newest: u64,
    /// No checkpoint needs a file before this generation.
    from: u64,
}

impl JournalNeed {
    /// The need of these checkpoints.
    pub(super) fn of(slots: &Slots) -> JournalNeed {
        let newest = slots.get(slots.newest()).map_or(0, |(_, generation)| generation);
        JournalNeed { newest, from: slots.needed_from() }
    }
}

/// The replicas' states after a group, and the commit index of each write.
type Staged = (Vec<ReplicaMeta>, SmallVec<LogIndex, 8>);

/// The journal, and the state with which the next write is checked.
///
/// Invariants: `metas` is as of the last group; no replica is in both `metas` and `tombstones`;
/// after an error that leaves a write in doubt, every call fails.
pub struct JournalSide<D: Disk> {
    disk: D,
    paths: ShardPaths,
    journal: Journal<D>,
    metas: BTreeMap<ReplicaId, ReplicaMeta>,
    tombstones: BTreeMap<ReplicaId, Tombstone>,
    need: JournalNeed,
    /// The replicas with new frames since the last checkpoint. The next one must sync their logs.
    appended: BTreeSet<ReplicaId>,
    /// The replicas whose commit indexes may be only in memory.
    unrecorded: BTreeSet<ReplicaId>,
    direct_write: DirectWriter<D>,
    poison: Poison,
}

impl<D: Disk> JournalSide<D> {
    pub(super) fn new(
        disk: D,
        paths: ShardPaths,
        journal: Journal<D>,
        direct_write: DirectWriter<D>,
        (metas, tombstones): (BTreeMap<ReplicaId, ReplicaMeta>, BTreeMap<ReplicaId, Tombstone>),
        need: JournalNeed,
    ) -> JournalSide<D> {
        let (appended, unrecorded, poison) = Default::default();
        JournalSide {
            disk,
            paths,
            journal,
            metas,
            tombstones,
            need,
            appended,
            unrecorded,
            direct_write,
            poison,
        }
    }

    /// Makes all of `writes` durable in one group, with one write and one sync. After an error they
    /// stay in `writes`. If none of them has operations, nothing is written, and the commit indexes
    /// are stored with the replicas' next records.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] and [`StorageError::ReplicaExists`] refuse the writes,
    /// [`StorageError::JournalFull`] and [`StorageError::Full`] mean that there is no room. In
    /// these four cases nothing was written. After any other error the group may or may not be
    /// durable, the store is unusable, and the process must end.
    pub fn commit_from(
        &mut self,
        writes: &mut Vec<ReplicaWrite>,
    ) -> Result<DurableGroup, StorageError> {
        self.usable()?;
        let (metas, commits) = self.staged(writes)?;
        let mut direct = Vec::new();
        if writes.iter().any(|write| !write.ops.is_empty()) {
            self.store_tables(writes)?;
            let group = self.last_group().0 + 1;
            let done = self.direct_write.place(writes, &self.metas, group);
            direct = done.map_err(|error| self.poison.judge(error))?;
            match self.journal.append(&direct_write::recorded(writes, &direct), &commits) {
                Ok(_) => {}
                Err(GroupFailure::NotWritten(error @ StorageError::Invalid { .. })) => {
                    return Err(error);
                }
                Err(GroupFailure::NotWritten(error)) => return Err(self.poison.judge(error)),
                Err(GroupFailure::InDoubt(error)) => return Err(self.poison.set(error)),
            }
            self.direct_write.settle();
        }
        let group = DurableGroup {
            writes: std::mem::take(writes),
            position: self.journal.position(),
            direct,
        };
        group
            .created()
            .for_each(|replica| self.direct_write.created(replica, group.position.number));
        self.appended.extend(group.appended());
        for write in &group.writes {
            if write.ops.is_empty() {
                self.unrecorded.insert(write.replica);
            } else {
                self.unrecorded.remove(&write.replica);
            };
        }
        for meta in metas {
            let replica = meta.state.replica;
            match meta.deleted {
                Some(until) => {
                    self.metas.remove(&replica);
                    self.direct_write.forget(replica);
                    self.tombstones
                        .insert(replica, Tombstone { until, kind: TombstoneKind::Deleted });
                }
                None => drop(self.metas.insert(replica, meta)),
            }
        }
        Ok(group)
    }

    /// Makes the commit indexes durable that no record has carried. `None` if there are none, or
    /// the journal is short of room, which a checkpoint ends.
    ///
    /// # Errors
    /// The same as for [`JournalSide::commit_from`].
    pub fn record_commits(&mut self) -> Result<Option<DurableGroup>, StorageError> {
        // Every record has the commit index, and a repeated hard state changes nothing else.
        let write = |replica: &ReplicaId| {
            let ReplicaState { log, commit, term, vote, .. } = self.metas.get(replica)?.state;
            Some(ReplicaWrite {
                log,
                replica: *replica,
                commit,
                ops: vec![WriteOp::HardState { term, vote }],
            })
        };
        let mut writes = Vec::from_iter(self.unrecorded.iter().filter_map(write));
        if writes.is_empty() {
            return Ok(None);
        }
        let (count, weight) =
            self.next_group(writes.iter().map(GroupWeight::of), JOURNAL_GROUP_BYTES_TARGET);
        writes.truncate(count);
        self.journal
            .has_room(weight.journal_bytes())
            .then(|| self.commit_from(&mut writes))
            .transpose()
    }

    /// Writes producer tables durably to their files, before the group refers to them.
    fn store_tables(&mut self, writes: &[ReplicaWrite]) -> Result<(), StorageError> {
        for write in writes {
            for op in &write.ops {
                let WriteOp::Producers { index, table } = op else { continue };
                let log_dir = self.paths.log(write.log);
                let dir = self.paths.replica(write.log, write.replica);
                let made = self
                    .disk
                    .create_dir(&dir)
                    .map_err(|error| StorageError::io("create", &dir, error));
                made.map_err(|error| self.poison.judge(error))?;
                let stored = producers::store(&self.disk, &dir, write.replica, *index, table);
                stored.map_err(|error| self.poison.judge(error))?;
                // This write may create the replica, so its parent folders are synced too.
                for dir in [log_dir, self.paths.logs.clone()] {
                    let synced =
                        self.disk.sync_dir(&dir).map_err(|error| StorageError::sync(&dir, error));
                    synced.map_err(|error| self.poison.set(error))?;
                }
            }
        }
        Ok(())
    }

    /// Checks these writes. Returns the replicas as they will be afterwards, and the commit index
    /// for each write's record.
    fn staged(&self, writes: &[ReplicaWrite]) -> Result<Staged, StorageError> {
        let mut by_replica: SmallVec<_, 8> =
            writes.iter().enumerate().map(|(at, write)| (write.replica, at)).collect();
        by_replica.sort_unstable();
        let mut metas = Vec::with_capacity(writes.len());
        let mut commits = SmallVec::new();
        commits.resize(writes.len(), LogIndex::ZERO);
        for of_replica in by_replica.chunk_by(|one, other| one.0 == other.0) {
            let (replica, first) = of_replica[0];
            metas.push(self.meta_before(&writes[first])?);
            let meta = metas.last_mut().expect("just added");
            for &(_, at) in of_replica {
                match writes[at].ops.iter().rposition(|op| matches!(op, WriteOp::Create(_))) {
                    Some(0) if at != first => return Err(StorageError::ReplicaExists { replica }),
                    Some(0) | None => meta.apply(&writes[at])?,
                    Some(_) => {
                        return Err(StorageError::Invalid {
                            detail: format!("replica {replica}: create is not the first"),
                        });
                    }
                }
                commits[at] = meta.recorded_commit();
            }
        }
        Ok((metas, commits))
    }

    /// A copy of the state to which a replica's first write of a group applies.
    fn meta_before(&self, write: &ReplicaWrite) -> Result<ReplicaMeta, StorageError> {
        let replica = write.replica;
        let known = self.metas.get(&write.replica);
        match write.ops.first() {
            Some(WriteOp::Create(_))
                if known.is_some() || self.tombstones.contains_key(&replica) =>
            {
                Err(StorageError::ReplicaExists { replica })
            }
            Some(WriteOp::Create(create)) => Ok(ReplicaMeta::create(write, create)),
            _ => known.cloned().ok_or_else(|| unknown(replica)),
        }
    }

    /// Prepares a checkpoint with these tables, so that later snapshots can't bring older ones.
    /// Call it before [`SegmentSide::begin_checkpoint`](super::SegmentSide::begin_checkpoint). The
    /// segments' side must get the tables after all earlier groups.
    pub fn note_tables(&mut self, tables: Vec<ProducerTable>) -> CheckpointStart {
        for (replica, index, _) in &tables {
            if let Some(meta) = self.metas.get_mut(replica).filter(|meta| meta.takes_table(*index))
            {
                meta.label_producers(*index);
            }
        }
        CheckpointStart { tables, direct: self.direct_write.checkpoint_begins(&self.metas) }
    }

    /// Writes all frames of these replicas directly from now on, and of the others only large
    /// writes.
    pub fn write_once(&mut self, replicas: BTreeSet<ReplicaId>) {
        self.direct_write.once = replicas;
    }

    /// Whether [`JournalSide::write_once`] would have an effect on this replica.
    pub fn can_write_once(&self, replica: ReplicaId) -> bool {
        self.direct_write.can_write_once(replica)
    }

    /// Notes that the segments' side has written out this group, and so has made its replicas'
    /// folders.
    pub fn note_written(&mut self, group: GroupNumber) {
        self.direct_write.note_written(group.0);
    }

    /// Whether the journal may be full before a checkpoint has synced so many bytes at the pace of
    /// new records.
    pub fn is_short_of(&self, bytes: u64) -> bool {
        let options = self.journal.options();
        options.files_max.saturating_sub(self.journal.used_files() + 1) as u64 * options.file_bytes
            <= bytes
    }

    /// Frees the journal files that no checkpoint needs. Call it after each checkpoint.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn free(&mut self, need: JournalNeed) -> Result<(), StorageError> {
        self.usable()?;
        self.need = need;
        self.appended.clear();
        self.direct_write.checkpoint_is_made();
        self.journal.recycle_before(need.from).map_err(|error| self.poison.judge(error))
    }

    /// Whether a checkpoint is due. Normally there is one for each new journal file. If many logs
    /// have new frames, there is one for several files. When the journal has few files left,
    /// checkpoints are more frequent. Direct writes ask for their own.
    pub fn wants_checkpoint(&self) -> bool {
        let files_max = self.journal.options().files_max;
        let crowded = self.journal.used_files() + 1 >= files_max;
        // Each of the two checkpoints keeps this many files. The other files are filled while the
        // next checkpoint is made.
        let longest = (files_max.saturating_sub(CHECKPOINT_SPARE_FILES) / 2).max(1);
        let files = (1 + self.appended.len() / CHECKPOINT_LOGS_PER_FILE).min(longest);
        let begun = self.journal.position().generation.saturating_sub(self.need.newest);
        begun >= files as u64
            || (crowded && self.need.from < self.need.newest)
            || self.journal.has_marked_old_file()
            || self.direct_write.wants_checkpoint()
    }

    /// Begins to replace all journal files, and so to erase what they hold. It takes calls of
    /// [`JournalSide::prepare`] and [`JournalSide::go_on_erasing`], and the checkpoints that are
    /// due.
    ///
    /// # Errors
    /// The same as for [`JournalSide::prepare`].
    pub fn begin_erasing(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        self.journal.begin_erasing().map_err(|error| self.poison.judge(error))
    }

    /// Leaves a file that is to be erased. The empty group tells the segments' side the new
    /// position.
    ///
    /// # Errors
    /// The disk's errors; the store is unusable then.
    pub fn go_on_erasing(&mut self) -> Result<Option<DurableGroup>, StorageError> {
        self.usable()?;
        let has_left = self.journal.leave_marked_file().map_err(|error| self.poison.set(error))?;
        Ok(has_left.then(|| DurableGroup {
            writes: Vec::new(),
            position: self.journal.position(),
            direct: Vec::new(),
        }))
    }

    /// Writes a seal, which proves that the last sync returned. Call it when the shard is idle
    /// after a sync. A second call has no effect.
    ///
    /// # Errors
    /// The disk's errors; the store is unusable then.
    pub fn seal(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        self.journal.seal().map_err(|error| self.poison.set(error))
    }

    /// Continues to prepare the next journal file, and writes about `bytes` bytes. Returns `true`
    /// if there is nothing left to do.
    ///
    /// # Errors
    /// [`StorageError::Full`]: call again later. Any other error makes the store unusable.
    pub fn prepare(&mut self, bytes: u64) -> Result<bool, StorageError> {
        self.usable()?;
        self.journal.prepare(bytes).map_err(|error| self.poison.judge(error))
    }

    /// Prepares as much of the next journal file as is due after each group. Returns about how many
    /// bytes that took.
    ///
    /// # Errors
    /// The same as for [`JournalSide::prepare`].
    pub fn keep_up(&mut self) -> Result<u64, StorageError> {
        self.usable()?;
        self.journal.keep_up().map_err(|error| self.poison.judge(error))
    }

    /// How many of these queued writes, from the first on, form the next group, and the group's
    /// size. It has about `target` bytes but at least one write, and fits into an empty journal
    /// file.
    pub fn next_group(
        &self,
        queued: impl Iterator<Item = GroupWeight>,
        target: usize,
    ) -> (usize, GroupWeight) {
        weight::choose(queued, target, |group| self.journal.fits(group.journal_bytes()))
    }

    /// Whether the journal has room for such a group. If not, producers must get `overloaded`, and
    /// a checkpoint is due. Groups without frames are accepted for a while longer.
    pub fn has_room(&self, group: GroupWeight) -> bool {
        group.frames == 0 || self.journal.has_room(group.journal_bytes())
    }

    /// Sets the size at which a segment of this replica is full. Call it together with
    /// [`SegmentSide::set_segment_bytes`](super::SegmentSide::set_segment_bytes).
    pub fn set_segment_bytes(&mut self, replica: ReplicaId, bytes: u64) {
        self.direct_write.set_segment_bytes(replica, bytes);
    }

    /// Stops writing to a replica's segment. Call it before
    /// [`SegmentSide::end_segment`](super::SegmentSide::end_segment), which must come after all
    /// earlier groups.
    pub fn release_segment(&mut self, replica: ReplicaId) {
        self.direct_write.release(replica);
    }

    /// Closes this side after the segments' side, and records the clean stop. No other call may
    /// follow.
    ///
    /// # Errors
    /// The disk's errors; the next start then recovers as after a crash.
    pub fn close(&mut self, segments: ClosedSegments) -> Result<(), StorageError> {
        self.free(segments.need)?;
        self.seal()?;
        let manifest = Manifest { sequence: segments.sequence, group: self.last_group().0 };
        manifest::write(&self.disk, &self.paths.dir, &manifest)
    }

    /// The log of a replica on this shard.
    pub(super) fn log_of(&self, replica: ReplicaId) -> Option<LogId> {
        self.metas.get(&replica).map(|meta| meta.state.log)
    }

    /// The shard's replicas, in rising order.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.metas.keys().copied()
    }

    /// Deleted and retired replicas whose ids must not be started again.
    pub fn known_tombstones(&self) -> impl Iterator<Item = (ReplicaId, Tombstone)> {
        self.tombstones.iter().map(|(replica, mark)| (*replica, *mark))
    }

    /// Forgets old tombstones. Call it together with
    /// [`SegmentSide::forget_tombstones`](super::SegmentSide::forget_tombstones).
    pub fn forget_tombstones(&mut self, applied: LogIndex) {
        self.tombstones.retain(|_, mark| mark.until > applied);
    }

    /// The last group that is durable.
    pub fn last_group(&self) -> GroupNumber {
        GroupNumber(self.journal.position().number)
    }

    /// Sizes of the journal.
    pub fn stats(&self) -> StoreStats {
        StoreStats {
            journal_bytes: self.journal.bytes(),
            journal_files: self.journal.files(),
            journal_files_needed: self.journal.used_files(),
            last_group: self.last_group(),
            ..StoreStats::default()
        }
    }

    pub(super) fn usable(&self) -> Result<(), StorageError> {
        self.poison.check()
    }
}
