//! [`Replicas`]: reads the raw batches of one partition. A backup keeps them byte for byte.

use bytes::Bytes;
use dlog_client::{BatchStream, Client, Error, ErrorCode, OffsetsQuery, Stage};
use dlog_core::batch::BatchHeader;
use dlog_core::error::ErrorDetail;
use dlog_core::{TopicId, TopicName};
use dlog_format::retries::{Pauses, Retries};
use dlog_protocol::{TopicRef, status, v1};
use std::ops::Range;
use std::time::Duration;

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
            self.check_exists().await?;
            let text = format!("not every node knows {}/{} yet", self.topic, self.partition);
            retry.wait(rejected(ErrorCode::NotYetAvailable, text)).await?;
        }
    }

    /// Fails if the topic is deleted, or lacks the partition.
    async fn check_exists(&self) -> Result<(), Error> {
        let topics = vec![(&TopicRef::Id(self.id)).into()];
        let request = v1::MetadataRequest { topics, fresh: true, ..Default::default() };
        let known = self.client.direct().metadata(request).await?;
        let Replicas { topic, partition, .. } = self;
        match known.topics.first() {
            Some(found) if (*partition as usize) < found.partitions.len() => Ok(()),
            Some(_) => Err(rejected(
                ErrorCode::UnknownPartition,
                format!("there is no {topic}/{partition}"),
            )),
            None => Err(rejected(ErrorCode::UnknownTopic, format!("topic {topic} was deleted"))),
        }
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
