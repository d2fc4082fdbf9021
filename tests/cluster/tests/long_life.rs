//! A cluster in its second year works like a new one: waits go on through restarts, and the past
//! costs nothing.

mod calendar;
mod costs;
mod groups;
mod hour;
mod memory;
mod producers;
mod year;

use dlog_client::Login;
use dlog_cluster_tests::cluster::{files_below, partitions};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Verb};

/// A node with these flags looks for expired groups, ids and producers every second.
const QUICK_EXPIRY: [&str; 2] = ["--expiry-check-interval", "1s"];
/// In a closed cluster, Kafka's requests use this file beside the admin's.
const APP_LOGIN: &str = "app.login";

fn dlog(cluster: &Cluster, line: &str) -> Verb {
    cluster.dlog(line.split_whitespace()).args(["--timeout", "60s"])
}

fn log_start(cluster: &Cluster, topic: &str) -> u64 {
    partitions(&cluster.describe(topic))[0]["log_start"].as_u64().unwrap_or(0)
}

/// A connection to the leader of a topic's first partition.
fn at_leader(cluster: &Cluster, topic: &str) -> Kafka {
    let login = cluster
        .login
        .as_ref()
        .map(|file| Login::read(file.with_file_name(APP_LOGIN)).expect("a login"));
    Kafka::with_login(
        &cluster.nodes[cluster.index_of(&cluster.leader_of(topic, 0))],
        login.as_ref(),
    )
}
