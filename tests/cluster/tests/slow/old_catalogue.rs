//! A node that the metadata group's leader doesn't reach keeps its partitions, and misses all
//! changes of their settings. It must delete nothing by the old ones.

use crate::gaps::run;
use crate::tier::{self, Folder};
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Hosts, Node, Turn, Verb, hosts, wait};
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

const RECORDS: usize = 600;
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
        cluster.create_topic(topic, 3, &flags(&format!("segment.bytes=64KiB {settings}")));
    }
    let status = run(&cluster, "cluster status -o json").json();
    let leader = cluster.index_of(status["metadata_leader"].as_str().expect("there is one"));
    let (between, behind) = (&cluster.nodes[(leader + 1) % 3], (leader + 2) % 3);
    let led = TOPICS.map(|(topic, ..)| {
        wait::until(&format!("the node leads a partition of {topic}"), wait::LONG, || {
            cluster.leaders(topic).get(cluster.nodes[behind].name()).map(|partitions| partitions[0])
        })
    });

    hosts.cut(leader, behind);
    hosts.cut(behind, leader);
    let lines = String::from_iter((0..RECORDS).map(|number| format!("key:{number:1000}\n")));
    for ((topic, _, change), partition) in TOPICS.into_iter().zip(led) {
        dlog_at(between, &format!("topic alter {topic} --yes --timeout 60s"))
            .args(flags(change))
            .ok();
        let produce = format!(
            "produce {topic} -p {partition} --key-separator : --compression none --batch-bytes 8KiB"
        );
        dlog_at(between, &produce).stdin(lines.clone()).ok();
    }
    assert_ne!(
        delete_records(&cluster.nodes[behind], "guarded", led[3]),
        0,
        "the topic is protected"
    );
    let assert_whole = || {
        for ((topic, ..), partition) in TOPICS.into_iter().zip(led).take(4) {
            let read = dlog_at(between, &format!("consume {topic} -p {partition}")).ok();
            assert_eq!(read.text().lines().count(), RECORDS, "{topic}");
        }
    };
    let has_deleted = || {
        let ran = dlog_at(between, "topic describe expiring -o json").run();
        ran.code == Some(0)
            && partitions(&ran.json())[led[4] as usize]["log_start"].as_u64() > Some(0)
    };
    // The warning comes once retention and compaction have had several turns. On a busy machine, an
    // election may first give the partition or the metadata group a leader that reaches all nodes.
    wait::until("health warns, or a current leader deletes", wait::LONG, || {
        assert_whole();
        let warns =
            dlog_at(between, "cluster health -o json").run().text().contains("deletions_wait");
        (warns || has_deleted()).then_some(())
    });

    hosts.heal();
    wait::until("retention goes on", wait::LONG, || has_deleted().then_some(()));
    wait::until("the warning ends", wait::LONG, || {
        cluster.reasons("deletions_wait").is_empty().then_some(())
    });
    assert_whole();
    cluster.finish();
}
