//! The calls of a mirror and a restore: appends that keep their offsets, and notes on the copies.

use super::leader::Target;
use super::{Admin, topic_name};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_core::copy::Backlog;
use dlog_core::{Offset, PartitionIndex, TopicId};
use dlog_protocol::{TopicRef, services, v1};
use std::time::Duration;
use tokio::time::Instant;

/// The partition that receives a copy.
#[derive(Clone, Debug)]
pub struct CopyTarget {
    /// The topic's name.
    pub topic: String,
    /// A later topic of that name gets nothing.
    pub topic_id: TopicId,
    /// Numbered from 0.
    pub partition: u32,
    /// The topic's `mirror.source`; empty if it takes records from producers.
    pub source: String,
}

impl Admin {
    /// Appends a backlog. This is for dlog's own commands.
    ///
    /// # Errors
    /// `out_of_order_sequence` if the log ends elsewhere, also if the answer to an attempt was
    /// lost.
    #[doc(hidden)]
    pub async fn copy(&self, target: &CopyTarget, backlog: &mut Backlog) -> Result<(), Error> {
        while let Some((batches, end)) = backlog.next_call() {
            let request =
                v1::CopyRequest { after: backlog.end.0, batches, end: end.0, ..Default::default() };
            backlog.appended(self.call_copy(target, request).await?);
        }
        Ok(())
    }

    /// Returns once the partition's leader knows that the topic has this source.
    ///
    /// # Errors
    /// `unsafe_refused` if it has another one.
    #[doc(hidden)]
    pub async fn confirm_source(&self, target: &CopyTarget) -> Result<(), Error> {
        self.call_copy(target, v1::CopyRequest::default()).await.map(drop)
    }

    /// Adds to the cluster's notes on copies.
    ///
    /// # Errors
    /// `timeout`.
    #[doc(hidden)]
    pub async fn note_copies(&self, notes: Vec<v1::CopyNote>) -> Result<(), Error> {
        ask!(
            self,
            "noting the copies",
            Retry::Always,
            copies_client.note_copies(v1::NoteCopiesRequest { notes })
        )
        .map(drop)
    }

    /// The cluster's notes on copies.
    ///
    /// # Errors
    /// As [`Admin::note_copies`].
    #[doc(hidden)]
    pub async fn describe_copies(&self) -> Result<v1::DescribeCopiesResponse, Error> {
        let request = v1::DescribeCopiesRequest {};
        ask!(self, "describing the copies", Retry::Always, copies_client.describe_copies(request))
            .map_err(Error::of_read)
    }

    /// Commits offsets that a mirror may replace later.
    ///
    /// # Errors
    /// As [`Admin::note_copies`] and [`Admin::set_positions`].
    #[doc(hidden)]
    pub async fn commit_copied(&self, request: v1::CommitPositionsRequest) -> Result<(), Error> {
        ask!(self, "committing positions", Retry::Always, groups_client.commit_copied(request))
            .map(drop)
    }

    /// A group's offsets, each with the one that a mirror has committed last.
    ///
    /// # Errors
    /// As [`Admin::note_copies`] and [`Admin::describe_group`].
    #[doc(hidden)]
    pub async fn describe_copied(&self, group: &str) -> Result<v1::DescribeCopiedResponse, Error> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        ask!(self, "describing the group", Retry::Always, groups_client.describe_copied(request))
            .map_err(Error::of_read)
    }

    async fn call_copy(
        &self,
        target: &CopyTarget,
        request: v1::CopyRequest,
    ) -> Result<Offset, Error> {
        let client = &self.client;
        let deadline = self.client.deadline();
        let name = topic_name(&target.topic)?;
        let partition = PartitionIndex(target.partition);
        let mut topic = client.topic(&name, false, deadline).await?;
        if topic.id != target.topic_id || topic.route(partition).is_err() {
            topic = client.refresh(&name, false, Instant::now(), deadline).await?;
        }
        let selector = Some((&TopicRef::Id(target.topic_id)).into());
        let source = target.source.clone();
        let request =
            v1::CopyRequest { topic: selector, partition: partition.0, source, ..request };
        let call = |connection: Connection, within, _| {
            let request = client.timed_request(request.clone(), within);
            async move { services::copies_client(connection.channel).copy(request).await }
        };
        Ok(Offset(
            client
                .ask_partition(&topic, (partition, Target::Bulk), "copying to", deadline, call)
                .await?
                .end,
        ))
    }
}
