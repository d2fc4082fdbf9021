//! Requesting compaction passes.

use super::leader::each_partition;
use super::{Admin, topic_name};
use crate::client::Client;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::PartitionIndex;
use dlog_protocol::{TopicRef, services, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl Admin {
    /// Asks the leaders of these partitions, or of all if `partitions` is empty, to compact them up
    /// to their high watermarks, as far as `min.compaction.lag.ms` allows. Returns each leader's
    /// answer without waiting for its pass. [`Admin::describe_topic`] shows the pass as `running`
    /// until it has ended. If it shows another term than the answer, the request may have been
    /// lost. Safe to repeat.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`; `invalid_argument` if the topic's `cleanup.policy`
    /// doesn't compact; `timeout`.
    pub async fn compact(
        &self,
        name: &str,
        partitions: &[u32],
        dry_run: bool,
    ) -> Result<BTreeMap<u32, v1::CompactPartitionResponse>, Error> {
        let deadline = self.client.deadline();
        let topic =
            self.client.refresh(&topic_name(name)?, false, Instant::now(), deadline).await?;
        let mut partitions = partitions.to_vec();
        if partitions.is_empty() {
            partitions.extend(0..topic.partitions.len() as u32);
        }
        each_partition(&topic, partitions, |partition| {
            let client = self.client.clone();
            let topic = Arc::clone(&topic);
            async move { client.compact(&topic, partition, dry_run, deadline).await }
        })
        .await
    }
}

impl Client {
    async fn compact(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        dry_run: bool,
        deadline: Deadline,
    ) -> Result<v1::CompactPartitionResponse, Error> {
        let selector = Some((&TopicRef::Id(topic.id)).into());
        let request =
            v1::CompactPartitionRequest { topic: selector, partition: partition.0, dry_run };
        let call = |connection: Connection, within: Duration| {
            let request = self.timed_request(request.clone(), within);
            async move { services::admin_client(connection.channel).compact_partition(request).await }
        };

        self.ask_leader(topic, partition, "compacting", deadline, call).await
    }
}
