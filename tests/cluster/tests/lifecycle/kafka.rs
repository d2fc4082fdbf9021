//! [`Client`]: as much of a Kafka client as the lifecycle needs. It finds leaders and coordinators,
//! and repeats what Java's client repeats.

mod transactions;

pub use transactions::Transactional;

use super::life::Life;
use super::model::{Row, unknown};
use bytes::Bytes;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::wait;
use dlog_core::BatchHeader;
use dlog_core::batch::decode_records;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    DeleteRecordsRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use std::collections::{BTreeMap, BTreeSet};

const TIMEOUT_MS: i32 = 10_000;
/// The time for which ListOffsets gives the log start.
pub const EARLIEST: i64 = -2;

/// An offset, and the leader epoch of the record before it; -1 if that isn't known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub offset: u64,
    pub epoch: i32,
}

/// What one Fetch gives a reader of committed records.
pub struct Fetched {
    /// With their leader epochs.
    pub rows: Vec<(Row, i32)>,
    pub next: u64,
    /// The high watermark.
    pub end: u64,
}

pub struct Client<'a> {
    life: &'a Life,
    /// The port of the node that is asked first.
    bootstrap: i32,
    /// By port.
    connections: BTreeMap<i32, Kafka>,
    /// The index of the node in whose rack the client is.
    pub near: Option<usize>,
    pub has_read_a_follower: bool,
}

/// `Err` for an error after which clients try again. Panics at any other.
#[track_caller]
fn check(code: i16) -> Result<(), String> {
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(error) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => {
            Err(format!("{error:?}"))
        }
        Some(error) => panic!("a Kafka client gets {error:?}"),
    }
}

impl Client<'_> {
    pub fn new(life: &mut Life) -> Client<'_> {
        let node = life.some_node();
        Client {
            bootstrap: life.cluster().nodes[node].options().client.into(),
            life,
            connections: BTreeMap::new(),
            near: None,
            has_read_a_follower: false,
        }
    }

    fn connection(&mut self, port: i32) -> Result<&mut Kafka, String> {
        let node =
            self.life.cluster().nodes.iter().find(|node| i32::from(node.options().client) == port);
        let node = node
            .filter(|node| node.is_started())
            .ok_or_else(|| format!("no node runs at port {port}"))?;
        Ok(self
            .connections
            .entry(port)
            .or_insert_with(|| Kafka::with_login(node, self.life.user_login().as_ref())))
    }

    /// Each attempt after the first has new connections. A node closes one if it is behind or cut
    /// off, and so does a coordinator whose term is younger than the connection.
    fn retry<T>(&mut self, what: &str, attempt: impl Fn(&mut Self) -> Result<T, String>) -> T {
        wait::until_ok(what, wait::LONG, || attempt(self).inspect_err(|_| self.connections.clear()))
    }

    /// `ask` gets a connection to the leader, and the leader's epoch.
    fn at_leader<T>(
        &mut self,
        topic: &str,
        partition: u32,
        ask: impl Fn(&mut Kafka, i32) -> Result<T, String>,
    ) -> T {
        let named = MetadataRequestTopic::default().with_name(Some(text(topic).into()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![named]))
            .with_allow_auto_topic_creation(false);
        self.retry(&format!("the leader of {topic}/{partition} answers"), |client| {
            let metadata = client.connection(client.bootstrap)?.try_ask(12, &request)?;
            check(metadata.topics[0].error_code)?;
            let found = metadata.topics[0]
                .partitions
                .iter()
                .find(|one| one.partition_index == partition as i32);
            let found = found.ok_or("no such partition")?;
            let leader = metadata
                .brokers
                .iter()
                .find(|broker| broker.node_id == found.leader_id)
                .ok_or("no leader")?;
            ask(client.connection(leader.port)?, found.leader_epoch)
        })
    }

    fn at_coordinator<T>(
        &mut self,
        group: &str,
        ask: impl Fn(&mut Kafka) -> Result<T, String>,
    ) -> T {
        self.at_coordinator_of(FindCoordinatorRequest::default().with_key(text(group)), ask)
    }

    fn at_coordinator_of<T>(
        &mut self,
        find: FindCoordinatorRequest,
        ask: impl Fn(&mut Kafka) -> Result<T, String>,
    ) -> T {
        self.retry(&format!("the coordinator of {} answers", find.key), |client| {
            let found = client.connection(client.bootstrap)?.try_ask(3, &find)?;
            check(found.error_code)?;
            ask(client.connection(found.port)?)
        })
    }

    pub fn producer_id(&mut self) -> i64 {
        self.retry("a node gives a producer id", |client| {
            let answer = client
                .connection(client.bootstrap)?
                .try_ask(4, &InitProducerIdRequest::default().with_transactional_id(None))?;
            check(answer.error_code).map(|()| answer.producer_id.0)
        })
    }

    /// Sends a request for each batch before it reads the first answer, and all again after an
    /// error. Returns the offset of each batch's first record.
    pub fn produce(&mut self, topic: &str, partition: u32, batches: &[Bytes]) -> Vec<u64> {
        self.produce_unless_full(topic, partition, batches).expect("the partition has room")
    }

    pub fn produce_unless_full(
        &mut self,
        topic: &str,
        partition: u32,
        batches: &[Bytes],
    ) -> Option<Vec<u64>> {
        let requests = Vec::from_iter(batches.iter().map(|batch| {
            let data = PartitionProduceData::default()
                .with_index(partition as i32)
                .with_records(Some(batch.clone()));
            let data = TopicProduceData::default()
                .with_name(text(topic).into())
                .with_partition_data(vec![data]);
            let is_transactional =
                BatchHeader::decode(batch).is_ok_and(|header| header.is_transactional());
            let request = ProduceRequest::default()
                .with_transactional_id(is_transactional.then(transactions::id));
            request.with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![data])
        }));
        self.at_leader(topic, partition, |kafka, _| {
            requests.iter().for_each(|request| kafka.send(11, request));
            let answers =
                Vec::from_iter(requests.iter().map(|_| kafka.receive::<ProduceRequest>(11)));
            let answers = answers.iter().map(|answer| &answer.responses[0].partition_responses[0]);
            if answers
                .clone()
                .all(|answer| answer.error_code == ResponseError::PolicyViolation.code())
            {
                return Ok(None);
            }
            answers
                .map(|answer| check(answer.error_code).map(|()| Some(answer.base_offset as u64)))
                .collect()
        })
    }

    pub fn delete_records(&mut self, topic: &str, partition: u32, before: u64) {
        let one = DeleteRecordsPartition::default()
            .with_partition_index(partition as i32)
            .with_offset(before as i64);
        let of =
            DeleteRecordsTopic::default().with_name(text(topic).into()).with_partitions(vec![one]);
        let request =
            DeleteRecordsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![of]);
        self.at_leader(topic, partition, |kafka, _| {
            check(kafka.try_ask(2, &request)?.topics[0].partitions[0].error_code)
        });
    }

    /// Removes the topic's own `retention.ms`, as Terraform does.
    pub fn reset_retention(&mut self, topic: &str) {
        let request = crate::defaults::removal_of_retention(topic);
        self.at_leader(topic, 0, |kafka, _| {
            check(kafka.try_ask(1, &request)?.responses[0].error_code)
        });
    }

    /// The first record that isn't older than `time`.
    pub fn offset_at(&mut self, topic: &str, partition: u32, time: i64) -> Option<Position> {
        let one = ListOffsetsPartition::default()
            .with_partition_index(partition as i32)
            .with_timestamp(time);
        self.at_leader(topic, partition, |kafka, epoch| {
            let partitions = vec![one.clone().with_current_leader_epoch(epoch)];
            let of = ListOffsetsTopic::default()
                .with_name(text(topic).into())
                .with_partitions(partitions);
            let request =
                ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![of]);
            let answer = &kafka.try_ask(7, &request)?.topics[0].partitions[0];
            check(answer.error_code)?;
            Ok(answer
                .offset
                .try_into()
                .ok()
                .map(|offset| Position { offset, epoch: answer.leader_epoch }))
        })
    }

    /// Whether Java's consumer keeps this position. If not, it follows `auto.offset.reset`.
    pub fn is_valid(
        &mut self,
        topic: &str,
        partition: u32,
        position: Position,
    ) -> Result<(), String> {
        if position.epoch < 0 {
            return Ok(());
        }
        let one = OffsetForLeaderPartition::default()
            .with_partition(partition as i32)
            .with_leader_epoch(position.epoch);
        let (epoch, end) = self.at_leader(topic, partition, |kafka, epoch| {
            let partitions = vec![one.clone().with_current_leader_epoch(epoch)];
            let of = OffsetForLeaderTopic::default()
                .with_topic(text(topic).into())
                .with_partitions(partitions);
            let request = OffsetForLeaderEpochRequest::default()
                .with_replica_id((-1).into())
                .with_topics(vec![of]);
            let answer = &kafka.try_ask(4, &request)?.topics[0].partitions[0];
            check(answer.error_code).map(|()| (answer.leader_epoch, answer.end_offset))
        });
        let is_valid = epoch >= 0 && end >= position.offset as i64;
        is_valid
            .then_some(())
            .ok_or_else(|| format!("OffsetForLeaderEpoch answers epoch {epoch} and end {end}"))
    }

    /// One Fetch. `None`: out of range.
    pub fn fetch(&mut self, topic: &str, partition: u32, from: u64) -> Option<Fetched> {
        let one = FetchPartition::default()
            .with_partition(partition as i32)
            .with_fetch_offset(from as i64);
        let near = self.near.map(|node| self.life.cluster().nodes[node].options());
        let ask = |kafka: &mut Kafka, epoch| {
            let partitions = vec![
                one.clone().with_partition_max_bytes(100_000).with_current_leader_epoch(epoch),
            ];
            let of =
                FetchTopic::default().with_topic(text(topic).into()).with_partitions(partitions);
            let request = FetchRequest::default()
                .with_isolation_level(1)
                .with_max_bytes(1 << 20)
                .with_topics(vec![of]);
            let request = request.with_rack_id(text(near.map_or("", |node| &node.name)));
            let answer = kafka.try_ask(12, &request)?.responses.remove(0).partitions.remove(0);
            if answer.error_code == ResponseError::OffsetOutOfRange.code() {
                return Ok(None);
            }
            check(answer.error_code).map(|()| Some(answer))
        };
        let mut answer = self.at_leader(topic, partition, ask)?;
        if answer.preferred_read_replica.0 >= 0 {
            let follower =
                self.connection(near.expect("only a client with a rack is sent on").client.into());
            // After an error or an answer without records, the next Fetch goes to the leader.
            if let Ok(there) = follower.and_then(|follower| ask(follower, -1)) {
                answer = there.expect("a follower never resets an offset");
                self.has_read_a_follower |=
                    answer.records.as_ref().is_some_and(|batches| !batches.is_empty());
            }
        }
        let aborts = answer.aborted_transactions.unwrap_or_default();
        let (mut rows, next) = rows_of(partition, answer.records.unwrap_or_default(), &aborts);
        rows.retain(|(row, _)| row.offset >= from);
        Some(Fetched { rows, next: next.max(from), end: answer.high_watermark as u64 })
    }

    pub fn committed(&mut self, group: &str, topic: &str, partition: u32) -> Option<Position> {
        let of = OffsetFetchRequestTopic::default().with_name(text(topic).into());
        let of = of.with_partition_indexes(vec![partition as i32]);
        let request = OffsetFetchRequest::default()
            .with_group_id(text(group).into())
            .with_topics(Some(vec![of]));
        self.at_coordinator(group, |kafka| {
            let answer = kafka.try_ask(7, &request)?;
            check(answer.error_code)?;
            let one = &answer.topics[0].partitions[0];
            check(one.error_code)?;
            Ok(one
                .committed_offset
                .try_into()
                .ok()
                .map(|offset| Position { offset, epoch: one.committed_leader_epoch }))
        })
    }

    pub fn commit(&mut self, group: &str, topic: &str, partition: u32, position: Position) {
        let one = OffsetCommitRequestPartition::default().with_partition_index(partition as i32);
        let one = one
            .with_committed_offset(position.offset as i64)
            .with_committed_leader_epoch(position.epoch);
        let of = OffsetCommitRequestTopic::default()
            .with_name(text(topic).into())
            .with_partitions(vec![one]);
        let request =
            OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(vec![of]);
        self.at_coordinator(group, |kafka| {
            check(kafka.try_ask(8, &request)?.topics[0].partitions[0].error_code)
        });
    }
}

/// The committed records, and the offset after the last batch. A producer is aborted from a listed
/// first offset to its next marker.
fn rows_of(
    partition: u32,
    mut batches: Bytes,
    aborts: &[AbortedTransaction],
) -> (Vec<(Row, i32)>, u64) {
    let text =
        |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| unknown(bytes.len()));
    let (mut rows, mut next, mut aborts, mut aborted) =
        (Vec::new(), 0, aborts.iter().peekable(), BTreeSet::new());
    while !batches.is_empty() {
        let header = BatchHeader::decode(&batches).expect("a batch");
        let batch = batches.split_to(header.total_bytes());
        next = header.next_offset().0;
        let begun = std::iter::from_fn(|| aborts.next_if(|abort| abort.first_offset < next as i64));
        aborted.extend(begun.map(|abort| abort.producer_id.0));
        if header.is_control() {
            aborted.remove(&header.producer_id);
        }
        if header.is_control() || aborted.contains(&header.producer_id) {
            continue;
        }
        for found in decode_records(&batch).expect("a valid batch") {
            let found = found.expect("a valid record");
            let (offset, record) = (found.offset.0, found.record);
            let headers = record
                .headers
                .into_iter()
                .map(|header| (header.key, text(header.value.unwrap_or_default())));
            let (key, value) = (record.key.map(text), record.value.map(text));
            let row = Row {
                partition,
                offset,
                timestamp: record.timestamp.0,
                key,
                value,
                headers: headers.collect(),
            };
            rows.push((row.masked(), header.leader_epoch));
        }
    }
    (rows, next)
}
