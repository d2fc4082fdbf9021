//! How long backup, restore and a cut take, for many topics, partitions or groups.

use super::bank::client;
use super::{dlog, run};
use crate::transactions::Writer;
use dlog_client::v1;
use dlog_cluster_tests::{Cluster, Turn};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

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

/// The seconds of a backup and of its restore.
fn back_up_and_restore(turn: &Turn, name: &str, fill: impl FnOnce(&Cluster)) -> [f64; 2] {
    let dir = turn.dir().join(name);
    let source = Cluster::start_in(&dir.join("source"), 1, &[]);
    fill(&source);
    let saved = run(&source, "backup", &dir.join("backup"), &["--timeout", "60s"]).expect_code(0);
    source.finish();
    let target = Cluster::start_in(&dir.join("target"), 1, &[]);
    let restored =
        run(&target, "restore", &dir.join("backup"), &["--timeout", "60s"]).expect_code(0);
    target.finish();
    [saved.took, restored.took].map(|took| took.as_secs_f64())
}

#[test]
fn many_partitions_and_many_groups_are_saved_and_restored() {
    let turn = Turn::alone("backup-wide");
    for count in [500, 5_000] {
        let [saving, restoring] = back_up_and_restore(&turn, &format!("p{count}"), |cluster| {
            cluster.create_topic("t", count, &["--config", "retention.ms=7d", "--timeout", "120s"]);
            let line = |number| format!("{{\"partition\":{},\"value\":\"v\"}}\n", number % count);
            super::produce(
                cluster,
                "t",
                &String::from_iter((0..10 * count).map(line)),
                &["--keep-partitions", "--timeout", "120s"],
            );
        });
        println!("{count} partitions: backup {saving:.2} s, restore {restoring:.2} s");
    }
    for count in [200, 2_000] {
        let [saving, restoring] = back_up_and_restore(&turn, &format!("g{count}"), |cluster| {
            cluster.create_topic("t", 1, &[]);
            dlog(cluster, "produce t --transaction").stdin("first\n").ok();
            dlog(cluster, "produce t --batch-bytes 1KiB --timeout 300s")
                .stdin(("v".repeat(600) + "\n").repeat(50_000))
                .bound(Duration::from_secs(600))
                .ok();
            let admin = client(cluster).admin();
            let at = v1::GroupPosition { topic: "t".into(), offset: 50_000, ..Default::default() };
            let runtime = Runtime::new().expect("a runtime");
            for group in (0..count).map(|number| format!("g{number}")) {
                runtime
                    .block_on(admin.set_positions(&group, vec![at.clone()]))
                    .expect("it commits");
            }
        });
        println!("{count} groups, 50,000 batches: backup {saving:.2} s, restore {restoring:.2} s");
    }
}

/// Commits one record after the other for a while, and returns their number.
fn commits_within(writer: &mut Writer, time: Duration) -> u32 {
    let began = Instant::now();
    let mut count = 0;
    while began.elapsed() < time {
        writer.commit("t", count % 10, &["v"]);
        count += 1;
    }
    count
}

#[test]
fn cuts_are_quick_and_slow_a_producer_little() {
    const TURN: Duration = Duration::from_secs(5);
    let turn = Turn::alone("backup-cuts");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1_000, &["--timeout", "120s"]);
    cluster.wait_in_sync("t");
    let runtime = Runtime::new().expect("a runtime");
    let admin = client(&cluster).admin();
    let median_ms = || {
        let mut times = [(); 21].map(|()| {
            let began = Instant::now();
            runtime.block_on(admin.cut(&["t"])).expect("a cut").topic("t").expect("it is whole");
            began.elapsed()
        });
        times.sort_unstable();
        times[10].as_millis()
    };
    println!("1,000 partitions without transactions: {} ms", median_ms());
    let mut writer = Writer::new(&cluster, "w");
    let open = writer.open("t", 0, &["open"]);
    println!("with an open transaction: {} ms", median_ms());
    open.commit();

    let loads = [(0, Duration::ZERO), (1, Duration::from_secs(1)), (20, Duration::ZERO)];
    let mut commits = [0; 3];
    for (at, (readers, pause)) in loads.into_iter().enumerate().cycle().take(12) {
        let read = |admin: dlog_client::Admin| async move {
            while admin.cut(&["t"]).await.is_ok() {
                tokio::time::sleep(pause).await;
            }
        };
        let tasks = Vec::from_iter((0..readers).map(|_| runtime.spawn(read(admin.clone()))));
        commits[at] += commits_within(&mut writer, TURN);
        assert!(tasks.iter().all(|task| !task.is_finished()), "no cut fails");
        tasks.iter().for_each(tokio::task::JoinHandle::abort);
    }
    println!(
        "commits without readers, with a cut each second, and with 20 busy readers: {commits:?}"
    );
    cluster.finish();
}
