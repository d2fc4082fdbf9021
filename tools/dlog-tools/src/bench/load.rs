//! The write benchmark: sends records to a topic, and collects the results and each node's sync
//! times.

use super::PARTITIONS_DEFAULT;
use super::figures::{Figures, NodeStats, NodeSync};
use super::sending::{self, Order, Pace, Sender, Span, Spread};
use super::temporary_topic::TemporaryTopic;
use anyhow::{Context, bail};
use dlog_client::v1::TopicDescription;
use dlog_client::{Acks, Admin, Client, ProducerOptions};
use dlog_format::cli::similar;
use dlog_format::out;
use dlog_format::progress::Rate;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The longest latency that is measured, in microseconds: the longest timeout.
pub(super) const LATENCY_US_MAX: u64 = 600_000_000;
/// The most bytes that a record takes in a batch in addition to its value.
const RECORD_EXTRA_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub struct Load {
    /// An existing topic, or `None` for a temporary one.
    pub topic: Option<String>,
    /// How many partitions to write to.
    pub partitions: Option<u32>,
    /// Bytes of each value.
    pub record_bytes: usize,
    /// How long records are sent before they count: connections, caches and journal files are made
    /// in that time.
    pub warm_up: Duration,
    /// How long the measurement runs.
    pub duration: Duration,
    /// Producers, each with streams and batches of its own, to which the records go in turn.
    pub producers: u32,
    /// Bytes of one batch at most.
    pub batch_bytes: usize,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// Which partition a record goes to.
    pub spread: Spread,
    /// Records in flight.
    pub window: u32,
    /// Records that a producer gets in one call.
    pub together: u32,
    /// When records are sent.
    pub pace: Pace,
    /// When a record is acked.
    pub acks: Acks,
    /// The timeout of each record.
    pub timeout: Duration,
}

impl Load {
    /// Runs the benchmark. A temporary topic is deleted afterwards, even after an error.
    ///
    /// # Errors
    /// If the benchmark can't run. Records that fail are only counted.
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
        let partitions = partition_count(&described, self.partitions)?;
        let options = ProducerOptions {
            acks: self.acks,
            timeout: self.timeout,
            batch_bytes: self.batch_bytes,
            linger: self.linger,
            ..ProducerOptions::default()
        };
        let producers = (0..self.producers).map(|_| client.producer(options.clone()));
        let producers = producers.collect::<Result<Vec<_>, _>>().context("can't produce")?;
        let order = self.order(partitions);
        let sender = Arc::new(Sender::new(producers, topic, order, self.record_bytes));
        tokio::select! {
            warm = sender.touch_each() => warm?,
            () = stop.cancelled() => bail!("interrupted before the measurement began"),
        }
        let begins = Instant::now() + self.warm_up;
        let span = Span { begins, ends: begins + self.duration };
        let progress = Rate::show(Arc::clone(&sender.acked));
        let sending =
            sending::run(Arc::clone(&sender), self.pace, span, (self.window, self.timeout), stop);
        let before = async {
            tokio::select! {
                () = tokio::time::sleep_until(begins.into()) => {}
                () = stop.cancelled() => {}
            }
            node_stats(&admin).await
        };
        let (measured, before) = tokio::join!(sending, before);
        let took = Instant::now().saturating_duration_since(begins);
        drop(progress);
        let measured = measured?;
        let after = node_stats(&admin).await;
        if let Some(error) = &measured.last_error {
            out::note(format!("{} records failed, the last with: {error}", measured.errors));
        }
        let records = measured.latencies.len();
        Ok(Figures {
            transactions: None,
            records,
            bytes: records * self.record_bytes as u64,
            errors: measured.errors,
            took,
            what: "ack after",
            latencies: measured.latencies,
            durability: durability(self.acks, &described),
            nodes: NodeSync::all(&before, &after),
        })
    }

    fn order(&self, partitions: u32) -> Order {
        let together = u64::from(self.together.min(self.window));
        // One batch's worth in whole calls: a record more would go in a batch of its own.
        let fit = (self.batch_bytes / (self.record_bytes + RECORD_EXTRA_BYTES)) as u64;
        let stay = match self.spread {
            Spread::Batch => (fit / together).max(1) * together,
            Spread::Record => 1,
        };
        Order { producers: self.producers.into(), partitions: partitions.into(), stay, together }
    }
}

/// The number of partitions to write to: those that are `wanted`, or all.
pub(super) fn partition_count(
    topic: &TopicDescription,
    wanted: Option<u32>,
) -> anyhow::Result<u32> {
    let there = topic.partitions.len() as u32;
    match wanted {
        Some(wanted) if wanted > there => {
            bail!("topic {} has {there} partitions, but --partitions asks for {wanted}", topic.name)
        }
        wanted => Ok(wanted.unwrap_or(there)),
    }
}

pub(super) async fn node_stats(admin: &Admin) -> NodeStats {
    let mut stats = NodeStats::new();
    for status in admin.nodes().await.unwrap_or_default() {
        let name = status.node.unwrap_or_default().name;
        // One that is down would only cost its timeout.
        let answer = if status.alive {
            admin.node_stats(&name, Default::default()).await.ok()
        } else {
            None
        };
        stats.insert(name, answer);
    }
    stats
}

/// Describes the guarantee that an acknowledgement gives.
pub(super) fn durability(acks: Acks, topic: &TopicDescription) -> String {
    let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    match acks {
        Acks::Quorum => format!(
            "quorum: fdatasync on {} of {replicas} replicas before each ack",
            replicas / 2 + 1
        ),
        Acks::Leader => {
            format!("leader: fdatasync on the leader alone before each ack, of {replicas} replicas")
        }
        Acks::All => format!(
            "all: fdatasync on every replica in sync before each ack, of {replicas} replicas"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::PartitionDescription;

    fn topic(replicas: usize) -> TopicDescription {
        let partition =
            PartitionDescription { replicas: vec!["n".into(); replicas], ..Default::default() };
        TopicDescription { name: "t".into(), partitions: vec![partition], ..Default::default() }
    }

    #[test]
    fn an_ack_says_what_it_means() {
        assert!(durability(Acks::Quorum, &topic(3)).contains("2 of 3"));
        assert!(durability(Acks::Quorum, &topic(1)).contains("1 of 1"));
        assert!(durability(Acks::Leader, &topic(3)).contains("leader alone"));
    }
}
