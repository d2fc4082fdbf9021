//! What version 0.6 made: a recovered cluster with a journal in a folder of its own, topic
//! defaults, a record of 12 MB, dead jobs and a backup.

use super::{digest, expectations, finish_and_verify, lock_ports, released_node, sha256, unpack};
use crate::gaps::run;
use dlog_cluster_tests::{Cluster, Node, Turn};
use serde_json::Value;
use std::path::Path;

fn start(dir: &Path) -> Cluster {
    unpack("d5e1e950", dir);
    let mut nodes = [1, 4, 5].map(|number| Node::new(released_node(dir, number)));
    nodes[2].set_flags(&["--journal-dir", &dir.join("n5-journal").to_string_lossy()]);
    let mut cluster = Cluster { nodes: nodes.into(), login: None };
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    cluster.wait_healthy();
    cluster
}

fn offsets(jobs: &[Value]) -> Value {
    jobs.iter().map(|job| job["offset"].clone()).collect()
}

fn assert_holds(cluster: &Cluster, expected: &Value) {
    for (topic, wanted) in expected["records"].as_object().expect("an object") {
        assert_eq!(&digest(cluster, topic), wanted, "{topic}");
    }
    assert_eq!(sha256(run(cluster, "consume orders --decode").text()), expected["decoded_orders"]);
    let dead = run(cluster, "queue jobs thumbnails --state dead -o json").json_lines();
    assert_eq!(offsets(&dead), expected["dead_jobs"]);

    let config = &cluster.describe("flights")["config"];
    assert_eq!(config["protected"], "true", "{config}");
    assert_eq!(config["compression.type"], "zstd", "{config}");
    run(cluster, "topic create with-defaults");
    assert_eq!(cluster.describe("with-defaults")["partitions"].as_array().map(Vec::len), Some(2));
}

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    let cluster = start(turn.dir());
    let expected = expectations(turn.dir());
    assert_holds(&cluster, &expected);

    let backup = turn.dir().join("backup");
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore", "--keep-offsets"]).args([&backup]).ok();
    assert_holds(&restored, &expected);
    restored.finish();

    // The records before the recovery have epochs below the partition's first term.
    assert_eq!(crate::recreated_topics::commit(&cluster, &[("flights", 1, 1)]), [None]);

    // The new version goes on with the old jobs and backup.
    run(&cluster, "queue retry thumbnails --dead");
    let retried = run(&cluster, "queue take thumbnails -n 5 --max-wait 60s").json_lines();
    assert_eq!(offsets(&retried), expected["dead_jobs"]);
    cluster.dlog(["produce", "flights"]).stdin("one\ntwo\n").ok();
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    finish_and_verify(cluster);
}
