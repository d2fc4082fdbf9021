//! Counts the records that a change of a topic's settings would delete.

use super::refuse_setting;
use crate::api::lookup;
use crate::auth::{Caller, Operation};
use crate::base::clock::wall_clock;
use crate::shard::read::PartitionReader;
use crate::shard::replicas::ReplicaHandle;
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{Offset, PartitionIndex, TimestampMs};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{Deletion, DescribeDeletionRequest};
use dlog_replication::TopicSettings;
use dlog_storage::log::retention::{RetentionLimits, forecast};
use std::time::Duration;
use tokio::time::Instant;

/// What goes within this time counts, since nobody could undo the change sooner.
const HORIZON_MS: i64 = 60_000;
const SEGMENTS_WITHIN: Duration = Duration::from_secs(2);

/// # Errors
/// `not_leader`; `invalid_argument` for a setting.
pub async fn describe(
    context: &NodeContext,
    caller: &Caller,
    request: DescribeDeletionRequest,
) -> Result<Deletion, ErrorDetail> {
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(
        caller,
        Operation::Describe,
        &catalogue,
        &TopicRef::try_from(request.topic)?,
    )?;
    let log = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?.log;
    let changes = topic
        .settings
        .changes(&request.config, topic.replicas, catalogue.level())
        .map_err(refuse_setting)?;
    let after = topic.settings.altered(&changes).map_err(refuse_setting)?;
    let compacts = after.compacts_more_than(&topic.settings);
    if !compacts && !after.expires_more_than(&topic.settings) {
        return Ok(Deletion::default());
    }
    let (handle, progress) = context.leading_replica(log)?;
    let deadline = Instant::now() + SEGMENTS_WITHIN;
    let end = handle.ask_for_end()?.answer(deadline).await?;
    handle.in_segments(end, deadline).await?;
    // Only a pass over all keys could tell what compaction removes, and only the store knows its
    // objects.
    let local = if compacts { None } else { expired_below(context, &handle, &after) };
    let start = handle.log_start();
    let to = local.unwrap_or(end).max(handle.local_start()).min(end);
    let records = PartitionReader::committed(&handle).count_records(start..to.max(start)).await?;
    let records = records.saturating_sub(context.skipped_in(&handle, start..to));
    Ok(Deletion {
        records,
        is_upper_bound: records > 0 && (local < Some(to) || progress.has_transactions),
    })
}

fn expired_below(
    context: &NodeContext,
    handle: &ReplicaHandle,
    settings: &TopicSettings,
) -> Option<Offset> {
    let mut segments = handle.reader()?.segments()?;
    let ages = handle.ages();
    let wall = wall_clock();
    for segment in &mut segments {
        // The replicas agree on ages only while the topic has a limit.
        segment.written =
            segment.written.min(ages.dated(*segment, context.clock.now(), Some(wall)).written);
    }
    let limits = RetentionLimits {
        bytes: settings.retention_bytes(),
        ms: settings.retention_ms(),
        segment_ms: None,
    };
    Some(forecast(&segments, limits, TimestampMs(wall.0 + HORIZON_MS)))
}
