//! Health as JSON, and status and nodes as text and as JSON.

use crate::show::node::NodeJson;
use crate::show::{table, to_value};
use crate::units;
use dlog_client::ClusterId;
use dlog_client::v1::{
    HealthReason, HealthResponse, NodeHealth, NodeStatus, PartitionCounts, StatusResponse,
};
use dlog_core::text::escape;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = Health)]
pub struct HealthJson<'a> {
    healthy: bool,
    #[schema(inline)]
    reasons: Vec<ReasonJson<'a>>,
    #[schema(inline)]
    nodes: Vec<NodeHealthJson<'a>>,
    partitions: CountsJson,
}

#[derive(Serialize, ToSchema)]
struct ReasonJson<'a> {
    code: &'a str,
    subject: &'a str,
    detail: &'a str,
    next: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    warning: bool,
}

#[derive(Serialize, ToSchema)]
struct NodeHealthJson<'a> {
    name: &'a str,
    id: u32,
    alive: bool,
    role: &'a str,
    address: &'a str,
    rack: &'a str,
}

#[derive(Serialize, ToSchema)]
#[schema(as = PartitionCounts)]
struct CountsJson {
    total: u32,
    without_leader: u32,
    under_replicated: u32,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Status)]
pub struct StatusJson<'a> {
    cluster_id: String,
    cluster_name: &'a str,
    healthy: bool,
    #[schema(required)]
    metadata_leader: Option<&'a str>,
    metadata_term: u64,
    level: u32,
    topics: u32,
    partitions: CountsJson,
    nodes: Vec<NodeJson>,
}

impl<'a> HealthJson<'a> {
    pub fn new(health: &'a HealthResponse) -> Self {
        let reason = |reason: &'a HealthReason| {
            let HealthReason { code, subject, detail, next, .. } = reason;
            ReasonJson { code, subject, detail, next, warning: is_warning(health, reason) }
        };
        let node = |node: &'a NodeHealth| {
            let NodeHealth { name, id, alive, role, address, rack } = node;
            NodeHealthJson { name, id: *id, alive: *alive, role, address, rack }
        };
        HealthJson {
            healthy: health.healthy,
            reasons: health.reasons.iter().map(reason).collect(),
            nodes: health.nodes.iter().map(node).collect(),
            partitions: CountsJson::new(health.partitions),
        }
    }
}

impl CountsJson {
    fn new(counts: Option<PartitionCounts>) -> Self {
        let PartitionCounts { total, without_leader, under_replicated } =
            counts.unwrap_or_default();
        CountsJson { total, without_leader, under_replicated }
    }
}

impl<'a> StatusJson<'a> {
    pub fn new(status: &'a StatusResponse) -> Self {
        StatusJson {
            cluster_id: cluster_id(&status.cluster_id),
            cluster_name: &status.cluster_name,
            healthy: status.healthy,
            metadata_leader: status.metadata_leader.as_deref(),
            metadata_term: status.metadata_term,
            level: status.level,
            topics: status.topics,
            partitions: CountsJson::new(status.partitions),
            nodes: NodeJson::list(&status.nodes),
        }
    }
}

/// `cluster health -o json`.
pub fn health_json(health: &HealthResponse) -> Value {
    to_value(HealthJson::new(health))
}

/// All reasons of a healthy cluster are warnings. Servers of older versions don't mark them.
pub(super) fn is_warning(health: &HealthResponse, reason: &HealthReason) -> bool {
    health.healthy || reason.warning
}

fn cluster_id(bytes: &[u8]) -> String {
    ClusterId::from_bytes(bytes).map_or_else(|_| "unknown".to_string(), |id| id.to_string())
}

/// `cluster status -o json`.
pub fn status_json(status: &StatusResponse) -> Value {
    to_value(StatusJson::new(status))
}

/// `cluster status` as text, on one screen.
pub fn status_text(status: &StatusResponse) -> String {
    let counts = status.partitions.unwrap_or_default();
    let name =
        escape(if status.cluster_name.is_empty() { "(no name)" } else { &status.cluster_name });
    let mut text = format!("cluster     {name}  id {}\n", cluster_id(&status.cluster_id));
    text.push_str(&format!(
        "metadata    leader {}, term {}\n",
        status.metadata_leader.as_deref().unwrap_or("unknown"),
        status.metadata_term
    ));
    text.push_str(&format!(
        "topics      {} with {} partitions: {} without leader, {} under-replicated\n",
        status.topics, counts.total, counts.without_leader, counts.under_replicated
    ));
    let health =
        if status.healthy { "HEALTHY" } else { "UNHEALTHY: `dlog cluster health` says why" };
    text.push_str(&format!("health      {health}\n\n"));
    text.push_str(&nodes_text(&status.nodes));
    text
}

/// `node list -o json`.
pub fn nodes_json(nodes: &[NodeStatus]) -> Value {
    to_value(NodeJson::list(nodes))
}

/// A node's state, and how many replicas still have to leave it.
pub fn state_text(status: &NodeStatus) -> String {
    match (status.state.as_str(), status.replicas_to_move, status.leaders_to_move) {
        ("decommissioning", replicas, _) => format!("decommissioning ({replicas} replicas left)"),
        ("draining", _, leaders) if leaders > 0 => format!("draining ({leaders} leaderships left)"),
        ("draining", ..) => "drained".to_owned(),
        (state, ..) => state.to_owned(),
    }
}

/// `node list` as text.
pub fn nodes_text(nodes: &[NodeStatus]) -> String {
    let row = |status: &NodeStatus| {
        let node = status.node.clone().unwrap_or_default();
        vec![
            node.name,
            node.id.to_string(),
            if status.alive { "yes" } else { "no" }.to_string(),
            state_text(status),
            status.role.clone(),
            node.client_address,
            if node.rack.is_empty() { "-".to_string() } else { node.rack },
            node.version,
            status.replicas.to_string(),
            status.leaders.to_string(),
            units::show_bytes(status.bytes),
        ]
    };
    let rows: Vec<Vec<String>> = nodes.iter().map(row).collect();
    let headings = [
        "NODE", "ID", "ALIVE", "STATE", "ROLE", "ADDRESS", "RACK", "VERSION", "REPLICAS",
        "LEADERS", "BYTES",
    ];
    table::render(&headings, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::Node;

    fn health() -> HealthResponse {
        HealthResponse {
            healthy: false,
            reasons: vec![HealthReason {
                code: "node_down".into(),
                subject: "n3".into(),
                detail: "does not answer".into(),
                next: "start it".into(),
                warning: false,
            }],
            nodes: vec![NodeHealth {
                name: "n1".into(),
                id: 1,
                alive: true,
                role: "leader".into(),
                address: "a:1".into(),
                rack: String::new(),
            }],
            partitions: Some(PartitionCounts { total: 6, without_leader: 0, under_replicated: 6 }),
        }
    }

    #[test]
    fn the_keys_of_health_are_the_contract() {
        assert_eq!(
            health_json(&health()).to_string(),
            "{\"healthy\":false,\"reasons\":[{\"code\":\"node_down\",\"subject\":\"n3\",\"detail\":\"does \
             not answer\",\"next\":\"start \
             it\"}],\"nodes\":[{\"name\":\"n1\",\"id\":1,\"alive\":true,\"role\":\"leader\",\"address\":\"a:1\",\"rack\":\"\"}],\"partitions\":{\"total\":6,\"without_leader\":0,\"under_replicated\":6}}"
        );
    }

    #[test]
    fn a_reason_of_a_healthy_cluster_is_a_warning() {
        assert_eq!(
            health_json(&HealthResponse { healthy: true, ..health() })["reasons"][0]["warning"],
            true
        );
    }

    #[test]
    fn status_fits_one_screen() {
        let node = NodeStatus {
            node: Some(Node {
                id: 1,
                name: "n1".into(),
                client_address: "a:1".into(),
                ..Node::default()
            }),
            alive: true,
            role: "leader".into(),
            ..NodeStatus::default()
        };
        let status = StatusResponse {
            nodes: vec![node],
            healthy: true,
            topics: 2,
            ..StatusResponse::default()
        };
        let text = status_text(&status);
        assert!(
            text.lines().count() < 24 && text.contains("HEALTHY") && text.contains("n1"),
            "{text}"
        );
        assert_eq!(status_json(&status)["nodes"][0]["name"], "n1");
        assert_eq!(status_json(&status)["metadata_leader"], Value::Null);
    }

    #[test]
    fn a_state_says_what_is_left() {
        let state = |state: &str, replicas_to_move, leaders_to_move| {
            state_text(&NodeStatus {
                state: state.into(),
                replicas_to_move,
                leaders_to_move,
                ..NodeStatus::default()
            })
        };
        assert_eq!(state("active", 0, 2), "active", "leadership goes to and fro by itself");
        assert_eq!(state("draining", 0, 2), "draining (2 leaderships left)");
        assert_eq!(state("draining", 0, 0), "drained");
        assert_eq!(state("decommissioning", 5, 1), "decommissioning (5 replicas left)");
    }
}
