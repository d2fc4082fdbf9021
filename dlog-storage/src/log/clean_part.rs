//! [`CleanPart`]: the directory of a log's compacted records, as its last finish entry lists them.

use dlog_core::compaction::entry::{ChunkRef, Finish};
use dlog_core::{LogIndex, Offset};

/// The chunks and spans of a log's clean part. Records are *numbered* from 0 in the order of their
/// offsets, so that they can be counted although offsets have gaps.
#[derive(Debug)]
pub(crate) struct CleanPart {
    /// The index of the finish entry.
    pub(crate) index: LogIndex,
    pub(crate) finish: Finish,
    /// The number of each chunk's first record.
    first_numbers: Vec<u64>,
}

impl CleanPart {
    pub(crate) fn new(index: LogIndex, finish: Finish) -> CleanPart {
        let first = |next: &mut u64, chunk: &ChunkRef| {
            Some(std::mem::replace(next, *next + u64::from(chunk.records)))
        };
        CleanPart { index, first_numbers: finish.directory.iter().scan(0, first).collect(), finish }
    }

    pub(crate) fn to(&self) -> Offset {
        self.finish.pass.to
    }

    pub(crate) fn records(&self) -> u64 {
        self.finish.outcome.records
    }

    /// The chunks with records at or after `offset`.
    pub(crate) fn chunks_from(&self, offset: Offset) -> &[ChunkRef] {
        &self.finish.directory[self.position(offset)..]
    }

    /// The first chunk with records at or after `offset`, and the number of its first record.
    pub(crate) fn chunk_at(&self, offset: Offset) -> Option<(&ChunkRef, u64)> {
        self.numbered(self.position(offset))
    }

    /// The chunk with the record of this number, and the number of its first record.
    pub(crate) fn chunk_with(&self, number: u64) -> Option<(&ChunkRef, u64)> {
        let after = self.first_numbers.partition_point(|first| *first <= number);
        if number < self.records() { self.numbered(after.checked_sub(1)?) } else { None }
    }

    /// The size of the chunks that end after `from`, and at or before `to`.
    pub(crate) fn bytes(&self, from: Offset, to: Offset) -> u64 {
        let inside = self.chunks_from(from).iter().take_while(|chunk| chunk.end <= to);
        inside.map(|chunk| u64::from(chunk.bytes)).sum()
    }

    fn position(&self, offset: Offset) -> usize {
        self.finish.directory.partition_point(|chunk| chunk.end <= offset)
    }

    fn numbered(&self, position: usize) -> Option<(&ChunkRef, u64)> {
        self.finish.directory.get(position).zip(self.first_numbers.get(position).copied())
    }
}
