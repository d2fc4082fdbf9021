//! [`Admin`]: operations on topics, groups, partitions and nodes, and the cluster's health.

use crate::backoff::{backoff, random_seed};
use crate::client::{Client, LONGEST_CALL, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::offsets::OffsetsQuery;
use dlog_core::{ErrorCode, PartitionIndex, ProducerId, TopicId, TopicName};
use dlog_protocol::{TopicRef, services, v1};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Manages topics, partitions, consumer groups and nodes, and reports the state of the cluster. Get
/// one from [`Client::admin`]. Each call is limited by
/// [`ClientOptions::timeout`](crate::ClientOptions::timeout), including retries. A method with a
/// `dry_run` argument only validates the change if that is true.
#[derive(Clone, Debug)]
pub struct Admin {
    pub(crate) client: Client,
    max_age_ms: u32,
    only_topic: Option<dlog_core::TopicId>,
}

/// The argument of [`Admin::create_topic`]. Only the name is required; take the other fields from
/// [`NewTopic::default`].
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// Up to 249 characters: ASCII letters, digits, `.`, `_` and `-`.
    pub name: String,
    /// The number of partitions; 0 means the cluster's default, or else one.
    pub partitions: u32,
    /// The number of replicas of each partition; 0 means the cluster's default, or else three, or
    /// the number of nodes if there are fewer.
    pub replicas: u32,
    /// Topic settings that differ from the defaults, such as `retention.bytes` with the value
    /// `2GiB`.
    pub config: BTreeMap<String, String>,
    /// Succeed if a topic of this name already exists, and leave that topic unchanged.
    pub if_not_exists: bool,
    /// Only validate the request and return the planned placement, without creating the topic.
    pub dry_run: bool,
}

/// Makes the body of a method that sends one unary request to any node.
macro_rules! ask {
    ($admin:expr, $what:expr, $retry:expr, $service:ident.$method:ident($message:expr)) => {{
        let client = &$admin.client;
        let message = $message;
        client
            .any_node(
                0,
                $what,
                client.deadline(),
                $retry,
                |connection: Connection, within: Duration| {
                    let request: ::tonic::Request<_> =
                        client.timed_request(message.clone(), within);
                    async move { services::$service(connection.channel).$method(request).await }
                },
            )
            .await
    }};
}

pub(crate) mod batches;
pub(crate) mod changes;
mod compacting;
pub(crate) mod copying;
mod defaults;
mod groups;
pub(crate) mod leader;
mod partitions;
mod placing;
pub(crate) mod queue_description;
pub(crate) mod queues;
mod tiering;
mod transactions;
mod trimming;
mod unfinished_jobs;

impl Admin {
    pub(crate) fn new(client: Client) -> Admin {
        Admin { client, max_age_ms: 0, only_topic: None }
    }

    /// Makes a deletion, a trim and a change of settings fail with `unknown_topic` unless the topic
    /// has this id. So a change that somebody has confirmed can't hit a newer topic of the same
    /// name.
    #[must_use]
    pub fn only_topic(self, id: dlog_core::TopicId) -> Admin {
        Admin { only_topic: Some(id), ..self }
    }

    /// Allows health, status and the lists of nodes, topics and partitions to come from a node's
    /// cache if that is at most `age` old, which makes frequent polling cheap. With the default of
    /// zero, each call collects the current state from every node.
    #[must_use]
    pub fn with_max_age(self, age: Duration) -> Admin {
        Admin { max_age_ms: u32::try_from(age.as_millis()).unwrap_or(u32::MAX), ..self }
    }

    /// Creates a topic. The cluster applies the request once, however often the client repeats it.
    ///
    /// # Errors
    /// `topic_exists`, `invalid_topic_name`, `invalid_argument`; `unsafe_refused` for the first
    /// tiered topic if [`Admin::check_tier`] fails; `timeout`, with outcome unknown if no node said
    /// whether the topic was created.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<v1::CreateTopicResponse, Error> {
        let retry = tiering::retry_for(&topic.config);
        let request = v1::CreateTopicRequest {
            name: topic.name,
            partitions: topic.partitions,
            replicas: topic.replicas,
            config: topic.config,
            if_not_exists: topic.if_not_exists,
            dry_run: topic.dry_run,
            request_id: Some(changes::request_id()),
        };
        ask!(self, "making the topic", retry, admin_client.create_topic(request))
    }

    /// The topics that `request` selects. The default selects all, sorted by name.
    ///
    /// # Errors
    /// `timeout`.
    pub async fn list_topics(
        &self,
        mut request: v1::ListTopicsRequest,
    ) -> Result<v1::ListTopicsResponse, Error> {
        request.max_age_ms = request.max_age_ms.max(self.max_age_ms);
        ask!(self, "listing the topics", Retry::Always, admin_client.list_topics(request))
            .map_err(Error::of_read)
    }

    /// One topic with the state of its partitions.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn describe_topic(&self, name: &str) -> Result<v1::TopicDescription, Error> {
        let name = topic_name(name)?;
        let request =
            v1::DescribeTopicRequest { topic: Some((&TopicRef::Name(name.clone())).into()) };
        let read = || async {
            ask!(
                self,
                "describing the topic",
                Retry::Always,
                admin_client.describe_topic(request.clone())
            )
        };
        let missing =
            || Error::rejected(ErrorCode::Internal, "the node answered without the topic");
        self.read_topic(Some(&name), self.client.deadline(), read).await?.topic.ok_or_else(missing)
    }

    /// Runs a request that may name a topic, and repeats it while a node doesn't know that topic
    /// yet.
    async fn read_topic<T, F: Future<Output = Result<T, Error>>>(
        &self,
        name: Option<&TopicName>,
        deadline: Deadline,
        read: impl Fn() -> F,
    ) -> Result<T, Error> {
        let mut backoff = backoff(random_seed());
        loop {
            match (read().await, name) {
                (Err(error), Some(name))
                    if error.code() == ErrorCode::UnknownTopic && !deadline.has_passed() =>
                {
                    // Only the metadata group can say for certain that there is no such topic.
                    self.client.refresh(name, false, Instant::now(), deadline).await?;
                    deadline.sleep(backoff.step()).await;
                }
                (answer, _) => return answer.map_err(Error::of_read),
            }
        }
    }

    /// The number of partitions of a topic, from the client's cached metadata if it has any. See
    /// [`Admin::refresh_topic`].
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn partition_count(&self, name: &str) -> Result<u32, Error> {
        let topic = self.client.topic(&topic_name(name)?, false, self.client.deadline()).await?;
        Ok(topic.partitions.len() as u32)
    }

    /// As [`Admin::partition_count`], but asks a node if the cached metadata is older than `age`.
    /// Later calls, producers and consumers of this client use the answer.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn refresh_topic(&self, name: &str, age: Duration) -> Result<u32, Error> {
        let client = &self.client;
        let name = topic_name(name)?;
        let known =
            client.view().topics.get(&name).filter(|topic| topic.asked_at.elapsed() < age).cloned();
        let since = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
        let topic = match known {
            Some(topic) => topic,
            None => client.refresh(&name, false, since, client.deadline()).await?,
        };
        Ok(topic.partitions.len() as u32)
    }

    /// The log start and high watermark of each of these partitions, or of all if `partitions` is
    /// empty. The leaders answer after a read index, so every record acknowledged before the call
    /// is below the high watermark. While a transaction is open, the field `high_watermark` is the
    /// last stable offset, unless the client's [isolation](Client::with_isolation) is uncommitted.
    /// `uncommitted_end` then has the true one.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`, or `timeout` if a partition has no leader.
    pub async fn offsets(
        &self,
        name: &str,
        partitions: &[u32],
        query: OffsetsQuery,
    ) -> Result<Vec<v1::PartitionOffsets>, Error> {
        let client = &self.client;
        let name = topic_name(name)?;
        let deadline = self.client.deadline();
        let mut partitions: Vec<_> = partitions.iter().copied().map(PartitionIndex).collect();
        // Cached metadata may lack added partitions. If the caller names partitions, try the cache
        // first.
        if !partitions.is_empty() {
            let topic = client.topic(&name, false, deadline).await?;
            match client.leader_offsets(&topic, &partitions, query, deadline).await {
                Err(error)
                    if matches!(
                        error.code(),
                        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition
                    ) => {}
                found => return found,
            }
        }
        let topic = client.refresh(&name, false, Instant::now(), deadline).await?;
        if partitions.is_empty() {
            partitions = (0..topic.partitions.len() as u32).map(PartitionIndex).collect();
        }
        client.leader_offsets(&topic, &partitions, query, deadline).await
    }

    /// Allocates up to `count` producer ids. Returns the first id and the number of ids.
    ///
    /// # Errors
    /// `timeout`.
    pub async fn allocate_producer_ids(&self, count: u32) -> Result<(ProducerId, u32), Error> {
        self.allocate_within(count, self.client.deadline()).await
    }

    pub(crate) async fn allocate_within(
        &self,
        count: u32,
        deadline: Deadline,
    ) -> Result<(ProducerId, u32), Error> {
        let request = v1::AllocateProducerIdRequest { count };
        let client = &self.client;
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request, within);
            async move { services::admin_client(connection.channel).allocate_producer_id(request).await }
        };
        let answer =
            client.any_node(0, "taking a producer id", deadline, Retry::Always, call).await?;
        if answer.first_producer_id < 0 || answer.count == 0 {
            return Err(Error::rejected(ErrorCode::Internal, "the node gave no producer id"));
        }
        Ok((ProducerId(answer.first_producer_id), answer.count))
    }

    /// The nodes and these topics, or all topics with `all_topics`, as known to the node that
    /// answers. The result may be stale.
    ///
    /// # Errors
    /// `timeout`.
    pub async fn metadata(
        &self,
        topics: &[&str],
        all_topics: bool,
    ) -> Result<v1::MetadataResponse, Error> {
        let topics = topics.iter().map(|name| Ok((&TopicRef::Name(topic_name(name)?)).into()));
        let topics = topics.collect::<Result<_, Error>>()?;
        let request = v1::MetadataRequest { topics, all_topics, ..v1::MetadataRequest::default() };
        self.client.metadata(request, self.client.deadline()).await
    }

    /// The cluster's health, as the node that answers sees it.
    ///
    /// # Errors
    /// `timeout` if no node answers.
    pub async fn health(&self) -> Result<v1::HealthResponse, Error> {
        let request = v1::HealthRequest { max_age_ms: self.max_age_ms };
        let answer = ask!(self, "asking for health", Retry::Always, cluster_client.health(request));
        answer.map_err(Error::of_read)
    }

    /// A summary of the cluster's state, as `dlog cluster status` shows it.
    ///
    /// # Errors
    /// `timeout` if no node answers.
    pub async fn status(&self) -> Result<v1::StatusResponse, Error> {
        let request = v1::StatusRequest { max_age_ms: self.max_age_ms };
        let answer =
            ask!(self, "asking for the status", Retry::Always, cluster_client.status(request));
        answer.map_err(Error::of_read)
    }

    /// Every node of the cluster with its state, including nodes that are down.
    ///
    /// # Errors
    /// `timeout` if no node answers.
    pub async fn nodes(&self) -> Result<Vec<v1::NodeStatus>, Error> {
        let request = v1::ListNodesRequest { max_age_ms: self.max_age_ms };
        let answer =
            ask!(self, "listing the nodes", Retry::Always, cluster_client.list_nodes(request));
        Ok(answer.map_err(Error::of_read)?.nodes)
    }

    /// Finishes an upgrade: from then on the cluster may use the new version's formats, and refuses
    /// nodes with an older version. Safe to repeat.
    ///
    /// # Errors
    /// `unsafe_refused` while a node runs an older version or doesn't answer; `timeout`.
    pub async fn finish_upgrade(&self, dry_run: bool) -> Result<v1::FinishUpgradeResponse, Error> {
        let request = v1::FinishUpgradeRequest { dry_run };
        ask!(self, "finishing the upgrade", Retry::Always, admin_client.finish_upgrade(request))
    }

    /// The statistics of one node, from that node itself. They have the last hour of the topics and
    /// groups that `request` names.
    ///
    /// # Errors
    /// `unknown_node`; `timeout` or `unavailable` if the node doesn't answer.
    pub async fn node_stats(
        &self,
        name: &str,
        request: v1::NodeStatsRequest,
    ) -> Result<v1::NodeStatsResponse, Error> {
        let client = &self.client;
        let deadline = client.deadline();
        let node = client.node(name, deadline).await?;
        let within = deadline.remaining(LONGEST_CALL);
        let request = client.timed_request(request, within);
        let call = |connection: Connection| async move {
            services::cluster_client(connection.channel).node_stats(request).await
        };
        client.call(&node.address, within, call).await.map_err(Error::of_read)
    }

    /// The id of a topic, from the client's cached metadata if it has any. A topic that is deleted
    /// and created again gets another id.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`.
    pub async fn topic_id(&self, name: &str) -> Result<TopicId, Error> {
        Ok(self.client.topic(&topic_name(name)?, false, self.client.deadline()).await?.id)
    }
}

/// Checks a topic's name before anything is sent.
pub(crate) fn topic_name(name: &str) -> Result<TopicName, Error> {
    TopicName::new(name)
        .map_err(|error| Error::rejected(ErrorCode::InvalidTopicName, error.to_string()))
}
