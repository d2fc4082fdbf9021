//! [`Replicas`]: reads and writes the raw batches of one partition. The client library only handles
//! records, and a backup must keep batches byte for byte.

use bytes::Bytes;
use dlog_client::{Client, Error, ErrorCode, OffsetsQuery, Stage};
use dlog_core::TopicId;
use dlog_core::batch::{BatchHeader, BatchLimits, validate};
use dlog_core::error::ErrorDetail;
use dlog_core::limits::CONSUME_ANSWER_BYTES_MAX;
use dlog_protocol::v1::log_client::LogClient;
use dlog_protocol::{Acks, TopicRef, services, status, v1};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

/// The timeout of one attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Pause between two tries.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub struct Replicas {
    pub client: Client,
    pub topic: String,
    /// Distinguishes the topic from a later one with the same name.
    pub id: TopicId,
    pub partition: u32,
    /// How long a failure may last before it is reported.
    pub timeout: Duration,
}

/// Retries until a failure has lasted too long.
pub struct Retry {
    timeout: Duration,
    failing_since: Option<Instant>,
}

impl Retry {
    pub fn new(timeout: Duration) -> Retry {
        Retry { timeout, failing_since: None }
    }

    /// Waits before the next attempt, or returns the error if there is none.
    pub async fn wait(&mut self, error: Error) -> Result<(), Error> {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        // Another replica may have an intact copy, and a node may not know an added partition yet.
        let is_transient =
            error.is_retryable() || matches!(error.code(), ErrorCode::CorruptData | ErrorCode::UnknownPartition);
        if !is_transient || since.elapsed() >= self.timeout {
            return Err(error);
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

impl Replicas {
    /// The batches that have records from the offset `next` on, up to the offset `until`.
    pub fn read(&self, next: u64, until: u64) -> BatchStream {
        let retry = Retry::new(self.timeout);
        BatchStream { replicas: self.clone(), next, until, survivor: None, turn: 0, stream: None, retry }
    }

    /// The first batch that has a record in this range of offsets.
    ///
    /// # Errors
    /// As [`BatchStream::next`].
    pub async fn first_batch(&self, offsets: Range<u64>) -> Result<Option<(BatchHeader, Bytes)>, Error> {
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
            let answer = admin.offsets(&self.topic, &[self.partition], OffsetsQuery::default()).await;
            if admin.topic_id(&self.topic).await? == self.id {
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
        let mut request = v1::MetadataRequest { topics: Vec::from_iter(self.selector()), ..Default::default() };
        loop {
            let known = self.client.direct().metadata(request.clone()).await?;
            let topic = known.topics.into_iter().find(|topic| topic.id == self.id.0);
            match topic.map(|topic| topic.partitions.into_iter().find(|found| found.partition == self.partition)) {
                Some(Some(partition)) => return Ok((partition, known.nodes)),
                // The node may only lag.
                _ if !request.fresh => request.fresh = true,
                Some(None) => {
                    let text = format!("there is no {}/{}", self.topic, self.partition);
                    return Err(rejected(ErrorCode::UnknownPartition, text));
                }
                None => return Err(rejected(ErrorCode::UnknownTopic, format!("topic {} was deleted", self.topic))),
            }
        }
    }

    /// Connects to the leader at turn 0, and then to one replica after the other.
    async fn connect(&self, turn: usize) -> Result<Channel, Error> {
        let (partition, nodes) = self.locate().await?;
        let node = match turn.checked_sub(1) {
            None => partition.leader,
            Some(turn) => partition.replicas.get(turn % partition.replicas.len().max(1)).copied(),
        };
        let Some(node) = nodes.into_iter().find(|known| Some(known.id) == node) else {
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
pub async fn with_timeout<T>(call: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, Error> {
    match tokio::time::timeout(ATTEMPT, call).await {
        Ok(answer) => answer.map_err(|failure| status::from_status(&failure).into()),
        Err(_) => {
            Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Connection, "the node didn't respond in time").into())
        }
    }
}

/// Checked batches in order, perhaps with gaps, and what their replica said about compaction.
pub struct Answer {
    pub batches: Vec<(BatchHeader, Bytes)>,
    pub compacted_to: u64,
    pub tombstones_below: u64,
}

/// Streams a partition's batches from its replicas.
pub struct BatchStream {
    replicas: Replicas,
    next: u64,
    until: u64,
    /// The address of the only node to read from.
    survivor: Option<String>,
    turn: usize,
    stream: Option<Streaming<v1::ConsumeResponse>>,
    retry: Retry,
}

impl BatchStream {
    /// Reads only from the node at this address, and doesn't stop at open transactions: the answers
    /// have their batches too.
    pub fn at_survivor(self, address: &str) -> BatchStream {
        BatchStream { survivor: Some(address.to_owned()), ..self }
    }

    /// Gives up at the first error.
    pub fn without_retries(self) -> BatchStream {
        BatchStream { retry: Retry::new(Duration::ZERO), ..self }
    }

    /// The first offset that hasn't been read.
    pub fn position(&self) -> u64 {
        self.next
    }

    /// Moves the end to this offset, unless it is later already.
    pub fn extend_to(&mut self, until: u64) {
        if until > self.until {
            (self.until, self.stream) = (until, None);
        }
    }

    /// The next answer; `None` at the end.
    ///
    /// # Errors
    /// `offset_out_of_range` if retention has deleted them, or any error that outlasts the timeout.
    pub async fn next(&mut self) -> Result<Option<Answer>, Error> {
        while self.next < self.until {
            let from = self.next;
            match self.answer().await {
                Ok(answer) => {
                    // A node sends empty answers while it waits for an object store, which may hang.
                    if self.next > from {
                        self.retry.failing_since = None;
                    }
                    return Ok(Some(answer));
                }
                Err(error) => {
                    self.stream = None;
                    self.turn += 1;
                    self.retry.wait(error).await?;
                }
            }
        }
        Ok(None)
    }

    async fn answer(&mut self) -> Result<Answer, Error> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.open().await?,
        };
        let stream = self.stream.insert(stream);
        let Some(answer) = with_timeout(stream.message()).await? else {
            let text = "the node ended the stream too early";
            return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, text).into());
        };
        let (mut next, mut batches) = (self.next, Vec::with_capacity(answer.batches.len()));
        for bytes in answer.batches {
            let damaged = |text| Error::from(ErrorDetail::rejected(ErrorCode::CorruptData, Stage::Client, text));
            let header = validate(&bytes, BatchLimits::HARD).map_err(|error| damaged(error.to_string()))?;
            let (first, end) = (header.base_offset.0, header.next_offset().0);
            // Only the first batch may begin early. No CRC covers the offsets.
            if end <= next || end > answer.next_offset || (first < next && !batches.is_empty()) {
                return Err(damaged(format!(
                    "expected offset {next}, but received a batch with offsets {first} to {end}, exclusive"
                )));
            }
            next = end;
            batches.push((header, bytes));
        }
        self.next = next.max(answer.next_offset);
        Ok(Answer { batches, compacted_to: answer.compacted_to, tombstones_below: answer.tombstones_below })
    }

    async fn open(&mut self) -> Result<Streaming<v1::ConsumeResponse>, Error> {
        let replicas = &self.replicas;
        let channel = match &self.survivor {
            Some(address) => replicas.client.direct().connect(address).await?,
            None => replicas.connect(self.turn).await?,
        };
        let request = v1::ConsumeRequest {
            topic: replicas.selector(),
            partition: replicas.partition,
            from: self.next,
            until: Some(self.until),
            max_bytes: CONSUME_ANSWER_BYTES_MAX as u32,
            accepts_gaps: true,
            isolation: replicas.client.isolation().to_message(),
            past_open_transactions: self.survivor.is_some(),
            ..v1::ConsumeRequest::default()
        };
        Ok(with_timeout(services::log_client(channel).consume(replicas.request(request))).await?.into_inner())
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
        Ok(with_timeout(leader.produce_once(replicas.request(request))).await?.into_inner().base_offset)
    }
}

/// Connects to the leader. Fails until the leader knows that the topic has these settings.
async fn leader_with_settings(
    replicas: &Replicas,
    config: &BTreeMap<String, String>,
) -> Result<LogClient<Channel>, Error> {
    let channel = replicas.connect(0).await?;
    if config.is_empty() {
        return Ok(services::log_client(channel));
    }
    let request = replicas.request(v1::DescribeTopicRequest { topic: replicas.selector() });
    let answer = with_timeout(services::admin_client(channel.clone()).describe_topic(request)).await?.into_inner();
    let has = answer.topic.unwrap_or_default().config;
    // During an upgrade, a node accepts some settings without effect and doesn't store them.
    if config.iter().any(|(key, value)| has.get(key).is_some_and(|has| has != value)) {
        let text = "the leader hasn't received the topic's new settings yet";
        return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text).into());
    }
    Ok(services::log_client(channel))
}
