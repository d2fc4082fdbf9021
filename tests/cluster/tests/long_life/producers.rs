//! Producers come and go, and those that stay can always write.

use super::calendar::{Calendar, DAY};
use super::{QUICK_EXPIRY, at_leader, dlog};
use bytes::Bytes;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DescribeProducersRequest, ProduceRequest};
use std::ops::Range;
use std::time::Duration;

const VERSION: i16 = 11;

/// One record for each partition.
fn request(
    topic: &str,
    partitions: i32,
    (id, sequence): (i64, i32),
    timestamp: i64,
) -> ProduceRequest {
    let mut builder = BatchBuilder::new(Codec::None).producer(ProducerId(id), 0, sequence);
    builder.push(&Record::new(TimestampMs(timestamp), Bytes::from("x"))).expect("it fits");
    let data =
        PartitionProduceData::default().with_records(Some(builder.build().expect("a batch")));
    let all = (0..partitions).map(|index| data.clone().with_index(index)).collect();
    let data = TopicProduceData::default().with_name(text(topic).into()).with_partition_data(all);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![data])
}

/// Each of these producers writes once to each partition.
pub fn come_and_go(cluster: &Cluster, topic: &str, partitions: i32, ids: Range<i64>) {
    let mut kafka = at_leader(cluster, topic);
    for ids in Vec::from_iter(ids).chunks(50) {
        wait::until("their batches are stored", wait::LONG, || {
            ids.iter().for_each(|id| kafka.send(VERSION, &request(topic, partitions, (*id, 0), 1)));
            let answers =
                ids.iter().flat_map(|_| kafka.receive::<ProduceRequest>(VERSION).responses);
            if answers
                .flat_map(|topic| topic.partition_responses)
                .all(|partition| partition.error_code == 0)
            {
                return Some(());
            }
            kafka = at_leader(cluster, topic);
            None
        });
    }
}

/// How many producers the first partition remembers; `None` while its leader changes.
pub fn remembered(cluster: &Cluster, topic: &str) -> Option<usize> {
    let asked =
        TopicRequest::default().with_name(text(topic).into()).with_partition_indexes(vec![0]);
    let answer = at_leader(cluster, topic)
        .ask(0, &DescribeProducersRequest::default().with_topics(vec![asked]));
    let partition = &answer.topics[0].partitions[0];
    (partition.error_code == 0).then_some(partition.active_producers.len())
}

fn write(kafka: &mut Kafka, batch: (i64, i32), timestamp: i64) -> Option<ResponseError> {
    let answer = kafka.ask(VERSION, &request("t", 1, batch, timestamp));
    ResponseError::try_from_code(answer.responses[0].partition_responses[0].error_code)
}

#[test]
fn that_were_forgotten_write_again_but_repeat_nothing() {
    let Some(mut calendar) = Calendar::new("forgotten producers") else { return };
    let turn = Turn::take("forgotten-producers");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let mut kafka = at_leader(&cluster, "t");
    assert_eq!([(1, 0), (1, 1), (2, 0)].map(|batch| write(&mut kafka, batch, 5)), [None; 3]);
    come_and_go(&cluster, "t", 1, 10..10_011);
    assert_eq!(
        write(&mut kafka, (1, 1), 5),
        Some(ResponseError::UnknownProducerId),
        "a repeated batch"
    );
    assert_eq!(write(&mut kafka, (1, 2), 6), None, "a later batch");
    cluster.wait_reason("too_many_producers");

    calendar.restart_after(&mut cluster, Duration::from_mins(8));
    assert_eq!(write(&mut at_leader(&cluster, "t"), (1, 2), 6), None, "it is known again");
    assert_eq!(
        write(&mut at_leader(&cluster, "t"), (2, 1), 5),
        Some(ResponseError::UnknownProducerId)
    );
    calendar.restart_after(&mut cluster, Duration::from_mins(8));
    wait::until("the warning ends", wait::LONG, || {
        cluster.reasons("too_many_producers").is_empty().then_some(())
    });
    let is_taken = || write(&mut at_leader(&cluster, "t"), (2, 1), 5).is_none().then_some(());
    wait::until("no batch is repeated after 15 minutes", wait::LONG, is_taken);
    assert_eq!(cluster.consume("t", None).len(), 3 + 10_001 + 2);
    cluster.finish();
}

fn drain(cluster: &Cluster, node: &str) {
    wait::until(&format!("{node} can be spared"), wait::LONG, || {
        (dlog(cluster, &format!("node drain {node}")).run().code == Some(0)).then_some(())
    });
}

#[test]
fn expire_by_the_setting_but_not_by_one_wrong_clock() {
    let Some(mut calendar) = Calendar::new("expired producers") else { return };
    let turn = Turn::take("expired-producers");
    let mut cluster = Cluster::start_with(&turn, 3, &QUICK_EXPIRY);
    cluster.create_topic("t", 1, &[]);
    dlog(&cluster, "cluster defaults --config producer.id.expiration.ms=1h").ok();
    come_and_go(&cluster, "t", 1, 1..4);
    cluster.wait_in_sync("t");

    assert_eq!(cluster.nodes[0].terminate(), 0);
    calendar.start(&mut cluster.nodes[0], DAY);
    cluster.wait_reason("clocks_differ");
    cluster.wait_in_sync("t");
    // A node with a wrong clock leads only if no other may.
    ["n2", "n3"].into_iter().for_each(|node| drain(&cluster, node));
    wait::until("n1 leads", wait::LONG, || (cluster.leader_of("t", 0) == "n1").then_some(()));
    wait::until("it has searched a few times", wait::LONG, || {
        (dlog_cluster_tests::Scrape::of(&cluster.nodes[0]).value("dlog_uptime_seconds") > 5.0)
            .then_some(())
    });
    calendar.restart_after(&mut cluster, Duration::from_mins(35));
    come_and_go(&cluster, "t", 1, 4..6);
    assert_eq!(wait::until("the leader answers", wait::LONG, || remembered(&cluster, "t")), 5);
    calendar.restart_after(&mut cluster, Duration::from_mins(35));
    wait::until("the first three expire", wait::LONG, || {
        remembered(&cluster, "t").filter(|count| *count == 2)
    });
    cluster.finish();
}
