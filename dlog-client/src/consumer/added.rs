//! [`Added`]: finds the partitions that are added to a topic while a consumer follows all of its
//! partitions.

use super::range::{self, Range, Wanted};
use super::reader::{Chunk, NewPartitions, Reader};
use super::{ConsumerOptions, chosen};
use crate::client::{Client, TOPIC_AGE};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use dlog_core::PartitionIndex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The task that looks for new partitions of one consumer's topic.
pub(super) struct Added {
    pub(super) client: Client,
    /// The topic's metadata as of the last search. Each of its partitions has a reader.
    pub(super) topic: Arc<Topic>,
    pub(super) node: Option<NodeInfo>,
    pub(super) options: Arc<ConsumerOptions>,
    pub(super) ahead: Arc<Semaphore>,
}

impl Added {
    /// Looks for new partitions at intervals of [`TOPIC_AGE`], and starts a reader for each. Ends
    /// when the consumer is gone, or after an error that a retry can't help.
    pub(super) async fn run(mut self, chunks: mpsc::WeakSender<Result<Chunk, Error>>) {
        let mut readers = JoinSet::new();
        // A consumer starts this task again when it seeks, which must not put the search off.
        let mut due = self.topic.asked_at + TOPIC_AGE;
        loop {
            tokio::time::sleep_until(due).await;
            let Some(chunks) = chunks.upgrade() else { return };
            let mut warnings = Vec::new();
            let found = self.look(&mut warnings).await;
            due = Instant::now() + TOPIC_AGE;
            for warning in warnings {
                let told = Chunk { warning: Some(warning), ..Chunk::default() };
                chunks.send(Ok(told)).await.unwrap_or(());
            }
            match found {
                Ok(found) => {
                    for (partition, range) in &found {
                        let begins = Chunk {
                            moved: Some((partition.0, range.position.next)),
                            ..Chunk::default()
                        };
                        chunks.send(Ok(begins)).await.unwrap_or(());
                    }
                    let added =
                        Some(NewPartitions { topic: self.topic.clone(), ranges: found.clone() });
                    chunks.send(Ok(Chunk { added, ..Chunk::default() })).await.unwrap_or(());
                    for (partition, range) in found {
                        let client = self.client.clone();
                        let topic = self.topic.clone();
                        let options = self.options.clone();
                        let reader = Reader::new(
                            client,
                            topic,
                            partition,
                            range,
                            self.node.clone(),
                            options,
                        );
                        readers.spawn(reader.run(self.ahead.clone(), chunks.clone()));
                    }
                }
                Err(error) if error.is_retryable() => {}
                Err(error) => {
                    // If the consumer is gone, no caller needs the error.
                    chunks.send(Err(error.of_read())).await.unwrap_or(());
                    return;
                }
            }
        }
    }

    /// The partitions that were added since the last search, with the range to read of each.
    async fn look(
        &mut self,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<(PartitionIndex, Range)>, Error> {
        let deadline = Deadline::after(self.options.timeout);
        let topic = self.client.refresh(&self.topic.name, false, Instant::now(), deadline).await?;
        let known = self.topic.partitions.len() as u32;
        let new: Vec<_> = (known..topic.partitions.len() as u32).map(PartitionIndex).collect();
        if topic.id != self.topic.id || new.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(node) = &self.node {
            chosen(&self.client, &node.name, &topic, &new, deadline).await?;
        }
        let from = self.options.from.in_added_partition();
        let options = ConsumerOptions { from, ..ConsumerOptions::clone(&self.options) };
        let wanted =
            Wanted { partitions: &new, starts: &BTreeMap::new(), ends: None, options: &options };
        let ranges =
            range::find(&self.client, &topic, wanted, self.node.as_ref(), deadline, warnings)
                .await?;
        self.topic = topic;
        Ok(new.into_iter().zip(ranges).collect())
    }
}
