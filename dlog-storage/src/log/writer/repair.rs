//! Repairs a [`Log`]: frames from another replica are written to the places where the disk has lost
//! them.
//!
//! The bytes are the same as the original ones, so they are written in place. After a crash during
//! a repair, the fault is found again. A repair is complete only when the last frame is written,
//! matches the next frame, and is synced.

use super::times::TIME_UNKNOWN;
use super::{Live, Log};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::log_state::SegmentName;
use crate::log::quarantine;
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, write_frames};
use dlog_core::write::LogPoint;
use dlog_core::{Fault, Frame, RepairPlace, Repaired};
use std::io::ErrorKind;

impl<D: Disk> Log<D> {
    /// Writes the next frames of a fault at `place`. After the last one the segment is synced.
    ///
    /// # Errors
    /// [`StorageError::Full`]: call again when there is room. [`StorageError::SyncFailed`]: the
    /// process must end. [`StorageError::Io`].
    pub fn repair(
        &mut self,
        fault: &Fault,
        place: RepairPlace,
        frames: &[Frame],
    ) -> Result<Repaired, StorageError> {
        self.usable()?;
        let Some(at) = self.segments.iter().position(|live| has(live, fault)) else {
            return Ok(Repaired::Gone);
        };
        let Some((point, bytes)) = follow(place.point, frames) else { return Ok(Repaired::Other) };
        let from = place.position.max(SEGMENT_HEADER_BYTES as u64);
        let reached = RepairPlace { position: from + bytes, point };
        let whole = fault.ends_at(&point) && reached.position == fault.end;
        if !whole
            && (frames.is_empty() || point.index >= fault.last || reached.position >= fault.end)
        {
            return Ok(Repaired::Other);
        }
        self.put(at, place.position, frames, whole)?;
        self.segments[at].restore_time(&self.shared.disk);
        if !whole {
            return Ok(Repaired::Part(reached));
        }
        self.renew(at)?;
        Ok(Repaired::Intact)
    }

    /// Writes frames to a segment's file, and the header if the damage includes it. Creates the
    /// file if it is missing.
    fn put(
        &mut self,
        at: usize,
        position: u64,
        frames: &[Frame],
        sync: bool,
    ) -> Result<(), StorageError> {
        let segment = &self.segments[at].at.segment;
        let path = segment.path();
        let disk = &self.shared.disk;
        let (file, made) = match disk.open(&path) {
            Ok(file) => (file, false),
            Err(error) if error.kind() == ErrorKind::NotFound => (
                disk.create(&path).map_err(|error| StorageError::io("create", &path, error))?,
                true,
            ),
            Err(error) => return Err(StorageError::io("open", &path, error)),
        };
        self.names_unsynced |= made;
        let header = SegmentHeader {
            identity: self.shared.identity,
            generation: segment.generation,
            start: segment.start,
        };
        write_frames(&file, &path, &header, frames.iter(), position)?;
        if sync && let Err(error) = file.sync_data() {
            return Err(self.poison(StorageError::sync(&path, error)));
        }
        if sync && self.names_unsynced {
            self.sync_names()?;
        }
        Ok(())
    }

    /// Removes the index, open files and errors that are based on the damaged bytes.
    fn renew(&mut self, at: usize) -> Result<(), StorageError> {
        if self.segments[at].at.written == TIME_UNKNOWN {
            self.segments[at].read_time(&self.shared.disk)?;
            self.renew_ended();
            self.publish();
        }
        let live = &self.segments[at];
        let path = live.at.segment.path();
        let index = live.at.segment.index_path();
        let end = live.at.end;
        quarantine::remove_if_there(&self.shared.disk, &index)?;
        live.at.segment.forget_index(end);
        self.shared.close_recent();
        self.damage.retain(
            |error| !matches!(error, StorageError::Corrupt { path: of, .. } if *of == path),
        );
        Ok(())
    }
}

/// Whether a segment still has all frames of a fault.
fn has<D: Disk>(live: &Live<D>, fault: &Fault) -> bool {
    let reaches = if live.at.end == fault.end {
        fault.ends_at(&live.at.last)
    } else {
        live.at.end > fault.end
    };
    live.at.segment.name() == SegmentName::from(fault) && reaches
}

/// Returns the point after `frames` and their size; `None` if they don't follow `point`.
fn follow(mut point: LogPoint, frames: &[Frame]) -> Option<(LogPoint, u64)> {
    let mut bytes = 0;
    for frame in frames {
        let follows = frame.index == point.index.next()
            && frame.base_offset == point.next_offset
            && frame.previous_crc == point.crc;
        if !follows {
            return None;
        }
        point = frame.point();
        bytes += frame.encoded_bytes() as u64;
    }
    Some((point, bytes))
}
