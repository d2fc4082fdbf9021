//! Stops a queue at the first record that fails, so that the log has all of the queue's records up
//! to one of them, and none after it.

use super::{Caller, PartitionQueue};
use crate::error::Error;
use crate::producer::in_flight::{InFlightBatch, timed_out};
use dlog_core::{MonotonicTime, Outcome};
use std::time::Duration;

impl<W: Caller> PartitionQueue<W> {
    /// The error at which the queue stopped. Always `None` without
    /// [`PartitionQueueOptions::stops`](super::PartitionQueueOptions::stops).
    pub fn stopped(&self) -> Option<&Error> {
        self.stopped.as_ref()
    }

    /// Refuses all records that aren't in flight yet. The queue still waits for the batches in
    /// flight, until their outcome is known or their extended deadline has passed.
    pub fn stop(&mut self, error: &Error) {
        self.refuse_queue(error);
        self.stopped.get_or_insert_with(|| error.clone().with_outcome(Outcome::Rejected));
    }

    /// As [`PartitionQueue::stop`], but only in a queue that stops at errors.
    pub(super) fn stop_after(&mut self, error: &Error) {
        if self.options.stops.is_some() {
            self.stop(error);
        }
    }

    /// Stops the queue if its oldest records are past their deadline. A batch whose outcome is
    /// unknown gets `longer` to be answered.
    pub(super) fn stop_if_late(&mut self, now: MonotonicTime, longer: Duration) {
        let oldest = self
            .in_flight_batches
            .front()
            .and_then(|in_flight| Some((in_flight.next_deadline()?, in_flight.outcome())));
        if let Some((deadline, outcome)) = oldest
            && (deadline.plus(longer) <= now || (deadline <= now && outcome == Outcome::Rejected))
        {
            let error = timed_out(outcome, &self.options.place, self.last_error.as_ref());
            self.give_up(0, &error);
        }
        if self.queue.front().is_some_and(|(given, _)| given.deadline <= now) {
            let error = timed_out(Outcome::Rejected, &self.options.place, self.last_error.as_ref());
            self.stop(&error);
        }
    }

    /// Fails a batch in flight. In a queue that stops at errors, all later batches fail too.
    pub(super) fn give_up(&mut self, at: usize, error: &Error) {
        self.renew = true;
        if self.options.stops.is_none() {
            let in_flight = self.in_flight_batches.remove(at).expect("the caller found it");
            return in_flight.failed(error, &mut self.outputs);
        }
        let failed = self.in_flight_batches.split_off(at);
        // A leader appends a batch only after the one before it. So if the first wasn't appended,
        // none was.
        let none_appended =
            failed.front().is_some_and(|in_flight| in_flight.outcome() == Outcome::Rejected);
        for mut in_flight in failed {
            self.outputs.extend(in_flight.attempt.take().map(super::Output::Abandon));
            if none_appended {
                in_flight.unanswered.clear();
            }
            InFlightBatch::failed(in_flight, error, &mut self.outputs);
        }
        self.stop(error);
    }
}
