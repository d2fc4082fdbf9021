//! Makes batches of the queued records, and sends them.

use super::{Caller, Output, PartitionQueue, Send, next_epoch};
use crate::error::Error;
use crate::producer::cost;
use crate::producer::in_flight::{InFlightBatch, Waiter};
use bytes::Bytes;
use dlog_core::batch::BatchError;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::{BatchBuilder, MonotonicTime, ProducerSequence};
use std::time::Duration;

/// If no acknowledgement is faster, the time goes to the network, and not to a busy leader.
const FAR: Duration = Duration::from_millis(60);

impl<W: Caller> PartitionQueue<W> {
    /// Seals and sends the batches that may be sent now.
    pub(super) fn fill(&mut self, now: MonotonicTime, mut may_send: impl FnMut() -> bool) {
        while self.may_seal(now) && may_send() {
            if self.renew && !self.begin_epoch() {
                return;
            }
            let Some(in_flight) = self.seal() else { continue };
            self.in_flight_batches.push_back(in_flight);
            self.send(now, self.in_flight_batches.len() - 1);
        }
    }

    fn may_seal(&self, now: MonotonicTime) -> bool {
        let Some((_, since)) = self.queue.front() else { return false };
        let ready = self.is_open() && self.retry_at.is_none();
        let has_id = self.sequence.is_some() || !self.options.idempotent;
        let window =
            if self.options.idempotent && !self.renew { PRODUCER_WINDOW_BATCHES } else { 1 };
        if !ready || !has_id || self.in_flight_batches.len() >= window {
            return false;
        }
        let lingered = now >= since.plus(self.options.linger);
        // While one batch is in flight, a second one of at least the same size may follow, so that
        // the leader has work while the answer travels. Fewer records wait, since each batch has a
        // fixed cost.
        let on_its_way = self.in_flight_batches.front().map_or(0, |in_flight| in_flight.cost);
        let follows =
            lingered && self.in_flight_batches.len() < 2 && self.queued_bytes >= on_its_way;
        let waited = !self.options.linger.is_zero() && lingered;
        let flushes = self.settled_below() < self.flush_below;
        let is_spaced = lingered && self.spaced_at().is_some_and(|at| at <= now);
        follows
            || is_spaced
            || waited
            || flushes
            || self.closing
            || self.queued_bytes >= self.options.batch_bytes
    }

    /// When a small batch may follow the last one on a long link. The window is spread evenly over
    /// a round trip, so a record waits for a fifth of one at most.
    pub(super) fn spaced_at(&self) -> Option<MonotonicTime> {
        let round_trip = self.way?.fastest.filter(|time| *time >= FAR)?;
        Some(
            self.in_flight_batches
                .back()?
                .sent_at?
                .plus(round_trip / PRODUCER_WINDOW_BATCHES as u32),
        )
    }

    /// Begins a new epoch with the next batch. Returns `false` if the queue needs a new producer id
    /// first. Call it only while no batch is in flight.
    fn begin_epoch(&mut self) -> bool {
        debug_assert!(
            self.in_flight_batches.is_empty(),
            "an epoch ends when all of its batches are settled"
        );
        debug_assert!(!self.is_transactional, "a queue in a transaction stops at a gap");
        self.renew = false;
        let Some(sequence) = self.sequence else { return true };
        self.sequence = next_epoch(sequence);
        self.own_id |= self.sequence.is_none();
        self.sequence.is_some()
    }

    /// Makes a batch of the queued records. Records that no batch can hold fail; returns `None` if
    /// no others are left.
    fn seal(&mut self) -> Option<InFlightBatch<W>> {
        let bytes_max = self.options.batch_bytes;
        let mut builder = BatchBuilder::new(self.options.codec);
        builder.reserve(self.queued_bytes.min(bytes_max));
        let mut waiters = Vec::new();
        let mut first_number = 0;
        while let Some((given, _)) = self.queue.front() {
            if builder.is_empty() {
                first_number = self.next_number - self.queue.len() as u64;
            }
            match builder.push_within(&given.records, bytes_max) {
                // The batch is full, or the record's timestamp is too far from the first one's. The
                // record begins the next batch.
                Ok(0) => break,
                Ok(count) => waiters.push(self.take_front(count)),
                Err(error) => {
                    let error = unsendable(&error);
                    let unsent = InFlightBatch::new(Bytes::new(), vec![self.take_front(1)], 0);
                    unsent.failed(&error, &mut self.outputs);
                    self.stop_after(&error);
                }
            }
        }
        if builder.is_empty() {
            return None;
        }
        let count = builder.record_count();
        builder.set_producer(self.sequence);
        builder.set_transactional(self.is_transactional);
        match builder.build() {
            Ok(bytes) => {
                if let Some(sequence) = &mut self.sequence {
                    sequence.base_sequence =
                        ProducerSequence::advance(sequence.base_sequence, count);
                }
                Some(InFlightBatch::new(bytes, waiters, first_number))
            }
            Err(error) => {
                let unsent = InFlightBatch::new(Bytes::new(), waiters, first_number);
                let error = unsendable(&error);
                unsent.failed(&error, &mut self.outputs);
                self.stop_after(&error);
                None
            }
        }
    }

    /// Removes the first `count` records of the oldest call from the queue.
    fn take_front(&mut self, count: usize) -> Waiter<W> {
        let (given, _) = self.queue.front_mut().expect("the records are queued");
        let deadline = given.deadline;
        let (waiter, cost) = if count < given.records.len() {
            let sum: usize = given.records.drain(..count).map(|record| cost(&record)).sum();
            // Sealed records and those beyond the producer's limit were counted otherwise.
            let cost = sum.min(given.cost);
            given.cost -= cost;
            (given.waiter.split_front(count), cost)
        } else {
            let (given, _) = self.queue.pop_front().expect("there is a front");
            (given.waiter, given.cost)
        };
        self.queued_bytes -= cost;
        Waiter { records: count as u64, deadline, cost, waiter: Some(waiter) }
    }

    /// Sends one batch on the link.
    pub(super) fn send(&mut self, now: MonotonicTime, at: usize) {
        let Some(way) = self.way else { return };
        self.attempts += 1;
        let in_flight = &mut self.in_flight_batches[at];
        let within =
            in_flight.answered_by(self.options.stops).map_or(Duration::ZERO, |at| at.since(now));
        in_flight.sent(way.node, self.attempts, now);
        self.outputs.push(Output::Send(Send {
            attempt: self.attempts,
            batch: in_flight.bytes.clone(),
            within,
        }));
    }
}

/// The error of records that no batch can hold.
fn unsendable(error: &BatchError) -> Error {
    Error::new(error.to_detail(dlog_core::Stage::Client))
}
