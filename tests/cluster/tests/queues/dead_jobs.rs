//! A failed job is never gone in silence: it is shown, listed and retried.

use super::{await_counts, coordinator, dlog, numbers, ok, receipts, take, with_queue};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Scrape, Turn, verb, wait};
use serde_json::Value;

fn listed(cluster: &Cluster, state: &str) -> Vec<u64> {
    let jobs =
        ok(cluster, &format!("queue jobs q --state {state} -o json --timeout 60s")).json_lines();
    jobs.iter().map(|job| job["offset"].as_u64().expect("an offset")).collect()
}

fn settle(cluster: &Cluster, verb: &str, jobs: &[Value]) {
    ok(cluster, &format!("queue {verb} q {} --timeout 60s", receipts(jobs)));
}

#[test]
fn are_kept_over_a_failover_and_a_restore_and_come_again_by_one_command() {
    let turn = Turn::take("queue-dead");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    cluster.produce_numbers("t", 0..9);
    ok(&cluster, "topic trim t --to 1 --yes");
    ok(&cluster, "queue create q --topic t --lock 1h --timeout 60s");
    let jobs = take(&cluster, "-n 7 --timeout 60s");
    assert_eq!(listed(&cluster, "locked"), Vec::from_iter(1..8));
    for (verb, at) in [
        ("reject", 0..2),
        ("accept", 2..4),
        ("reject", 4..5),
        ("release --delay 1h", 5..6),
        ("accept", 6..7),
    ] {
        settle(&cluster, verb, &jobs[at]);
    }
    assert_eq!(listed(&cluster, "delayed"), [6]);
    assert_eq!(ok(&cluster, "queue list -o json").json()[0]["lag"], 2, "finished jobs are no lag");
    assert_eq!(ok(&cluster, "group describe q -o json").json()["lag"], 2);
    assert!(
        cluster.wait_reason("queue_dead_jobs").to_string().contains("dlog queue retry q --dead")
    );
    let folder = turn.dir().join("backup").display().to_string();
    ok(&cluster, &format!("cluster backup {folder}"));

    let killed = coordinator(&cluster);
    cluster.nodes[killed].kill();
    assert_eq!(listed(&cluster, "dead"), [1, 2, 5]);
    ok(&cluster, "queue retry q --dead --timeout 60s").expect_says(&["retried 3 dead jobs"]);
    cluster.restart(killed);
    let again = take(&cluster, "-n 9 --timeout 60s");
    assert!(
        numbers(&again) == [1, 2, 5, 8] && again.iter().all(|job| job["delivery"] == 1),
        "{again:?}"
    );
    assert!(listed(&cluster, "dead").is_empty());
    cluster.finish();

    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    ok(&target, &format!("cluster restore {folder}"));
    assert_eq!(listed(&target, "dead"), [1, 2, 5]);
    ok(&target, "queue retry q --dead");
    assert_eq!(numbers(&take(&target, "-n 9")), [1, 2, 5, 8]);
    target.finish();
}

#[test]
fn that_are_trimmed_are_reported_and_those_that_are_discarded_are_not() {
    let turn = Turn::take("queue-dropped");
    let cluster = with_queue(&turn, 4, "");
    settle(&cluster, "reject", &take(&cluster, "-n 4"));
    cluster
        .dlog(["produce", "t", "--format", "json"])
        .stdin(r#"{"timestamp":1700000000000,"value":"old"}"#)
        .ok();
    ok(&cluster, "topic delete t --dry-run").expect_says(&["queue q loses 4 dead jobs"]);
    ok(&cluster, "topic trim t --to 1 --yes").expect_says(&["queue q loses 1 dead jobs"]);
    assert!(
        cluster
            .wait_reason("queue_dropped_jobs")
            .to_string()
            .contains("1 dead jobs can't be retried")
    );
    cluster.wait_reason("queue_behind");
    let scrape = Scrape::of(&cluster.nodes[0]);
    assert_eq!(scrape.value(r#"dlog_queue_dead_jobs_kept{queue="q"}"#), 3.0);
    assert!(scrape.value(r#"dlog_queue_oldest_ready_seconds{queue="q"}"#) > 86_400.0);

    dlog(&cluster, "queue discard q --dead").expect_code(2).expect_says(&["--yes"]);
    ok(&cluster, "queue discard q --dead --yes").expect_says(&["discarded 3"]);
    ok(&cluster, "queue retry q --dead").expect_says(&["retried 0"]);
    await_counts(&cluster, &[("ready", 1), ("dead", 4)]);
    cluster.finish();
}

#[test]
fn in_a_topic_open_and_go_back_to_their_partitions_once_these_take_them() {
    let turn = Turn::take("queue-resend");
    let cluster = Cluster::start(&turn, 1);
    ok(&cluster, "topic create t --partitions 2");
    ok(&cluster, "topic create failed --partitions 1");
    let key = turn.dir().join("worker.key").display().to_string();
    let public = ok(&cluster, &format!("key new {key}")).text().trim().to_owned();
    cluster.produce_numbers(&format!("t -p 1 --encrypt-to {public}"), 0..3);
    for queue in ["q", "other"] {
        ok(
            &cluster,
            &format!(
                "queue create {queue} --topic t --dead-letter failed --remember-dead false --lock \
                 1h"
            ),
        );
    }
    ok(
        &cluster,
        &format!("queue reject other {}", receipts(&ok(&cluster, "queue take other").json_lines())),
    );
    let jobs = take(&cluster, "-n 3");
    for (dead, at) in [(1, 2), (2, 1)] {
        settle(&cluster, "reject", &jobs[at..=at]);
        await_counts(&cluster, &[("locked", 3 - dead), ("dead", dead)]);
    }
    wait::until("all have a letter", wait::LONG, || {
        (ok(&cluster, "consume failed -f json").json_lines().len() == 3).then_some(())
    });
    let opened = ok(
        &cluster,
        &format!("consume failed -f json --any-producer --decrypt-with {key} --from-topic t"),
    )
    .json_lines();
    assert_eq!(std::collections::BTreeSet::from_iter(numbers(&opened)), [0, 1, 2].into());
    assert_eq!(listed(&cluster, "dead"), [2, 1]);

    cluster.dlog(["produce", "t", "-p", "1"]).stdin("x".repeat(5_000)).ok();
    settle(&cluster, "accept", &take(&cluster, "-n 9"));
    ok(
        &cluster,
        "topic alter t --config retention.bytes=4KiB --config retention.discard=new --yes",
    );
    dlog(&cluster, "queue retry q --dead")
        .expect_code(1)
        .expect_says(&["retried 0", "were not sent"]);
    ok(&cluster, "topic alter t --config retention.bytes=1MiB --yes");
    ok(&cluster, "queue retry q --dead --timeout 60s").expect_says(&["retried 2"]);
    ok(&cluster, "queue retry q --dead").expect_says(&["retried 0"]);
    let again = take(&cluster, &format!("-n 9 --any-producer --decrypt-with {key}"));
    assert!(
        numbers(&again) == [2, 1] && again.iter().all(|job| job["partition"] == 1),
        "{again:?}"
    );
    cluster.finish();
}

#[test]
fn of_a_compacted_topic_replace_no_newer_value_unasked() {
    let turn = Turn::take("queue-overwrite");
    let cluster = with_queue(&turn, 0, "--dead-letter failed --remember-dead false --lock 1h");
    ok(&cluster, "topic alter t --config cleanup.policy=compact --yes");
    cluster.produce_numbers("t --key k", 0..1);
    settle(&cluster, "reject", &take(&cluster, ""));
    await_counts(&cluster, &[("dead", 1)]);
    ok(&cluster, "topic trim failed --to 1 --dry-run").expect_says(&["never retried"]);
    dlog(&cluster, "queue retry q --dead --timeout 60s")
        .expect_code(1)
        .expect_says(&["retried 0", "--overwrite"]);
    ok(&cluster, "queue alter q --dead-letter= --remember-dead true");
    ok(&cluster, "queue retry q --dead --overwrite").expect_says(&["retried 1"]);
    cluster.finish();
}

#[test]
fn in_a_topic_are_sent_once_although_their_retry_is_interrupted() {
    let turn = Turn::take("queue-interrupted");
    let cluster = with_queue(&turn, 0, "--dead-letter failed");
    let origin = ["topic=t", "partition=0", "offset=0", "group=q", "delivery.count=1", "message=m"];
    cluster.produce_numbers(
        &format!("failed{}", origin.map(|it| format!(" -H __dlq.errors.{it}")).concat()),
        0..20_000,
    );
    let line = "queue retry q --dead --timeout 60s";
    let mut retry = Process::start(
        verb::command(&cluster.servers()).args(line.split(' ')),
        &turn.dir().join("retry"),
    );
    ok(&cluster, "consume t --follow -n 1");
    retry.signal(rustix::process::Signal::TERM);
    retry.wait("it ends", wait::LONG);
    ok(&cluster, line);
    await_counts(&cluster, &[("ready", 20_000)]);
    cluster.finish();
}
