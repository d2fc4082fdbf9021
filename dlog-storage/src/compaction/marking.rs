//! The first half of a pass: finds the records that go.
//!
//! A *round* maps the keys of the dirty part, which marks the dirty records that are replaced. It
//! then looks up the keys of the clean part. If the keys don't fit into the map, each round takes
//! only those in a range of hashes.

use super::key_map::{Full, KeyHash, KeyMap, Newest};
use super::source::{Numbered, Source};
use super::spans::Spans;
use crate::disk::Disk;
use crate::error::StorageError;
use dlog_core::Offset;
use dlog_core::batch_runs::{Keyed, SplitBatch};
use dlog_core::compaction::Outcome;
use dlog_core::mutants::{self, Mutant};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The share of the map that a round should fill. The rest is for the error of the estimate.
const PLANNED_LOAD: f64 = 0.95;

type Page = [u64; 8];

/// The page, the word and the bit of a record's number.
fn place(number: u64) -> (u64, usize, u64) {
    (number / 512, (number / 64 % 8) as usize, 1 << (number % 64))
}

/// What the rounds have found.
pub(super) struct Marks {
    /// One bit for each record, by its number. Only pages with a set bit exist, since a copied log
    /// may have long gaps.
    gone: BTreeMap<u64, Page>,
    /// The size of all records, and of those that go. Both are estimates.
    pub bytes: u64,
    pub gone_bytes: u64,
    pub outcome: Outcome,
    pub spans: Spans,
    /// Other clients may read keys in such a batch, so the tombstones after it must stay.
    first_unreadable: Offset,
}

impl Marks {
    pub fn is_gone(&self, number: u64) -> bool {
        let (page, word, bit) = place(number);
        self.gone.get(&page).is_some_and(|page| page[word] & bit != 0)
    }

    fn remove(&mut self, record: Newest) {
        let (page, word, bit) = place(record.number);
        let word = &mut self.gone.entry(page).or_default()[word];
        if *word & bit == 0 {
            *word |= bit;
            self.gone_bytes += u64::from(record.bytes);
        }
    }
}

/// The rounds of one pass.
pub(super) struct Marking {
    pub marks: Marks,
    map: KeyMap,
    salt: u64,
    hashes: RangeInclusive<u64>,
    in_dirty_part: bool,
    at: Offset,
    /// How far the clean and the dirty part are counted. Later rounds read them again.
    counted: [Offset; 2],
}

impl Marking {
    pub fn new<D: Disk>(source: &Source<D>, spans: Spans, map_bytes: usize, salt: u64) -> Marking {
        let marks = Marks {
            gone: BTreeMap::new(),
            bytes: 0,
            gone_bytes: 0,
            outcome: Outcome { from: source.from, ..Outcome::default() },
            spans,
            first_unreadable: Offset::MAX,
        };
        let map = KeyMap::new(source.dirty_records(), map_bytes);
        let at = source.dirty_from;
        let counted = [Offset::ZERO; 2];
        Marking { marks, map, salt, hashes: 0..=u64::MAX, in_dirty_part: true, at, counted }
    }

    /// Reads some batches, and returns their size. `None` once all rounds are done.
    pub fn step<D: Disk>(&mut self, source: &Source<D>) -> Result<Option<usize>, StorageError> {
        if self.in_dirty_part && self.at >= source.pass.to {
            (self.in_dirty_part, self.at) = (false, Offset::ZERO);
        }
        if !self.in_dirty_part && self.at.max(source.reader.log_start()) >= source.dirty_from {
            let Some(next) = self.hashes.end().checked_add(1) else { return Ok(None) };
            self.begin_round(source, next, PLANNED_LOAD / self.map.load().max(1.0 / 1024.0));
        }
        let batches = source.read(&mut self.at)?;
        let bytes = batches.iter().map(|batch| batch.bytes.len()).sum();
        // A log start that has just moved makes the clean part's scan run into the dirty part.
        let in_dirty_part = self.in_dirty_part;
        for batch in batches
            .iter()
            .filter(|batch| in_dirty_part || batch.header.base_offset < source.dirty_from)
        {
            if let Err(offset) = self.take(source, batch) {
                let done = offset.since(source.dirty_from) as f64 / source.dirty_records() as f64;
                self.begin_round(source, *self.hashes.start(), PLANNED_LOAD * done);
                break;
            }
        }
        Ok(Some(bytes))
    }

    /// Begins a round for the hashes from `start` on, `factor` times as many as in the last one.
    fn begin_round<D: Disk>(&mut self, source: &Source<D>, start: u64, factor: f64) {
        let width = ((self.hashes.end() - self.hashes.start()) as f64 + 1.0) * factor;
        self.hashes = start..=start.saturating_add(width as u64);
        (self.in_dirty_part, self.at) = (true, source.dirty_from);
        self.map.clear();
    }

    /// Fails with the offset of the record whose key didn't fit.
    fn take<D: Disk>(&mut self, source: &Source<D>, batch: &Numbered) -> Result<(), Offset> {
        if batch.is_hidden {
            self.take_hidden(source, batch);
            return Ok(());
        }
        let split = SplitBatch::parse(&batch.bytes);
        self.count(batch, split.as_ref());
        for record in split.iter().flat_map(SplitBatch::records) {
            let Some(key) = record.key.map(|key| KeyHash::salted(self.salt, key)) else { continue };
            if !self.hashes.contains(&key.high) {
                continue;
            }
            let this =
                Newest { number: batch.number_of(record.offset), bytes: batch.record_bytes() };
            let replaced = if self.in_dirty_part {
                self.map.insert(key, this).map_err(|Full| record.offset)?
            } else {
                self.map.contains(key).then_some(this)
            };
            if let Some(replaced) = replaced {
                self.marks.remove(replaced);
            }
            if !record.has_value && replaced != Some(this) {
                self.take_tombstone(source, &record, this);
            }
        }
        Ok(())
    }

    /// Its keys replace nothing. The last batch stays all the same, so that readers reach the end.
    fn take_hidden<D: Disk>(&mut self, source: &Source<D>, batch: &Numbered) {
        self.count_bytes(batch);
        if batch.header.next_offset() < source.pass.to {
            for offset in (batch.header.base_offset.0..batch.header.next_offset().0).map(Offset) {
                self.marks.remove(Newest {
                    number: batch.number_of(offset),
                    bytes: batch.record_bytes(),
                });
            }
        }
    }

    fn take_tombstone<D: Disk>(&mut self, source: &Source<D>, record: &Keyed<'_>, this: Newest) {
        let marks = &mut self.marks;
        let after = record.offset.plus(1);
        // The last record always stays, so that every gap ends at a record.
        if after == source.pass.to || record.offset > marks.first_unreadable {
            return;
        }
        let was_compacted = !self.in_dirty_part || mutants::is(Mutant::TombstoneInFirstPass);
        if was_compacted && record.offset < source.pass.tombstone_limit {
            marks.remove(this);
            marks.outcome.tombstones_below = marks.outcome.tombstones_below.max(after);
        } else {
            marks.spans.note_tombstone(record.offset);
        }
    }

    /// Returns `false` if an earlier round has counted the batch.
    fn count_bytes(&mut self, batch: &Numbered) -> bool {
        let counted = &mut self.counted[usize::from(self.in_dirty_part)];
        let is_new = batch.header.base_offset >= *counted;
        if is_new {
            *counted = batch.header.next_offset();
            self.marks.bytes += batch.bytes.len() as u64;
        }
        is_new
    }

    fn count(&mut self, batch: &Numbered, split: Option<&SplitBatch>) {
        if !self.count_bytes(batch) {
            return;
        }
        let marks = &mut self.marks;
        match split {
            Some(split) => {
                marks.outcome.keyless +=
                    split.records().filter(|record| record.key.is_none()).count() as u64
            }
            None => {
                marks.outcome.unreadable += u64::from(batch.header.record_count);
                marks.first_unreadable = marks.first_unreadable.min(batch.header.base_offset);
            }
        }
    }
}
