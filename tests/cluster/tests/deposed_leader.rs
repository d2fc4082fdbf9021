//! A leader that was paused doesn't know that it has a successor. It must not answer for that one,
//! and the successor must not overtake a batch that waits at the old leader.

use crate::gaps::run;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, Turn, Verb, wait};
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    InitProducerIdRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};

const EARLIEST: i64 = -2;

/// A command that asks only the other nodes at first.
fn without(cluster: &Cluster, paused: usize, line: &str) -> Verb {
    let others = cluster.nodes.iter().enumerate().filter(|(node, _)| *node != paused);
    let servers = Vec::from_iter(others.map(|(_, node)| node.options().client_address()));
    Verb::new(&servers.join(","), line.split(' ')).args(["--timeout", "60s"])
}

#[test]
fn answers_nothing_from_its_old_log() {
    let turn = Turn::take("deposed");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    let old = cluster.index_of(&cluster.leader_of("t", 0));
    let [mut epochs, mut offsets] = [(); 2].map(|()| Kafka::to(&cluster.nodes[old]));
    // The node accepts a connection only while it runs.
    assert!(epochs.topics().is_some() && offsets.topics().is_some());
    cluster.nodes[old].pause();
    without(&cluster, old, "produce t").stdin("one\ntwo\n").ok();
    without(&cluster, old, "topic trim t --to 1 --yes").ok();
    let described = without(&cluster, old, "topic describe t -o json").ok().json();
    let term = described["partitions"][0]["term"].as_i64().expect("a term") as i32;

    let one = OffsetForLeaderPartition::default().with_leader_epoch(term);
    let topic =
        OffsetForLeaderTopic::default().with_topic(text("t").into()).with_partitions(vec![one]);
    epochs.send(
        4,
        &OffsetForLeaderEpochRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]),
    );
    let one = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let topic = ListOffsetsTopic::default().with_name(text("t").into()).with_partitions(vec![one]);
    offsets.send(
        7,
        &ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]),
    );
    cluster.nodes[old].resume();

    let end = &epochs.receive::<OffsetForLeaderEpochRequest>(4).topics[0].partitions[0];
    assert!(end.error_code != 0 || end.leader_epoch == term, "{end:?}");
    let start = &offsets.receive::<ListOffsetsRequest>(7).topics[0].partitions[0];
    assert!(start.error_code != 0 || start.offset == 1, "{start:?}");
    cluster.finish();
}

/// Sends a batch whose value is its sequence number. Retries until the node leads.
fn produce(node: &Node, topic: &str, id: i64, base_sequence: i32) -> Option<ResponseError> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder
        .push(&Record::new(TimestampMs(1_357_035_300_000), base_sequence.to_string()))
        .expect("a small record");
    let batch = builder.producer(ProducerId(id), 0, base_sequence).build();
    let data = vec![PartitionProduceData::default().with_records(batch.ok())];
    let topics =
        vec![TopicProduceData::default().with_name(text(topic).into()).with_partition_data(data)];
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(topics);
    wait::until("the node leads", wait::LONG, || {
        let code = Kafka::to(node).ask(11, &request).responses[0].partition_responses[0].error_code;
        Some(ResponseError::try_from_code(code))
            .filter(|error| *error != Some(ResponseError::NotLeaderOrFollower))
    })
}

/// Gives the topic a second leader.
fn transfer<'a>(cluster: &'a Cluster, topic: &str) -> &'a Node {
    let next = &cluster.nodes[(cluster.index_of(&cluster.leader_of(topic, 0)) + 1) % 3];
    run(cluster, &format!("partition transfer {topic}/0 --to {} --timeout 60s", next.name()));
    next
}

#[test]
fn a_producers_second_batch_waits_for_its_first() {
    let turn = Turn::take("second-batch");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let id = Kafka::to(&cluster.nodes[0]).ask(4, &request).producer_id.0;
    let leader = transfer(&cluster, "t");
    let errors = [1, 0, 1].map(|sequence| produce(leader, "t", id, sequence));
    assert_eq!(errors, [Some(ResponseError::NotEnoughReplicas), None, None]);
    assert_eq!(run(&cluster, "consume t").text(), "0\n1\n");
    assert_eq!(
        produce(leader, "t", id - (1 << 40), 7),
        None,
        "a producer from another cluster goes on"
    );

    run(&cluster, "topic delete t --yes");
    cluster.create_topic("t", 1, &[]);
    assert_eq!(
        produce(transfer(&cluster, "t"), "t", id, 2),
        None,
        "so does one of a deleted topic"
    );
    cluster.finish();
}

#[test]
fn a_second_batch_does_not_wait_long_after_the_election() {
    /// The time for which a first batch can be on its way, and a little more.
    const QUIET: std::time::Duration = std::time::Duration::from_secs(67);
    let turn = Turn::take("second-batch-late");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let id = Kafka::to(&cluster.nodes[0]).ask(4, &request).producer_id.0;
    cluster.nodes[0].kill();
    cluster.restart(0);
    cluster.wait_in_sync("t");
    // Any request would have begun the wait, so there is no event to wait for.
    std::thread::sleep(QUIET);
    assert_eq!(produce(&cluster.nodes[0], "t", id, 1), None);
    cluster.finish();
}
