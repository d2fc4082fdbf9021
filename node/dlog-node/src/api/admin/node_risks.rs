//! Refuses a change of a node's state that would stop writes, lose the last replicas or remove a
//! node that is alive. The decision is based on the reports of all nodes.

use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, ReplicaId, text};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{NodeInfo, PartitionInfo};
use dlog_replication::planner::{Forecast, Move};
use dlog_replication::quorum::{Quorum, Subject, majority, may_lose};
use std::time::Duration;
use tokio::time::Instant;

/// The most partitions that a message names. For further ones it has only their number.
const NAMED_MAX: usize = 5;
/// Peers notice a node's start or end at different times, so a link looks cut for up to this long.
/// Clients wait two seconds for the answer.
const LINKS_SETTLE: Duration = Duration::from_secs(1);

fn refuse(text: String) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text)
}

fn listed(mut names: Vec<String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    names.truncate(NAMED_MAX);
    let names = names.join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

fn partition_name(catalogue: &Catalogue, partition: &PartitionInfo) -> String {
    let topic = catalogue
        .topic(partition.topic)
        .map_or_else(|| "?".to_owned(), |topic| topic.name.to_string());
    format!("{topic}/{}", partition.index)
}

/// Checks before a drain that every partition with replicas on other nodes keeps its quorum without
/// this node.
pub(super) fn check_stop(
    catalogue: &Catalogue,
    view: &ClusterView,
    node: &NodeInfo,
) -> Result<(), ErrorDetail> {
    let subject = |name: String, log: LogId| {
        let leader = view.leader(log)?;
        let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect::<Vec<_>>();
        let quorum = Quorum::of(replicas(&leader.voters));
        let in_sync = replicas(&leader.in_sync).into_iter().collect();
        (quorum.voters.len() > 1).then_some(Subject { name, quorum, in_sync })
    };
    let partitions = catalogue
        .partitions()
        .filter_map(|info| subject(partition_name(catalogue, info), info.log));
    let metadata = subject("the cluster's metadata".to_owned(), LogId::GROUP_ZERO);
    let subjects: Vec<Subject> = metadata.into_iter().chain(partitions).collect();
    let stopped = may_lose(&[node.node], &subjects).remove(0).stopped;
    if stopped.is_empty() {
        Ok(())
    } else {
        Err(refuse(format!(
            "node {} can't be spared now: without it {} could not accept writes, because other \
             replicas are not in sync; start the nodes that are down, or wait for them (dlog \
             cluster health --wait)",
            node.name,
            listed(stopped)
        )))
    }
}

/// Checks that the other running nodes reach each other. Being in sync only says that they reach
/// the present leaders, which may all be on this node.
pub(super) async fn check_links(
    context: &NodeContext,
    view: &ClusterView,
    node: &NodeInfo,
) -> Result<(), ErrorDetail> {
    let began = Instant::now();
    loop {
        let mut cut = context.connectivity().cut_links_without(node.node);
        // A peer may still count a node that has died, but that one sends no report.
        cut.retain(|(one, other)| view.node(*one).is_some() && view.node(*other).is_some());
        if cut.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= LINKS_SETTLE {
            let catalogue = context.catalogue();
            let name = |(one, other)| {
                format!("{} and {}", catalogue.node_name(one), catalogue.node_name(other))
            };
            return Err(refuse(format!(
                "node {} can't be spared now, because other nodes don't reach each other: {}; \
                 repair the network between them first (dlog cluster health)",
                node.name,
                listed(cut.into_iter().map(name).collect())
            )));
        }
        tokio::time::sleep(LINKS_SETTLE / 10).await;
    }
}

/// Checks that other nodes can take all replicas of a node now.
pub(super) fn check_destinations(
    catalogue: &Catalogue,
    forecast: &Forecast,
    node: &NodeInfo,
) -> Result<(), ErrorDetail> {
    let stays =
        forecast.moves.iter().filter(|planned| planned.from == node.node && planned.to.is_none());
    let name = |planned: &Move| {
        Some(partition_name(catalogue, catalogue.partition(planned.topic, planned.partition)?))
    };
    let stuck: Vec<String> = stays.filter_map(name).collect();
    if stuck.is_empty() {
        Ok(())
    } else {
        Err(refuse(format!(
            "no available node can take the replicas that node {} holds of {}, or those partitions \
             have no leader; start the nodes that are down, or add a new one",
            node.name,
            listed(stuck)
        )))
    }
}

/// Checks that a node is dead, and that no partition needs it to return.
pub(super) fn check_dead(
    catalogue: &Catalogue,
    view: &ClusterView,
    node: &NodeInfo,
) -> Result<(), ErrorDetail> {
    let name = &node.name;
    let is_heard = |partition: &PartitionInfo| {
        let leader = view.leader(partition.log);
        leader.is_some_and(|leader| {
            leader.in_sync.iter().any(|replica| ReplicaId(*replica).node() == node.node)
        })
    };
    let mut held = catalogue.replicas_on(node.node).map(|(_, partition)| partition);
    if view.node(node.node).is_some() || held.any(is_heard) {
        return Err(refuse(format!(
            "node {name} is alive; `{}` moves its replicas to other nodes and then removes it",
            text::command("dlog node decommission", &[name], "")
        )));
    }
    let held = catalogue.replicas_on(node.node).map(|(_, partition)| partition);
    // Before a migration, no node of this version stands for election.
    let could_elect = |info: &PartitionInfo| {
        let alive = info.confirmed.iter().filter(|it| view.node(it.node()).is_some()).count();
        catalogue.needs_migration()
            && info.is_confirmed()
            && alive >= majority(info.confirmed.len())
    };
    let without: Vec<String> = held
        .filter(|info| view.leader(info.log).is_none() && !could_elect(info))
        .map(|info| partition_name(catalogue, info))
        .collect();
    if without.is_empty() {
        Ok(())
    } else {
        Err(refuse(format!(
            "without node {name} there is no leader for {}: records may be lost permanently if it \
             is removed. Restart it or the other nodes that are down. If they are lost, stop all \
             others, and run `dlog recover`; or delete the topic, if it is one of yours and you \
             don't need its records",
            listed(without)
        )))
    }
}
