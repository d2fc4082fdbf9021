//! [`InFlightBatch`]: a sealed batch that is neither acknowledged nor failed, with the callers that
//! wait for its records.

use super::queue::Output;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::{ErrorCode, ErrorDetail, MonotonicTime, NodeId, Offset, Outcome, Stage};
use std::time::Duration;

/// The caller that waits for consecutive records of a batch.
#[derive(Debug)]
pub(crate) struct Waiter<W> {
    pub(crate) records: u64,
    pub(crate) deadline: MonotonicTime,
    /// Its share of the producer's bytes in flight. It is released with the whole batch, which
    /// stays in memory until then.
    pub(crate) cost: usize,
    /// `None` if the caller already got its result.
    pub(crate) waiter: Option<W>,
}

/// A sealed batch.
///
/// Invariants: `bytes` change only with a new epoch, and only when it is certain that no node
/// appended them; `waiters` are in the order of the batch's records; while `attempt` is set,
/// `unanswered` has an entry for its node.
#[derive(Debug)]
pub(crate) struct InFlightBatch<W> {
    pub(crate) bytes: Bytes,
    pub(crate) waiters: Vec<Waiter<W>>,
    /// The share of its records in the producer's bytes in flight.
    pub(crate) cost: usize,
    /// The number of its first record in its queue.
    pub(crate) first_number: u64,
    /// The attempt that waits for a response.
    pub(crate) attempt: Option<u64>,
    /// The nodes that may have appended the batch: it was sent to them, and they didn't refuse it.
    pub(crate) unanswered: Vec<NodeId>,
    /// When the latest attempt was sent, or when a search last found the same leader.
    pub(crate) sent_at: Option<MonotonicTime>,
    /// How often the batch got a new epoch.
    pub(crate) renewals: u32,
}

impl<W> InFlightBatch<W> {
    pub(crate) fn new(
        bytes: Bytes,
        waiters: Vec<Waiter<W>>,
        first_number: u64,
    ) -> InFlightBatch<W> {
        let cost = waiters.iter().map(|waiter| waiter.cost).sum();
        InFlightBatch {
            bytes,
            waiters,
            cost,
            first_number,
            attempt: None,
            unanswered: Vec::new(),
            sent_at: None,
            renewals: 0,
        }
    }

    pub(crate) fn records(&self) -> u64 {
        self.waiters.iter().map(|waiter| waiter.records).sum()
    }

    /// The outcome of the batch if the producer gives it up now.
    pub(crate) fn outcome(&self) -> Outcome {
        if self.unanswered.is_empty() { Outcome::Rejected } else { Outcome::Unknown }
    }

    /// Notes that the batch is sent to `node`.
    pub(crate) fn sent(&mut self, node: NodeId, attempt: u64, now: MonotonicTime) {
        debug_assert!(self.attempt.is_none(), "one attempt at a time");
        self.attempt = Some(attempt);
        self.unanswered.push(node);
        self.sent_at = Some(now);
    }

    /// Notes that `node` refused the current attempt without appending the batch.
    pub(crate) fn not_applied(&mut self, node: NodeId) {
        self.attempt = None;
        if let Some(at) = self.unanswered.iter().rposition(|entry| *entry == node) {
            self.unanswered.swap_remove(at);
        }
    }

    /// Whether an attempt other than the current one may have been appended, or may yet be.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.unanswered.len() > usize::from(self.attempt.is_some())
    }

    /// Gives all remaining callers their offset.
    pub(crate) fn acked(self, first: Offset, outputs: &mut Vec<Output<W>>) {
        self.settled(|number| Ok(first.plus(number)), outputs);
    }

    /// Gives all remaining callers the error, with the right outcome.
    pub(crate) fn failed(self, error: &Error, outputs: &mut Vec<Output<W>>) {
        let error = error.clone().with_outcome(self.outcome());
        self.settled(|_| Err(error.clone()), outputs);
    }

    fn settled(self, told: impl Fn(u64) -> Result<Offset, Error>, outputs: &mut Vec<Output<W>>) {
        let cost = self.cost;
        let mut number = 0;
        for Waiter { waiter, records, .. } in self.waiters {
            outputs.extend(waiter.map(|waiter| Output::Tell(waiter, told(number))));
            number += records;
        }
        outputs.push(Output::Release(cost));
    }

    /// Gives callers whose deadline has passed their error. `true` if no caller is left. While
    /// others wait, the whole batch is sent again, so the outcome of the expired records stays
    /// unknown, whatever was answered so far.
    pub(crate) fn expire(
        &mut self,
        now: MonotonicTime,
        place: &str,
        last: Option<&Error>,
        outputs: &mut Vec<Output<W>>,
    ) -> bool {
        let ends =
            self.waiters.iter().all(|waiter| waiter.waiter.is_none() || waiter.deadline <= now);
        let outcome = if ends { self.outcome() } else { Outcome::Unknown };
        for waiter in self.waiters.iter_mut().filter(|waiter| waiter.deadline <= now) {
            let told = waiter.waiter.take();
            outputs.extend(
                told.map(|waiter| Output::Tell(waiter, Err(timed_out(outcome, place, last)))),
            );
        }
        ends
    }

    /// The deadline of the first caller that still waits.
    pub(crate) fn next_deadline(&self) -> Option<MonotonicTime> {
        self.waiters.iter().find(|waiter| waiter.waiter.is_some()).map(|waiter| waiter.deadline)
    }

    /// The deadline of the last record's caller.
    pub(crate) fn last_deadline(&self) -> Option<MonotonicTime> {
        self.waiters.last().map(|waiter| waiter.deadline)
    }

    /// Until when the queue waits for a response. A queue that stops at errors waits `longer` than
    /// its callers.
    pub(crate) fn answered_by(&self, longer: Option<Duration>) -> Option<MonotonicTime> {
        self.last_deadline().map(|at| at.plus(longer.unwrap_or_default()))
    }
}

/// The error of a record whose deadline passed.
pub(crate) fn timed_out(outcome: Outcome, place: &str, last: Option<&Error>) -> Error {
    let silent = || {
        let message = format!("the leader of {place} did not answer");
        Error::new(ErrorDetail::new(ErrorCode::Timeout, Stage::Replication, outcome, message))
    };
    Error::timeout(
        outcome,
        &format!("the append to {place}"),
        Some(last.cloned().unwrap_or_else(silent)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const NOW: MonotonicTime = MonotonicTime(7);

    fn after(seconds: u64) -> MonotonicTime {
        NOW.plus(Duration::from_secs(seconds))
    }

    /// A batch of records with these deadlines, seconds from now.
    fn in_flight(seconds: &[u64]) -> InFlightBatch<usize> {
        let waiter = |(number, seconds): (usize, &u64)| Waiter {
            records: 1,
            deadline: after(*seconds),
            cost: 5,
            waiter: Some(number),
        };
        InFlightBatch::new(
            Bytes::from_static(b"batch"),
            seconds.iter().enumerate().map(waiter).collect(),
            0,
        )
    }

    /// The outcome is unknown exactly while some attempt was never answered for certain.
    #[test]
    fn the_outcome_follows_from_what_was_answered() {
        let mut in_flight = in_flight(&[1]);
        assert_eq!(in_flight.outcome(), Outcome::Rejected, "never sent");
        in_flight.sent(A, 1, NOW);
        assert_eq!(in_flight.outcome(), Outcome::Unknown);
        assert!(!in_flight.is_doubtful(), "only the current attempt is out");
        in_flight.not_applied(A);
        assert_eq!(in_flight.outcome(), Outcome::Rejected);
        in_flight.sent(A, 2, NOW);
        in_flight.attempt = None;
        assert!(in_flight.is_doubtful(), "it was taken back without an answer");
        in_flight.sent(B, 3, NOW);
        in_flight.not_applied(B);
        assert_eq!(in_flight.outcome(), Outcome::Unknown, "what B says is no answer of A");
        assert!(in_flight.is_doubtful());
    }

    #[test]
    fn each_record_has_its_own_deadline() {
        let mut in_flight = in_flight(&[1, 3]);
        let mut outputs = Vec::new();
        assert_eq!(in_flight.next_deadline(), Some(after(1)));
        assert!(!in_flight.expire(after(2), "t/0", None, &mut outputs));
        let [Output::Tell(0, Err(error))] = &outputs[..] else { panic!("{outputs:?}") };
        assert_eq!(
            (error.code(), error.outcome()),
            (ErrorCode::Timeout, Outcome::Unknown),
            "it goes out with the other"
        );
        assert_eq!(in_flight.next_deadline(), in_flight.last_deadline());
        outputs.clear();
        in_flight.acked(Offset(7), &mut outputs);
        let [Output::Tell(1, Ok(Offset(8))), Output::Release(10)] = &outputs[..] else {
            panic!("{outputs:?}")
        };
    }
}
