//! What version 0.5 made: a queue, Avro records, large records, a backup and a decoding export.

use super::{
    assert_holds, expectations, fields, finish_and_verify, lock_ports, sha256, start_released,
    unpack,
};
use crate::gaps::run;
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};
use std::fs;

fn start(turn: &Turn) -> Cluster {
    unpack("fcbbffba", turn.dir());
    let cluster = start_released(turn.dir(), |_| Vec::new());
    cluster.wait_healthy();
    cluster
}

fn describe(cluster: &Cluster) -> Value {
    run(cluster, "queue describe thumbnails -o json").json()
}

/// Accepts all unfinished jobs, and returns the offset and the delivery count of each.
fn finish_jobs(cluster: &Cluster) -> Value {
    wait::until("no job waits for its retry", wait::LONG, || {
        (describe(cluster)["delayed"] == 0).then_some(())
    });
    let mut all = Vec::new();
    while let jobs @ [_, ..] = &run(cluster, "queue take thumbnails -n 1000").json_lines()[..] {
        let receipts = jobs.iter().map(|job| job["receipt"].as_str().expect("a receipt"));
        cluster.dlog(["queue", "accept", "thumbnails"]).args(receipts).ok();
        all.extend_from_slice(jobs);
    }
    all.sort_by_key(|job| job["offset"].as_u64());
    fields(&all.into(), &["offset", "delivery"])
}

#[test]
fn its_directories_and_backup_hold_all_that_they_held() {
    let _ports = lock_ports();
    let turn = Turn::take("released-directories");
    let (cluster, backup) = (start(&turn), turn.dir().join("backup"));
    let expected = expectations(turn.dir());
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([&backup]).ok();
    for cluster in [&cluster, &restored] {
        assert_holds(cluster, &expected);
        assert_eq!(
            sha256(run(cluster, "consume orders --decode").text()),
            expected["decoded_orders"]
        );
    }
    assert_eq!(describe(&restored)["settings"], describe(&cluster)["settings"]);
    // This backup has only the queue's start offset, so every job is redelivered.
    assert_eq!(finish_jobs(&restored), Value::from_iter((0..100).map(|offset| json!([offset, 1]))));
    restored.finish();

    // The new version goes on with the old jobs and backup.
    assert_eq!(describe(&cluster)["dead"], 10);
    assert_eq!(finish_jobs(&cluster), expected["open_jobs"]);
    cluster.dlog(["produce", "uploads"]).stdin("one\ntwo\n").ok();
    let saved = cluster.dlog(["cluster", "backup", "-o", "json"]).args([&backup]).ok().json();
    assert_eq!(saved["new_records"], 2, "{saved}");
    finish_and_verify(cluster);
}

#[test]
fn its_export_goes_on_decoding() {
    let _ports = lock_ports();
    let turn = Turn::take("released-export");
    let (cluster, lake) = (start(&turn), turn.dir().join("lake"));
    let old_files = || {
        ["_export.json", "00000-00000000000000000000.parquet"]
            .map(|name| fs::read(lake.join(name)).expect("a file"))
    };
    let before = old_files();
    let export = || {
        cluster
            .dlog(["sql", "export", "orders", "--decode", "-o", "json"])
            .args([&lake])
            .ok()
            .json()
    };

    let first = export();
    assert_eq!(first["records"], 100, "{first}");
    assert_eq!(fields(&first["partitions"], &["next_offset"]), json!([[300]]), "{first}");
    assert_eq!(export()["records"], 0);
    assert!(old_files() == before, "the columns and the old file stay as they are");
    cluster.finish();
}
