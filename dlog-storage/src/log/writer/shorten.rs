//! Removes frames from a [`Log`]: truncation, reset, retention, compaction, tiering, deletion.

use super::{Live, Log, Retired};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::quarantine;
use crate::log::view::SegmentView;
use dlog_core::compaction::CompactionState;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::TierState;
use dlog_core::write::LogPoint;
use dlog_core::{LogIndex, Offset};
use std::sync::Arc;

impl<D: Disk> Log<D> {
    /// Removes every frame at or above `from`, if there are any. No bytes are overwritten. The
    /// truncation must already be durable in the journal.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if `from` is at or below the local start;
    /// [`StorageError::Corrupt`] if damage hides the frame's position; [`StorageError::Io`].
    pub fn truncate(&mut self, from: LogIndex) -> Result<(), StorageError> {
        self.usable()?;
        if from > self.last.index {
            return Ok(());
        }
        if from <= self.local_start.index {
            let detail = format!("{}: a cut at {from:?} is below the local start", self.shared.dir);
            return Err(StorageError::Invalid { detail });
        }
        let keep = self.segments.partition_point(|live| live.at.segment.start.index.next() < from);
        let end = match keep.checked_sub(1) {
            Some(at) => Some(self.find_end(&self.segments[at].at, from.previous())?),
            None => None,
        };
        let gone = self.segments.split_off(keep);
        if let (Some(live), Some((point, position))) = (self.segments.last_mut(), end) {
            if let Some(open) = &live.open {
                open.forget_from(position);
            }
            live.end_here(position, point);
        }
        self.last = end.map_or(self.local_start, |(point, _)| point);
        let kept = self.term_starts.partition_point(|start| start.index < from);
        Arc::make_mut(&mut self.term_starts).truncate(kept);
        self.shared.cache.truncate(self.shared.identity.replica, from);
        self.renew_ended();
        self.publish();
        self.remove(gone)
    }

    /// Empties the log, which then continues after `at`. The reset must already be durable in the
    /// journal. The log start stays: earlier records may follow in chunks, or be tiered.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn reset(&mut self, at: LogPoint) -> Result<(), StorageError> {
        self.usable()?;
        let gone = std::mem::take(&mut self.segments);
        (self.local_start, self.last) = (at, at);
        (self.compaction, self.tier) = Default::default();
        if mutants::is(Mutant::ResetRaisesLogStart) {
            self.log_start = self.log_start.max(at.next_offset);
        }
        self.term_starts = Arc::default();
        self.shared.cache.forget(self.shared.identity.replica);
        self.renew_ended();
        self.publish();
        self.remove(gone)
    }

    /// Raises the first readable offset to `offset`. A lower value has no effect. No file is
    /// removed.
    pub fn set_log_start(&mut self, offset: Offset) {
        self.log_start = self.log_start.max(offset);
        self.publish();
    }

    /// Ends the active segment, so that the next append begins a new one. An empty segment stays
    /// active. The journal's side must have stopped writing to it, and all its frames must have
    /// been adopted ([`Log::adopt`]).
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn end_segment(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        let holds_some =
            |live: &Live<D>| !live.at.ended && live.at.last.index > live.at.segment.start.index;
        if !self.segments.last().is_some_and(holds_some) {
            return Ok(());
        }
        self.truncate_tail()?;
        let live = self.segments.last_mut().expect("just seen");
        live.end_here(live.at.end, live.at.last);
        self.renew_ended();
        self.publish();
        Ok(())
    }

    /// Whether the first segment is completely below the log start.
    pub fn has_below_log_start(&self) -> bool {
        self.segments.first().is_some_and(|live| self.is_below(&live.at))
    }

    /// Whether a segment has offsets below the log start and none above. Always false for a log
    /// without offsets.
    fn is_below(&self, at: &SegmentView<D>) -> bool {
        at.segment.start.next_offset < self.log_start && at.last.next_offset <= self.log_start
    }

    /// Retires the segments that are completely below the log start and have no frame above the
    /// index `through`. Returns whether there were any. If the active segment is among them, it is
    /// ended first. The local start moves to the end of these segments at once. Their files stay
    /// until [`Log::remove_retired`], because a checkpoint may still name them. `through` is the
    /// last index that the producer table of the next checkpoint includes: a start from that
    /// checkpoint reads only later frames.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn retire_below_log_start(&mut self, through: LogIndex) -> Result<bool, StorageError> {
        let goes = |live: &&Live<D>| {
            self.is_below(&live.at) && live.at.last.index <= through && !live.shared
        };
        self.retire_first(self.segments.iter().take_while(goes).count())
    }

    /// Sets the state of compaction, as of an entry that is committed. Readers use its clean part
    /// as soon as the log has the finish entry.
    pub fn set_compaction(&mut self, state: CompactionState) {
        self.compaction = state;
        self.publish();
    }

    /// Sets the state of tiering, as of an entry that is committed.
    pub fn set_tier(&mut self, state: TierState) {
        self.tier = state;
        self.publish();
    }

    /// The number of the first segments that the clean part or the object store replaces, given the
    /// last index that the producer table includes. A start from the next checkpoint learns of the
    /// replacement only there.
    pub fn replaced_segments(&self, through: LogIndex) -> usize {
        let through = through.min(self.last.index);
        let open =
            if mutants::is(Mutant::DroppedBeforeFinish) { self.compaction.open } else { None };
        let copies = open.or(self.compaction.finished.map(|finished| finished.copies));
        let copies = copies.filter(|copies| copies.last <= through);
        let is_replaced = |at: &SegmentView<D>| {
            copies.is_some_and(|copies| at.last.index < copies.pass.keep_from)
                || (at.ended && self.tier.as_of <= through && self.tier.replaces(at.last))
        };
        self.segments.iter().take_while(|live| is_replaced(&live.at)).count()
    }

    /// Retires the segments of [`Log::replaced_segments`]. Returns whether there were any.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn retire_replaced(&mut self, through: LogIndex) -> Result<bool, StorageError> {
        self.retire_first(self.replaced_segments(through))
    }

    /// Retires segments of a log with a state machine, whose state is synced as of entry `through`.
    /// These are segments without an entry above `through`. The newest of them are kept: those with
    /// the last `keep` entries, up to `keep_bytes` bytes. The active segment always stays.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn retire_synced(
        &mut self,
        through: LogIndex,
        keep: u64,
        keep_bytes: u64,
    ) -> Result<bool, StorageError> {
        self.retire_first(self.synced_segments(through, keep, keep_bytes))
    }

    /// The number of segments that [`Log::retire_synced`] would retire.
    pub fn synced_segments(&self, through: LogIndex, keep: u64, keep_bytes: u64) -> usize {
        let is_synced = |live: &&Live<D>| live.at.last.index <= through;
        let closed = self.segments.len().saturating_sub(1);
        let synced = self.segments[..closed].iter().take_while(is_synced).count();
        let mut bytes = 0;
        let kept = self.segments[..synced].iter().rev().take_while(|live| {
            // Each lost election may end a tiny segment, so all count as full ones.
            bytes += live.at.end.max(self.segment_bytes);
            live.at.last.index.0.saturating_add(keep) > through.0 && bytes <= keep_bytes
        });
        synced - kept.count()
    }

    fn retire_first(&mut self, count: usize) -> Result<bool, StorageError> {
        self.usable()?;
        if count == 0 {
            return Ok(false);
        }
        if count == self.segments.len() {
            self.end_segment()?;
        }
        let gone: Vec<Live<D>> = self.segments.drain(..count).collect();
        self.local_start = gone[count - 1].at.last;
        self.clip_term_starts();
        self.retired.extend(gone.iter().flat_map(|live| Retired::files_of(&live.at)));
        self.renew_ended();
        self.publish();
        Ok(true)
    }

    /// Notes that a checkpoint with this sequence number is being made from the log's current
    /// state. It doesn't name the retired segments.
    pub fn note_checkpoint(&mut self, sequence: u64) {
        for retired in &mut self.retired {
            retired.unnamed_since.get_or_insert(sequence);
        }
    }

    /// Whether files wait for [`Log::remove_retired`].
    pub fn has_retired(&self) -> bool {
        !self.retired.is_empty()
    }

    /// Removes the retired files that neither the checkpoint `sequence` nor the previous one names.
    /// The checkpoint must be durable. A reader with an open file can still read it. Returns the
    /// number of freed bytes.
    ///
    /// # Errors
    /// [`StorageError::Io`]; call again.
    pub fn remove_retired(&mut self, sequence: u64) -> Result<u64, StorageError> {
        self.usable()?;
        let mut bytes = 0;
        let mut at = 0;
        while let Some(retired) = self.retired.get(at) {
            if retired.unnamed_since.is_none_or(|since| since >= sequence) {
                at += 1;
                continue;
            }
            quarantine::remove_gently(&self.shared.disk, &retired.path)?;
            bytes += self.retired.swap_remove(at).bytes;
            self.names_unsynced = true;
            self.shared.close_recent();
        }
        Ok(bytes)
    }

    /// Moves the first term start to the first frame of this log, and removes earlier ones.
    pub(super) fn clip_term_starts(&mut self) {
        let first = self.local_start.index.next();
        let below = self.term_starts.partition_point(|start| start.index <= first);
        if below > 0 {
            let starts = Arc::make_mut(&mut self.term_starts);
            starts.drain(..below - 1);
            if first > self.last.index {
                starts.clear();
            } else if starts[0].index < first {
                starts[0].index = first;
                starts[0].offset = self.local_start.next_offset;
            }
        }
    }

    /// Removes the files of segments. A reader with an open file can still read it.
    fn remove(&mut self, gone: Vec<Live<D>>) -> Result<(), StorageError> {
        self.shared.close_recent();
        for live in gone {
            self.names_unsynced = true;
            quarantine::remove_if_there(&self.shared.disk, &live.at.segment.path())?;
            quarantine::remove_if_there(&self.shared.disk, &live.at.segment.index_path())?;
        }
        Ok(())
    }

    /// Deletes the folder and everything in it. A reader with an open segment can still read it.
    /// The caller must sync the parent folder.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn delete(mut self) -> Result<(), StorageError> {
        self.shared.cache.forget(self.shared.identity.replica);
        self.segments.clear();
        (self.last, self.term_starts) = (self.local_start, Arc::default());
        self.renew_ended();
        self.publish();
        self.shared.close_recent();
        quarantine::remove_folder(&self.shared.disk, &self.shared.dir)
    }

    /// Deletes the files in quarantine and returns the number of bytes. The log never does this by
    /// itself, since a file may be the last copy of its records.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn remove_quarantined(&mut self) -> Result<u64, StorageError> {
        quarantine::remove_quarantined(&self.shared.disk, &self.shared.dir)
    }
}
