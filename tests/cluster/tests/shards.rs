//! Several shards on each node: partitions are spread over all, and nothing else is different.

use dlog_cluster_tests::{Cluster, Input, NodeOptions, Scrape, Turn, binary, skip, wait};
use std::collections::BTreeSet;
use std::path::Path;

const TOPIC: &str = "flights";
const PARTITIONS: u32 = 24;

/// The shards below a data directory that hold replicas.
fn shards_in_use(cluster: &Cluster, node: usize) -> BTreeSet<String> {
    let root = cluster.data_dir(node);
    let dirs = cluster.log_dirs().into_values().flatten();
    let below = dirs.filter_map(|dir| dir.strip_prefix(root).map(Path::to_path_buf).ok());
    below
        .filter_map(|dir| Some(dir.components().next()?.as_os_str().to_string_lossy().into_owned()))
        .collect()
}

#[test]
fn two_a_node_carry_what_one_does() {
    let turn = Turn::take("shards");
    let input = Input::sample();
    let mut cluster = Cluster::start_with(&turn, 3, &["--shards", "2"]);
    cluster.create_topic(TOPIC, PARTITIONS, &["--replicas", "3"]);
    let leaders = cluster.leaders(TOPIC);
    assert_eq!(leaders.len(), 3, "leadership is spread over the nodes: {leaders:?}");

    cluster.produce_flights(TOPIC, &input);
    for node in ["n1", "n2", "n3"] {
        input.assert_exact(&format!("what {node} gives"), &cluster.consume(TOPIC, Some(node)));
    }
    for node in 0..3 {
        let shards = shards_in_use(&cluster, node);
        assert_eq!(shards.len(), 2, "both shards of node {node} hold replicas: {shards:?}");
    }

    // Once by kill, once by a stop: recovery of both shards.
    cluster.nodes[0].kill();
    cluster.restart(0);
    assert_eq!(cluster.nodes[1].terminate(), 0);
    cluster.restart(1);
    cluster.wait_in_sync(TOPIC);
    for node in ["n1", "n2", "n3"] {
        input.assert_exact(
            &format!("what {node} gives after the restarts"),
            &cluster.consume(TOPIC, Some(node)),
        );
    }
    cluster.wait_healthy();
    let dirs: Vec<_> = (0..3).map(|node| cluster.data_dir(node).to_path_buf()).collect();
    cluster.finish();
    for dir in dirs {
        let args = ["verify", "--data-dir", &dir.display().to_string()];
        dlog_cluster_tests::Verb::new("", args).ok();
    }
}

#[test]
fn the_last_release_takes_appends_on_several_streams() {
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("several streams to the last release", &why),
    };
    let turn = Turn::take("streams");
    let node = |(name, shards): (&str, u16)| NodeOptions {
        binary: old.clone(),
        flags: vec![format!("--shards={shards}")],
        ..NodeOptions::new(turn.dir(), name)
    };
    let mut cluster = Cluster::form([("n1", 7), ("n2", 3), ("n3", 2)].map(node).into());
    for node in 0..2 {
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.nodes[node].set_binary(&binary::dlog());
        cluster.restart(node);
    }
    // Both have a stream for consensus. For appends, n1 has four and n2 has two.
    wait::until("all streams are open", wait::LONG, || {
        (Scrape::of(&cluster.nodes[2]).sum("dlog_connections", "peer") >= 8.0).then_some(())
    });
    cluster.create_topic(TOPIC, PARTITIONS, &["--replicas", "3"]);

    // The streams break, and each must then carry what its shards' replicas have missed.
    cluster.nodes[2].kill();
    let input = Input::sample();
    cluster.produce_flights(TOPIC, &input);
    cluster.restart(2);
    cluster.wait_in_sync(TOPIC);
    input.assert_exact("what n3 gives", &cluster.consume(TOPIC, Some("n3")));
    cluster.finish();
}
