//! [`Load`]: more records than a test could keep. Each value follows from its place in the topic.

use bytes::Bytes;
use dlog_client::{
    Client, ClientOptions, ConsumerOptions, Producer, ProducerOptions, Record, TimestampMs,
};
use dlog_cluster_tests::{Cluster, Random, wait};
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Values are slices of so many random bytes. A prime, so that neighbours never agree.
const POOL_BYTES: u64 = 1_000_003;

/// A topic, and the count of the records that were written to its partitions in turn.
#[derive(Clone)]
pub struct Load {
    pub topic: &'static str,
    servers: Vec<String>,
    partitions: u64,
    record_bytes: u64,
    records: u64,
    pool: Bytes,
}

impl Load {
    /// Creates the topic, with a replica on each node.
    pub fn create(
        cluster: &Cluster,
        topic: &'static str,
        partitions: u32,
        record_bytes: u64,
    ) -> Load {
        cluster.create_topic(topic, partitions, &["--replicas", &cluster.nodes.len().to_string()]);
        let servers = cluster.servers().split(',').map(str::to_owned).collect();
        let pool = Random::of_seed(1).bytes((POOL_BYTES + record_bytes) as usize).into();
        Load { topic, servers, partitions: partitions.into(), record_bytes, records: 0, pool }
    }

    pub fn bytes(&self) -> u64 {
        self.records * self.record_bytes
    }

    /// Writes at full speed until the topic has so many bytes.
    pub fn fill(&mut self, bytes: u64) {
        run(self.write(u64::MAX, move |load| load.bytes() < bytes));
    }

    /// Writes so many bytes a second while `work` runs. Returns how long each ack took.
    pub fn write_during(&mut self, rate: u64, work: impl FnOnce()) -> Vec<Duration> {
        std::thread::scope(|scope| {
            // It closes when the work ends, also by a panic.
            let (working, ended) = mpsc::channel::<()>();
            let writer = scope.spawn(move || {
                run(self.write(rate, |_| ended.try_recv() == Err(TryRecvError::Empty)))
            });
            work();
            drop(working);
            writer.join().expect("every record is acked")
        })
    }

    /// Compares every record of a node, with a client for each partition and all at once.
    pub fn check(&self, node: &str) {
        self.check_at(u64::MAX, node);
    }

    /// As [`Load::check`], but each client reads at most so many bytes a second.
    pub fn check_at(&self, rate: u64, node: &str) {
        let readers = (0..self.partitions)
            .map(|partition| self.clone().read(rate, node.to_owned(), partition));
        run(async { JoinSet::from_iter(readers).join_all().await });
    }

    fn value(&self, number: u64) -> Bytes {
        let start = number * self.record_bytes % POOL_BYTES;
        self.pool.slice(start as usize..(start + self.record_bytes) as usize)
    }

    async fn connect(&self) -> Client {
        Client::connect(ClientOptions::new(self.servers.clone()).with_timeout(wait::LONG))
            .await
            .expect("connected")
    }

    async fn write(&mut self, rate: u64, goes_on: impl Fn(&Load) -> bool) -> Vec<Duration> {
        let options = ProducerOptions { timeout: wait::LONG, ..ProducerOptions::default() };
        let producer: Producer = self.connect().await.producer(options).expect("a producer");
        let (began, bytes_before, mut acks) = (Instant::now(), self.bytes(), JoinSet::new());
        while goes_on(self) {
            keep_pace(began, self.bytes() - bytes_before, rate).await;
            let (partition, sent) = ((self.records % self.partitions) as u32, Instant::now());
            let record = Record::new(TimestampMs(1), self.value(self.records));
            let delivery = producer.send(self.topic, Some(partition), record).await.expect("room");
            acks.spawn(async move { delivery.await.map(|_| sent.elapsed()).expect("acked") });
            self.records += 1;
        }
        acks.join_all().await
    }

    async fn read(self, rate: u64, node: String, partition: u64) {
        let (partitions, timeout) = (vec![partition as u32], wait::LONG);
        let options = ConsumerOptions {
            partitions,
            node: Some(node),
            timeout,
            ..ConsumerOptions::new(self.topic)
        };
        let mut consumer = self.connect().await.consumer(options).await.expect("a consumer");
        let began = Instant::now();
        for (offset, number) in
            (0..).zip((partition..self.records).step_by(self.partitions as usize))
        {
            keep_pace(began, offset * self.record_bytes, rate).await;
            let found = consumer
                .next()
                .await
                .unwrap_or_else(|| panic!("{partition} ends at offset {offset}"));
            let found =
                found.unwrap_or_else(|error| panic!("{partition} at offset {offset}: {error}"));
            let is_right =
                found.offset.0 == offset && found.record.value == Some(self.value(number));
            assert!(is_right, "{partition} has another record at offset {offset}");
        }
    }
}

/// Waits until so many bytes are due at this rate.
async fn keep_pace(began: Instant, bytes: u64, rate: u64) {
    let due = began + Duration::from_secs_f64(bytes as f64 / rate as f64);
    if due > Instant::now() {
        tokio::time::sleep_until(due.into()).await;
    }
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(future)
}
