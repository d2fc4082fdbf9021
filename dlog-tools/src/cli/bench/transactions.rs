//! The transaction benchmark: each producer commits one transaction after the other.

use super::PARTITIONS_DEFAULT;
use super::figures::{Figures, NodeSync};
use super::load::{LATENCY_US_MAX, durability, node_stats, partition_count};
use super::sending::random_value;
use super::temporary_topic::TemporaryTopic;
use crate::cli::progress::Rate;
use crate::cli::similar;
use crate::format::out;
use anyhow::{Context, bail};
use bytes::Bytes;
use dlog_client::{Client, Error, ProducerOptions, Record, TimestampMs, TransactionOptions, TransactionalProducer};
use hdrhistogram::Histogram;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The wait after a failed transaction, so that an error that comes at once doesn't spin.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct TransactionLoad {
    /// An existing topic, or `None` for a temporary one.
    pub topic: Option<String>,
    /// How many partitions the records of a transaction go to, in turn.
    pub partitions: Option<u32>,
    pub producers: u32,
    /// Records in each transaction.
    pub records: u32,
    pub record_bytes: usize,
    /// How long transactions run before they count.
    pub warm_up: Duration,
    pub duration: Duration,
    pub options: ProducerOptions,
}

/// What all producers send, and what they have measured.
struct Work {
    topic: String,
    partitions: u32,
    records: u32,
    value: Bytes,
    /// Committed records, for the progress line.
    committed: Arc<AtomicU64>,
    measured: Mutex<Measured>,
}

struct Measured {
    /// From begin to commit, in microseconds.
    latencies: Histogram<u64>,
    errors: u64,
    last_error: Option<Error>,
}

impl TransactionLoad {
    /// Runs the benchmark. A temporary topic is deleted afterwards, even after an error.
    ///
    /// # Errors
    /// If the benchmark can't run. Transactions that fail after the first are only counted.
    pub async fn run(&self, client: &Client, stop: &CancellationToken) -> anyhow::Result<Figures> {
        if let Some(topic) = &self.topic {
            return self.run_on(client, topic, stop).await;
        }
        let own = TemporaryTopic::create(client, self.partitions.unwrap_or(PARTITIONS_DEFAULT)).await?;
        let result = self.run_on(client, &own.name, stop).await;
        own.delete().await;
        result
    }

    async fn run_on(&self, client: &Client, topic: &str, stop: &CancellationToken) -> anyhow::Result<Figures> {
        let admin = client.admin();
        let described = similar::explain(&admin, topic, admin.describe_topic(topic).await).await;
        let described = described.with_context(|| format!("can't use topic {topic}"))?;
        let latencies = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?;
        let work = Arc::new(Work {
            topic: topic.to_owned(),
            partitions: partition_count(&described, self.partitions)?,
            records: self.records,
            value: random_value(self.record_bytes),
            committed: Arc::default(),
            measured: Mutex::new(Measured { latencies, errors: 0, last_error: None }),
        });
        let producers = tokio::select! {
            producers = self.start_producers(client, &work) => producers?,
            () = stop.cancelled() => bail!("interrupted before the measurement began"),
        };
        let begins = Instant::now() + self.warm_up;
        let (ends, progress) = (begins + self.duration, Rate::show(Arc::clone(&work.committed)));
        let run = |producer| Arc::clone(&work).repeat(producer, begins..ends, stop.clone());
        let running = JoinSet::from_iter(producers.into_iter().map(run));
        stop.run_until_cancelled(tokio::time::sleep_until(begins.into())).await;
        let before = node_stats(&admin).await;
        running.join_all().await;
        let took = Instant::now().saturating_duration_since(begins);
        drop(progress);
        let after = node_stats(&admin).await;
        let measured = work.measured.lock().expect("no holder panics");
        if let Some(error) = &measured.last_error {
            out::note(format!("{} transactions failed, the last with: {error}", measured.errors));
        }
        let (transactions, records) = (measured.latencies.len(), measured.latencies.len() * u64::from(self.records));
        Ok(Figures {
            transactions: Some(transactions),
            records,
            bytes: records * self.record_bytes as u64,
            errors: measured.errors,
            took,
            what: "begin to commit",
            latencies: measured.latencies.clone(),
            durability: durability(self.options.acks, &described),
            nodes: NodeSync::all(&before, &after),
        })
    }

    /// Each producer commits once, so that connections and elections aren't measured.
    async fn start_producers(&self, client: &Client, work: &Work) -> anyhow::Result<Vec<TransactionalProducer>> {
        let mut options = TransactionOptions::default();
        options.producer = ProducerOptions { linger: options.producer.linger, ..self.options.clone() };
        let mut producers = Vec::new();
        for _ in 0..self.producers {
            let producer = client.unnamed_transactional_producer(options.clone()).await;
            let mut producer = producer.context("can't create a transactional producer")?;
            work.commit_one(&mut producer, &mut 0).await.context("can't commit a transaction")?;
            producers.push(producer);
        }
        Ok(producers)
    }
}

impl Work {
    /// Measures the transactions that end in `span`, and the last one.
    async fn repeat(
        self: Arc<Work>,
        mut producer: TransactionalProducer,
        span: std::ops::Range<Instant>,
        stop: CancellationToken,
    ) {
        let mut partition = 0;
        while Instant::now() < span.end && !stop.is_cancelled() {
            let began = Instant::now();
            let result = self.commit_one(&mut producer, &mut partition).await;
            let has_failed = result.is_err();
            if Instant::now() >= span.start {
                self.note(result, began.elapsed());
            }
            if has_failed {
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }

    async fn commit_one(&self, producer: &mut TransactionalProducer, partition: &mut u32) -> Result<(), Error> {
        let mut transaction = producer.begin();
        for _ in 0..self.records {
            let record = Record::new(TimestampMs::NONE, self.value.clone());
            transaction.send(&self.topic, Some(*partition), record).await?;
            *partition = (*partition + 1) % self.partitions;
        }
        transaction.commit().await?;
        self.committed.fetch_add(self.records.into(), Ordering::Relaxed);
        Ok(())
    }

    fn note(&self, result: Result<(), Error>, took: Duration) {
        let mut measured = self.measured.lock().expect("no holder panics");
        match result {
            Ok(()) => measured.latencies.saturating_record(took.as_micros().try_into().unwrap_or(u64::MAX)),
            Err(error) => (measured.errors, measured.last_error) = (measured.errors + 1, Some(error)),
        }
    }
}
