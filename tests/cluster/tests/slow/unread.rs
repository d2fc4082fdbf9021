//! Consumers that aren't read, or have a great many partitions, beside everything else that one
//! `Client` does.

use crate::wire;
use dlog_client::{
    Client, ClientOptions, Codec, Consumer, ConsumerOptions, NewTopic, Producer, ProducerOptions,
    Record,
};
use dlog_client::{Start, TimestampMs};
use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::{Cluster, Turn, wait};
use std::time::Duration;

const BACKLOG: &str = "backlog";
const WIDE: &str = "wide";
/// More than what a connection lets a node send before it is taken.
const PARTITIONS: u32 = 8;
const RECORDS: usize = 64;
const RECORD_BYTES: usize = 128 << 10;
/// More than a node takes streams on one connection.
const WIDE_PARTITIONS: u32 = 1100;
/// One for questions and records in, the others for records out, however many streams and consumers
/// there are.
const CONNECTIONS_MAX: f64 = 5.0;
/// How long a consumer here waits for an answer.
const PATIENCE: Duration = Duration::from_secs(4);

async fn connect(cluster: &Cluster) -> (Client, Producer) {
    let client =
        Client::connect(ClientOptions::new([cluster.nodes[0].options().client_address()])).await;
    let client = client.expect("connected");
    let options =
        ProducerOptions { codec: Codec::None, timeout: wait::LONG, ..ProducerOptions::default() };
    let producer = client.producer(options).expect("a producer");
    (client, producer)
}

async fn create(client: &Client, name: &str, partitions: u32) {
    let topic = NewTopic { name: name.into(), partitions, ..NewTopic::default() };
    client.admin().create_topic(topic).await.expect("a topic");
}

/// Sends a record of so many bytes to each partition, and waits for all acks.
async fn send(producer: &Producer, topic: &str, partitions: u32, bytes: usize) {
    let mut deliveries = Vec::new();
    for partition in 0..partitions {
        let record = Record::new(TimestampMs(1), vec![7; bytes]);
        deliveries.push(producer.send(topic, Some(partition), record).await.expect("room"));
    }
    for delivery in deliveries {
        delivery.await.expect("acked");
    }
}

async fn read(consumer: &mut Consumer, records: usize) {
    for number in 0..records {
        let found = tokio::time::timeout(wait::LONG, consumer.next()).await;
        found
            .unwrap_or_else(|_| panic!("record {number} of {records} doesn't come"))
            .expect("goes on")
            .expect("whole");
    }
}

/// A program that reads, and for each record writes: what it has not taken yet never stands before
/// its acks, nor before other consumers.
#[test]
fn what_is_not_read_holds_nothing_back() {
    let turn = Turn::take("unread");
    let cluster = Cluster::start(&turn, 1);
    wire::run(async {
        let (client, producer) = connect(&cluster).await;
        create(&client, BACKLOG, PARTITIONS).await;
        create(&client, "other", 1).await;
        for _ in 0..RECORDS {
            send(&producer, BACKLOG, PARTITIONS, RECORD_BYTES).await;
        }
        let options = ConsumerOptions { timeout: PATIENCE, ..ConsumerOptions::new(BACKLOG) };
        let mut unread = client.consumer(options.clone()).await.expect("a consumer");
        read(&mut unread, 1).await;
        for _ in 0..100 {
            send(&producer, "other", 1, 10).await;
        }
        let all = RECORDS * PARTITIONS as usize;
        let mut beside = client.consumer(options).await.expect("a consumer");
        read(&mut beside, all).await;
        assert!(beside.next().await.is_none());
        // Its patience is with nodes, not with its caller.
        tokio::time::sleep(PATIENCE + Duration::from_secs(1)).await;
        read(&mut unread, all - 1).await;
        assert!(unread.next().await.is_none());
    });
    cluster.finish();
}

/// However many partitions one node has: all are followed, over a few connections, also while other
/// consumers are dropped at any moment of their start.
#[test]
fn a_thousand_partitions_of_one_node_are_followed() {
    let turn = Turn::double("unread-wide");
    let cluster = Cluster::start(&turn, 1);
    wire::run(async {
        let (client, producer) = connect(&cluster).await;
        create(&client, WIDE, WIDE_PARTITIONS).await;
        let options =
            ConsumerOptions { follow: true, from: Start::Latest, ..ConsumerOptions::new(WIDE) };
        let mut consumer = client.consumer(options.clone()).await.expect("a consumer");
        for pause in [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512] {
            let dropped = client.consumer(options.clone()).await.expect("a consumer");
            tokio::time::sleep(Duration::from_millis(pause)).await;
            drop(dropped);
        }
        send(&producer, WIDE, WIDE_PARTITIONS, 10).await;
        read(&mut consumer, WIDE_PARTITIONS as usize).await;
        let open = Scrape::of(&cluster.nodes[0]).sum("dlog_connections", "listener=\"client\"");
        assert!(open <= CONNECTIONS_MAX, "{open} connections are open");
    });
    cluster.finish();
}
