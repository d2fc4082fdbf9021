//! The producer table of a partition. With it a retry returns the offsets of the first append, and
//! no batch is appended twice or out of order.
//!
//! The *table* follows from the committed entries alone, so all replicas that have applied the same
//! entries have the same table. The *overlay* exists only on a leader: it is the table as it will
//! be when the in-flight entries are applied. It is dropped when leadership ends.
//!
//! Expiry entries remove silent producers (`replica/expiry.rs`). The table is bounded: when it is
//! full, the producer with the oldest last batch (by index) is removed. If a removed producer sends
//! its next batch, it gets `unknown_producer_id`, unless its proposal allows any first sequence and
//! the batch is no retry ([`Retries`]). If it retries its very first batch, the batch is appended
//! again, because the producer looks new.
//!
//! A producer with an open transaction is never removed.
//!
//! The log start, the bound and the states of compaction, transactions and tiering as of the same
//! entry are stored with the table. A start replays only the entries after the table's, so the
//! effects of all older ones must be stored.

mod encoding;
mod retries;
mod sequence;

use crate::bound::SizeLimit;
use crate::payload::{Expired, LogStart};
use crate::status::ProducerStatus;
use crate::transactions::Transactions;
use dlog_core::batch::{BatchHeader, ProducerSequence};
use dlog_core::compaction::CompactionState;
use dlog_core::frame::EntryError;
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::TierState;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogIndex, Offset, ProducerId};
pub(crate) use retries::Retries;
pub(crate) use sequence::{Decision, KnownBatch, SequenceError};
use sequence::{Producer, decide};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The producers as of one log index.
///
/// Invariant: at most `max` producers, sorted by id, and no two with the same last index.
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
    /// A tree and an index by age would take three times the memory. Only a new producer costs a
    /// scan.
    producers: VecDeque<Producer>,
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
            producers: VecDeque::new(),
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

    /// The producers whose last batch is at or below `through`, by id.
    pub(crate) fn silent(&self, through: LogIndex) -> Vec<Expired> {
        let old = self
            .producers
            .iter()
            .filter(|producer| producer.last.index <= through && self.may_forget(producer.id));
        old.map(|producer| Expired { id: producer.id, last_index: producer.last.index }).collect()
    }

    fn find(&self, id: ProducerId) -> Result<usize, usize> {
        self.producers.binary_search_by_key(&id, |producer| producer.id)
    }

    fn may_forget(&self, producer: ProducerId) -> bool {
        !self.transactions.open().contains_key(&producer)
    }

    pub(crate) fn statuses(&self) -> Vec<ProducerStatus> {
        let status = |&Producer { id, epoch, last, .. }: &Producer| ProducerStatus {
            producer: ProducerEpoch { id, epoch },
            last_sequence: last.last_sequence(),
            last_offset: last.last_offset(),
            open_from: self.transactions.open().get(&id).map(|open| open.first),
        };
        self.producers.iter().map(status).collect()
    }

    /// Applies a committed expiry. Producers that have appended another batch since stay.
    pub(crate) fn expire(&mut self, expired: &[Expired]) {
        let expired =
            BTreeSet::from_iter(expired.iter().map(|producer| (producer.id, producer.last_index)));
        self.producers.retain(|producer| !expired.contains(&(producer.id, producer.last.index)));
        self.producers.shrink_to_fit();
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
        match self.find(batch.id) {
            Ok(at) => self.producers[at].add(batch, header.record_count, header.base_offset, index),
            Err(at) => {
                let new =
                    Producer::with(None, batch, header.record_count, header.base_offset, index);
                if self.producers.len() == self.producers.capacity() {
                    // Doubling would leave up to half of the memory unused.
                    self.producers.reserve_exact(self.producers.len() / 8 + 1);
                }
                self.producers.insert(at, new);
            }
        }
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        while self.producers.len() > self.max {
            let candidates = self
                .producers
                .iter()
                .enumerate()
                .filter(|(_, producer)| self.may_forget(producer.id));
            let Some((last_index, at)) =
                candidates.map(|(at, producer)| (producer.last.index, at)).min()
            else {
                break;
            };
            self.producers.remove(at);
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
        silent
    }

    fn known(&self, id: ProducerId) -> Option<&Producer> {
        self.overlay
            .get(&id)
            .or_else(|| self.table.find(id).ok().map(|at| &self.table.producers[at]))
    }

    /// Decides whether a leader appends a batch of `count` records.
    pub(crate) fn decide(
        &self,
        batch: ProducerSequence,
        count: u32,
    ) -> Result<Decision, SequenceError> {
        decide(self.known(batch.id), batch, count)
    }

    /// Adds a batch that the leader is about to append as entry `index`.
    pub(crate) fn note(
        &mut self,
        batch: ProducerSequence,
        count: u32,
        base_offset: Offset,
        index: LogIndex,
    ) {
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
        if self.overlay.get(&batch.id).is_some_and(|producer| producer.last.index <= index) {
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
