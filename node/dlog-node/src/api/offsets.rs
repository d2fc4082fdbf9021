//! Returns the first and last offsets of partitions. Without `local`, only a leader answers, after
//! a majority has confirmed its leadership. So the answer includes all records acked before the
//! request. With `local` and `linearizable`, any replica gives the same guarantee: it asks the
//! leader, and waits until it can return all these records. For committed readers, an open
//! transaction ends the log earlier.

use super::{each_partition, lookup};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, Offset, PartitionIndex};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::shard::read::{PartitionReader, TimeQuery};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::replicas::ends::EndAsked;
use dlog_protocol::v1::{ListOffsetsRequest, ListOffsetsResponse, PartitionOffsets};
use dlog_protocol::{Isolation, ListOffsetsInput};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for a majority to confirm a leader: several elections.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(5);

/// A running request to one partition.
struct Asked {
    handle: Arc<ReplicaHandle>,
    /// The pending read index; `None` if the replica's own high watermark is enough.
    answer: Option<EndAsked>,
    /// Whether all records below the answer must be readable on this replica.
    readable: bool,
    /// The term in which the replica must still lead.
    led_in: Option<dlog_core::Term>,
}

/// Returns the offsets of each partition, or its error.
///
/// # Errors
/// If the topic isn't known.
pub async fn list(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ListOffsetsRequest,
) -> Result<ListOffsetsResponse, ErrorDetail> {
    let request = ListOffsetsInput::try_from(request)?;
    let deadline = Instant::now() + READ_INDEX_TIMEOUT;
    let wanted = wanted(context, caller, &request)?;
    // Send all requests before waiting for an answer, so that their read indexes run in parallel.
    let asked: Vec<(PartitionIndex, Result<Asked, ErrorDetail>)> = wanted
        .into_iter()
        .map(|(partition, log)| (partition, log.and_then(|log| ask(context, log, &request))))
        .collect();
    let request = &request;
    let visit = |(partition, asked): (PartitionIndex, Result<Asked, ErrorDetail>)| async move {
        match async { asked?.offsets(context, request, deadline).await }.await {
            Ok(offsets) => PartitionOffsets { partition: partition.0, ..offsets },
            Err(error) => PartitionOffsets {
                partition: partition.0,
                error: Some(context.error_message(error)),
                ..PartitionOffsets::default()
            },
        }
    };
    Ok(ListOffsetsResponse {
        partitions: each_partition(asked.into_iter().map(visit).collect()).await,
    })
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

fn ask(
    context: &NodeContext,
    log: LogId,
    request: &ListOffsetsInput,
) -> Result<Asked, ErrorDetail> {
    if request.local {
        let handle = context.replica(log)?;
        let answer = request.linearizable.then(|| handle.ask_for_end()).transpose()?;
        return Ok(Asked { handle, answer, readable: request.linearizable, led_in: None });
    }
    let (handle, progress) = context.leading_replica(log)?;
    let answer = Some(handle.ask_for_end()?);
    Ok(Asked { handle, answer, readable: false, led_in: Some(progress.term) })
}

impl Asked {
    async fn offsets(
        self,
        context: &NodeContext,
        request: &ListOffsetsInput,
        deadline: Instant,
    ) -> Result<PartitionOffsets, ErrorDetail> {
        let isolation = request.isolation;
        let is_confirmed = self.answer.is_some();
        let high_watermark = match self.answer {
            Some(answer) => answer.answer(deadline).await?,
            None => self.handle.progress().high_watermark,
        };
        self.led_in.map_or(Ok(()), |term| self.handle.check_leads_in(term))?;
        if self.readable {
            self.handle.in_segments(high_watermark, deadline).await?;
        }
        let end = match isolation {
            Isolation::Committed if is_confirmed => {
                self.handle.stable_end(high_watermark, deadline).await?
            }
            Isolation::Committed => self.handle.progress().last_stable().min(high_watermark),
            _ => high_watermark,
        };
        let log_start = log_start(&self.handle, high_watermark);
        let reader = PartitionReader::new(&self.handle, isolation);
        let at_offset = match request.at {
            Some(at) => reader.find_time(TimeQuery::AtOrAfter(at), end, deadline).await?,
            None => None,
        };
        let last_records_offset = match request.last_records {
            Some(count) => Some(reader.last_visible_records(count, end, deadline).await?.0),
            None => None,
        };
        let records_below = match request.count_below {
            Some(below) => {
                let offsets = log_start..below.min(high_watermark).max(log_start);
                Some(
                    reader
                        .count_records(offsets.clone())
                        .await?
                        .saturating_sub(context.skipped_in(&self.handle, offsets)),
                )
            }
            None => None,
        };
        Ok(PartitionOffsets {
            at_offset: at_offset.map(|offset| offset.0),
            last_records_offset,
            records_below,
            ..marks(&self.handle, end, high_watermark)
        })
    }
}

fn log_start(handle: &ReplicaHandle, high_watermark: Offset) -> Offset {
    // After a snapshot, the committed start may be above the end that this replica knows.
    handle.committed_log_start().min(high_watermark).max(handle.log_start())
}

/// The offsets of a replica whose log ends at `end` for its reader.
pub fn marks(handle: &ReplicaHandle, end: Offset, high_watermark: Offset) -> PartitionOffsets {
    let log_start = log_start(handle, high_watermark);
    let compacted = handle.compacted();
    PartitionOffsets {
        log_start: log_start.0,
        hidden_below_start: handle.hidden_below(log_start),
        high_watermark: end.0,
        uncommitted_end: high_watermark.0,
        has_transactions: handle.progress().has_transactions,
        compacted_to: compacted.to.0,
        tombstones_below: compacted.tombstones_below.0,
        ..PartitionOffsets::default()
    }
}
