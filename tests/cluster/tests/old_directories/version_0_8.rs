//! What version 0.8 made: nodes in racks, preferred racks for leaders, a group of the new protocol,
//! delayed jobs, an ordered queue, and a backup.

use super::version_0_7::offsets;
use super::{digest, expectations, finish_and_verify, lock_ports, start_released, unpack};
use crate::gaps::run;
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

fn assert_holds(cluster: &Cluster, expected: &Value) {
    for (topic, wanted) in expected["records"].as_object().expect("an object") {
        assert_eq!(&digest(cluster, topic), wanted, "{topic}");
    }
    let readers = run(cluster, "group describe readers -o json --timeout 60s").json();
    let positions = readers["positions"].as_array().expect("a list");
    let committed: u64 = positions.iter().filter_map(|it| it["committed"].as_u64()).sum();
    assert_eq!(committed, expected["committed"], "{readers}");

    let defaults = run(cluster, "cluster defaults -o json").json();
    assert_eq!(defaults["config"]["leader.racks"], "a,b");
    assert_eq!(cluster.describe("flights")["config"]["leader.racks"], "b");
    assert_eq!(run(cluster, "kv get locks b --timeout 60s").text(), "2");

    let dead = run(cluster, "queue jobs ledger --state dead -o json --timeout 60s").json_lines();
    assert_eq!(offsets(&dead), expected["dead_jobs"]);
    let next = run(cluster, "queue take ledger -n 10 --max-wait 60s").json_lines();
    assert_eq!(offsets(&next), json!([expected["next_ordered_job"]]));
}

/// The offsets of the unfinished jobs of `remind`. They wait until a week after the directories
/// were made, and can be taken from then on.
fn reminders(cluster: &Cluster, expected: &Value) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    wait::until("the queue has seen its last job", wait::LONG, || {
        let taken =
            run(cluster, "queue take remind -n 10 --max-wait 1s --timeout 60s").json_lines();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        let may_be_due = expected["due_after_ms"].as_u64() <= u64::try_from(now.as_millis()).ok();
        let is_timed =
            |job: &Value| job["value"].as_str().is_some_and(|value| value.starts_with("late"));
        assert!(may_be_due || !taken.iter().any(is_timed), "some came early: {taken:?}");

        let delayed =
            run(cluster, "queue jobs remind --state delayed -o json --timeout 60s").json_lines();
        found.extend(taken.iter().chain(&delayed).filter_map(|job| job["offset"].as_u64()));
        let described = run(cluster, "queue describe remind -o json --timeout 60s").json();
        (described["ready"] == 0 && found.contains(&5)).then_some(())
    });
    found
}

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    unpack("ecb056ce", turn.dir());
    let rack = |node: &str| match node {
        "n1" => "a",
        "n2" => "b",
        _ => "c",
    };
    let cluster = start_released(turn.dir(), |node| vec![format!("--rack={}", rack(node))]);
    cluster.wait_healthy();
    let expected = expectations(turn.dir());
    assert_holds(&cluster, &expected);
    let waiting = reminders(&cluster, &expected);
    assert_eq!(json!(waiting), expected["waiting_jobs"]);
    wait::until("the leaders are in rack b", wait::LONG, || {
        cluster.leaders("flights").keys().eq(["n2"]).then_some(())
    });

    let backup = turn.dir().join("backup");
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([&backup]).ok();
    assert_holds(&restored, &expected);
    // This backup has only the queue's start, so the finished jobs after it come again.
    assert!(reminders(&restored, &expected).is_superset(&waiting));
    restored.finish();

    // The new version goes on with the old backup.
    cluster.dlog(["produce", "flights"]).stdin("one\ntwo\n").ok();
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    finish_and_verify(cluster);
}
