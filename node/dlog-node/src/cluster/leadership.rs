//! Transfers leaderships to fitter replicas, as the node's `Balancer` says.

use super::health_issues::INDEX_FAILED;
use super::report;
use crate::shard::inbox::ShardMessage;
use crate::shard::shard_of;
use crate::state::context::NodeContext;
use dlog_core::{LogId, NodeId};
use dlog_protocol::v1::{NodeReportRequest, NodeReportResponse};
use dlog_replication::Catalogue;
use dlog_replication::connectivity::Check;
use dlog_replication::leadership::{Conditions, Fitness, Leadership, Transfer};
use std::collections::BTreeSet;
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
        for transfer in look(&context).await {
            begin(&context, transfer);
        }
    }
}

async fn look(context: &Arc<NodeContext>) -> Vec<Transfer> {
    let catalogue = context.catalogue();
    let led = context.led();
    let is_partition = |it: &Leadership| it.log != LogId::GROUP_ZERO && !it.log.has_state();
    context.leaderships.leads_partitions.store(led.iter().any(is_partition), Ordering::Relaxed);
    let mut conditions = context.conditions();
    ask_old_nodes_for_index(context, &catalogue, &led, &mut conditions).await;
    let now = context.clock.now();
    let mut balancer = context.leaderships.balancer();
    for (node, address) in context.links.take_addresses() {
        balancer.note_address(node, address, now);
    }
    balancer.look(&catalogue, &conditions, &led, now)
}

/// Version 0.8 tells of a failed index only in its report. So it is asked whenever a table might
/// move.
async fn ask_old_nodes_for_index(
    context: &Arc<NodeContext>,
    catalogue: &Catalogue,
    led: &[Leadership],
    conditions: &mut Conditions,
) {
    let states = context.links.peer_states();
    let old = states.iter().filter(|(_, state)| state.checks.is_none());
    let old = BTreeSet::<NodeId>::from_iter(old.map(|(node, _)| *node));
    let might_move = |leadership: &Leadership| {
        Fitness::of(catalogue, conditions, leadership)
            .is_some_and(|fitness| fitness.is_table() && fitness.transfer().is_some())
    };
    if old.is_empty() || !led.iter().any(might_move) {
        return;
    }
    let request = NodeReportRequest { totals_only: true, ..NodeReportRequest::default() };
    let reports = report::gather_of(context, old.iter().copied(), &request).await;
    let has_index = |report: &NodeReportResponse| {
        report.troubles.iter().all(|trouble| trouble.code != INDEX_FAILED)
    };
    for node in old.into_iter().filter(|node| !reports[node].as_ref().is_some_and(has_index)) {
        conditions.nodes.entry(node).and_modify(|it| it.checks.index = Check::Failed);
    }
}

fn begin(context: &NodeContext, Transfer { log, from, to, reason }: Transfer) {
    let names = &context.replicas.names;
    let what =
        format!("transferring leadership to {} ({})", names.of_node(to.node()), reason.code());
    context.grouped_log.note(&what, names.of_log(log));
    let shard = &context.shards[shard_of(from, context.shards.len())];
    shard.inbox.send(ShardMessage::Transfer { replica: from, to });
}
