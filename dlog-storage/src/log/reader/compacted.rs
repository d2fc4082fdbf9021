//! Reads and counts the records of a log's clean part, which are stored in the chunks of its last
//! pass of compaction.

use super::{BatchRead, LogReader};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::clean_part::CleanPart;
use crate::log::view::View;
use bytes::Bytes;
use dlog_core::compaction::CompactionState;
use dlog_core::compaction::entry::{ChunkRef, Entry};
use dlog_core::{BatchHeader, FrameKind, LogIndex, Offset};
use std::ops::Range;
use std::sync::Arc;

impl<D: Disk> LogReader<D> {
    /// The state of compaction, as far as this replica has applied it. Never waits for the disk.
    pub fn compaction(&self) -> CompactionState {
        self.shared.view().compaction
    }

    /// The number of readable records in a range. In the dirty part this needs no read.
    ///
    /// # Errors
    /// Those of [`LogReader::read_batches`], except [`StorageError::OutOfRange`].
    pub fn count_records(&self, range: Range<Offset>) -> Result<u64, StorageError> {
        self.shared.with_view(|view| {
            let start = range.start.max(view.log_start);
            match self.gaps_at(view, start)? {
                Some(clean) if start < range.end => Ok(self.number_at(view, &clean, range.end)?
                    - self.number_at(view, &clean, start)?),
                _ => Ok(range.end.0.saturating_sub(start.0)),
            }
        })
    }

    /// The offset at which the last `count` records below `end` begin; the log start if there are
    /// no more than that.
    ///
    /// # Errors
    /// As [`LogReader::count_records`].
    pub fn last_records(&self, count: u64, end: Offset) -> Result<Offset, StorageError> {
        self.shared.with_view(|view| {
            let if_dense = Offset(end.0.saturating_sub(count)).max(view.log_start);
            let Some(clean) = self.gaps_at(view, if_dense)? else {
                return Ok(if_dense);
            };
            if if_dense >= end {
                return Ok(if_dense);
            }
            let wanted =
                self.number_at(view, &clean, end)?.checked_sub(count).filter(|number| *number > 0);
            let Some((number, (chunk, first))) =
                wanted.and_then(|number| Some(number).zip(clean.chunk_with(number)))
            else {
                return Ok(view.log_start);
            };
            let batches = self.chunk_in(view, chunk)?;
            let mut offsets =
                batches.iter().flat_map(|(header, _)| header.base_offset.0..header.next_offset().0);
            Ok(offsets.nth((number - first) as usize).map_or(chunk.end, Offset).max(view.log_start))
        })
    }

    /// The clean part, if counting from `offset` needs it. Tiered records have no gaps.
    fn gaps_at(
        &self,
        view: &View<D>,
        offset: Offset,
    ) -> Result<Option<Arc<CleanPart>>, StorageError> {
        if offset < view.tier.end.next_offset { Ok(None) } else { self.clean_part_at(view, offset) }
    }

    /// The number of the first record at or after `offset`.
    fn number_at(
        &self,
        view: &View<D>,
        clean: &CleanPart,
        offset: Offset,
    ) -> Result<u64, StorageError> {
        let Some((chunk, first)) = clean.chunk_at(offset) else {
            return Ok(clean.records() + offset.0.saturating_sub(clean.to().0));
        };
        let below = |header: &BatchHeader| {
            offset.min(header.next_offset()).0.saturating_sub(header.base_offset.0)
        };
        Ok(first + self.chunk_in(view, chunk)?.iter().map(|(header, _)| below(header)).sum::<u64>())
    }

    /// Reads the directory of the clean part, unless it is in memory. [`LogReader::segments`] needs
    /// it.
    ///
    /// # Errors
    /// As [`LogReader::count_records`].
    pub fn load_clean_part(&self) -> Result<(), StorageError> {
        self.clean_part().map(drop)
    }

    /// The clean part, unless it has no readable records.
    pub(crate) fn clean_part(&self) -> Result<Option<Arc<CleanPart>>, StorageError> {
        self.shared.with_view(|view| self.clean_part_at(view, view.log_start))
    }

    /// The clean part if `offset` is read from it; `None` if it is read from frames of records. The
    /// directory is loaded on its first use.
    pub(super) fn clean_part_at(
        &self,
        view: &View<D>,
        offset: Offset,
    ) -> Result<Option<Arc<CleanPart>>, StorageError> {
        let finished = view.compaction.finished.filter(|finished| offset < finished.to());
        let Some(index) =
            finished.map(|finished| finished.index()).filter(|index| *index <= view.last.index)
        else {
            return if offset < view.local_start.next_offset {
                Err(StorageError::Incomplete)
            } else {
                Ok(None)
            };
        };
        if let Some(loaded) = self.shared.loaded_clean_part(index) {
            return Ok(Some(loaded));
        }
        let Entry::Finish(finish) = self.entry_in(view, index, 0)? else {
            return Err(self.not_there(index));
        };
        Ok(Some(self.shared.keep_clean_part(CleanPart::new(index, finish))))
    }

    /// Reads from the first batch that ends after `from`.
    pub(super) fn clean_batches(
        &self,
        view: &View<D>,
        clean: &CleanPart,
        Range { start: from, end: bound }: Range<Offset>,
        bytes_max: usize,
    ) -> Result<BatchRead, StorageError> {
        let mut read = BatchRead::none(from);
        let mut bytes = 0;
        for chunk in clean.chunks_from(from) {
            let mut batches = match self.chunk_in(view, chunk) {
                Err(_) if bytes > 0 => break,
                batches => batches?,
            };
            let stored: usize = batches.iter().map(|(_, batch)| batch.len()).sum();
            batches.retain(|(header, _)| header.next_offset() > from);
            let before = bytes;
            let taken_before = read.batches.len();
            for (header, batch) in batches {
                if header.next_offset() > bound || (bytes > 0 && bytes + batch.len() > bytes_max) {
                    break;
                }
                (bytes, read.next) = (bytes + batch.len(), header.next_offset());
                read.batches.push(batch);
            }
            if (bytes - before) * 2 < stored {
                // Slices would keep the whole chunk in memory.
                read.batches[taken_before..]
                    .iter_mut()
                    .for_each(|batch| *batch = Bytes::copy_from_slice(batch));
            }
            if read.next < chunk.end || bytes >= bytes_max / 2 {
                break;
            }
        }
        // Without a chunk, the pass has skipped deleted records, and the new log start is on its
        // way.
        clean.chunk_at(from).map(|_| read).ok_or(StorageError::Incomplete)
    }

    /// The batches of one chunk of the clean part.
    pub(crate) fn read_chunk(
        &self,
        chunk: &ChunkRef,
    ) -> Result<Vec<(BatchHeader, Bytes)>, StorageError> {
        self.shared.with_view(|view| self.chunk_in(view, chunk))
    }

    pub(super) fn chunk_in(
        &self,
        view: &View<D>,
        chunk: &ChunkRef,
    ) -> Result<Vec<(BatchHeader, Bytes)>, StorageError> {
        match self.entry_in(view, chunk.index, chunk.bytes as usize)? {
            Entry::Chunk(found) if (found.end, found.records) == (chunk.end, chunk.records) => {
                found.batches().map_err(|_| self.not_there(chunk.index))
            }
            _ => Err(self.not_there(chunk.index)),
        }
    }

    fn entry_in(
        &self,
        view: &View<D>,
        index: LogIndex,
        bytes: usize,
    ) -> Result<Entry, StorageError> {
        let frames = self.frames_of(view, index, index.next(), bytes)?;
        let frame = frames.first().filter(|frame| frame.kind == FrameKind::Compaction);
        frame
            .and_then(|frame| Entry::decode(&frame.payload).ok())
            .ok_or_else(|| self.not_there(index))
    }

    /// The frame's checksum is right, so this is no damage that a peer could repair.
    fn not_there(&self, index: LogIndex) -> StorageError {
        let detail =
            format!("{}: frame {index} is not the one that compaction has listed", self.shared.dir);
        StorageError::Invalid { detail }
    }
}
