//! The requests of Kafka's old transaction protocol.

use super::{Client, check};
use crate::lifecycle::transactions::ID;
use dlog_cluster_tests::kafka::{Kafka, text};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, TransactionalId, TxnOffsetCommitRequest,
};

/// No transaction times out during a life.
const TIMEOUT_MS: i32 = 900_000;

/// The producer that has the transactional id.
#[derive(Clone, Copy, Debug)]
pub struct Transactional {
    pub id: i64,
    pub epoch: i16,
}

pub(super) fn id() -> TransactionalId {
    text(ID).into()
}

impl Client<'_> {
    fn at_transactions<T>(&mut self, ask: impl Fn(&mut Kafka) -> Result<T, String>) -> T {
        self.at_coordinator_of(
            FindCoordinatorRequest::default().with_key(text(ID)).with_key_type(1),
            ask,
        )
    }

    pub fn init(&mut self) -> Transactional {
        let request = InitProducerIdRequest::default().with_transactional_id(Some(id()));
        self.at_transactions(|kafka| {
            let answer =
                kafka.try_ask(4, &request.clone().with_transaction_timeout_ms(TIMEOUT_MS))?;
            check(answer.error_code)
                .map(|()| Transactional { id: answer.producer_id.0, epoch: answer.producer_epoch })
        })
    }

    /// A new producer opens a transaction in the first partitions of a topic.
    pub fn begin(&mut self, topic: &str, partitions: usize) -> Transactional {
        let producer = self.init();
        let of = AddPartitionsToTxnTopic::default().with_name(text(topic).into());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id())
            .with_v3_and_below_producer_id(producer.id.into())
            .with_v3_and_below_producer_epoch(producer.epoch)
            .with_v3_and_below_topics(vec![of.with_partitions((0..partitions as i32).collect())]);
        self.at_transactions(|kafka| {
            let results = kafka
                .try_ask(3, &request)?
                .results_by_topic_v3_and_below
                .remove(0)
                .results_by_partition;
            // One partition's error makes the others OPERATION_NOT_ATTEMPTED, which is 55.
            results
                .iter()
                .map(|one| one.partition_error_code)
                .filter(|code| *code != 55)
                .try_for_each(check)
        });
        producer
    }

    /// Adds a group's offset in partition 0 to the transaction.
    pub fn stage(&mut self, producer: Transactional, group: &str, topic: &str, offset: u64) {
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id())
            .with_group_id(text(group).into());
        let add = add.with_producer_id(producer.id.into()).with_producer_epoch(producer.epoch);
        self.at_transactions(|kafka| check(kafka.try_ask(3, &add)?.error_code));
        let one = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset as i64);
        let of = TxnOffsetCommitRequestTopic::default()
            .with_name(text(topic).into())
            .with_partitions(vec![one]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_group_id(text(group).into());
        let request = request
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_topics(vec![of]);
        self.at_coordinator(group, |kafka| {
            check(kafka.try_ask(3, &request)?.topics[0].partitions[0].error_code)
        });
    }

    pub fn end(&mut self, producer: Transactional, commits: bool) {
        let request = EndTxnRequest::default().with_transactional_id(id()).with_committed(commits);
        let request =
            request.with_producer_id(producer.id.into()).with_producer_epoch(producer.epoch);
        self.at_transactions(|kafka| check(kafka.try_ask(3, &request)?.error_code));
    }
}
