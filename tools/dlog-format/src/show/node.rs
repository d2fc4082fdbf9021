//! One node with its addresses, its disk and the partitions that it leads and holds.

use super::{cluster, table, to_value};
use crate::units;
use anyhow::Context;
use dlog_client::histogram::quantile_us;
use dlog_client::v1::{KafkaClient, NodeStatsResponse, NodeStatus, TopicDescription};
use dlog_client::{Client, ErrorCode};
use dlog_core::error::{ErrorDetail, Stage};
use dlog_core::text::escape;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// A node's status, statistics and replicas.
pub struct Described {
    status: NodeStatus,
    /// `None` if the node doesn't respond.
    stats: Option<NodeStatsResponse>,
    replicas: Vec<ReplicaJson>,
}

/// The fields from uptime_ms on are only in the description of one node. Its statistics are null if
/// it doesn't respond
#[derive(Serialize, ToSchema)]
#[schema(as = Node)]
pub struct NodeJson {
    name: String,
    id: u32,
    alive: bool,
    role: String,
    address: String,
    peer_address: String,
    rack: String,
    version: String,
    shards: u32,
    replicas: u32,
    leaders: u32,
    bytes: u64,
    boot_number: u64,
    state: String,
    replicas_to_move: u32,
    bytes_to_move: u64,
    leaders_to_move: u32,
    /// If it is down: the time since the answering node lost its connection to it, if it had one
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    down_ms: Option<u64>,
    // `None` is left out, and `Some(None)` is null.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    uptime_ms: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    journal_bytes: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    journal_sync_p50_ms: Option<Option<f64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    journal_sync_p99_ms: Option<Option<f64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, value_type = Option<Vec<KafkaClientJson>>)]
    kafka_clients: Option<Option<Vec<KafkaClientJson>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, nullable = false)]
    partitions: Option<Vec<ReplicaJson>>,
}

#[derive(Serialize, ToSchema)]
struct KafkaClientJson {
    program: String,
    address: String,
    connections: u32,
}

#[derive(Clone, Serialize, ToSchema)]
struct ReplicaJson {
    topic: String,
    partition: u32,
    leads: bool,
    in_sync: bool,
}

impl NodeJson {
    pub fn list(nodes: &[NodeStatus]) -> Vec<NodeJson> {
        nodes.iter().map(NodeJson::summary).collect()
    }

    fn summary(status: &NodeStatus) -> NodeJson {
        let node = status.node.clone().unwrap_or_default();
        NodeJson {
            name: node.name,
            id: node.id,
            alive: status.alive,
            role: status.role.clone(),
            address: node.client_address,
            peer_address: node.peer_address,
            rack: node.rack,
            version: node.version,
            shards: node.shards,
            replicas: status.replicas,
            leaders: status.leaders,
            bytes: status.bytes,
            boot_number: status.boot_number,
            state: status.state.clone(),
            replicas_to_move: status.replicas_to_move,
            bytes_to_move: status.bytes_to_move,
            leaders_to_move: status.leaders_to_move,
            down_ms: status.down_ms,
            uptime_ms: None,
            journal_bytes: None,
            journal_sync_p50_ms: None,
            journal_sync_p99_ms: None,
            kafka_clients: None,
            partitions: None,
        }
    }

    pub fn detailed(node: &Described) -> NodeJson {
        let stats = node.stats.as_ref();
        let client = |client: &KafkaClient| {
            let KafkaClient { program, address, connections } = client.clone();
            KafkaClientJson { program, address, connections }
        };
        NodeJson {
            uptime_ms: Some(stats.map(|stats| stats.uptime_ms)),
            journal_bytes: Some(stats.map(|stats| stats.journal_bytes)),
            journal_sync_p50_ms: Some(node.sync_ms(0.5)),
            journal_sync_p99_ms: Some(node.sync_ms(0.99)),
            kafka_clients: Some(
                stats.map(|stats| stats.kafka_clients.iter().map(client).collect()),
            ),
            partitions: Some(node.replicas.clone()),
            ..NodeJson::summary(&node.status)
        }
    }
}

/// Fetches a node's status, replicas and statistics.
///
/// # Errors
/// `unknown_node`, or an error of the cluster.
pub async fn describe_one(client: &Client, name: &str) -> anyhow::Result<Described> {
    let cannot = || format!("can't describe node {name}");
    let nodes = client.admin().nodes().await.with_context(cannot)?;
    let names: Vec<String> =
        nodes.iter().filter_map(|status| Some(status.node.as_ref()?.name.clone())).collect();
    let found =
        nodes.into_iter().find(|status| status.node.as_ref().is_some_and(|node| node.name == name));
    let status = found.ok_or_else(|| {
        let text = format!("there is no node {name:?}; the nodes are {}", names.join(", "));
        ErrorDetail::rejected(ErrorCode::UnknownNode, Stage::Client, text)
    });
    let status = status.with_context(cannot)?;
    let topics =
        client.admin().list_partitions(None, Default::default()).await.with_context(cannot)?.topics;
    // Asking a node that is down would only wait for the timeout.
    let stats = if status.alive {
        client.admin().node_stats(name, Default::default()).await.ok()
    } else {
        None
    };
    Ok(Described { status, stats, replicas: replicas_on(name, &topics) })
}

fn replicas_on(node: &str, topics: &[TopicDescription]) -> Vec<ReplicaJson> {
    let mut replicas = Vec::new();
    for topic in topics {
        for partition in
            topic.partitions.iter().filter(|p| p.replicas.iter().any(|name| name == node))
        {
            replicas.push(ReplicaJson {
                topic: topic.name.clone(),
                partition: partition.partition,
                leads: partition.leader.as_deref() == Some(node),
                in_sync: partition.in_sync.iter().any(|name| name == node),
            });
        }
    }
    replicas
}

impl Described {
    fn sync_ms(&self, share: f64) -> Option<f64> {
        let syncs = self.stats.as_ref()?.journal_sync.as_ref()?;
        quantile_us(syncs, share).map(|us| us as f64 / 1e3)
    }

    /// `node describe -o json`.
    pub fn to_json(&self) -> Value {
        to_value(NodeJson::detailed(self))
    }

    /// `node describe` as text.
    pub fn text(&self) -> String {
        let status = &self.status;
        let node = status.node.clone().unwrap_or_default();
        let ms =
            |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2} ms"));
        let stat = |show: &dyn Fn(&NodeStatsResponse) -> String| {
            self.stats.as_ref().map_or_else(|| "-".into(), show)
        };
        let alive = if status.alive { "yes" } else { "no: `dlog cluster health` says what helps" };
        let lines = [
            ("node", format!("{}  id {}", node.name, node.id)),
            ("alive", alive.to_owned()),
            ("state", cluster::state_text(status)),
            ("clients", node.client_address),
            ("peers", node.peer_address),
            ("rack", if node.rack.is_empty() { "-".to_owned() } else { node.rack }),
            ("version", node.version),
            ("metadata", status.role.clone()),
            ("boot", status.boot_number.to_string()),
            (
                "uptime",
                stat(&|stats| {
                    units::show_duration(std::time::Duration::from_millis(stats.uptime_ms))
                }),
            ),
            ("shards", node.shards.to_string()),
            ("segments", units::show_bytes(status.bytes)),
            ("journal", stat(&|stats| units::show_bytes(stats.journal_bytes))),
            ("sync", format!("p50 {}, p99 {}", ms(self.sync_ms(0.5)), ms(self.sync_ms(0.99)))),
            ("partitions", format!("{} led, {} held", status.leaders, status.replicas)),
        ];
        let mut text: String =
            lines.iter().map(|(key, value)| format!("{key:<12}{}\n", escape(value))).collect();
        if !self.replicas.is_empty() {
            let yes = |flag| if flag { "yes" } else { "no" }.to_owned();
            let row = |r: &ReplicaJson| {
                vec![r.topic.clone(), r.partition.to_string(), yes(r.leads), yes(r.in_sync)]
            };
            let rows: Vec<Vec<String>> = self.replicas.iter().map(row).collect();
            text.push_str(&format!(
                "\n{}",
                table::render(&["TOPIC", "PARTITION", "LEADS", "IN_SYNC"], &rows)
            ));
        }
        let clients = self.stats.as_ref().map_or(&[][..], |stats| &stats.kafka_clients);
        if !clients.is_empty() {
            let row = |c: &KafkaClient| {
                vec![c.program.clone(), c.address.clone(), c.connections.to_string()]
            };
            let rows: Vec<Vec<String>> = clients.iter().map(row).collect();
            text.push_str(&format!(
                "\n{}",
                table::render(&["KAFKA_CLIENT", "ADDRESS", "CONNECTIONS"], &rows)
            ));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::{Node, PartitionDescription};
    use serde_json::json;

    #[test]
    fn leaders_and_followers_are_distinguished() {
        let partition = |number, leader: &str| PartitionDescription {
            partition: number,
            leader: Some(leader.to_owned()),
            replicas: vec!["n1".into(), "n2".into()],
            in_sync: vec!["n2".into()],
            ..Default::default()
        };
        let partitions = vec![partition(0, "n2"), partition(1, "n1")];
        let topics = [TopicDescription { name: "t".into(), partitions, ..Default::default() }];
        let node = Node { name: "n2".into(), id: 2, ..Default::default() };
        let status = NodeStatus { node: Some(node), replicas: 2, leaders: 1, ..Default::default() };
        let described = Described { status, stats: None, replicas: replicas_on("n2", &topics) };
        let json = described.to_json();
        assert_eq!(json["name"], "n2");
        let listed = to_value(NodeJson::summary(&described.status));
        assert_eq!([&listed, &json].map(|node| node.get("uptime_ms")), [None, Some(&Value::Null)]);
        assert_eq!(
            json["partitions"][0],
            json!({"topic": "t", "partition": 0, "leads": true, "in_sync": true})
        );
        assert_eq!(json["partitions"][1]["leads"], json!(false));
        assert!(
            described.text().contains("1 led, 2 held")
                && described.text().contains("\nt      0          yes")
        );
        assert!(replicas_on("n3", &topics).is_empty());
    }
}
