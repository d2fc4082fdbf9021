//! A queue in a transaction. The coordinator gives it its epoch, so it begins none itself: at a gap
//! in the sequence it stops, and the transaction fails.

use super::{Caller, PartitionQueue};
use crate::error::Error;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{ErrorCode, ProducerSequence};
use std::time::Duration;

impl<W: Caller> PartitionQueue<W> {
    /// Makes the records that follow part of the transaction with this producer id and epoch.
    /// Records that are left of the previous transaction fail, since that can only be an aborted
    /// one. The link to the leader stays.
    pub fn begin_transaction(&mut self, producer: ProducerEpoch) {
        debug_assert!(self.options.idempotent, "transactional batches have a sequence");
        if !self.is_empty() {
            let error = Error::rejected(
                ErrorCode::InvalidProducerEpoch,
                "the record's transaction was aborted",
            );
            self.refuse_queue(&error);
            if !self.in_flight_batches.is_empty() {
                self.give_up(0, &error);
            }
        }
        // After a record's deadline, its result doesn't matter: the transaction is aborted.
        self.options.stops = Some(Duration::ZERO);
        self.sequence =
            Some(ProducerSequence { id: producer.id, epoch: producer.epoch, base_sequence: 0 });
        (self.is_transactional, self.renew, self.stopped, self.last_error) =
            (true, false, None, None);
        self.tries.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{
        FoundLeader, Output, PartitionQueueOptions, Placed, QueuedRecords, Refused,
    };
    use super::*;
    use dlog_core::{
        BatchHeader, Codec, MonotonicTime, NodeId, Offset, ProducerId, Record, TimestampMs,
    };
    use std::ops::Range;

    const NOW: MonotonicTime = MonotonicTime(1);

    fn epoch(id: i64, epoch: i16) -> ProducerEpoch {
        ProducerEpoch { id: ProducerId(id), epoch }
    }

    /// A queue in a transaction, with a link to its leader.
    fn queue() -> PartitionQueue<Range<u64>> {
        let mut queue = PartitionQueue::new(PartitionQueueOptions {
            place: "t/0".into(),
            codec: Codec::None,
            linger: Duration::ZERO,
            batch_bytes: 400,
            idempotent: true,
            own_id: false,
            seed: 1,
            stops: None,
        });
        queue.begin_transaction(epoch(7, 5));
        queue.found(NOW, Ok(FoundLeader { link: 1, node: NodeId(1), id: None }));
        queue
    }

    /// Pushes a record. Returns the attempt and the producer id, epoch and sequence of each batch
    /// that is sent, and the number of records that fail.
    fn push(queue: &mut PartitionQueue<Range<u64>>) -> (Vec<(u64, i64, i16, i32)>, usize) {
        let (record, deadline) =
            (Record::new(TimestampMs(1), "v"), NOW.plus(Duration::from_secs(1)));
        queue.push(NOW, QueuedRecords::one(record, 1, deadline, 0));
        queue.turn(NOW, || true);
        let (mut sent, mut failed) = (Vec::new(), 0);
        for output in queue.outputs() {
            match output {
                Output::Send(send) => {
                    let header = BatchHeader::decode(&send.batch).expect("a batch");
                    assert!(header.is_transactional());
                    sent.push((
                        send.attempt,
                        header.producer_id,
                        header.producer_epoch,
                        header.base_sequence,
                    ));
                }
                Output::Tell(_, result) => failed += usize::from(result.is_err()),
                Output::Find(_) => panic!("the link is kept"),
                Output::Release(_) | Output::Abandon(_) => {}
            }
        }
        (sent, failed)
    }

    #[test]
    fn each_transaction_counts_from_0_and_takes_no_record_of_the_one_before() {
        let mut queue = queue();
        assert_eq!(push(&mut queue), (vec![(1, 7, 5, 0)], 0));
        queue.answered(NOW, 1, Ok(Placed { first: Offset(0), last: Offset(0) }));
        assert_eq!(push(&mut queue), (vec![(2, 7, 5, 1)], 0));
        assert_eq!(push(&mut queue), (vec![(3, 7, 5, 2)], 0));
        assert_eq!(push(&mut queue), (vec![], 0), "it waits behind two batches");
        queue.begin_transaction(epoch(8, 0));
        assert_eq!(push(&mut queue), (vec![(4, 8, 0, 0)], 3));
    }

    #[test]
    fn it_stops_where_another_queue_would_begin_an_epoch() {
        for code in [
            ErrorCode::OutOfOrderSequence,
            ErrorCode::UnknownProducerId,
            ErrorCode::InvalidProducerEpoch,
        ] {
            let mut queue = queue();
            push(&mut queue);
            queue.answered(
                NOW,
                1,
                Err(Refused { error: Error::rejected(code, "refused"), hinted: false }),
            );
            assert_eq!(
                (push(&mut queue), queue.stopped().map(Error::code)),
                ((vec![], 2), Some(code))
            );
            queue.begin_transaction(epoch(7, 6));
            assert_eq!(push(&mut queue), (vec![(2, 7, 6, 0)], 0));
        }
    }
}
