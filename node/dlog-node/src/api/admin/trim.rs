//! Deletes the oldest records of a partition. Its leader moves the log start, as it does for
//! retention.

use crate::api::lookup;
use crate::cluster::audit;
use crate::state::context::NodeContext;
use dlog_consensus::Reply;
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::{LogId, Offset, PartitionIndex};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::shutting_down;
use dlog_node_runtime::shard::inbox::{ReplyResult, ShardMessage};
use dlog_node_runtime::shard::read::PartitionReader;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::replicas::current::ROUND_TIMEOUT;
use dlog_node_runtime::shard::replicas::deletions::Unconfirmed;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{TrimPartitionRequest, TrimPartitionResponse};
use dlog_replication::Catalogue;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Longest wait for a majority: several elections.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest search for hidden offsets below the new log start.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
/// How often to look whether readers have the new log start. Nothing announces that.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Trims the partition that a request names.
///
/// # Errors
/// If the partition is unknown or isn't led here; those of [`Trimming::log_start`].
pub async fn trim_partition(
    context: &NodeContext,
    caller: &Caller,
    request: TrimPartitionRequest,
) -> Result<TrimPartitionResponse, ErrorDetail> {
    let (replica, _) = {
        let catalogue = context.catalogue();
        let topic = lookup::topic_for(
            caller,
            Operation::Delete,
            &catalogue,
            &TopicRef::try_from(request.topic)?,
        )?;
        let partition = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?;
        context.leading_replica(partition.log)?
    };
    replica.leader_progress(Instant::now() + TIMEOUT).await?;
    let trimming = begin(context, caller, &replica, request.to.map(Offset), request.is_loss)?;
    let log_start = trimming.log_start().await?;
    Ok(TrimPartitionResponse { log_start: log_start.0 })
}

/// A pending trim of a log.
pub struct Trimming {
    replica: Arc<ReplicaHandle>,
    answer: oneshot::Receiver<ReplyResult>,
    deadline: Instant,
    line: audit::Line,
}

/// Asks a leader to delete the records below `to`, without waiting for the result. Without `to`, it
/// deletes all records below the last stable offset. Wait for [`ReplicaHandle::leader_progress`]
/// first. With `is_loss`, a log without any record below `to` counts those offsets as lost records.
///
/// # Errors
/// `unsafe_refused` for a table or a protected topic.
pub fn begin(
    context: &NodeContext,
    caller: &Caller,
    replica: &Arc<ReplicaHandle>,
    to: Option<Offset>,
    is_loss: bool,
) -> Result<Trimming, ErrorDetail> {
    check(&context.catalogue(), replica.log)?;
    let to = to.unwrap_or_else(|| replica.progress().last_stable());
    let line = audit::Line::begin(
        caller,
        format!("trim {} to offset {to}", context.replicas.names.of_log(replica.log)),
    );
    let (reply, answer) = oneshot::channel();
    let handle = Arc::clone(replica);
    let replicas = Arc::clone(&context.replicas);
    tokio::spawn(async move {
        let mut to =
            PartitionReader::committed(&handle).measure_log_start(to, SEARCH_TIMEOUT).await;
        if is_loss && to.hidden >= to.offset.0.saturating_sub(handle.log_start().0) {
            to.hidden = 0;
        }
        match replicas.confirm(to, |catalogue| check(catalogue, handle.log)).await {
            Ok(to) => {
                _ = handle.inbox.send(ShardMessage::MoveLogStart {
                    replica: handle.replica,
                    to,
                    reply,
                })
            }
            Err(Unconfirmed::NoAnswer(error) | Unconfirmed::Refused(error)) => {
                drop(reply.send(Err(error)))
            }
        }
    });
    Ok(Trimming {
        replica: Arc::clone(replica),
        answer,
        deadline: Instant::now() + ROUND_TIMEOUT + TIMEOUT,
        line,
    })
}

fn check(catalogue: &Catalogue, log: LogId) -> Result<(), ErrorDetail> {
    if let Some(table) = lookup::table_of(catalogue, log) {
        let text = format!(
            "{} is a table, and its watchers would not notice a trim; delete its keys instead",
            table.name
        );
        return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    }
    let Some(topic) = catalogue.partition_of_log(log).and_then(|it| catalogue.topic(it.topic))
    else {
        return Err(ErrorDetail::rejected(
            ErrorCode::UnknownTopic,
            Stage::Service,
            "the topic was deleted",
        ));
    };
    topic.check_unprotected("it can't be trimmed").map_err(|why| super::rejection(&why))
}

impl Trimming {
    /// Waits until a majority has the new log start and this node serves no record below it, and
    /// returns it.
    ///
    /// # Errors
    /// `not_leader`; `offset_out_of_range` above the last stable offset; those of [`begin`] by the
    /// current settings; `timeout` and `shutting_down`, whose outcome may be unknown.
    pub async fn log_start(mut self) -> Result<Offset, ErrorDetail> {
        match tokio::time::timeout_at(self.deadline, self.answer).await {
            Ok(Ok(Ok(Reply::LogStart { log_start }))) => {
                self.line.answered(true);
                // The segments follow the commit by one more write.
                while self.replica.log_start() < log_start && Instant::now() < self.deadline {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                Ok(log_start)
            }
            Ok(Ok(Ok(other))) => {
                let text = format!(
                    "unexpected reply from the shard to a trim: {other:?}; this is a bug in dlog"
                );
                Err(ErrorDetail::rejected(ErrorCode::Internal, Stage::Replication, text))
            }
            Ok(Ok(Err(error))) => {
                self.line.failed(&error);
                Err(error)
            }
            Ok(Err(_)) => Err(ErrorDetail { outcome: Outcome::Unknown, ..shutting_down() }),
            Err(_) => {
                let text = "no majority confirmed the new log start in time; `dlog cluster health` \
                            shows which replicas are missing";
                Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text))
            }
        }
    }
}
