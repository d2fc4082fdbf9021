//! Backup and restore of compacted topics.

use super::{create, numbers, run, table, write};
use dlog_cluster_tests::{Cluster, Ran, wait};
use serde_json::json;
use std::path::Path;

fn cluster_command(cluster: &Cluster, command: &str, dir: &Path, topic: &str) -> Ran {
    cluster.dlog(["cluster", command, "--topic", topic, "-o", "json"]).args([dir]).run()
}

pub fn keep_records_and_committed_offsets(
    source: &Cluster,
    target: &Cluster,
    dir: &Path,
    existing: &[u64],
) {
    let saved = cluster_command(source, "backup", dir, "t").expect_code(0);
    assert_eq!(saved.json()["new_records"], existing.len());
    assert!(!saved.stderr.contains("retention"), "{saved}");
    cluster_command(target, "restore", dir, "t").expect_code(0);
    assert_eq!(numbers(&run(target, "consume t")), existing);
    assert_eq!(numbers(&run(target, "consume t --group g")), existing[3..]);
    assert_eq!(run(target, "consume t --group h").text(), "");
    assert_eq!(target.describe("t")["config"], source.describe("t")["config"]);

    // The first and the last restored record are replaced, so others must be compared.
    let replaced = [existing[0], existing[existing.len() - 1]];
    write(target, "t", replaced.map(|key| (key.to_string(), Some(0))));
    run(target, "topic compact t --wait");
    assert_eq!(
        cluster_command(target, "restore", dir, "t").expect_code(0).json()["topics"][0]["action"],
        "none"
    );
    run(target, "topic delete t --yes");
    super::prepare(target, "t", &[3, 40], 41);
    cluster_command(target, "restore", dir, "t")
        .expect_code(11)
        .expect_says(&["different record at offset 3"]);
}

/// Compacts until the tombstone at this offset is gone.
fn remove_tombstone(cluster: &Cluster, offset: u64) {
    wait::until("the tombstone is removed", wait::LONG, || {
        write(cluster, "deleting", [("last", Some(0))]);
        let passes = run(cluster, "topic compact deleting --wait -o json").json();
        (passes[0]["compaction"]["tombstones_below"].as_u64() > Some(offset)).then_some(())
    });
}

pub fn never_bring_a_deleted_key_back(source: &Cluster, target: &Cluster, dir: &Path) {
    let backup = || cluster_command(source, "backup", dir, "deleting");
    let restore = || cluster_command(target, "restore", dir, "deleting").expect_code(0);
    create(source, "deleting");
    write(source, "deleting", [("a", Some(1)), ("b", Some(1)), ("b", Some(2)), ("c", Some(1))]);
    backup().expect_code(0);
    restore();

    // The backup has this tombstone before it is removed. A compacted standby gets it too.
    write(source, "deleting", [("a", None), ("last", Some(0))]);
    backup().expect_code(0);
    remove_tombstone(source, 4);
    backup().expect_code(0);
    run(target, "topic compact deleting --wait");
    restore();
    assert_eq!(table(target, "deleting"), table(source, "deleting"));

    let end = run(source, "offsets deleting -o json").json()[0]["high_watermark"]
        .as_u64()
        .expect("an offset");
    write(source, "deleting", [("c", None)]);
    remove_tombstone(source, end);
    for _ in 0..2 {
        let failed =
            backup().expect_code(1).expect_says(&["deleted keys back", "delete.retention.ms"]);
        assert_eq!(failed.json()["failed"], json!(["deleting"]));
    }

    std::fs::rename(dir.join("topics/deleting"), dir.with_extension("old"))
        .expect("our own folder");
    backup().expect_code(0);
    run(target, "topic delete deleting --yes");
    restore();
    assert_eq!(Vec::from_iter(table(target, "deleting").into_keys()), ["b", "last"]);
}
