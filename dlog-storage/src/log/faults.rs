//! Finds the damaged frames of a segment by reading the whole file, on any thread. Each fault is a
//! range of frames between two known points.
//!
//! After a damaged frame, the next known point is the first of these that exists: the end according
//! to the frame's own header, if an intact frame with the next index begins there; an intact frame
//! in the segment's index; the end of the segment, which the checkpoint contains.

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::index::IndexEntry;
use crate::log::log_state::SegmentName;
use crate::log::reader::LogReader;
use crate::log::segment::{OpenSegment, SCAN_BYTES, SEGMENT_HEADER_BYTES};
use crate::log::view::SegmentView;
use crate::log::walk::{Walk, check_batch};
use bytes::Bytes;
use dlog_core::frame::{FRAME_HEADER_BYTES, FrameHeader};
use dlog_core::limits::FRAME_PAYLOAD_BYTES_MAX;
use dlog_core::write::LogPoint;
use dlog_core::{Fault, Frame, LogIndex, TimestampMs};
use std::io::ErrorKind;

/// The most faults that are reported for one segment. The last one then extends to the end of the
/// segment. Each fault costs a request to another replica.
const FAULTS_MAX: usize = 64;

/// Where a walk can continue after damage.
enum Resume {
    /// At this intact frame, which begins at the position.
    At(u64, Frame),
    /// Nowhere: the rest of the segment counts as damaged.
    Nowhere,
}

impl<D: Disk> LogReader<D> {
    /// The log's current segments, from old to new.
    pub fn segment_names(&self) -> Vec<SegmentName> {
        self.shared.view().segments_from(|_| false).map(|at| at.segment.name()).collect()
    }

    /// The ended segments whose files aren't in the log's folder. Retention may have just removed
    /// them, so [`LogReader::faults_in`] has the last word.
    pub fn missing_segments(&self) -> Vec<SegmentName> {
        let mut ended = Vec::from_iter(self.shared.view().ended.iter().map(|at| at.segment.name()));
        if !ended.is_empty() {
            let files = self.shared.disk.list(&self.shared.dir).unwrap_or_default();
            ended.retain(|name| files.binary_search(&name.file()).is_err());
        }
        ended
    }

    /// The size of a segment in bytes; `None` if the log doesn't have the segment.
    pub fn segment_bytes(&self, name: SegmentName) -> Option<u64> {
        self.find(name).map(|at| at.end)
    }

    /// Reads a whole segment, checks every frame and batch, and returns the faults in order. The
    /// result is empty if the segment is intact or doesn't exist. `pace` is called before each read
    /// with the number of bytes. If it returns `false`, the check stops and the result is empty.
    ///
    /// # Errors
    /// The disk's errors, except failed reads (EIO): the unreadable bytes count as damaged.
    pub fn faults_in(
        &self,
        name: SegmentName,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Vec<Fault>, StorageError> {
        let Some(at) = self.find(name) else { return Ok(Vec::new()) };
        let faults = self.examine(&at, pace)?;
        // A truncation or retention may have removed the file during the check.
        let still = self.find(name).is_some_and(|now| now.end >= at.end);
        Ok(if still { faults } else { Vec::new() })
    }

    /// The faults of the segment that an error of this reader names. Empty if it names none, or the
    /// segment is intact.
    ///
    /// # Errors
    /// The same as for [`LogReader::faults_in`].
    pub fn faults_of(&self, error: &StorageError) -> Result<Vec<Fault>, StorageError> {
        error.segment().map_or(Ok(Vec::new()), |segment| self.faults_in(segment, &mut |_| true))
    }

    fn find(&self, name: SegmentName) -> Option<SegmentView<D>> {
        let is_before = |at: &SegmentView<D>| at.segment.name().first_index < name.first_index;
        self.shared.view().segments_from(is_before).find(|at| at.segment.name() == name).cloned()
    }

    fn examine(
        &self,
        at: &SegmentView<D>,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Vec<Fault>, StorageError> {
        let start = at.segment.start;
        let open = match self.shared.open(at).and_then(|open| open.check_header().map(|()| open)) {
            Ok(open) => open,
            Err(error) if error.is_corrupt() || is_unreadable(&error) => {
                return Ok(vec![fault(at, 0, start, at.end, &at.last)]);
            }
            Err(error) => return Err(error),
        };
        let mut faults = Vec::new();
        let mut walk =
            Walk::new(&open.file, &open.path, self.shared.identity.log, start, at.end, SCAN_BYTES);
        let mut good = start;
        let mut paced = 0;
        loop {
            if walk.position() >= paced {
                if !pace((at.end - walk.position()).min(SCAN_BYTES as u64)) {
                    return Ok(Vec::new());
                }
                paced = walk.position() + SCAN_BYTES as u64;
            }
            let position = walk.position();
            let index = walk.index();
            match walk.next_checked(|_| true) {
                Ok(Some((_, frame))) => good = frame.point(),
                Ok(None) => break,
                Err(error) if error.is_corrupt() || is_unreadable(&error) => {
                    let resume = if faults.len() + 1 < FAULTS_MAX {
                        self.resume(&open, at, position, index)
                    } else {
                        Resume::Nowhere
                    };
                    let Resume::At(next, frame) = resume else {
                        faults.push(fault(at, position, good, at.end, &at.last));
                        break;
                    };
                    let behind = point_before(&frame);
                    faults.push(fault(at, position, good, next, &behind));
                    let entry = entry_of(&frame, next);
                    let log = self.shared.identity.log;
                    walk = Walk::from_entry(
                        &open.file, &open.path, log, &entry, start, at.end, SCAN_BYTES,
                    );
                    good = behind;
                }
                Err(error) => return Err(error),
            }
        }
        // The frames are intact but are not this log's, so the file has another file's content.
        let ends = (good.index, good.crc) == (at.last.index, at.last.crc);
        if !ends && faults.last().is_none_or(|last| last.end < at.end) {
            faults = vec![fault(at, 0, start, at.end, &at.last)];
        }
        Ok(faults)
    }

    fn resume(
        &self,
        open: &OpenSegment<D>,
        at: &SegmentView<D>,
        position: u64,
        index: LogIndex,
    ) -> Resume {
        let frame_at = |position: u64| self.frame_at(open, position, at.end);
        let behind = header_at(open, position)
            .map(|header| position + FRAME_HEADER_BYTES as u64 + u64::from(header.payload_bytes));
        if let Some(next) = behind.filter(|next| *next < at.end)
            && let Some(frame) = frame_at(next)
            && frame.index == index.next()
        {
            return Resume::At(next, frame);
        }
        for entry in open.entries_behind(&self.shared.disk, position, at.end) {
            let next = u64::from(entry.position);
            if let Some(frame) = frame_at(next)
                && (frame.index, frame.base_offset) == (entry.index, entry.offset)
                && frame.index > index
            {
                return Resume::At(next, frame);
            }
        }
        Resume::Nowhere
    }

    /// The intact frame at this position, if there is one.
    fn frame_at(&self, open: &OpenSegment<D>, position: u64, end: u64) -> Option<Frame> {
        let payload = header_at(open, position)?.payload_bytes as usize;
        let bytes = FRAME_HEADER_BYTES + payload;
        if payload > FRAME_PAYLOAD_BYTES_MAX || position + bytes as u64 > end {
            return None;
        }
        let buffer = open.file.read_vec(bytes, position).ok()?;
        let frame = Frame::decode(self.shared.identity.log, &Bytes::from(buffer)).ok()?;
        check_batch(&frame).is_ok().then_some(frame)
    }
}

fn header_at<D: Disk>(open: &OpenSegment<D>, position: u64) -> Option<FrameHeader> {
    let mut bytes = [0; FRAME_HEADER_BYTES];
    let have = open.file.read_at(&mut bytes, position).ok()?;
    FrameHeader::decode(&bytes[..have]).ok()
}

/// Whether a read failed or the file is missing. Another replica may still have the frames.
fn is_unreadable(error: &StorageError) -> bool {
    match error {
        StorageError::Io { op: "read", .. } => true,
        StorageError::Io { op: "open", source, .. } => source.kind() == ErrorKind::NotFound,
        _ => false,
    }
}

fn fault<D: Disk>(
    at: &SegmentView<D>,
    position: u64,
    before: LogPoint,
    end: u64,
    last: &LogPoint,
) -> Fault {
    let name = at.segment.name();
    let position = if position <= SEGMENT_HEADER_BYTES as u64 && before == at.segment.start {
        0
    } else {
        position
    };
    Fault {
        segment: name.first_index,
        generation: name.generation,
        position,
        end,
        before,
        last: last.index,
        next_offset: last.next_offset,
        crc: last.crc,
    }
}

/// The point before a frame, taken from the frame itself. Its term isn't known.
fn point_before(frame: &Frame) -> LogPoint {
    LogPoint {
        index: frame.index.previous(),
        next_offset: frame.base_offset,
        crc: frame.previous_crc,
        ..LogPoint::default()
    }
}

fn entry_of(frame: &Frame, position: u64) -> IndexEntry {
    let position = u32::try_from(position).expect("a segment's positions are 32 bits");
    let index = frame.index;
    let offset = frame.base_offset;
    let previous_crc = frame.previous_crc;
    IndexEntry { index, offset, greatest_time_before: TimestampMs::NONE, position, previous_crc }
}

#[cfg(test)]
#[path = "faults_tests.rs"]
mod tests;
