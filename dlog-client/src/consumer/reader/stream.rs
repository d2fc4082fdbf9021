//! [`RecordStream`]: the stream on which a replica sends one partition's records. [`Ahead`]: the
//! permit that a partition needs to read a backlog.

use super::Reader;
use crate::client::Client;
use crate::consumer::ReadLevel;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::NodeInfo;
use crate::stream_permits::StreamPermit;
use dlog_core::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::{TopicRef, services, status, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::Streaming;

/// How long a replica waits for new records before it sends an empty response.
const WAIT: Duration = Duration::from_secs(1);
/// How long a replica may be silent before another is asked. It is less than half of the usual
/// timeout, so that there is time for the other.
const SILENCE: Duration = Duration::from_secs(4);
/// The longest wait for a replica to take the request.
const OPENING: Duration = Duration::from_secs(2);
/// Number of responses for one partition's backlog before a waiting partition gets its turn.
/// Answers that are already on their way are then lost and sent again later, so a smaller number
/// would waste much of the network.
const TURN: usize = 16;

/// An open stream. Dropping it ends the stream.
pub(super) struct RecordStream {
    client: Client,
    node: NodeInfo,
    answers: Streaming<v1::ConsumeResponse>,
    permit: StreamPermit,
}

impl Reader {
    /// Opens a stream from the next replica in turn.
    pub(super) async fn open(&mut self) -> Result<RecordStream, Error> {
        let node = self.replica().await?;
        let asked_at = Instant::now();
        let permit = self.client.connections().permit(&node.address).await;
        self.deadline = self.deadline.later_by(asked_at.elapsed());
        let mut request = v1::ConsumeRequest {
            topic: Some((&TopicRef::Id(self.topic.id)).into()),
            partition: self.partition.0,
            from: self.position.next.0,
            until: self.position.until.map(|until| until.0),
            follow: self.options.follow,
            max_bytes: u32::try_from(self.options.max_bytes).unwrap_or(u32::MAX),
            max_wait_ms: WAIT.as_millis() as u32,
            // A read without `follow` already knows at which offset it must end, so the replica
            // needn't ask its leader.
            linearizable: self.options.follow && self.options.read == ReadLevel::Linearizable,
            accepts_gaps: true,
            isolation: self.client.isolation().to_message(),
            stop_timestamp_ms: self.position.until_time.map(|at| at.0),
            ..v1::ConsumeRequest::default()
        };
        request.select(self.client.selection());
        let request = self.client.request(request);
        let within = self.deadline.remaining(OPENING);
        let connections = self.client.connections();
        let connection = connections.get_for(&node.address, &permit, Deadline::after(within)).await?;
        let channel = connection.channel.clone();
        let call = async move {
            let answers = services::log_client(channel).consume(request).await?;
            Ok(answers.map(|answers| (answers, permit)))
        };
        let (answers, permit) = self.client.call_on(&connection, &node.address, within, call).await?;
        Ok(RecordStream { client: self.client.clone(), node, answers, permit })
    }
}

impl RecordStream {
    /// The next response.
    pub(super) async fn next(&mut self, deadline: Deadline) -> Result<v1::ConsumeResponse, Error> {
        let name = &self.node.name;
        let broken = |code, text: &str| {
            let message = format!("node {name} {text}");
            Error::new(ErrorDetail::rejected(code, Stage::Connection, message).with_node(name.clone()))
        };
        match tokio::time::timeout(deadline.remaining(SILENCE), self.answers.message()).await {
            Ok(Ok(Some(answer))) => Ok(answer),
            Ok(Ok(None)) => Err(broken(ErrorCode::Unavailable, "ended the stream too early")),
            Ok(Err(failure)) => Err(Error::new(status::from_status(&failure))),
            Err(_) => {
                self.client.connections().avoid(&self.node.address);
                Err(broken(ErrorCode::Timeout, "was silent for too long"))
            }
        }
    }

    /// Whether another stream waits for this one's permit.
    pub(super) fn is_wanted(&self) -> bool {
        self.permit.is_wanted()
    }
}

/// A partition's permit to read its backlog ahead of the caller. A partition that has caught up
/// needs none, since few records arrive.
pub(super) struct Ahead {
    all: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
    answers: usize,
}

impl Ahead {
    pub(super) fn new(all: &Arc<Semaphore>) -> Ahead {
        Ahead { all: Arc::clone(all), held: None, answers: 0 }
    }

    /// Waits for a permit.
    pub(super) async fn wait(&mut self) {
        self.held = Arc::clone(&self.all).acquire_owned().await.ok();
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Decides after a response whether the stream may continue. A partition that is still behind
    /// needs a permit, and shares the permits with others.
    pub(super) fn goes_on(&mut self, is_behind: bool) -> bool {
        self.answers += 1;
        if !is_behind || self.answers >= TURN {
            self.held = None;
        }
        if is_behind && self.held.is_none() {
            // Partitions that wait already come first.
            self.held = Arc::clone(&self.all).try_acquire_owned().ok();
            self.answers = 0;
        }
        self.is_held() || !is_behind
    }
}
