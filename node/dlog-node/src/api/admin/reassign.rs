//! Moves many partitions at once, and chooses their leaders. The commands are those of
//! [`relocate`](super::relocate()) and [`transfer`](super::transfer()), but all partitions share
//! one round of reports.

use super::relocate::check_alive;
use super::{execute, rejection};
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::auth::Caller;
use dlog_replication::catalogue::PartitionInfo;
use dlog_replication::command::PreferLeader;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, SetReplicas};
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The most partitions whose commands are proposed at the same time.
const IN_FLIGHT_MAX: usize = 16;

/// The nodes that should hold a partition. The first one should lead it.
pub struct Reassignment<'a> {
    pub partition: &'a PartitionInfo,
    pub nodes: Vec<NodeId>,
}

/// Starts the moves, and returns the result of each. None is started after `deadline`. The caller
/// has checked the permission, and the number of nodes.
pub async fn reassign(
    context: &Arc<NodeContext>,
    caller: &Caller,
    catalogue: &Catalogue,
    wanted: &[Reassignment<'_>],
    deadline: Instant,
) -> Vec<Result<(), ErrorDetail>> {
    if wanted.is_empty() {
        return Vec::new();
    }
    let logs = wanted.iter().map(|one| one.partition.log.0).collect();
    let reports = report::gather(context, &report::of_logs(logs)).await;
    let view = ClusterView::new(reports, catalogue);
    let mut results = Vec::with_capacity(wanted.len());
    for some in wanted.chunks(IN_FLIGHT_MAX) {
        let mut running = JoinSet::new();
        for (place, one) in some.iter().enumerate() {
            let planned = if Instant::now() < deadline {
                commands(catalogue, &view, one)
            } else {
                Err(too_late())
            };
            let context = Arc::clone(context);
            let caller = caller.clone();
            running.spawn(async move { (place, execute_all(&context, &caller, planned).await) });
        }
        let mut done = running.join_all().await;
        done.sort_by_key(|(place, _)| *place);
        results.extend(done.into_iter().map(|(_, result)| result));
    }
    results
}

fn too_late() -> ErrorDetail {
    let text = "the request's time ran out before this partition's turn; send it again";
    ErrorDetail::rejected(ErrorCode::Timeout, Stage::Service, text)
}

fn commands(
    catalogue: &Catalogue,
    view: &ClusterView,
    Reassignment { partition: info, nodes }: &Reassignment<'_>,
) -> Result<Vec<CommandBody>, ErrorDetail> {
    // Going back to the confirmed replicas must work when a move is stuck, so nothing is asked of
    // them.
    if !info.confirmed.iter().all(|replica| nodes.contains(&replica.node())) {
        let name =
            catalogue.topic(info.topic).map(|topic| format!("{}/{}", topic.name, info.index));
        check_alive(catalogue, info, view, &name.unwrap_or_default(), nodes)?;
    }
    let topic = info.topic.0;
    let partition = info.index.0;
    let preferred = info.preferred.node();
    let set = SetReplicas {
        topic,
        partition,
        nodes: nodes.iter().map(|node| node.0).collect(),
        intent: info.intent.0,
    };
    // If the preferred node leaves, the catalogue prefers the first one by itself.
    let first = nodes.first().filter(|first| **first != preferred && nodes.contains(&preferred));
    let prefer = first
        .map(|node| CommandBody::PreferLeader(PreferLeader { topic, partition, node: node.0 }));
    Ok([CommandBody::SetReplicas(set)].into_iter().chain(prefer).collect())
}

async fn execute_all(
    context: &NodeContext,
    caller: &Caller,
    commands: Result<Vec<CommandBody>, ErrorDetail>,
) -> Result<(), ErrorDetail> {
    for command in commands? {
        if let CommandOutcome::Rejected(why) = execute(context, caller, None, command).await? {
            return Err(rejection(&why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn only_a_move_to_other_nodes_needs_a_leader() {
        let catalogue = catalogue();
        let partition = catalogue.partitions().next().expect("two partitions");
        let plan = |nodes| {
            commands(&catalogue, &ClusterView::default(), &Reassignment { partition, nodes })
        };
        let mut nodes = crate::api::cluster::in_sync::replica_nodes(&catalogue, partition);
        assert!(matches!(plan(nodes.clone()).expect("allowed")[..], [CommandBody::SetReplicas(_)]));
        nodes.reverse();
        let planned = plan(nodes.clone()).expect("allowed");
        assert!(
            matches!(&planned[..], [_, CommandBody::PreferLeader(prefer)] if prefer.node == nodes[0].0)
        );
        nodes[0] = NodeId(4);
        assert_eq!(plan(nodes).expect_err("nobody leads").code, ErrorCode::NoLeader);
    }
}
