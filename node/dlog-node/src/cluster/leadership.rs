//! Transfers leaderships to fitter replicas, as the node's `Balancer` says.

use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_node_runtime::shard::shard_of;
use dlog_replication::leadership::{Leadership, Transfer};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::MissedTickBehavior;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub async fn balance(context: Arc<NodeContext>) {
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut catalogue = context.catalogue.clone();
    while !context.is_stopping() {
        let has_orders = context.leaderships.balancer().has_orders();
        tokio::select! {
            _ = looks.tick() => {}
            // An order may arrive a moment before its change of the catalogue.
            Ok(()) = catalogue.changed(), if has_orders => {}
            () = context.leaderships.look_now.notified() => {
                for shard in &context.shards {
                    shard.refresh_status().await;
                }
            }
        }
        for transfer in look(&context) {
            begin(&context, transfer);
        }
    }
}

fn look(context: &Arc<NodeContext>) -> Vec<Transfer> {
    let catalogue = context.catalogue();
    let led = context.led();
    let is_partition = |it: &Leadership| it.log != LogId::GROUP_ZERO && !it.log.has_state();
    context.leaderships.leads_partitions.store(led.iter().any(is_partition), Ordering::Relaxed);
    let conditions = context.conditions();
    let now = context.clock.now();
    let mut balancer = context.leaderships.balancer();
    for (node, address) in context.links.take_addresses() {
        balancer.note_address(node, address, now);
    }
    balancer.look(&catalogue, &conditions, &led, now)
}

fn begin(context: &NodeContext, Transfer { log, from, to, reason }: Transfer) {
    let names = &context.replicas.names;
    let what =
        format!("transferring leadership to {} ({})", names.of_node(to.node()), reason.code());
    context.grouped_log.note(&what, names.of_log(log));
    let shard = &context.shards[shard_of(from, context.shards.len())];
    shard.inbox.send(ShardMessage::Transfer { replica: from, to });
}
