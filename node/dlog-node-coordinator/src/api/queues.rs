//! Work queues, for all protocols. The state is at a queue's coordinator, and the records are at
//! the leaders of its partitions, so a take and a dead letter each need two nodes.

mod announcing;
mod backlog;
mod calls;
mod configure;
mod counting;
pub(super) mod dead_letters;
mod delayed;
mod examining;
mod full_topics;
mod jobs;
mod letters;
mod lines;
pub(crate) mod monitor;
mod old_progress;
mod presets;
mod saving;
mod source;
mod starts;
mod take;

pub use calls::loses;
pub use source::Source;
pub use take::{Jobs, Take, Taken};

use super::groups::{GroupApi, refusal, unexpected};
use crate::state::context::CoordinatorContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_groups::queue::exchange::{Exchange, Exchanged};
use dlog_groups::queue::{Answer, Request};
use dlog_groups::request::NAME_BYTES_MAX;
use dlog_groups::{GroupError, Request as GroupRequest};
use dlog_node::api::coordinators::audit;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::read::Splits;
use dlog_protocol::status::from_status;
use dlog_protocol::v1::QueueMessage;
use lines::Lines;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for another node, or for a majority.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// For this long an exchange is repeated. It is enough for several elections.
const REPEATED_FOR: Duration = Duration::from_secs(6);
const REPEAT_AFTER: Duration = Duration::from_millis(25);

/// The calls about queues.
pub struct QueueApi {
    groups: GroupApi,
    splits: Splits,
    lines: Lines,
    /// Those of the share sessions that aren't fetching.
    announcers: Lines,
}

impl QueueApi {
    pub fn new(groups: GroupApi) -> Arc<QueueApi> {
        Arc::new(QueueApi {
            groups,
            splits: Splits::default(),
            lines: Lines::default(),
            announcers: Lines::default(),
        })
    }

    pub fn context(&self) -> &Arc<CoordinatorContext> {
        self.groups.context()
    }

    /// Checks a queue's name.
    ///
    /// # Errors
    /// `invalid_argument`.
    pub fn check_name(queue: &str) -> Result<(), ErrorDetail> {
        if !(1..=NAME_BYTES_MAX).contains(&queue.len()) {
            return Err(refusal(&GroupError::InvalidName));
        }
        Ok(())
    }

    /// As [`QueueApi::check_name`], for a queue that must exist. Asking for one creates no
    /// coordinators.
    async fn check_may_exist(&self, queue: &str) -> Result<(), ErrorDetail> {
        QueueApi::check_name(queue)?;
        if self.groups.is_unused().await? { Err(unknown_queue(queue)) } else { Ok(()) }
    }

    /// Sends a client's request to a coordinator on this node. One that changes a queue is checked
    /// and audited.
    ///
    /// # Errors
    /// `permission_denied`; if the coordinator isn't here. The inner result is its answer.
    pub async fn ask_group_for(
        &self,
        caller: &Caller,
        name: &str,
        request: GroupRequest,
    ) -> Result<Result<dlog_groups::Answer, GroupError>, ErrorDetail> {
        if let GroupRequest::Delete { .. }
        | GroupRequest::DeleteOffsets { .. }
        | GroupRequest::DeleteUnusedOffsets { .. } = request
        {
            self.groups.check_change(caller, Operation::Delete, name).await?;
        }
        let what = match &request {
            GroupRequest::Delete { .. } => self.groups.deletion_entry(name, &[]).await?,
            GroupRequest::DeleteOffsets { topics, .. } if !topics.is_empty() => {
                self.groups.deletion_entry(name, topics).await?
            }
            GroupRequest::Queue(asked) => match &**asked {
                Request::Seek { topics, .. } => {
                    self.groups
                        .allow_seek(caller, name, topics.iter().cloned().collect(), false)
                        .await?
                }
                _ => None,
            },
            _ => None,
        };
        audit::record(
            &self.context().node,
            caller,
            what,
            self.context().ask_group(name, request),
            Result::is_ok,
        )
        .await
    }

    /// The same for a request that only queues have.
    ///
    /// # Errors
    /// As [`QueueApi::ask_group_for`].
    pub async fn ask_for(
        &self,
        caller: &Caller,
        request: Request,
    ) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        let queue = request.queue().to_owned();
        of_queue(self.ask_group_for(caller, &queue, GroupRequest::Queue(Box::new(request))).await?)
    }

    /// Sends a request to a queue's coordinator on this node. The inner result is its answer.
    async fn ask_here(&self, request: Request) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        let queue = request.queue().to_owned();
        of_queue(self.context().ask_group(&queue, GroupRequest::Queue(Box::new(request))).await?)
    }

    async fn ask(&self, request: Request) -> Result<Answer, ErrorDetail> {
        let queue = request.queue().to_owned();
        self.ask_here(request).await?.map_err(|error| refusal_of(&queue, &error))
    }

    /// Makes an exchange with a queue's coordinator, on any node. It is repeated during a failover.
    ///
    /// # Errors
    /// Those of the coordinator. If the outcome is unknown, locks that nobody has received run out.
    pub async fn exchange(&self, mut exchange: Exchange) -> Result<Exchanged, ErrorDetail> {
        self.check_may_exist(&exchange.queue).await?;
        let deadline = Instant::now() + REPEATED_FOR;
        let mut outcome = Outcome::Rejected;
        exchange.round = draw_holder() as u32;
        loop {
            let error = match in_time(self.exchange_once(&exchange)).await {
                Ok(exchanged) => return Ok(exchanged),
                Err(error) => error,
            };
            outcome = outcome.max(error.outcome);
            if error.outcome == Outcome::Unknown && exchange.count > 0 {
                exchange.round = exchange.round.wrapping_add(1);
                exchange.unanswered += 1;
            }
            if !error.is_retryable() || Instant::now() >= deadline {
                // The hint names the coordinator, which a client would take for a partition's
                // leader.
                return Err(ErrorDetail { outcome, ..error }.with_leader(None, None));
            }
            tokio::time::sleep(REPEAT_AFTER).await;
        }
    }

    async fn exchange_once(&self, exchange: &Exchange) -> Result<Exchanged, ErrorDetail> {
        let Some(node) = self.groups.other_node(&exchange.queue).await? else {
            return self.exchange_here(exchange.clone()).await;
        };
        let peers = &self.context().node.peers();
        let answer = peers.queue_peer(node)?.exchange(peers.request(encode(exchange))).await;
        decode(answer.map_err(|status| from_status(&status))?.get_ref())
    }

    async fn exchange_here(&self, exchange: Exchange) -> Result<Exchanged, ErrorDetail> {
        match self.ask(Request::Exchange(exchange)).await? {
            Answer::Exchanged(exchanged) => Ok(exchanged),
            _ => Err(unexpected()),
        }
    }

    /// Answers another node's exchange.
    ///
    /// # Errors
    /// Those of the coordinator, and if it isn't here.
    pub async fn answer_exchange(
        &self,
        message: &QueueMessage,
    ) -> Result<QueueMessage, ErrorDetail> {
        self.exchange_here(decode(message)?).await.map(|exchanged| encode(&exchanged))
    }
}

fn of_queue(
    answer: Result<dlog_groups::Answer, GroupError>,
) -> Result<Result<Answer, GroupError>, ErrorDetail> {
    match answer {
        Ok(dlog_groups::Answer::Queue(answer)) => Ok(Ok(*answer)),
        Ok(_) => Err(unexpected()),
        Err(error) => Ok(Err(error)),
    }
}

/// A new holder of locks.
pub fn draw_holder() -> u64 {
    dlog_node_runtime::base::random::random_seed()
}

fn encode(message: &impl Message) -> QueueMessage {
    QueueMessage { encoded: message.encode_to_vec().into() }
}

fn decode<T: Message + Default>(message: &QueueMessage) -> Result<T, ErrorDetail> {
    T::decode(message.encoded.clone())
        .map_err(|error| invalid_argument(format!("not a message of a queue: {error}")))
}

async fn in_time<T>(call: impl Future<Output = Result<T, ErrorDetail>>) -> Result<T, ErrorDetail> {
    let text = "no majority answered in time; `dlog cluster health` shows which nodes are missing";
    let late = |_| ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text);
    tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(late)?
}

fn refusal_of(queue: &str, error: &GroupError) -> ErrorDetail {
    if *error == GroupError::UnknownGroup { unknown_queue(queue) } else { refusal(error) }
}

fn unknown_queue(queue: &str) -> ErrorDetail {
    let create = dlog_core::text::command("dlog queue create", &[queue], "--topic TOPIC");
    let text =
        format!("there is no queue {}; `{create}` creates it", dlog_core::text::quote(queue));
    ErrorDetail::rejected(ErrorCode::UnknownGroup, Stage::Service, text)
}
