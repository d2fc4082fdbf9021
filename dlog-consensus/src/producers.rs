//! The producer table of a partition. With it a retry returns the offsets of the first append, and
//! no batch is appended twice or out of order.
//!
//! The *table* follows from the committed entries alone, so all replicas that have applied the same
//! entries have the same table. The *overlay* exists only on a leader: it is the table as it will
//! be when the in-flight entries are applied. It is dropped when leadership ends.
//!
//! Expiry entries remove silent producers (`replica/expiry.rs`). The table is bounded: when it is
//! full, the producer with the oldest last batch (by index) is removed. If a removed producer sends
//! its next batch, it gets `unknown_producer_id`, unless its proposal allows any first sequence. If
//! it retries its very first batch, the batch is appended again, because the producer looks new.
//!
//! A producer with an open transaction is never removed.
//!
//! The log start, the bound and the states of compaction, transactions and tiering as of the same
//! entry are stored with the table. A start replays only the entries after the table's, so the
//! effects of all older ones must be stored.

mod encoding;

use crate::bound::SizeLimit;
use crate::payload::{Expired, LogStart};
use crate::status::ProducerStatus;
use crate::transactions::Transactions;
use dlog_core::batch::{BatchHeader, ProducerSequence};
use dlog_core::compaction::CompactionState;
use dlog_core::frame::EntryError;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::TierState;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogIndex, Offset, ProducerId};
use std::collections::{BTreeMap, VecDeque};

/// An appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownBatch {
    first_sequence: i32,
    last_sequence: i32,
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) index: LogIndex,
}

/// One producer: its epoch, and its last batches in order.
///
/// Invariant: 1 to [`PRODUCER_WINDOW_BATCHES`] batches, indexes and offsets rising.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    epoch: i16,
    batches: VecDeque<KnownBatch>,
}

/// How a leader handles a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The batch is the producer's next one.
    Append,
    /// The batch is a retry of this one.
    Duplicate(KnownBatch),
}

/// Why a batch can't be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SequenceError {
    #[error(
        "expected sequence {expected}, but the batch begins with {found}; batches before it are missing, or it is \
         older than the last {PRODUCER_WINDOW_BATCHES}"
    )]
    OutOfOrder { expected: i32, found: i32 },
    #[error("a newer instance of this producer has epoch {current}, the batch has {found}; close this producer")]
    Epoch { current: i16, found: i16 },
    #[error(
        "the partition does not remember this producer, and the batch begins with sequence {found}; use a new epoch \
         and begin with 0"
    )]
    Unknown { found: i32 },
}

impl SequenceError {
    /// Whether the refusal of earlier batches explains the error.
    pub(crate) fn follows_gap(self) -> bool {
        match self {
            // Sequences wrap around, so half of them count as later ones.
            SequenceError::OutOfOrder { expected, found } => (found.wrapping_sub(expected) & i32::MAX) < i32::MAX / 2,
            SequenceError::Unknown { .. } => true,
            SequenceError::Epoch { .. } => false,
        }
    }
}

/// Decides whether a batch of `count` records is new, a retry or out of order.
fn decide(known: Option<&Producer>, batch: ProducerSequence, count: u32) -> Result<Decision, SequenceError> {
    let found = batch.base_sequence;
    if mutants::is(Mutant::SequenceUnchecked) {
        return Ok(Decision::Append);
    }
    let Some(producer) = known else {
        return if found == 0 { Ok(Decision::Append) } else { Err(SequenceError::Unknown { found }) };
    };
    if batch.epoch < producer.epoch {
        return Err(SequenceError::Epoch { current: producer.epoch, found: batch.epoch });
    }
    if batch.epoch > producer.epoch {
        return if found == 0 { Ok(Decision::Append) } else { Err(SequenceError::OutOfOrder { expected: 0, found }) };
    }
    let last = last_sequence(found, count);
    let same = |known: &&KnownBatch| known.first_sequence == found && known.last_sequence == last;
    if let Some(original) = producer.batches.iter().rev().find(same) {
        return Ok(Decision::Duplicate(*original));
    }
    let expected = producer.batches.back().map_or(0, |newest| ProducerSequence::advance(newest.last_sequence, 1));
    if found == expected { Ok(Decision::Append) } else { Err(SequenceError::OutOfOrder { expected, found }) }
}

fn last_sequence(first: i32, count: u32) -> i32 {
    ProducerSequence::advance(first, count.saturating_sub(1))
}

impl Producer {
    /// The producer's state after its batch at `base_offset`, entry `index`, is appended.
    fn with(
        known: Option<&Producer>,
        batch: ProducerSequence,
        count: u32,
        base_offset: Offset,
        index: LogIndex,
    ) -> Producer {
        let mut producer = match known {
            Some(producer) if producer.epoch == batch.epoch => producer.clone(),
            _ => Producer { epoch: batch.epoch, batches: VecDeque::with_capacity(PRODUCER_WINDOW_BATCHES) },
        };
        if producer.batches.len() == PRODUCER_WINDOW_BATCHES {
            producer.batches.pop_front();
        }
        producer.batches.push_back(KnownBatch {
            first_sequence: batch.base_sequence,
            last_sequence: last_sequence(batch.base_sequence, count),
            base_offset,
            last_offset: base_offset.plus(u64::from(count.saturating_sub(1))),
            index,
        });
        producer
    }

    fn last_index(&self) -> LogIndex {
        self.batches.back().map_or(LogIndex::ZERO, |batch| batch.index)
    }
}

/// The producers as of one log index.
///
/// Invariant: `by_age` names each producer once, under the index of its last batch; at most `max`
/// producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerTable {
    max: usize,
    log_start: Offset,
    pub(crate) compaction: CompactionState,
    pub(crate) transactions: Transactions,
    pub(crate) tier: TierState,
    pub(crate) bound: SizeLimit,
    /// The highest last index of all producers that were removed because the table was full; 0 if
    /// there is none.
    pushed_out: LogIndex,
    producers: BTreeMap<ProducerId, Producer>,
    by_age: BTreeMap<LogIndex, ProducerId>,
}

impl ProducerTable {
    pub(crate) fn new(max: usize) -> ProducerTable {
        ProducerTable {
            max,
            log_start: Offset::ZERO,
            compaction: CompactionState::default(),
            transactions: Transactions::default(),
            tier: TierState::default(),
            bound: SizeLimit::default(),
            pushed_out: LogIndex::ZERO,
            producers: BTreeMap::new(),
            by_age: BTreeMap::new(),
        }
    }

    /// The log start as of the table's entry.
    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Applies a committed move of the log start.
    pub(crate) fn move_log_start(&mut self, to: LogStart) {
        self.log_start = self.log_start.max(to.offset);
        self.transactions.move_log_start(to);
    }

    /// Applies a committed entry of compaction.
    pub(crate) fn compact(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.compaction.apply(frame)?;
        self.transactions.forget_below(self.compaction.to());
        Ok(())
    }

    /// Applies a committed entry of tiering.
    pub(crate) fn move_tier(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.tier.apply(frame, self.log_start)
    }

    /// Applies a committed bound.
    pub(crate) fn move_bound(&mut self, frame: &Frame) -> Result<(), EntryError> {
        SizeLimit::decode(&frame.payload).map(|bound| self.bound = bound)
    }

    /// Whether the records up to a point can be read without their frames: from the clean part, or
    /// from the object store.
    pub(crate) fn replaces(&self, point: LogPoint) -> bool {
        self.compaction.replaces(point.index) || self.tier.replaces(point)
    }

    /// The highest last index of all producers that were removed because the table was full; 0 if
    /// there is none.
    pub(crate) fn pushed_out(&self) -> LogIndex {
        self.pushed_out
    }

    /// The producers whose last batch is at or below `through`, oldest first.
    pub(crate) fn silent(&self, through: LogIndex) -> Vec<Expired> {
        let old = self.by_age.range(..=through).filter(|(_, id)| self.may_forget(**id));
        old.map(|(last_index, id)| Expired { id: *id, last_index: *last_index }).collect()
    }

    fn may_forget(&self, producer: ProducerId) -> bool {
        !self.transactions.open().contains_key(&producer)
    }

    pub(crate) fn statuses(&self) -> Vec<ProducerStatus> {
        let status = |(id, producer): (&ProducerId, &Producer)| {
            let KnownBatch { last_sequence, last_offset, .. } = *producer.batches.back()?;
            let open_from = self.transactions.open().get(id).map(|open| open.first);
            let producer = ProducerEpoch { id: *id, epoch: producer.epoch };
            Some(ProducerStatus { producer, last_sequence, last_offset, open_from })
        };
        self.producers.iter().filter_map(status).collect()
    }

    /// Applies a committed expiry. Producers that have appended another batch since stay.
    pub(crate) fn expire(&mut self, expired: &[Expired]) {
        for producer in expired {
            if self.by_age.get(&producer.last_index) == Some(&producer.id) {
                self.by_age.remove(&producer.last_index);
                self.producers.remove(&producer.id);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    pub(crate) fn set_max(&mut self, max: usize) {
        self.max = max;
        self.forget_oldest();
    }

    /// Applies a committed batch at entry `index`.
    pub(crate) fn apply(&mut self, header: &BatchHeader, bytes: &[u8], index: LogIndex) {
        if header.is_control() {
            return self.transactions.end(header, bytes);
        }
        let Some(batch) = header.producer() else { return };
        let known = self.producers.get(&batch.id);
        if let Some(known) = known {
            self.by_age.remove(&known.last_index());
        }
        let producer = Producer::with(known, batch, header.record_count, header.base_offset, index);
        self.producers.insert(batch.id, producer);
        self.by_age.insert(index, batch.id);
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        while self.producers.len() > self.max {
            let Some((&last_index, &oldest)) = self.by_age.iter().find(|(_, id)| self.may_forget(**id)) else { break };
            self.by_age.remove(&last_index);
            self.producers.remove(&oldest);
            self.pushed_out = self.pushed_out.max(last_index);
        }
    }
}

/// Table and overlay of one replica.
pub(crate) struct Producers {
    table: ProducerTable,
    overlay: BTreeMap<ProducerId, Producer>,
    /// The overlay's earlier values, for changes that may still be undone.
    undo: Vec<(ProducerId, Option<Producer>)>,
}

impl Producers {
    pub(crate) fn new(table: ProducerTable) -> Producers {
        Producers { table, overlay: BTreeMap::new(), undo: Vec::new() }
    }

    pub(crate) fn table(&self) -> &ProducerTable {
        &self.table
    }

    /// Replaces the table by a snapshot's. Only for a follower.
    pub(crate) fn install(&mut self, table: ProducerTable) {
        self.drop_overlay();
        self.table = table;
    }

    /// Applies a committed move of the log start.
    pub(crate) fn move_log_start(&mut self, to: LogStart) {
        self.table.move_log_start(to);
    }

    /// Applies the gap that a committed frame of records may have.
    pub(crate) fn note_gap(&mut self, frame: &Frame) {
        self.table.transactions.note_gap(frame);
    }

    /// Applies a committed entry of compaction.
    pub(crate) fn compact(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.table.compact(frame)
    }

    /// Applies a committed entry of tiering.
    pub(crate) fn move_tier(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.table.move_tier(frame)
    }

    /// Applies a committed bound.
    pub(crate) fn move_bound(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.table.move_bound(frame)
    }

    /// Applies the committed begin of a transaction, or a list of aborts.
    pub(crate) fn transact(&mut self, frame: &Frame) -> Result<(), EntryError> {
        self.table.transactions.apply(frame)
    }

    /// Applies a committed expiry.
    pub(crate) fn expire(&mut self, expired: &[Expired]) {
        self.table.expire(expired);
    }

    /// The producers that a leader may expire: their last batch is at or below `through`, and none
    /// is in flight.
    pub(crate) fn silent(&self, through: LogIndex) -> Vec<Expired> {
        let mut silent = self.table.silent(through);
        silent.retain(|producer| !self.overlay.contains_key(&producer.id));
        silent.sort_unstable_by_key(|producer| producer.id);
        silent
    }

    fn known(&self, id: ProducerId) -> Option<&Producer> {
        self.overlay.get(&id).or_else(|| self.table.producers.get(&id))
    }

    /// Decides whether a leader appends a batch of `count` records.
    pub(crate) fn decide(&self, batch: ProducerSequence, count: u32) -> Result<Decision, SequenceError> {
        decide(self.known(batch.id), batch, count)
    }

    /// Adds a batch that the leader is about to append as entry `index`.
    pub(crate) fn note(&mut self, batch: ProducerSequence, count: u32, base_offset: Offset, index: LogIndex) {
        if !mutants::is(Mutant::NoOverlay) {
            let producer = Producer::with(self.known(batch.id), batch, count, base_offset, index);
            let before = self.overlay.insert(batch.id, producer);
            self.undo.push((batch.id, before));
        }
    }

    /// Undoes the changes since the last [`Producers::keep`], because their batches weren't
    /// appended.
    pub(crate) fn undo(&mut self) {
        while let Some((id, before)) = self.undo.pop() {
            match before {
                Some(before) => self.overlay.insert(id, before),
                None => self.overlay.remove(&id),
            };
        }
    }

    /// Makes the changes since the last call permanent, because their batches were appended.
    pub(crate) fn keep(&mut self) {
        self.undo.clear();
    }

    /// Applies a committed batch at entry `index`.
    pub(crate) fn apply(&mut self, header: &BatchHeader, bytes: &[u8], index: LogIndex) {
        self.table.apply(header, bytes, index);
        let Some(batch) = header.producer() else { return };
        if self.overlay.get(&batch.id).is_some_and(|producer| producer.last_index() <= index) {
            self.overlay.remove(&batch.id);
        }
    }

    /// Drops the in-flight batches when leadership is lost.
    pub(crate) fn drop_overlay(&mut self) {
        self.overlay.clear();
        self.undo.clear();
    }
}

#[cfg(test)]
#[path = "producers_tests.rs"]
mod tests;
