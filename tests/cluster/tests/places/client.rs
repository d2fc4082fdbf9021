//! A client of the library that has cached a topic, while others change it.

use super::{recreate, run, write};
use dlog_client::{
    Client, ClientOptions, ConsumerOptions, ErrorCode, OffsetsQuery, ProducerOptions, Record,
    TimestampMs,
};
use dlog_cluster_tests::{Cluster, Turn};
use dlog_core::batch::decode_records;
use tokio::runtime::Runtime;

fn connect(cluster: &Cluster) -> (Runtime, Client) {
    let runtime = Runtime::new().expect("a runtime");
    let client = runtime
        .block_on(Client::connect(ClientOptions::new([cluster.servers()])))
        .expect("connected");
    (runtime, client)
}

/// The number of records that a new consumer reads, and its topic's id.
async fn count(client: &Client) -> (usize, u64) {
    let mut consumer = client.consumer(ConsumerOptions::new("t")).await.expect("it opens");
    let mut count = 0;
    while let Some(record) = consumer.next().await {
        record.expect("a record");
        count += 1;
    }
    (count, consumer.topic_id().0)
}

#[test]
fn a_cached_topic_hides_neither_added_partitions_nor_its_successor() {
    let turn = Turn::take("places-cache");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let (runtime, client) = connect(&cluster);
    let ends = |partitions: &[u32]| -> Vec<u64> {
        let offsets =
            runtime.block_on(client.admin().offsets("t", partitions, OffsetsQuery::default()));
        offsets.expect("offsets").iter().map(|one| one.high_watermark).collect()
    };
    let grow = |partition: u32| {
        run(&cluster, &format!("topic alter t --partitions {} --yes", partition + 1));
        write(&cluster, partition, 0..1);
    };
    let id = cluster.describe("t")["id"].as_u64().expect("an id");
    assert_eq!(runtime.block_on(count(&client)), (0, id));
    grow(1);
    assert_eq!(runtime.block_on(count(&client)), (1, id));
    grow(2);
    assert_eq!(ends(&[]), [0, 1, 1]);
    grow(3);
    assert_eq!(ends(&[3]), [1]);

    recreate(&cluster, 1);
    write(&cluster, 0, 0..2);
    assert_eq!(runtime.block_on(count(&client)), (2, id + 1));
    recreate(&cluster, 1);
    assert_eq!(ends(&[0]), [0]);

    recreate(&cluster, 1);
    runtime.block_on(async {
        let producer = client.producer(ProducerOptions::default()).expect("valid");
        let send =
            async || producer.send("t", None, Record::new(TimestampMs::NONE, "0")).await?.await;
        assert_eq!(
            send().await.expect_err("it was for the deleted topic").code(),
            ErrorCode::UnknownTopic
        );
        send().await.expect("the next record goes to the new one");
    });
    cluster.finish();
}

#[test]
fn a_reader_of_a_deleted_topic_commits_nothing_to_its_successor() {
    let turn = Turn::take("places-commit");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    write(&cluster, 0, 0..2);
    let (runtime, client) = connect(&cluster);
    let mut consumer = runtime
        .block_on(client.group_consumer("g", ConsumerOptions::new("t")))
        .expect("joined")
        .by_hand();
    for _ in 0..2 {
        runtime.block_on(consumer.next()).expect("two records").expect("a record");
    }
    recreate(&cluster, 1);
    write(&cluster, 0, 10..13);
    consumer.mark_done();
    runtime.block_on(consumer.close()).expect_err("its topic is gone");
    assert_eq!(run(&cluster, "consume t --group g"), "10\n11\n12\n");
    cluster.finish();
}

#[test]
fn batches_have_no_records_below_the_log_start() {
    let turn = Turn::take("places-batches");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    write(&cluster, 0, 0..10);
    write(&cluster, 0, 10..12);
    run(&cluster, "topic trim t --to 6 --yes");
    let (runtime, client) = connect(&cluster);
    let read = |offsets| runtime.block_on(client.admin().read_batches("t", 0, offsets, usize::MAX));
    for from in [6, 8] {
        let batches = read(from..12).expect("they are there").batches;
        let records =
            batches.iter().flat_map(|batch| decode_records(batch).expect("a valid batch"));
        let offsets: Vec<u64> =
            records.map(|record| record.expect("a valid record").offset.0).collect();
        assert_eq!(offsets, [6, 7, 8, 9, 10, 11]);
    }
    assert_eq!(read(5..12).expect_err("deleted").code(), ErrorCode::OffsetOutOfRange);
    cluster.finish();
}
