//! Asks a log's leader why other replicas don't lead, and tells it whom an operator has chosen.

use crate::api::lookup;
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, NodeId, PartitionIndex};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::shard::shard_of;
use dlog_protocol::v1::{DescribeLeaderRequest, JudgeRequest, JudgeResponse, LeaderDescription};
use dlog_protocol::{TopicRef, message};
use dlog_replication::leadership::preferred;
use std::collections::BTreeMap;

/// Says for each replica of a partition why it doesn't lead.
///
/// # Errors
/// The partition isn't known, or this node doesn't lead it.
pub async fn describe(
    context: &NodeContext,
    caller: &Caller,
    request: DescribeLeaderRequest,
) -> Result<LeaderDescription, ErrorDetail> {
    let catalogue = context.catalogue();
    let wanted = TopicRef::try_from(request.topic)?;
    let topic = lookup::topic_for(caller, Operation::Describe, &catalogue, &wanted)?;
    let partition = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?;
    let leader = context.leading_replica(partition.log)?.0.replica;
    let shard = &context.shards[shard_of(leader, context.shards.len())];
    shard.refresh_status_of(Some(vec![leader])).await;
    let conditions = context.conditions();
    let others = partition.nodes().into_iter().filter(|node| *node != context.node_id());
    let followers = others.map(|node| {
        let reason = context.why_follows(&conditions, partition.log, node);
        message!(FollowerReason {
            node: catalogue.node_name(node),
            code: reason.code().to_owned(),
            detail: reason.to_string(),
        })
    });
    Ok(message!(LeaderDescription {
        leader: context.config.name.clone(),
        preferred: catalogue.node_name(preferred(&catalogue, partition).node()),
        followers: followers.collect(),
    }))
}

/// Why these nodes can't take over the logs that `leader` leads. With `is_order`, the others take
/// over without a wait.
///
/// A leader that doesn't answer refuses nothing, since it still follows the catalogue by itself.
pub async fn ask(
    context: &NodeContext,
    leader: NodeId,
    candidates: &BTreeMap<LogId, NodeId>,
    is_order: bool,
) -> BTreeMap<LogId, String> {
    let candidates = candidates.iter().map(|(log, node)| (log.0, node.0)).collect();
    let request = message!(JudgeRequest { candidates: candidates, is_order: is_order });
    let answer = if leader == context.node_id() {
        judge(context, &request)
    } else {
        context.peers.judge(leader, request).await.unwrap_or_default()
    };
    answer.refusals.into_iter().map(|(log, fault)| (LogId(log), fault)).collect()
}

/// The leader's side of [`ask`].
pub(crate) fn judge(context: &NodeContext, request: &JudgeRequest) -> JudgeResponse {
    let conditions = context.conditions();
    let mut answer = JudgeResponse::default();
    for (&log, &node) in &request.candidates {
        let reason = context.why_follows(&conditions, LogId(log), NodeId(node));
        if reason.is_failed_check() {
            answer.refusals.insert(log, reason.to_string());
        } else if request.is_order {
            context.leaderships.order(LogId(log), NodeId(node), context.clock.now());
        }
    }
    answer
}
