//! The task behind a [`GroupConsumer`](super::GroupConsumer): holds the group, and commits.

use crate::backoff::random_seed;
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::encryption::Refusals;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::{ErrorCode, Offset};
use dlog_protocol::services;
use dlog_protocol::v1::{
    CommitPositionsRequest, GroupMembership, GroupPosition, JoinGroupRequest, JoinGroupResponse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Interval at which new offsets are committed. After a crash, the records of this interval may
/// come again.
pub(crate) const COMMIT_EVERY: Duration = Duration::from_secs(1);
/// Time before another attempt to join the group again.
const REJOIN_EVERY: Duration = Duration::from_millis(200);

/// The next offset of each partition.
pub(super) type Offsets = BTreeMap<u32, Offset>;

/// A request of the consumer to its reader.
pub(super) enum Command {
    /// Commit now.
    Commit(oneshot::Sender<Result<(), Error>>),
    /// Commit and leave the group.
    Close(oneshot::Sender<Result<(), Error>>),
}

/// The open call to the coordinator that holds the group for this reader.
struct Call {
    /// The reader has the group as long as this sender is open.
    requests: mpsc::Sender<JoinGroupRequest>,
    answers: Streaming<JoinGroupResponse>,
}

pub(super) struct Reader {
    client: Client,
    request: JoinGroupRequest,
    topic: String,
    call: Option<Call>,
    membership: Option<GroupMembership>,
    done: Arc<Mutex<Offsets>>,
    committed: Offsets,
    /// The offsets that were sent last. After a failure it is unknown whether they were stored.
    attempted: Offsets,
    pub(super) refusals: Refusals,
    /// The partitions whose newest refusal isn't committed.
    refusing: BTreeSet<u32>,
}

/// The error if another reader has the group, or may have had it.
pub(crate) fn lost(message: &str) -> Error {
    Error::rejected(ErrorCode::GroupInUse, message)
}

/// The name by which an operator recognizes the reader: its program and process id.
pub(crate) fn own_name() -> String {
    let program = std::env::current_exe()
        .ok()
        .and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
    format!("{} (process {})", program.as_deref().unwrap_or("a program"), std::process::id())
}

impl Reader {
    pub(super) async fn join(
        client: Client,
        group: String,
        topic: &Topic,
        done: Arc<Mutex<Offsets>>,
    ) -> Result<Reader, Error> {
        let request = JoinGroupRequest {
            group,
            reader: format!("{:016x}{:016x}", random_seed(), random_seed()),
            client: own_name(),
            topics: vec![topic.name.to_string()],
            host: String::new(),
            topic_ids: [(topic.name.to_string(), topic.id.0)].into(),
        };
        let mut reader = Reader {
            client,
            request,
            topic: topic.name.to_string(),
            call: None,
            membership: None,
            done,
            committed: Offsets::new(),
            attempted: Offsets::new(),
            refusals: Refusals::default(),
            refusing: BTreeSet::new(),
        };
        let positions = reader.call().await?;
        reader.refusals.load(&positions);
        reader.committed = offsets(&positions);
        reader.attempted.clone_from(&reader.committed);
        Ok(reader)
    }

    /// The group's offsets when the reader joined.
    pub(super) fn committed(&self) -> &Offsets {
        &self.committed
    }

    /// Joins the group, and returns its committed offsets.
    async fn call(&mut self) -> Result<Vec<GroupPosition>, Error> {
        let client = &self.client;
        let call = |connection: Connection, _| {
            let (requests, receiver) = mpsc::channel(1);
            let _ = requests.try_send(self.request.clone());
            // Without a timeout: the call lasts as long as the reader.
            let request = client.request(ReceiverStream::new(receiver));
            async move {
                let response =
                    services::groups_client(connection.channel).join_group(request).await?;
                Ok(response.map(|answers| Call { requests, answers }))
            }
        };
        let mut call =
            client.any_node(0, "joining the group", client.deadline(), Retry::Always, call).await?;
        let first = call
            .answers
            .message()
            .await
            .map_err(|status| Error::new(dlog_protocol::status::from_status(&status)))?;
        let first = first.ok_or_else(|| {
            Error::rejected(ErrorCode::Unavailable, "the node ended the call at once")
        })?;
        self.membership = first.membership;
        self.call = Some(call);
        Ok(first.positions)
    }

    /// Joins the group again after the call has ended. If another reader has committed offsets
    /// meanwhile, this reader must stop, since its next commit would move those offsets back.
    async fn rejoin(&mut self) -> Result<(), Error> {
        let found = offsets(&self.call().await?);
        let is_own = |partition: &u32| {
            let at = found.get(partition);
            at == self.committed.get(partition) || at == self.attempted.get(partition)
        };
        if found.keys().chain(self.committed.keys()).all(is_own) {
            self.committed = found;
            Ok(())
        } else {
            Err(lost(
                "the group's positions were changed while its reader was cut off; start it again",
            ))
        }
    }

    /// Serves the consumer until it is gone or the group is lost.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        lose: mpsc::Sender<Error>,
    ) {
        let mut tick = tokio::time::interval(COMMIT_EVERY);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let result = tokio::select! {
                command = commands.recv() => match command {
                    Some(Command::Commit(reply)) => {
                        let result = self.commit().await;
                        let _ = reply.send(result.clone());
                        result
                    }
                    Some(Command::Close(reply)) => {
                        let result = self.commit().await;
                        self.leave().await;
                        let _ = reply.send(result);
                        return;
                    }
                    None => {
                        let _ = self.commit().await;
                        return self.leave().await;
                    }
                },
                () = ended(&mut self.call) => {
                    self.call = None;
                    let joined = self.rejoin().await;
                    if joined.as_ref().is_err_and(Error::is_retryable) {
                        tokio::time::sleep(REJOIN_EVERY).await;
                    }
                    joined
                }
                _ = tick.tick() => self.commit().await,
            };
            // After an error that can be retried, the next tick commits again.
            if let Err(error) = result
                && !error.is_retryable()
            {
                let _ = lose.send(error).await;
                return;
            }
        }
    }

    /// Commits the offsets that changed.
    async fn commit(&mut self) -> Result<(), Error> {
        let done = self.done.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.refusing.extend(self.refusals.take_new().into_iter().map(|(_, partition)| partition));
        let is_new = |(partition, next): &(&u32, &Offset)| {
            self.committed.get(partition) != Some(next) || self.refusing.contains(partition)
        };
        let position = |(partition, next): (&u32, &Offset)| {
            self.refusals.position(&self.topic, *partition, *next)
        };
        let positions: Vec<GroupPosition> = done.iter().filter(is_new).map(position).collect();
        if positions.is_empty() {
            return Ok(());
        }
        self.attempted.extend(&done);
        if let Err(error) = self.send(positions.clone()).await {
            if error.code() != ErrorCode::GroupInUse {
                return Err(error);
            }
            // The session has ended, perhaps while this machine slept.
            self.rejoin().await?;
            self.send(positions).await?;
        }
        self.committed.extend(done);
        self.refusing.clear();
        Ok(())
    }

    async fn send(&self, positions: Vec<GroupPosition>) -> Result<(), Error> {
        let group = self.request.group.clone();
        let membership = self.membership.clone();
        let request = CommitPositionsRequest {
            group,
            membership,
            positions,
            topic_ids: self.request.topic_ids.clone(),
        };
        self.client.commit_positions(request, self.client.deadline()).await
    }

    /// Closes the request stream, and waits until the coordinator has ended the call.
    async fn leave(self) {
        let Some(Call { requests, mut answers }) = self.call else { return };
        drop(requests);
        let ends = async { while let Ok(Some(_)) = answers.message().await {} };
        let _ = self.client.deadline().bound(ends).await;
    }
}

fn offsets(positions: &[GroupPosition]) -> Offsets {
    positions.iter().map(|at| (at.partition, Offset(at.offset))).collect()
}

/// Returns once the call has ended, or at once if there is no call.
async fn ended(call: &mut Option<Call>) {
    if let Some(call) = call {
        while let Ok(Some(_)) = call.answers.message().await {}
    }
}

impl Client {
    /// Commits offsets of a group. Safe to repeat.
    pub(crate) async fn commit_positions(
        &self,
        request: CommitPositionsRequest,
        deadline: Deadline,
    ) -> Result<(), Error> {
        let call = |connection: Connection, within: Duration| {
            let request = self.timed_request(request.clone(), within);
            async move { services::groups_client(connection.channel).commit_positions(request).await }
        };
        self.any_node(0, "committing positions", deadline, Retry::Always, call).await.map(|_| ())
    }
}
