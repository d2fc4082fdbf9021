//! Measures the bytes of a part of a log exactly, with two seeks.

use super::LogReader;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::index::IndexEntry;
use crate::log::segment::SEGMENT_HEADER_BYTES;
use crate::log::view::{SegmentView, View};
use dlog_core::compaction::CompactionState;
use dlog_core::{Frame, LogIndex, Offset};

impl<D: Disk> LogReader<D> {
    /// The bytes of the frames from the batch that has the record `from`, up to and including the
    /// frame `through`. Replicas get the same result, wherever their segments end.
    ///
    /// # Errors
    /// [`StorageError::IndexOutOfRange`] if `through` is above the last frame;
    /// [`StorageError::Corrupt`] if there is damage at either end; [`StorageError::Io`].
    pub fn held_bytes(&self, from: Offset, through: LogIndex) -> Result<u64, StorageError> {
        self.shared.with_view(|view| self.held_in(view, from, through))
    }

    /// The last offset of the index from which on the log has `bytes` or more. It is the log start
    /// if the log has fewer, or was compacted: then its frames aren't in the order of its offsets.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn start_of_last_bytes(&self, bytes: u64) -> Result<Offset, StorageError> {
        self.shared.with_view(|view| {
            let mut excess = view.segments_from(|_| false).map(|at| at.end).sum::<u64>();
            excess = excess.saturating_sub(bytes);
            if view.compaction != CompactionState::default() {
                return Ok(view.log_start);
            }
            for at in view.segments_from(|_| false) {
                if excess < at.end {
                    let leaves_enough = |entry: &IndexEntry| u64::from(entry.position) <= excess;
                    let open = self.shared.open(at)?;
                    let walk =
                        open.walk_to(&self.shared.disk, at.end, self.chunk(0), leaves_enough);
                    return Ok(walk.offset().max(view.log_start));
                }
                excess -= at.end;
            }
            Ok(view.last.next_offset)
        })
    }

    fn held_in(
        &self,
        view: &View<D>,
        from: Offset,
        through: LogIndex,
    ) -> Result<u64, StorageError> {
        if through > view.last.index {
            return Err(StorageError::IndexOutOfRange {
                first: view.local_start.index.next(),
                last: view.last.index,
            });
        }
        let segments = view.segments_from(|at| at.last.next_offset <= from);
        let mut bytes = 0;
        for (number, at) in segments.take_while(|at| at.segment.start.index < through).enumerate() {
            let start = match number {
                0 => self.position(
                    at,
                    |entry| entry.offset <= from,
                    |frame| frame.next_offset() > from,
                )?,
                _ => SEGMENT_HEADER_BYTES as u64,
            };
            let end = if at.last.index > through {
                self.position(at, |entry| entry.index <= through, |frame| frame.index > through)?
            } else {
                at.end
            };
            bytes += end.saturating_sub(start);
        }
        Ok(bytes)
    }

    /// The position of a segment's first frame that is `wanted`, or its end. The search begins at
    /// the last index entry that is `before` it.
    fn position(
        &self,
        at: &SegmentView<D>,
        before: impl Fn(&IndexEntry) -> bool,
        wanted: impl Fn(&Frame) -> bool,
    ) -> Result<u64, StorageError> {
        self.shared.in_segment(at, |open| {
            let mut walk = open.walk_to(&self.shared.disk, at.end, self.chunk(0), &before);
            while let Some((position, frame)) = walk.next()? {
                if wanted(&frame) {
                    return Ok(position);
                }
            }
            Ok(at.end)
        })
    }
}
