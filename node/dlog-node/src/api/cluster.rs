//! Describes the cluster: metadata, health and statistics, from this node's catalogue and the
//! reports of all nodes. `max_age_ms` is the greatest age that a caller allows for these reports.

pub mod in_sync;
pub mod local;
pub mod metadata;
mod placement;
pub mod quorum;
pub mod salvage;
mod stats;
mod status;

pub use placement::placement;
pub use stats::node_stats;

use crate::cluster::{reach, snapshots};
use crate::state::context::NodeContext;
use dlog_protocol::v1;
use std::sync::Arc;

/// The cluster's problems and warnings.
pub async fn health(context: &Arc<NodeContext>, max_age_ms: u32) -> v1::HealthResponse {
    let (snapshot, unreachable) =
        tokio::join!(snapshots::take(context, max_age_ms), reach::unreachable(context));
    let view = &snapshot.view;
    let mut health = snapshot.health().clone();
    // Nodes that don't send reports either are already reported as down, so leave out their
    // warnings.
    health
        .warnings
        .extend(unreachable.into_iter().filter_map(|(node, why)| view.node(node).map(|_| why)));
    for node in &mut health.nodes {
        node.address = context.client_address(node.node).unwrap_or_default();
    }
    status::health(&health)
}

/// A summary of the cluster and its nodes.
pub async fn status(context: &Arc<NodeContext>, max_age_ms: u32) -> v1::StatusResponse {
    status::status(context, &*snapshots::take(context, max_age_ms).await)
}

/// All nodes, with their addresses for clients of the context's listener.
pub async fn list_nodes(context: &Arc<NodeContext>, max_age_ms: u32) -> v1::ListNodesResponse {
    let snapshot = snapshots::take(context, max_age_ms).await;
    v1::ListNodesResponse {
        nodes: status::nodes(
            &snapshot.catalogue,
            snapshot.health(),
            &snapshot.view,
            (&context.presence, &context.lasting_conditions()),
            context.listener,
        ),
    }
}
