//! [`Salvage`]: the records of a log, from nothing but its intact frames.
//!
//! A running replica knows its aborts and its compacted part from its producer table. Here a first
//! pass over the frames finds them, and notes where each range of offsets is stored.

mod merged;

pub use merged::{Fork, Merged, Source};

use bytes::Bytes;
use dlog_consensus::LogStart;
use dlog_core::compaction::entry::Entry;
use dlog_core::limits::MIB;
use dlog_core::transaction::Marker;
use dlog_core::write::LogPoint;
use dlog_core::{BatchHeader, Frame, FrameKind, LogId, Offset, batch_cut, copy};
use dlog_storage::inspect::{FrameAt, LogEnds};
use dlog_storage::{Disk, DiskFile};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

type Batch = (BatchHeader, Bytes);

pub struct Salvage {
    log: LogId,
    pub ends: LogEnds,
    with_unconfirmed: bool,
    /// The last frame that was taken.
    pub last: LogPoint,
    /// The offset of the first frame after the commit index.
    unconfirmed_from: Option<Offset>,
    /// In the order of their offsets.
    records: Vec<Stored>,
    /// In the order of the log, so a later one replaces earlier ones, and records.
    chunks: Vec<Stored>,
    /// For each producer, what holds for its transactional batches below each of these offsets.
    outcomes: BTreeMap<i64, Vec<(Offset, Outcome)>>,
    open: BTreeSet<i64>,
    /// The offsets that recoveries and copies have skipped, in order.
    gaps: Vec<Range<Offset>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Committed,
    Aborted,
    Unknown,
}

/// Consecutive frames.
struct Stored {
    offsets: Range<Offset>,
    place: Place,
}

enum Place {
    Segment { path: String, bytes: Range<u64> },
    Journal(Frame),
}

/// The result of one read, which covers the offsets up to `next`.
#[derive(Debug)]
pub struct Part {
    /// `None` if these offsets can't be read.
    pub batches: Option<Vec<Batch>>,
    /// Whether records are left out because no marker of their transaction was found.
    pub has_undecided: bool,
    pub next: Offset,
}

impl Part {
    fn below(mut self, end: Offset) -> Part {
        self.next = self.next.min(end);
        self.batches
            .iter_mut()
            .for_each(|batches| batches.retain(|(header, _)| header.base_offset < end));
        self
    }
}

impl Salvage {
    pub fn new(log: LogId, ends: LogEnds, with_unconfirmed: bool) -> Salvage {
        let (last, unconfirmed_from, records, chunks, outcomes, open, gaps) = Default::default();
        Salvage {
            log,
            ends,
            with_unconfirmed,
            last,
            unconfirmed_from,
            records,
            chunks,
            outcomes,
            open,
            gaps,
        }
    }

    /// The records below this offset are known to be committed.
    pub fn confirmed(&self) -> Offset {
        self.unconfirmed_from.unwrap_or(self.ends.log_end)
    }

    /// Where reading stops.
    pub fn end(&self) -> Offset {
        if self.with_unconfirmed { self.ends.log_end } else { self.confirmed() }
    }

    /// Compaction has removed no record from this offset on.
    pub fn compacted_end(&self) -> Offset {
        self.chunks.iter().map(|chunk| chunk.offsets.end).max().unwrap_or_default()
    }

    /// Takes the next intact frame of the first pass.
    pub fn take(&mut self, at: FrameAt<'_>) {
        let frame = at.frame;
        if frame.index > self.ends.commit {
            self.unconfirmed_from.get_or_insert(frame.base_offset);
        }
        let was_truncated =
            frame.term < self.last.term || frame.base_offset < self.last.next_offset;
        if was_truncated || (self.unconfirmed_from.is_some() && !self.with_unconfirmed) {
            return;
        }
        if frame.base_offset > self.last.next_offset {
            // Their markers may be among the lost offsets, and later ones end other transactions.
            std::mem::take(&mut self.open)
                .into_iter()
                .for_each(|it| self.decide(it, frame.base_offset, Outcome::Unknown));
        }
        (self.last, self.ends.log_end) =
            (frame.point(), self.ends.log_end.max(frame.next_offset()));
        match frame.kind {
            FrameKind::Records => self.take_batch(at),
            FrameKind::LogStart => {
                self.ends.log_start = LogStart::decode(&frame.payload)
                    .map_or(Offset::ZERO, |it| it.offset)
                    .max(self.ends.log_start);
            }
            FrameKind::Compaction => {
                if let Ok(Entry::Chunk(chunk)) = Entry::decode(&frame.payload) {
                    self.chunks.push(Stored::of(at, chunk.from..chunk.end));
                }
            }
            _ => {}
        }
    }

    fn take_batch(&mut self, at: FrameAt<'_>) {
        let frame = at.frame;
        let header = BatchHeader::decode(&frame.payload).expect("the frame is intact");
        if header.producer_id == copy::CLOSER.0 {
            let start = self
                .gaps
                .pop_if(|gap| gap.end == frame.base_offset)
                .map_or(frame.base_offset, |gap| gap.start);
            self.gaps.push(start..frame.next_offset());
        }
        if header.is_control() {
            self.open.remove(&header.producer_id);
            let outcome = if Marker::batch_commits(&frame.payload) {
                Outcome::Committed
            } else {
                Outcome::Aborted
            };
            self.decide(header.producer_id, header.base_offset, outcome);
        } else if header.is_transactional() {
            self.open.insert(header.producer_id);
        }
        match self.records.last_mut() {
            Some(Stored { offsets, place: Place::Segment { path, bytes } })
                if bytes.end == at.position
                    && path == at.path
                    && (bytes.end - bytes.start) as usize + frame.encoded_bytes() <= MIB =>
            {
                (offsets.end, bytes.end) =
                    (frame.next_offset(), bytes.end + frame.encoded_bytes() as u64);
            }
            _ => self.records.push(Stored::of(at, frame.base_offset..frame.next_offset())),
        }
    }

    fn decide(&mut self, producer: i64, below: Offset, outcome: Outcome) {
        let known = self.outcomes.entry(producer).or_default();
        known.pop_if(|(_, last)| *last == outcome);
        known.push((below, outcome));
    }

    /// The next committed records from an offset below [`Salvage::end`] on.
    pub fn read(&self, disk: &impl Disk, from: Offset) -> Part {
        let records = self.records.get(self.records.partition_point(|it| it.offsets.end <= from));
        let mut all = self.chunks.iter().rev().chain(records);
        let later = all.clone().map(|it| it.offsets.start).filter(|start| *start > from);
        let Some(stored) = all.find(|it| it.offsets.contains(&from)) else {
            return Part {
                batches: None,
                has_undecided: false,
                next: later.fold(self.end(), Ord::min),
            };
        };
        let mut has_undecided = false;
        let batches = self.batches_in(disk, stored).map(|found| {
            let wanted = found
                .into_iter()
                .filter(|((header, _), _)| !header.is_control() && header.next_offset() > from);
            let wanted =
                wanted.inspect(|(_, outcome)| has_undecided |= *outcome == Outcome::Unknown);
            Vec::from_iter(
                wanted
                    .filter(|(_, outcome)| *outcome == Outcome::Committed)
                    .map(|(batch, _)| batch),
            )
        });
        Part {
            batches: batches.and_then(|batches| cut(batches, from)),
            has_undecided,
            next: stored.offsets.end,
        }
    }

    fn gap_at(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.gaps
            .get(self.gaps.partition_point(|gap| gap.end <= offset))
            .filter(|gap| gap.contains(&offset))
    }

    /// The end of the frame that was appended with this offset, if that is intact.
    fn point_at(&self, disk: &impl Disk, offset: Offset) -> Option<LogPoint> {
        let stored =
            self.records.get(self.records.partition_point(|it| it.offsets.end <= offset))?;
        let has_offset = |frame: &Frame| (frame.base_offset..frame.next_offset()).contains(&offset);
        stored.frames(disk, self.log)?.into_iter().find(has_offset).map(|frame| frame.point())
    }

    fn batches_in(&self, disk: &impl Disk, stored: &Stored) -> Option<Vec<(Batch, Outcome)>> {
        let mut found = Vec::new();
        for frame in stored.frames(disk, self.log)? {
            if frame.kind == FrameKind::Records {
                let header = BatchHeader::decode(&frame.payload).ok()?;
                found.push(((header, frame.payload), self.outcome_of(&header)));
            } else if let Ok(Entry::Chunk(chunk)) = Entry::decode(&frame.payload) {
                // Compaction has removed all aborted batches but the last of its pass, and their
                // markers.
                let outcome = |it: &BatchHeader| {
                    if it.next_offset() < chunk.pass.to {
                        Outcome::Committed
                    } else {
                        self.outcome_of(it)
                    }
                };
                found.extend(
                    chunk
                        .batches()
                        .ok()?
                        .into_iter()
                        .map(|(header, bytes)| ((header, bytes), outcome(&header))),
                );
            }
        }
        Some(found)
    }

    fn outcome_of(&self, batch: &BatchHeader) -> Outcome {
        if !batch.is_transactional() {
            return Outcome::Committed;
        }
        let known = self.outcomes.get(&batch.producer_id).map_or(&[][..], Vec::as_slice);
        known
            .get(known.partition_point(|(below, _)| *below <= batch.base_offset))
            .map_or(Outcome::Unknown, |it| it.1)
    }
}

/// Removes the records below `from`, which the first batch may have.
fn cut(mut batches: Vec<Batch>, from: Offset) -> Option<Vec<Batch>> {
    if let Some((_, bytes)) = batches.first().filter(|(header, _)| header.base_offset < from) {
        let rest = batch_cut::from_offset(bytes, from).ok()?;
        batches.splice(..1, rest);
    }
    Some(batches)
}

impl Stored {
    fn of(FrameAt { path, position, frame }: FrameAt<'_>, offsets: Range<Offset>) -> Stored {
        let place = if position == 0 {
            Place::Journal(frame.clone())
        } else {
            Place::Segment {
                path: path.to_owned(),
                bytes: position..position + frame.encoded_bytes() as u64,
            }
        };
        Stored { offsets, place }
    }

    /// `None` if the disk no longer gives what the first pass has read.
    fn frames(&self, disk: &impl Disk, log: LogId) -> Option<Vec<Frame>> {
        let (path, bytes) = match &self.place {
            Place::Journal(frame) => return Some(vec![frame.clone()]),
            Place::Segment { path, bytes } => (path, bytes),
        };
        let length = (bytes.end - bytes.start) as usize;
        let mut rest = Bytes::from(
            disk.open(path)
                .ok()?
                .read_vec(length, bytes.start)
                .ok()
                .filter(|it| it.len() == length)?,
        );
        let mut frames = Vec::new();
        while !rest.is_empty() {
            let frame = Frame::decode(log, &rest).ok()?;
            rest = rest.slice(frame.encoded_bytes()..);
            frames.push(frame);
        }
        Some(frames)
    }
}
