//! [`LogReader`]: reads a log by offset, by index and by time, on any thread, while the log is
//! appended to, truncated and shortened.
//!
//! All returned data was checked: each frame's CRC, its place in the chain, and the batch's own
//! CRC. Frames from the tail cache need no check, because they weren't read from a disk.

mod aborts;
mod by_time;
mod compacted;
mod held;
mod sizes;

pub use by_time::{first_at, greatest_in};
pub use sizes::LocalSegment;

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::log_state::LogIdentity;
use crate::log::segment::OpenSegment;
use crate::log::view::{Shared, View};
use crate::log::walk::Walk;
use bytes::Bytes;
use dlog_core::tier::TierState;
use dlog_core::transaction::Abort;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogIndex, Offset, Term};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Extra bytes of a disk read, beyond the requested ones and those between an index entry and the
/// wanted frame. They contain the rest of a normal batch that begins within the read.
const READ_BYTES_SPARE: usize = 16 << 10;
/// The most bytes of a disk read, unless a single frame is larger. This is enough for 1 MiB of
/// batches with their frame headers, and for the bytes between an index entry and the first wanted
/// frame.
const READ_BYTES_MAX: usize = (1 << 20) + (64 << 10);

/// Reads one log. Clones are cheap and share open files.
pub struct LogReader<D: Disk> {
    pub(crate) shared: Arc<Shared<D>>,
}

impl<D: Disk> Clone for LogReader<D> {
    fn clone(&self) -> LogReader<D> {
        LogReader { shared: Arc::clone(&self.shared) }
    }
}

/// The result of [`LogReader::read_batches`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRead {
    /// Complete batches as stamped by the leader, in order. The first one ends after the requested
    /// offset. Only compaction leaves gaps before and between them. Empty if nothing is readable
    /// yet.
    pub batches: Vec<Bytes>,
    /// The offset after the last record in `batches`; the requested one if there is none.
    pub next: Offset,
    /// Whether the batches came from the tail cache.
    pub from_cache: bool,
    /// The aborted transactions that overlap the batches, by their first offsets. Only
    /// [`LogReader::read_with_aborts`] finds them.
    pub aborts: Vec<Abort>,
}

impl BatchRead {
    /// The result without batches, of a read from `from`.
    pub fn none(from: Offset) -> BatchRead {
        BatchRead { batches: Vec::new(), next: from, from_cache: false, aborts: Vec::new() }
    }

    /// The size of the batches.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

impl<D: Disk> LogReader<D> {
    pub(crate) fn new(shared: Arc<Shared<D>>) -> LogReader<D> {
        LogReader { shared }
    }

    /// The log's identity.
    pub fn identity(&self) -> LogIdentity {
        self.shared.identity
    }

    /// The first readable offset.
    pub fn log_start(&self) -> Offset {
        self.shared.view().log_start
    }

    /// The offset after the last record.
    pub fn log_end(&self) -> Offset {
        self.shared.view().last.next_offset
    }

    /// The point before the first frame of this log.
    pub fn local_start(&self) -> LogPoint {
        self.shared.view().local_start
    }

    /// The state of tiering, as far as this replica has applied it.
    pub fn tier(&self) -> TierState {
        self.shared.view().tier
    }

    /// The point of the last frame.
    pub fn last(&self) -> LogPoint {
        self.shared.view().last
    }

    /// Reads batches, beginning with the first that ends after `from`: about `bytes_max` bytes, but
    /// at least one batch. All of them end at or below `bound`, the caller's read bound. The result
    /// is empty if `from` is at or above it.
    ///
    /// # Errors
    /// [`StorageError::OutOfRange`] below the log start or above the log end;
    /// [`StorageError::Corrupt`] if the first batch is damaged (later damage is reported by the
    /// read that begins there); [`StorageError::Incomplete`]; [`StorageError::Io`].
    pub fn read_batches(
        &self,
        from: Offset,
        bound: Offset,
        bytes_max: usize,
    ) -> Result<BatchRead, StorageError> {
        self.shared.was_read.store(true, Ordering::Relaxed);
        self.shared.with_view(|view| self.batches_of(view, from, bound, bytes_max))
    }

    fn batches_of(
        &self,
        view: &View<D>,
        from: Offset,
        bound: Offset,
        bytes_max: usize,
    ) -> Result<BatchRead, StorageError> {
        let end = view.last.next_offset;
        if from < view.log_start || from > end {
            return Err(StorageError::OutOfRange { log_start: view.log_start, end });
        }
        let bound = bound.min(end);
        if from >= bound {
            return Ok(BatchRead::none(from));
        }
        if let Some(clean) = self.clean_part_at(view, from)? {
            return self.clean_batches(view, &clean, from..bound, bytes_max);
        }
        let replica = self.shared.identity.replica;
        if let Some((batches, next)) = self.shared.cache.batches(replica, from, bound, bytes_max) {
            return Ok(BatchRead { batches, next, from_cache: true, aborts: Vec::new() });
        }
        // The record is in the first segment that ends after it.
        let mut segments = view.segments_from(|at| at.last.next_offset <= from);
        let Some(at) = segments.next() else {
            return Err(StorageError::OutOfRange { log_start: view.log_start, end });
        };
        let (batches, next) = self
            .shared
            .in_segment(at, |open| self.batches_in(open, at.end, from, bound, bytes_max))?;
        Ok(BatchRead { batches, next, from_cache: false, aborts: Vec::new() })
    }

    fn batches_in(
        &self,
        open: &OpenSegment<D>,
        end: u64,
        from: Offset,
        bound: Offset,
        bytes_max: usize,
    ) -> Result<(Vec<Bytes>, Offset), StorageError> {
        let chunk = self.chunk(bytes_max);
        let mut walk = open.walk_to(&self.shared.disk, end, chunk, |entry| entry.offset <= from);
        let mut batches = Vec::new();
        let mut next = from;
        let mut bytes = 0usize;
        while !full(&walk, bytes, bytes_max) {
            let (position, frame, batch) = match walk.next_batch(from) {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(e) if batches.is_empty() => return Err(e),
                Err(_) => break,
            };
            if batches.is_empty() && frame.base_offset > from {
                let detail = format!(
                    "offset {from} should stand before the batch at offset {}",
                    frame.base_offset
                );
                return Err(StorageError::corrupt(&open.path, position, detail));
            }
            let too_much = !batches.is_empty() && bytes + batch.len() > bytes_max;
            if too_much || frame.next_offset() > bound {
                break;
            }
            bytes += batch.len();
            next = frame.next_offset();
            batches.push(batch);
        }
        if pins_too_much(&walk, bytes) {
            batches.iter_mut().for_each(|batch| *batch = Bytes::copy_from_slice(batch));
        }
        Ok((batches, next))
    }

    /// Reads frames from `from` to before `to`: about `bytes_max` bytes, but at least one frame. A
    /// read stops at the end of a segment. The result is empty only if `from` is at or above `to`,
    /// or above the last frame.
    ///
    /// # Errors
    /// [`StorageError::IndexOutOfRange`] if `from` is below the first frame, or more than one above
    /// the last; [`StorageError::Corrupt`] if the first frame is damaged; [`StorageError::Io`].
    pub fn read_frames(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Frame>, StorageError> {
        self.shared.with_view(|view| self.frames_of(view, from, to, bytes_max))
    }

    fn frames_of(
        &self,
        view: &View<D>,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Frame>, StorageError> {
        let first = view.local_start.index.next();
        if from < first || from > view.last.index.next() {
            return Err(StorageError::IndexOutOfRange { first, last: view.last.index });
        }
        let to = to.min(view.last.index.next());
        if from >= to {
            return Ok(Vec::new());
        }
        if let Some(frames) =
            self.shared.cache.frames(self.shared.identity.replica, from, to, bytes_max)
        {
            return Ok(frames);
        }
        let mut segments = view.segments_from(|at| at.last.index < from);
        let Some(at) = segments.next() else {
            return Err(StorageError::IndexOutOfRange { first, last: view.last.index });
        };
        self.shared.in_segment(at, |open| self.frames_in(open, at.end, from, to, bytes_max))
    }

    fn frames_in(
        &self,
        open: &OpenSegment<D>,
        end: u64,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Frame>, StorageError> {
        let chunk = self.chunk(bytes_max);
        let mut walk = open.walk_to(&self.shared.disk, end, chunk, |entry| entry.index <= from);
        let mut frames = Vec::new();
        let mut bytes = 0usize;
        while walk.index() < to && !full(&walk, bytes, bytes_max) {
            let frame = match walk.next_checked(|frame| frame.index >= from) {
                Ok(Some((_, frame))) => frame,
                Ok(None) => break,
                Err(e) if frames.is_empty() => return Err(e),
                Err(_) => break,
            };
            if frame.index < from {
                continue;
            }
            if !frames.is_empty() && bytes + frame.encoded_bytes() > bytes_max {
                break;
            }
            bytes += frame.encoded_bytes();
            frames.push(frame);
        }
        if pins_too_much(&walk, bytes) {
            frames
                .iter_mut()
                .for_each(|frame| frame.payload = Bytes::copy_from_slice(&frame.payload));
        }
        Ok(frames)
    }

    /// The term in which the record at `offset` was appended; at the end of the log, its last term.
    /// `None` if the record is before this log's first frame.
    pub fn term_of(&self, offset: Offset) -> Option<Term> {
        let view = self.shared.view();
        let after = view.term_starts.partition_point(|start| start.offset <= offset);
        let before_first_frame =
            (offset >= view.local_start.next_offset).then_some(view.local_start.term);
        after
            .checked_sub(1)
            .map(|at| view.term_starts[at].term)
            .or(before_first_frame.filter(|term| term.0 > 0))
    }

    /// The highest term up to `term` that has entries in this log, and the offset at which the next
    /// term begins. That offset is `None` for the last term.
    ///
    /// A term whose records are all deleted ends at the log start, as in Kafka. So a reader that
    /// had read all of them keeps its position. `None` if the log has no frames: then every term
    /// ends where the log does.
    pub fn term_end(&self, term: Term) -> Option<(Term, Option<Offset>)> {
        let view = self.shared.view();
        let first = view
            .term_starts
            .partition_point(|start| start.offset <= view.log_start)
            .saturating_sub(1);
        let kept = &view.term_starts[first..];
        let after = kept.partition_point(|start| start.term <= term);
        let found = after.checked_sub(1).map_or(term, |at| kept[at].term);
        (!kept.is_empty())
            .then(|| (found, kept.get(after).map(|next| next.offset.max(view.log_start))))
    }

    /// The size of a disk read: the requested bytes, plus those that may be between an index entry
    /// and the wanted frame.
    fn chunk(&self, bytes_max: usize) -> usize {
        let skip = usize::try_from(self.shared.index_interval).unwrap_or(READ_BYTES_MAX);
        // One sixteenth is added for frame headers, which is enough for batches of 700 bytes.
        let wanted = bytes_max.saturating_add(bytes_max / 16);
        wanted.saturating_add(skip).saturating_add(READ_BYTES_SPARE).min(READ_BYTES_MAX)
    }
}

/// Whether a read should end before the next frame. It should if the frame would exceed
/// `bytes_max`, or if the frame needs another disk read and half of the bytes are already there.
fn full<F: crate::disk::DiskFile>(walk: &Walk<'_, F>, bytes: usize, bytes_max: usize) -> bool {
    bytes > 0
        && match walk.next_in_memory() {
            Some(next) => bytes + next > bytes_max,
            None => bytes >= bytes_max / 2,
        }
}

/// Whether slices of `bytes` bytes would keep much larger buffers in memory.
fn pins_too_much<F: crate::disk::DiskFile>(walk: &Walk<'_, F>, bytes: usize) -> bool {
    walk.read_bytes() > bytes.saturating_mul(2)
}
