//! Holds a producer's batches while the leader asks the coordinator whether their transaction is
//! open, and then begins the transaction in this log.
//!
//! The answer may be outdated when it arrives. But the coordinator has this partition in the
//! transaction, so a marker follows. If it comes later, it ends what the answer begins. If it has
//! come meanwhile, this leader has seen it, because held batches don't outlive its term.

use super::Replica;
use super::admission::overloaded;
use crate::input::Proposal;
use crate::options::PENDING_REQUESTS_MAX;
use crate::output::Output;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{CheckId, Entry, Marker, ProducerEpoch};
use dlog_core::{BatchHeader, FrameKind, MonotonicTime, ProducerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for the coordinator.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// When a producer may send the batches again.
const RETRY_MS: u32 = 20;

/// The checks in flight, at most one for each producer. Only a leader has any.
#[derive(Debug)]
pub(crate) struct Held {
    checks: BTreeMap<ProducerId, Checking>,
    proposals: usize,
    bytes: usize,
    next_id: u64,
}

#[derive(Debug)]
struct Checking {
    id: CheckId,
    producer: ProducerEpoch,
    since: MonotonicTime,
    /// The highest number of the markers that have come since.
    ended: Option<u64>,
    /// In the order in which they came.
    proposals: Vec<Proposal>,
}

impl Held {
    /// `first_id` must be random, so that no answer to an earlier start of the replica is taken.
    pub(crate) fn new(first_id: u64) -> Held {
        Held { checks: BTreeMap::new(), proposals: 0, bytes: 0, next_id: first_id }
    }

    pub(crate) fn len(&self) -> usize {
        self.proposals
    }

    pub(crate) fn has(&self, producer: ProducerId) -> bool {
        self.checks.contains_key(&producer)
    }

    pub(crate) fn note_marker(&mut self, marker: &Marker) {
        if let Some(checking) = self.checks.get_mut(&marker.producer.id) {
            checking.ended = checking.ended.max(Some(marker.number));
        }
    }

    fn take(&mut self, wanted: impl Fn(&Checking) -> bool) -> Option<Checking> {
        let producer = *self.checks.iter().find(|(_, checking)| wanted(checking))?.0;
        let checking = self.checks.remove(&producer)?;
        self.proposals -= checking.proposals.len();
        self.bytes -= checking.proposals.iter().map(|proposal| proposal.batch.len()).sum::<usize>();
        Some(checking)
    }

    /// Fails all held proposals. None of them was appended.
    pub(crate) fn fail_all(&mut self, error: &ErrorDetail, out: &mut Vec<Output>) {
        while let Some(checking) = self.take(|_| true) {
            fail(checking.proposals, error, out);
        }
    }

    /// Fails the proposals whose check has got no answer in time.
    pub(crate) fn expire(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        while let Some(late) = self.take(|checking| now.since(checking.since) >= CHECK_TIMEOUT) {
            fail(
                late.proposals,
                &retry("the transaction's coordinator didn't answer in time"),
                out,
            );
        }
    }
}

impl Replica {
    /// Holds a batch of `producer`, and asks the coordinator unless a check is in flight.
    pub(super) fn hold(
        &mut self,
        now: MonotonicTime,
        (proposal, producer): (Proposal, ProducerEpoch),
        out: &mut Vec<Output>,
    ) -> Result<(), ErrorDetail> {
        let held = &mut self.held;
        let bytes = held.bytes + proposal.batch.len();
        let is_full =
            bytes > self.options.uncommitted_bytes_max || held.proposals >= PENDING_REQUESTS_MAX;
        if is_full && held.proposals > 0 {
            return Err(overloaded("batches that wait for the coordinators of their transactions"));
        }
        if let Some(transaction) = proposal.transaction.as_ref()
            && !held.has(producer.id)
        {
            let id = CheckId(held.next_id);
            held.next_id = held.next_id.wrapping_add(1);
            held.checks.insert(
                producer.id,
                Checking { id, producer, since: now, ended: None, proposals: Vec::new() },
            );
            out.push(Output::CheckTransaction { check: id, ask: transaction.check(producer) });
        }
        let checking = held
            .checks
            .get_mut(&producer.id)
            .expect("a batch outside a transaction only joins a check");
        checking.proposals.push(proposal);
        (held.proposals, held.bytes) = (held.proposals + 1, bytes);
        Ok(())
    }

    pub(super) fn on_checked(
        &mut self,
        now: MonotonicTime,
        (id, result): (CheckId, Result<u64, ErrorDetail>),
        out: &mut Vec<Output>,
    ) {
        let Some(mut checking) = self.held.take(|checking| checking.id == id) else { return };
        if let Err(error) =
            result.and_then(|number| self.begin_transaction(now, &checking, number, out))
        {
            // The answer says nothing about a later epoch.
            let epoch = checking.producer.epoch;
            let is_checked = |proposal: &mut Proposal| {
                BatchHeader::decode(&proposal.batch)
                    .is_ok_and(|header| header.producer_epoch <= epoch)
            };
            fail(checking.proposals.extract_if(.., is_checked).collect(), &error, out);
        }
        self.propose_all(now, checking.proposals, out);
    }

    fn begin_transaction(
        &mut self,
        now: MonotonicTime,
        Checking { producer, ended, .. }: &Checking,
        number: u64,
        out: &mut Vec<Output>,
    ) -> Result<(), ErrorDetail> {
        self.check_leading()?;
        if *ended >= Some(number) && !mutants::is(Mutant::MarkerIgnoredInCheck) {
            return Err(retry("the transaction has ended while the batch waited"));
        }
        if self.open_transaction(producer.id).is_some() {
            return Err(retry(
                "the producer's previous transaction hasn't ended in this partition",
            ));
        }
        // The producer table can't forget these producers, and needs room for others.
        let begun = self
            .driver
            .storage()
            .view
            .boundaries()
            .filter(|boundary| boundary.begins.is_some())
            .count();
        if self.producers.table().transactions.open().len() + begun
            >= self.options.producers_max.div_ceil(2)
        {
            return Err(overloaded("open transactions"));
        }
        let begin = Entry::Begin { producer: *producer, number };
        self.propose_entry(now, FrameKind::Transaction, begin.encode(), None, out)
    }
}

fn fail(proposals: Vec<Proposal>, error: &ErrorDetail, out: &mut Vec<Output>) {
    for Proposal { request, chain, .. } in proposals {
        chain.inspect(|chain| chain.note(error));
        out.push(Output::Reply { request, result: Err(error.clone()) });
    }
}

/// The refusal of a transactional batch that its producer should send again.
pub fn retry(reason: &str) -> ErrorDetail {
    let text = format!("{reason}; send the batch again");
    ErrorDetail::rejected(ErrorCode::NotInSync, Stage::Apply, text).with_retry_after_ms(RETRY_MS)
}
