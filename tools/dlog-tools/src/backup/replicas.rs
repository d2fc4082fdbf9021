//! [`Replicas`]: reads and writes the raw batches of one partition. A backup keeps them byte for
//! byte.

use bytes::Bytes;
use dlog_client::{BatchStream, Client, Error, ErrorCode, OffsetsQuery, Stage};
use dlog_core::batch::BatchHeader;
use dlog_core::error::ErrorDetail;
use dlog_core::{TopicId, TopicName};
use dlog_format::retries::{Pauses, Retries};
use dlog_protocol::v1::log_client::LogClient;
use dlog_protocol::{Acks, TopicRef, services, status, v1};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tonic::Request;
use tonic::transport::Channel;

/// The timeout of one attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
const PAUSES: Pauses = Duration::from_millis(50)..=Duration::from_millis(250);

#[derive(Clone, Debug)]
pub struct Replicas {
    pub client: Client,
    pub topic: TopicName,
    /// Distinguishes the topic from a later one with the same name.
    pub id: TopicId,
    pub partition: u32,
    /// How long a failure may last before it is reported.
    pub timeout: Duration,
}

/// Retries until a failure has lasted too long.
pub struct Retry {
    timeout: Duration,
    retries: Retries,
}

impl Retry {
    pub fn new(timeout: Duration) -> Retry {
        Retry { timeout, retries: Retries::new(PAUSES) }
    }

    /// Waits before the next attempt, or returns the error if there is none.
    pub async fn wait(&mut self, error: Error) -> Result<(), Error> {
        if let Some(wait) = dlog_client::quota::wait_after(&error) {
            self.retries = Retries::new(PAUSES);
            tokio::time::sleep(wait).await;
            return Ok(());
        }
        // A node may not know an added partition yet.
        let is_transient = error.is_retryable() || error.code() == ErrorCode::UnknownPartition;
        if is_transient { self.retries.pause(error, self.timeout).await } else { Err(error) }
    }
}

impl Replicas {
    /// The batches that have records from the offset `next` on, up to the offset `until`.
    pub fn read(&self, next: u64, until: u64) -> BatchStream {
        let mut stream = BatchStream::new(
            &self.client,
            self.topic.clone(),
            self.id,
            self.partition,
            self.timeout,
        );
        stream.seek(next, Some(until));
        stream.patient(self.timeout)
    }

    /// The first batch that has a record in this range of offsets.
    ///
    /// # Errors
    /// As [`BatchStream::next`].
    pub async fn first_batch(
        &self,
        offsets: Range<u64>,
    ) -> Result<Option<(BatchHeader, Bytes)>, Error> {
        let mut stream = self.read(offsets.start, offsets.end);
        while let Some(answer) = stream.next().await? {
            if let Some(first) = answer.batches.into_iter().next() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Sends batches to the partition's present leader. A node gets none before it knows that the
    /// topic has the settings `config`.
    pub fn appender(&self, config: BTreeMap<String, String>) -> Appender {
        Appender { replicas: self.clone(), config, leader: None }
    }

    /// The leader's log start and high watermark, of this topic and no other with its name.
    ///
    /// # Errors
    /// `unknown_topic` if it was deleted; `timeout`.
    pub async fn offsets(&self) -> Result<v1::PartitionOffsets, Error> {
        let mut retry = Retry::new(self.timeout);
        let admin = self.client.admin();
        loop {
            // The client finds topics by name in its cache, which may be older or newer than `id`.
            let answer = admin
                .offsets(self.topic.as_str(), &[self.partition], OffsetsQuery::default())
                .await;
            if admin.topic_id(self.topic.as_str()).await? == self.id {
                match answer.map(|mut offsets| offsets.pop()) {
                    Ok(Some(offsets)) => return Ok(offsets),
                    Err(error) if error.code() != ErrorCode::UnknownPartition => return Err(error),
                    _ => {}
                }
            }
            self.locate().await?;
            let text = format!("not every node knows {}/{} yet", self.topic, self.partition);
            retry.wait(rejected(ErrorCode::NotYetAvailable, text)).await?;
        }
    }

    /// The partition's metadata, and the cluster's nodes.
    async fn locate(&self) -> Result<(v1::PartitionMetadata, Vec<v1::Node>), Error> {
        let mut request =
            v1::MetadataRequest { topics: Vec::from_iter(self.selector()), ..Default::default() };
        loop {
            let known = self.client.direct().metadata(request.clone()).await?;
            let topic = known.topics.into_iter().find(|topic| topic.id == self.id.0);
            match topic.map(|topic| {
                topic.partitions.into_iter().find(|found| found.partition == self.partition)
            }) {
                Some(Some(partition)) => return Ok((partition, known.nodes)),
                // The node may only lag.
                _ if !request.fresh => request.fresh = true,
                Some(None) => {
                    let text = format!("there is no {}/{}", self.topic, self.partition);
                    return Err(rejected(ErrorCode::UnknownPartition, text));
                }
                None => {
                    return Err(rejected(
                        ErrorCode::UnknownTopic,
                        format!("topic {} was deleted", self.topic),
                    ));
                }
            }
        }
    }

    /// Connects to the leader.
    async fn connect(&self) -> Result<Channel, Error> {
        let (partition, nodes) = self.locate().await?;
        let Some(node) = nodes.into_iter().find(|known| Some(known.id) == partition.leader) else {
            let text = format!("{}/{} currently has no leader", self.topic, self.partition);
            return Err(rejected(ErrorCode::NoLeader, text));
        };
        self.client.direct().connect(&node.client_address).await
    }

    fn selector(&self) -> Option<v1::TopicSelector> {
        Some((&TopicRef::Id(self.id)).into())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        self.client.direct().request(message)
    }
}

fn rejected(code: ErrorCode, text: String) -> Error {
    ErrorDetail::rejected(code, Stage::Client, text).into()
}

/// Runs one call with a timeout.
pub async fn with_timeout<T>(
    call: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, Error> {
    match tokio::time::timeout(ATTEMPT, call).await {
        Ok(answer) => answer.map_err(|failure| status::from_status(&failure).into()),
        Err(_) => Err(ErrorDetail::unknown(
            ErrorCode::Timeout,
            Stage::Connection,
            "the node didn't respond in time",
        )
        .into()),
    }
}

/// Appends batches to a partition, one at a time.
pub struct Appender {
    replicas: Replicas,
    config: BTreeMap<String, String>,
    leader: Option<LogClient<Channel>>,
}

impl Appender {
    /// Appends a batch that carries its producer's sequence, so that it is appended once however
    /// often it is sent. Gives the offset of its first record, once a majority has it.
    ///
    /// # Errors
    /// What the leader refuses, and what lasts for longer than the timeout.
    pub async fn append(&mut self, batch: Bytes) -> Result<u64, Error> {
        let mut retry = Retry::new(self.replicas.timeout);
        loop {
            match self.try_append(batch.clone()).await {
                Ok(offset) => return Ok(offset),
                Err(error) => {
                    self.leader = None;
                    retry.wait(error).await?;
                }
            }
        }
    }

    async fn try_append(&mut self, batch: Bytes) -> Result<u64, Error> {
        let replicas = &self.replicas;
        let leader = match &mut self.leader {
            Some(leader) => leader,
            none => none.insert(leader_with_settings(replicas, &self.config).await?),
        };
        let request = v1::ProduceOnceRequest {
            topic: replicas.selector(),
            partition: Some(replicas.partition),
            batch: Some(batch),
            acks: Acks::Quorum.to_message(),
            ..v1::ProduceOnceRequest::default()
        };
        Ok(with_timeout(leader.produce_once(replicas.request(request)))
            .await?
            .into_inner()
            .base_offset)
    }
}

/// Connects to the leader. Fails until the leader knows that the topic has these settings.
async fn leader_with_settings(
    replicas: &Replicas,
    config: &BTreeMap<String, String>,
) -> Result<LogClient<Channel>, Error> {
    let channel = replicas.connect().await?;
    if config.is_empty() {
        return Ok(services::log_client(channel));
    }
    let request = replicas.request(v1::DescribeTopicRequest { topic: replicas.selector() });
    let answer = with_timeout(services::admin_client(channel.clone()).describe_topic(request))
        .await?
        .into_inner();
    let has = answer.topic.unwrap_or_default().config;
    // During an upgrade, a node accepts some settings without effect and doesn't store them.
    if config.iter().any(|(key, value)| has.get(key).is_some_and(|has| has != value)) {
        let text = "the leader hasn't received the topic's new settings yet";
        return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text).into());
    }
    Ok(services::log_client(channel))
}
