//! Probes whether large messages reach each peer and come back, also while nobody writes, and tells
//! the shards of the links on which they don't. Small probes measure the round trips.

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_core::error::ErrorCode;
use dlog_node_runtime::peer::pool::ROUND_TRIP_MAX;
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_protocol::v1::{EchoRequest, EchoResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A link without failures gets a large probe at one of this many looks.
const LOOKS_PER_PROBE: u64 = 5;
/// Just more than a jumbo frame holds, since these probes are most of an idle cluster's traffic.
const LARGE_BYTES: usize = 9216;
/// A peer that takes longer for a small probe is busy, so a large one would show nothing.
const SMALL_TIMEOUT: Duration = Duration::from_millis(700);
const LARGE_TIMEOUT: Duration = Duration::from_millis(2500);
/// A longer round trip is logged. A measurement includes some work on both nodes.
const TOO_FAR: Duration = ROUND_TRIP_MAX.saturating_add(Duration::from_millis(100));
/// Until then, the measurements of a new link include its setup.
const MEASURED_AFTER: Duration = Duration::from_secs(5);

/// Runs until the node stops.
pub async fn keep_probing(context: Arc<NodeContext>) {
    let mut probes: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
    let mut was_blocked = Vec::new();
    for look in 1..u64::MAX {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = context.clock.now();
        let connected = context.links.look(now);
        let links = context.links.links();
        probes.retain(|_, probe| !probe.is_finished());
        for (node, up_since) in connected {
            let has_failed = links.has_failed(node, now);
            let probe = probe(
                Arc::clone(&context),
                node,
                up_since,
                has_failed,
                look % LOOKS_PER_PROBE == 0,
            );
            probes.entry(node).or_insert_with(|| tokio::spawn(probe));
        }
        let blocked = links.blocked(now);
        for node in blocked.iter().copied() {
            for shard in &context.shards {
                shard.inbox.send(ShardMessage::Blocked { node });
            }
        }
        log_changes(&context, &was_blocked, &blocked);
        was_blocked = blocked;
    }
}

/// The answer to another node's probe.
pub fn echo(context: &NodeContext, request: EchoRequest) -> EchoResponse {
    let suspect_links = context.links.links().suspect(context.clock.now()).len() as u32;
    EchoResponse { padding: request.padding, suspect_links }
}

async fn probe(
    context: Arc<NodeContext>,
    node: NodeId,
    up_since: Instant,
    has_failed: bool,
    is_large_due: bool,
) {
    // A failed link gets no small probe first. Its connection is new, and the large messages of the
    // TLS handshake may be lost.
    if has_failed || (probe_small(&context, node, up_since).await && is_large_due) {
        probe_large(&context, node, up_since, has_failed).await;
    }
}

/// Measures the round trip. Returns whether the node has answered.
async fn probe_small(context: &NodeContext, node: NodeId, up_since: Instant) -> bool {
    let began = Instant::now();
    if context.peers.echo(node, 0, SMALL_TIMEOUT).await.is_err() {
        return false;
    }
    context.links.note_round_trip(node, began.elapsed());
    let too_long = context
        .links
        .round_trip(node)
        .filter(|time| *time > TOO_FAR && up_since.elapsed() > MEASURED_AFTER);
    if let Some(round_trip) = too_long {
        let node = context.replicas.names.of_node(node);
        if context.grouped_log.warns(&format!("{node} is too far away")).is_some() {
            tracing::warn!(
                node,
                ?round_trip,
                supported = ?ROUND_TRIP_MAX,
                "a node is too far away, or overloaded"
            );
        }
    }
    true
}

async fn probe_large(context: &NodeContext, node: NodeId, up_since: Instant, has_failed: bool) {
    match context.peers.echo(node, LARGE_BYTES, LARGE_TIMEOUT).await {
        Ok(answer) => context.links.note_suspect_links(node, answer.suspect_links as usize),
        Err(error)
            if error.code == ErrorCode::Timeout
                || (has_failed && error.code == ErrorCode::Unavailable) =>
        {
            context.peers.forget_probes(node);
            context.links.note_failed_probe(node, up_since, context.clock.now());
        }
        // Any answer shows that the link works, also the refusal by a node of the release before.
        Err(_) => {}
    }
}

fn log_changes(context: &NodeContext, before: &[NodeId], now: &[NodeId]) {
    let name = |node: &NodeId| context.replicas.names.of_node(*node);
    for node in now.iter().filter(|node| !before.contains(node)).map(name) {
        tracing::warn!(
            node,
            "small messages reach a node, but large ones don't; check the MTU on the way"
        );
    }
    for node in before.iter().filter(|node| !now.contains(node)).map(name) {
        tracing::info!(node, "large messages to a node no longer fail");
    }
}
