//! What an operator does to nodes, under load: drained and back, decommissioned, a partition moved,
//! a dead one removed. Nothing acked is lost or out of order, dry runs change nothing, and what
//! would be dangerous is refused.

use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::{Cluster, Input, Producing, Turn, acks, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const TOPIC: &str = "flights";
/// Exit code of what is refused as unsafe.
const UNSAFE: i32 = 11;
/// Exit code of a node whose directory nobody needs any more.
const NEEDS_OPERATOR: i32 = 12;

/// What the cluster is told to be: each node's state, and who holds each partition.
fn intended(cluster: &Cluster) -> Value {
    let nodes = cluster.dlog(["node", "list", "-o", "json"]).ok().json();
    let nodes: Vec<Value> = nodes
        .as_array()
        .expect("a list")
        .iter()
        .map(|node| json!([node["name"], node["state"]]))
        .collect();
    let held: Vec<Value> = partitions(&cluster.describe(TOPIC))
        .iter()
        .map(|entry| entry["replicas"].clone())
        .collect();
    json!([nodes, held])
}

fn holders(cluster: &Cluster, partition: usize) -> BTreeSet<String> {
    let replicas = partitions(&cluster.describe(TOPIC))[partition]["replicas"].clone();
    serde_json::from_value(replicas).expect("names")
}

/// Runs a dry run, which must tell something and change nothing.
fn try_out(cluster: &Cluster, line: &[&str]) {
    let before = intended(cluster);
    let ran = cluster.dlog(line).args(["--dry-run"]).ok().expect_says(&["nothing was changed"]);
    assert!(ran.text().contains("would"), "{ran}");
    assert_eq!(intended(cluster), before, "{ran}");
}

fn drain_and_undrain(cluster: &Cluster, producing: &mut Producing) {
    let leaders = cluster.leaders(TOPIC);
    let (name, led) = leaders.iter().next().expect("somebody leads");
    try_out(cluster, &["node", "drain", name]);
    cluster.dlog(["node", "drain", name, "--wait"]).ok().expect_says(&["leads nothing any more"]);
    assert!(!cluster.leaders(TOPIC).contains_key(name), "{name} is drained");
    let health = cluster.dlog(["cluster", "health", "--verbose"]).ok();
    assert!(health.text().contains(&format!("node_drained {name}")), "{health}");
    producing.wait_more(200);
    cluster.dlog(["node", "undrain", name, "--wait"]).ok();
    assert_eq!(cluster.leaders(TOPIC).get(name), Some(led), "what it led before");
}

fn decommission(cluster: &mut Cluster, name: &str) {
    let node = cluster.index_of(name);
    cluster
        .dlog(["node", "remove", name, "--force"])
        .run()
        .expect_code(UNSAFE)
        .expect_says(&["is alive", &format!("dlog node decommission {name}")]);
    try_out(cluster, &["node", "decommission", name]);
    cluster
        .dlog(["node", "decommission", name, "--wait"])
        .bound(Duration::from_secs(300))
        .ok()
        .expect_says(&["was let go"]);
    for start_again in [false, true] {
        if start_again {
            cluster.nodes[node].start();
        }
        assert_eq!(
            cluster.nodes[node].wait_end(),
            NEEDS_OPERATOR,
            "{}",
            cluster.nodes[node].stderr()
        );
        let said = cluster.nodes[node].stderr();
        assert!(
            said.contains("was decommissioned or removed") && said.contains("dlog serve --name"),
            "{said}"
        );
    }
    cluster
        .dlog(["node", "describe", name])
        .run()
        .expect_code(1)
        .expect_says(&["there is no node"]);
}

fn move_partition(cluster: &Cluster, away: &str) {
    let before = holders(cluster, 0);
    let comes = cluster
        .nodes
        .iter()
        .map(|node| node.name())
        .find(|name| *name != away && !before.contains(*name));
    let comes = comes.expect("one of four doesn't hold it");
    let stay: Vec<&str> = before.iter().skip(1).map(String::as_str).collect();
    let nodes = format!("{},{comes}", stay.join(","));
    let place = format!("{TOPIC}/0");
    let line = ["partition", "move", &place, "--replicas", &nodes];
    cluster
        .dlog(["partition", "move", &place, "--replicas", comes])
        .run()
        .expect_code(1)
        .expect_says(&["has 3 replicas"]);
    try_out(cluster, &line);
    cluster.dlog(line).args(["--wait"]).ok().expect_says(&["all in sync"]);
    assert_eq!(holders(cluster, 0), nodes.split(',').map(str::to_owned).collect());
}

#[test]
fn nodes_are_drained_decommissioned_and_removed_under_load() {
    let turn = Turn::take("node-changes");
    let input = Input::chosen();
    let mut cluster = Cluster::start(&turn, 5);
    cluster.create_topic(TOPIC, 6, &["--replicas", "3"]);
    // So slow that it goes on all the while.
    let mut producing = Producing::flights(&cluster, TOPIC, &input, input.len() / 60, &[]);
    producing.wait_acked(100);

    drain_and_undrain(&cluster, &mut producing);
    decommission(&mut cluster, "n1");
    producing.wait_more(100);
    move_partition(&cluster, "n1");

    let dead = cluster.index_of("n5");
    cluster.nodes[dead].kill();
    producing.wait_more(100);
    let beside =
        (0..6).map(|partition| holders(&cluster, partition)).find(|held| held.contains("n5"));
    let beside = beside
        .expect("each node holds some")
        .into_iter()
        .find(|name| name != "n5")
        .expect("three replicas");
    // Records are taken again before everybody has noticed the death.
    wait::until_ok("the death is noticed", wait::LONG, || {
        let health = cluster.dlog(["cluster", "health", "--verbose"]).run();
        if health.text().contains("node_down n5") { Ok(()) } else { Err(health.to_string()) }
    });
    cluster
        .dlog(["node", "drain", &beside])
        .run()
        .expect_code(UNSAFE)
        .expect_says(&["could not accept writes"]);
    wait::until_ok("a dead node can be removed", wait::LONG, || {
        let ran = cluster.dlog(["node", "remove", "n5", "--force", "--dry-run"]).run();
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });
    cluster
        .dlog(["node", "remove", "n5", "--force", "--wait"])
        .bound(Duration::from_secs(300))
        .ok();
    let refused = cluster.dlog(["node", "decommission", "n2"]).run().expect_code(UNSAFE);
    refused.expect_says(&[&format!("topic {TOPIC} has 3")]);
    let placement = cluster.dlog(["placement", "-o", "json"]).ok().json();
    assert_eq!(
        (&placement["nodes"], &placement["distinct_copysets"]),
        (&json!(3), &json!(1)),
        "{placement}"
    );
    cluster.nodes[dead].start();
    assert_eq!(cluster.nodes[dead].wait_end(), NEEDS_OPERATOR, "{}", cluster.nodes[dead].stderr());

    let produced = producing.finish(Duration::from_secs(300));
    produced.assert_all_acked(input.len());
    cluster.wait_healthy();
    let rows = cluster.consume(TOPIC, None);
    input.assert_exact("what the leaders give", &rows);
    acks::assert_kept(&produced.acks, &rows, |line| input.events[line - 1].line.clone());
    cluster.finish();
}
