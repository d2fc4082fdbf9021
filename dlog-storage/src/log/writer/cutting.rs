//! Frees the deleted front of a segment that is larger than segments now get. Its other frames are
//! copied to a new file, which takes its place. A checkpoint names either file, and the old one is
//! retired like any other, so a crash finds one of them whole.

use super::{Live, Log, Retired};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::index::direct;
use crate::log::segment::{
    OpenSegment, SCAN_BYTES, SEGMENT_HEADER_BYTES, Segment, SegmentHeader, write_frames,
};
use crate::log::view::SegmentView;
use crate::log::walk::Walk;
use dlog_core::compaction::CompactionState;
use dlog_core::tier::TierState;
use dlog_core::write::LogPoint;
use dlog_core::{LogIndex, TimestampMs};
use std::sync::Arc;

impl<D: Disk> Log<D> {
    /// Whether [`Log::cut_front`] may free something. Compaction and tiering refer to frames below
    /// the log start, so their logs stay as they are.
    pub fn has_front_to_cut(&self) -> bool {
        self.segments.first().is_some_and(|Live { at, .. }| {
            let offsets = at.segment.start.next_offset.plus(1)..at.last.next_offset;
            at.ended
                && at.end > self.segment_bytes
                && offsets.contains(&self.log_start)
                && self.uncut_at != Some(self.log_start)
                && self.compaction == CompactionState::default()
                && self.tier == TierState::default()
        })
    }

    /// Replaces the first segment by its part from the log start on, if that frees at least half of
    /// it. `through` is as for [`Log::retire_below_log_start`]. Returns the bytes that it copied.
    ///
    /// # Errors
    /// [`StorageError::Io`]. Damage and a full disk leave the segment as it is.
    pub fn cut_front(&mut self, through: LogIndex) -> Result<u64, StorageError> {
        self.usable()?;
        if !self.has_front_to_cut() || self.segments[0].at.last.index > through {
            return Ok(0);
        }
        let old = self.segments[0].at.clone();
        let rest = match self.copy_rest(&old) {
            Ok(Some(rest)) => rest,
            Err(error) if error.is_full() => return Ok(0),
            Err(error) if !error.is_corrupt() => return Err(error),
            Ok(None) | Err(_) => {
                self.uncut_at = Some(self.log_start);
                return Ok(0);
            }
        };
        let bytes = rest.at.end;
        self.local_start = rest.at.segment.start;
        self.segments[0] = Live { records_to: self.segments[0].records_to, ..rest };
        self.names_unsynced = true;
        self.clip_term_starts();
        self.retired.extend(Retired::files_of(&old));
        self.renew_ended();
        self.publish();
        Ok(bytes)
    }

    /// The new segment; `None` if it would be more than half of the old one.
    fn copy_rest(&mut self, old: &SegmentView<D>) -> Result<Option<Live<D>>, StorageError> {
        let shared = Arc::clone(&self.shared);
        let source = shared.open(old)?;
        let log_start = self.log_start;
        let Some((start, position)) = self.last_deleted_frame(old, &source)? else {
            return Ok(None);
        };
        if position < old.end / 2 {
            return Ok(None);
        }
        assert!(start.next_offset <= log_start, "no readable record is left out");

        let segment = Arc::new(Segment::new(Arc::clone(&shared.dir), start, self.next_generation));
        self.next_generation += 1;
        let mut walk = source
            .walk_to(&shared.disk, old.end, SCAN_BYTES, |entry| entry.index <= start.index.next());
        let copied = self.copy_frames(&mut walk, &segment).inspect_err(|_| {
            // An error is harmless: the next start moves the file to the quarantine.
            let _ = shared.disk.remove(&segment.path());
        });
        let (open, end, greatest_time) = copied?;
        assert_eq!(end - SEGMENT_HEADER_BYTES as u64, old.end - position, "all frames are copied");
        let at = SegmentView { segment, end, greatest_time, ..old.clone() };
        let live = Live::new(at, Some(open));
        Ok(Some(Live { unsynced: true, index_owed: true, time_owed: true, ..live }))
    }

    /// The point of the last frame that has only deleted records, and the position after it.
    fn last_deleted_frame(
        &self,
        at: &SegmentView<D>,
        open: &OpenSegment<D>,
    ) -> Result<Option<(LogPoint, u64)>, StorageError> {
        // A frame's point is known only from that frame, so the walk begins one entry earlier.
        let disk = &self.shared.disk;
        let later = open.walk_to(disk, at.end, SCAN_BYTES, |entry| entry.offset <= self.log_start);
        let mut walk = open.walk_to(disk, at.end, SCAN_BYTES, |entry| entry.index < later.index());
        let mut found = None;
        while let Some((_, frame)) = walk.next()?
            && frame.next_offset() <= self.log_start
        {
            found = Some((frame.point(), walk.position()));
        }
        Ok(found)
    }

    /// Writes the frames after a new segment's start. Returns its file, its size and its greatest
    /// timestamp.
    fn copy_frames(
        &self,
        walk: &mut Walk<'_, D::File>,
        segment: &Segment<D>,
    ) -> Result<(Arc<OpenSegment<D>>, u64, TimestampMs), StorageError> {
        let identity = self.shared.identity;
        let open = segment.create(&self.shared.disk, &identity, self.shared.index_interval)?;
        let header =
            SegmentHeader { identity, generation: segment.generation, start: segment.start };
        let mut end = SEGMENT_HEADER_BYTES as u64;
        let mut greatest_time = TimestampMs::NONE;
        while let Some((_, frame)) = walk.next()? {
            if frame.index > segment.start.index {
                write_frames(&open.file, &open.path, &header, std::iter::once(&frame), end)?;
                let noted = direct(&frame);
                open.note(&noted, end);
                greatest_time = greatest_time.max(noted.greatest_time);
                end += frame.encoded_bytes() as u64;
            }
        }
        Ok((open, end, greatest_time))
    }
}
