//! Direct writes: the journal's side writes frames into a segment and syncs it. The [`Log`] then
//! adopts these frames without writing them again.

use super::opening::{check_length, open_or_end};
use super::{Live, Log};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::index::direct;
use dlog_core::Frame;
use dlog_core::write::DirectFrame;
use std::sync::atomic::Ordering;

/// The page cache holds a file in aligned pieces of up to this size, and drops only whole ones.
const PIECE_BYTES_MAX: u64 = 2 << 20;

impl<D: Disk> Log<D> {
    /// Adopts frames that are in the segment of this generation from `position` on. This must be
    /// the last segment, or a new one after it that already has its header. The journal's side may
    /// still write to that file until [`Log::release`]. A missing, short or foreign segment is not
    /// an error: [`Log::damage`] lists it, and reads of it fail.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if the frames don't follow the last one; [`StorageError::Io`].
    pub fn adopt(
        &mut self,
        generation: u64,
        position: u64,
        frames: &[DirectFrame],
    ) -> Result<(), StorageError> {
        self.usable()?;
        self.check_follows(frames.iter().map(|frame| frame.header))?;
        if self.segments.last().is_none_or(|live| live.at.segment.generation != generation) {
            self.begin_adopted(generation)?;
        }
        let live = self.segments.last().expect("there is one, or it was begun");
        if live.at.end != position {
            let path = live.at.segment.path();
            let end = live.at.end;
            let detail =
                format!("{path}: frames stand at byte {position}, and the log ends at byte {end}");
            return Err(StorageError::Invalid { detail });
        }
        frames.iter().for_each(|frame| self.advance(frame));
        self.find_short()?;
        self.note_adoption(frames.iter().any(|frame| frame.header.record_count > 0));
        self.publish();
        Ok(())
    }

    /// Does what [`Log::adopt`] does, and adds the frames to the tail cache.
    ///
    /// # Errors
    /// The same as for [`Log::adopt`].
    pub fn adopt_frames(
        &mut self,
        generation: u64,
        position: u64,
        frames: &[Frame],
    ) -> Result<(), StorageError> {
        self.adopt(generation, position, &frames.iter().map(direct).collect::<Vec<DirectFrame>>())?;
        self.shared.cache.push(self.shared.identity.replica, frames);
        Ok(())
    }

    /// Drops the frames that were just adopted at `position` from the page cache, unless the log
    /// has had a reader.
    pub fn evict_if_unread(&self, position: u64) {
        if let Some(Live { open: Some(open), at, .. }) = self.segments.last()
            && !self.shared.was_read.load(Ordering::Relaxed)
        {
            // The last page stays: the next write would have to read it from the disk.
            open.file.evict(position - position % PIECE_BYTES_MAX..at.end - 1);
        }
    }

    /// Notes that the journal's side has stopped writing to the segments.
    pub fn release(&mut self) {
        if let Some(live) = self.segments.last_mut() {
            live.shared = false;
        }
    }

    fn begin_adopted(&mut self, generation: u64) -> Result<(), StorageError> {
        self.truncate_tail()?;
        let mut at = self.next_segment(generation);
        let open = open_or_end(&self.shared, &mut at, &mut self.damage)?;
        self.go_on_in(Live { shared: open.is_some(), ..Live::new(at, open) });
        self.renew_ended();
        Ok(())
    }

    /// Checks that the file has all adopted frames. They were durable, so a short file is damaged,
    /// and new frames go to another segment.
    fn find_short(&mut self) -> Result<(), StorageError> {
        let live = self.segments.last_mut().expect("frames were put there");
        if let Some(open) = live.open.as_ref()
            && !live.at.ended
        {
            match check_length(open, live.at.end) {
                Err(error) if error.is_corrupt() => {
                    self.damage.push(error);
                    (live.at.ended, live.shared) = (true, false);
                }
                done => done?,
            }
        }
        if live.at.ended {
            self.renew_ended();
        }
        Ok(())
    }
}
