//! A replica's part in transactions: which batches may be appended, markers, the lists of aborts,
//! and the last stable offset. `held.rs` begins a transaction.

use super::Replica;
use crate::output::Output;
use crate::status::ProducerStatus;
use crate::transactions::{Boundary, OpenTransaction};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{AbortIndex, Entry, Marker, ProducerEpoch};
use dlog_core::{
    BatchHeader, FrameKind, MonotonicTime, Offset, ProducerId, RequestId, TimestampMs, batch,
};
use std::sync::Arc;

impl Replica {
    /// Whether a new batch has to wait for a check, because its transaction hasn't begun here.
    pub(super) fn needs_check(&self, header: &BatchHeader) -> Result<bool, ErrorDetail> {
        let Some(batch) = header.producer() else { return Ok(false) };
        let refused = |code, text: &str| {
            Err(ErrorDetail::rejected(code, Stage::Apply, format!("producer {}: {text}", batch.id)))
        };
        match self.open_transaction(batch.id).map(|open| open.producer) {
            None => Ok(header.is_transactional()),
            Some(ProducerEpoch { epoch, .. }) if batch.epoch < epoch => refused(
                ErrorCode::InvalidProducerEpoch,
                "a newer instance has a transaction open; close this one",
            ),
            Some(_) if !header.is_transactional() => refused(
                ErrorCode::InvalidArgument,
                "it has a transaction open, and the batch isn't part of that",
            ),
            Some(ProducerEpoch { epoch, .. }) => Ok(batch.epoch > epoch),
        }
    }

    /// The producer's open transaction at the end of this leader's log.
    pub(super) fn open_transaction(&self, producer: ProducerId) -> Option<OpenTransaction> {
        let applied = || self.producers.table().transactions.open().get(&producer).copied();
        self.last_boundary(producer).map_or_else(applied, |boundary| boundary.begins)
    }

    fn last_boundary(&self, producer: ProducerId) -> Option<&Boundary> {
        self.driver.storage().view.boundaries().rfind(|boundary| boundary.producer == producer)
    }

    /// Replies once this log is known to have the transaction's marker, or to need none.
    pub(super) fn propose_marker(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        (marker, at): (Marker, TimestampMs),
        out: &mut Vec<Output>,
    ) {
        if let Err(error) = self.check_knows_producers() {
            return out.push(Output::Reply { request, result: Err(error) });
        }
        self.held.note_marker(&marker);
        let open = self.open_transaction(marker.producer.id);
        if open.is_some_and(|open| {
            open.number == marker.number || mutants::is(Mutant::MarkerOfAnyNumber)
        }) {
            // It may use the disk's reserve: an open transaction stops retention.
            let offset = self.driver.storage().view.last().next_offset;
            let batch = batch::stamp(&marker.batch(at), offset, self.term(), None);
            self.propose_for(now, request, (FrameKind::Records, batch), out);
        } else if self.last_boundary(marker.producer.id).is_some() {
            // This marker may be in the log already, and not committed.
            let text = "an entry of the producer's transaction is still in flight";
            let error = ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Admission, text);
            out.push(Output::Reply { request, result: Err(error) });
        } else {
            // A newer leader may have begun the transaction. The read fails if there is one.
            self.on_read_index(request, out);
        }
    }

    fn check_knows_producers(&self) -> Result<(), ErrorDetail> {
        self.check_leading()?;
        if self.log.has_state() {
            let text = "a log with a state machine has no producers";
            return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Admission, text));
        }
        self.check_applied_earlier_terms()
    }

    /// Moves the oldest aborts from the producer table into the log, if there are enough of them.
    pub(super) fn list_aborts(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let transactions = &self.producers.table().transactions;
        // Every step comes here, and the index would cost most of them a cache miss.
        if !transactions.had_any() {
            return;
        }
        let Some(oldest) = transactions.aborts().recent().get(..self.options.aborts_per_list)
        else {
            return;
        };
        let view = &self.driver.storage().view;
        let last = view.last().index;
        let in_flight = if self.listed > view.applied() { view.frame(self.listed) } else { None };
        if in_flight.is_none_or(|frame| frame.kind != FrameKind::Transaction)
            && self.check_knows_producers().is_ok()
        {
            let list = Entry::Aborts(oldest.to_vec()).encode();
            self.listed = last.next();
            // If there is no room for the entry, a later step tries again.
            let _ = self.propose_entry(now, FrameKind::Transaction, list, None, out);
        }
    }

    /// The least first offset of the transactions whose marker isn't applied.
    pub(super) fn open_from(&self) -> Option<Offset> {
        let mut unapplied =
            self.driver.storage().view.boundaries().filter(|boundary| boundary.index > self.as_of);
        let begun = unapplied.find_map(|boundary| boundary.begins).map(|open| open.first);
        self.producers.table().transactions.open_from().or(begun)
    }

    pub(super) fn has_transactions(&self) -> bool {
        self.producers.table().transactions.had_any()
            || self.driver.storage().view.boundaries().next().is_some()
    }

    /// The aborts as of the last applied entry, or of the last snapshot. They are complete below
    /// the last stable offset.
    pub fn aborts(&self) -> Arc<AbortIndex> {
        Arc::clone(self.producers.table().transactions.aborts())
    }

    /// The transactions that are open as of the same entry.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.producers.table().transactions.open().values().copied().collect()
    }

    /// The offset after the last applied entry, and the transactions that are open there. `None`
    /// while a snapshot has told it of later ones.
    pub fn cut(&self) -> Option<(Offset, Vec<OpenTransaction>)> {
        let view = &self.driver.storage().view;
        if self.as_of > view.applied() || self.driver.is_installing() || view.awaits_reset {
            return None;
        }
        Some((view.offset_after(view.applied())?, self.open_transactions()))
    }

    /// The producers as of the same entry.
    pub fn producers(&self) -> Vec<ProducerStatus> {
        self.producers.table().statuses()
    }

    /// Must come before the progress in which the last stable offset passes a new abort.
    pub(super) fn report_aborts(&mut self, out: &mut Vec<Output>) {
        let transactions = &self.producers.table().transactions;
        let is_known = self
            .reported_aborts
            .as_ref()
            .is_some_and(|known| Arc::ptr_eq(known, transactions.aborts()));
        if transactions.had_any() && !is_known {
            // While this copy exists, each change makes a new index.
            self.reported_aborts = Some(self.aborts());
            out.push(Output::Aborts(self.aborts()));
        }
    }
}
