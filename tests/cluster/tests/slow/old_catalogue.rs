//! A node that is cut off keeps the partitions that only it has, and misses all changes of their
//! settings. It must delete nothing by the old ones.

use crate::tier::{self, Folder};
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Hosts, Node, Turn, Verb, hosts, wait};
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DeleteRecordsRequest, ProduceRequest};

const RECORDS: usize = 600;
const BATCH: usize = 10;
/// Each topic, its settings before the cut, and the change during it.
const TOPICS: [(&str, &str, &str); 5] = [
    ("sized", "retention.bytes=64KiB", "retention.bytes=unlimited protected=true"),
    ("tiered", "retention.bytes=64KiB remote.storage.enable=true", "retention.bytes=unlimited"),
    ("keyed", "cleanup.policy=compact min.cleanable.dirty.ratio=0", "cleanup.policy=delete"),
    ("guarded", "retention.bytes=unlimited", "protected=true"),
    ("expiring", "retention.bytes=64KiB", "retention.ms=30d"),
];

fn flags(settings: &str) -> Vec<&str> {
    settings.split(' ').flat_map(|setting| ["--config", setting]).collect()
}

fn dlog_at(node: &Node, line: &str) -> Verb {
    Verb::new(&node.options().client_address(), line.split(' '))
}

/// Writes records of one key straight to a node, since clients avoid one that is cut off.
fn produce(node: &Node, topic: &str, partition: u32) {
    let now_ms = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64;
    let record =
        Record { key: Some("key".into()), ..Record::new(TimestampMs(now_ms), "x".repeat(1000)) };
    let mut builder = BatchBuilder::new(Codec::None);
    (0..BATCH).for_each(|_| builder.push(&record).expect("a small record"));
    let data = PartitionProduceData::default().with_index(partition as i32);
    let data = vec![data.with_records(builder.build().ok())];
    let topic = TopicProduceData::default().with_name(text(topic).into()).with_partition_data(data);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000);
    let request = request.with_topic_data(vec![topic]);
    for _ in 0..RECORDS / BATCH {
        let answer = Kafka::to(node).ask(11, &request);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Returns the error code.
fn delete_records(node: &Node, topic: &str, partition: u32) -> i16 {
    let all =
        DeleteRecordsPartition::default().with_partition_index(partition as i32).with_offset(-1);
    let topic =
        DeleteRecordsTopic::default().with_name(text(topic).into()).with_partitions(vec![all]);
    let request = DeleteRecordsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
    Kafka::to(node).ask(2, &request).topics[0].partitions[0].error_code
}

#[test]
fn a_node_that_misses_a_change_deletes_nothing_by_the_old_settings() {
    if !hosts::enter(
        "slow::old_catalogue::a_node_that_misses_a_change_deletes_nothing_by_the_old_settings",
    ) {
        return;
    }
    let turn = Turn::take("old-catalogue");
    let (hosts, store) = (Hosts::new(turn.dir(), 3), Folder::new(turn.dir()).url());
    let mut options = Vec::from_iter((0..3).map(|host| hosts.node_options(turn.dir(), host)));
    options.iter_mut().for_each(|node| node.flags.extend(tier::flags(&store).map(str::to_owned)));
    let cluster = Cluster::form(options);
    for (topic, settings, _) in TOPICS {
        // With one replica, the node can't hand its partition to one with a current catalogue.
        let settings = format!("segment.bytes=64KiB {settings}");
        cluster.create_topic(topic, 3, &[&["--replicas", "1"], &flags(&settings)[..]].concat());
    }
    let (current, behind) = (&cluster.nodes[0], 2);
    let led = TOPICS.map(|(topic, ..)| {
        wait::until(&format!("the node leads a partition of {topic}"), wait::LONG, || {
            cluster.leaders(topic).get(cluster.nodes[behind].name()).map(|partitions| partitions[0])
        })
    });

    for other in [0, 1] {
        hosts.cut(other, behind);
        hosts.cut(behind, other);
    }
    for ((topic, _, change), partition) in TOPICS.into_iter().zip(led) {
        dlog_at(current, &format!("topic alter {topic} --yes --timeout 60s"))
            .args(flags(change))
            .ok();
        produce(&cluster.nodes[behind], topic, partition);
    }
    assert_ne!(
        delete_records(&cluster.nodes[behind], "guarded", led[3]),
        0,
        "the topic is protected"
    );
    let assert_whole = || {
        for ((topic, ..), partition) in TOPICS.into_iter().zip(led).take(4) {
            let read = dlog_at(current, &format!("consume {topic} -p {partition}")).ok();
            assert_eq!(read.text().lines().count(), RECORDS, "{topic}");
        }
    };
    let has_deleted = || {
        let ran = dlog_at(current, "topic describe expiring -o json").run();
        ran.code == Some(0)
            && partitions(&ran.json())[led[4] as usize]["log_start"].as_u64() > Some(0)
    };
    // The warning comes once retention and compaction have had several turns.
    wait::until("health warns", wait::LONG, || {
        let health = dlog_at(&cluster.nodes[behind], "cluster health -o json").run();
        health.text().contains("deletions_wait").then_some(())
    });

    hosts.heal();
    wait::until("retention goes on", wait::LONG, || has_deleted().then_some(()));
    wait::until("the warning ends", wait::LONG, || {
        cluster.reasons("deletions_wait").is_empty().then_some(())
    });
    assert_whole();
    cluster.finish();
}
