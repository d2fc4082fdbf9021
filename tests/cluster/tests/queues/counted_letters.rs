//! Letters whose jobs a queue doesn't remember are counted, and none expires without a warning.

use super::{await_dead_waiting, client, coordinator, numbers, ok, reject_next, take, with_queue};
use crate::tier;
use dlog_client::{Record, TimestampMs, TransactionOptions};
use dlog_cluster_tests::{Cluster, Turn, wait};

/// Turns the cluster into one whose queue `q` doesn't remember its dead jobs.
type Forget = fn(&Turn, Cluster) -> Cluster;

/// The jobs 0 to 5 of `q` have the letters 0 to 2 and 4 to 6. The letter between is another
/// queue's.
fn with_letters(turn: &Turn) -> Cluster {
    let cluster = with_queue(turn, 6, "--dead-letter failed --lock 1h");
    ok(
        &cluster,
        "queue create other --topic t --dead-letter failed --remember-dead false --lock 1h",
    );
    [("q", 3), ("other", 1), ("q", 3)]
        .into_iter()
        .for_each(|(queue, count)| reject_next(&cluster, queue, count));
    cluster
}

fn restore(turn: &Turn, source: Cluster) -> Cluster {
    let folder = turn.dir().join("backup").display().to_string();
    ok(&source, &format!("cluster backup {folder} --timeout 60s"));
    source.finish();
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    ok(&target, &format!("cluster restore {folder} --timeout 60s"));
    target
}

fn restore_without_their_topic(turn: &Turn, source: Cluster) -> Cluster {
    let folder = turn.dir().join("backup").display().to_string();
    ok(&source, &format!("cluster backup {folder} --timeout 60s"));
    source.finish();
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    ok(&target, &format!("cluster restore {folder} --topic failed --timeout 60s"));
    ok(&target, "topic create t");
    ok(&target, "queue alter q --topic t --from earliest");
    target
}

fn recreate_with_another_topic_and_restore(turn: &Turn, cluster: Cluster) -> Cluster {
    ok(&cluster, "queue delete q --yes");
    ok(
        &cluster,
        "queue create q --topic t --from latest --dead-letter failed --remember-dead false",
    );
    ok(&cluster, "topic create later");
    ok(&cluster, "queue alter q --dead-letter later");
    let target = restore(turn, cluster);
    ok(&target, "queue alter q --remember-dead true");
    target
}

fn await_warning(cluster: &Cluster, code: &str, text: &str) {
    wait::until_ok(&format!("health says {text}"), wait::LONG, || {
        let reasons = serde_json::Value::from(cluster.reasons(code)).to_string();
        if reasons.contains(text) { Ok(()) } else { Err(reasons) }
    });
}

fn live(name: &str, forget: Forget) {
    let turn = Turn::take(name);
    let cluster = forget(&turn, with_letters(&turn));
    await_dead_waiting(&cluster, 6);
    ok(&cluster, "topic alter failed --config retention.ms=1 --dry-run")
        .expect_says(&["queue q may lose dead letters"]);
    ok(&cluster, "topic trim failed --to 2 --yes").expect_says(&["queue q loses 2 dead letters"]);
    await_warning(&cluster, "queue_dropped_jobs", "2 dead jobs can't be retried");
    await_warning(&cluster, "queue_dead_jobs", "knows 4 of them only by their letters");
    ok(&cluster, "queue discard q --job t:0:3 --yes").expect_says(&["discarded 1"]);
    await_dead_waiting(&cluster, 3);
    ok(&cluster, "queue retry q --dead --timeout 60s").expect_says(&["retried 3"]);
    assert_eq!(numbers(&take(&cluster, "-n 9")), [2, 4, 5]);
    await_dead_waiting(&cluster, 0);
    cluster.finish();
}

#[test]
fn after_a_restore_without_their_records() {
    live("letters-restored", restore_without_their_topic);
}

#[test]
fn in_the_former_topic_of_a_recreated_queue() {
    live("letters-recreated", recreate_with_another_topic_and_restore);
}

/// Writes letters as version 0.6 has left them.
fn write_letters(cluster: &Cluster, queue: &str, flags: &str, count: u64) {
    let origin = [
        "topic=t",
        "partition=0",
        "offset=0",
        &format!("group={queue}"),
        "delivery.count=1",
        "message=m",
    ];
    let headers = origin.map(|it| format!(" -H __dlq.errors.{it}")).concat();
    cluster.produce_numbers(&format!("failed {flags} --timeout 60s{headers}"), 0..count);
}

#[test]
fn are_found_unasked_on_other_nodes_in_the_store_and_in_added_partitions() {
    let turn = Turn::take("letters-found");
    let folder = tier::Folder::new(turn.dir());
    let mut cluster = Cluster::start_with(
        &turn,
        3,
        &[&tier::flags(&folder.url())[..], &["--shards", "2"]].concat(),
    );
    cluster.create_topic("t", 1, &[]);
    tier::create_topic(&cluster, "failed", 1, &[]);
    for queue in ["q", "other", "q"] {
        write_letters(&cluster, queue, "--batch-bytes 16KiB", 1_500);
    }
    tier::wait_status(&cluster, "failed", "only the store has the first", |status| {
        status.local_start > 0
    });
    ok(&cluster, "queue create q --topic t --dead-letter failed --timeout 60s");
    ok(&cluster, "topic alter failed --partitions 3 --yes --timeout 60s");
    crate::wire::run(async {
        let producer =
            client(&cluster).transactional_producer("x", TransactionOptions::default()).await;
        let mut producer = producer.expect("an id");
        let mut transaction = producer.begin();
        transaction
            .send("failed", Some(1), Record::new(TimestampMs::NONE, "no letter"))
            .await
            .expect("sent");
        transaction.commit().await.expect("it ends");
    });
    write_letters(&cluster, "q", "-p 1", 5);
    write_letters(&cluster, "q", "-p 2 --compression zstd", 20);
    await_warning(&cluster, "queue_dead_jobs", "it has 3025 dead jobs");

    let killed = coordinator(&cluster);
    cluster.nodes[killed].kill();
    for (remembers, count) in [(false, 0), (true, 3_025)] {
        ok(&cluster, &format!("queue alter q --remember-dead {remembers} --timeout 60s"));
        await_dead_waiting(&cluster, count);
    }
    ok(&cluster, "queue discard q --dead --dry-run --timeout 60s")
        .expect_says(&["would discard 3025"]);
    ok(&cluster, "queue discard q --dead --yes --timeout 60s");
    await_dead_waiting(&cluster, 0);
    cluster.restart(killed);
    cluster.finish();
}

#[test]
fn a_trim_that_moves_the_start_of_the_bookkeeping_settles_no_letter() {
    let turn = Turn::take("letters-overtaken");
    let cluster = with_queue(&turn, 2, "--dead-letter failed --lock 1h");
    write_letters(&cluster, "q", "-p 0", 3);
    // So version 0.6 notes that it has sent the first.
    ok(&cluster, "queue create q.retried --topic failed");
    ok(&cluster, "queue seek q.retried --topic failed --to 1 --yes");
    reject_next(&cluster, "q", 2);
    await_dead_waiting(&cluster, 4);
    ok(&cluster, "topic trim failed --to 4 --yes");
    assert_eq!(ok(&cluster, "queue jobs q --state dead -o json").json_lines().len(), 2);
    await_warning(&cluster, "queue_dropped_jobs", "2 dead jobs can't be retried");
    assert!(cluster.reasons("queue_lost_jobs").is_empty(), "the bookkeeping is in no alert");
    cluster.finish();
}

#[test]
fn a_users_queue_with_the_name_of_the_bookkeeping_is_left_alone() {
    let turn = Turn::take("letters-namesake");
    let cluster = with_queue(&turn, 0, "--dead-letter failed");
    cluster
        .dlog(["produce", "t", "--format", "json"])
        .stdin(r#"{"timestamp":1700000000000,"value":"old"}"#)
        .ok();
    ok(&cluster, "queue create q.retried --topic t");
    for list in ["queue list", "group list"] {
        assert!(ok(&cluster, list).text().contains("q.retried"), "{list}");
    }
    ok(&cluster, "queue work q -- true");
    ok(&cluster, "topic trim t --finished --dry-run").expect_says(&["queue q.retried"]);
    await_warning(&cluster, "queue_behind", "queue q.retried");
    ok(&cluster, "queue delete q --yes");
    assert_eq!(ok(&cluster, "queue describe q.retried -o json").json()["ready"], 1);
    cluster.finish();
}

#[test]
fn a_worker_needs_no_access_to_the_letters_and_a_second_copy_is_no_second_job() {
    let turn = Turn::take("letters-forbidden");
    let mut cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    ok(&cluster, "topic create t failed");
    ok(&cluster, "queue create q --topic t --dead-letter failed --lock 1h --timeout 60s");
    let login = turn.dir().join("worker.login");
    ok(
        &cluster,
        &format!(
            "user create worker --read t --group q --group-admin q --save {}",
            login.display()
        ),
    );
    write_letters(&cluster, "q", "-p 0", 1);
    await_dead_waiting(&cluster, 1);
    let admin = cluster.login.replace(login.clone());
    ok(&cluster, "queue discard q --dead --yes").expect_says(&["discarded 1"]);
    cluster.login = admin;
    cluster.produce_numbers("t", 0..1);
    reject_next(&cluster, "q", 1);
    write_letters(&cluster, "q", "-p 0", 1);
    assert_eq!(ok(&cluster, "queue jobs q --state dead -o json").json_lines().len(), 1);
    let admin = cluster.login.replace(login);
    assert_eq!(ok(&cluster, "queue jobs q --state dead -o json").json_lines().len(), 1);
    ok(&cluster, "queue retry q --dead").expect_says(&["retried 1"]);
    cluster.login = admin;
    cluster.finish();
}
