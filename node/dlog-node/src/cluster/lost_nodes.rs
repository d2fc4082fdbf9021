//! Looks for removed nodes at their old addresses, in a cluster that was recovered by force.
//! Survivors that were recovered apart have one cluster id, and never dial each other.

use crate::state::context::NodeContext;
use crate::state::lost_nodes::LostNodeState;
use dlog_core::NodeId;
use dlog_node_runtime::peer::pool;
use dlog_protocol::services;
use dlog_protocol::v1::{NodeHistory, NodeTrouble};
use dlog_recovery::recoveries_before;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const PROBE_EVERY: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub async fn keep_probing(context: Arc<NodeContext>) {
    loop {
        let catalogue = context.catalogue();
        if recoveries_before(catalogue.applied()) > 0 {
            let is_free = |address: &str| catalogue.nodes().all(|it| it.peer_address != address);
            let lost = catalogue
                .removed_nodes()
                .filter(|it| !it.peer_address.is_empty() && is_free(&it.peer_address));
            futures_util::future::join_all(lost.map(|it| look_for(&context, &it.peer_address)))
                .await;
        }
        tokio::time::sleep(PROBE_EVERY).await;
    }
}

async fn look_for(context: &NodeContext, address: &str) {
    // The node's own resolver would warn of a name that is gone, as that of a lost machine should
    // be.
    for address in tokio::net::lookup_host(address).await.into_iter().flatten() {
        if timeout(PROBE_TIMEOUT, probe(context, address))
            .await
            .is_ok_and(|answer| answer.is_some())
        {
            return;
        }
    }
}

/// `None` if no node of this cluster answers.
async fn probe(context: &NodeContext, address: SocketAddr) -> Option<()> {
    let channel =
        pool::connect(&address.to_string(), context.auth.tls_to_peers().as_ref()).await.ok()?;
    let answer = services::recovery_peer_client(channel).probe(history(context)).await.ok()?;
    compare(context, answer.get_ref());
    Some(())
}

/// The answer to another node's probe. That may be the only direction in which the two reach each
/// other.
pub fn answer(context: &NodeContext, other: &NodeHistory) -> NodeHistory {
    compare(context, other);
    history(context)
}

fn history(context: &NodeContext) -> NodeHistory {
    let catalogue = context.catalogue();
    let mut history = NodeHistory::default();
    history.cluster_id = context.identity.cluster.0.to_vec().into();
    history.node_id = context.node_id().0;
    history.recoveries = recoveries_before(catalogue.applied());
    history.removed_nodes = catalogue.removed_nodes().map(|it| it.node.0).collect();
    history
}

fn compare(context: &NodeContext, other: &NodeHistory) {
    let own = history(context);
    if own.removed_nodes.contains(&other.node_id) {
        let is_apart = own.recoveries > 0
            && other.recoveries > 0
            && other.removed_nodes.contains(&own.node_id);
        note(
            context,
            NodeId(other.node_id),
            if is_apart { LostNodeState::RecoveredApart } else { LostNodeState::Running },
        );
    }
}

fn note(context: &NodeContext, node: NodeId, found: LostNodeState) {
    if context.lost_nodes.note(node, found) {
        let NodeTrouble { detail, next, .. } = issue(context, (node, found));
        tracing::warn!("{detail}; {next}");
    }
}

pub fn issues(context: &NodeContext) -> impl Iterator<Item = NodeTrouble> {
    context.lost_nodes.recent().into_iter().map(|found| issue(context, found))
}

fn issue(context: &NodeContext, (node, found): (NodeId, LostNodeState)) -> NodeTrouble {
    let catalogue = context.catalogue();
    let info = catalogue.removed_nodes().find(|it| it.node == node);
    let other = info
        .map_or_else(|| format!("node {node}"), |it| format!("{} at {}", it.name, it.peer_address));
    let (code, detail, next) = match found {
        LostNodeState::RecoveredApart => (
            "recovered_apart",
            format!(
                "{other} was recovered without this node, so two clusters give the same offsets to \
                 different records"
            ),
            "keep one side, and stop the other for good. Save that one with `dlog cluster backup \
             DIR --data-dir DATA`, and restore what you need with `dlog cluster restore DIR \
             --topic NAME --as NEW`",
        ),
        LostNodeState::Running => (
            "lost_node_runs",
            format!("{other} was removed from the cluster, and is running"),
            "stop it for good; with other lost nodes it could serve clients as a second cluster",
        ),
    };
    let subject = context.config.name.clone();
    NodeTrouble {
        code: code.into(),
        subject,
        detail,
        next: next.into(),
        warning: found == LostNodeState::Running,
    }
}
