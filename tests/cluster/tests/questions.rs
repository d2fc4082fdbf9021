//! A confirmed change takes only what its question named, whatever happens before the answer.
//!
//! A new question of a command belongs into the table. These need no row: `user delete` and
//! `mirror promote --force` change the names that they show, `recover` has locked its directory,
//! and `tier reset` and `cluster open` name nothing that can grow.

use crate::gaps::run;
use crate::registry::{Api, avro};
use dlog_client::{Client, ClientOptions, Record, TimestampMs, TransactionOptions};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn, binary, verb, wait};
use serde_json::Value;
use std::io::Write;
use std::process::Stdio;

const FAILED: i32 = 1;
const UNSAFE: i32 = 11;

/// Runs a command on a terminal, and `meanwhile` between its question and the answer. Returns the
/// exit code.
fn answer_late(
    turn: &Turn,
    cluster: &Cluster,
    line: &str,
    answer: &str,
    meanwhile: impl FnOnce(),
) -> i32 {
    let screen = turn.dir().join("screen");
    let mut command = verb::command_behind(&[], "script".as_ref(), &cluster.servers());
    command.args([
        "-qec",
        &format!("{} {line} --timeout 60s", binary::dlog().display()),
        "/dev/null",
    ]);
    command.stdin(Stdio::piped()).stdout(std::fs::File::create(&screen).expect("a file"));
    let mut child = command.spawn().expect("script runs");
    wait::until_ok(&format!("`{line}` asks"), wait::LONG, || {
        let shown = std::fs::read_to_string(&screen).unwrap_or_default();
        if shown.contains("[y/N]") || shown.contains("to confirm:") { Ok(()) } else { Err(shown) }
    });
    meanwhile();
    writeln!(child.stdin.as_ref().expect("piped"), "{answer}").expect("it reads");
    let ended = wait::until(&format!("`{line}` ends"), wait::LONG, || {
        child.try_wait().expect("it was started")
    });
    ended.code().expect("no signal")
}

fn produce(cluster: &Cluster, topic: &str, count: usize) {
    cluster.dlog(["produce", topic, "--timeout", "60s"]).stdin("record\n".repeat(count)).ok();
}

fn recreate(cluster: &Cluster) {
    run(cluster, "topic delete t --yes");
    run(cluster, "topic create t");
    produce(cluster, "t", 3);
}

fn queue(cluster: &Cluster, name: &str) -> Value {
    run(cluster, &format!("queue describe {name} -o json --timeout 60s")).json()
}

/// The queue reads the topic of its name.
fn let_die(cluster: &Cluster, name: &str, count: usize) {
    produce(cluster, name, count);
    let jobs = run(cluster, &format!("queue take {name} -n {count} --max-wait 20s --timeout 60s"))
        .json_lines();
    assert_eq!(jobs.len(), count);
    cluster
        .dlog(["queue", "reject", name])
        .args(jobs.iter().filter_map(|job| job["receipt"].as_str()))
        .ok();
    wait::until("none is dying", wait::LONG, || (queue(cluster, name)["dying"] == 0).then_some(()));
}

#[test]
fn a_command_leaves_what_came_after_its_question() {
    let turn = Turn::take("questions");
    let cluster = &Cluster::start(&turn, 1);
    run(cluster, "topic create t plain lettered failed");
    run(cluster, "queue create plain --topic plain --timeout 60s");
    run(cluster, "queue create lettered --topic lettered --dead-letter failed --timeout 60s");
    produce(cluster, "t", 3);
    let_die(cluster, "plain", 2);
    let_die(cluster, "lettered", 2);
    let add_deleted_version = |fields: &[&str]| {
        let mut registry = Api::of(&cluster.nodes[0]);
        registry.register("s", &avro("S", fields));
        registry.call("DELETE /subjects/s");
    };
    add_deleted_version(&[]);

    let cases: [(&str, &str, &dyn Fn(), i32); 7] = [
        ("topic delete t", "t", &|| recreate(cluster), FAILED),
        ("topic trim t --to latest", "t", &|| recreate(cluster), FAILED),
        ("topic alter t --config retention.ms=1", "y", &|| recreate(cluster), FAILED),
        ("queue discard plain --dead", "y", &|| let_die(cluster, "plain", 30), 0),
        ("queue discard lettered --dead", "y", &|| let_die(cluster, "lettered", 30), 0),
        ("queue delete plain", "plain", &|| let_die(cluster, "plain", 1), UNSAFE),
        ("schema delete s --permanent", "s", &|| add_deleted_version(&["new"]), UNSAFE),
    ];
    for (line, answer, meanwhile, code) in cases {
        assert_eq!(answer_late(&turn, cluster, line, answer, meanwhile), code, "{line}");
        assert_eq!(cluster.consume("t", None).len(), 3, "{line}");
    }
    assert_eq!(cluster.describe("t")["config"]["retention.ms"], "unlimited");
    assert_eq!(
        ["plain", "lettered"].map(|name| queue(cluster, name)["dead_waiting"].take()),
        [31, 30]
    );
    assert_eq!(
        Api::of(&cluster.nodes[0]).call("GET /subjects/s/versions?deleted=true"),
        serde_json::json!([1, 2])
    );

    for (line, answer) in [
        ("topic trim t --to latest", "t"),
        ("queue delete plain", "plain"),
        ("schema delete s --permanent", "s"),
    ] {
        assert_eq!(answer_late(&turn, cluster, line, answer, || {}), 0, "{line} without a change");
    }
}

#[test]
fn an_abort_leaves_the_producers_next_transaction() {
    let turn = Turn::take("questions-abort");
    let (cluster, runtime) =
        (Cluster::start(&turn, 1), tokio::runtime::Runtime::new().expect("a runtime"));
    run(&cluster, "topic create t");
    let mut producer = runtime.block_on(async {
        let client =
            Client::connect(ClientOptions::new([cluster.servers()])).await.expect("it connects");
        client.transactional_producer("p", TransactionOptions::default()).await.expect("a producer")
    });
    let (ask, asked) = std::sync::mpsc::channel();
    let (open, is_open) = std::sync::mpsc::channel();
    // It begins a transaction, and commits it when it is asked for the next one.
    let producing = std::thread::spawn(move || {
        for _ in 0..2 {
            let transaction = runtime.block_on(async {
                let mut transaction = producer.begin();
                transaction
                    .send("t", Some(0), Record::new(TimestampMs(1), "record"))
                    .await
                    .expect("sent");
                transaction.flush().await.expect("written");
                transaction
            });
            open.send(()).expect("the test waits");
            if asked.recv().is_ok() {
                runtime.block_on(transaction.commit()).expect("it wasn't aborted");
            }
        }
    });
    is_open.recv().expect("the first is open");
    let next = || {
        ask.send(()).expect("it runs");
        is_open.recv().expect("the second is open");
    };
    assert_eq!(answer_late(&turn, &cluster, "transaction abort p", "y", next), UNSAFE);
    assert_eq!(answer_late(&turn, &cluster, "transaction abort p", "y", || {}), 0);
    drop(ask);
    producing.join().expect("it ends");
    assert_eq!(cluster.consume("t", None).len(), 1);
    cluster.finish();
}

#[test]
fn the_consoles_requests_leave_what_came_after_their_previews() {
    let turn = Turn::take("questions-http");
    let cluster = &Cluster::start(&turn, 1);
    let ask = |request: &str, body: &str, status| {
        Http::to(&cluster.nodes[0])
            .ask(request, "Content-Type: application/json\r\n", body)
            .json(status)
    };
    run(cluster, "topic create t plain");
    run(cluster, "queue create plain --topic plain --timeout 60s");

    let id = ask("DELETE /v1/topics/t?dry_run", "", 200)["id"].take();
    recreate(cluster);
    ask(&format!("DELETE /v1/topics/t?id={id}"), "", 404);
    ask(&format!("PATCH /v1/topics/t?id={id}"), r#"{"retention.ms":1}"#, 404);

    let seek = "POST /v1/group/seek?name=g&topic=t&to=latest";
    let plan = ask(&format!("{seek}&dry_run"), "", 200);
    produce(cluster, "t", 5);
    ask(&format!("{seek}&planned"), &plan.to_string(), 200);
    assert_eq!(run(cluster, "consume t --group g --timeout 60s").text().lines().count(), 5);

    let_die(cluster, "plain", 2);
    for (verb, key, counted) in [("discard", "discarded", 2), ("retry", "in_place", 30)] {
        let change = format!("POST /v1/queues/plain/{verb}?all&planned");
        let plan = ask(&format!("{change}&dry_run"), "", 200);
        let_die(cluster, "plain", 30);
        assert_eq!(
            [&plan[key], &ask(&change, &plan.to_string(), 200)[key]],
            [counted; 2],
            "{verb}"
        );
        ask(&change, r#"{"plan":"all"}"#, 400);
    }
    assert_eq!(queue(cluster, "plain")["dead_waiting"], 30);
}
