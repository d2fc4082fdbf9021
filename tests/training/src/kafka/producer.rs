//! Idempotent and transactional producers.

use super::batches::Values;
use super::brokers::{Brokers, KeyType, Refused, check};
use super::progress::Progress;
use bytes::Bytes;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_core::batch::{self, BatchHeader, ProducerSequence};
use dlog_core::{Codec, ProducerId};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, InitProducerIdRequest, ProduceRequest, TransactionalId,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// Those of librdkafka, and of Java and franz-go, which name a topic by its id.
const VERSIONS: [i16; 3] = [10, 13, 13];
/// From this version on, a request adds its partitions to the transaction.
const TRANSACTIONS_VERSION: i16 = 12;
const IN_FLIGHT_MAX: usize = 3;
const TIMEOUT_MS: i32 = 30_000;

/// What the producers of a load send.
#[derive(Clone, Copy)]
pub struct Shape {
    pub partitions: u32,
    pub producers: usize,
    pub batches_per_request: usize,
    /// A batch has at least half as many.
    pub records_max: usize,
    pub values: Values,
    pub codec: Codec,
    /// The pause after a request to each node.
    pub pause: Duration,
}

struct Producer {
    id: i64,
    epoch: i16,
    transactional_id: Option<TransactionalId>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<i32, i32>,
}

pub fn produce(
    brokers: &mut Brokers,
    shape: &Shape,
    batches: &[Bytes],
    progress: &Progress,
) -> Result<(), Refused> {
    let version = VERSIONS[fastrand::usize(..VERSIONS.len())];
    let mut producer = Producer::new(&mut brokers.connections[0], None)?;
    let mut in_flight = vec![0; brokers.connections.len()];
    while !progress.is_done() {
        for (node, in_flight) in in_flight.iter_mut().enumerate() {
            if *in_flight == IN_FLIGHT_MAX {
                receive(&mut brokers.connections[node], version)?;
                *in_flight -= 1;
            }
            let request = producer.request(brokers, node, shape, batches);
            brokers.connections[node].send(version, &request);
            *in_flight += 1;
        }
        std::thread::sleep(shape.pause);
    }
    Ok(())
}

/// Every tenth transaction is aborted.
pub fn produce_in_transactions(
    brokers: &mut Brokers,
    shape: &Shape,
    batches: &[Bytes],
    progress: &Progress,
) -> Result<(), Refused> {
    let name = format!("producer-{}", fastrand::u32(..));
    let id = TransactionalId(text(&name));
    let coordinator = brokers.coordinator(KeyType::Transaction, &name)?;
    let mut producer = Producer::new(&mut brokers.connections[coordinator], Some(id.clone()))?;
    while !progress.is_done() {
        for node in 0..brokers.connections.len() {
            let request = producer.request(brokers, node, shape, batches);
            brokers.connections[node].send(TRANSACTIONS_VERSION, &request);
        }
        for connection in &mut brokers.connections {
            receive(connection, TRANSACTIONS_VERSION)?;
        }
        let end = EndTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_committed(fastrand::u8(..10) > 0);
        let ended = brokers.connections[coordinator].ask(5, &end);
        check("EndTxn", ended.error_code)?;
        producer.id = ended.producer_id.0;
        producer.epoch = ended.producer_epoch;
        producer.sequences.clear();
    }
    Ok(())
}

fn receive(connection: &mut Kafka, version: i16) -> Result<(), Refused> {
    let answer = connection.receive::<ProduceRequest>(version);
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.try_for_each(|partition| check("Produce", partition.error_code))
}

impl Producer {
    fn new(
        connection: &mut Kafka,
        transactional_id: Option<TransactionalId>,
    ) -> Result<Producer, Refused> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(transactional_id.clone())
            .with_transaction_timeout_ms(TIMEOUT_MS);
        let answer = connection.ask(5, &request);
        check("InitProducerId", answer.error_code)?;
        Ok(Producer {
            id: answer.producer_id.0,
            epoch: answer.producer_epoch,
            transactional_id,
            sequences: BTreeMap::new(),
        })
    }

    /// A request with batches for some of the partitions that a node leads.
    fn request(
        &mut self,
        brokers: &Brokers,
        node: usize,
        shape: &Shape,
        batches: &[Bytes],
    ) -> ProduceRequest {
        let chosen =
            fastrand::choose_multiple(&brokers.partitions[node], shape.batches_per_request);
        let partitions = chosen.into_iter().map(|partition| {
            let batch = self.stamp(*partition, &batches[fastrand::usize(..batches.len())]);
            PartitionProduceData::default().with_index(*partition).with_records(Some(batch))
        });
        let topic = TopicProduceData::default()
            .with_name(brokers.topic.clone())
            .with_topic_id(brokers.topic_id)
            .with_partition_data(partitions.collect());
        ProduceRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![topic])
    }

    /// Makes a batch this producer's next one for a partition.
    fn stamp(&mut self, partition: i32, batch: &[u8]) -> Bytes {
        let mut header = BatchHeader::decode(batch).expect("a valid batch");
        header.attributes.transactional = self.transactional_id.is_some();
        let next = self.sequences.entry(partition).or_default();
        let sequence =
            ProducerSequence { id: ProducerId(self.id), epoch: self.epoch, base_sequence: *next };
        *next += header.record_count as i32;
        let head = header.encode();
        batch::stamp_producer(&[&head, &batch[head.len()..]].concat(), sequence)
    }
}
