//! Until its first entry is committed, a leader's high watermark may be below acknowledged records.
//! These requests must not take it for the end of the log.

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::trace::Tracer;
use dlog_cluster_tests::{Cluster, Turn, skip, wait};
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DeleteRecordsRequest, FetchRequest, ProduceRequest};
use serde_json::Value;

/// One for each shard. Each gets one record.
const PARTITIONS: i32 = 2;
/// Longer than most requests wait for a new leader, so their errors are tried too.
const SLOW_SYNC: &str = "delay_enter=3000000:when=1";

/// Asks about a topic, and returns the number of records that the answer accounts for.
type Question = fn(&Cluster, &str) -> i64;

/// By the name of their topic and group. These groups' coordinators are in the shard that isn't
/// slow.
const QUESTIONS: [(&str, Question); 8] = [
    ("take", take),
    ("counts", |cluster, name| {
        number(&cluster.ok(&format!("queue describe {name} -o json")).json()["ready"])
    }),
    ("lags", lag),
    ("compact", compact),
    ("consume", |cluster, name| {
        cluster.ok(&format!("consume {name}")).text().lines().count() as i64
    }),
    ("fetch", fetch),
    ("delete-all", |cluster, name| delete_records(cluster, name, -1)),
    ("delete-to", |cluster, name| delete_records(cluster, name, 1)),
];

fn number(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}

/// It may be unknown at first, but never too low.
fn lag(cluster: &Cluster, group: &str) -> i64 {
    let line = format!("group describe {group} -o json");
    wait::until("the lag is known", wait::LONG, || cluster.ok(&line).json()["lag"].as_i64())
}

fn compact(cluster: &Cluster, topic: &str) -> i64 {
    let partitions = cluster.ok(&format!("topic compact {topic} --wait -o json")).json();
    partitions.as_array().expect("a list").iter().map(|one| number(&one["compaction"]["to"])).sum()
}

fn take(cluster: &Cluster, queue: &str) -> i64 {
    (0..PARTITIONS)
        .map(|_| cluster.ok(&format!("queue take {queue}")).json_lines().len() as i64)
        .sum()
}

/// Adds up an offset of each partition. As Kafka's clients do, it asks again after a retriable
/// error.
fn by_kafka(cluster: &Cluster, ask: impl Fn(&mut Kafka, i32) -> (i16, i64)) -> i64 {
    let mut kafka = Kafka::to(&cluster.nodes[0]);
    let offset_of = |partition| {
        wait::until_ok("the partition answers", wait::LONG, || {
            let (code, offset) = ask(&mut kafka, partition);
            match ResponseError::try_from_code(code) {
                Some(error) if error.is_retriable() => Err(error.to_string()),
                _ => Ok(offset),
            }
        })
    };
    (0..PARTITIONS).map(offset_of).sum()
}

fn fetch(cluster: &Cluster, topic: &str) -> i64 {
    by_kafka(cluster, |kafka, partition| {
        let one =
            FetchPartition::default().with_partition(partition).with_partition_max_bytes(1 << 20);
        let of = FetchTopic::default().with_topic(text(topic).into()).with_partitions(vec![one]);
        let answer = &kafka.ask(11, &FetchRequest::default().with_topics(vec![of])).responses[0]
            .partitions[0];
        (answer.error_code, answer.high_watermark)
    })
}

fn delete_records(cluster: &Cluster, topic: &str, before: i64) -> i64 {
    by_kafka(cluster, |kafka, partition| {
        let one =
            DeleteRecordsPartition::default().with_partition_index(partition).with_offset(before);
        let of =
            DeleteRecordsTopic::default().with_name(text(topic).into()).with_partitions(vec![one]);
        let answer = &kafka.ask(2, &DeleteRecordsRequest::default().with_topics(vec![of])).topics
            [0]
        .partitions[0];
        (answer.error_code, answer.low_watermark)
    })
}

/// Writes to all partitions in one request, so that they are acknowledged together.
fn produce(cluster: &Cluster, topics: &[&str]) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder
        .push(&Record::new(TimestampMs(1_357_035_300_000), "v").with_key("k"))
        .expect("a small record");
    let data = PartitionProduceData::default().with_records(builder.build().ok());
    let partitions = (0..PARTITIONS).map(|index| data.clone().with_index(index));
    let topic = TopicProduceData::default().with_partition_data(partitions.collect());
    let topics = topics.iter().map(|name| topic.clone().with_name(text(name).into()));
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(topics.collect());
    let answer = Kafka::to(&cluster.nodes[0]).ask(11, &request);
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    assert!(partitions.all(|one| one.error_code == 0), "{answer:?}");
}

/// Delays the first sync of shard 0. The metadata is in the other shard, so the node gets ready
/// meanwhile.
fn restart_with_slow_shard(cluster: &mut Cluster, turn: &Turn) -> Result<Tracer, String> {
    // A start begins a new file.
    let file = |number| cluster.data_dir(0).join(format!("shard-0/journal/{number:020}.journal"));
    let files = Vec::from_iter((2..10).map(file));
    let node = &mut cluster.nodes[0];
    node.start();
    node.pause();
    let tracer =
        Tracer::inject(node.process().pid(), &turn.dir().join("injected.trace"), &files, SLOW_SYNC);
    node.resume();
    node.wait_ready();
    tracer
}

#[test]
fn answers_with_all_acknowledged_records() {
    let turn = Turn::take("new-leader");
    let mut cluster = Cluster::start_with(&turn, 1, &["--shards", "2"]);
    let names = QUESTIONS.map(|(name, _)| name);
    cluster.ok(&format!("topic create {} --partitions {PARTITIONS}", names.join(" ")));
    cluster.ok("topic alter compact --config cleanup.policy=compact --yes");
    cluster.ok("queue create take --topic take");
    cluster.ok("queue create counts --topic counts");
    cluster.ok("group seek lags --topic lags --to earliest");
    produce(&cluster, &names);
    // The commit index would be stored at the next tick.
    cluster.nodes[0].kill();
    let tracer =
        restart_with_slow_shard(&mut cluster, &turn).inspect_err(|why| skip("new_leader", why));
    let answers = std::thread::scope(|scope| {
        let cluster = &cluster;
        let asking = QUESTIONS.map(|(name, ask)| scope.spawn(move || (name, ask(cluster, name))));
        asking.map(|thread| thread.join().expect("it is answered"))
    });
    drop(tracer);
    assert_eq!(answers, names.map(|name| (name, i64::from(PARTITIONS))));
    cluster.finish();
}
