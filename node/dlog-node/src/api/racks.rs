//! Which replica serves a consumer that names its rack, and leaves the choice to the nodes.

use crate::state::context::NodeContext;
use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_node_runtime::base::random::random;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_replication::{Catalogue, NodeState};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A reader that is still here calls [`serves`] within this time.
const QUIET: Duration = Duration::from_millis(1500);

/// The in-sync follower to which a leader sends a consumer. `None` if the leader is in the rack
/// itself.
pub fn follower_for(context: &NodeContext, leader: &ReplicaHandle, rack: &str) -> Option<NodeId> {
    let catalogue = context.catalogue();
    if context.config().rack == rack {
        return None;
    }
    let mut near = Vec::from_iter(
        staying_in(&catalogue, leader.log, rack).filter(|near| *near != leader.replica),
    );
    let peers =
        if near.is_empty() { None } else { context.peers_of(leader, leader.progress().term) }?;
    near.retain(|near| {
        peers.iter().any(|peer| peer.replica == *near && peer.voter && peer.in_sync)
    });
    // The partitions spread over the nodes of a rack.
    Some(near[(leader.log.0 as usize).checked_rem(near.len())?].node())
}

/// Whether a follower should go on serving a consumer. Ask at least every second while it does.
pub fn serves(context: &NodeContext, follower: &Arc<ReplicaHandle>, rack: &str) -> bool {
    let is_near =
        staying_in(&context.catalogue(), follower.log, rack).any(|near| near == follower.replica);
    *context.rack_read_at.lock().expect("no holder panics") = Some(Instant::now());
    is_near && !context.is_stopping() && follower.progress().leader.is_some() && follower.keeps_up()
}

/// Waits until a stopping node's readers have gone to the leaders. franz-go would stay with a
/// follower that no longer answers.
pub(crate) async fn send_readers_away(context: &NodeContext) {
    let has_readers = || {
        context
            .rack_read_at
            .lock()
            .expect("no holder panics")
            .is_some_and(|at| at.elapsed() < QUIET)
    };
    let began = Instant::now();
    while has_readers() && began.elapsed() < 3 * QUIET {
        tokio::time::sleep(QUIET / 10).await;
    }
}

/// A random other replica, which may know the leader. One that this node hears from is preferred.
pub fn other_replica(context: &NodeContext, log: LogId) -> Option<NodeId> {
    let catalogue = context.catalogue();
    let nodes = catalogue.partition_of_log(log)?.intended.iter().map(|replica| replica.node());
    nodes
        .filter(|node| *node != context.node_id())
        .max_by_key(|node| (context.presence.has(*node), random().u32(..)))
}

/// The replicas in a rack that aren't moving away, and whose nodes aren't drained.
fn staying_in(catalogue: &Catalogue, log: LogId, rack: &str) -> impl Iterator<Item = ReplicaId> {
    let intended =
        catalogue.partition_of_log(log).into_iter().flat_map(|partition| &partition.intended);
    intended.copied().filter(move |replica| {
        let node = catalogue.node(replica.node());
        node.is_some_and(|node| {
            node.state == NodeState::Active && node.rack.as_deref() == Some(rack)
        })
    })
}
