//! Reads records from a replica's files, for the backup of a survivor.

use crate::api::lookup;
use crate::state::context::NodeContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{Offset, PartitionIndex, ShardId};
use dlog_node_runtime::auth::{Caller, Direction, Operation};
use dlog_node_runtime::base::errors::shutting_down;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::shard_of;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{SalvageRequest, SalvageResponse};
use dlog_recovery::salvage::Salvage;
use dlog_storage::inspect::{self, LogEnds};
use dlog_storage::{OsDisk, StorageError};
use prost::Message;

/// The next records that an ordinary read doesn't give.
///
/// # Errors
/// `not_leader` without a replica; `unavailable` if its files can't be read now.
pub async fn read(
    context: &NodeContext,
    caller: &Caller,
    request: SalvageRequest,
) -> Result<SalvageResponse, ErrorDetail> {
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(
        caller,
        Operation::Read,
        &catalogue,
        &TopicRef::try_from(request.topic.clone())?,
    )?;
    let log = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?.log;
    let handle = context.find_replica(log).map_or_else(|| context.replica(log), Ok)?;
    caller.check_quota(Direction::Consume)?;
    let unavailable =
        |text: String| ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Storage, text);
    if !handle.progress().is_stopped {
        if !request.with_unconfirmed {
            return Ok(SalvageResponse { next: request.from, ..SalvageResponse::default() });
        }
        if handle.reader().is_none_or(|reader| reader.last().next_offset.0 < request.log_end) {
            return Err(unavailable("the last records aren't in a segment yet".to_owned()));
        }
    }
    let data_dir = context.config.data_dir.clone();
    let shard = ShardId(shard_of(handle.replica, context.shards.len()) as u16);
    // The first pass goes on if its client gives up, so that the next request finds it done.
    let mut begun = handle.salvage.clone().lock_owned().await;
    let _permit = context.memory().reads.acquire().await;
    let read = move || -> anyhow::Result<SalvageResponse> {
        let disk = OsDisk::new(data_dir)?;
        let continues = |first: &SalvageRequest| {
            first.from <= request.from
                && SalvageRequest { from: first.from, ..request.clone() } == *first
        };
        let (first, salvage) = match begun.take().filter(|(first, _)| continues(first)) {
            Some(known) => known,
            None => (request.clone(), first_pass(&disk, shard, &handle, &request)?),
        };
        let from = Offset(request.from).max(handle.log_start());
        let end = salvage.end().min(Offset(request.log_end));
        if from >= end {
            return Ok(SalvageResponse { next: request.from, ..SalvageResponse::default() });
        }
        let part = salvage.read(&disk, from);
        *begun = if part.next.0 < request.log_end { Some((first, salvage)) } else { None };
        let next = part.next.0;
        let is_unreadable = part.batches.is_none();
        let has_undecided = part.has_undecided;
        Ok(SalvageResponse {
            batches: part.batches.into_iter().flatten().map(|(_, bytes)| bytes).collect(),
            next,
            is_unreadable,
            has_undecided,
        })
    };
    let answer = tokio::task::spawn_blocking(read).await.map_err(|_| shutting_down())?;
    let answer = answer.map_err(|error| unavailable(error.to_string()))?;
    caller.charge(Direction::Consume, answer.encoded_len());
    Ok(answer)
}

fn first_pass(
    disk: &OsDisk,
    shard: ShardId,
    handle: &ReplicaHandle,
    request: &SalvageRequest,
) -> Result<Salvage, StorageError> {
    let progress = handle.progress();
    let ends = LogEnds { log_end: progress.log_end, commit: progress.commit, ..LogEnds::default() };
    let mut salvage = Salvage::new(handle.log, ends, request.with_unconfirmed);
    inspect::segments(
        disk,
        (shard, handle.log, handle.replica),
        Offset(request.from),
        &mut |at| salvage.take(at),
    )?;
    Ok(salvage)
}
