//! [`SegmentSide`]: the side of a shard that readers use. It writes the journal's durable groups to
//! the logs' segments, one after the other.

use super::checkpointing::Making;
use super::direct_write::Placement;
use super::journal_side::{DurableGroup, JournalNeed};
use super::write_back::WriteBack;
use super::{Poison, ShardIdentity, StoreOptions, WrittenOut, unknown};
use crate::checkpoint::{Tombstone, TombstoneKind};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::journal::JournalPosition;
use crate::log::log_state::LogState;
use crate::log::reader::LogReader;
use crate::log::segment::SEGMENT_HEADER_BYTES;
use crate::log::writer::Log;
use crate::log::writer::times::Arrival;
use crate::recovery::replica_meta::ReplicaMeta;
use crate::recovery::{LogMaker, ShardPaths, Slots};
use bytes::Bytes;
use dlog_core::compaction::CompactionState;
use dlog_core::tier::TierState;
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{Fault, Frame, GroupNumber, LogIndex, RepairPlace, Repaired, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Sizes of the segments' side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentStats {
    /// Bytes of all segments.
    pub data_bytes: u64,
    /// The number of replicas.
    pub replicas: usize,
    /// Operations that are durable but not yet in segments.
    pub pending: usize,
}

/// One replica with its files.
pub(super) struct Replica<D: Disk> {
    pub(super) meta: ReplicaMeta,
    /// `None` until the replica's create operation is written out.
    pub(super) log: Option<Log<D>>,
    segment_bytes: Option<u64>,
    /// The producer table for the checkpoint, with its index, unless it has a file of its own.
    pub(super) table: Option<(LogIndex, Bytes)>,
    /// The label of the replica's table in the newest checkpoint.
    pub(super) producers: Option<LogIndex>,
    /// Whether the replica's folder may have producer files.
    pub(super) has_files: bool,
    /// Producer files below this label are removed.
    pub(super) tidied: Option<LogIndex>,
}

impl<D: Disk> Replica<D> {
    pub(super) fn new(meta: ReplicaMeta, log: Option<Log<D>>) -> Replica<D> {
        let segment_bytes = None;
        let table = None;
        let producers = None;
        let tidied = None;
        Replica { meta, log, segment_bytes, table, producers, has_files: false, tidied }
    }
}

/// Work on a log's files that is still to do.
enum Task {
    Write(WriteOp),
    /// Adopts frames that are already in a segment.
    Adopt(Placement, Vec<Frame>),
    Compacted(Box<CompactionState>),
    Tiered(Box<TierState>),
}

/// The logs of a shard and its checkpoints.
///
/// Invariants: `replicas` is as of `position`; `pending` has each replica's operations that aren't
/// in segments yet, in order; a replica is in both `replicas` and `tombstones` only between its
/// delete and the write-out; after an error that leaves a write in doubt, every call fails.
pub struct SegmentSide<D: Disk> {
    pub(super) disk: D,
    pub(super) paths: ShardPaths,
    pub(super) identity: ShardIdentity,
    pub(super) make: LogMaker,
    /// The journal position after the last group of [`SegmentSide::follow`].
    pub(super) position: JournalPosition,
    pub(super) slots: Slots,
    pub(super) sequence: u64,
    pub(super) checkpoints_since_start: u32,
    pub(super) checkpoint_bytes: u64,
    pub(super) replicas: BTreeMap<ReplicaId, Replica<D>>,
    pub(super) tombstones: BTreeMap<ReplicaId, Tombstone>,
    pending: BTreeMap<ReplicaId, VecDeque<Task>>,
    /// The replicas that were written out since the last report.
    moved: BTreeSet<ReplicaId>,
    /// The logs' unsynced bytes.
    pub(super) write_back: WriteBack,
    /// Folders whose names must be synced before a checkpoint.
    pub(super) unsynced_dirs: BTreeSet<String>,
    /// Folders of logs without a replica may be left, and each takes an inode.
    pub(super) may_have_empty_dirs: bool,
    /// The unfinished checkpoint.
    pub(super) making: Option<Making>,
    /// A larger table has a file of its own.
    pub(super) table_bytes_max: usize,
    /// Replicas whose local start has moved since the last report.
    pub(super) started_later: BTreeSet<ReplicaId>,
    /// The synced applied index of each replica's state store.
    pub(super) state_synced: BTreeMap<ReplicaId, LogIndex>,
    /// Files wait for checkpoints before they can be removed.
    pub(super) removal_owed: bool,
    /// Arrival times of entries that these logs don't have yet.
    pub(super) arrivals: BTreeMap<ReplicaId, Vec<Arrival>>,
    /// Files outside the logs that the start found missing.
    pub(super) damage: Vec<(ReplicaId, StorageError)>,
    pub(super) poison: Poison,
}

impl<D: Disk> SegmentSide<D> {
    pub(super) fn new(
        disk: D,
        paths: ShardPaths,
        identity: ShardIdentity,
        make: LogMaker,
        options: StoreOptions,
        (position, slots): (JournalPosition, Slots),
    ) -> SegmentSide<D> {
        SegmentSide {
            disk,
            paths,
            identity,
            make,
            position,
            slots,
            sequence: [slots.a, slots.b]
                .into_iter()
                .flatten()
                .map(|(sequence, _)| sequence)
                .max()
                .unwrap_or(0),
            checkpoints_since_start: 0,
            checkpoint_bytes: 0,
            replicas: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            pending: BTreeMap::new(),
            moved: BTreeSet::new(),
            write_back: WriteBack::new(
                options.segment_unsynced_bytes,
                options.shard_unsynced_bytes,
                options.unsynced_logs,
            ),
            unsynced_dirs: BTreeSet::new(),
            may_have_empty_dirs: true,
            making: None,
            table_bytes_max: options.checkpoint_table_bytes,
            started_later: BTreeSet::new(),
            state_synced: BTreeMap::new(),
            removal_owed: false,
            arrivals: BTreeMap::new(),
            damage: Vec::new(),
            poison: Poison::default(),
        }
    }

    /// Adds the next durable group, without I/O. [`SegmentSide::write_out`] then writes it to the
    /// segments.
    pub fn follow(&mut self, group: DurableGroup) {
        let mut direct = group.direct.into_iter().peekable();
        for (number, write) in group.writes.into_iter().enumerate() {
            let placement = direct.next_if(|placement| placement.write == number);
            if let Err(error) = self.take(write, placement) {
                // The journal's side accepted the same write by the same rules, so this is a fault
                // in the program.
                self.poison.set(error);
            }
        }
        self.position = group.position;
    }

    fn take(
        &mut self,
        write: ReplicaWrite,
        placement: Option<Placement>,
    ) -> Result<(), StorageError> {
        let replica = write.replica;
        if let Some(WriteOp::Create(create)) = write.ops.first() {
            self.replicas.insert(replica, Replica::new(ReplicaMeta::create(&write, create), None));
        }
        let known = self.replicas.get_mut(&replica).ok_or_else(|| unknown(replica))?;
        known.meta.apply(&write)?;
        if let Some(until) = known.meta.deleted {
            self.tombstones.insert(replica, Tombstone { until, kind: TombstoneKind::Deleted });
        }
        for op in write.ops {
            let task = match (op, placement) {
                (WriteOp::HardState { .. } | WriteOp::Configuration { .. }, _) => continue,
                (WriteOp::Producers { .. }, _) => {
                    (known.table, known.has_files) = (None, true);
                    continue;
                }
                (WriteOp::Append(frames), Some(placement)) => Task::Adopt(placement, frames),
                (op, _) => Task::Write(op),
            };
            // Appends are combined, so most logs have one task.
            queue(self.pending.entry(replica).or_insert_with(|| VecDeque::with_capacity(1)), task);
        }
        Ok(())
    }

    /// Adds a replica's new state of compaction, which takes effect after the groups so far.
    pub fn note_compaction(&mut self, replica: ReplicaId, state: Box<CompactionState>) {
        self.pending.entry(replica).or_default().push_back(Task::Compacted(state));
    }

    /// The same for the state of tiering.
    pub fn note_tier(&mut self, replica: ReplicaId, state: Box<TierState>) {
        self.pending.entry(replica).or_default().push_back(Task::Tiered(state));
    }

    /// Sets a state that may replace segments of a log.
    fn set_state(&mut self, replica: ReplicaId, set: impl FnOnce(&mut Log<D>)) {
        if let Some(log) = self.replicas.get_mut(&replica).and_then(|known| known.log.as_mut()) {
            set(log);
            self.removal_owed |= log.replaced_segments(LogIndex::MAX) > 0;
        }
    }

    /// Truncates logs before the group is durable. Only a mutant does this.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::write_out`].
    pub fn truncate_before_group(&mut self, writes: &[ReplicaWrite]) -> Result<(), StorageError> {
        for write in writes.iter().take(1) {
            let cuts = write
                .ops
                .iter()
                .filter(|op| matches!(op, WriteOp::Truncate { .. }))
                .cloned()
                .map(Task::Write);
            self.pending.entry(write.replica).or_default().extend(cuts);
        }
        self.apply_pending()
    }

    /// Writes the frames of all added groups to segments, without a sync, and to the tail cache.
    /// Executes truncations, resets and deletes. Returns the new end of each replica that changed
    /// since the last call.
    ///
    /// # Errors
    /// [`StorageError::Full`]: nothing is lost, call again when there is room. Any other error
    /// makes the store unusable.
    pub fn write_out(&mut self) -> Result<Vec<WrittenOut>, StorageError> {
        self.usable()?;
        self.apply_pending()?;
        let moved = std::mem::take(&mut self.moved);
        moved.iter().for_each(|replica| self.settle_arrivals(*replica));
        let far = |replica: ReplicaId| {
            let last = self.replicas.get(&replica)?.log.as_ref()?.last();
            Some(WrittenOut { replica, index: last.index, next_offset: last.next_offset })
        };
        Ok(moved.into_iter().filter_map(far).collect())
    }

    /// Whether [`SegmentSide::sync_ahead`] has something to do.
    pub fn owes_sync(&self) -> bool {
        self.write_back.due().is_some()
    }

    /// The unsynced bytes in segments. Each [`SegmentSide::sync_ahead`] reduces them while a sync
    /// is due.
    pub fn unsynced_bytes(&self) -> u64 {
        self.write_back.total()
    }

    /// Syncs one log, if one is due. Otherwise the next checkpoint would have to sync many logs,
    /// and every ack would wait for it.
    ///
    /// # Errors
    /// [`StorageError::SyncFailed`] and others of [`Log::sync`]; they make the store unusable.
    pub fn sync_ahead(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        self.write_back.due().map_or(Ok(()), |replica| self.sync_log(replica))
    }

    /// The bytes that have left [`SegmentSide::unsynced_bytes`] so far.
    pub fn synced_bytes(&self) -> u64 {
        self.write_back.done
    }

    /// A log that is worth [`SegmentSide::sync_log`], if a sync should have about `part` bytes.
    pub fn ready_for_sync(&self, part: u64) -> Option<ReplicaId> {
        self.write_back.ready(part)
    }

    /// Syncs a log, which an unfinished checkpoint then needn't do.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::sync_ahead`].
    pub fn sync_log(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        self.usable()?;
        self.write_back.synced(replica);
        if let Some(making) = &mut self.making {
            making.note_synced(replica);
        }
        let log = self.replicas.get_mut(&replica).and_then(|known| known.log.as_mut());
        log.map_or(Ok(()), Log::sync).map_err(|error| self.poison.set(error))
    }

    /// A replica that finds no room doesn't hold up the others, since their deletions make room.
    pub(super) fn apply_pending(&mut self) -> Result<(), StorageError> {
        let mut lacked = None;
        for (replica, mut tasks) in std::mem::take(&mut self.pending) {
            let mut done = self.apply_tasks(replica, &mut tasks);
            let deletion = || {
                tasks.iter().position(|task| matches!(task, Task::Write(WriteOp::Delete { .. })))
            };
            if let Some(at) =
                done.as_ref().is_err_and(StorageError::is_full).then(deletion).flatten()
            {
                tasks.drain(..at);
                done = self.apply_tasks(replica, &mut tasks);
            }
            if let Err(error) = done {
                self.pending.insert(replica, tasks);
                if !error.is_full() {
                    return Err(self.poison.judge(error));
                }
                lacked.get_or_insert(error);
            }
        }
        lacked.map_or(Ok(()), Err)
    }

    /// After an error, the task that failed is still the first.
    fn apply_tasks(
        &mut self,
        replica: ReplicaId,
        tasks: &mut VecDeque<Task>,
    ) -> Result<(), StorageError> {
        while let Some(task) = tasks.front() {
            match task {
                Task::Write(op) => self.apply(replica, op)?,
                Task::Adopt(placement, frames) => self.adopt(replica, placement, frames)?,
                Task::Compacted(state) => {
                    self.set_state(replica, |log| log.set_compaction(**state))
                }
                Task::Tiered(state) => self.set_state(replica, |log| log.set_tier(**state)),
            }
            if let Some(Task::Write(_) | Task::Adopt(..)) = tasks.pop_front() {
                self.moved.insert(replica);
            }
        }
        Ok(())
    }

    fn adopt(
        &mut self,
        replica: ReplicaId,
        placement: &Placement,
        frames: &[Frame],
    ) -> Result<(), StorageError> {
        let known = self.replicas.get_mut(&replica).ok_or_else(|| unknown(replica))?;
        let log = known.log.as_mut().ok_or_else(|| unknown(replica))?;
        log.adopt_frames(placement.generation, placement.position, frames)?;
        if placement.position == SEGMENT_HEADER_BYTES as u64 {
            self.write_back.ended_segment(replica);
        }
        // Readers go to leaders, so the page cache is left to them. A leader has voted for itself.
        if known.meta.state.vote != Some(replica) {
            log.evict_if_unread(placement.position);
        }
        Ok(())
    }

    /// Applies one operation to the segments. After an error the operation can be repeated.
    fn apply(&mut self, replica: ReplicaId, op: &WriteOp) -> Result<(), StorageError> {
        let known = self.replicas.get_mut(&replica).ok_or_else(|| unknown(replica))?;
        let log_id = known.meta.state.log;
        let log_dir = || self.paths.log(log_id);
        if let WriteOp::Create(create) = op {
            let dir = self.paths.replica(known.meta.state.log, replica);
            let identity = self.make.identity(known.meta.state.log, replica);
            let mut options = self.make.options(known.meta.state.log);
            options.segment_bytes = known.segment_bytes.unwrap_or(options.segment_bytes);
            let cache = self.make.cache.clone();
            known.log =
                Some(Log::create(self.disk.clone(), &dir, identity, create.start, options, cache)?);
            self.unsynced_dirs.extend([log_dir(), self.paths.logs.clone()]);
            return Ok(());
        }
        if let (WriteOp::Delete { .. }, None) = (op, &known.log) {
            // Its creation found no room, but may have made folders.
            if self.disk.remove_dir(&self.paths.replica(known.meta.state.log, replica)).is_ok() {
                self.unsynced_dirs.insert(log_dir());
            }
            self.replicas.remove(&replica);
            self.may_have_empty_dirs = true;
            return Ok(());
        }
        let log = known.log.as_mut().ok_or_else(|| unknown(replica))?;
        match op {
            WriteOp::Append(frames) => {
                log.append(frames)?;
                self.write_back.wrote(replica, log.unsynced_bytes());
            }
            WriteOp::Truncate { from } => log.truncate(*from)?,
            WriteOp::LogStart(offset) => {
                log.set_log_start(*offset);
                self.removal_owed |= log.has_below_log_start() || log.has_front_to_cut();
            }
            WriteOp::Reset(point) => log.reset(*point)?,
            WriteOp::Delete { .. } => {
                let known = self.replicas.remove(&replica).expect("just seen");
                self.write_back.synced(replica);
                self.state_synced.remove(&replica);
                known.log.expect("just seen").delete()?;
                self.unsynced_dirs.insert(log_dir());
                self.may_have_empty_dirs = true;
            }
            WriteOp::Direct { generation, position, frames } => {
                log.adopt(*generation, *position, frames)?
            }
            WriteOp::Create(_)
            | WriteOp::HardState { .. }
            | WriteOp::Configuration { .. }
            | WriteOp::Producers { .. } => {}
        }
        Ok(())
    }

    /// The last group that this side has got.
    pub fn last_group(&self) -> GroupNumber {
        GroupNumber(self.position.number)
    }

    /// A reader of a replica's log; `None` if it isn't here or not written out yet.
    pub fn reader(&self, replica: ReplicaId) -> Option<LogReader<D>> {
        Some(self.replicas.get(&replica)?.log.as_ref()?.reader())
    }

    /// A replica's segments as they are now.
    pub fn log_state(&self, replica: ReplicaId) -> Option<LogState> {
        Some(self.replicas.get(&replica)?.log.as_ref()?.state())
    }

    /// Sets the size at which a segment of this replica is full. No effect if the replica isn't
    /// here.
    pub fn set_segment_bytes(&mut self, replica: ReplicaId, bytes: u64) {
        if let Some(known) = self.replicas.get_mut(&replica) {
            known.segment_bytes = Some(bytes);
            if let Some(log) = &mut known.log {
                log.set_segment_bytes(bytes);
            }
        }
    }

    /// Forgets the tombstones of replicas that the catalogue has removed at or before `applied`.
    /// This must be group 0's *synced* applied index, so that a power loss can't restore an older
    /// catalogue. The next checkpoint makes the change durable.
    pub fn forget_tombstones(&mut self, applied: LogIndex) {
        let replicas = &self.replicas;
        self.tombstones
            .retain(|replica, mark| mark.until > applied || replicas.contains_key(replica));
    }

    /// Writes frames from another replica over damaged ones, beginning at `place`. When this
    /// returns [`Repaired::Intact`], the whole fault is repaired and synced.
    ///
    /// # Errors
    /// [`StorageError::Full`]: the frames don't count as repaired, call again when there is room.
    /// Any other error makes the store unusable.
    pub fn repair(
        &mut self,
        replica: ReplicaId,
        fault: &Fault,
        place: RepairPlace,
        frames: &[Frame],
    ) -> Result<Repaired, StorageError> {
        self.usable()?;
        self.apply_pending()?;
        let Some(log) = self.replicas.get_mut(&replica).and_then(|known| known.log.as_mut()) else {
            return Ok(Repaired::Gone);
        };
        log.repair(fault, place, frames).map_err(|error| self.poison.judge(error))
    }

    /// Files that the start found missing, too short or foreign, and that aren't repaired. Empty
    /// for an intact shard.
    pub fn damage(&self) -> Vec<(ReplicaId, StorageError)> {
        let logs = self
            .replicas
            .iter()
            .filter_map(|(replica, known)| Some((*replica, known.log.as_ref()?)));
        let of_logs = logs.flat_map(|(replica, log)| {
            log.damage().iter().map(move |error| (replica, error.clone()))
        });
        of_logs.chain(self.damage.iter().cloned()).collect()
    }

    /// The sizes of this side. The call reads the state of every log.
    pub fn stats(&self) -> SegmentStats {
        SegmentStats {
            data_bytes: self
                .replicas
                .values()
                .filter_map(|known| known.log.as_ref())
                .map(Log::bytes)
                .sum(),
            replicas: self.replicas.len(),
            pending: self.pending.values().map(VecDeque::len).sum(),
        }
    }

    /// The journal files that the checkpoints need.
    pub(super) fn need(&self) -> JournalNeed {
        JournalNeed::of(&self.slots)
    }

    pub(super) fn usable(&self) -> Result<(), StorageError> {
        self.poison.check()
    }
}

/// Queues an operation. Consecutive appends are combined, so that they need only one write.
fn queue(tasks: &mut VecDeque<Task>, task: Task) {
    match (tasks.back_mut(), task) {
        (Some(Task::Write(WriteOp::Append(frames))), Task::Write(WriteOp::Append(more))) => {
            frames.extend(more)
        }
        (_, task) => tasks.push_back(task),
    }
}
