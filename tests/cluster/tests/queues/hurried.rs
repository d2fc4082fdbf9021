//! An operator sees why a job waits, and runs it now.

use super::{await_counts, coordinator, describe, dlog, numbers, ok, receipts, take, with_queue};
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Turn, wait};
use serde_json::{Value, json};

fn listed(cluster: &Cluster, flags: &str, field: &str) -> Value {
    let jobs = ok(cluster, &format!("queue jobs q {flags} -o json")).json_lines();
    jobs.iter().map(|job| job[field].clone()).collect()
}

/// Writes a job whose timestamp is years old.
fn produce_old(cluster: &Cluster, query: &str, key: &str, number: u64) {
    let record =
        json!({"key": key, "value": number.to_string(), "timestamp": 1_500_000_000_000_i64});
    let request = format!("POST /v1/topics/t/records{query}");
    Http::to(&cluster.nodes[0]).ask(&request, JSON, &record.to_string()).json(200);
}

#[test]
fn a_scheduled_job_stays_due_through_a_failover_a_release_and_its_death() {
    let turn = Turn::take("queue-hurried");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    ok(&cluster, "queue create q --topic t --delay-max 1d --lock 1h --deliveries 99 --timeout 60s");
    cluster.produce_numbers("t --delay 1h --timeout 60s", 0..3);
    dlog(&cluster, "queue retry q --delayed").expect_code(2).expect_says(&["--yes"]);
    // After an attempt without an answer, the job is due already, and the exit code is 1.
    dlog(&cluster, "queue retry q --delayed --job t:0:1 --timeout 60s").expect_codes(&[0, 1]);
    let killed = coordinator(&cluster);
    cluster.nodes[killed].kill();
    for verb in ["release --delay 0s", "reject", "accept"] {
        let jobs = wait::until("the job comes", wait::LONG, || {
            Some(take(&cluster, "-n 9 --max-wait 2s --timeout 60s")).filter(|it| !it.is_empty())
        });
        assert_eq!(numbers(&jobs), [1]);
        ok(&cluster, &format!("queue {verb} q {} --timeout 60s", receipts(&jobs)));
        ok(&cluster, "queue retry q --dead --timeout 60s");
    }
    await_counts(&cluster, &[("delayed", 2)]);
    cluster.restart(killed);
    cluster.finish();
}

#[test]
fn the_job_that_blocks_an_ordered_partition_is_named_with_its_reason() {
    let turn = Turn::take("queue-blocked");
    let cluster = with_queue(&turn, 0, "--ordered --retry-delay 1h --lock 1h");
    (0..3).for_each(|number| produce_old(&cluster, "", "k", number));
    ok(&cluster, &format!("queue release q {} --reason bank", receipts(&take(&cluster, ""))));
    assert_eq!(listed(&cluster, "--state delayed", "reason"), json!(["bank"]));
    let advice = "dlog queue retry q --delayed --job t:0:0";
    let described = ok(&cluster, "queue describe q");
    assert!(
        ["job t:0:0 holds back", "(bank)", advice].iter().all(|it| described.text().contains(it)),
        "{described}"
    );
    let warning = cluster.wait_reason("queue_blocked").to_string();
    assert!(!warning.contains("bank") && warning.contains(advice), "{warning}");
    assert_eq!(cluster.reasons("queue_behind"), [] as [Value; 0], "more workers wouldn't help");
    ok(&cluster, "queue retry q --delayed --job t:0:0").expect_says(&["retried 1 delayed"]);
    let job = take(&cluster, "").remove(0);
    assert_eq!([&job["offset"], &job["delivery"]], [0, 2]);
    cluster.finish();
}

#[test]
fn jobs_are_found_by_key_and_time_and_count_as_delayed_without_a_worker() {
    let turn = Turn::take("queue-found");
    let cluster = with_queue(&turn, 0, "--delay-max 1d --lock 1h");
    for (number, key, delay) in [(0, "a", "3h"), (1, "b", "1h"), (2, "a", "2h")] {
        produce_old(&cluster, &format!("?delay={delay}"), key, number);
    }
    cluster.produce_numbers("t --key a", 3..4);
    await_counts(&cluster, &[("delayed", 3), ("ready", 1)]);
    assert!(
        ok(&cluster, "queue describe q -o json").json()["oldest_ready_ms"].as_u64()
            < Some(3_600_000)
    );
    assert_eq!(listed(&cluster, "--state delayed --key a", "offset"), json!([0, 2]));
    assert_eq!(listed(&cluster, "--state delayed", "key"), json!(["a", "b", "a"]));
    assert_eq!(listed(&cluster, "--state ready", "offset"), json!([3]));

    let mut http = Http::to(&cluster.nodes[0]);
    for is_examined in [false, true] {
        if is_examined {
            assert_eq!(numbers(&take(&cluster, "-n 9")), [3]);
        }
        for (query, wanted) in [
            ("order=due", json!([1, 2, 0])),
            ("key=a&skip=1", json!([2])),
            ("search=1", json!([1])),
        ] {
            let page =
                http.ask(&format!("GET /v1/queues/q/jobs?state=delayed&{query}"), "", "").json(200);
            let offsets =
                page["jobs"].as_array().expect("a list").iter().map(|job| job["offset"].clone());
            assert_eq!(Value::from_iter(offsets), wanted, "{query}");
        }
    }
    let report = http.ask("POST /v1/queues/q/retry?state=delayed&job=t:0:2", "", "").json(200);
    assert_eq!(report["in_place"], 1);
    http.ask("PUT /v1/queues/q", JSON, r#"{"settings":{"paused":true}}"#).json(200);
    assert!(take(&cluster, "").is_empty() && describe(&cluster)["settings"]["paused"] == true);
    ok(&cluster, "queue alter q --paused=false");
    assert_eq!(numbers(&take(&cluster, "-n 9")), [2]);
    cluster.finish();
}

#[test]
fn a_time_in_seconds_kills_its_job_with_warnings() {
    let turn = Turn::take("queue-seconds");
    let cluster = with_queue(&turn, 0, "--delay-max 1d");
    for flags in ["--deliver-at 600000", "-H dlog.deliver.at=1900000000"] {
        let produce = cluster.dlog(["produce", "t"]).args(flags.split(' '));
        produce.stdin("0\n").ok().expect_says(&["looks like seconds"]);
    }
    let mut http = Http::to(&cluster.nodes[0]);
    for query in ["", "&lines"] {
        let answer = http
            .ask(&format!("POST /v1/topics/t/records?deliver_at=600000{query}"), "", "0")
            .json(200);
        assert!(answer["warning"].to_string().contains("looks like seconds"), "{answer}");
    }
    assert_eq!(take(&cluster, "-n 9"), [] as [Value; 0]);
    await_counts(&cluster, &[("dead", 4)]);
    assert!(cluster.wait_reason("queue_time_in_seconds")["detail"].to_string().contains("t:0:3"));
    cluster.finish();
}

#[test]
fn a_full_topic_names_the_job_that_holds_its_start() {
    let turn = Turn::take("queue-full-topic");
    let cluster = with_queue(&turn, 0, "--delay-max 1d");
    ok(
        &cluster,
        "topic alter t --config retention.bytes=1048576 --config retention.discard=new --yes",
    );
    cluster.produce_numbers("t --delay 3h", 0..1);
    assert!(take(&cluster, "").is_empty());
    let refusal = wait::until_ok("a refusal names the job", wait::LONG, || {
        let produce = cluster.dlog("produce t --compression none".split(' '));
        let said = produce.stdin("x".repeat(300_000)).run().stderr;
        if said.contains("job t:0:0 is due in") { Ok(said) } else { Err(said) }
    });
    assert!(!refusal.contains("--to") && !refusal.contains("retention.ms"), "{refusal}");
    let advice = "dlog queue retry q --delayed --job t:0:0";
    ok(&cluster, "topic trim t --finished --yes").expect_says(&["job t:0:0 is due at", advice]);
    let health = dlog(&cluster, "cluster health");
    assert!(health.text().contains(advice), "{health}");
    cluster.finish();
}
