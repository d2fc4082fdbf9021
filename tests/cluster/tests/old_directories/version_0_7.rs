//! What version 0.7 made: nodes with two shards, an inherited retention, a schema registry, dead
//! jobs with letters, and a backup.

use super::{digest, expectations, finish_and_verify, lock_ports, sha256, start_released, unpack};
use crate::gaps::run;
use crate::registry::{Api, avro};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::Value;

pub(super) fn offsets(jobs: &[Value]) -> Value {
    let mut offsets = Vec::from_iter(jobs.iter().filter_map(|job| job["offset"].as_u64()));
    offsets.sort_unstable();
    offsets.into()
}

/// Returns the dead jobs.
fn assert_holds(cluster: &Cluster, expected: &Value) -> Vec<Value> {
    let each = |key: &str| expected[key].as_object().expect("an object");
    for (topic, wanted) in each("records") {
        assert_eq!(&digest(cluster, topic), wanted, "{topic}");
    }
    assert_eq!(sha256(run(cluster, "consume orders --decode").text()), expected["decoded_orders"]);
    let mut registry = Api::of(&cluster.nodes[0]);
    for (path, wanted) in each("registry") {
        assert_eq!(&registry.call(&format!("GET {path}")), wanted, "{path}");
    }

    let readers = run(cluster, "group describe readers -o json --timeout 60s").json();
    let positions = readers["positions"].as_array().expect("a list");
    assert_eq!(
        positions.iter().filter_map(|it| it["committed"].as_u64()).sum::<u64>(),
        700,
        "{readers}"
    );
    let flights = run(cluster, "topic describe flights");
    let is_inherited = |line: &str| line.contains("retention.ms") && line.contains("inherited");
    assert!(flights.text().lines().any(is_inherited), "{flights}");

    let dead =
        run(cluster, "queue jobs thumbnails --state dead -o json --timeout 60s").json_lines();
    assert_eq!(offsets(&dead), expected["dead_jobs"]);
    dead
}

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    unpack("92af18e8", turn.dir());
    let cluster = start_released(turn.dir(), |_| Vec::new());
    cluster.wait_healthy();
    let expected = expectations(turn.dir());
    let dead = assert_holds(&cluster, &expected);
    assert!(dead.iter().all(|job| job["reason"] == expected["reason"]), "{dead:?}");

    let backup = turn.dir().join("backup");
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore", "--keep-offsets"]).args([&backup]).ok();
    assert_holds(&restored, &expected);
    restored.finish();

    // The new version goes on with the old jobs, schemas and backup.
    run(&cluster, "queue retry thumbnails --dead --timeout 60s");
    let retried = run(&cluster, "queue take thumbnails -n 4 --max-wait 60s").json_lines();
    assert_eq!(offsets(&retried), expected["dead_jobs"]);
    cluster.dlog(["produce", "flights"]).stdin("one\ntwo\n").ok();
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    assert!(Api::of(&cluster.nodes[0]).register("new-value", &avro("New", &[])) > 5);
    finish_and_verify(cluster);
}
