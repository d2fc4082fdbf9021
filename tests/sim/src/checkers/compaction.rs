//! Compaction removes only what it may: readers get a subsequence of the committed records that has
//! the newest one of each key, and no deleted key returns. Markers and aborted records replace
//! nothing, and go.

use crate::trace::fingerprint;
use bytes::Bytes;
use dlog_core::batch::{self, OffsetRecord};
use dlog_core::compaction::CompactionState;
use dlog_core::compaction::entry::{Chunk, Entry, Finish, TIME_UNTRUSTED};
use dlog_core::transaction::Marker;
use dlog_core::{BatchHeader, Frame, FrameKind, LogIndex, Offset, Term, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};

/// A committed record.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    hash: u64,
    is_tombstone: bool,
    /// For a marker, and a record of a transaction that hasn't committed: the end of its batch.
    hidden_until: Option<Offset>,
    /// The next record with the same key.
    replaced_by: Option<Offset>,
    /// When a pass with a trusted clock first covered it.
    compacted: Option<TimestampMs>,
    is_removed: bool,
}

impl Known {
    fn is_replaced_below(&self, to: Offset) -> bool {
        self.replaced_by.is_some_and(|by| by < to)
    }
}

/// The records of one log, as if none had been removed.
#[derive(Debug, Default)]
pub struct Compaction {
    /// By offset.
    records: Vec<Known>,
    by_key: BTreeMap<Bytes, BTreeSet<Offset>>,
    /// The records of each producer's open transaction.
    open: BTreeMap<i64, Vec<OffsetRecord>>,
    chunks: BTreeMap<LogIndex, Chunk>,
    state: CompactionState,
    log_start: Offset,
    last: LogIndex,
    /// Frames were dropped before anybody saw them, so nothing more can be said.
    is_blind: bool,
    /// Passes that have ended.
    pub passes: u64,
    /// Those of them that more than one leader worked on.
    pub resumed: u64,
    /// The term of the open pass's first chunk.
    open_term: Term,
    /// Tombstones that were removed because of their age.
    pub tombstones_removed: u64,
}

fn hash_of(found: &OffsetRecord) -> u64 {
    let record = &found.record;
    let headers = record.headers.iter().flat_map(|header| header.value.as_deref());
    let parts = record.key.as_deref().into_iter().chain(record.value.as_deref()).chain(headers);
    parts.fold(record.timestamp.0 as u64, |hash, part| hash.rotate_left(7) ^ fingerprint(part))
}

fn records_of<'a>(batches: impl Iterator<Item = &'a Bytes>) -> Result<Vec<OffsetRecord>, String> {
    let mut records = Vec::new();
    for bytes in batches {
        let decoded = batch::validate(bytes, batch::BatchLimits::HARD)
            .and_then(|_| batch::decode_records(bytes)?.collect());
        records.extend::<Vec<_>>(
            decoded.map_err(|error| format!("compaction has left an invalid batch: {error}"))?,
        );
    }
    Ok(records)
}

impl Compaction {
    /// Takes the next committed frame. Tombstones must stay for `delete_retention_ms`.
    ///
    /// # Errors
    /// If it ends a pass that has kept other records than it should.
    pub fn committed(&mut self, frame: &Frame, delete_retention_ms: u64) -> Result<(), String> {
        self.is_blind |= std::mem::replace(&mut self.last, frame.index).next() != frame.index;
        match frame.kind {
            _ if self.is_blind => {}
            FrameKind::Records => self.add(&frame.payload)?,
            FrameKind::LogStart => {
                let offset = <u64 as prost::Message>::decode(frame.payload.clone());
                self.log_start =
                    self.log_start.max(Offset(offset.map_err(|error| error.to_string())?));
            }
            FrameKind::Compaction => {
                let entry = Entry::decode(&frame.payload).map_err(|error| error.to_string())?;
                if entry.pass().is_some() && entry.pass() != self.state.open.map(|open| open.pass) {
                    self.open_term = frame.term;
                }
                match entry {
                    Entry::Chunk(chunk) => _ = self.chunks.insert(frame.index, chunk),
                    Entry::Finish(finish) if self.state.accepts(&finish.pass) => {
                        self.check_pass(&finish, delete_retention_ms)?;
                        self.resumed += u64::from(self.open_term != frame.term);
                    }
                    _ => {}
                }
                self.state.apply(frame).map_err(|error| error.to_string())?;
            }
            _ => {}
        }
        Ok(())
    }

    fn add(&mut self, batch: &Bytes) -> Result<(), String> {
        let header = BatchHeader::decode(batch).map_err(|error| error.to_string())?;
        let mut records = records_of([batch].into_iter())?;
        let in_gap =
            Known { hidden_until: Some(header.base_offset), is_removed: true, ..Known::default() };
        self.records.resize(header.base_offset.0 as usize, in_gap);
        self.records.extend(records.iter().map(|found| Known {
            hash: hash_of(found),
            is_tombstone: false,
            hidden_until: Some(header.next_offset()),
            replaced_by: None,
            compacted: None,
            is_removed: false,
        }));
        if header.is_control() {
            records = self
                .open
                .remove(&header.producer_id)
                .filter(|_| Marker::batch_commits(batch))
                .unwrap_or_default();
        } else if header.is_transactional() {
            self.open.entry(header.producer_id).or_default().append(&mut records);
        }
        records.iter().for_each(|found| self.show(found));
        Ok(())
    }

    /// A record counts from now on. If it is of a transaction, newer ones may count already.
    fn show(&mut self, OffsetRecord { offset, record }: &OffsetRecord) {
        let known = &mut self.records[offset.0 as usize];
        (known.hidden_until, known.is_tombstone) =
            (None, record.value.is_none() && record.key.is_some());
        let Some(same) = record.key.clone().map(|key| self.by_key.entry(key).or_default()) else {
            return;
        };
        known.replaced_by = same.range(*offset..).next().copied();
        if let Some(before) = same.range(..*offset).next_back() {
            self.records[before.0 as usize].replaced_by = Some(*offset);
        }
        same.insert(*offset);
    }

    fn check_pass(&mut self, finish: &Finish, delete_retention_ms: u64) -> Result<(), String> {
        let (to, mut kept) = (finish.pass.to, BTreeSet::new());
        if let Some(open) = self.open.values().flatten().find(|found| found.offset < to) {
            return Err(format!(
                "compaction to {to} has passed the open transaction at {}",
                open.offset
            ));
        }
        for listed in &finish.directory {
            let batches = self.chunks.get(&listed.index).and_then(|chunk| chunk.batches().ok());
            let batches = batches
                .ok_or_else(|| format!("compaction lists a chunk that isn't there: {listed:?}"))?;
            kept.extend(self.check_unchanged(batches.iter().map(|(_, bytes)| bytes))?);
        }
        let below = finish.outcome.tombstones_below.max(self.state.outcome().tombstones_below);
        for offset in (self.log_start.0..to.0).map(Offset) {
            let known = &mut self.records[offset.0 as usize];
            let is_old = known
                .compacted
                .is_some_and(|at| finish.at.0.saturating_sub(at.0) >= delete_retention_ms as i64);
            let may_expire = known.is_tombstone && is_old && offset.plus(1) < to && offset < below;
            // The last batch stays, whatever it is.
            let is_hidden = known.hidden_until.is_some_and(|end| end < to);
            let must_go = known.is_removed || is_hidden || known.is_replaced_below(to);
            match kept.contains(&offset) {
                true if must_go => {
                    return Err(format!(
                        "compaction to {to} has kept the outdated record {offset}"
                    ));
                }
                false if !must_go && !may_expire => {
                    return Err(format!("compaction to {to} has lost the record {offset}"));
                }
                is_kept => known.is_removed = !is_kept,
            }
            self.tombstones_removed += u64::from(known.is_removed && !must_go);
            known.compacted =
                known.compacted.or(Some(finish.at).filter(|at| *at != TIME_UNTRUSTED));
        }
        self.passes += 1;
        self.chunks.clear();
        Ok(())
    }

    /// The offsets of the records, if they are the committed ones and in order.
    fn check_unchanged<'a>(
        &self,
        batches: impl Iterator<Item = &'a Bytes>,
    ) -> Result<Vec<Offset>, String> {
        let records = records_of(batches)?;
        let is_same = |found: &&OffsetRecord| {
            self.records.get(found.offset.0 as usize).map(|known| known.hash)
                == Some(hash_of(found))
        };
        if let Some(found) = records.iter().find(|found| !is_same(found)) {
            return Err(format!("compaction has changed the record {}", found.offset));
        }
        let offsets: Vec<Offset> = records.iter().map(|found| found.offset).collect();
        offsets
            .is_sorted_by(|one, next| one < next)
            .then_some(offsets)
            .ok_or("compaction has reordered records".to_owned())
    }

    /// A reader that asked for `from` was given `batches` from a clean part that ends at `to`.
    ///
    /// # Errors
    /// If a record is changed, or missing although it is the newest of its key.
    pub fn read(
        &self,
        from: Offset,
        batches: &[Bytes],
        next: Offset,
        to: Offset,
    ) -> Result<(), String> {
        if self.is_blind {
            return Ok(());
        }
        let offsets = self.check_unchanged(batches.iter())?;
        if offsets.last().map(|last| last.plus(1)) != Some(next) {
            return Err(format!("a read from {from} has the records {offsets:?}, but says {next}"));
        }
        let may_be_missing = |known: &Known| {
            known.is_tombstone || known.hidden_until.is_some() || known.is_replaced_below(to)
        };
        let is_lost = |offset: &Offset| {
            offsets.binary_search(offset).is_err()
                && !may_be_missing(&self.records[offset.0 as usize])
        };
        match (from.max(self.log_start).0..next.0).map(Offset).find(is_lost) {
            Some(offset) => {
                Err(format!("compaction has lost the record {offset} for a read from {from}"))
            }
            None => Ok(()),
        }
    }

    /// Whether a log may lack the frames up to this one.
    pub fn replaces(&self, index: LogIndex) -> bool {
        self.is_blind || self.state.replaces(index)
    }

    /// Whether a pass has ended after there were this many. It is also true if nobody can know.
    pub fn has_passed(&self, passes: u64) -> bool {
        self.is_blind || self.passes > passes
    }
}
