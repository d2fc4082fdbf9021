//! [`Source`]: the batches that a pass covers, first those of the clean part, then the dirty ones.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::clean_part::CleanPart;
use crate::log::reader::LogReader;
use bytes::Bytes;
use dlog_core::compaction::Pass;
use dlog_core::transaction::AbortIndex;
use dlog_core::{BatchHeader, Offset};
use std::ops::Range;
use std::sync::Arc;

/// The records of one pass. Each has a *number* that is the same in every scan. Numbers leave out
/// the gaps of the clean part.
pub(super) struct Source<D: Disk> {
    pub reader: LogReader<D>,
    pub pass: Pass,
    pub clean: Option<Arc<CleanPart>>,
    pub aborts: Arc<AbortIndex>,
    /// The log start when the pass began.
    pub from: Offset,
    /// No readable dirty batch begins below it.
    pub dirty_from: Offset,
    pub step_bytes: usize,
}

/// A batch, and the number of its first record.
pub(super) struct Numbered {
    pub header: BatchHeader,
    pub bytes: Bytes,
    /// Whether it is a marker or aborted, so that no reader gets its records.
    pub is_hidden: bool,
    first: u64,
}

impl Numbered {
    pub fn number_of(&self, offset: Offset) -> u64 {
        self.first + offset.since(self.header.base_offset)
    }

    /// One record's share of the batch's size.
    pub fn record_bytes(&self) -> u32 {
        self.bytes.len() as u32 / self.header.record_count
    }
}

impl<D: Disk> Source<D> {
    pub fn dirty_records(&self) -> u64 {
        self.pass.to.since(self.dirty_from)
    }

    /// How many numbers there are.
    pub fn records(&self) -> u64 {
        self.clean.as_ref().map_or(0, |clean| clean.records()) + self.dirty_records()
    }

    /// Reads the next batches from `at` on, and moves `at` behind them. Records that retention has
    /// deleted in the meantime are skipped, so that a long pass ends all the same.
    pub fn read(&self, at: &mut Offset) -> Result<Vec<Numbered>, StorageError> {
        *at = self.reader.log_start().clamp(*at, self.pass.to);
        let from = *at;
        let mut next = *at;
        let read = if from < self.dirty_from {
            self.read_clean(&mut next)
        } else {
            self.read_dirty(&mut next)
        };
        match read.and_then(|batches| self.find_hidden(batches, from..next)) {
            Err(_) if self.reader.log_start() > from => Ok(Vec::new()),
            read => read.inspect(|_| *at = next),
        }
    }

    fn find_hidden(
        &self,
        mut batches: Vec<Numbered>,
        range: Range<Offset>,
    ) -> Result<Vec<Numbered>, StorageError> {
        if batches.iter().any(|batch| batch.header.is_transactional()) {
            // Of the aborted batches, an earlier pass has left at most its last one.
            let start =
                range.start.max(self.clean.as_ref().map_or(Offset::ZERO, |clean| clean.to()));
            let aborts = self
                .reader
                .aborts_of(&self.aborts, &(start..range.end))?
                .ok_or(StorageError::Incomplete)?;
            for Numbered { header, is_hidden, .. } in &mut batches {
                *is_hidden = header.is_control() || aborts.iter().any(|abort| abort.covers(header));
            }
        }
        Ok(batches)
    }

    fn read_clean(&self, at: &mut Offset) -> Result<Vec<Numbered>, StorageError> {
        let Some((chunk, mut next)) = self.clean.as_ref().and_then(|clean| clean.chunk_at(*at))
        else {
            *at = self.dirty_from;
            return Ok(Vec::new());
        };
        let numbered = self.reader.read_chunk(chunk)?.into_iter().map(
            |(header, bytes): (BatchHeader, Bytes)| {
                next += u64::from(header.record_count);
                Numbered {
                    header,
                    bytes,
                    is_hidden: false,
                    first: next - u64::from(header.record_count),
                }
            },
        );
        let batches = numbered.filter(|batch| batch.header.next_offset() > *at).collect();
        *at = chunk.end;
        Ok(batches)
    }

    fn read_dirty(&self, at: &mut Offset) -> Result<Vec<Numbered>, StorageError> {
        let read = self.reader.read_batches(*at, self.pass.to, self.step_bytes)?;
        let clean_records = self.records() - self.dirty_records();
        let numbered = read.batches.into_iter().map(|bytes| {
            let header = BatchHeader::decode(&bytes)
                .ok()
                .filter(|header| header.base_offset >= self.dirty_from)?;
            let first = clean_records + header.base_offset.since(self.dirty_from);
            Some(Numbered { header, bytes, is_hidden: false, first })
        });
        let has_advanced = read.next > *at || *at == self.pass.to;
        let batches = if has_advanced { numbered.collect::<Option<Vec<_>>>() } else { None };
        let detail = || format!("the batches from offset {at} on don't fit {:?}", self.pass);
        let batches = batches.ok_or_else(|| StorageError::Invalid { detail: detail() })?;
        *at = read.next;
        Ok(batches)
    }
}
