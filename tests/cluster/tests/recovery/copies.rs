//! A recovery gives up no intact copy, and the rescue says when it lacks one.

use super::{
    files, flip, in_segment, kill_all, kill_at_once, offsets, put, recover, rescue, restored,
    start, values,
};
use crate::gaps::run;
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Turn, Verb, verb, wait};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The action and the nodes of a log.
fn planned(plan: &Value, name: &str) -> Value {
    let log = plan["logs"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|log| log["name"] == name)
        .expect(name);
    json!([log["action"], log["nodes"]])
}

fn times(dir: &Path) -> Vec<(PathBuf, SystemTime)> {
    let time = |file: &Path| file.metadata().and_then(|it| it.modified()).expect("our own");
    files(dir).into_iter().map(|file| (file.clone(), time(&file))).collect()
}

/// Three nodes whose checkpoints are past the record `old-record`, so that no start reads it.
fn with_old_record(turn: &Turn) -> Cluster {
    let mut cluster = Cluster::start(turn, 3);
    cluster.create_topic("t", 1, &[]);
    put(&cluster, "t", "old-record");
    for node in 0..3 {
        in_segment(cluster.data_dir(node), "old-record");
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.restart(node);
    }
    cluster.wait_healthy();
    cluster
}

#[test]
fn equal_replicas_all_stay_and_mend_each_other() {
    let turn = Turn::take("recover-equal");
    let mut cluster = with_old_record(&turn);
    // Without this, the leadership may be on its way back when the nodes are killed.
    run(&cluster, "partition transfer t/0 --to n3 --wait");
    cluster.dlog(["produce", "t", "--acks", "all"]).stdin("last").ok();
    kill_at_once(&mut cluster);
    let before = times(cluster.data_dir(0));
    assert_eq!(recover(&cluster, &[0], "--dry-run").expect_code(0).json()["state"], "planned");
    assert_eq!(times(cluster.data_dir(0)), before, "a dry run writes nothing");

    flip(in_segment(cluster.data_dir(2), "old-record"));
    let plan = recover(&cluster, &[0, 1, 2], "--rolled-back").expect_code(0).json();
    assert_eq!(planned(&plan, "t/0"), json!(["force", ["n1", "n2", "n3"]]));
    start(&mut cluster, &[0, 1, 2]);
    put(&cluster, "t", "after");
    assert_eq!(offsets(&cluster, "t"), [0, 1, 2_000_000_000]);
    wait::until("n3 has the record again", wait::LONG, || {
        let read =
            cluster.dlog(["consume", "t", "--node", "n3", "--count", "1", "--timeout", "2s"]).run();
        (read.text() == "old-record\n").then_some(())
    });
    cluster.nodes[2].kill();
    assert_eq!(values(&cluster, "t"), ["old-record", "last", "after"]);
}

#[test]
fn a_recovery_is_done_though_nobody_reads_its_plan() {
    let turn = Turn::take("recover-closed-pipe");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    cluster.dlog(["produce", "t", "--acks", "all"]).stdin("kept").ok();
    kill_at_once(&mut cluster);
    let (_, closed) = std::io::pipe().expect("a pipe");
    let mut command = verb::command("");
    command.args(["recover", "--accept-loss", "--yes", "--data-dir"]).arg(cluster.data_dir(0));
    let ended = command.stdout(closed).output().expect("it runs");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    start(&mut cluster, &[0]);
    put(&cluster, "t", "after");
    assert_eq!(values(&cluster, "t"), ["kept", "after"]);
}

#[test]
fn a_shorter_replica_is_found_by_the_rescue_and_by_a_second_recovery() {
    let turn = Turn::take("recover-aside");
    let mut cluster = with_old_record(&turn);
    cluster.nodes[0].kill();
    put(&cluster, "t", "later");
    kill_all(&mut cluster);
    let plan = recover(&cluster, &[0, 2], "--rolled-back").expect_code(0).json();
    assert_eq!(planned(&plan, "t/0"), json!(["force", ["n3"]]));

    let [both, alone] = ["both", "alone"].map(|name| turn.dir().join(name));
    flip(in_segment(cluster.data_dir(2), "old-record"));
    rescue(&cluster, &[0, 2], &both).expect_code(0);
    assert_eq!(values(&restored(&both), "t"), ["old-record", "later"]);
    let saved = rescue(&cluster, &[0], &alone).expect_code(1).json();
    assert_eq!(
        (&saved["topics"][0]["records"], &saved["may_be_missing"][0]["why"]),
        (&json!(1), &json!("not_held"))
    );

    assert_eq!(
        planned(&recover(&cluster, &[0], "").expect_code(0).json(), "t/0"),
        json!(["force", ["n1"]])
    );
    Verb::new("", ["verify", "--data-dir"]).args([cluster.data_dir(0)]).ok();
    cluster.restart(0);
    put(&cluster, "t", "after");
    assert_eq!(values(&cluster, "t"), ["old-record", "after"]);
    assert!(offsets(&cluster, "t")[1] > 1 << 40, "n3 may have given offsets after its gap");
}

#[test]
fn the_rescue_fails_without_a_shard() {
    let turn = Turn::take("rescue-shard");
    let mut cluster = Cluster::start_with(&turn, 1, &["--shards", "2"]);
    cluster.create_topic("t", 8, &[]);
    kill_all(&mut cluster);
    rescue(&cluster, &[0], &turn.dir().join("whole")).expect_code(0);
    std::fs::remove_dir_all(cluster.data_dir(0).join("shard-1")).expect("our own");
    rescue(&cluster, &[0], &turn.dir().join("half"))
        .expect_code(1)
        .expect_says(&["may be missing"]);
}

#[test]
fn a_move_and_transactions_over_several_nodes_are_interrupted() {
    let turn = Turn::take("recover-move");
    let mut cluster = Cluster::start(&turn, 4);
    cluster.create_topic("t", 2, &[]);
    run(&cluster, "partition move t/0 --replicas n1,n2,n3 --wait");
    run(&cluster, "partition move t/1 --replicas n2,n3,n4 --wait");
    let mut writer = Writer::new(&cluster, "id");
    let mut committed = writer.open("t", 0, &["committed"]);
    committed.send("t", 1, &["committed"]);
    committed.commit();
    let mut open = writer.open("t", 0, &["left open"]);
    open.send("t", 1, &["left open"]);
    std::mem::forget(open);
    [0, 3].into_iter().for_each(|node| drop(in_segment(cluster.data_dir(node), "left open")));
    wait::until("the new replica's node stops before the move ends", wait::LONG, || {
        run(&cluster, "partition move t/0 --replicas n1,n2,n4");
        cluster.nodes[3].pause();
        let health = cluster.dlog(["cluster", "health", "--verbose"]).run();
        if ["move_stuck t/0", "move_under_way t/0"]
            .iter()
            .any(|reason| health.text().contains(reason))
        {
            return Some(());
        }
        cluster.nodes[3].resume();
        cluster.wait_healthy();
        run(&cluster, "partition move t/0 --replicas n1,n2,n3 --wait");
        None
    });
    kill_all(&mut cluster);

    let plan = recover(&cluster, &[0, 3], "").expect_code(0).json();
    // The new replica of t/0 stays if it has got everything.
    assert_eq!(
        (&planned(&plan, "t/0")[1][0], planned(&plan, "t/1")),
        (&json!("n1"), json!(["force", ["n4"]]))
    );
    start(&mut cluster, &[0, 3]);
    let mut writer = Writer::new(&cluster, "id");
    let mut after = writer.open("t", 0, &["after"]);
    after.send("t", 1, &["after"]);
    after.commit();
    super::add_nodes(&mut cluster, turn.dir(), 1);
    cluster.wait_healthy();
    let mut found = values(&cluster, "t");
    found.sort();
    assert_eq!(found, ["after", "after", "committed", "committed"]);
}
