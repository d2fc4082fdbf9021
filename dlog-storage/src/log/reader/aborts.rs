//! Finds the aborted transactions that overlap a read.

use super::{BatchRead, LogReader};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::view::View;
use dlog_core::transaction::{Abort, AbortIndex, Entry};
use dlog_core::{BatchHeader, FrameKind, LogIndex, Offset};
use std::ops::Range;

impl<D: Disk> LogReader<D> {
    /// Like [`LogReader::read_batches`], and fills [`BatchRead::aborts`]. They are complete for the
    /// batches below a last stable offset that was taken before `index`.
    ///
    /// The result is also empty for the moment in which `index` and the segments are not of the
    /// same time, and one lacks what the other needs.
    ///
    /// # Errors
    /// As [`LogReader::read_batches`], also for a damaged list of aborts.
    pub fn read_with_aborts(
        &self,
        from: Offset,
        bound: Offset,
        bytes_max: usize,
        index: &AbortIndex,
    ) -> Result<BatchRead, StorageError> {
        self.shared.with_view(|view| {
            let read = self.batches_of(view, from, bound, bytes_max)?;
            let is_transactional = |batch: &_| {
                BatchHeader::decode(batch).is_ok_and(|header| header.is_transactional())
            };
            if *index == AbortIndex::default()
                || !read.batches.iter().map(|batch| &batch[..]).any(is_transactional)
            {
                return Ok(read);
            }
            // Compaction has removed the earlier markers. A client that waited for one would drop
            // the producer's later records.
            let start = self.clean_part_at(view, from)?.map_or(from, |clean| clean.to());
            Ok(match self.aborts_in(view, index, &(start..read.next))? {
                Some(aborts) => BatchRead { aborts, ..read },
                None => BatchRead::none(from),
            })
        })
    }

    /// The aborts that overlap a range. `None` if `index` or the segments lack some.
    ///
    /// # Errors
    /// If a list of aborts can't be read.
    pub fn aborts_of(
        &self,
        index: &AbortIndex,
        range: &Range<Offset>,
    ) -> Result<Option<Vec<Abort>>, StorageError> {
        self.shared.with_view(|view| self.aborts_in(view, index, range))
    }

    fn aborts_in(
        &self,
        view: &View<D>,
        index: &AbortIndex,
        range: &Range<Offset>,
    ) -> Result<Option<Vec<Abort>>, StorageError> {
        if range.start < index.complete_from() {
            return Ok(None);
        }
        let mut aborts: Vec<Abort> =
            index.recent().iter().copied().filter(|abort| abort.overlaps(range)).collect();
        for list in index.lists_of(range) {
            if list.index <= view.local_start.index || list.index > view.last.index {
                return Ok(None);
            }
            let Some(listed) = self.list_at(view, list.index)? else { return Ok(None) };
            aborts.extend(listed.into_iter().filter(|abort| abort.overlaps(range)));
        }
        aborts.sort_unstable_by_key(|abort| (abort.first, abort.marker));
        Ok(Some(aborts))
    }

    /// `None` if the segments have another frame there, which is about to be truncated.
    fn list_at(&self, view: &View<D>, index: LogIndex) -> Result<Option<Vec<Abort>>, StorageError> {
        let frames = self.frames_of(view, index, index.next(), 0)?;
        let frame = frames.first().filter(|frame| frame.kind == FrameKind::Transaction);
        Ok(match frame.map(|frame| Entry::decode(&frame.payload)) {
            Some(Ok(Entry::Aborts(aborts))) => Some(aborts),
            _ => None,
        })
    }
}
