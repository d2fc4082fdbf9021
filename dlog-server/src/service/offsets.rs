//! Returns the first and last offsets of partitions. Without `local`, only a leader answers, after
//! a majority has confirmed its leadership. So the answer includes all records acked before the
//! request. With `local` and `linearizable`, any replica gives the same guarantee: it asks the
//! leader, and waits until it can return all these records.

use super::errors::{from_storage, to_status, to_wire};
use super::lookup;
use crate::context::NodeContext;
use crate::gate::{Caller, Operation};
use crate::replicas::ReplicaHandle;
use crate::shard::inbox::{ReplyResult, ShardMessage};
use dlog_consensus::Reply;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, Offset, PartitionIndex, TimestampMs};
use dlog_protocol::ListOffsetsInput;
use dlog_protocol::v1::{ListOffsetsRequest, ListOffsetsResponse, PartitionOffsets};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::Status;

/// Longest wait for a majority to confirm a leader: several elections.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(5);

/// A running request to one partition.
struct Asked {
    handle: Arc<ReplicaHandle>,
    /// The pending read index; `None` if the replica's own high watermark is enough.
    answer: Option<EndAsked>,
    /// Whether all records below the answer must be readable on this replica.
    readable: bool,
}

/// Returns the offsets of each partition, or its error.
///
/// # Errors
/// If the topic isn't known.
pub async fn list(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ListOffsetsRequest,
) -> Result<ListOffsetsResponse, Status> {
    let request = ListOffsetsInput::try_from(request).map_err(|error| to_status(context, error))?;
    let deadline = Instant::now() + READ_INDEX_TIMEOUT;
    let wanted = wanted(context, caller, &request).map_err(|error| to_status(context, error))?;
    // Send all requests before waiting for an answer, so that their read indexes run in parallel.
    let asked: Vec<(PartitionIndex, Result<Asked, ErrorDetail>)> = wanted
        .into_iter()
        .map(|(partition, log)| (partition, log.and_then(|log| ask(context, log, &request))))
        .collect();
    let mut partitions = Vec::with_capacity(asked.len());
    for (partition, asked) in asked {
        let result = match asked {
            Ok(asked) => asked.offsets(&request, deadline).await,
            Err(error) => Err(error),
        };
        partitions.push(match result {
            Ok(offsets) => PartitionOffsets { partition: partition.0, ..offsets },
            Err(error) => PartitionOffsets {
                partition: partition.0,
                error: Some(to_wire(context, error)),
                ..PartitionOffsets::default()
            },
        });
    }
    Ok(ListOffsetsResponse { partitions })
}

/// The requested partitions in order, each with its log or an error.
#[expect(clippy::type_complexity, reason = "a list that only its caller takes apart")]
fn wanted(
    context: &NodeContext,
    caller: &Caller,
    request: &ListOffsetsInput,
) -> Result<Vec<(PartitionIndex, Result<LogId, ErrorDetail>)>, ErrorDetail> {
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(caller, Operation::Describe, &catalogue, &request.topic)?;
    if request.partitions.is_empty() {
        let all = catalogue.partitions_of(topic.topic);
        let here = all.filter(|p| !request.local || context.replicas.get(p.log).is_some());
        return Ok(here.map(|p| (p.index, Ok(p.log))).collect());
    }
    let log = |number| lookup::partition(&catalogue, topic, number).map(|p| p.log);
    Ok(request.partitions.iter().map(|number| (*number, log(*number))).collect())
}

fn ask(context: &NodeContext, log: LogId, request: &ListOffsetsInput) -> Result<Asked, ErrorDetail> {
    if request.local {
        let handle = context.replica(log)?;
        let answer = request.linearizable.then(|| ask_for_end(&handle)).transpose()?;
        return Ok(Asked { handle, answer, readable: request.linearizable });
    }
    let (handle, _) = lookup::leading_replica(context, log)?;
    let answer = Some(ask_for_end(&handle)?);
    Ok(Asked { handle, answer, readable: false })
}

/// A pending request for the end of a log.
pub struct EndAsked(oneshot::Receiver<ReplyResult>);

/// Requests the end of a log, without waiting for the answer.
///
/// # Errors
/// `shutting_down`.
pub fn ask_for_end(handle: &ReplicaHandle) -> Result<EndAsked, ErrorDetail> {
    let (reply, answer) = oneshot::channel();
    match handle.inbox.send(ShardMessage::ReadIndex { replica: handle.replica, reply }) {
        true => Ok(EndAsked(answer)),
        false => Err(super::errors::shutting_down()),
    }
}

impl EndAsked {
    /// Waits for the answer. It is the same as that of [`read_index`].
    ///
    /// # Errors
    /// As [`read_index`].
    pub async fn answer(self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        match tokio::time::timeout_at(deadline, self.0).await {
            Ok(Ok(Ok(Reply::ReadIndex { high_watermark, .. }))) => Ok(high_watermark),
            Ok(Ok(Ok(other))) => {
                let text = format!("the shard answered a read index with {other:?}; this is a fault in dlog");
                Err(ErrorDetail::rejected(ErrorCode::Internal, Stage::Replication, text))
            }
            Ok(Ok(Err(error))) => Err(error),
            Ok(Err(_)) => Err(super::errors::shutting_down()),
            Err(_) => {
                let text =
                    "no majority confirmed the leader in time; `dlog cluster health` says which replicas are missing";
                Err(ErrorDetail::rejected(ErrorCode::Timeout, Stage::Replication, text))
            }
        }
    }
}

/// The end of the log, confirmed by a majority. All records acked before the call are below it. A
/// follower asks the leader, so the result may be greater than the end of the readable records on
/// this replica.
///
/// # Errors
/// `not_leader` and other answers of the replica; `timeout` at the deadline.
pub async fn read_index(handle: &ReplicaHandle, deadline: Instant) -> Result<Offset, ErrorDetail> {
    ask_for_end(handle)?.answer(deadline).await
}

/// Waits until all records below `end` are readable on this replica.
///
/// # Errors
/// `not_yet_available` at the deadline, or if the replica is deleted.
pub async fn readable(handle: &ReplicaHandle, end: Offset, deadline: Instant) -> Result<(), ErrorDetail> {
    let _awaiting = handle.inbox.await_news();
    let mut watch = handle.watch();
    let readable = watch.wait_for(|progress| progress.read_bound >= end);
    if matches!(tokio::time::timeout_at(deadline, readable).await, Ok(Ok(_))) {
        return Ok(());
    }
    let has = handle.progress().read_bound;
    let text = format!(
        "the partition ends at {end}, and this replica has {has} so far; ask again in a moment, or the partition's leader"
    );
    Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text))
}

impl Asked {
    async fn offsets(self, request: &ListOffsetsInput, deadline: Instant) -> Result<PartitionOffsets, ErrorDetail> {
        let high_watermark = match self.answer {
            Some(answer) => answer.answer(deadline).await?,
            None => self.handle.progress().high_watermark,
        };
        if self.readable {
            readable(&self.handle, high_watermark, deadline).await?;
        }
        let log_start = self.handle.log_start();
        let at_offset = match request.at {
            Some(at) => find_time(&self.handle, at, high_watermark, deadline).await?,
            None => None,
        };
        Ok(PartitionOffsets {
            log_start: log_start.0,
            high_watermark: high_watermark.0,
            at_offset: at_offset.map(|offset| offset.0),
            last_records_offset: request.last_records.map(|n| last_records(n, log_start, high_watermark).0),
            ..PartitionOffsets::default()
        })
    }
}

/// The offset at which the last `count` records below `end` begin. Offsets have no gaps, so they
/// can be counted.
fn last_records(count: u64, log_start: Offset, end: Offset) -> Offset {
    Offset(end.0.saturating_sub(count)).max(log_start)
}

/// The offset of the first committed record with time stamp `at` or a later one. Waits until all
/// committed records are readable on this replica.
async fn find_time(
    handle: &ReplicaHandle,
    at: TimestampMs,
    end: Offset,
    deadline: Instant,
) -> Result<Option<Offset>, ErrorDetail> {
    readable(handle, end, deadline).await?;
    let Some(reader) = handle.reader().cloned() else { return Ok(None) };
    let found = tokio::task::spawn_blocking(move || reader.offset_for_time(at, end)).await;
    found.map_err(|_| super::errors::shutting_down())?.map_err(|error| {
        handle.report(&error);
        from_storage(&error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_records_begin_at_the_log_start_at_least() {
        assert_eq!(last_records(3, Offset(0), Offset(10)), Offset(7));
        assert_eq!(last_records(30, Offset(0), Offset(10)), Offset(0));
        assert_eq!(last_records(30, Offset(4), Offset(10)), Offset(4));
        assert_eq!(last_records(0, Offset(4), Offset(10)), Offset(10));
    }
}
