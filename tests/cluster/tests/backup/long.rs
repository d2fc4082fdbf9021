//! How long backup and restore of many small topics take.

use super::{dlog, run};
use dlog_cluster_tests::{Cluster, Turn};
use std::path::{Path, PathBuf};
use std::time::Duration;

const COUNTS: [usize; 2] = [100, 1000];

/// Makes a backup for each of [`COUNTS`], of topics whose one record is their name.
fn backups(dir: &Path) -> [PathBuf; 2] {
    let (cluster, mut made) = (Cluster::start_in(&dir.join("source"), 1, &[]), 0);
    let backups = COUNTS.map(|count| {
        for name in (made..count).map(|number| format!("t{number}")) {
            dlog(&cluster, "topic create").args([&name]).ok();
            dlog(&cluster, "produce").args([&name]).stdin(format!("{name}\n")).ok();
        }
        made = count;
        let backup = dir.join(format!("backup-{count}"));
        run(&cluster, "backup", &backup, &[]).expect_code(0);
        backup
    });
    cluster.finish();
    backups
}

/// The seconds that it takes to restore a backup, and to save the result again.
fn measure(backup: &Path, count: usize, dir: &Path) -> [f64; 2] {
    let cluster = Cluster::start_in(dir, 1, &[]);
    let verb = |command: &str, dir: &Path| {
        let verb = cluster.dlog(["cluster", command, "-o", "json", "--timeout", "60s"]);
        verb.args([dir]).bound(Duration::from_secs(1800)).ok()
    };
    let (restored, saved) = (verb("restore", backup), verb("backup", &dir.join("again")));
    assert_eq!(saved.json()["new_records"], count);
    for name in [0, count / 2, count - 1].map(|number| format!("t{number}")) {
        assert_eq!(dlog(&cluster, "consume").args([&name]).ok().text(), format!("{name}\n"));
    }
    cluster.finish();
    [restored.took.as_secs_f64(), saved.took.as_secs_f64()]
}

#[test]
fn many_small_topics_are_restored_and_saved() {
    let turn = Turn::alone("backup-many");
    for (count, backup) in COUNTS.into_iter().zip(backups(turn.dir())) {
        let [restoring, saving] =
            measure(&backup, count, &turn.dir().join(format!("restored-{count}")));
        println!("{count} topics: restore {restoring:.2} s, backup {saving:.2} s");
    }
}
