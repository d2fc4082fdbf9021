//! Deleting the oldest records of partitions.

use super::leader::each_partition;
use super::{Admin, topic_name};
use crate::client::Client;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::{Offset, PartitionIndex};
use dlog_protocol::{TopicRef, services, status, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Response;

impl Admin {
    /// Permanently deletes the records below the given offset in each of these partitions. Returns
    /// each partition's new log start, which is greater than the given offset if the log already
    /// began later. Disk space is freed only in whole segments.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`; `offset_out_of_range` for an offset above the high
    /// watermark, or behind the start of an open transaction; `timeout`. Partitions that were
    /// trimmed before the error stay trimmed. Safe to repeat.
    pub async fn trim(
        &self,
        name: &str,
        to: &BTreeMap<u32, Offset>,
    ) -> Result<BTreeMap<u32, Offset>, Error> {
        self.trim_partitions(name, to, false).await
    }

    /// As [`Admin::trim`], for a copy. Where it has no record below the offset, the original has
    /// deleted them, so a reader before the offset gets an error.
    ///
    /// # Errors
    /// Those of [`Admin::trim`].
    pub async fn trim_lost(&self, name: &str, to: &BTreeMap<u32, Offset>) -> Result<(), Error> {
        self.trim_partitions(name, to, true).await.map(drop)
    }

    async fn trim_partitions(
        &self,
        name: &str,
        to: &BTreeMap<u32, Offset>,
        is_loss: bool,
    ) -> Result<BTreeMap<u32, Offset>, Error> {
        let deadline = self.client.deadline();
        let topic =
            self.client.refresh(&topic_name(name)?, false, Instant::now(), deadline).await?;
        self.check_topic_id(name, topic.id)?;
        each_partition(&topic, to.keys().copied().collect(), |partition| {
            let client = self.client.clone();
            let topic = Arc::clone(&topic);
            let to = to[&partition.0];
            async move { client.trim(&topic, partition, to, is_loss, deadline).await }
        })
        .await
    }

    /// How many records this change of settings would delete within a minute. Changes nothing.
    ///
    /// # Errors
    /// `unknown_topic`, `invalid_argument`; `timeout` if a partition has no leader.
    pub async fn deletion_by(
        &self,
        name: &str,
        config: &BTreeMap<String, String>,
    ) -> Result<v1::Deletion, Error> {
        let deadline = self.client.deadline();
        let topic =
            self.client.refresh(&topic_name(name)?, false, Instant::now(), deadline).await?;
        let each =
            each_partition(&topic, (0..topic.partitions.len() as u32).collect(), |partition| {
                let client = self.client.clone();
                let topic = Arc::clone(&topic);
                let selector = (&TopicRef::Id(topic.id)).into();
                let request = v1::DescribeDeletionRequest {
                    topic: Some(selector),
                    partition: partition.0,
                    config: config.clone(),
                };
                async move {
                    let call = |connection: Connection, within: Duration| {
                        let request = client.timed_request(request.clone(), within);
                        async move {
                            services::replicas_client(connection.channel)
                                .describe_deletion(request)
                                .await
                        }
                    };
                    client
                        .ask_leader(&topic, partition, "counting the records of", deadline, call)
                        .await
                }
            });
        let each = each.await.map_err(Error::of_read)?;
        let records = each.values().map(|it| it.records).sum();
        let is_upper_bound = each.values().any(|it| it.is_upper_bound);
        Ok(v1::Deletion { records, is_upper_bound })
    }

    /// How many records a trim to this offset would delete; `None` if the leader's version can't
    /// count them. This is for dlog's own commands.
    #[doc(hidden)]
    pub async fn records_below(
        &self,
        name: &str,
        partition: u32,
        offset: Offset,
    ) -> Result<Option<u64>, Error> {
        let client = &self.client;
        let deadline = self.client.deadline();
        let topic = client.topic(&topic_name(name)?, false, deadline).await?;
        let request = v1::ListOffsetsRequest {
            topic: Some((&TopicRef::Id(topic.id)).into()),
            partitions: vec![partition],
            count_below: Some(offset.0),
            ..v1::ListOffsetsRequest::default()
        };
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move {
                let answer = services::log_client(connection.channel).list_offsets(request).await?;
                let offsets = answer.into_inner().partitions.pop().unwrap_or_default();
                match offsets.error {
                    Some(error) => Err(status::to_status(&status::from_message(error))),
                    None => Ok(Response::new(offsets.records_below)),
                }
            }
        };
        let counted = client.ask_leader(
            &topic,
            PartitionIndex(partition),
            "counting the records of",
            deadline,
            call,
        );
        counted.await.map_err(Error::of_read)
    }
}

impl Client {
    /// Asks the leader of a partition to delete the records below `to`. Returns the new log start.
    async fn trim(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        to: Offset,
        is_loss: bool,
        deadline: Deadline,
    ) -> Result<Offset, Error> {
        let selector = Some((&TopicRef::Id(topic.id)).into());
        let request = v1::TrimPartitionRequest {
            topic: selector,
            partition: partition.0,
            to: Some(to.0),
            is_loss,
        };
        let call = |connection: Connection, within: Duration| {
            let request = self.timed_request(request.clone(), within);
            async move { services::admin_client(connection.channel).trim_partition(request).await }
        };
        Ok(Offset(self.ask_leader(topic, partition, "trimming", deadline, call).await?.log_start))
    }
}
