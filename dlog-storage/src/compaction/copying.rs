//! The second half of a pass: packs the surviving records into chunks, and lists the committed
//! chunks in the finish entry.

use super::CleanerOptions;
use super::marking::Marks;
use super::source::{Numbered, Source};
use crate::disk::Disk;
use crate::error::StorageError;
use bytes::Bytes;
use dlog_core::batch_runs::SplitBatch;
use dlog_core::compaction::entry::{Chunk, ChunkRef, Entry, Finish};
use dlog_core::compaction::{Copies, Outcome};
use dlog_core::limits::COMPACTION_CHUNKS_MAX;
use dlog_core::{BatchHeader, FrameKind, LogIndex, Offset, TimestampMs};
use std::collections::{BTreeMap, VecDeque};

/// After this many chunks the next ones are four times as large, up to 64 times the first. With
/// chunks of 64 KiB at first, the directory then has room for 340 GiB.
const CHUNKS_OF_ONE_SIZE: usize = COMPACTION_CHUNKS_MAX / 8;

/// Finds the committed chunks of a pass that was interrupted.
pub(super) struct Collecting {
    next: LogIndex,
    last: LogIndex,
    /// By the start of their range. A chunk that was refused and proposed again follows later ones
    /// in the log.
    found: BTreeMap<Offset, ChunkRef>,
}

impl Collecting {
    pub fn new(open: Copies) -> Collecting {
        Collecting { next: open.first, last: open.last, found: BTreeMap::new() }
    }

    /// Reads some frames, and returns their size. `None` after the last one.
    pub fn step<D: Disk>(&mut self, source: &Source<D>) -> Result<Option<usize>, StorageError> {
        self.next = self.next.max(source.reader.local_start().index.next());
        if self.next > self.last {
            return Ok(None);
        }
        let frames = source.reader.read_frames(self.next, self.last.next(), source.step_bytes)?;
        self.next = frames.last().ok_or(StorageError::Incomplete)?.index.next();
        for frame in frames.iter().filter(|frame| frame.kind == FrameKind::Compaction) {
            if let Ok(Entry::Chunk(chunk)) = Entry::decode(&frame.payload)
                && chunk.pass == source.pass
            {
                self.found.insert(chunk.from, chunk.reference(frame.index, frame.payload.len()));
            }
        }
        Ok(Some(frames.iter().map(|frame| frame.payload.len()).sum()))
    }

    /// The chunks that cover the offsets from `log_start` on, up to the first one that is missing.
    pub fn directory(&self, log_start: Offset) -> Vec<ChunkRef> {
        let first = self
            .found
            .range(..=log_start)
            .map(|(_, chunk)| chunk)
            .rfind(|chunk| chunk.end > log_start);
        std::iter::successors(first, |chunk| self.found.get(&chunk.end)).copied().collect()
    }
}

/// A chunk that isn't committed yet, and its position in the directory.
struct Proposed {
    position: usize,
    payload: Bytes,
}

/// The chunks of one pass.
pub(super) struct Copying {
    marks: Marks,
    options: CleanerOptions,
    /// The index of a chunk is 0 until it is committed.
    directory: Vec<ChunkRef>,
    /// Records below it are deleted, or in the directory.
    from: Offset,
    at: Offset,
    /// The batches of the next chunk, and their size.
    batches: Vec<(BatchHeader, Bytes)>,
    bytes: usize,
    unsent: VecDeque<Proposed>,
    in_flight: VecDeque<Proposed>,
}

/// What [`Copying::step`] did.
pub(super) enum Copied {
    /// It read this many bytes.
    Read(usize),
    Propose(Bytes),
    /// It needs an answer first.
    Waits,
    /// All chunks are committed.
    All,
}

impl Copying {
    /// Continues after the chunks of `directory`.
    pub fn new(mut marks: Marks, directory: Vec<ChunkRef>, options: CleanerOptions) -> Copying {
        let from = directory.last().map_or(marks.outcome.from, |chunk| chunk.end);
        if !directory.is_empty() {
            marks.spans.note_survivors(marks.outcome.from, from);
        }
        let (batches, unsent, in_flight) = Default::default();
        Copying { marks, options, directory, from, at: from, batches, bytes: 0, unsent, in_flight }
    }

    /// An estimate of the bytes that are still to be copied.
    pub fn bytes_left(&self) -> u64 {
        let copied: u64 = self.directory.iter().map(|chunk| u64::from(chunk.bytes)).sum();
        self.marks.bytes.saturating_sub(self.marks.gone_bytes + copied)
    }

    /// Whether the survivors are too many for one directory.
    pub fn is_too_large(&self) -> bool {
        self.directory.len() > COMPACTION_CHUNKS_MAX
    }

    pub fn step<D: Disk>(&mut self, source: &Source<D>) -> Result<Copied, StorageError> {
        if self.in_flight.iter().map(|chunk| chunk.payload.len()).sum::<usize>()
            >= self.options.in_flight_bytes
        {
            return Ok(Copied::Waits);
        }
        if let Some(chunk) = self.unsent.pop_front() {
            let payload = chunk.payload.clone();
            self.in_flight.push_back(chunk);
            return Ok(Copied::Propose(payload));
        }
        if self.at >= source.pass.to && self.batches.is_empty() {
            return Ok(if self.in_flight.is_empty() { Copied::All } else { Copied::Waits });
        }
        let batches =
            if self.at < source.pass.to { source.read(&mut self.at)? } else { Vec::new() };
        for batch in &batches {
            for (header, bytes) in self.survivors(batch) {
                if self.bytes + bytes.len() > self.chunk_bytes() {
                    self.seal(source);
                }
                self.marks.spans.note_survivors(header.base_offset, header.next_offset());
                // A copy, because a few slices would keep many large read buffers in memory.
                self.batches.push((header, Bytes::copy_from_slice(&bytes)));
                self.bytes += bytes.len();
            }
        }
        if self.at >= source.pass.to {
            self.seal(source);
        }
        Ok(Copied::Read(batches.iter().map(|batch| batch.bytes.len()).sum()))
    }

    fn survivors(&self, batch: &Numbered) -> Vec<(BatchHeader, Bytes)> {
        let stays =
            |offset: Offset| offset >= self.from && !self.marks.is_gone(batch.number_of(offset));
        let offsets = (batch.header.base_offset.0..batch.header.next_offset().0).map(Offset);
        let whole = || vec![(batch.header, batch.bytes.clone())];
        match offsets.filter(|offset| stays(*offset)).count() {
            0 => Vec::new(),
            count if count == batch.header.record_count as usize => whole(),
            // A batch that can't be split has no marks. It is here because it holds the log start.
            _ => SplitBatch::parse(&batch.bytes).map_or_else(whole, |split| split.runs(stays)),
        }
    }

    fn chunk_bytes(&self) -> usize {
        self.options.chunk_bytes << (2 * (self.directory.len() / CHUNKS_OF_ONE_SIZE).min(3))
    }

    fn seal<D: Disk>(&mut self, source: &Source<D>) {
        if self.batches.is_empty() {
            return;
        }
        let chunk = Chunk::new(source.pass, self.from, &std::mem::take(&mut self.batches));
        (self.from, self.bytes) = (chunk.end, 0);
        let payload = Entry::Chunk(chunk.clone()).encode();
        self.directory.push(chunk.reference(LogIndex::ZERO, payload.len()));
        self.unsent.push_back(Proposed { position: self.directory.len() - 1, payload });
    }

    /// Takes the answer to the oldest chunk in flight: its index, or `None` if it must be proposed
    /// again.
    pub fn answered(&mut self, index: Option<LogIndex>) {
        let Some(chunk) = self.in_flight.pop_front() else { return };
        match index {
            Some(index) => self.directory[chunk.position].index = index,
            None => self.unsent.push_back(chunk),
        }
    }

    /// The entry that ends the pass at the time `at`, after [`Copied::All`].
    pub fn finish<D: Disk>(&self, source: &Source<D>, at: TimestampMs) -> Bytes {
        let records = self.directory.iter().map(|chunk| u64::from(chunk.records)).sum();
        let outcome = Outcome { records, ..self.marks.outcome };
        let directory = self.directory.clone();
        Entry::Finish(Finish {
            pass: source.pass,
            outcome,
            at,
            directory,
            spans: self.marks.spans.finish(at),
        })
        .encode()
    }
}
