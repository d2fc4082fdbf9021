//! What version 0.9 made: a group with members of both protocols, a paused queue, a delayed job
//! that an operator has told to run now, and a backup with all jobs.

use super::version_0_7::offsets;
use super::{digest, expectations, finish_and_verify, lock_ports, start_released, unpack};
use crate::gaps::run;
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::Value;
use std::time::{SystemTime, UNIX_EPOCH};

fn assert_holds(cluster: &Cluster, expected: &Value) {
    for (topic, wanted) in expected["records"].as_object().expect("an object") {
        assert_eq!(&digest(cluster, topic), wanted, "{topic}");
    }
    let mixed = run(cluster, "group describe mixed -o json --timeout 60s").json();
    let positions = mixed["positions"].as_array().expect("a list");
    let committed: u64 = positions.iter().filter_map(|it| it["committed"].as_u64()).sum();
    assert_eq!(committed, expected["committed"], "{mixed}");
    assert_paused_queue(cluster, expected);
    assert_reminders(cluster, expected);
}

fn assert_paused_queue(cluster: &Cluster, expected: &Value) {
    let dead = run(cluster, "queue jobs send --state dead -o json --timeout 60s").json_lines();
    assert_eq!(offsets(&dead), expected["dead_jobs"]);
    let taken = run(cluster, "queue take send -n 10 --max-wait 1s --timeout 60s").json_lines();
    assert!(taken.is_empty(), "the queue is paused: {taken:?}");
    run(cluster, "queue alter send --paused=false --timeout 60s");
    let taken = run(cluster, "queue take send -n 10 --max-wait 60s --timeout 60s").json_lines();
    assert_eq!(offsets(&taken), expected["open_jobs"]);
}

/// The waiting jobs come due six days after the directories were made.
fn assert_reminders(cluster: &Cluster, expected: &Value) {
    let taken = run(cluster, "queue take remind -n 10 --max-wait 60s --timeout 60s").json_lines();
    let waiting = run(cluster, "queue jobs remind --state delayed -o json --timeout 60s");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    if u64::try_from(now.as_millis()).ok() < expected["due_after_ms"].as_u64() {
        assert_eq!(offsets(&taken), expected["hurried_jobs"]);
        assert_eq!(offsets(&waiting.json_lines()), expected["waiting_jobs"]);
    } else {
        assert!(!taken.is_empty());
        let queue = run(cluster, "queue describe remind -o json --timeout 60s").json();
        let unfinished = ["ready", "locked", "delayed"].map(|state| queue[state].as_u64());
        assert_eq!(unfinished.into_iter().sum::<Option<u64>>(), Some(3), "{queue}");
    }
}

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    unpack("4e92085c", turn.dir());
    let cluster = start_released(turn.dir(), |_| Vec::new());
    cluster.wait_healthy();
    let expected = expectations(turn.dir());
    assert_holds(&cluster, &expected);

    let backup = turn.dir().join("backup");
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([&backup]).ok();
    assert_holds(&restored, &expected);
    restored.finish();

    // The new version goes on with the old backup.
    cluster.dlog(["produce", "flights"]).stdin("one\ntwo\n").ok();
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    finish_and_verify(cluster);
}
