//! Transfers leadership to the preferred replicas. This restores the balance after a restart, in
//! which a node gives up all leaderships. It acts at once if an operator chooses another leader or
//! drains a node.

use crate::shard::inbox::ShardMessage;
use crate::state::context::NodeContext;
use dlog_consensus::{Role, Standing};
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId};
use dlog_replication::Catalogue;
use dlog_replication::leadership::{Balancer, WantedTransfer, wanted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;

/// How often the node checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub async fn balance(context: Arc<NodeContext>) {
    let mut changes = context.catalogue.clone();
    let mut preferred = Preferred::of(&changes.borrow_and_update());
    let mut balancer = Balancer::default();
    let mut lagging = Lagging::default();
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !context.is_stopping() {
        tokio::select! {
            _ = checks.tick() => {
                lagging.update(lagging_voters(&context));
                transfer_due(&context, &mut balancer, &lagging, BTreeSet::new(), 1).await;
            }
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                let now = Preferred::of(&changes.borrow_and_update());
                let chosen = preferred.changed(&now);
                preferred = now;
                if !chosen.is_empty() {
                    for shard in &context.shards {
                        shard.refresh_status().await;
                    }
                    transfer_due(&context, &mut balancer, &lagging, chosen, 0).await;
                }
            }
        }
    }
}

/// The replica that should lead each log.
struct Preferred(BTreeMap<LogId, ReplicaId>);

impl Preferred {
    fn of(catalogue: &Catalogue) -> Preferred {
        Preferred(
            catalogue
                .partitions()
                .map(|partition| (partition.log, wanted(catalogue, partition)))
                .collect(),
        )
    }

    /// The existing logs whose preferred replica has changed.
    fn changed(&self, now: &Preferred) -> BTreeSet<LogId> {
        let other = |(log, replica): &(&LogId, &ReplicaId)| {
            self.0.get(log).is_some_and(|before| before != *replica)
        };
        now.0.iter().filter(other).map(|(log, _)| *log).collect()
    }
}

/// The followers that are out of sync. While a node catches up on some logs, its disk has no room
/// for the acks of others.
#[derive(Default)]
struct Lagging {
    matched: BTreeMap<ReplicaId, LogIndex>,
    catching_up: BTreeSet<NodeId>,
}

impl Lagging {
    /// A replica that makes no progress doesn't count, or it would keep its node from leading for
    /// good.
    fn update(&mut self, matched: BTreeMap<ReplicaId, LogIndex>) {
        let advanced = matched
            .iter()
            .filter(|(replica, now)| self.matched.get(replica).is_some_and(|it| it < now));
        self.catching_up = advanced.map(|(replica, _)| replica.node()).collect();
        self.matched = matched;
    }
}

fn lagging_voters(context: &NodeContext) -> BTreeMap<ReplicaId, LogIndex> {
    let mut found = BTreeMap::new();
    for shard in &context.shards {
        let all = shard.status.lock().expect("no holder panics");
        let peers = all
            .values()
            .filter(|status| status.progress.role == Role::Leader)
            .flat_map(|status| &status.peers);
        found.extend(
            peers
                .filter(|it| it.standing == Standing::Voter && !it.in_sync)
                .map(|it| (it.replica, it.matched)),
        );
    }
    found
}

/// Hands over logs that another node should lead: at once if an operator has `chosen` the leader,
/// otherwise once the other replica has been in sync for long enough. `counts` says how many checks
/// this one counts for.
async fn transfer_due(
    context: &Arc<NodeContext>,
    balancer: &mut Balancer,
    lagging: &Lagging,
    mut chosen: BTreeSet<LogId>,
    counts: u32,
) {
    let mut wanted = wanted_transfers(context);
    if context.catalogue().may_lead(context.node_id()) {
        wanted.retain(|it| {
            chosen.contains(&it.log) || !lagging.catching_up.contains(&it.preferred.node())
        });
    }
    chosen.extend(super::indexing::leaders::prefer_indexed(context, &mut wanted).await);
    for WantedTransfer { log, replica, preferred } in balancer.look(&wanted, &chosen, counts) {
        let shard = crate::shard::shard_of(replica, context.shards.len());
        let names = &context.replicas.names;
        let what = format!("transferring leadership to {}", names.of_node(preferred.node()));
        context.grouped_log.note(&what, names.of_log(log));
        context.shards[shard].inbox.send(ShardMessage::Transfer { replica, to: preferred });
    }
}

fn wanted_transfers(context: &NodeContext) -> Vec<WantedTransfer> {
    let catalogue = context.catalogue();
    let is_drained = !catalogue.may_lead(context.node_id());
    let avoided = context.links.avoided(context.clock.now());
    let connectivity = context.connectivity();
    // It would hand the leadership back. The rank of a node of version 0.7 is unknown.
    let is_worse_off = |node| {
        connectivity
            .rank_of(node)
            .is_some_and(|it| Some(it) < connectivity.rank_of(connectivity.node))
    };
    let mut wanted_transfers = Vec::new();
    for shard in &context.shards {
        let all = shard.status.lock().expect("no holder panics");
        for (replica, status) in
            all.iter().filter(|(_, status)| status.progress.role == Role::Leader)
        {
            // A drained node must hand its partitions to somebody, but it may keep the metadata
            // group.
            let must_leave = is_drained && status.log != LogId::GROUP_ZERO;
            let fits = |preferred: ReplicaId| {
                let mut peers = status.peers.iter().filter(|peer| peer.in_sync && peer.has_room);
                let is_avoided =
                    avoided.contains(&preferred.node()) || is_worse_off(preferred.node());
                peers.any(|peer| peer.replica == preferred) && (must_leave || !is_avoided)
            };
            wanted_transfers.extend(WantedTransfer::of(&catalogue, status.log, *replica, fits));
        }
    }
    wanted_transfers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn a_node_catches_up_only_while_a_lagging_replica_advances() {
        let mut lagging = Lagging::default();
        for (matched, catches_up) in [(5, false), (9, true), (9, false)] {
            lagging.update([(ReplicaId::new(NodeId(2), 1), LogIndex(matched))].into());
            assert_eq!(lagging.catching_up.contains(&NodeId(2)), catches_up);
        }
    }

    #[test]
    fn only_what_was_there_and_is_led_elsewhere_now_was_chosen() {
        let before = Preferred::of(&catalogue());
        assert!(before.changed(&before).is_empty());
        let mut now = Preferred(before.0.clone());
        let log = *now.0.keys().next().expect("two partitions");
        now.0.insert(log, ReplicaId::new(NodeId(9), 1));
        now.0.insert(LogId(999), ReplicaId::new(NodeId(9), 2));
        assert_eq!(before.changed(&now), BTreeSet::from([log]), "a new partition was not chosen");
    }
}
