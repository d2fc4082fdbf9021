//! Notices that this node's links are cut or that its catalogue stays behind.

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_replication::connectivity::CatalogueLag;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A link is cut once a node was missed at this many checks in a row. Peers notice a node's start
/// or end at different times, and tell of it up to half a second later.
const CHECKS_BEFORE_CUT: u32 = 6;

/// Runs until the node stops.
pub async fn keep_watching(context: Arc<NodeContext>) {
    let mut lag = CatalogueLag::default();
    let mut missed_for = BTreeMap::<NodeId, u32>::new();
    let mut was_impaired = false;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let mut connectivity = context.connectivity();
        connectivity.own.is_behind =
            lag.update(&connectivity, context.clock.now()) && !context.has_forked();
        let count =
            |node| (node, missed_for.get(&node).map_or(1, |checks| checks.saturating_add(1)));
        missed_for = connectivity.missed().into_iter().map(count).collect();
        let cut = BTreeSet::from_iter(
            missed_for.keys().copied().filter(|node| missed_for[node] >= CHECKS_BEFORE_CUT),
        );
        let is_impaired = connectivity.own.is_behind || !cut.is_empty();
        publish(&context, connectivity.own.is_behind, cut);
        if is_impaired && !was_impaired {
            context.leaderships.look_now.notify_one();
        }
        was_impaired = is_impaired;
    }
}

fn publish(context: &NodeContext, is_behind: bool, cut: BTreeSet<NodeId>) {
    match (context.links.set_behind(is_behind), is_behind) {
        (false, true) => tracing::warn!(
            "this node's cluster metadata is out of date; its clients go to other nodes"
        ),
        (true, false) => tracing::info!("this node's cluster metadata is no longer out of date"),
        _ => {}
    }
    let before = context.links.set_cut(cut.clone());
    for node in cut.difference(&before).map(|node| context.replicas.names.of_node(*node)) {
        tracing::warn!(
            node,
            "other nodes reach a node, but this one doesn't; check the network between the two"
        );
    }
}
