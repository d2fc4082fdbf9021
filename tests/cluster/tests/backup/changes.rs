//! Backups of topics that change: they get partitions, are trimmed, or are deleted and created
//! again.

use super::{dlog, run};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::json;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::Command;

/// A source, a target, and the place for a backup.
pub(super) fn start(turn: &Turn) -> (Cluster, Cluster, PathBuf) {
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    (source, target, turn.dir().join("backup"))
}

/// `PARTITION:VALUE` of the records that a `consume` with these arguments prints, sorted.
#[track_caller]
pub(super) fn read(cluster: &Cluster, args: &str) -> String {
    let ran = dlog(cluster, &format!("consume {args} -f %p:%v\\n")).ok();
    let mut lines = Vec::from_iter(ran.text().lines());
    lines.sort_unstable();
    lines.join(" ")
}

#[track_caller]
fn recreate(cluster: &Cluster, topic: &str, partitions: u32) {
    dlog(cluster, &format!("topic delete {topic} --yes")).ok();
    cluster.create_topic(topic, partitions, &[]);
}

#[test]
fn added_partitions_are_saved_and_restored() {
    let turn = Turn::take("backup-grown");
    let (source, target, dir) = start(&turn);
    source.create_topic("t", 1, &[]);
    dlog(&source, "produce t").stdin("a\n").ok();
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(0);

    dlog(&source, "topic alter t --partitions 3 --yes").ok();
    dlog(&source, "produce t -p 2").stdin("b\nc\n").ok();
    assert_eq!(read(&source, "t -p 2 --group g -n 1"), "2:b");
    run(&source, "restore", &dir, &["--dry-run"])
        .expect_code(0)
        .expect_says(&["3 partitions, and 1 in the backup"]);
    run(&source, "backup", &dir, &[]).expect_code(0);
    let plan = run(&target, "restore", &dir, &["--dry-run", "-o", "json"]).expect_code(0).json();
    assert_eq!(
        (&plan["topics"][0]["new_partitions"], &plan["topics"][0]["missing"]),
        (&json!(2), &json!(2))
    );
    run(&target, "restore", &dir, &[]).expect_code(0);
    assert_eq!(read(&target, "t"), "0:a 2:b 2:c");
    assert_eq!(read(&target, "t -p 2 --group g"), "2:c");

    // More partitions would move the keys of whoever writes to the second cluster.
    dlog(&target, "produce t -p 0").stdin("own\n").ok();
    dlog(&source, "topic alter t --partitions 4 --yes").ok();
    run(&source, "backup", &dir, &[]).expect_code(0);
    let refused = run(&target, "restore", &dir, &[])
        .expect_code(11)
        .expect_says(&["records that the backup lacks"]);
    assert!(!refused.stderr.contains("delete"), "{refused}");
    source.finish();
    target.finish();
}

#[test]
fn trimmed_records_are_not_copied_and_saved_ones_are_announced() {
    let turn = Turn::take("backup-trimmed");
    let (source, target, dir) = start(&turn);
    let produce = |topic: &str, flags: &str, numbers: std::ops::Range<u32>| {
        let lines: String =
            numbers.map(|number| format!("{{\"value\":\"{number:0>200}\"}}\n")).collect();
        dlog(&source, &format!("produce {topic} --format json --linger 1s {flags}"))
            .stdin(lines)
            .ok();
    };
    let numbers = |cluster: &Cluster, args: &str| -> Vec<u32> {
        read(cluster, args)
            .split(' ')
            .map(|record| record[2..].parse().expect("a number"))
            .collect()
    };
    let topics = ["none", "zstd"];
    for codec in topics {
        source.create_topic(codec, 1, &[]);
        produce(codec, &format!("--compression {codec}"), 0..10);
        dlog(&source, &format!("topic trim {codec} --to 5 --yes")).ok();
    }
    run(&source, "backup", &dir, &[]).expect_code(0);
    let plan = run(&target, "restore", &dir, &["--dry-run", "-o", "json"]).expect_code(0);
    let topic = &plan.json()["topics"][1];
    assert_eq!((&topic["records"], &topic["deleted_records"]), (&json!(5), &json!(0)));
    assert!(!plan.stderr.contains("come back"), "{plan}");

    // The second trim leaves a gap in the backup, and the group is after that.
    for codec in topics {
        produce(codec, &format!("--compression {codec}"), 10..20);
        dlog(&source, &format!("topic trim {codec} --to 13 --yes")).ok();
        assert_eq!(numbers(&source, &format!("{codec} --group g -n 2")), [13, 14]);
    }
    run(&source, "backup", &dir, &[])
        .expect_code(0)
        .expect_says(&["zstd/0: retention or a trim deleted 3 records"]);
    let says = ["topic zstd: 5 records that were trimmed or had expired come back"];
    let restore = |flags: &[&str]| {
        let flags = [flags, &["--with-deleted"]].concat();
        run(&target, "restore", &dir, &flags).expect_code(0).expect_says(&says)
    };
    restore(&["--dry-run"]);
    let restored = restore(&["-o", "json"]).json();
    assert_eq!(restored["topics"][0]["deleted_records"], 5);
    for codec in topics {
        assert_eq!(numbers(&target, codec), Vec::from_iter((5..10).chain(13..20)));
        assert_eq!(numbers(&target, &format!("{codec} --group g")), Vec::from_iter(15..20));
    }

    // In the topic that was backed up, offsets keep their meaning.
    dlog(&source, "group delete g --yes").ok();
    run(&source, "restore", &dir, &[])
        .expect_code(0)
        .expect_says(&["restore into another cluster"]);
    assert_eq!(numbers(&source, "zstd --group g"), Vec::from_iter(15..20));
    source.finish();
    target.finish();
}

#[test]
fn a_topic_that_was_made_again_is_never_mixed_with_the_earlier_one() {
    let turn = Turn::take("backup-recreated");
    let (source, target, dir) = start(&turn);
    source.create_topic("t", 2, &[]);
    dlog(&source, "produce t -p 0").stdin("old\n").ok();
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(0);

    recreate(&source, "t", 2);
    run(&source, "backup", &dir, &[]).expect_code(1).expect_says(&["deleted and created again"]);
    fs::remove_file(dir.join("topics/t/topic.json")).expect("our own file");
    run(&source, "backup", &dir, &[])
        .expect_code(1)
        .expect_says(&["may belong to an earlier topic"]);
    fs::rename(dir.join("topics/t"), turn.dir().join("earlier")).expect("our own folder");
    // No record of the new topic has a counterpart to be compared with, empty or not.
    for input in ["", "new\n"] {
        dlog(&source, "produce t -p 1").stdin(input).ok();
        run(&source, "backup", &dir, &[]).expect_code(0);
        run(&target, "restore", &dir, &[])
            .expect_code(11)
            .expect_says(&["other content", "partition 0"]);
    }
    assert_eq!(read(&target, "t"), "0:old");
    source.finish();
    target.finish();
}

#[test]
fn a_backup_notices_a_topic_that_is_made_again_while_it_runs() {
    let turn = Turn::take("backup-recreated-meanwhile");
    let cluster = Cluster::start(&turn, 1);
    let dir = turn.dir().join("backup");
    cluster.create_topic("a", 1, &[]);
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    cluster.create_topic("b", 1, &[]);
    dlog(&cluster, "produce b").stdin("old\n").ok();
    assert_eq!(read(&cluster, "b --group g"), "0:old");

    // A named pipe holds the backup at topic a, after it has read the committed offsets.
    let path = dir.join("topics/a/topic.json");
    let content = fs::read(&path).expect("our own file");
    fs::remove_file(&path).expect("our own file");
    assert!(Command::new("mkfifo").arg(&path).status().expect("mkfifo runs").success());
    let mut command = crate::cli_verbs::command(&cluster);
    let mut backup =
        Process::start(command.args(["cluster", "backup"]).arg(&dir), &turn.dir().join("stderr"));
    let at_once = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let open = || File::options().write(true).custom_flags(at_once).open(&path).ok();
    let mut pipe = wait::until("the backup reads the pipe", wait::LONG, open);
    recreate(&cluster, "b", 1);
    dlog(&cluster, "produce b").stdin("new\n").ok();
    pipe.write_all(&content).expect("it reads");
    drop(pipe);
    assert_eq!(backup.wait("the backup", wait::LONG).code(), Some(1), "{}", backup.stderr());
    assert!(backup.stderr().contains("created again during the backup"), "{}", backup.stderr());
    run(&cluster, "restore", &dir, &["--dry-run"])
        .expect_code(1)
        .expect_says(&["first backup wasn't finished"]);

    run(&cluster, "backup", &dir, &[]).expect_code(0);
    dlog(&cluster, "topic delete b --yes").ok();
    run(&cluster, "restore", &dir, &[]).expect_code(0);
    assert_eq!(
        read(&cluster, "b --group g"),
        "0:new",
        "the offset in the earlier topic skips nothing"
    );
    cluster.finish();
}

#[test]
fn a_restore_notices_a_topic_that_is_made_again_while_it_runs() {
    let turn = Turn::take("restore-recreated-meanwhile");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let (dir, login) = (turn.dir().join("backup"), turn.dir().join("shop.login"));
    dlog(&cluster, "user create shop --admin * --save").args([&login]).ok();
    dlog(&cluster, "topic create a b").ok();
    dlog(&cluster, "produce a").stdin("old\n").ok();
    assert_eq!(read(&cluster, "a --group shop"), "0:old");
    dlog(&cluster, "produce b --compression none")
        .stdin(("x".repeat(600_000) + "\n").repeat(9))
        .ok();
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    dlog(&cluster, "topic delete b --yes").ok();

    // Topic a lacks nothing, and the quota holds the restore at topic b.
    dlog(&cluster, "user quota shop --produce 1KiB").ok();
    let mut command = crate::cli_verbs::command(&cluster);
    command.args(["cluster", "restore", "--timeout", "2m"]).arg(&dir).env("DLOG_LOGIN", &login);
    let mut restore = Process::start(&mut command, &turn.dir().join("stderr"));
    wait::until_ok("the restore reaches topic b", wait::LONG, || cluster.try_describe("b"));
    recreate(&cluster, "a", 1);
    dlog(&cluster, "produce a").stdin("new\n").ok();
    dlog(&cluster, "user quota shop --produce 0").ok();
    assert_eq!(restore.wait("the restore", wait::LONG).code(), Some(1), "{}", restore.stderr());
    assert!(restore.stderr().contains("topic a was deleted"), "{}", restore.stderr());
    assert_eq!(
        read(&cluster, "a --group shop"),
        "0:new",
        "the offset in the earlier topic skips nothing"
    );
    cluster.finish();
}
