//! [`Order`]: keeps a connection's batches for a partition in order when one of them is refused for
//! now.
//!
//! *Batches in flight.* The unanswered batches of a partition form a run. If one is refused for
//! now, the later ones of the run are refused too: here if it didn't reach its shard, and else by
//! the replica ([`Chain`]). The connection then admits nothing until it has answered all its
//! requests. That ends the run, so a client that doesn't send the batch again isn't stuck.
//!
//! *Later batches.* Only sequence numbers keep these in order, as in Kafka. But if the log doesn't
//! know a producer, it accepts any first sequence number. It would accept a producer's second batch
//! after its first one was refused. So the second is refused too, unless the log knows the producer
//! by then from another leader.

use dlog_core::LogId;
use dlog_core::batch::ProducerSequence;
use dlog_core::error::ErrorDetail;
use dlog_node::api::append::Chain;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// The most refused batches that are remembered. A client has one for each partition that it writes
/// to.
const NOTED_MAX: usize = 10_000;

/// The unanswered and the refused batches of one connection.
#[derive(Debug, Default)]
pub struct Order(Mutex<OpenRuns>);

#[derive(Debug, Default)]
struct OpenRuns {
    runs: BTreeMap<LogId, Run>,
    is_interrupted: bool,
    refused: BTreeMap<(LogId, i64, i16), RefusedBatch>,
}

#[derive(Debug, Default)]
struct Run {
    unanswered: usize,
    chain: Chain,
    /// The refusal of a batch that didn't reach its shard. It isn't noted in the chain, where it
    /// would also hit earlier batches that are still queued.
    stopped: Option<ErrorDetail>,
    /// Whether the client was told to send a batch of the run again.
    has_failed: bool,
}

#[derive(Clone, Copy, Debug)]
struct RefusedBatch {
    sequence: i32,
    error: i16,
}

impl Order {
    fn lock(&self) -> MutexGuard<'_, OpenRuns> {
        self.0.lock().expect("no holder panics")
    }

    /// Adds a batch to its partition's run, until it is [`Order::answered`]. Returns its chain.
    ///
    /// # Errors
    /// The refusal of an earlier batch, which this one must not overtake.
    pub fn join(&self, log: LogId) -> Result<Chain, ErrorDetail> {
        let mut state = self.lock();
        let run = state.runs.entry(log).or_default();
        run.unanswered += 1;
        run.stopped.clone().map_or_else(|| Ok(run.chain.clone()), Err)
    }

    /// Notes that the newest batch of a run was refused before it reached its shard.
    pub fn stop(&self, log: LogId, error: &ErrorDetail) {
        if let Some(run) = self.lock().runs.get_mut(&log)
            && error.is_retryable()
        {
            run.stopped.get_or_insert_with(|| error.clone());
        }
    }

    /// Whether the client must send an earlier batch of the run again.
    pub fn has_failed(&self, log: LogId) -> bool {
        self.lock().runs.get(&log).is_some_and(|run| run.has_failed)
    }

    /// Asks the connection to answer all its requests before it admits another one.
    pub fn interrupt(&self) {
        self.lock().is_interrupted = true;
    }

    pub fn is_interrupted(&self) -> bool {
        self.lock().is_interrupted
    }

    /// Returns an error if an earlier batch of this producer must come first. That matters only if
    /// the log doesn't know the producer.
    pub fn waits(&self, log: LogId, batch: ProducerSequence) -> Option<i16> {
        let refused = *self.lock().refused.get(&(log, batch.id.0, batch.epoch))?;
        (refused.sequence != batch.base_sequence).then_some(refused.error)
    }

    /// Notes the answer to the oldest batch of a run. `retryable` is its error, if the client may
    /// send it again.
    pub fn answered(&self, log: LogId, producer: Option<ProducerSequence>, retryable: Option<i16>) {
        let mut state = self.lock();
        if let Some(run) = state.runs.get_mut(&log) {
            run.unanswered -= 1;
            run.has_failed |= retryable.is_some();
            if run.unanswered == 0 {
                state.runs.remove(&log);
            }
        }
        state.is_interrupted =
            (state.is_interrupted || retryable.is_some()) && !state.runs.is_empty();
        let Some(batch) = producer else { return };
        let key = (log, batch.id.0, batch.epoch);
        let Some(error) = retryable else {
            state.refused.remove(&key);
            return;
        };
        if state.refused.len() >= NOTED_MAX {
            // No client writes to so many partitions. Forgetting them is safe for all producers
            // that the log knows.
            state.refused.clear();
        }
        // The first refused batch counts, until it is appended or refused permanently.
        state.refused.entry(key).or_insert(RefusedBatch { sequence: batch.base_sequence, error });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::ProducerId;
    use dlog_core::error::{ErrorCode, Stage};

    #[test]
    fn what_follows_a_refused_batch_waits_for_it() {
        let batch =
            |id, base_sequence| ProducerSequence { id: ProducerId(id), epoch: 0, base_sequence };
        let (order, log) = (Order::default(), LogId(1));
        assert_eq!(order.waits(log, batch(1, 0)), None);
        order.answered(log, Some(batch(1, 0)), Some(6));
        assert_eq!(order.waits(log, batch(1, 5)), Some(6));
        order.answered(log, Some(batch(1, 5)), Some(6));
        assert_eq!(order.waits(log, batch(1, 0)), None, "the first one may come again");
        assert_eq!(order.waits(LogId(2), batch(1, 5)), None, "another partition");
        assert_eq!(order.waits(log, batch(2, 5)), None, "another producer");
        order.answered(log, Some(batch(1, 0)), None);
        assert_eq!(order.waits(log, batch(1, 5)), None);
    }

    #[test]
    fn a_refusal_stops_one_partition_until_all_are_answered() {
        let (order, log, other) = (Order::default(), LogId(1), LogId(2));
        let error = ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Admission, "");
        assert!(order.join(log).is_ok());
        order.stop(log, &error);
        assert_eq!(order.join(log), Err(error));
        assert!(order.join(other).is_ok());
        for log in [log, log] {
            order.answered(log, None, Some(6));
            assert!(order.is_interrupted() && !order.has_failed(other));
        }
        order.answered(other, None, None);
        assert!(!order.is_interrupted() && order.join(log).is_ok());
    }
}
