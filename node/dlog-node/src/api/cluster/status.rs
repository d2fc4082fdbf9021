//! Converts health, status and nodes to messages.

use crate::state::context::NodeContext;
use crate::state::snapshot::ClusterSnapshot;
use crate::state::view::ClusterView;
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::peer::presence::Presence;
use dlog_protocol::v1;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::NodeInfo;
use dlog_replication::health::{Health, NodeRole, PartitionCounts, Reason};
use dlog_replication::leadership::Conditions;
use std::collections::BTreeMap;

/// The catalogue's data of a node, with the address for clients of this listener.
pub(super) fn node_message(info: &NodeInfo, listener: usize) -> v1::Node {
    v1::Node {
        id: info.node.0,
        name: info.name.clone(),
        client_address: info.client_address_at(listener).to_string(),
        peer_address: info.peer_address.clone(),
        rack: info.rack.clone().unwrap_or_default(),
        version: info.version.clone(),
        shards: info.shards,
    }
}

/// Converts the cluster's health: the causes first, then the warnings.
pub(super) fn health(health: &Health) -> v1::HealthResponse {
    let warnings = health.warnings.iter().map(|warning| reason(warning, true));
    v1::HealthResponse {
        healthy: health.is_healthy(),
        reasons: health.reasons.iter().map(|cause| reason(cause, false)).chain(warnings).collect(),
        nodes: health
            .nodes
            .iter()
            .map(|node| v1::NodeHealth {
                name: node.name.clone(),
                id: node.node.0,
                alive: node.alive,
                role: node.role.name().to_string(),
                address: node.address.clone(),
                rack: node.rack.clone().unwrap_or_default(),
            })
            .collect(),
        partitions: Some(counts(&health.partitions)),
    }
}

fn reason(reason: &Reason, warning: bool) -> v1::HealthReason {
    v1::HealthReason {
        code: reason.code.clone(),
        subject: reason.subject.clone(),
        detail: reason.detail.clone(),
        next: reason.next.clone(),
        warning,
    }
}

fn counts(counts: &PartitionCounts) -> v1::PartitionCounts {
    // The catalogue's limit on partitions is much lower than `u32::MAX`.
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    v1::PartitionCounts {
        total: number(counts.total),
        without_leader: number(counts.without_leader),
        under_replicated: number(counts.under_replicated),
    }
}

/// The numbers of partitions whose leader isn't the preferred one, by node.
#[derive(Default)]
struct Leaderships {
    to_move: BTreeMap<NodeId, u32>,
    to_come: BTreeMap<NodeId, u32>,
}

impl Leaderships {
    fn of(catalogue: &Catalogue, conditions: &Conditions, view: &ClusterView) -> Leaderships {
        let mut found = Leaderships::default();
        for partition in catalogue.partitions() {
            if let Some(transfer) = view.transfer(catalogue, conditions, partition.log) {
                *found.to_move.entry(transfer.from.node()).or_default() += 1;
                *found.to_come.entry(transfer.to.node()).or_default() += 1;
            }
        }
        found
    }
}

/// All nodes, by id, with their addresses for clients of this listener.
pub(super) fn nodes(
    catalogue: &Catalogue,
    health: &Health,
    view: &ClusterView,
    (presence, conditions): (&Presence, &Conditions),
    listener: usize,
) -> Vec<v1::NodeStatus> {
    let to_lead = Leaderships::of(catalogue, conditions, view);
    let status = |info: &NodeInfo| {
        let report = view.node(info.node);
        let leaves: Vec<LogId> = if info.takes_replicas() {
            Vec::new()
        } else {
            catalogue.replicas_on(info.node).map(|(_, partition)| partition.log).collect()
        };
        let role = health
            .nodes
            .iter()
            .find(|node| node.node == info.node)
            .map_or(NodeRole::Unknown, |node| node.role);
        let intended =
            || u32::try_from(catalogue.replicas_on(info.node).count()).unwrap_or(u32::MAX);
        let down_for = if report.is_none() { presence.absent_for(info.node) } else { None };
        v1::NodeStatus {
            node: Some(node_message(info, listener)),
            alive: report.is_some(),
            role: role.name().to_string(),
            replicas: report.map_or_else(intended, |report| report.replica_count),
            leaders: report.map_or(0, |report| report.leader_count),
            bytes: report.map_or(0, |report| report.bytes),
            boot_number: report.map_or(info.boot, |report| report.boot_number),
            state: info.state.name().to_string(),
            replicas_to_move: u32::try_from(leaves.len()).unwrap_or(u32::MAX),
            bytes_to_move: leaves
                .iter()
                .filter_map(|log| view.best(*log))
                .map(|replica| replica.bytes)
                .sum(),
            leaders_to_move: to_lead.to_move.get(&info.node).copied().unwrap_or_default(),
            leaders_to_come: to_lead.to_come.get(&info.node).copied().unwrap_or_default(),
            down_ms: down_for.map(|time| time.as_millis() as u64),
        }
    };
    catalogue.nodes().map(status).collect()
}

/// The summary of the cluster's state.
pub(super) fn status(context: &NodeContext, snapshot: &ClusterSnapshot) -> v1::StatusResponse {
    let catalogue = &snapshot.catalogue;
    let view = &snapshot.view;
    let health = snapshot.health();
    let leader = health.nodes.iter().find(|node| node.role == NodeRole::Leader);
    v1::StatusResponse {
        cluster_id: context.identity.cluster.0.to_vec().into(),
        cluster_name: context.config.cluster_name.clone(),
        nodes: nodes(
            catalogue,
            health,
            view,
            (&context.presence, &context.lasting_conditions()),
            context.listener,
        ),
        metadata_leader: leader.map(|node| node.name.clone()),
        metadata_term: view.term(LogId::GROUP_ZERO),
        topics: u32::try_from(catalogue.topics().len()).unwrap_or(u32::MAX),
        partitions: Some(counts(&health.partitions)),
        healthy: health.is_healthy(),
        level: catalogue.level(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::NodeId;
    use std::collections::BTreeMap;

    #[test]
    fn nodes_that_are_silent_are_listed_as_such() {
        let catalogue = catalogue();
        let report = v1::NodeReportResponse {
            replica_count: 9,
            leader_count: 4,
            bytes: 77,
            boot_number: 5,
            ..Default::default()
        };
        let reports =
            BTreeMap::from([(NodeId(1), Some(report)), (NodeId(2), None), (NodeId(3), None)]);
        let view = ClusterView::new(reports, &catalogue);
        let nodes = nodes(
            &catalogue,
            &view.health(&catalogue),
            &view,
            (&Presence::default(), &Conditions::well(&catalogue)),
            0,
        );
        let told: Vec<_> = nodes
            .iter()
            .map(|n| (n.alive, n.replicas, n.leaders, n.bytes, n.boot_number))
            .collect();
        // Silent ones: what the catalogue knows.
        assert_eq!(told, [(true, 9, 4, 77, 5), (false, 2, 0, 0, 1), (false, 2, 0, 0, 1)]);
    }

    #[test]
    fn warnings_come_after_the_causes() {
        let warning = Reason::new("insecure", "n1", "detail", "next");
        let mut found = Health {
            reasons: vec![],
            warnings: vec![warning],
            nodes: vec![],
            partitions: PartitionCounts::default(),
        };
        let healthy = health(&found);
        assert!(healthy.healthy);
        assert_eq!(healthy.reasons[0].code, "insecure");
        found.reasons.push(Reason::new("node_down", "n2", "detail", "next"));
        let sick = health(&found);
        assert!(!sick.healthy);
        let told: Vec<(&str, bool)> =
            sick.reasons.iter().map(|r| (r.code.as_str(), r.warning)).collect();
        assert_eq!(told, [("node_down", false), ("insecure", true)]);
    }
}
