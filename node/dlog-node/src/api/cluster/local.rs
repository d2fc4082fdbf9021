//! What this node has by itself: its catalogue, its replicas and the committed offsets in them.
//! Nothing here asks another node or needs a leader, so the survivor of a cluster can be backed up.

use crate::state::context::NodeContext;
use crate::state::coordinator_states::log_of;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{COORDINATORS, MIB};
use dlog_groups::committed_offsets;
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::{invalid_argument, shutting_down};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::v1::{
    self, LocalPartition, LocalPosition, LocalReplica, LocalTopic, OpenTransaction,
};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_replication::settings::Setting;
use std::time::Duration;
use tokio::time::Instant;

/// A page ends with the item that makes it about this large.
const PAGE_BYTES: usize = MIB;
/// About the size of a partition, a setting, or a position without its texts.
const ITEM_BYTES: usize = 64;
/// How long one page waits for replicas with open transactions to stand still.
const SETTLE_WITHIN: Duration = Duration::from_secs(1);

/// A page of the topics, with the state of this node's replicas.
///
/// # Errors
/// `not_yet_available` if the node doesn't know the cluster yet.
pub async fn topics(
    context: &NodeContext,
    caller: &Caller,
    request: v1::LocalTopicsRequest,
) -> Result<v1::LocalTopicsResponse, ErrorDetail> {
    let catalogue = context.catalogue();
    let deadline = Instant::now() + SETTLE_WITHIN;
    if catalogue.nodes().next().is_none() {
        let text = "this node hasn't received the cluster's metadata yet, so it has no topics";
        return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text));
    }
    let mut topics = Vec::new();
    let mut bytes = 0;
    for info in catalogue.topics() {
        if info.topic.0 <= request.after
            || info.name.is_reserved()
            || !caller.sees_topic(info.name.as_str())
        {
            continue;
        }
        let mut topic = without_partitions(info);
        for partition in catalogue.partitions_of(info.topic) {
            let replica = match context.find_replica(partition.log) {
                Some(handle) => Some(replica(&handle, deadline).await),
                None => None,
            };
            topic
                .partitions
                .push(LocalPartition { nodes: nodes_of(&catalogue, partition), replica });
        }
        bytes += (topic.config.len() + topic.partitions.len()) * ITEM_BYTES;
        topics.push(topic);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(v1::LocalTopicsResponse { topics })
}

fn without_partitions(info: &TopicInfo) -> LocalTopic {
    let config = info.settings.listed();
    let is_own = |key: &&String| {
        Setting::named(key).is_ok_and(|setting| info.settings.own(setting).is_some())
    };
    LocalTopic {
        name: info.name.to_string(),
        id: info.topic.0,
        replicas: info.replicas,
        config_defaults: config.keys().filter(|key| !is_own(key)).cloned().collect(),
        config,
        partitions: Vec::new(),
    }
}

fn nodes_of(catalogue: &Catalogue, partition: &PartitionInfo) -> Vec<String> {
    partition.intended.iter().map(|replica| catalogue.node_name(replica.node())).collect()
}

/// The state of a replica. If it keeps changing while transactions are open, it ends before them.
async fn replica(handle: &ReplicaHandle, deadline: Instant) -> LocalReplica {
    if handle.progress().is_stopped {
        // An ordinary read gets nothing, so all its records count as unconfirmed.
        let log_start = handle.log_start().0;
        let local_start = handle.local_start().0;
        let log_end = handle.progress().log_end.0;
        let bytes = handle.stored_bytes();
        return LocalReplica {
            log_start,
            local_start,
            end: log_start,
            log_end,
            bytes,
            ..LocalReplica::default()
        };
    }
    let (progress, end, open_transactions) = loop {
        let _ = handle.in_segments(handle.progress().high_watermark, deadline).await;
        let progress = handle.progress();
        let stable = progress.stable_bound();
        if stable == progress.read_bound {
            break (progress, stable, Vec::new());
        }
        // The list is as of the end only if nothing has happened meanwhile.
        let open = open_transactions(handle).await;
        if !open.is_empty()
            && progress.read_bound == progress.high_watermark
            && progress == handle.progress()
        {
            break (progress, progress.read_bound, open);
        }
        if Instant::now() >= deadline {
            break (progress, stable, Vec::new());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    let compacted = handle.compacted();
    LocalReplica {
        log_start: handle.log_start().0,
        local_start: handle.local_start().0,
        end: end.0,
        log_end: progress.log_end.0,
        open_transactions,
        compacted_to: compacted.to.0,
        tombstones_below: compacted.tombstones_below.0,
        has_transactions: progress.has_transactions,
        bytes: handle.stored_bytes(),
        tier_damage: handle.tiering.objects.damage().map(|damage| v1::TierDamage {
            from: damage.offsets.start.0,
            to: damage.offsets.end.0,
            description: damage.to_string(),
        }),
    }
}

async fn open_transactions(handle: &ReplicaHandle) -> Vec<OpenTransaction> {
    let open = handle.producers().await.into_iter().filter_map(|status| {
        Some(OpenTransaction {
            producer_id: status.producer.id.0,
            first_offset: status.open_from?.0,
        })
    });
    open.collect()
}

/// A page of the committed offsets of one coordinator. Those of open transactions don't count.
///
/// # Errors
/// `invalid_argument` if there is no such coordinator.
pub async fn positions(
    context: &NodeContext,
    caller: &Caller,
    v1::LocalPositionsRequest { coordinator, after }: v1::LocalPositionsRequest,
) -> Result<v1::LocalPositionsResponse, ErrorDetail> {
    if coordinator >= COORDINATORS {
        return Err(invalid_argument(format!(
            "coordinator is {coordinator}, 0 to {} are allowed",
            COORDINATORS - 1
        )));
    }
    let catalogue = context.catalogue();
    let log = log_of(coordinator);
    let handle = context.find_replica(log);
    // The state of a replica that can't start may be old. The log doesn't exist before the first
    // group does.
    let lacked = if handle.as_ref().is_none_or(|it| it.progress().is_stopped) {
        catalogue.partition_of_log(log)
    } else {
        None
    };
    let only_on = lacked.map(|info| nodes_of(&catalogue, info)).unwrap_or_default();
    let Some(handle) = handle else {
        return Ok(v1::LocalPositionsResponse { positions: Vec::new(), only_on });
    };
    let state = context.coordinator_states.of(handle.replica);
    let caller = caller.clone();
    let read = move || {
        let seen = committed_offsets::of_all_groups(&*state).into_iter().filter_map(
            |(group, (topic, index), at)| {
                let is_seen = caller.sees_group(&group)
                    && caller.sees_topic(catalogue.topic(topic)?.name.as_str());
                if !is_seen {
                    return None;
                }
                let offset = at.next_offset()?.0;
                let topic_id = topic.0;
                let partition = index.0;
                Some(LocalPosition {
                    group,
                    topic_id,
                    partition,
                    offset,
                    metadata: at.metadata,
                    committed_ms: at.at_ms,
                })
            },
        );
        page(seen.collect(), after.as_ref())
    };
    let positions = tokio::task::spawn_blocking(read).await.map_err(|_| shutting_down())?;
    Ok(v1::LocalPositionsResponse { positions, only_on })
}

/// The first positions that follow `after`.
fn page(mut all: Vec<LocalPosition>, after: Option<&LocalPosition>) -> Vec<LocalPosition> {
    fn key(at: &LocalPosition) -> (&str, u64, u32) {
        (&at.group, at.topic_id, at.partition)
    }
    all.retain(|at| after.is_none_or(|after| key(at) > key(after)));
    all.sort_by(|a, b| key(a).cmp(&key(b)));
    let mut bytes = 0;
    let fitting = all.into_iter().take_while(|at| {
        let fits = bytes < PAGE_BYTES;
        bytes += ITEM_BYTES + at.group.len() + at.metadata.len();
        fits
    });
    fitting.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_have_each_position_once() {
        let at = |number: u32| LocalPosition {
            group: (number % 11).to_string(),
            partition: number,
            metadata: "m".repeat(4096),
            ..LocalPosition::default()
        };
        let (all, mut pages) = (Vec::from_iter((0..600).map(at)), vec![]);
        let mut last = None;
        while pages.is_empty() || last.is_some() {
            let mut next = page(all.clone(), last.as_ref());
            pages.push(Vec::from_iter(next.iter().map(|at| at.partition)));
            last = next.pop();
        }
        let mut found = pages.concat();
        found.sort_unstable();
        assert_eq!((pages.len(), found), (4, Vec::from_iter(0..600)), "the last page is empty");
    }
}
