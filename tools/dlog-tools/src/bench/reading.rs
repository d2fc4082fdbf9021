//! The read benchmark: reads a topic from its beginning repeatedly until the time is over, and
//! measures the wait for each record.

use super::PARTITIONS_DEFAULT;
use super::figures::{Figures, NodeSync};
use super::load::{LATENCY_US_MAX, node_stats};
use super::temporary_topic::TemporaryTopic;
use anyhow::{Context, bail};
use bytes::Bytes;
use dlog_client::{Acks, Client, ConsumerOptions, Delivery, ProducerOptions, Record, TimestampMs};
use dlog_format::cli::similar;
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The size of a temporary topic: larger than the tail caches of a small node, but quick to write.
const FILL_BYTES: usize = 128 << 20;

#[derive(Clone, Debug)]
pub struct ReadLoad {
    /// An existing topic, or `None` for a temporary one, which is filled first.
    pub topic: Option<String>,
    /// The number of partitions to create or to read.
    pub partitions: Option<u32>,
    /// The size of each value in a temporary topic.
    pub record_bytes: usize,
    /// How long to read.
    pub duration: Duration,
    /// Records in flight while the temporary topic is filled.
    pub window: u32,
    /// The maximum number of records per second.
    pub rate: Option<f64>,
    /// The node to read from, or `None` for the leaders.
    pub node: Option<String>,
    /// Used while the temporary topic is filled.
    pub acks: Acks,
    /// The timeout of each request.
    pub timeout: Duration,
}

/// What was read so far.
struct Read {
    records: u64,
    bytes: u64,
    waits: Histogram<u64>,
}

impl ReadLoad {
    /// Runs the benchmark. A temporary topic is deleted afterwards, even after an error.
    ///
    /// # Errors
    /// If the benchmark can't run, or the topic is empty.
    pub async fn run(&self, client: &Client, stop: &CancellationToken) -> anyhow::Result<Figures> {
        if let Some(topic) = &self.topic {
            return self.run_on(client, topic, stop).await;
        }
        let own =
            TemporaryTopic::create(client, self.partitions.unwrap_or(PARTITIONS_DEFAULT)).await?;
        let result = async {
            self.fill(client, &own.name, stop).await?;
            self.run_on(client, &own.name, stop).await
        };
        let result = result.await;
        own.delete().await;
        result
    }

    async fn fill(
        &self,
        client: &Client,
        topic: &str,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let options = ProducerOptions {
            acks: self.acks,
            timeout: self.timeout,
            ..ProducerOptions::default()
        };
        let producer = client.producer(options).context("can't produce")?;
        // Random bytes, so that compression can't improve the results.
        let mut random = dlog_format::cli::runtime::random();
        let value: Bytes = std::iter::repeat_with(|| random.u8(..))
            .take(self.record_bytes)
            .collect::<Vec<u8>>()
            .into();
        let partitions = self.partitions.unwrap_or(PARTITIONS_DEFAULT);
        let mut flying: VecDeque<Delivery> = VecDeque::new();
        let cannot = || format!("can't fill topic {topic}");
        for number in 0..(FILL_BYTES / self.record_bytes).max(1) {
            if stop.is_cancelled() {
                bail!("interrupted before the measurement began");
            }
            if flying.len() >= self.window as usize
                && let Some(oldest) = flying.pop_front()
            {
                oldest.await.with_context(cannot)?;
            }
            let partition = Some(number as u32 % partitions);
            let record = Record {
                timestamp: TimestampMs::NONE,
                value: Some(value.clone()),
                ..Record::default()
            };
            flying.push_back(producer.send(topic, partition, record).await.with_context(cannot)?);
        }
        for delivery in flying {
            delivery.await.with_context(cannot)?;
        }
        Ok(())
    }

    async fn run_on(
        &self,
        client: &Client,
        topic: &str,
        stop: &CancellationToken,
    ) -> anyhow::Result<Figures> {
        let admin = client.admin();
        let described = similar::explain(&admin, topic, admin.describe_topic(topic).await).await;
        let described = described.with_context(|| format!("can't use topic {topic}"))?;
        let there = described.partitions.len() as u32;
        let partitions = match self.partitions {
            Some(wanted) if wanted > there => {
                bail!("topic {topic} has {there} partitions, but --partitions asks for {wanted}")
            }
            wanted => wanted.unwrap_or(there),
        };
        let before = node_stats(&admin).await;
        let waits = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?;
        let mut read = Read { records: 0, bytes: 0, waits };
        let began = Instant::now();
        while began.elapsed() < self.duration && !stop.is_cancelled() {
            let options = ConsumerOptions {
                partitions: (0..partitions).collect(),
                timeout: self.timeout,
                node: self.node.clone(),
                ..ConsumerOptions::new(topic)
            };
            let before = read.records;
            self.read_once(client, options, began, &mut read, stop).await?;
            if read.records == before && !stop.is_cancelled() && began.elapsed() < self.duration {
                bail!("topic {topic} holds no records; omit --topic to use a temporary topic");
            }
        }
        let took = began.elapsed();
        let after = node_stats(&admin).await;
        Ok(Figures {
            transactions: None,
            records: read.records,
            bytes: read.bytes,
            errors: 0,
            took,
            what: "wait for a record",
            latencies: read.waits,
            durability:
                "read: what a majority of the replicas has synced, up to the high watermark"
                    .to_owned(),
            nodes: NodeSync::all(&before, &after),
        })
    }

    /// From the beginning to the end, or until the time is over.
    async fn read_once(
        &self,
        client: &Client,
        options: ConsumerOptions,
        began: Instant,
        read: &mut Read,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let mut consumer = client.consumer(options).await.context("can't read")?;
        let ends = tokio::time::Instant::from_std(began + self.duration);
        // The time limit is around the whole loop. Checking it for each record would cost as much
        // as decoding the record.
        let reading = async {
            loop {
                if let Some(rate) = self.rate {
                    let due = began + Duration::from_secs_f64(read.records as f64 / rate);
                    tokio::time::sleep_until(due.into()).await;
                }
                let asked = Instant::now();
                if asked >= ends.into_std() {
                    break;
                }
                let Some(record) = consumer.next().await.transpose().context("can't read")? else {
                    break;
                };
                let waited = u64::try_from(asked.elapsed().as_micros()).unwrap_or(u64::MAX);
                read.waits.saturating_record(waited.max(1));
                read.records += 1;
                let bytes = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len) as u64;
                read.bytes += bytes(&record.record.key) + bytes(&record.record.value);
            }
            Ok(())
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            () = tokio::time::sleep_until(ends) => Ok(()),
            result = reading => result,
        }
    }
}
