//! The transaction benchmark: each producer commits one transaction after the other.

use super::PARTITIONS_DEFAULT;
use super::closed_loop::{ClosedLoop, Worker};
use super::figures::Figures;
use super::load::{durability, partition_count};
use super::sending::random_value;
use super::temporary_topic::TemporaryTopic;
use anyhow::{Context, bail};
use bytes::Bytes;
use dlog_client::{
    Client, ProducerOptions, Record, TimestampMs, TransactionOptions, TransactionalProducer,
};
use dlog_format::cli::similar;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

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

struct Committer {
    producer: TransactionalProducer,
    topic: String,
    /// The partitions of its next records.
    partitions: std::iter::Cycle<std::ops::Range<u32>>,
    records: u32,
    value: Bytes,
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
        let own =
            TemporaryTopic::create(client, self.partitions.unwrap_or(PARTITIONS_DEFAULT)).await?;
        let result = self.run_on(client, &own.name, stop).await;
        own.delete().await;
        result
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
        let committers = tokio::select! {
            committers = self.start_committers(client, topic, partition_count(&described, self.partitions)?) => committers?,
            () = stop.cancelled() => bail!("interrupted before the measurement began"),
        };
        let TransactionLoad { warm_up, duration, records, record_bytes, .. } = *self;
        let what = "begin to commit";
        let durability = durability(self.options.acks, &described);
        let load = ClosedLoop {
            warm_up,
            duration,
            records: records.into(),
            record_bytes,
            what,
            durability,
        };
        let figures = load.run(&admin, committers, stop).await?;
        Ok(Figures { transactions: Some(figures.latencies.len()), ..figures })
    }

    /// Each has committed once, so that a lasting error ends the benchmark at once.
    async fn start_committers(
        &self,
        client: &Client,
        topic: &str,
        partitions: u32,
    ) -> anyhow::Result<Vec<Committer>> {
        let mut options = TransactionOptions::default();
        options.producer =
            ProducerOptions { linger: options.producer.linger, ..self.options.clone() };
        let mut committers = Vec::new();
        let value = random_value(self.record_bytes);
        for _ in 0..self.producers {
            let producer = client.unnamed_transactional_producer(options.clone()).await;
            let producer = producer.context("can't create a transactional producer")?;
            let topic = topic.to_owned();
            let partitions = (0..partitions).cycle();
            let value = value.clone();
            let mut committer =
                Committer { producer, topic, partitions, records: self.records, value };
            committer.operate().await.context("can't commit a transaction")?;
            committers.push(committer);
        }
        Ok(committers)
    }
}

impl Worker for Committer {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let mut transaction = self.producer.begin();
        for _ in 0..self.records {
            transaction
                .send(
                    &self.topic,
                    self.partitions.next(),
                    Record::new(TimestampMs::NONE, self.value.clone()),
                )
                .await?;
        }
        Ok(transaction.commit().await?)
    }
}
