//! Notices that this node's links are cut or that its catalogue stays behind, and then hands its
//! leaderships to nodes that are better off.

use crate::shard::inbox::ShardMessage;
use crate::state::context::NodeContext;
use dlog_consensus::{Role, Status};
use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_replication::Catalogue;
use dlog_replication::connectivity::{CatalogueLag, Connectivity};
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::leadership::wanted;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A link is cut once a node was missed at this many checks in a row. Peers notice a node's start
/// or end at different times, and tell of it up to half a second later.
const CHECKS_BEFORE_CUT: u32 = 6;
/// The replicas' statuses are renewed once a second, so transfers are tried at one of this many
/// checks.
const CHECKS_PER_TRANSFER: u32 = 4;

/// Runs until the node stops.
pub async fn keep_watching(context: Arc<NodeContext>) {
    let mut lag = CatalogueLag::default();
    let mut missed_for = BTreeMap::<NodeId, u32>::new();
    let mut impaired_for = 0;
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
        if is_impaired && impaired_for % CHECKS_PER_TRANSFER == 0 {
            hand_over(&context, &connectivity);
        }
        impaired_for = if is_impaired { impaired_for.wrapping_add(1) } else { 0 };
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

fn hand_over(context: &NodeContext, connectivity: &Connectivity) {
    let catalogue = context.catalogue();
    let names = &context.replicas.names;
    let avoided = context.links.avoided(context.clock.now());
    for shard in &context.shards {
        let statuses = shard.status.lock().expect("no holder panics");
        for status in statuses.values().filter(|status| status.progress.role == Role::Leader) {
            let Some(to) = successor(&catalogue, connectivity, &avoided, status) else { continue };
            let what = format!(
                "transferring leadership to {}, which is better connected",
                names.of_node(to.node())
            );
            context.grouped_log.note(&what, names.of_log(status.log));
            shard.inbox.send(ShardMessage::Transfer { replica: status.replica, to });
        }
    }
}

/// The voter of the highest rank, if that is above this node's. Among equals it is in the best of
/// `leader.racks`, and is the preferred one or else differs from log to log.
fn successor(
    catalogue: &Catalogue,
    connectivity: &Connectivity,
    avoided: &[NodeId],
    status: &Status,
) -> Option<ReplicaId> {
    // A drained node would pass a partition on at once, but it keeps the metadata group.
    let may_lead = |node| {
        !avoided.contains(&node) && (status.log == LogId::GROUP_ZERO || catalogue.may_lead(node))
    };
    let able = status.peers.iter().filter(|peer| peer.voter && peer.in_sync && peer.has_room);
    let mut able =
        Vec::from_iter(able.map(|peer| peer.replica).filter(|replica| may_lead(replica.node())));
    let turn = (status.log.0 as usize).checked_rem(able.len())?;
    able.rotate_left(turn);
    let partition = catalogue.partition_of_log(status.log);
    let preferred = partition.map(|partition| wanted(catalogue, partition));
    let racks =
        partition.map_or(LeaderRacks::of_cluster(catalogue), |it| LeaderRacks::of(catalogue, it));
    let rank = |replica: &ReplicaId| connectivity.rank_of(replica.node());
    let merit = |replica: &ReplicaId| {
        (rank(replica), Reverse(racks.place(replica.node())), Some(*replica) == preferred)
    };
    let best = able.into_iter().max_by_key(merit)?;
    (rank(&best) > rank(&status.replica)).then_some(best)
}
