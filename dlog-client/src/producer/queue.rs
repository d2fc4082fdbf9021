//! [`PartitionQueue`]: makes batches of one partition's records, and decides when to send each
//! batch, and when to send it again.
//!
//! Queued records become a batch. It is sealed (its sequence and bytes are fixed) only when there
//! is a link to the leader, so a record that was never sealed was never sent. At most
//! [`PRODUCER_WINDOW_BATCHES`] sealed batches are in flight. When the leader fails, all of them are
//! sent to the next one, in order and with the same bytes, so that an idempotent append happens
//! once.
//!
//! A gap in the sequence (a batch that was given up, or acknowledged by a leader alone and lost
//! with it) ends the epoch. Later batches get the next epoch, but only if it is certain that they
//! were not appended. The error "out of order" proves that, unless an earlier attempt at any node
//! was never answered: that attempt may still arrive. The outcome is then unknown.
//!
//! The queue has no sockets or timers. Its caller reports events with their time, calls
//! [`PartitionQueue::turn`] and carries out its [`PartitionQueue::outputs`] in order.
//! `producer/driver.rs` does so over sockets, the simulator over a simulated network.

mod answers;
mod sealing;
mod stopping;
mod transaction;

use super::in_flight::{InFlightBatch, timed_out};
use crate::error::Error;
use crate::retry::{Next, Retry, Tries};
use bytes::Bytes;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::{
    BatchHeader, Codec, MonotonicTime, NodeId, Offset, Outcome, ProducerId, ProducerSequence,
    Record,
};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// How long the oldest batch may be unanswered before the queue looks for another leader. A leader
/// that is cut off from the other nodes may not know that it was replaced.
const PATIENCE: Duration = Duration::from_secs(1);

/// The options of a queue.
#[derive(Clone, Debug)]
pub struct PartitionQueueOptions {
    /// Topic and partition, for messages.
    pub place: String,
    /// The compression of batches.
    pub codec: Codec,
    /// How long a record may wait for others.
    pub linger: Duration,
    /// The maximum bytes of a batch, unless its only record is larger.
    pub batch_bytes: usize,
    /// Whether batches carry a sequence.
    pub idempotent: bool,
    /// Whether the queue needs its own producer id. That is so if an earlier queue of this
    /// partition used the shared id, since a sequence can't begin again at 0.
    pub own_id: bool,
    /// Decides the jitter of waits.
    pub seed: u64,
    /// If set, the queue stops at the first record that fails, and appends no later record. If a
    /// record may have been appended when its deadline passes, the queue asks for its result for
    /// this much longer. Requires `idempotent`.
    pub stops: Option<Duration>,
}

/// Records of one call that aren't in a sealed batch yet.
#[derive(Debug)]
pub struct QueuedRecords<W> {
    /// At least one. Their timestamps are already set.
    pub records: VecDeque<Record>,
    /// Their share of the producer's bytes in flight, which [`Output::Release`] returns.
    pub cost: usize,
    /// When the caller gives up. Never earlier than the deadline of the records before.
    pub deadline: MonotonicTime,
    /// The caller that gets the result.
    pub waiter: W,
}

/// Waits for the result of consecutive records.
pub trait Caller {
    /// Makes another caller of the first `count` records, because they go into an earlier batch.
    #[must_use]
    fn split_front(&mut self, count: usize) -> Self;
}

/// The records' own numbers.
impl Caller for Range<u64> {
    fn split_front(&mut self, count: usize) -> Range<u64> {
        self.start += count as u64;
        self.start - count as u64..self.start
    }
}

#[cfg(test)]
impl QueuedRecords<Range<u64>> {
    fn one(record: Record, cost: usize, deadline: MonotonicTime, number: u64) -> Self {
        QueuedRecords { records: [record].into(), cost, deadline, waiter: number..number + 1 }
    }
}

/// An output of a queue.
#[derive(Debug)]
pub enum Output<W> {
    /// Give a caller the offset of its first record, or its error. Each caller gets one result.
    Tell(W, Result<Offset, Error>),
    /// Release this many bytes of records in flight.
    Release(usize),
    /// Find the leader, and call [`PartitionQueue::found`] with the result. There is one search at
    /// a time.
    Find(Find),
    /// Send a batch on the link that was found last. Call [`PartitionQueue::answered`] with the
    /// result, or [`PartitionQueue::unsent`] if the link had closed.
    Send(Send),
    /// Forget this attempt: the queue doesn't need its answer.
    Abandon(u64),
}

/// A search for the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Find {
    /// Metadata from before this time must not be used.
    pub stale_since: Option<MonotonicTime>,
    /// When the last caller gives up.
    pub deadline: MonotonicTime,
    /// Which producer id the search must also return, if any.
    pub id: Option<NewId>,
}

/// Which producer id a queue needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewId {
    /// The producer id that all queues of a producer share at first.
    Shared,
    /// A producer id that no other queue uses.
    Own,
}

/// A batch to send.
#[derive(Clone, Debug)]
pub struct Send {
    /// The number of this attempt, unique in the queue.
    pub attempt: u64,
    /// An encoded batch, with the same bytes in every attempt of an epoch.
    pub batch: Bytes,
    /// How long the queue waits for the answer.
    pub within: Duration,
}

/// The result of a successful search for the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundLeader {
    /// The number of the link to the leader, unique for each link.
    pub link: u64,
    /// The leader's node.
    pub node: NodeId,
    /// The producer id, if the search had to return one.
    pub id: Option<ProducerId>,
}

/// The offsets of an acknowledged batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its last record.
    pub last: Offset,
}

/// The error of a search or of an attempt.
#[derive(Clone, Debug)]
pub struct Refused {
    /// Its outcome says whether the batch may have been appended.
    pub error: Error,
    /// Whether the error named a leader. The next search then finds that leader, unless it requires
    /// newer metadata.
    pub hinted: bool,
}

/// The link to the leader that was found last.
#[derive(Clone, Copy, Debug)]
struct Way {
    number: u64,
    node: NodeId,
    open: bool,
    /// The shortest time that an acknowledgement has taken.
    fastest: Option<Duration>,
}

/// The queue of one partition. `W` identifies a caller that waits for records.
///
/// Invariants (checked by `assert_invariants`): the batches in flight are in the order of their
/// numbers; at most [`PRODUCER_WINDOW_BATCHES`] are in flight; a batch has an `attempt` only while
/// `way` is set; `queued_bytes` is the cost of the records in `queue`.
#[derive(Debug)]
pub struct PartitionQueue<W> {
    options: PartitionQueueOptions,
    queue: VecDeque<(QueuedRecords<W>, MonotonicTime)>,
    queued_bytes: usize,
    in_flight_batches: VecDeque<InFlightBatch<W>>,
    /// The number that the records of the next push get.
    next_number: u64,
    /// Until all records with a lower number are acknowledged or have failed, batches are sent
    /// without linger.
    flush_below: u64,
    /// The number of the latest attempt.
    attempts: u64,
    /// Producer, epoch and the next batch's sequence.
    sequence: Option<ProducerSequence>,
    /// Whether the queue needs its own producer id, because it can't use the shared one any
    /// further.
    own_id: bool,
    /// Whether the sequence has a gap, so that the next batch must begin a new epoch.
    renew: bool,
    is_transactional: bool,
    way: Option<Way>,
    finding: bool,
    retry_at: Option<MonotonicTime>,
    stale_since: Option<MonotonicTime>,
    tries: Tries,
    last_error: Option<Error>,
    /// Whether the caller will push no further records.
    closing: bool,
    /// The error at which the queue stopped. It then sends no further records.
    stopped: Option<Error>,
    outputs: Vec<Output<W>>,
}

impl<W: Caller> PartitionQueue<W> {
    /// An empty queue.
    pub fn new(options: PartitionQueueOptions) -> PartitionQueue<W> {
        // An idempotent append may be sent again even if its outcome is unknown.
        let retry = if options.idempotent { Retry::Always } else { Retry::IfRejected };
        PartitionQueue {
            own_id: options.own_id,
            tries: Tries::new(retry, options.seed),
            options,
            queue: VecDeque::new(),
            queued_bytes: 0,
            in_flight_batches: VecDeque::new(),
            next_number: 0,
            flush_below: 0,
            attempts: 0,
            sequence: None,
            renew: false,
            is_transactional: false,
            way: None,
            finding: false,
            retry_at: None,
            stale_since: None,
            last_error: None,
            closing: false,
            stopped: None,
            outputs: Vec::new(),
        }
    }

    /// Adds records to the queue.
    pub fn push(&mut self, now: MonotonicTime, given: QueuedRecords<W>) {
        debug_assert!(!given.records.is_empty());
        self.next_number += 1;
        match &self.stopped {
            Some(error) => refuse(given, error, &mut self.outputs),
            None => {
                self.queued_bytes += given.cost;
                self.queue.push_back((given, now));
            }
        }
    }

    /// Sends all records so far without linger. They are all acknowledged or have failed once
    /// [`PartitionQueue::settled_below`] reaches the returned number.
    pub fn flush(&mut self) -> u64 {
        self.flush_below = self.next_number;
        self.next_number
    }

    /// Says that no further records will come. The remaining ones are sent without linger.
    pub fn close(&mut self) {
        self.closing = true;
    }

    /// Whether the queue is closed, and every record is acknowledged or has failed.
    pub fn is_done(&self) -> bool {
        self.closing && self.is_empty()
    }

    /// All records with a lower number are acknowledged or have failed. The records of one
    /// [`PartitionQueue::push`] share their number, from 0.
    pub fn settled_below(&self) -> u64 {
        let queued = self.next_number - self.queue.len() as u64;
        self.in_flight_batches.front().map_or(queued, |in_flight| in_flight.first_number)
    }

    /// Whether the queue still waits for the answer to this attempt.
    pub fn awaits(&self, attempt: u64) -> bool {
        self.in_flight_batches.iter().any(|in_flight| in_flight.attempt == Some(attempt))
    }

    /// Decides what to do at `now`. Calls `may_send` before each new batch; while that returns
    /// `false`, records stay in the queue.
    pub fn turn(&mut self, now: MonotonicTime, may_send: impl FnMut() -> bool) {
        self.expire(now);
        self.route(now);
        self.fill(now, may_send);
        self.assert_invariants();
    }

    /// The outputs since the last call. The caller must carry them out in this order.
    pub fn outputs(&mut self) -> Vec<Output<W>> {
        std::mem::take(&mut self.outputs)
    }

    /// When the queue needs its next turn if no event comes before. Call it after a turn at `now`.
    pub fn wake_at(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let linger = self.queue.front().map(|(_, at)| at.plus(self.options.linger));
        // If the linger has passed and the batch still waits, only a response lets it be sent.
        let linger = linger.filter(|at| *at > now);
        let patience = if self.finding || self.way.is_none() { None } else { self.patience_ends() };
        let spaced = self.queue.front().and_then(|_| self.spaced_at()).filter(|at| *at > now);
        [self.next_deadline(now), linger, spaced, self.retry_at, patience]
            .into_iter()
            .flatten()
            .min()
    }

    fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.in_flight_batches.is_empty()
    }

    // ---- Time
    // ---------------------------------------------------------------------------------------------

    /// Gives all records time until `deadline`, because a quota is what holds them back.
    pub fn wait_until(&mut self, deadline: MonotonicTime) {
        let flying = self.in_flight_batches.iter_mut().flat_map(|batch| &mut batch.waiters);
        let queued = self.queue.iter_mut().map(|(given, _)| &mut given.deadline);
        for own in flying.map(|waiter| &mut waiter.deadline).chain(queued) {
            *own = deadline.max(*own);
        }
    }

    fn expire(&mut self, now: MonotonicTime) {
        if let Some(longer) = self.options.stops {
            return self.stop_if_late(now, longer);
        }
        if self.next_deadline(now).is_none_or(|at| at > now) {
            return;
        }
        while self.queue.front().is_some_and(|(given, _)| given.deadline <= now) {
            let (given, _) = self.queue.pop_front().expect("there is a front");
            self.queued_bytes -= given.cost;
            let error = timed_out(Outcome::Rejected, &self.options.place, self.last_error.as_ref());
            self.outputs.push(Output::Tell(given.waiter, Err(error)));
            self.outputs.push(Output::Release(given.cost));
        }
        let mut kept = VecDeque::with_capacity(self.in_flight_batches.len());
        for mut in_flight in std::mem::take(&mut self.in_flight_batches) {
            if in_flight.expire(
                now,
                &self.options.place,
                self.last_error.as_ref(),
                &mut self.outputs,
            ) {
                self.outputs.extend(in_flight.attempt.map(Output::Abandon));
                self.outputs.push(Output::Release(in_flight.cost));
                self.renew = true;
            } else {
                kept.push_back(in_flight);
            }
        }
        self.in_flight_batches = kept;
    }

    /// When the next caller gives up.
    fn next_deadline(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let queued = self.queue.front().map(|(given, _)| given.deadline);
        let flying = self.in_flight_batches.iter().filter_map(InFlightBatch::next_deadline);
        let flying = flying.map(|at| match self.options.stops {
            Some(longer) if at <= now => at.plus(longer),
            _ => at,
        });
        flying.chain(queued).min()
    }

    fn patience_ends(&self) -> Option<MonotonicTime> {
        // Without idempotence, no batch is sent again, so another leader would not help.
        let front = if self.options.idempotent { self.in_flight_batches.front() } else { None };
        front
            .and_then(|in_flight| in_flight.attempt.and(in_flight.sent_at))
            .map(|at| at.plus(PATIENCE))
    }

    // ---- Finding the leader
    // ----------------------------------------------------------------------------------------

    /// Starts a search for the leader if the queue needs one and none is running.
    fn route(&mut self, now: MonotonicTime) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
        if self.finding || self.retry_at.is_some() || self.is_empty() {
            return;
        }
        let has_id = self.sequence.is_some() || !self.options.idempotent;
        let impatient = self.patience_ends().is_some_and(|at| at <= now);
        if self.is_open() && has_id && !impatient {
            return;
        }
        if impatient {
            self.stale_since = Some(now);
        }
        let queued = self.queue.back().map(|(given, _)| given.deadline);
        let flying = self
            .in_flight_batches
            .back()
            .and_then(|in_flight| in_flight.answered_by(self.options.stops));
        let Some(deadline) = queued.max(flying) else { return };
        let new_id = if self.own_id { NewId::Own } else { NewId::Shared };
        let id = (!has_id).then_some(new_id);
        self.finding = true;
        self.outputs.push(Output::Find(Find { stale_since: self.stale_since, deadline, id }));
    }

    fn is_open(&self) -> bool {
        self.way.is_some_and(|way| way.open)
    }

    /// Takes the result of the search for the leader.
    pub fn found(&mut self, now: MonotonicTime, result: Result<FoundLeader, Refused>) {
        self.finding = false;
        let found = match result {
            Ok(found) => found,
            // The search sent no batch, so it may be repeated even without idempotence.
            Err(refused) if refused.error.is_retryable() => return self.try_later(now, refused),
            Err(refused) => return self.fail_all(now, &refused.error),
        };
        self.stale_since = None;
        if let Some(id) = found.id {
            self.sequence = Some(ProducerSequence { id, epoch: 0, base_sequence: 0 });
            self.renew = false;
        }
        if self.way.is_some_and(|way| way.number == found.link && way.open) {
            // The leader is the same, and only slow to answer.
            if let Some(front) = self.in_flight_batches.front_mut() {
                front.sent_at = Some(now);
            }
            return;
        }
        self.recall();
        self.way = Some(Way { number: found.link, node: found.node, open: true, fastest: None });
        self.send_again(now);
    }

    /// Notes that the link found last has closed. Each attempt on it still gets its own answer.
    pub fn link_closed(&mut self) {
        if let Some(way) = &mut self.way {
            way.open = false;
        }
    }

    /// Notes that these attempts were never sent, because the link had ended.
    pub fn unsent(&mut self, now: MonotonicTime, attempts: &[u64], refused: Refused) {
        self.link_closed();
        let Some(node) = self.way.map(|way| way.node) else { return };
        let unsent = |in_flight: &&mut InFlightBatch<W>| {
            in_flight.attempt.is_some_and(|attempt| attempts.contains(&attempt))
        };
        let mut current = false;
        for in_flight in self.in_flight_batches.iter_mut().filter(unsent) {
            in_flight.not_applied(node);
            current = true;
        }
        if current {
            self.try_later(now, refused);
        }
    }

    /// Abandons all attempts on the link. Their batches may still be appended.
    fn recall(&mut self) {
        for in_flight in &mut self.in_flight_batches {
            self.outputs.extend(in_flight.attempt.take().map(Output::Abandon));
        }
        self.way = None;
    }

    /// Sends all batches in flight, in order, on the new link.
    fn send_again(&mut self, now: MonotonicTime) {
        for at in 0..self.in_flight_batches.len() {
            self.send(now, at);
        }
    }

    /// Looks for the leader again after a wait, and then sends all batches again.
    fn try_later(&mut self, now: MonotonicTime, refused: Refused) {
        self.recall();
        let Refused { error, hinted } = refused;
        let (next, wait) = self.tries.next(&error, hinted);
        self.retry_at = (!wait.is_zero()).then(|| now.plus(wait));
        self.stale_since = (next == Next::Ask).then_some(now);
        tracing::debug!(place = %self.options.place, %error, "the append is tried again");
        self.last_error = Some(error);
    }

    /// Fails all records, because the partition can't be written.
    fn fail_all(&mut self, now: MonotonicTime, error: &Error) {
        self.recall();
        for in_flight in self.in_flight_batches.drain(..) {
            in_flight.failed(error, &mut self.outputs);
            self.renew = true;
        }
        self.refuse_queue(error);
        self.stop_after(error);
        self.stale_since = Some(now);
    }

    /// Refuses all records that aren't sealed yet.
    fn refuse_queue(&mut self, error: &Error) {
        let error = error.clone().with_outcome(Outcome::Rejected);
        self.queue.drain(..).for_each(|(given, _)| refuse(given, &error, &mut self.outputs));
        self.queued_bytes = 0;
    }

    /// Checks the invariants in the type's documentation.
    fn assert_invariants(&self) {
        debug_assert!(
            self.in_flight_batches.iter().is_sorted_by(|a, b| a.first_number <= b.first_number)
        );
        debug_assert!(self.in_flight_batches.len() <= PRODUCER_WINDOW_BATCHES);
        debug_assert!(
            self.way.is_some()
                || self.in_flight_batches.iter().all(|in_flight| in_flight.attempt.is_none())
        );
        debug_assert!(self.sequence.is_none() || self.in_flight_batches.iter().all(has_producer));
        debug_assert!(!self.queue.is_empty() || self.queued_bytes == 0);
    }
}

/// Gives the caller of unsent records its error.
fn refuse<W>(given: QueuedRecords<W>, error: &Error, outputs: &mut Vec<Output<W>>) {
    outputs.push(Output::Tell(given.waiter, Err(error.clone())));
    outputs.push(Output::Release(given.cost));
}

fn has_producer<W>(in_flight: &InFlightBatch<W>) -> bool {
    BatchHeader::decode(&in_flight.bytes).is_ok_and(|header| header.producer().is_some())
}

/// The first sequence of the next epoch; `None` if the producer id has no further epoch.
fn next_epoch(sequence: ProducerSequence) -> Option<ProducerSequence> {
    Some(ProducerSequence {
        id: sequence.id,
        epoch: sequence.epoch.checked_add(1)?,
        base_sequence: 0,
    })
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
