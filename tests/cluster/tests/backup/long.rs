//! How long backup and restore of many small topics take, beside the last release.

use super::{dlog, run};
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, Verb, binary, skip};
use std::path::{Path, PathBuf};
use std::time::Duration;

const COUNTS: [usize; 2] = [100, 1000];
/// Ten times the topics may take this many times as long. Only an optimised binary meets it.
const GROWTH_MAX: f64 = 15.0;
const SPEED_UP_MIN: f64 = 5.0;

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

/// The seconds that this binary, as node and as command, takes to restore a backup and to save the
/// result again.
fn measure(binary: &Path, backup: &Path, count: usize, dir: &Path) -> [f64; 2] {
    let cluster = Cluster::form(vec![NodeOptions { binary: binary.to_owned(), ..NodeOptions::new(dir, "n1") }]);
    let verb = |command: &str, dir: &Path| {
        let verb = Verb::of(binary, &cluster.servers(), ["cluster", command, "-o", "json", "--timeout", "60s"]);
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
fn the_time_grows_in_step_and_is_a_fifth_of_that_of_the_last_release() {
    let named = std::env::var_os("DLOG_RELEASED_BIN").map(PathBuf::from);
    let released = match named.map_or_else(binary::released, Ok) {
        Ok(released) => released,
        Err(why) => return skip("backup::long", &why),
    };
    let turn = Turn::alone("backup-many");
    let backups = backups(turn.dir());
    let [[old_few, new_few], [old_many, new_many]] = [0, 1].map(|size| {
        [("released", released.clone()), ("this", binary::dlog())].map(|(name, binary)| {
            let count = COUNTS[size];
            measure(&binary, &backups[size], count, &turn.dir().join(format!("{name}-{count}")))
        })
    });
    for (at, command) in ["restore", "backup"].into_iter().enumerate() {
        println!(
            "{command} of {COUNTS:?} topics: {:.2} s and {:.2} s; the last release: {:.2} s and {:.2} s",
            new_few[at], new_many[at], old_few[at], old_many[at]
        );
    }
    for (at, command) in ["restore", "backup"].into_iter().enumerate() {
        let (growth, speed_up) = (new_many[at] / new_few[at], old_many[at] / new_many[at]);
        assert!(growth <= GROWTH_MAX, "{command}: ten times the topics take {growth:.1} times as long");
        assert!(speed_up >= SPEED_UP_MIN, "{command} is only {speed_up:.1} times as fast as in the last release");
    }
}
