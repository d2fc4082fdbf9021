//! A job that its producer has delayed is never early, and waiting costs it no delivery.

use super::{await_counts, client, coordinator, describe, dlog, numbers, ok, take, with_queue};
use crate::clocks;
use dlog_client::ErrorCode;
use dlog_client::v1::JobRange;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, skip, wait};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis()
}

/// Takes so many jobs, none of which may be early or a redelivery. Returns their sorted numbers.
fn take_due(cluster: &Cluster, count: usize) -> Vec<u64> {
    let mut all = Vec::new();
    wait::until("the jobs are due", wait::LONG, || {
        let jobs = take(cluster, "--max-wait 2s --timeout 60s");
        for job in &jobs {
            let due_ms =
                job["headers"][0]["value"].as_str().map_or(0, |text| text.parse().expect("a time"));
            assert!(due_ms <= now_ms() && job["delivery"] == 1, "{job}");
        }
        all.extend(numbers(&jobs));
        (all.len() >= count).then_some(())
    });
    all.sort_unstable();
    all
}

#[test]
fn of_each_door_hold_up_no_other_job_and_wrong_ones_die_with_their_reasons() {
    let turn = Turn::take("queue-delays");
    let cluster = with_queue(&turn, 0, "--delay-max 1h --lock 1h --deliveries 2");
    cluster.produce_numbers("t --delay 1h --compression zstd", 1_000..4_000);
    cluster.produce_numbers("t --delay 2s", 0..1);
    cluster.produce_numbers(&format!("t --deliver-at {}", now_ms() + 1_500), 1..2);
    let mut http = Http::to(&cluster.nodes[0]);
    http.ask("POST /v1/topics/t/records?delay=2s", JSON, r#"{"value":"2"}"#).json(200);
    http.ask("POST /v1/topics/t/records?lines&delay=1s", "", "3\n").json(200);
    http.ask("POST /v1/topics/t/records?lines&delay=1h", "", "4000\n").json(200);
    for (delay_ms, status) in [(3_000_000, 200), (700_000_000, 400)] {
        let job = format!(r#"{{"value":"4001","deliver_at":{}}}"#, now_ms() + delay_ms);
        http.ask("POST /v1/topics/t/records", JSON, &job).json(status);
    }
    http.ask("POST /v1/topics/t/records?delay=8d", "", "x").json(400);
    cluster.produce_numbers("t -H dlog.deliver.at=soon", 5_000..5_001);
    cluster
        .dlog(["produce", "t", "--delay", "2h"])
        .stdin("5001\n")
        .ok()
        .expect_says(&["queue q allows less"]);
    cluster.produce_numbers("t", 4..6);
    assert_eq!(take_due(&cluster, 6), [0, 1, 2, 3, 4, 5]);
    await_counts(&cluster, &[("delayed", 3_002), ("locked", 6), ("dead", 2)]);
    let listed = ok(&cluster, "queue jobs q --state dead").text().to_string();
    assert!(
        listed.contains("is not a decimal number") && listed.contains("a longer delay than"),
        "{listed}"
    );

    ok(&cluster, "queue create eager --topic t --delay-max 0s");
    cluster
        .dlog(["produce", "t", "--delay", "1m"])
        .stdin("6\n")
        .ok()
        .expect_says(&["queue eager ignores the delay"]);
    assert_eq!(numbers(&ok(&cluster, "queue take eager").json_lines()), [1_000]);
    cluster.finish();
}

#[test]
fn outlast_a_failover_a_seek_a_restore_and_a_mirror() {
    let turn = Turn::take("queue-delay-copies");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    ok(&cluster, "queue create q --topic t --delay-max 1d --timeout 60s");
    cluster.produce_numbers("t --delay 1h --timeout 60s", 0..3);
    let assert_waits = |cluster: &Cluster| {
        wait::until("the jobs are examined", wait::LONG, || {
            assert_eq!(take(cluster, "-n 9 --timeout 60s"), [] as [Value; 0]);
            (describe(cluster)["delayed"] == 3).then_some(())
        });
    };
    assert_waits(&cluster);
    let killed = coordinator(&cluster);
    cluster.nodes[killed].kill();
    assert_waits(&cluster);
    cluster.restart(killed);
    wait::until("it seeks", wait::LONG, || {
        (dlog(&cluster, "queue seek q --topic t --to 0").code == Some(0)).then_some(())
    });
    assert_waits(&cluster);

    let folder = turn.dir().join("backup").display().to_string();
    ok(&cluster, &format!("cluster backup {folder} --timeout 60s"));
    let source = format!("--source {}", cluster.servers());
    let copies = [
        vec![format!("cluster restore {folder}")],
        vec![format!("mirror run --once {source}"), format!("mirror promote {source}")],
    ];
    for (number, lines) in copies.iter().enumerate() {
        let target = Cluster::start_in(&turn.dir().join(format!("target-{number}")), 1, &[]);
        for line in lines {
            // A promotion is refused while a coordinator of the source has no leader, and changes
            // nothing then.
            wait::until_ok(line, wait::LONG, || {
                let ran = dlog(&target, line);
                if ran.code == Some(0) { Ok(()) } else { Err(ran.stderr) }
            });
        }
        assert_waits(&target);
        target.finish();
    }
    cluster.finish();
}

#[test]
fn are_not_shortened_by_a_leader_whose_clock_is_ahead() {
    let Some(library) = clocks::library() else {
        return skip("clocks", "libfaketime is missing (package faketime)");
    };
    let turn = Turn::take("queue-delay-clock");
    let files = [1, 2, 3].map(|number| turn.dir().join(format!("clock-{number}")));
    let options = files.iter().zip(1..).map(|(file, number)| {
        clocks::set_clock(file, "+0");
        let mut options = NodeOptions::new(turn.dir(), &format!("n{number}"));
        options.env = clocks::variables(&library, file);
        options
    });
    let cluster = Cluster::form(options.collect());
    cluster.create_topic("t", 1, &["--replicas", "1"]);
    ok(&cluster, "queue create q --topic t --delay-max 1d --lock 1h --timeout 60s");
    clocks::set_clock(&files[cluster.index_of(&cluster.leader_of("t", 0))], "+7200");
    cluster.produce_numbers("t --delay 1h --timeout 60s", 0..1);
    cluster.produce_numbers("t --timeout 60s", 1..2);
    assert_eq!(take_due(&cluster, 1), [1]);
    assert_eq!(take(&cluster, "--max-wait 3s --timeout 60s"), [] as [Value; 0]);
    cluster.finish();
}

#[test]
fn that_retention_would_cut_short_are_refused_or_warned_of() {
    let turn = Turn::take("queue-delay-retention");
    let cluster = with_queue(&turn, 0, "--delay-max 1h");
    ok(&cluster, "topic create short --config retention.ms=7199999");
    for line in ["queue alter q --topic short", "queue create other --topic short --delay-max 1h"] {
        dlog(&cluster, line).expect_says(&["could delete jobs while they wait", "7200000"]);
    }
    dlog(&cluster, "queue alter q --ordered").expect_says(&["an ordered queue can't delay jobs"]);
    ok(&cluster, "topic alter short --config retention.ms=7200000 --yes");
    ok(&cluster, "queue alter q --topic short");
    dlog(&cluster, "queue alter q --delay-max 61m")
        .expect_says(&["could delete jobs while they wait"]);
    for setting in ["retention.bytes=1073741824", "retention.ms=3600000"] {
        let altered = ok(&cluster, &format!("topic alter t --config {setting} --dry-run"));
        altered.expect_says(&[setting, "may delete the delayed jobs of queue q"]);
    }
    ok(&cluster, "topic alter t --config retention.ms=3600000 --yes");
    assert!(
        cluster.wait_reason("queue_retention_short")["detail"]
            .to_string()
            .contains("topic t has retention.ms")
    );
    cluster.finish();
}

#[test]
fn are_listed_and_discarded_before_any_worker_has_asked() {
    let turn = Turn::take("queue-delay-unexamined");
    let cluster = with_queue(&turn, 0, "--delay-max 1h --lock 1h");
    for (number, flags) in
        (0..).zip(["--delay 1h", "", "--delay 1h", "", "--delay 1h", "--delay 1h", ""])
    {
        cluster.produce_numbers(format!("t {flags}").trim(), number..number + 1);
    }
    let delayed = || {
        let jobs = ok(&cluster, "queue jobs q --state delayed -o json").json_lines();
        Vec::from_iter(jobs.iter().map(|job| job["offset"].as_u64().expect("an offset")))
    };
    assert_eq!(delayed(), [0, 2, 4, 5]);
    let some =
        dlog(&cluster, "queue discard q --delayed --job t:0:4 --job t:0:3 --job t:0:99 --yes");
    some.expect_code(1).expect_says(&["discarded 1 delayed", "2 of these jobs are not delayed"]);
    assert_eq!(delayed(), [0, 2, 5], "the jobs before a discarded one are found too");
    let first = take_due(&cluster, 1);
    let mut http = Http::to(&cluster.nodes[0]);
    let page = http.ask("GET /v1/queues/q/jobs?state=delayed", "", "").json(200);
    let listed = [0, 1, 2].map(|index| page["jobs"][index]["offset"].as_u64());
    assert_eq!(BTreeSet::from(listed), [0, 2, 5].map(Some).into());
    assert_eq!(
        http.ask("POST /v1/queues/q/discard?state=delayed&all", "", "").json(200)["discarded"],
        3
    );
    assert_eq!(BTreeSet::from_iter([first, take_due(&cluster, 2)].concat()), [1, 3, 6].into());
    await_counts(&cluster, &[("locked", 3)]);

    let beyond = JobRange {
        topic_id: cluster.describe("t")["id"].as_u64().expect("an id"),
        end: 99,
        ..JobRange::default()
    };
    let discard = async { client(&cluster).admin().discard_jobs("q", &[beyond], true).await };
    let refused = tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(discard)
        .expect_err("it ends at 7");
    assert_eq!(refused.code(), ErrorCode::InvalidArgument);
    cluster.produce_numbers("t --delay 1h", 7..8);
    ok(&cluster, "queue alter q --delay-max 0s --ordered --yes")
        .expect_says(&["may come before their time"]);
    ok(&cluster, "topic alter t --partitions 2 --dry-run")
        .expect_says(&["in queue q their new jobs can overtake"]);
    cluster.finish();
}

#[test]
fn of_a_file_are_checked_before_anything_is_applied() {
    let turn = Turn::take("queue-delay-apply");
    let cluster = Cluster::start(&turn, 1);
    let apply = |retention: &str, settings: &str| {
        let text = format!(
            "[topics.t]\nconfig.retention.ms = '{retention}'\n[queues.q]\ntopics = ['t']\n\
             {settings}"
        );
        let file = turn.dir().join("dlog.toml");
        std::fs::write(&file, text).expect("a small file");
        dlog(&cluster, &format!("apply {} --yes", file.display()))
    };
    apply("1h", "delay_max = '1h'").expect_says(&["line 3", "raise that to 7200000"]);
    assert!(cluster.try_describe("t").is_err());
    apply("2h", "delay_max = '1h'").expect_code(0);
    apply("3h", "ordered = true").expect_says(&["an ordered queue can't delay jobs"]);
    assert_eq!(cluster.describe("t")["config"]["retention.ms"], "7200000");
    assert!(!apply("20m", "delay_max = '10m'").expect_code(0).stderr.contains("delayed jobs"));
    cluster.finish();
}
