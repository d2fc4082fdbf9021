//! [`Order`]: keeps the batches of a new producer in order where the log can't.
//!
//! If the log doesn't know a producer, it accepts any first sequence number, as Kafka does. Suppose
//! that a producer's first batch is refused for now, and the second one is on its way already. The
//! log would accept the second as the first. So that one is refused too, unless the log knows the
//! producer by then from another leader.

use dlog_core::LogId;
use dlog_core::batch::ProducerSequence;
use std::collections::BTreeMap;

/// The most refused batches that are remembered. A client has one for each partition that it writes
/// to.
const NOTED_MAX: usize = 10_000;

/// The refused batches of one connection.
#[derive(Debug, Default)]
pub struct Order {
    refused: BTreeMap<(LogId, i64, i16), RefusedBatch>,
}

#[derive(Clone, Copy, Debug)]
struct RefusedBatch {
    sequence: i32,
    error: i16,
}

impl Order {
    /// Returns an error if an earlier batch of this producer must come first. That matters only if
    /// the log doesn't know the producer.
    pub fn waits(&self, log: LogId, batch: ProducerSequence) -> Option<i16> {
        let refused = self.refused.get(&(log, batch.id.0, batch.epoch))?;
        (refused.sequence != batch.base_sequence).then_some(refused.error)
    }

    /// Notes that a batch was refused for now. The first one counts, until it is settled.
    pub fn refused(&mut self, log: LogId, batch: ProducerSequence, error: i16) {
        if self.refused.len() >= NOTED_MAX {
            // No client writes to so many partitions. Forgetting them is safe for all producers
            // that the log knows.
            self.refused.clear();
        }
        let refused = RefusedBatch { sequence: batch.base_sequence, error };
        self.refused.entry((log, batch.id.0, batch.epoch)).or_insert(refused);
    }

    /// Notes that a batch was appended, or was refused permanently.
    pub fn settled(&mut self, log: LogId, batch: ProducerSequence) {
        self.refused.remove(&(log, batch.id.0, batch.epoch));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::ProducerId;

    #[test]
    fn what_follows_a_refused_batch_waits_for_it() {
        let batch = |id, base_sequence| ProducerSequence { id: ProducerId(id), epoch: 0, base_sequence };
        let (mut order, log) = (Order::default(), LogId(1));
        assert_eq!(order.waits(log, batch(1, 0)), None);
        order.refused(log, batch(1, 0), 6);
        assert_eq!(order.waits(log, batch(1, 5)), Some(6));
        order.refused(log, batch(1, 5), 6);
        assert_eq!(order.waits(log, batch(1, 0)), None, "the first one may come again");
        assert_eq!(order.waits(LogId(2), batch(1, 5)), None, "another partition");
        assert_eq!(order.waits(log, batch(2, 5)), None, "another producer");
        order.settled(log, batch(1, 0));
        assert_eq!(order.waits(log, batch(1, 5)), None);
    }
}
