//! `dlog cluster backup --node`: what is left of a cluster that has lost its majority.

use super::{dlog, lines, produce, records, run};
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Ran, Random, Turn, wait};
use serde_json::{Value, json};
use std::path::Path;

#[track_caller]
fn save(cluster: &Cluster, dir: &Path, node: &str) -> Ran {
    run(cluster, "backup", dir, &["--node", node, "-o", "json", "--timeout", "1m"])
}

#[track_caller]
fn check(cluster: &Cluster, dir: &Path) -> Ran {
    run(cluster, "restore", dir, &["--check", "-o", "json"]).expect_code(0)
}

/// `SUBJECT WHY` of all that may be missing.
fn missing(ran: &Ran) -> Vec<String> {
    let all = ran.json()["may_be_missing"].as_array().cloned().unwrap_or_default();
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    all.iter().map(|one| format!("{} {}", word(&one["subject"]), word(&one["why"]))).collect()
}

#[track_caller]
fn values(cluster: &Cluster, args: &str) -> String {
    Vec::from_iter(dlog(cluster, &format!("consume {args}")).ok().text().lines()).join(" ")
}

/// Waits until a node knows that all records of a topic are committed.
#[track_caller]
fn wait_received(cluster: &Cluster, node: &str, topic: &str) {
    values(
        cluster,
        &format!("{topic} --node {node} --read linearizable --isolation uncommitted -f %o\\n"),
    );
}

/// Creates a topic whose only replica is on this node.
#[track_caller]
fn create_on(cluster: &Cluster, topic: &str, node: &str) {
    cluster.create_topic(topic, 1, &["--replicas", "1"]);
    dlog(cluster, &format!("partition move {topic}/0 --replicas {node} --wait")).ok();
}

/// A backup lacks `elsewhere`, which only n2 holds, until it is saved from there or from its
/// leader.
fn assert_later_runs_fill_a_gap(cluster: &Cluster, dir: &Path) {
    let after = |flags: &[&str]| {
        run(cluster, "backup", dir, &[flags, &["--topic", "elsewhere"][..]].concat())
            .expect_code(0);
        check(cluster, dir)
    };
    let (n1, n2) = (["--node", "n1"], ["--node", "n2"]);
    let empty = after(&n1).expect_says(&["lacks all its records", "may be incomplete"]);
    assert_eq!(missing(&empty), ["elsewhere/0 not_held"]);
    after(&[]).expect_says(&["the backup is intact: 2 records"]);
    assert_eq!(missing(&after(&n1)), ["elsewhere/0 not_held"]);
    for node in [n2, n1] {
        let report = after(&node).json();
        assert_eq!(
            (&report["may_be_missing"], &report["survivors"]),
            (&json!([]), &json!(["n1", "n2"]))
        );
    }
}

#[test]
fn a_restarted_survivor_of_a_closed_cluster_gives_all_that_it_has() {
    let turn = Turn::take("backup-survivor");
    let mut source = Cluster::start_closed(&turn.dir().join("source"), 3, &[]);
    let target = Cluster::start_closed(&turn.dir().join("target"), 1, &[]);
    let (dir, login) = (turn.dir().join("backup"), turn.dir().join("shop.login"));
    dlog(&source, "user create shop --read mixed --save").args([&login]).ok();
    source.create_topic("mixed", 3, &["--config", "retention.ms=7d"]);
    source.create_topic("paid", 1, &[]);
    create_on(&source, "elsewhere", "n2");
    dlog(&source, "produce elsewhere").stdin("saved\n").ok();
    dlog(&source, "produce paid").stdin("a\nb\n").ok();
    assert_eq!(values(&source, "paid --group g -n 1"), "a");
    run(&source, "backup", &dir, &[]).expect_code(0);

    dlog(&source, "produce elsewhere").stdin("lost\n").ok();
    assert_eq!(values(&source, "paid --group g -n 1"), "b");
    produce(&source, "mixed", &lines(&mut Random::of_seed(7), 200), &["--keep-partitions"]);
    let [mut first, mut second] = ["first", "second"].map(|id| Writer::new(&source, id));
    first.commit("paid", 0, &["c"]);
    let mut open = first.open("paid", 0, &["open"]);
    second.abort("paid", 0, &["aborted"]);
    second.commit("paid", 0, &["d"]);
    open.send("paid", 0, &["open too"]);
    dlog(&source, "produce paid").stdin("e\n").ok();
    ["mixed", "paid"].iter().for_each(|topic| wait_received(&source, "n1", topic));
    let mixed = records(&source, "mixed");
    assert_later_runs_fill_a_gap(&source, &turn.dir().join("filled"));
    (1..3).for_each(|node| source.nodes[node].kill());

    // A token works as long as the survivor runs.
    let own = turn.dir().join("of-shop");
    let limited = dlog(&source, "cluster backup --node n1 -o json")
        .args([&own])
        .env("DLOG_LOGIN", &login)
        .ok()
        .json();
    assert_eq!(
        (&limited["topics"][0]["records"], &limited["topics"][1]),
        (&json!(200), &Value::Null)
    );
    run(&source, "backup", &dir, &["--timeout", "2s"]).expect_code(1).expect_says(&["--node n1"]);
    source.nodes[0].kill();
    source.nodes[0].start();

    let reason = source.wait_reason("majority_lost");
    assert!(
        reason["next"].as_str().is_some_and(|next| next.ends_with("backup DIR --node n1")),
        "{reason}"
    );
    let health =
        dlog(&source, "cluster health --wait --timeout 2s -o json").run().expect_code(10).json();
    let reasons = health["reasons"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|reason| reason["warning"] != true);
    let codes = Vec::from_iter(reasons.map(|reason| &reason["code"]));
    assert_eq!(codes, ["node_down", "node_down", "metadata_without_leader", "majority_lost"]);
    println!("{reason}");
    save(&source, &dir, "n2").expect_code(1).expect_says(&["can't reach node n2"]);
    save(&source, &dir, "n9").expect_code(1).expect_says(&["no node n9", "n1, n2, n3"]);
    for new in [203, 0] {
        let saved = save(&source, &dir, "n1").expect_code(0);
        assert_eq!(missing(&saved), ["elsewhere/0 not_held", "paid/0 open_transaction"], "{saved}");
        assert_eq!(saved.json()["new_records"], new, "{saved}");
    }

    let restore = |flags: &[&str]| run(&target, "restore", &dir, flags).expect_code(0);
    let (checked, tried) = (check(&target, &dir), restore(&["--dry-run", "-o", "json"]));
    for ran in
        [checked, tried, restore(&["-o", "json"]).expect_says(&["users that are restored: shop"])]
    {
        assert_eq!(missing(&ran), ["elsewhere/0 not_held", "paid/0 open_transaction"], "{ran}");
        ran.expect_says(&[
            "warning: elsewhere/0",
            "from offset 1 on",
            "warning: paid/0",
            "survivors (n1)",
        ]);
    }
    assert_eq!(records(&target, "mixed"), mixed);
    assert_eq!(target.describe("mixed")["config"]["retention.ms"], "604800000");
    assert_eq!(values(&target, "elsewhere"), "saved");
    assert_eq!(values(&target, "paid"), "a b c d e");
    assert_eq!(values(&target, "paid --group g"), "c d e");
    source.assert_no_panic();
    target.finish();
}

mod slow {
    use super::*;
    use crate::{gaps, tier};
    use dlog_cluster_tests::Input;

    #[test]
    fn a_later_backup_notices_that_a_passed_transaction_has_committed() {
        let turn = Turn::take("backup-passed-transaction");
        let (cluster, dir) = (Cluster::start(&turn, 1), turn.dir().join("backup"));
        dlog(&cluster, "topic create aborted committed").ok();
        let [mut first, mut second] = ["first", "second"].map(|id| Writer::new(&cluster, id));
        let (aborting, committing) =
            (first.open("aborted", 0, &["open"]), second.open("committed", 0, &["open"]));
        for topic in ["aborted", "committed"] {
            dlog(&cluster, &format!("produce {topic}")).stdin("behind\n").ok();
        }
        assert_eq!(save(&cluster, &dir, "n1").expect_code(0).json()["new_records"], 2);
        let unchanged = run(&cluster, "backup", &dir, &["-o", "json"]).expect_code(0).json();
        assert_eq!(unchanged["new_records"], 0);

        aborting.abort();
        committing.commit();
        first.commit("aborted", 0, &["later"]);
        for flags in [&["--node", "n1", "-o", "json"][..], &["-o", "json"]] {
            let ran = run(&cluster, "backup", &dir, flags).expect_code(1);
            let report = ran.expect_says(&["offset 0 of committed/0 was committed after"]).json();
            assert_eq!(
                (&report["failed"], &report["topics"][0]["records"]),
                (&json!(["committed"]), &json!(2))
            );
        }
        assert_eq!(missing(&check(&cluster, &dir)), ["committed/0 open_transaction"]);
        cluster.finish();
    }

    #[test]
    fn the_users_are_those_of_the_named_survivor() {
        let turn = Turn::take("backup-survivor-users");
        let (mut cluster, dir) =
            (Cluster::start_closed(turn.dir(), 5, &[]), turn.dir().join("backup"));
        // `None` while the node doesn't answer.
        let knows_user = |cluster: &Cluster, node: &str| {
            let is_saved = save(cluster, &dir, node).code == Some(0);
            is_saved.then(|| {
                std::fs::read_to_string(dir.join("users.json")).expect("saved").contains("shop")
            })
        };
        assert_eq!(cluster.nodes[0].terminate(), 0);
        dlog(&cluster, "user create shop").ok();
        wait::until("n5 knows the user", wait::LONG, || {
            knows_user(&cluster, "n5").filter(|knows| *knows)
        });
        (1..4).for_each(|node| cluster.nodes[node].kill());
        // Or n5 might still lead, and tell n1.
        cluster.wait_reason("metadata_without_leader");
        cluster.nodes[0].start();
        assert!(!wait::until("n1 answers", wait::LONG, || knows_user(&cluster, "n1")));
        // A client asks n1 first.
        assert_eq!(knows_user(&cluster, "n5"), Some(true));
        cluster.assert_no_panic();
    }

    /// A killed node forgets the commits of its last moments, and without a majority nobody tells
    /// it again. It then serves the records from before the compaction. A stop puts all commits on
    /// its disk.
    fn store_compaction(cluster: &mut Cluster, node: usize) {
        let read = format!("compacted --node {}", cluster.nodes[node].name());
        wait::until("the node has compacted", wait::LONG, || {
            (values(cluster, &read) == "3 8 9").then_some(())
        });
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.nodes[node].start();
        cluster.wait_healthy();
    }

    #[test]
    fn survivors_add_to_each_other_with_tiered_and_compacted_topics() {
        let turn = Turn::take("backup-survivors");
        let (mut source, store) = tier::start(&turn);
        let (target, dir) =
            (Cluster::start_in(&turn.dir().join("target"), 1, &[]), turn.dir().join("backup"));
        let input = Input::sample().first(3_000);
        tier::create_topic(&source, tier::TOPIC, 1, &[]);
        tier::produce(&source, tier::TOPIC, &input);
        gaps::prepare(&source, "compacted", &[3, 8, 9], 10);
        source.create_topic("t", 1, &[]);
        create_on(&source, "on-n1", "n1");
        dlog(&source, "produce on-n1").stdin("only here\n").ok();
        dlog(&source, "produce t").stdin("a\nb\n").ok();
        assert_eq!(values(&source, "t --group g -n 1"), "a");
        tier::wait_tiered(&source, tier::TOPIC);
        store_compaction(&mut source, 2);

        // n1 misses the last records and commits. n3 has them, and one that no majority has.
        wait_received(&source, "n1", "t");
        assert_eq!(source.nodes[0].terminate(), 0);
        dlog(&source, "produce t").stdin("c\n").ok();
        assert_eq!(values(&source, "t --group g -n 1"), "b");
        if source.leader_of("t", 0) != "n3" {
            dlog(&source, "partition transfer t/0 --to n3").ok();
        }
        wait_received(&source, "n3", tier::TOPIC);
        source.nodes[1].kill();
        // It fails if n3 notices first that it has no majority.
        let alone =
            dlog(&source, "produce t --acks leader --timeout 2s").stdin("unconfirmed\n").run();
        source.nodes[2].kill();

        store.unmount();
        source.nodes[2].start();
        source.wait_reason("majority_lost");
        let failed =
            run(&source, "backup", &dir, &["--node", "n3", "-o", "json", "--timeout", "2s"]);
        let failed = failed.expect_code(1).expect_says(&["--without-store"]);
        let expected = ["flights/0 unreadable", "on-n1/0 not_held", "t/0 unconfirmed"];
        assert!(
            missing(&failed) == expected
                || (alone.code != Some(0) && missing(&failed) == expected[..2]),
            "{failed}"
        );
        let of_disk = run(
            &source,
            "backup",
            &turn.dir().join("disk"),
            &["--node", "n3", "--without-store", "-o", "json"],
        );
        assert_eq!(missing(&of_disk)[0], "flights/0 in_store");
        let of_disk = of_disk.expect_code(0);
        let on_disk = of_disk.json()["topics"][1]["records"].as_u64();
        assert!(on_disk.is_some_and(|records| (1..3_000).contains(&records)), "{on_disk:?}");
        store.mount();
        wait::until("the store is back", wait::LONG, || {
            (save(&source, &dir, "n3").code == Some(0)).then_some(())
        });
        // It is too late for the records that were skipped.
        save(&source, &turn.dir().join("disk"), "n3").expect_code(0);
        assert_eq!(missing(&check(&target, &turn.dir().join("disk"))), missing(&of_disk));
        source.nodes[2].kill();

        source.nodes[0].start();
        source.wait_reason("majority_lost");
        assert_eq!(missing(&save(&source, &dir, "n1").expect_code(0)), ["t/0 behind_backup"]);
        let restored = run(&target, "restore", &dir, &["-o", "json"]).expect_code(0);
        assert_eq!(missing(&restored), missing(&failed)[2..], "only the unconfirmed record");
        input.assert_exact("the tiered topic", &target.consume(tier::TOPIC, None));
        assert_eq!(values(&target, "compacted"), "3 8 9");
        assert_eq!(values(&target, "on-n1"), "only here");
        assert_eq!(
            (values(&target, "t"), values(&target, "t --group g")),
            ("a b c".into(), "c".into())
        );
        source.assert_no_panic();
        target.finish();
    }
}
