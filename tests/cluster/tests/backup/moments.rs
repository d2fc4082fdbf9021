//! A backup ends at one cut, whatever is open then, and whatever interrupts the next.

use super::changes::{read, start};
use super::{dlog, run};
use crate::transactions::Writer;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

fn check(cluster: &Cluster, dir: &Path) -> Value {
    run(cluster, "restore", dir, &["--check", "-o", "json"]).expect_code(0).json()
}

#[test]
fn a_standby_waits_for_an_open_transaction_and_a_cluster_that_passed_it_is_refused() {
    let turn = Turn::take("backup-standby");
    let (source, standby, dir) = start(&turn);
    let hasty = Cluster::start_in(&turn.dir().join("hasty"), 1, &[]);
    dlog(&source, "topic create a b").ok();
    let [mut slow, mut quick] = ["slow", "quick"].map(|id| Writer::new(&source, id));
    quick.commit("a", 0, &["1"]);
    let open = slow.open("a", 0, &["2"]);
    let mut both = quick.open("a", 0, &["3"]);
    both.send("b", 0, &["3"]);
    both.commit();
    assert_eq!(read(&source, "b --group g"), "0:3");
    let saved = run(&source, "backup", &dir, &["-o", "json"]).expect_code(0).json();
    assert_eq!((&saved["new_records"], &saved["held_back"]), (&json!(3), &json!([])));

    for _ in 0..2 {
        run(&hasty, "restore", &dir, &[]).expect_code(0);
        assert_eq!([read(&hasty, "a"), read(&hasty, "b --group g")], ["0:1 0:3", ""]);
    }
    run(&standby, "restore", &dir, &["--standby"])
        .expect_code(0)
        .expect_says(&["1 records behind an open transaction", "no consumer group is moved"]);
    assert_eq!(read(&standby, "a"), "0:1");
    assert_eq!(dlog(&standby, "group list -o json").ok().json(), json!([]));

    open.commit();
    assert_eq!(run(&source, "backup", &dir, &["-o", "json"]).json()["new_records"], 1);
    let files = fs::read_dir(dir.join("topics/a")).expect("a folder");
    assert_eq!(files.count(), 2, "no tail is left");
    run(&hasty, "restore", &dir, &[])
        .expect_code(11)
        .expect_says(&["past a transaction", "dlog topic delete a"]);
    dlog(&hasty, "topic delete a --yes").ok();
    for target in [&hasty, &standby] {
        run(target, "restore", &dir, &[]).expect_code(0);
        let with_offsets = |cluster| dlog(cluster, "consume a -f %o:%v,").ok().text().to_owned();
        assert_eq!(with_offsets(target), with_offsets(&source));
        assert_eq!(read(target, "b --group g"), "");
    }
    [source, standby, hasty].into_iter().for_each(Cluster::finish);
}

#[test]
fn records_behind_a_transaction_stay_in_the_backup_after_its_abort_and_a_trim() {
    let turn = Turn::take("backup-tail-trimmed");
    let (source, target, dir) = start(&turn);
    source.create_topic("t", 1, &[]);
    let mut writer = Writer::new(&source, "w");
    let open = writer.open("t", 0, &["aborted"]);
    source.produce("t", "kept\n");
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(0);
    open.abort();
    dlog(&source, "topic trim t --to latest --yes").ok();
    source.produce("t", "later\n");
    run(&source, "backup", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &[]).expect_code(0);
    run(&target, "restore", &dir, &["--topic", "t", "--as", "all"]).expect_code(0);
    assert_eq!([read(&target, "t"), read(&target, "all")], ["0:kept 0:later"; 2]);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn an_interrupted_run_leaves_the_last_moment_and_other_moments_are_named() {
    let turn = Turn::take("backup-moments");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let dir = turn.dir().join("backup");
    let login = turn.dir().join("saver.login");
    dlog(&cluster, "user create saver --read * --save").args([&login]).ok();
    dlog(&cluster, "topic create a b plain").ok();
    let mut writer = Writer::new(&cluster, "w");
    let mut transfer = |credits: &[&str]| {
        let mut open = writer.open("a", 0, &["debit"]);
        open.send("b", 0, credits);
        open.commit();
    };
    transfer(&["credit"]);
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    let records = || {
        let checked = check(&cluster, &dir);
        (
            Vec::from_iter((0..2).map(|at| checked["topics"][at]["records"].as_u64())),
            checked["without_common_cut"].clone(),
        )
    };

    // The quota lets topic a be saved, and holds the backup at topic b.
    let mut random = dlog_cluster_tests::Random::new("backup-moments");
    let large = super::base64(&random.bytes(500_000));
    transfer(&[large.as_str(); 8]);
    dlog(&cluster, "user quota saver --consume 200KiB").ok();
    let mut command = crate::cli_verbs::command(&cluster);
    command.args(["cluster", "backup", "--timeout", "60s"]).arg(&dir).env("DLOG_LOGIN", &login);
    let mut backup = Process::start(&mut command, &turn.dir().join("stderr"));
    let staged = dir.join("topics/a/topic.next.json");
    wait::until("topic a is saved", wait::LONG, || staged.exists().then_some(()));
    backup.kill();
    assert_eq!(records(), (vec![Some(1), Some(1)], json!([])));

    run(&cluster, "backup", &dir, &["--topic", "a"]).expect_code(0);
    assert_eq!(records(), (vec![Some(2), Some(1)], json!(["b", "plain"])));
    run(&cluster, "restore", &dir, &["--dry-run"]).expect_says(&["only in part: b"]);
    run(&cluster, "backup", &dir, &["--node", "n1"]).expect_code(0);
    assert_eq!(records().1, json!(["a", "b"]));
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    assert_eq!(records(), (vec![Some(2), Some(9)], json!([])));
    cluster.finish();
}

#[test]
fn a_reader_at_a_cut_fails_if_compaction_has_overtaken_it() {
    let turn = Turn::take("cut-compacted");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &["--config", "cleanup.policy=compact"]);
    let put =
        |line: &str| dlog(&cluster, "produce t --transaction --key-separator =").stdin(line).ok();
    put("k=old\n");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = super::bank::client(&cluster);
    let cut = runtime.block_on(client.admin().cut(&["t", "unknown"])).expect("a cut");
    let code = |result: Result<(), dlog_client::Error>| result.map_err(|error| error.code());
    assert_eq!(code(cut.topic("unknown").map(drop)), Err(dlog_client::ErrorCode::UnknownTopic));
    put("k=new\n");
    let client = client.at_cut(cut);
    let first = async || {
        let mut consumer = client.consumer(dlog_client::ConsumerOptions::new("t")).await?;
        consumer.next().await.expect("a record or an error").map(drop)
    };
    assert_eq!(code(runtime.block_on(first())), Ok(()));
    dlog(&cluster, "topic compact t --wait").ok();
    assert_eq!(code(runtime.block_on(first())), Err(dlog_client::ErrorCode::UnsafeRefused));
    cluster.finish();
}

#[test]
fn a_topic_is_named_if_a_later_transaction_or_an_unseen_group_may_not_fit_it() {
    let turn = Turn::take("backup-unfit");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let dir = turn.dir().join("backup");
    let login = turn.dir().join("reader.login");
    dlog(&cluster, "user create reader --read a --save").args([&login]).ok();
    dlog(&cluster, "topic create a b").ok();
    let named_after = |flags: &[&str]| {
        run(&cluster, "backup", &dir, flags).expect_code(0);
        check(&cluster, &dir)["without_common_cut"].take()
    };
    cluster.produce_numbers("a", 0..1);
    read(&cluster, "a --group billing");
    assert_eq!(named_after(&[]), json!([]));
    assert_eq!(named_after(&["--login", &login.display().to_string()]), json!(["a"]));
    assert_eq!(named_after(&[]), json!([]));

    let mut writer = Writer::new(&cluster, "w");
    let mut open = writer.open("a", 0, &["debit"]);
    open.send("b", 0, &["credit"]);
    open.commit();
    assert_eq!(named_after(&["--topic", "a"]), json!(["b"]));
    cluster.finish();
}
