//! [`ShardStore`]: all files of one shard. One journal group is one write and one sync for all
//! replicas of the shard.
//!
//! The store has two sides. The [`JournalSide`] makes groups durable. The [`SegmentSide`] writes
//! the frames of durable groups to segments, where readers see them, and makes checkpoints, so that
//! journal files can be reused. The first passes durable groups to the second, in order. The second
//! passes [`JournalNeed`] back. So each side may have its own thread ([`ShardStore::split`]), and
//! no ack waits for a segment, except for large writes that go there directly
//! ([`DirectWriteOptions`]). A `ShardStore` combines both sides for callers that drive them step by
//! step.
//!
//! The store starts no thread and reads no clock. A caller repeats two steps.
//! [`commit`](ShardStore::commit) makes the queued writes durable, and then they may be
//! acknowledged. [`write_out`](ShardStore::write_out) brings the segments up to date. Between
//! rounds, in any order: [`seal`](ShardStore::seal) when idle, [`prepare`](ShardStore::prepare)
//! slices of the next journal file, and a checkpoint when one is wanted:
//! [`begin_checkpoint`](ShardStore::begin_checkpoint), then slices of it.

mod checkpointing;
mod direct_write;
mod journal_side;
mod open;
mod retaining;
mod segment_side;
#[cfg(test)]
pub(crate) mod shard_model;
mod write_back;

use crate::checkpoint::Tombstone;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::journal::{GroupWeight, JournalOptions};
use crate::log::log_state::{LogOptions, LogState};
use crate::log::reader::LogReader;
use crate::state_store::state_logs::StateLogs;
pub use checkpointing::{CheckpointStart, ClosedSegments, ProducerTable};
pub use direct_write::DirectWriteOptions;
use dlog_core::limits::{
    CHECKPOINT_TABLE_BYTES_MAX, SEGMENT_UNSYNCED_BYTES_MAX, SHARD_UNSYNCED_BYTES_MAX,
    TAIL_CACHE_BYTES,
};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{LogPoint, ReplicaWrite};
use dlog_core::{ClusterId, GroupNumber, LogIndex, Offset, ReplicaId, ShardId};
pub use journal_side::{DurableGroup, JournalNeed, JournalSide};
pub use segment_side::{SegmentSide, SegmentStats};
use std::collections::VecDeque;

/// The node and shard that the store belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardIdentity {
    /// The cluster id, which is in every file.
    pub cluster: ClusterId,
    /// The shard's number on its node.
    pub shard: ShardId,
}

/// The settings of a shard's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreOptions {
    /// The journal's files.
    pub journal: JournalOptions,
    /// The logs' segments. A replica may have its own segment size.
    pub log: LogOptions,
    /// Bytes of recent frames kept for readers, for all replicas of the shard together.
    pub tail_cache_bytes: usize,
    /// Unsynced bytes in a log's segments at which the log is synced, without waiting for the next
    /// checkpoint.
    pub segment_unsynced_bytes: u64,
    /// Unsynced bytes of all logs together above which the logs that were written to longest ago
    /// are synced, too.
    pub shard_unsynced_bytes: u64,
    /// The same for the number of logs with unsynced bytes. When a file handle is needed for
    /// another file, closing such a log's file costs a sync.
    pub unsynced_logs: usize,
    /// The largest producer table, in bytes, that is stored in the checkpoint itself. A larger one
    /// has a file of its own.
    pub checkpoint_table_bytes: usize,
    /// Which frames go to their segment directly.
    pub direct_write: DirectWriteOptions,
    /// Logs with a state machine.
    pub state_logs: StateLogs,
}

impl Default for StoreOptions {
    fn default() -> StoreOptions {
        StoreOptions {
            journal: JournalOptions::default(),
            log: LogOptions::default(),
            tail_cache_bytes: TAIL_CACHE_BYTES,
            segment_unsynced_bytes: SEGMENT_UNSYNCED_BYTES_MAX,
            shard_unsynced_bytes: SHARD_UNSYNCED_BYTES_MAX,
            unsynced_logs: usize::MAX,
            checkpoint_table_bytes: CHECKPOINT_TABLE_BYTES_MAX,
            direct_write: DirectWriteOptions::default(),
            state_logs: StateLogs::default(),
        }
    }
}

/// The end of a replica's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenOut {
    pub replica: ReplicaId,
    /// The last frame that readers can find.
    pub index: LogIndex,
    /// The offset after it.
    pub next_offset: Offset,
}

/// Sizes of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Bytes of all journal files, spare ones included.
    pub journal_bytes: u64,
    /// Journal files, spare ones included.
    pub journal_files: usize,
    /// Journal files that a checkpoint still needs, the current one included.
    pub journal_files_needed: usize,
    pub last_group: GroupNumber,
    /// Sizes of the segments' side.
    pub segments: SegmentStats,
}

/// All files of one shard.
///
/// Invariants: `segments` has got every durable group except those in `between`; after an error
/// that leaves a write in doubt, every call fails.
pub struct ShardStore<D: Disk> {
    journal: JournalSide<D>,
    segments: SegmentSide<D>,
    /// Durable groups that the segments' side hasn't got yet. After [`ShardStore::split`] the
    /// caller's threads pass them on instead.
    between: VecDeque<DurableGroup>,
    started_clean: bool,
    found_torn: bool,
}

impl<D: Disk> ShardStore<D> {
    /// Makes all writes durable in one group, with one write and one sync. Writes without
    /// operations only note a commit index, which is stored with the replica's next record. If
    /// there are no other writes, nothing is written.
    ///
    /// # Errors
    /// The same as for [`JournalSide::commit_from`].
    pub fn commit(&mut self, mut writes: Vec<ReplicaWrite>) -> Result<GroupNumber, StorageError> {
        self.commit_from(&mut writes)
    }

    /// Does what [`ShardStore::commit`] does. After an error the writes stay in `writes`, so that
    /// the caller can try again.
    ///
    /// # Errors
    /// The same as for [`JournalSide::commit_from`].
    pub fn commit_from(
        &mut self,
        writes: &mut Vec<ReplicaWrite>,
    ) -> Result<GroupNumber, StorageError> {
        self.usable()?;
        if mutants::is(Mutant::TruncateBeforeGroup) {
            self.catch_up();
            self.segments.truncate_before_group(writes)?;
        }
        let group = self.journal.commit_from(writes)?;
        self.between.push_back(group);
        Ok(self.last_group())
    }

    /// Notes a commit index. It is stored with the replica's next record.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if the replica isn't here.
    pub fn note_commit(
        &mut self,
        replica: ReplicaId,
        commit: LogIndex,
    ) -> Result<(), StorageError> {
        let log = self.journal.log_of(replica).ok_or_else(|| unknown(replica))?;
        self.commit(vec![ReplicaWrite { replica, log, commit, ops: Vec::new() }]).map(drop)
    }

    /// Hands every durable group to the segments' side.
    fn catch_up(&mut self) {
        self.between.drain(..).for_each(|group| self.segments.follow(group));
    }

    /// Writes durable frames into their segments, unsynced, and into the tail cache. Carries out
    /// truncations, resets and deletes, and syncs logs with many unsynced bytes. Returns the new
    /// end of each replica that changed since the last call.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::write_out`] and [`SegmentSide::sync_ahead`].
    pub fn write_out(&mut self) -> Result<Vec<WrittenOut>, StorageError> {
        self.usable()?;
        self.catch_up();
        let written = self.segments.write_out()?;
        self.segments.sync_ahead()?;
        Ok(written)
    }

    /// Writes all frames of these replicas directly from now on, as [`JournalSide::write_once`]
    /// does.
    #[cfg(test)]
    pub(crate) fn write_once(&mut self, replicas: &[ReplicaId]) -> Result<(), StorageError> {
        self.write_out()?;
        self.journal.note_written(self.segments.last_group());
        self.journal.write_once(replicas.iter().copied().collect());
        Ok(())
    }

    /// Writes a seal, which proves that the last sync returned. Call it when the shard is idle
    /// after a sync. A second call has no effect.
    ///
    /// # Errors
    /// The disk's errors; the store is unusable then.
    pub fn seal(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        self.journal.seal()
    }

    /// Continues to prepare the next journal file, and writes about `bytes` bytes. Returns `true`
    /// if there is nothing left to do.
    ///
    /// # Errors
    /// [`StorageError::Full`]: call again later. Any other error makes the store unusable.
    pub fn prepare(&mut self, bytes: u64) -> Result<bool, StorageError> {
        self.usable()?;
        self.journal.prepare(bytes)
    }

    /// The same as for [`JournalSide::next_group`].
    pub fn next_group(
        &self,
        queued: impl Iterator<Item = GroupWeight>,
        target: usize,
    ) -> (usize, GroupWeight) {
        self.journal.next_group(queued, target)
    }

    /// The same as for [`JournalSide::has_room`].
    pub fn has_room(&self, group: GroupWeight) -> bool {
        self.journal.has_room(group)
    }

    /// Whether a checkpoint is due. See [`JournalSide::wants_checkpoint`].
    pub fn wants_checkpoint(&self) -> bool {
        self.journal.wants_checkpoint()
    }

    /// Makes everything up to the last group durable outside the journal, and frees the journal
    /// files that no checkpoint needs: [`ShardStore::begin_checkpoint`] and all of its slices at
    /// once.
    ///
    /// # Errors
    /// The same as for [`ShardStore::checkpoint_slice`].
    pub fn checkpoint(&mut self, tables: Vec<ProducerTable>) -> Result<(), StorageError> {
        self.begin_checkpoint(tables)?;
        while !self.checkpoint_slice(usize::MAX)? {}
        Ok(())
    }

    /// Begins a checkpoint, which [`ShardStore::checkpoint_slice`] carries out; an unfinished one
    /// is given up. `tables` are the producers of replicas as of an index that is applied and in
    /// the log; a replica without one keeps the table that it has.
    ///
    /// # Errors
    /// The same as for [`ShardStore::write_out`].
    pub fn begin_checkpoint(&mut self, tables: Vec<ProducerTable>) -> Result<(), StorageError> {
        self.usable()?;
        self.catch_up();
        self.segments.begin_checkpoint(self.journal.note_tables(tables))
    }

    /// Whether a checkpoint is being made.
    pub fn is_checkpointing(&self) -> bool {
        self.segments.is_checkpointing()
    }

    /// Does up to `steps` steps of the checkpoint that was begun, each with about one or two syncs.
    /// True if none is left to do. Commits are allowed between two calls.
    ///
    /// # Errors
    /// The same as for [`SegmentSide::checkpoint_slice`].
    pub fn checkpoint_slice(&mut self, steps: usize) -> Result<bool, StorageError> {
        self.usable()?;
        if let Some(need) = self.segments.checkpoint_slice(steps)? {
            self.journal.free(need)?;
        }
        Ok(!self.is_checkpointing())
    }

    /// Closes the shard: writes out all frames, makes a last checkpoint, saves indexes, and records
    /// the clean stop.
    ///
    /// # Errors
    /// The same as for [`ShardStore::checkpoint`]; the next start then recovers as after a crash.
    pub fn close(mut self, tables: Vec<ProducerTable>) -> Result<(), StorageError> {
        self.usable()?;
        self.catch_up();
        let closed = self.segments.close(tables)?;
        self.journal.close(closed)
    }

    /// Returns the two sides, so that each can run on its own thread. Pass every group of the first
    /// side to [`SegmentSide::follow`], in order, and every [`JournalNeed`] of the second side to
    /// [`JournalSide::free`].
    pub fn split(mut self) -> (JournalSide<D>, SegmentSide<D>) {
        self.catch_up();
        (self.journal, self.segments)
    }

    /// A reader of a replica's log; `None` if it isn't here or not written out yet.
    pub fn reader(&self, replica: ReplicaId) -> Option<LogReader<D>> {
        self.segments.reader(replica)
    }

    /// A replica's segments as they are now.
    pub fn log_state(&self, replica: ReplicaId) -> Option<LogState> {
        self.segments.log_state(replica)
    }

    /// The shard's replicas, in rising order.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.journal.replicas()
    }

    /// Ends a replica's active segment, so that retention can remove it. No effect if the segment
    /// is empty or the replica isn't on this shard.
    ///
    /// # Errors
    /// The disk's errors; the store is unusable then.
    pub fn end_segment(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        self.usable()?;
        self.journal.release_segment(replica);
        self.catch_up();
        self.segments.end_segment(replica)
    }

    /// Deleted and retired replicas whose ids must not be started again.
    pub fn known_tombstones(&self) -> impl Iterator<Item = (ReplicaId, Tombstone)> {
        self.journal.known_tombstones()
    }

    /// Forgets the tombstones of replicas that the catalogue has removed at or before `applied`.
    /// This must be group 0's *synced* applied index, so that a power loss can't restore an older
    /// catalogue. The next checkpoint makes the change durable.
    pub fn forget_tombstones(&mut self, applied: LogIndex) {
        self.catch_up();
        self.journal.forget_tombstones(applied);
        self.segments.forget_tombstones(applied);
    }

    /// The same as for [`SegmentSide::note_state_synced`].
    pub fn note_state_synced(&mut self, replica: ReplicaId, applied: LogIndex) {
        self.catch_up();
        self.segments.note_state_synced(replica, applied);
    }

    /// Whether files wait for a checkpoint before they can be removed.
    pub fn owes_removal(&self) -> bool {
        self.segments.owes_removal()
    }

    /// The same as for [`SegmentSide::take_local_starts`].
    pub fn take_local_starts(&mut self) -> Vec<(ReplicaId, LogPoint)> {
        self.segments.take_local_starts()
    }

    /// Files that the start found missing, too short or foreign, and that aren't repaired. Empty
    /// for an intact shard.
    pub fn damage(&self) -> Vec<(ReplicaId, StorageError)> {
        self.segments.damage()
    }

    /// Sizes.
    pub fn stats(&self) -> StoreStats {
        let mut stats = self.journal.stats();
        stats.segments = self.segments.stats();
        stats.segments.pending += self.between.len();
        stats
    }

    /// The last group that is durable.
    pub fn last_group(&self) -> GroupNumber {
        self.journal.last_group()
    }

    /// Whether the last stop was a clean one.
    pub fn started_clean(&self) -> bool {
        self.started_clean
    }

    /// Whether the start dropped a group that was never acknowledged.
    pub fn found_torn_group(&self) -> bool {
        self.found_torn
    }

    fn usable(&self) -> Result<(), StorageError> {
        self.journal.usable()?;
        self.segments.usable()
    }
}

fn unknown(replica: ReplicaId) -> StorageError {
    StorageError::Invalid { detail: format!("replica {replica} is not on this shard") }
}

/// The error that made a side unusable, if there was one.
#[derive(Debug, Default)]
struct Poison(Option<String>);

impl Poison {
    fn check(&self) -> Result<(), StorageError> {
        match &self.0 {
            Some(reason) => Err(StorageError::Poisoned { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    /// Makes the side unusable because of this error.
    fn set(&mut self, error: StorageError) -> StorageError {
        self.0 = Some(error.to_string());
        error
    }

    /// Returns an error after which the call can be repeated. Any other error makes the store
    /// unusable.
    fn judge(&mut self, error: StorageError) -> StorageError {
        match error {
            StorageError::Full { .. } | StorageError::JournalFull { .. } => error,
            other => self.set(other),
        }
    }
}

#[cfg(test)]
mod compaction_tests;
#[cfg(test)]
mod direct_write_tests;
#[cfg(test)]
mod pass_tests;
#[cfg(test)]
mod retention_tests;
#[cfg(test)]
mod round_tests;
#[cfg(test)]
mod tests;
