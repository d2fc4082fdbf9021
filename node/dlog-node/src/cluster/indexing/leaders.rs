//! Keeps the leadership of tables away from nodes without an index, since only a leader decides
//! conditions.

use crate::cluster::health_issues::INDEX_FAILED;
use crate::cluster::report;
use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::{LogId, NodeId, ReplicaId};
use dlog_protocol::v1::{NodeReportRequest, NodeReportResponse};
use dlog_replication::Catalogue;
use dlog_replication::leadership::WantedTransfer;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Removes the transfers of tables to nodes without an index. If this node has none, it adds those
/// away from here, and returns their logs.
pub async fn prefer_indexed(
    context: &Arc<NodeContext>,
    wanted: &mut Vec<WantedTransfer>,
) -> BTreeSet<LogId> {
    let catalogue = context.catalogue();
    let ways_out =
        if context.tables.trouble().is_some() { ways_out(context, &catalogue) } else { Vec::new() };
    let of_tables = wanted.iter().filter(|transfer| is_table(&catalogue, transfer.log));
    let nodes =
        BTreeSet::from_iter(of_tables.chain(&ways_out).map(|transfer| transfer.preferred.node()));
    if nodes.is_empty() {
        return BTreeSet::new();
    }
    let request = NodeReportRequest { totals_only: true, ..NodeReportRequest::default() };
    let reports = report::gather_of(context, nodes, &request).await;
    let is_fine = |report: &NodeReportResponse| {
        report.troubles.iter().all(|trouble| trouble.code != INDEX_FAILED)
    };
    let has_index = |node: NodeId| reports.get(&node).and_then(Option::as_ref).is_some_and(is_fine);
    wanted.retain(|transfer| {
        !is_table(&catalogue, transfer.log) || has_index(transfer.preferred.node())
    });
    let mut urgent = BTreeSet::new();
    for transfer in ways_out.into_iter().filter(|transfer| has_index(transfer.preferred.node())) {
        if urgent.insert(transfer.log) && wanted.iter().all(|known| known.log != transfer.log) {
            wanted.push(transfer);
        }
    }
    urgent
}

fn is_table(catalogue: &Catalogue, log: LogId) -> bool {
    let topic =
        catalogue.partition_of_log(log).and_then(|partition| catalogue.topic(partition.topic));
    topic.is_some_and(|topic| topic.settings.partitioner().is_some())
}

/// Every transfer that is possible for the tables that this node leads.
fn ways_out(context: &NodeContext, catalogue: &Catalogue) -> Vec<WantedTransfer> {
    let mut transfers = Vec::new();
    for shard in &context.shards {
        let all = shard.status.lock().expect("no holder panics");
        for status in all
            .values()
            .filter(|it| it.progress.role == Role::Leader && is_table(catalogue, it.log))
        {
            let fit =
                status.peers.iter().filter(|peer| peer.voter && peer.in_sync && peer.has_room);
            let others = fit
                .map(|peer| peer.replica)
                .filter(|it| *it != status.replica && catalogue.may_lead(it.node()));
            let to = |preferred: ReplicaId| WantedTransfer {
                log: status.log,
                replica: status.replica,
                preferred,
            };
            transfers.extend(others.map(to));
        }
    }
    transfers
}
