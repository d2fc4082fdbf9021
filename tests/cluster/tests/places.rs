//! What keeps a place in a topic notices added partitions, and a topic that was made again.

mod client;
mod cursors;
mod exports;
mod groups;

use dlog_cluster_tests::Cluster;
use dlog_cluster_tests::http::{Http, Reply};
use serde_json::Value;
use std::ops::Range;

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn run(cluster: &Cluster, line: &str) -> String {
    cluster.dlog(line.split(' ')).ok().text().to_owned()
}

/// Appends these numbers to a partition of the topic `t`, as one batch.
fn write(cluster: &Cluster, partition: u32, numbers: Range<u64>) {
    let records: Value = numbers.map(|number| serde_json::json!({"json": number})).collect();
    let request = format!("POST /v1/topics/t/records?partition={partition}");
    Http::to(&cluster.nodes[0])
        .ask(&request, dlog_cluster_tests::http::JSON, &records.to_string())
        .json(200);
}

fn recreate(cluster: &Cluster, partitions: u32) {
    run(cluster, "topic delete t --yes");
    cluster.create_topic("t", partitions, &[]);
}

/// Reads records of the topic `t`.
fn get(cluster: &Cluster, query: &str, headers: &str) -> Reply {
    Http::to(&cluster.nodes[0]).ask(&format!("GET /v1/topics/t/records?{query}"), headers, "")
}

/// The values of a list of records, which are numbers.
fn numbers(records: &Value) -> Vec<u64> {
    let number =
        |record: &Value| record["value"].as_str().expect("text").trim().parse().expect("a number");
    records.as_array().expect("a list").iter().map(number).collect()
}
