//! Describes tiered partitions, from the reports of their leaders.

use crate::api::admin::delete::view_of;
use crate::api::lookup;
use crate::cluster::tier_check::{PEER_TIMEOUT, STORE_TIMEOUT};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{DescribeTierResponse, PartitionTier, TopicSelector};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The listings that a node runs at the same time for one report.
const LISTINGS_AT_ONCE: usize = 32;

/// Reports by log id.
type Reports = BTreeMap<u64, PartitionTier>;

/// The partitions that are or were tiered, of one topic or of all that the caller may see.
///
/// # Errors
/// If the topic isn't known, or the caller may not describe it.
pub async fn describe(
    context: &Arc<NodeContext>,
    caller: &Caller,
    selector: Option<TopicSelector>,
) -> Result<DescribeTierResponse, ErrorDetail> {
    let catalogue = context.catalogue();
    let mut topics = match selector {
        Some(_) => vec![lookup::topic_for(
            caller,
            Operation::Describe,
            &catalogue,
            &TopicRef::try_from(selector)?,
        )?],
        None => catalogue.topics().filter(|info| caller.sees_topic(info.name.as_str())).collect(),
    };
    topics.retain(|info| info.was_tiered);
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let mut reports = gather(context, &catalogue, &topics).await;
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(catalogue.partitions_of(topic.topic).map(|partition| PartitionTier {
            topic: topic.name.to_string(),
            partition: partition.index.0,
            enabled: topic.settings.remote_storage(),
            ..reports.remove(&partition.log.0).unwrap_or_default()
        }));
    }
    Ok(DescribeTierResponse { partitions })
}

/// Asks the leader of each partition, or without one, the replica that knows most.
async fn gather(
    context: &Arc<NodeContext>,
    catalogue: &Catalogue,
    topics: &[&TopicInfo],
) -> Reports {
    let ids = Vec::from_iter(topics.iter().map(|info| info.topic));
    let view = view_of(context, catalogue, ids.iter().copied()).await;
    let mut by_node: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
    for best in ids
        .into_iter()
        .flat_map(|topic| catalogue.partitions_of(topic))
        .filter_map(|it| view.best(it.log))
    {
        by_node.entry(ReplicaId(best.replica).node()).or_default().push(best.log);
    }
    let mut asked = JoinSet::new();
    for (node, logs) in by_node {
        let context = Arc::clone(context);
        asked.spawn(async move {
            if node == context.node_id() {
                report(&context, logs).await
            } else {
                context.peers.tier_report(node, logs, PEER_TIMEOUT).await.unwrap_or_default().logs
            }
        });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// Reports those of the logs that have a replica on this node.
pub async fn report(context: &NodeContext, logs: Vec<u64>) -> Reports {
    let turns = Arc::new(Semaphore::new(LISTINGS_AT_ONCE));
    let deadline = Instant::now() + STORE_TIMEOUT;
    let mut reports = JoinSet::new();
    for replica in logs.into_iter().filter_map(|log| context.replicas.get(LogId(log))) {
        let turns = Arc::clone(&turns);
        reports.spawn(async move {
            let listing = async {
                let _turn = turns.acquire().await;
                replica.tiered_objects().await
            };
            // The offsets first: the listing then has at least the objects that they promise.
            let offsets = offsets(&replica);
            let (objects, bytes) = timeout_at(deadline, listing).await.ok().flatten().unzip();
            (replica.log.0, PartitionTier { objects, bytes, ..offsets })
        });
    }
    reports.join_all().await.into_iter().collect()
}

fn offsets(replica: &ReplicaHandle) -> PartitionTier {
    // The offsets only rise, so reading the lowest first keeps them in order.
    let log_start = replica.log_start();
    let status = replica.tier_status();
    PartitionTier {
        log_start: log_start.0,
        local_start: status.local_start.0,
        tiered_end: status.tiered_end.0,
        high_watermark: replica.progress().high_watermark.0,
        behind_bytes: status.behind_bytes,
        ..PartitionTier::default()
    }
}
