//! Untimed batches: those whose header lacks the greatest timestamp of their records.
//!
//! Admission repairs that field, but earlier versions stored such batches, and left no note of them
//! in checkpoints or indexes. So a search by time *inspects* a segment, once: it reads the frames
//! that this process hasn't appended. An index file says how much of its segment has no untimed
//! batch, which spares that after a restart.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::segment::{OpenSegment, SCAN_BYTES, SEGMENT_HEADER_BYTES, lock};
use crate::log::view::{SegmentView, Shared};
use dlog_core::batch::{self, BatchHeader};
use dlog_core::write::DirectFrame;
use dlog_core::{FrameKind, TimestampMs};
use std::io;

/// What is known about the untimed batches of one segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Untimed {
    /// The position up to which all frames were looked at.
    pub(crate) inspected: u64,
    /// The greatest timestamp in the untimed batches among them, or [`TimestampMs::NONE`].
    greatest: TimestampMs,
}

impl Untimed {
    pub(crate) const UNKNOWN: Untimed =
        Untimed { inspected: SEGMENT_HEADER_BYTES as u64, greatest: TimestampMs::NONE };

    /// Notes an appended frame. An untimed one is left to the next search, so that the writer never
    /// decompresses.
    pub(crate) fn note(&mut self, frame: &DirectFrame, position: u64) {
        let is_timed = frame.header.record_count == 0 || frame.greatest_time != TimestampMs::NONE;
        if is_timed && self.inspected == position {
            self.inspected += frame.header.encoded_bytes() as u64;
        }
    }

    /// Notes that the frames up to `position` were looked at.
    pub(crate) fn extend(&mut self, position: u64, greatest: TimestampMs) {
        *self = Untimed {
            inspected: self.inspected.max(position),
            greatest: self.greatest.max(greatest),
        };
    }

    /// The bytes at the start of the segment for which the index's timestamps are enough.
    pub(crate) fn timed_bytes(&self) -> u64 {
        if self.greatest == TimestampMs::NONE { self.inspected } else { 0 }
    }
}

impl<D: Disk> Shared<D> {
    /// The greatest timestamp in a segment's untimed batches. Without `inspect`, only in those that
    /// are known already.
    pub(crate) fn greatest_untimed(
        &self,
        at: &SegmentView<D>,
        inspect: bool,
    ) -> Result<TimestampMs, StorageError> {
        let known = || *lock(&at.segment.untimed);
        if inspect && known().inspected < at.end {
            match self.in_segment(at, |open| self.inspect(open, at)) {
                // Damage must not stop searches for the times of other segments. A search that
                // needs this one reports it, and so does the scrub.
                Err(error) if error.is_corrupt() => {}
                Err(StorageError::Io { source, .. })
                    if source.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        Ok(known().greatest)
    }

    fn inspect(&self, open: &OpenSegment<D>, at: &SegmentView<D>) -> Result<(), StorageError> {
        open.load_index(&self.disk);
        let from = lock(&at.segment.untimed).inspected;
        if from >= at.end {
            return Ok(());
        }
        let mut walk =
            open.walk_to(&self.disk, at.end, SCAN_BYTES, |entry| u64::from(entry.position) <= from);
        while let Some((_, frame)) = walk.next_checked(|_| true)? {
            let header = if frame.kind == FrameKind::Records {
                BatchHeader::decode(&frame.payload).ok()
            } else {
                None
            };
            let untimed = header.filter(|header| header.greatest_timestamp().is_none());
            let greatest = untimed.map_or(TimestampMs::NONE, |header| {
                batch::greatest_timestamp(&header, &frame.payload)
            });
            lock(&at.segment.untimed).extend(walk.position(), greatest);
        }
        if at.ended {
            // The index is a cache, so an error only costs another inspection after a restart.
            let _ = open.save_index(&self.disk);
        }
        Ok(())
    }
}
