//! [`Bundle`]: what a cluster and each of its nodes say about themselves. It is needed most when
//! the cluster is in trouble, so all requests go out at once, and any of them may fail.

use anyhow::{Context, anyhow};
use dlog_client::v1::{
    self, DiagnoseRequest, DiagnoseResponse, NodeStatsResponse, RecentFigures, RecentStall,
};
use dlog_client::{Client, Error};
use dlog_format::{show, units};
use dlog_protocol::{services, status};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

#[derive(Default)]
pub struct Bundle {
    /// The text of each file, by its path.
    pub files: BTreeMap<String, String>,
    pub missing: Vec<Missing>,
}

/// A part that the bundle lacks.
#[derive(Serialize)]
pub struct Missing {
    pub what: String,
    pub why: String,
}

/// What one node said.
struct Answers {
    diagnosis: anyhow::Result<DiagnoseResponse>,
    statistics: Result<NodeStatsResponse, Error>,
}

impl Bundle {
    /// # Errors
    /// If no node says which nodes there are.
    pub async fn collect(
        client: &Client,
        timeout: Duration,
        now: Timestamp,
    ) -> anyhow::Result<Bundle> {
        let admin = client.admin();
        let nodes = admin.metadata(&[], false).await.context("can't list the nodes")?.nodes;
        let (health, status, topics, groups, answers) = tokio::join!(
            admin.health(),
            admin.status(),
            admin.list_partitions(None, Default::default()),
            admin.list_groups(Default::default()),
            ask_all(client, &nodes, timeout),
        );
        let mut bundle = Bundle::default();
        bundle.add("versions.json", &versions_json(&nodes, now));
        bundle.try_add("health.json", health.map(|health| show::cluster::health_json(&health)));
        bundle.try_add("status.json", status.map(|status| show::cluster::status_json(&status)));
        bundle.try_add(
            "topics.json",
            topics.map(|listed| listed.topics.iter().map(show::topic::describe_json).collect()),
        );
        bundle.try_add("groups.json", groups.map(|groups| show::group::list_json(&groups)));
        for (node, answers) in answers? {
            bundle.add_node(&node, answers);
        }
        bundle.add("missing.json", &json!(bundle.missing));
        Ok(bundle)
    }

    fn add_node(&mut self, node: &str, Answers { diagnosis, statistics }: Answers) {
        match diagnosis {
            Ok(DiagnoseResponse { metrics, settings, stalls }) => {
                self.files.insert(format!("metrics/{node}.txt"), metrics);
                self.add(&format!("settings/{node}.json"), &json!(settings));
                self.add(&format!("stalls/{node}.json"), &stalls.iter().map(stall_json).collect());
            }
            Err(error) => self.missing.push(Missing {
                what: format!("metrics/{node}.txt, settings/{node}.json, stalls/{node}.json"),
                why: format!("{error:#}"),
            }),
        }
        let last_hour =
            statistics.map(|statistics| statistics.recent.iter().rev().map(figures_json).collect());
        self.try_add(&format!("last-hour/{node}.json"), last_hour);
    }

    fn add(&mut self, path: &str, content: &Value) {
        self.files.insert(path.to_owned(), format!("{content:#}\n"));
    }

    fn try_add(&mut self, path: &str, content: Result<Value, Error>) {
        match content {
            Ok(content) => self.add(path, &content),
            Err(error) => self
                .missing
                .push(Missing { what: path.to_owned(), why: format!("{:#}", anyhow!(error)) }),
        }
    }
}

/// Asks every node, also one that the others take for dead: it may only be cut off from them.
async fn ask_all(
    client: &Client,
    nodes: &[v1::Node],
    timeout: Duration,
) -> anyhow::Result<BTreeMap<String, Answers>> {
    let mut asked = JoinSet::new();
    for node in nodes {
        let client = client.clone();
        let node = node.clone();
        asked.spawn(async move {
            let admin = client.admin();
            let (diagnosis, statistics) = tokio::join!(
                tokio::time::timeout(timeout, diagnose(&client, &node)),
                admin.node_stats(&node.name, Default::default())
            );
            let late =
                |_| Err(anyhow!("{} gave no answer within {timeout:?}", node.client_address));
            let diagnosis = diagnosis.unwrap_or_else(late);
            (node.name, Answers { diagnosis, statistics })
        });
    }
    let mut answers = BTreeMap::new();
    while let Some(answered) = asked.join_next().await {
        answers.extend([answered.context("a request's task failed")?]);
    }
    Ok(answers)
}

async fn diagnose(client: &Client, node: &v1::Node) -> anyhow::Result<DiagnoseResponse> {
    let mut service =
        services::cluster_client(client.direct().connect(&node.client_address).await?);
    match service.diagnose(client.direct().request(DiagnoseRequest {})).await {
        Ok(answer) => Ok(answer.into_inner()),
        Err(failure) => Err(Error::from(status::from_status(&failure)).into()),
    }
}

fn versions_json(nodes: &[v1::Node], now: Timestamp) -> Value {
    json!({
        "collected_at": now.to_string(),
        "command": {"version": env!("CARGO_PKG_VERSION"), "os": std::env::consts::OS, "arch": std::env::consts::ARCH},
        "nodes": BTreeMap::from_iter(nodes.iter().map(|node| (&node.name, &node.version))),
    })
}

fn stall_json(stall: &RecentStall) -> Value {
    let RecentStall { ended_at_ms, duration_ms, cause, beside } = stall;
    json!({
        "ended_at": units::show_time(*ended_at_ms),
        "duration_ms": duration_ms,
        "cause": cause,
        "beside": beside,
    })
}

fn figures_json(figures: &RecentFigures) -> Value {
    json!({
        "records_in": figures.records_in,
        "records_out": figures.records_out,
        "bytes_in": figures.bytes_in,
        "bytes_out": figures.bytes_out,
        "ack_p99_us": figures.ack_p99_us,
        "sync_p99_us": figures.sync_p99_us,
        "errors": figures.errors,
        "memory_bytes": figures.memory_bytes,
        "disk_free_bytes": figures.disk_free_bytes,
    })
}
