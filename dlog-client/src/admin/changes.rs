//! Changes to a topic's settings, partitions and replicas, its deletion, and the transfer of a
//! partition's leadership. Each request has a unique id, so the cluster applies it once, however
//! often the client sends it.

use super::{Admin, tiering, topic_name};
use crate::backoff::random_seed;
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{PartitionIndex, TopicId};
use dlog_protocol::{TopicRef, message, services, v1};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

impl Admin {
    /// Deletes the topic that has this name at the time of the call. A topic that is created with
    /// the same name meanwhile is not deleted.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn delete_topic(
        &self,
        name: &str,
        dry_run: bool,
    ) -> Result<v1::DeleteTopicResponse, Error> {
        let topic = Some(selector(self.topic_now(name).await?));
        let request = v1::DeleteTopicRequest { topic, dry_run, request_id: Some(request_id()) };
        let answer =
            ask!(self, "deleting the topic", Retry::Always, admin_client.delete_topic(request));
        self.client.view().forget_topic(&topic_name(name)?);
        answer
    }

    /// Changes settings of a topic. Settings that `config` doesn't name stay as they are. An empty
    /// value, or `default`, restores the default. Returns the value of every setting after the
    /// change.
    ///
    /// # Errors
    /// `unknown_topic`, `invalid_argument` for a setting that is unknown or out of its range;
    /// `unsafe_refused` for the first tiered topic if [`Admin::check_tier`] fails; `timeout`.
    pub async fn alter_topic(
        &self,
        name: &str,
        config: BTreeMap<String, String>,
        dry_run: bool,
    ) -> Result<BTreeMap<String, String>, Error> {
        let topic = selector(self.topic_now(name).await?);
        let request_id = Some(request_id());
        let retry = tiering::retry_for(&config);
        let request = v1::AlterTopicRequest { topic: Some(topic), config, dry_run, request_id };
        let answer = ask!(self, "altering the topic", retry, admin_client.alter_topic(request))?;
        Ok(answer.config.into_iter().collect())
    }

    /// Adds partitions to a topic until it has `partitions`. Records stay in their partitions, so
    /// later records of a key may go to another partition than earlier ones. Running producers
    /// begin to use the new partitions within about ten seconds, and consumers that follow all
    /// partitions begin to read them.
    ///
    /// # Errors
    /// `unknown_topic`; `invalid_argument` if the topic already has more partitions; `timeout`.
    pub async fn add_partitions(
        &self,
        name: &str,
        partitions: u32,
        dry_run: bool,
    ) -> Result<v1::AddPartitionsResponse, Error> {
        let topic = Some(selector(self.topic_now(name).await?));
        let request =
            v1::AddPartitionsRequest { topic, partitions, dry_run, request_id: Some(request_id()) };
        let answer =
            ask!(self, "adding partitions", Retry::Always, admin_client.add_partitions(request));
        self.client.view().forget_topic(&topic_name(name)?);
        answer
    }

    /// Changes the number of replicas of each partition of a topic, which stays in use. Returns the
    /// plan when the number is stored; [`Admin::list_partitions`] shows the progress.
    ///
    /// The settings in `config`, usually none, change in the same step, as with
    /// [`Admin::alter_topic`]. That is for `min.insync.replicas`, which must fit the new number.
    ///
    /// # Errors
    /// `unknown_topic`; `invalid_argument` if the cluster has too few nodes or a setting doesn't
    /// fit; `unsafe_refused` if too few nodes answer for more replicas, or if there are to be fewer
    /// while one is damaged; `no_leader`; `timeout`.
    pub async fn change_replicas(
        &self,
        name: &str,
        replicas: u32,
        config: BTreeMap<String, String>,
        dry_run: bool,
    ) -> Result<v1::ChangeReplicasResponse, Error> {
        let topic = Some(selector(self.topic_now(name).await?));
        let retry = tiering::retry_for(&config);
        let request = v1::ChangeReplicasRequest {
            topic,
            replicas,
            config,
            dry_run,
            request_id: Some(request_id()),
        };

        ask!(self, "changing the number of replicas", retry, admin_client.change_replicas(request))
    }

    /// Chooses the preferred leader of a partition. The current leader hands its leadership over.
    /// After a failure, the preferred node gets the leadership back once it is in sync. Returns
    /// when the choice is made, with the name of the current leader. [`Admin::list_partitions`]
    /// shows when the new node leads.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`, `unknown_node`, `invalid_argument` if that node holds
    /// no replica, `unsafe_refused` if its replica is not in sync, `no_leader`; `timeout`.
    pub async fn transfer_leadership(
        &self,
        topic: &str,
        partition: u32,
        to: &str,
        dry_run: bool,
    ) -> Result<v1::TransferLeadershipResponse, Error> {
        let topic = Some(selector(self.topic_now(topic).await?));
        let request_id = Some(request_id());
        let request = v1::TransferLeadershipRequest {
            topic,
            partition,
            to: to.to_owned(),
            dry_run,
            request_id,
        };
        ask!(
            self,
            "handing leadership over",
            Retry::Always,
            admin_client.transfer_leadership(request)
        )
    }

    /// Says for each replica of a partition why it doesn't lead.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`; `timeout` if the partition has no leader.
    pub async fn describe_leader(
        &self,
        topic: &str,
        partition: u32,
    ) -> Result<v1::LeaderDescription, Error> {
        let client = &self.client;
        let deadline = client.deadline();
        let topic = client.refresh(&topic_name(topic)?, false, Instant::now(), deadline).await?;
        let partition = PartitionIndex(partition);
        topic.route(partition)?;
        let request = message!(DescribeLeaderRequest {
            topic: Some(selector(topic.id)),
            partition: partition.0
        });
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move { services::leaders_client(connection.channel).describe(request).await }
        };
        let answer = client.ask_leader(&topic, partition, "describing", deadline, call).await;
        answer.map_err(Error::of_read)
    }

    /// The id of the topic that has this name now, from the cluster and not from the client's
    /// cache.
    pub(super) async fn topic_now(&self, name: &str) -> Result<TopicId, Error> {
        let id = self
            .client
            .refresh(&topic_name(name)?, false, Instant::now(), self.client.deadline())
            .await?
            .id;
        self.check_topic_id(name, id)?;
        Ok(id)
    }

    pub(super) fn check_topic_id(&self, name: &str, id: TopicId) -> Result<(), Error> {
        let Some(meant) = self.only_topic.filter(|meant| *meant != id) else { return Ok(()) };
        let text = format!(
            "topic {name} with id {meant} was deleted, and the new topic of that name was not \
             changed"
        );
        Err(ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Client, text).into())
    }
}

pub(super) fn selector(topic: TopicId) -> v1::TopicSelector {
    (&TopicRef::Id(topic)).into()
}

/// A random request id of 16 bytes, which are never all 0.
pub(crate) fn request_id() -> Bytes {
    let id = fastrand::Rng::with_seed(random_seed()).u128(1..);
    Bytes::copy_from_slice(&id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_differ() {
        let ids: std::collections::BTreeSet<Bytes> = (0..100).map(|_| request_id()).collect();
        assert_eq!(ids.len(), 100);
        assert!(ids.iter().all(|id| id.len() == 16));
    }
}
