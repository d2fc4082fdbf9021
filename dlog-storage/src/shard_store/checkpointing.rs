//! Makes checkpoints: everything up to one journal position becomes durable outside the journal, so
//! that older journal files can be reused.

use super::SegmentSide;
use super::journal_side::JournalNeed;
use super::segment_side::Replica;
use crate::checkpoint::producers;
use crate::checkpoint::{Checkpoint, ReplicaCheckpoint, write_slot};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::quarantine;
use crate::log::writer::Log;
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A replica's producers as of an index.
pub type ProducerTable = (ReplicaId, LogIndex, Bytes);

/// What the journal's side gives the segments' side for a checkpoint.
#[derive(Debug)]
pub struct CheckpointStart {
    pub(super) tables: Vec<ProducerTable>,
    /// The replicas to whose segments the journal's side goes on writing.
    pub(super) direct: BTreeSet<ReplicaId>,
}

/// An unfinished checkpoint. First large tables are stored, then the shard's state is captured,
/// then its folders and logs are synced.
pub(super) struct Making {
    /// Replicas whose tables are too large for the checkpoint itself.
    large: VecDeque<ReplicaId>,
    captured: Option<Captured>,
}

impl Making {
    pub(super) fn note_synced(&mut self, replica: ReplicaId) {
        if let Some(captured) = &mut self.captured {
            captured.logs.remove(&replica);
        }
    }
}

/// The shard as of one journal position.
struct Captured {
    checkpoint: Checkpoint,
    /// Folders to sync.
    dirs: VecDeque<String>,
    /// Logs to sync. If one is truncated, reset or deleted in the meantime, the journal after the
    /// position has a record of it.
    logs: BTreeSet<ReplicaId>,
}

/// The result of closing the segments' side.
#[derive(Clone, Copy, Debug)]
pub struct ClosedSegments {
    /// Sequence number of the last checkpoint.
    pub(super) sequence: u64,
    pub(super) need: JournalNeed,
}

impl<D: Disk> SegmentSide<D> {
    /// Begins a checkpoint, which [`SegmentSide::checkpoint_slice`] carries out; an unfinished one
    /// is given up. `tables` are the producers of replicas as of an index that is applied and in
    /// the log; a replica without one keeps the table that it has.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::write_out`].
    pub fn begin_checkpoint(
        &mut self,
        CheckpointStart { tables, direct }: CheckpointStart,
    ) -> Result<(), StorageError> {
        self.usable()?;
        self.making = None;
        // The tables come only once, so they are kept even if this checkpoint finds no room.
        for (replica, index, table) in tables {
            // A table that is older than the replica's current one is skipped. This happens after a
            // snapshot was installed.
            if let Some(known) =
                self.replicas.get_mut(&replica).filter(|known| known.meta.takes_table(index))
            {
                known.meta.label_producers(index);
                known.table = Some((index, table));
            }
        }
        self.apply_pending()?;
        // The journal's side has stopped writing to these segments, and all its frames are adopted.
        let released = self.replicas.iter_mut().filter(|(replica, _)| !direct.contains(replica));
        released.filter_map(|(_, known)| known.log.as_mut()).for_each(Log::release);
        let is_large = |known: &Replica<D>| {
            known.table.as_ref().is_some_and(|(_, t)| t.len() > self.table_bytes_max)
        };
        let large = self
            .replicas
            .iter()
            .filter(|(_, known)| is_large(known))
            .map(|(replica, _)| *replica)
            .collect();
        self.making = Some(Making { large, captured: None });
        Ok(())
    }

    /// The bytes of the checkpoints and producer tables that were written since the last call.
    pub fn take_checkpoint_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.checkpoint_bytes)
    }

    /// Whether a checkpoint is being made.
    pub fn is_checkpointing(&self) -> bool {
        self.making.is_some()
    }

    /// Does up to `steps` steps of the checkpoint that was begun, each with about one or two syncs.
    /// Once it is made, returns which journal files are still needed. Groups may be followed
    /// between two calls: the checkpoint is as of the call that has stored the last large table.
    ///
    /// # Errors
    /// [`StorageError::Full`]: nothing is lost, the checkpoint is given up, begin another. Any
    /// other error makes the store unusable.
    pub fn checkpoint_slice(&mut self, steps: usize) -> Result<Option<JournalNeed>, StorageError> {
        self.usable()?;
        let Some(mut making) = self.making.take() else { return Ok(None) };
        for _ in 0..steps {
            if self.step(&mut making)? {
                return Ok(Some(self.need()));
            }
        }
        self.making = Some(making);
        Ok(None)
    }

    /// Does one step. Returns whether it was the last one.
    fn step(&mut self, making: &mut Making) -> Result<bool, StorageError> {
        if let Some(replica) = making.large.pop_front() {
            self.store_large(replica)?;
            return Ok(false);
        }
        let Some(captured) = &mut making.captured else {
            making.captured = Some(self.capture()?);
            return Ok(false);
        };
        if let Some(dir) = captured.dirs.pop_front() {
            self.disk
                .sync_dir(&dir)
                .map_err(|error| self.poison.set(StorageError::sync(&dir, error)))?;
            self.unsynced_dirs.remove(&dir);
            return Ok(false);
        }
        if mutants::is(Mutant::CheckpointBeforeSegments) {
            captured.logs.clear();
        }
        if let Some(replica) = captured.logs.pop_first() {
            self.sync_log(replica)?;
            return Ok(false);
        }
        self.finish(&captured.checkpoint)?;
        Ok(true)
    }

    /// Writes a large table to a file of its own. No effect if the replica was deleted, or a
    /// snapshot has brought a newer table.
    fn store_large(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        let Some(known) =
            self.replicas.get_mut(&replica).filter(|known| known.meta.deleted.is_none())
        else {
            return Ok(());
        };
        let Some((index, table)) = &known.table else { return Ok(()) };
        let dir = self.paths.replica(known.meta.state.log, replica);
        let stored = producers::store_for_checkpoint(&self.disk, &dir, replica, *index, table);
        stored.map_err(|error| self.poison.judge(error))?;
        self.checkpoint_bytes += table.len() as u64;
        (known.table, known.has_files) = (None, true);
        Ok(())
    }

    /// Captures the shard's current state, and lists what must be synced before the checkpoint is
    /// written.
    fn capture(&mut self) -> Result<Captured, StorageError> {
        self.apply_pending()?;
        let sequence = self.sequence + 1;
        self.retire(sequence)?;
        let replicas = self.replicas.values().filter_map(entry).collect();
        let tombstones = if mutants::is(Mutant::UsedIdStartedEmpty) {
            BTreeMap::new()
        } else {
            self.tombstones.clone()
        };
        let checkpoint = Checkpoint { sequence, position: self.position, replicas, tombstones };
        let dirty =
            self.replicas.iter().filter(|(_, known)| known.log.as_ref().is_some_and(Log::is_dirty));
        let logs = dirty.map(|(replica, _)| *replica).collect();
        // This includes the removal of deleted folders, so that no folder can reappear after its
        // replica's tombstone is forgotten.
        let dirs = self.unsynced_dirs.iter().cloned().collect();
        Ok(Captured { checkpoint, dirs, logs })
    }

    fn finish(&mut self, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        // Syncing a file without a name has saved nothing, and the journal is about to be reused.
        self.paths.rescue(&self.disk).map_err(|error| self.poison.judge(error))?;
        let target = self.slots.target(self.checkpoints_since_start == 0);
        let bytes = checkpoint.encode(self.identity.cluster, self.identity.shard);
        let written = write_slot(&self.disk, &self.paths.dir, target, &bytes);
        written.map_err(|error| self.poison.judge(error))?;
        self.checkpoint_bytes += bytes.len() as u64;
        self.sequence = checkpoint.sequence;
        self.slots.set(target, checkpoint.sequence, checkpoint.position.generation);
        self.checkpoints_since_start += 1;
        self.tidy_producers(checkpoint).map_err(|error| self.poison.judge(error))?;
        self.remove_retired(checkpoint.sequence).map_err(|error| self.poison.judge(error))?;
        // No checkpoint waits to sync such a folder now.
        if self.may_have_empty_dirs && self.unsynced_dirs.is_empty() {
            self.remove_empty_dirs()?;
        }
        if self.checkpoints_since_start == 3 {
            self.tidy_quarantine().map_err(|error| self.poison.judge(error))?;
        }
        Ok(())
    }

    /// Removes the folders of logs that have no replica here any more.
    fn remove_empty_dirs(&mut self) -> Result<(), StorageError> {
        let logs = &self.paths.logs;
        let mut any = false;
        let used = BTreeSet::from_iter(
            self.replicas.values().map(|known| self.paths.log(known.meta.state.log)),
        );
        let Ok(names) = self.disk.list(logs) else { return Ok(()) };
        for dir in
            names.iter().map(|name| format!("{logs}/{name}")).filter(|dir| !used.contains(dir))
        {
            // A folder with anything in it stays.
            any |= self.disk.remove_dir(&dir).is_ok();
        }
        self.may_have_empty_dirs = false;
        if any {
            self.disk
                .sync_dir(logs)
                .map_err(|error| self.poison.set(StorageError::sync(logs, error)))
        } else {
            Ok(())
        }
    }

    /// Removes producer files that neither this checkpoint, the previous one nor the journal after
    /// them needs. These are the files with lower labels, because labels never decrease.
    fn tidy_producers(&mut self, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        for entry in &checkpoint.replicas {
            let Some(known) = self.replicas.get_mut(&entry.state.replica) else { continue };
            // The label in the older checkpoint is known only from the second checkpoint after a
            // start on.
            let older = known.producers.filter(|older| Some(*older) != known.tidied);
            if let Some(older) = older
                && known.has_files
            {
                let dir = self.paths.replica(entry.state.log, entry.state.replica);
                known.has_files = producers::remove_before(&self.disk, &dir, older)?;
                known.tidied = Some(older);
            }
            known.producers = entry.producers;
        }
        Ok(())
    }

    /// Removes what the start moved into quarantine, once both checkpoints are newer than the
    /// start: the journal's replay has written those frames again.
    fn tidy_quarantine(&mut self) -> Result<(), StorageError> {
        for (replica, known) in &self.replicas {
            let dir = self.paths.replica(known.meta.state.log, *replica);
            if known.log.as_ref().is_some_and(|log| log.damage().is_empty()) {
                quarantine::remove_quarantined(&self.disk, &dir)?;
            }
        }
        Ok(())
    }

    /// Closes this side: writes out all frames, makes a last checkpoint, and saves indexes. Then
    /// call [`JournalSide::close`](super::JournalSide::close). No other call may follow.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::checkpoint_slice`]. The next start then recovers as after a
    /// crash.
    pub fn close(&mut self, tables: Vec<ProducerTable>) -> Result<ClosedSegments, StorageError> {
        self.begin_checkpoint(CheckpointStart { tables, direct: BTreeSet::new() })?;
        while self.is_checkpointing() {
            self.checkpoint_slice(usize::MAX)?;
        }
        for log in self.replicas.values_mut().filter_map(|known| known.log.as_mut()) {
            log.close()?;
        }
        Ok(ClosedSegments { sequence: self.sequence, need: self.need() })
    }
}

/// The checkpoint's entry of a replica. All operations are written out at this point, so no delete
/// is pending.
fn entry<D: Disk>(known: &Replica<D>) -> Option<ReplicaCheckpoint> {
    let meta = &known.meta;
    let table = known.table.as_ref().filter(|(index, _)| Some(*index) == meta.producers);
    Some(ReplicaCheckpoint {
        state: meta.recorded(),
        producers: meta.producers,
        table: table.map(|(_, table)| table.clone()),
        log_state: known.log.as_ref()?.state(),
    })
}
