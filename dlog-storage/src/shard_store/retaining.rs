//! Retention in the store: one checkpoint drops the segments below the log start, and those that
//! compaction or tiering has replaced. The next one removes their files, when no checkpoint names
//! them.
//!
//! A log with a state machine has no offsets. Its segments are dropped when the state store has
//! synced their entries. The state store never loses synced entries, so a start needs only later
//! ones, whichever checkpoint it uses.

use super::segment_side::{Replica, SegmentSide};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::writer::Log;
use crate::log::writer::times::Arrival;
use dlog_core::write::LogPoint;
use dlog_core::{LogId, LogIndex, ReplicaId, TimestampMs};

/// The most arrivals that wait for one replica's entries, and the most replicas with such arrivals.
/// This is more than there are messages in flight. If an arrival is dropped, records are only kept
/// longer.
const ARRIVALS_MAX: usize = 1024;
/// A checkpoint cuts no further segment once it has copied so many bytes. The copies need room on a
/// disk that may be full, and the flusher writes nothing else meanwhile.
const CUT_BYTES_PER_CHECKPOINT: u64 = 16 * dlog_core::limits::MIB as u64;

impl<D: Disk> Replica<D> {
    /// The last entry of a state machine's log that only followers may still need. Frames that
    /// aren't committed always stay, because a state from a snapshot may be ahead of the log.
    fn compactable(&self, state_synced: LogIndex) -> LogIndex {
        state_synced.min(self.meta.recorded_commit())
    }
}

impl<D: Disk> SegmentSide<D> {
    /// The replicas whose local start moved since the last call, each with the point before its
    /// first frame. Older frames are not readable on this replica, so a follower that needs them
    /// gets a snapshot.
    pub fn take_local_starts(&mut self) -> Vec<(ReplicaId, LogPoint)> {
        let moved = std::mem::take(&mut self.started_later);
        let start =
            |replica| Some((replica, self.replicas.get(&replica)?.log.as_ref()?.local_start()));
        moved.into_iter().filter_map(start).collect()
    }

    /// Ends a replica's active segment, so that retention can remove it. No effect if the segment
    /// is empty, the replica isn't on this shard, or the disk is full. The journal's side must have
    /// stopped writing to it
    /// ([`JournalSide::release_segment`](super::JournalSide::release_segment)).
    ///
    /// # Errors
    /// The disk's errors; the store is unusable then.
    pub fn end_segment(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        self.usable()?;
        match self.apply_pending() {
            // Ending the segment now would lose frames that aren't adopted yet. Retention tries
            // again later.
            Err(StorageError::Full { .. }) => return Ok(()),
            done => done?,
        }
        let log = self.replicas.get_mut(&replica).and_then(|known| known.log.as_mut());
        let Some(log) = log else { return Ok(()) };
        log.end_segment().map_err(|error| self.poison.judge(error))?;
        self.removal_owed |= log.has_front_to_cut();
        Ok(())
    }

    /// Adopts the arrival time of an entry on another replica ([`Log::note_arrival`]). If this
    /// shard doesn't have the entry yet, the time is kept until it does.
    pub fn note_arrival(&mut self, replica: ReplicaId, arrival: Arrival) {
        if self.arrivals.len() > ARRIVALS_MAX {
            self.arrivals.clear();
        }
        let arrivals = self.arrivals.entry(replica).or_default();
        arrivals.drain(..(arrivals.len() + 1).saturating_sub(ARRIVALS_MAX));
        arrivals.push(arrival);
        self.settle_arrivals(replica);
    }

    /// Applies the waiting arrival times of entries that the replica has received.
    pub(super) fn settle_arrivals(&mut self, replica: ReplicaId) {
        let Some(arrivals) = self.arrivals.get_mut(&replica) else { return };
        let Some(log) = self.replicas.get_mut(&replica).and_then(|known| known.log.as_mut()) else {
            return;
        };
        let last = log.last().index;
        arrivals
            .extract_if(.., |arrival| arrival.index <= last)
            .for_each(|arrival| log.note_arrival(&arrival));
        if arrivals.is_empty() {
            self.arrivals.remove(&replica);
        }
    }

    /// Corrects arrival times after a jump of the system's wall clock ([`Log::note_clock_jump`]).
    pub fn note_clock_jump(&mut self, since: TimestampMs, by_ms: i64, now: TimestampMs) {
        self.replicas.values_mut().filter_map(|known| known.log.as_mut()).for_each(|log| {
            log.note_clock_jump(since, by_ms, now);
        });
    }

    /// Writes the corrected times to the files ([`Log::restore_times`]).
    pub fn restore_times(&mut self) {
        self.replicas
            .values_mut()
            .filter_map(|known| known.log.as_mut())
            .for_each(Log::restore_times);
    }

    /// Whether files wait for a checkpoint before they can be removed.
    pub fn owes_removal(&self) -> bool {
        self.removal_owed
    }

    /// Handles that the catalogue is durable up to `applied`. Forgets tombstones
    /// ([`SegmentSide::forget_tombstones`]) and allows the compaction of group 0's log.
    pub fn note_catalogue_synced(&mut self, applied: LogIndex) {
        self.forget_tombstones(applied);
        let group_zero =
            self.replicas.iter().find(|(_, known)| known.meta.state.log == LogId::GROUP_ZERO);
        if let Some(replica) = group_zero.map(|(replica, _)| *replica) {
            self.note_state_synced(replica, applied);
        }
    }

    /// Notes that a replica's state is synced up to `applied`. The next checkpoints drop older
    /// entries of its log, except those that are kept for followers that were briefly offline. No
    /// effect if the replica isn't here.
    pub fn note_state_synced(&mut self, replica: ReplicaId, applied: LogIndex) {
        let Some(known) = self.replicas.get(&replica) else { return };
        let synced = self.state_synced.entry(replica).or_default();
        *synced = applied.max(*synced);
        let Some(options) = self.make.state_logs.of(known.meta.state.log) else { return };
        let through = known.compactable(*synced);
        let goes = |log: &Log<D>| {
            log.synced_segments(through, options.kept_entries, options.kept_bytes) > 0
        };
        self.removal_owed |= known.log.as_ref().is_some_and(goes);
    }

    /// Retires segments that aren't needed, so that the checkpoint with this sequence doesn't name
    /// them.
    pub(super) fn retire(&mut self, sequence: u64) -> Result<(), StorageError> {
        let mut copied = 0;
        for (replica, known) in &mut self.replicas {
            let through =
                known.compactable(self.state_synced.get(replica).copied().unwrap_or_default());
            let Some(log) = known.log.as_mut() else { continue };
            let retired =
                match (self.make.state_logs.of(known.meta.state.log), known.meta.producers) {
                    (Some(options), _) => {
                        log.retire_synced(through, options.kept_entries, options.kept_bytes)
                    }
                    (None, Some(through)) => retire_deleted(log, through, &mut copied),
                    (None, None) => Ok(false),
                };
            match retired {
                Ok(false) => {}
                Ok(true) => {
                    known.meta.local_start = known.meta.local_start.max(log.local_start().index);
                    self.started_later.insert(*replica);
                }
                Err(error) => return Err(self.poison.judge(error)),
            }
            log.note_checkpoint(sequence);
        }
        Ok(())
    }

    /// Removes the files that neither this checkpoint nor the previous one names.
    pub(super) fn remove_retired(&mut self, sequence: u64) -> Result<(), StorageError> {
        let mut owed = false;
        for log in self.replicas.values_mut().filter_map(|known| known.log.as_mut()) {
            if log.has_retired() {
                log.remove_retired(sequence)?;
            }
            // More may have been replaced after this checkpoint took its tables.
            owed |= log.has_retired()
                || log.replaced_segments(LogIndex::MAX) > 0
                || log.has_front_to_cut();
        }
        self.removal_owed = owed;
        Ok(())
    }
}

/// Retires what a partition's log no longer needs. Returns whether its local start has moved.
/// `copied` counts the bytes of this checkpoint's cuts.
fn retire_deleted<D: Disk>(
    log: &mut Log<D>,
    through: LogIndex,
    copied: &mut u64,
) -> Result<bool, StorageError> {
    let is_retired = log.retire_replaced(through)? | log.retire_below_log_start(through)?;
    let cut = if *copied < CUT_BYTES_PER_CHECKPOINT { log.cut_front(through)? } else { 0 };
    *copied += cut;
    Ok(is_retired || cut > 0)
}
