//! Backup and restore of a topic with transactions.

use super::{STABLE, Writer, records};
use crate::gaps::{numbers, run};
use dlog_cluster_tests::{Cluster, Ran};
use serde_json::json;
use std::path::Path;

fn cluster_command(cluster: &Cluster, command: &str, dir: &Path) -> Ran {
    cluster.dlog(["cluster", command, "-o", "json"]).args([dir]).ok()
}

pub fn end_early(source: &Cluster, dir: &Path) {
    let saved = cluster_command(source, "backup", dir).json();
    // One record lies behind the open transaction.
    assert_eq!(
        (&saved["held_back"], &saved["new_records"]),
        (&json!([]), &json!(STABLE.len() + 1))
    );
}

pub fn continue_and_restore(source: &Cluster, target: &Cluster, dir: &Path, writer: &mut Writer) {
    let backup = |new_records: u64| {
        let ran = cluster_command(source, "backup", dir);
        assert_eq!(
            (&ran.json()["held_back"], &ran.json()["new_records"]),
            (&json!([]), &json!(new_records))
        );
        ran
    };
    backup(2);

    // Only markers are deleted that the backup lacks.
    run(source, "topic trim t --to latest --yes");
    let large = records(25..26)
        .into_iter()
        .map(|record| record.with_header("h", Some(vec![7; 100_000].into())));
    writer.open_with("t", 0, large.collect()).commit();
    let saved = backup(1);
    assert!(!saved.stderr.contains("retention"), "{saved}");

    writer.open_with("t", 0, records(27..29)).commit();
    run(source, "topic trim t --to 28 --yes");
    backup(1).expect_says(&["deleted up to 1 records"]);

    target.dlog(["cluster", "restore", "--with-deleted"]).args([dir]).ok();
    let all = [&STABLE[..], &[20, 21, 22, 25, 28]].concat();
    assert_eq!(numbers(&run(target, "consume t")), all);
    assert_eq!(numbers(&run(target, "consume t --group half")), all[4..]);
    assert_eq!(numbers(&run(target, "consume t --group all")), all[STABLE.len()..]);
}
