//! A topic gets more partitions while it is written and read, and loses its oldest records on
//! request.

use dlog_client::{
    Client, ClientOptions, Consumer, ConsumerOptions, Producer, ProducerOptions, Record,
    TimestampMs,
};
use dlog_cluster_tests::{Cluster, Turn, wait};
use std::collections::BTreeMap;

const TOPIC: &str = "grows";
const KEYS: u64 = 40;
const BEFORE: u32 = 2;
const AFTER: u32 = 5;

/// Sends the next records, each with one of the keys; returns the greatest partition that one went
/// to.
async fn send(producer: &Producer, next: &mut u64) -> u32 {
    let record = |number: u64| {
        let record = Record::new(TimestampMs::NONE, number.to_string());
        (None, Record { key: Some((number % KEYS).to_string().into()), ..record })
    };
    let records = (*next..*next + KEYS).map(record).collect();
    *next += KEYS;
    let acked = producer.send_all(TOPIC, records).await.expect("room").await;
    acked.into_iter().map(|delivered| delivered.expect("acked").partition).max().expect("some")
}

/// Reads so many records: the numbers of each key in each partition, in the order of their offsets.
async fn read(consumer: &mut Consumer, count: u64) -> BTreeMap<(String, u32), Vec<u64>> {
    let mut found: BTreeMap<(String, u32), Vec<u64>> = BTreeMap::new();
    for _ in 0..count {
        let next = consumer.next().await.expect("it follows").expect("a record");
        let text = |bytes: Option<bytes::Bytes>| {
            String::from_utf8(bytes.expect("set").to_vec()).expect("text")
        };
        let (key, value) = (text(next.record.key), text(next.record.value));
        found.entry((key, next.partition)).or_default().push(value.parse().expect("a number"));
    }
    found
}

#[test]
fn new_partitions_are_written_and_followed_and_nothing_is_lost() {
    let turn = Turn::take("more-partitions");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, BEFORE, &[]);
    let servers: Vec<String> = cluster.servers().split(',').map(str::to_owned).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut sent = 0;
    let (producer, mut consumer) = runtime.block_on(async {
        let client = Client::connect(ClientOptions::new(servers)).await.expect("connected");
        let producer = client.producer(ProducerOptions::default()).expect("valid");
        let options = ConsumerOptions { follow: true, ..ConsumerOptions::new(TOPIC) };
        let consumer = client.consumer(options).await.expect("it opens");
        assert!(send(&producer, &mut sent).await < BEFORE);
        (producer, consumer)
    });
    let more = AFTER.to_string();
    let plan = cluster.dlog(["topic", "alter", TOPIC, "--partitions", &more, "--dry-run"]).ok();
    assert_eq!(plan.text().lines().count(), 1 + (AFTER - BEFORE) as usize, "{plan}");
    cluster
        .dlog(["topic", "alter", "--yes", TOPIC, "--partitions", &more])
        .ok()
        .expect_says(&["5 partitions", "had 2"]);
    let to_the_end = async {
        // The producer finds them by itself, while it sends.
        while send(&producer, &mut sent).await < BEFORE {}
        send(&producer, &mut sent).await;
        read(&mut consumer, sent).await
    };
    let bounded = async { tokio::time::timeout(wait::LONG, to_the_end).await };
    let found = runtime.block_on(bounded).expect("new partitions are found in time");
    let mut all: Vec<u64> = found.values().flatten().copied().collect();
    all.sort_unstable();
    assert_eq!(all, (0..sent).collect::<Vec<_>>(), "each once");
    assert!(found.values().all(|numbers| numbers.is_sorted()), "in order within a partition");
    assert!(found.keys().any(|(_, partition)| *partition >= BEFORE), "{:?}", found.keys());
    let fewer = cluster.dlog(["topic", "alter", "--yes", TOPIC, "--partitions", "3"]).run();
    fewer.expect_code(1).expect_says(&["there can only be more"]);
    cluster.finish();
}

#[test]
fn the_oldest_records_go_on_request() {
    let turn = Turn::take("trim");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 2, &["--replicas", "3"]);
    for partition in ["0", "1"] {
        let lines: String = (0..10).map(|line| format!("{line}\n")).collect();
        cluster.dlog(["produce", TOPIC, "-p", partition]).stdin(lines).ok();
    }
    let trim = |args: &[&str]| cluster.dlog([&["topic", "trim", TOPIC][..], args].concat()).run();
    let starts = || -> Vec<u64> {
        let offsets = cluster.dlog(["offsets", TOPIC, "-o", "json"]).ok().json();
        (0..2)
            .map(|partition| offsets[partition]["log_start"].as_u64().expect("a number"))
            .collect()
    };
    trim(&["--to", "4"]).expect_code(2).expect_says(&["--yes"]);
    let plan = trim(&["--to", "-4", "-p", "1", "--dry-run"]).expect_code(0);
    assert_eq!(plan.text(), "grows/1: 6 records would go, 0 to 5\n");
    assert_eq!(starts(), [0, 0], "so far nothing went");
    trim(&["--to", "-4", "-p", "1", "--yes"])
        .expect_code(0)
        .expect_says(&["6 records of 1 partition"]);
    assert_eq!(starts(), [0, 6]);
    trim(&["--to", "11", "--yes"])
        .expect_code(1)
        .expect_says(&["ends at 10", "offset_out_of_range"]);
    trim(&["--to", "5", "--yes"]).expect_code(0).expect_says(&["5 records of 1 partition"]);
    assert_eq!(starts(), [5, 6], "what went before stays so");
    for node in ["n1", "n2", "n3"] {
        let kept = cluster
            .dlog(["consume", TOPIC, "-p", "0", "--node", node, "--read", "linearizable"])
            .ok();
        assert_eq!(kept.text(), "5\n6\n7\n8\n9\n", "on {node}");
    }
    trim(&["--to", "latest", "--yes"]).expect_code(0).expect_says(&["9 records of 2 partitions"]);
    assert_eq!(starts(), [10, 10]);
    trim(&["--to", "latest", "--yes"]).expect_code(0).expect_says(&["no records there"]);
    cluster.finish();
}
