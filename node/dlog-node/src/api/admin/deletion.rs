//! Counts the records that a change of a topic's settings would delete.

use super::refuse_setting;
use crate::api::lookup;
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{Offset, PartitionIndex, TimestampMs};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::shard::read::{PartitionReader, TimeQuery};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::retention::limits_of;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{Deletion, DescribeDeletionRequest};
use dlog_replication::TopicSettings;
use dlog_storage::log::offset_times::SEGMENTS_REMEMBERED;
use dlog_storage::log::retention::{RetentionLimits, forecast, is_oversized};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// What is older than the limit within this time counts, since nobody could undo the change sooner.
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
    let changes =
        topic.settings.changes(&request.config, topic.replicas).map_err(refuse_setting)?;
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
    let local =
        if compacts { None } else { expired_below(context, &handle, &after, deadline).await? };
    let is_estimate = local.is_some_and(|local| local.is_estimate);
    let local = local.map(|local| local.below);
    let start = handle.log_start();
    let to = local.unwrap_or(end).max(handle.local_start()).min(end);
    let records = PartitionReader::committed(&handle).count_records(start..to.max(start)).await?;
    let records = records.saturating_sub(context.skipped_in(&handle, start..to));
    Ok(Deletion {
        records,
        is_upper_bound: records > 0
            && (is_estimate || local < Some(to) || progress.has_transactions),
    })
}

#[derive(Clone, Copy)]
struct Expired {
    below: Offset,
    is_estimate: bool,
}

async fn expired_below(
    context: &NodeContext,
    handle: &Arc<ReplicaHandle>,
    settings: &TopicSettings,
    deadline: Instant,
) -> Result<Option<Expired>, ErrorDetail> {
    let Some(mut segments) = handle.reader().and_then(|reader| reader.segments()) else {
        return Ok(None);
    };
    let ages = handle.ages().clone();
    let now = context.clock.now();
    let wall = wall_clock();
    for segment in &mut segments {
        // The replicas agree on ages only while the topic has a limit.
        segment.written = segment.written.min(ages.dated(*segment, now, Some(wall)).written);
    }
    let limits = RetentionLimits { segment_ms: None, ..limits_of(settings) };
    let then = TimestampMs(wall.0 + HORIZON_MS);
    let mut below = forecast(&segments, limits, then);
    let kept = &segments[segments.partition_point(|segment| segment.end <= below)..];
    let reader = PartitionReader::committed(handle);
    if let Some(keep) = limits.bytes.filter(|keep| is_oversized(kept, *keep)) {
        below = below.max(reader.start_of_last_bytes(keep).await?);
    }
    let (Some(ms), Some(first)) = (limits.ms, kept.first()) else {
        return Ok(Some(Expired { below, is_estimate: false }));
    };

    // A segment with one new record may begin with old ones. A replica remembers when its last
    // segments began, and only timestamps tell more.
    let is_old = ages.seen.age_of_first(Some(first), now) + HORIZON_MS as u64 > ms;
    if !is_old && kept.len() <= SEGMENTS_REMEMBERED {
        return Ok(Some(Expired { below, is_estimate: false }));
    }
    let query = TimeQuery::AtOrAfter(TimestampMs(then.0.saturating_sub_unsigned(ms)));
    let young = reader.find_time(query, first.end, deadline).await?.unwrap_or(first.end);
    let says_nothing = young <= first.start && is_old;
    let old = if says_nothing { first.end } else { young };
    Ok(Some(Expired { below: below.max(old), is_estimate: old > below }))
}
