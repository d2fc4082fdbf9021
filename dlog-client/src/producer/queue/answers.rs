//! Handles the answers to the batches in flight.

use super::{Caller, Output, PartitionQueue, Placed, Refused, next_epoch};
use crate::error::Error;
use dlog_core::batch::stamp_producer;
use dlog_core::{ErrorCode, MonotonicTime, NodeId, Outcome, ProducerSequence};
use std::time::Duration;

/// How often a batch may get a new epoch. If it needs more, a gap in the sequence isn't the cause
/// of the errors.
const RENEWALS_MAX: u32 = 3;

impl<W: Caller> PartitionQueue<W> {
    /// Takes the answer to an attempt, or the error if the link closed before the answer came.
    /// Answers to abandoned attempts are ignored.
    pub fn answered(&mut self, now: MonotonicTime, attempt: u64, result: Result<Placed, Refused>) {
        let Some(at) =
            self.in_flight_batches.iter().position(|in_flight| in_flight.attempt == Some(attempt))
        else {
            return;
        };
        let Some(node) = self.way.map(|way| way.node) else { return };
        match result {
            Ok(placed) => {
                if let Some((way, sent_at)) =
                    self.way.as_mut().zip(self.in_flight_batches[at].sent_at)
                {
                    way.fastest =
                        Some(now.since(sent_at).min(way.fastest.unwrap_or(Duration::MAX)));
                }
                self.on_ack(at, placed);
            }
            Err(refused) => self.on_error(now, at, node, refused),
        }
    }

    fn on_ack(&mut self, at: usize, placed: Placed) {
        let records = self.in_flight_batches[at].records();
        if placed.last.0.checked_sub(placed.first.0) != Some(records - 1) {
            let error = Error::rejected(
                ErrorCode::Internal,
                "the leader acked another number of records than were sent",
            );
            return self.give_up(at, &error);
        }
        let in_flight = self.in_flight_batches.remove(at).expect("found just now");
        in_flight.acked(placed.first, &mut self.outputs);
        self.tries.reset();
        self.last_error = None;
    }

    fn on_error(&mut self, now: MonotonicTime, at: usize, node: NodeId, refused: Refused) {
        if refused.error.outcome() == Outcome::Rejected {
            self.in_flight_batches[at].not_applied(node);
        } else {
            self.in_flight_batches[at].attempt = None;
        }
        let of_sequence = matches!(
            refused.error.code(),
            ErrorCode::OutOfOrderSequence
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch
        );
        if self.options.idempotent && of_sequence {
            return self.on_sequence_error(now, at, node, refused);
        }
        let Refused { error, hinted } = refused;
        let error = match self.tries.judge(error) {
            Ok(error) => return self.try_later(now, Refused { error, hinted }),
            Err(error) => error,
        };
        // The batches behind it will be refused, since their sequence is out of order.
        self.give_up(at, &error);
        if error.is_retryable() {
            // Without idempotence this batch isn't sent again. The next one goes to the new leader.
            self.try_later(now, Refused { error, hinted });
        } else if matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::WrongCluster) {
            self.fail_all(now, &error);
        }
    }

    /// Handles an error that says that the batch doesn't follow the producer's last one in the log.
    fn on_sequence_error(&mut self, now: MonotonicTime, at: usize, node: NodeId, refused: Refused) {
        if at > 0 {
            // The batch before it isn't acknowledged yet, so send all again in order.
            return self.try_later(now, refused);
        }
        let error = &refused.error;
        let doubtful = self.in_flight_batches.iter().any(|in_flight| in_flight.is_doubtful());
        if doubtful || self.is_transactional || self.in_flight_batches[0].renewals >= RENEWALS_MAX {
            return self.give_up(0, error);
        }
        self.recall_rejected(node);
        let Some(mut sequence) = self.sequence.and_then(next_epoch) else {
            return self.take_own_id(error);
        };
        for in_flight in &mut self.in_flight_batches {
            in_flight.bytes = stamp_producer(&in_flight.bytes, sequence);
            in_flight.renewals += 1;
            let count = in_flight.records() as u32;
            sequence.base_sequence = ProducerSequence::advance(sequence.base_sequence, count);
        }
        self.sequence = Some(sequence);
        self.renew = false;
        tracing::info!(
            place = %self.options.place,
            %error,
            "the sequence has a gap; a new epoch begins"
        );
        self.send_again(now);
    }

    /// Takes back all attempts at `node`: since the first of them was out of order, none of them
    /// was appended.
    fn recall_rejected(&mut self, node: NodeId) {
        for in_flight in &mut self.in_flight_batches {
            if let Some(attempt) = in_flight.attempt {
                self.outputs.push(Output::Abandon(attempt));
                in_flight.not_applied(node);
            }
        }
    }

    /// Handles a producer id without further epochs: the batches in flight fail, and the next batch
    /// waits for a new id.
    fn take_own_id(&mut self, error: &Error) {
        for in_flight in self.in_flight_batches.drain(..) {
            in_flight.failed(error, &mut self.outputs);
        }
        self.stop_after(error);
        (self.sequence, self.own_id, self.renew) = (None, true, false);
    }
}
