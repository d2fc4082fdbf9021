//! The limits of Kafka's Fetch, and requests whose client closes the connection right behind them.

use crate::wire;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, encode, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    DescribeGroupsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest,
    OffsetCommitRequest, OffsetFetchRequest, ProduceRequest,
};
use std::io::Write;

/// Appends a batch with one value of so many bytes, and returns its offset.
pub fn append(kafka: &mut Kafka, topic: &str, partition: i32, bytes: usize) -> i64 {
    let batch = wire::batch(&["x".repeat(bytes)]);
    let partition = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(text(topic).into())
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic]);
    let answer = &kafka.ask(9, &request).responses[0].partition_responses[0];
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    answer.base_offset
}

/// A Fetch of the first partitions of a topic, with the usual limits. It would wait for records for
/// longer than the test's client waits for an answer.
pub fn fetch(topic: &str, partitions: i32, from: i64) -> FetchRequest {
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(from)
            .with_partition_max_bytes(1 << 20)
    };
    let topic = FetchTopic::default()
        .with_topic(text(topic).into())
        .with_partitions((0..partitions).map(partition).collect());
    FetchRequest::default()
        .with_max_bytes(50 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(300_000)
        .with_topics(vec![topic])
}

/// The bytes of records of each partition that has some.
pub fn sizes(answer: &FetchResponse) -> Vec<usize> {
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    let partitions = partitions.inspect(|partition| assert_eq!(partition.error_code, 0));
    partitions
        .filter_map(|partition| Some(partition.records.as_ref()?.len()))
        .filter(|bytes| *bytes > 0)
        .collect()
}

/// A node whose topic `t` has two batches of 600 kB in each of its two partitions.
fn with_batches(turn: &Turn) -> (Cluster, Kafka) {
    let cluster = Cluster::start(turn, 1);
    cluster.create_topic("t", 2, &[]);
    let mut kafka = Kafka::to(&cluster.nodes[0]);
    for partition in [0, 1, 0, 1] {
        append(&mut kafka, "t", partition, 600_000);
    }
    // Records are readable a moment after their ack.
    wait::until("all are readable", wait::LONG, || {
        (sizes(&kafka.ask(12, &fetch("t", 2, 1))).len() == 2).then_some(())
    });
    (cluster, kafka)
}

#[test]
fn only_the_first_batch_of_an_answer_exceeds_its_limit() {
    let turn = Turn::take("fetch-max");
    let (cluster, mut kafka) = with_batches(&turn);
    for (bytes_max, batches) in [(0, 1), (1000, 1), (1_000_000, 1), (1_300_000, 2)] {
        let sizes = sizes(&kafka.ask(12, &fetch("t", 2, 0).with_max_bytes(bytes_max)));
        assert_eq!(sizes.iter().sum::<usize>() / 600_000, batches, "{sizes:?} within {bytes_max}");
    }
    cluster.finish();
}

#[test]
fn a_fetch_that_a_limit_has_cut_does_not_wait_for_its_minimum() {
    let turn = Turn::take("fetch-min");
    let (cluster, mut kafka) = with_batches(&turn);
    let by_partition = fetch("t", 1, 0).with_min_bytes(1 << 20);
    let by_answer = fetch("t", 2, 1).with_min_bytes(1_000_000).with_max_bytes(1_000_000);
    for request in [by_partition, by_answer] {
        assert_eq!(sizes(&kafka.ask(12, &request)).len(), 1);
    }
    cluster.finish();
}

fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_generation_id_or_member_epoch(-1);
    request.with_group_id(text(group).into()).with_topics(vec![topic])
}

#[test]
fn requests_that_arrived_whole_are_handled_after_the_client_has_closed() {
    let turn = Turn::take("closed-behind");
    let (mut cluster, mut kafka) = with_batches(&turn);
    let node = &cluster.nodes[0];
    wait::until("the group has a coordinator", wait::LONG, || {
        kafka.ask(3, &FindCoordinatorRequest::default().with_key(text("g")));
        (kafka.ask(7, &commit("g", 0)).topics[0].partitions[0].error_code == 0).then_some(())
    });
    for last in (1..=20).map(|round| round * 10) {
        // The answers to the first ones find the connection closed.
        let commits: Vec<u8> =
            (last - 4..=last).flat_map(|offset| encode(7, &commit("g", offset))).collect();
        Kafka::to(node).socket.write_all(&commits).expect("sent");
        wait::until("the last offset is committed", wait::LONG, || {
            let all =
                OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None);
            (kafka.ask(7, &all).topics[0].partitions[0].committed_offset == last).then_some(())
        });
    }
    let twice = DescribeGroupsRequest::default().with_groups(vec![text("g").into(); 2]);
    assert_eq!(kafka.ask(5, &twice).groups.len(), 1);

    cluster.create_topic("posted", 1, &[]);
    // The node sees each request only when its connection is closed already.
    cluster.nodes[0].pause();
    (0..20).for_each(|_| {
        Http::to(&cluster.nodes[0]).send("POST /v1/topics/posted/records", "", "value")
    });
    cluster.nodes[0].resume();
    wait::until("all records are stored", wait::LONG, || {
        (cluster.consume("posted", None).len() == 20).then_some(())
    });
    cluster.finish();
}
