//! A failed job says why, by each door, and one that waits can be given up.

use super::{await_counts, dlog, numbers, ok, receipts, take, with_queue};
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::{Value, json};

fn offsets(jobs: &[Value]) -> Vec<u64> {
    jobs.iter().map(|job| job["offset"].as_u64().expect("an offset")).collect()
}

fn dead(cluster: &Cluster, flags: &str) -> Vec<Value> {
    ok(cluster, format!("queue jobs q --state dead -o json {flags}").trim()).json_lines()
}

#[test]
fn of_releases_reach_the_list_and_choose_what_is_retried() {
    let turn = Turn::take("queue-reasons");
    let cluster = with_queue(&turn, 3, "--deliveries 2 --retry-delay 0s --lock 1h");
    let mut http = Http::to(&cluster.nodes[0]);
    ok(&cluster, &format!("queue release q {} --reason first", receipts(&take(&cluster, "-n 3"))));
    ok(
        &cluster,
        &format!("queue release q {} --reason down --delay 1h", receipts(&take(&cluster, ""))),
    );
    for reason in ["timeout", "down"] {
        let body = json!({"receipts": [receipts(&take(&cluster, ""))]});
        assert_eq!(
            http.ask(
                &format!("POST /v1/queues/q/release?reason={reason}&delay=1s"),
                JSON,
                &body.to_string()
            )
            .json(200)["results"][0]["result"],
            "ok"
        );
    }
    let listed = http.ask("GET /v1/queues/q/jobs?order=newest", "", "").json(200);
    assert_eq!(offsets(listed["jobs"].as_array().expect("jobs")), [2, 1, 0]);
    assert_eq!(
        listed["reasons"],
        json!([{"reason": "down", "jobs": 2}, {"reason": "timeout", "jobs": 1}])
    );
    assert_eq!(listed["without_reason"], 0);
    assert_eq!(
        http.ask("GET /v1/queues/q/jobs?order=newest&reason=down&skip=1", "", "").json(200)["jobs"]
            [0]["offset"],
        0
    );
    assert_eq!(offsets(&dead(&cluster, "--reason timeout")), [1]);

    ok(&cluster, "queue retry q --reason down").expect_says(&["retried 2 dead jobs"]);
    assert_eq!(numbers(&take(&cluster, "-n 9")), [0, 2]);
    assert_eq!(
        http.ask("POST /v1/queues/q/discard?all&reason=down", "", "").json(200)["discarded"],
        0
    );
    assert_eq!(offsets(&dead(&cluster, "")), [1]);
    cluster.finish();
}

#[test]
fn of_a_command_is_its_last_line_only_on_request() {
    let turn = Turn::take("queue-stderr");
    let cluster = with_queue(&turn, 2, "--deliveries 2 --retry-delay 0s");
    let script =
        r#"read job; [ "$job" = 1 ] || printf 'trying\nmailbox unavailable\n\n' >&2; exit 1"#;
    let silent = "its command exited with code 1";
    for (flags, reason) in [("-j1", silent), ("--reason-from-stderr", "mailbox unavailable")] {
        ok(&cluster, "queue retry q --dead");
        cluster
            .dlog(["queue", "work", "q", flags, "--", "sh", "-c", script])
            .ok()
            .expect_says(&["trying"]);
        assert_eq!(
            Vec::from_iter(dead(&cluster, "").iter().map(|job| &job["reason"])),
            [reason, silent]
        );
    }
    cluster.finish();
}

#[test]
fn a_delayed_job_is_discarded_only_as_such() {
    let turn = Turn::take("queue-discard-delayed");
    let mut cluster = with_queue(&turn, 5, "--lock 1h");
    let jobs = take(&cluster, "-n 4");
    ok(&cluster, &format!("queue release q {} --delay 1h", receipts(&jobs[..3])));
    dlog(&cluster, "queue discard q --job t:0:1 --yes")
        .expect_code(1)
        .expect_says(&["not dead", "--delayed"]);
    let some =
        dlog(&cluster, "queue discard q --delayed --job t:0:1 --job t:0:3 --job t:0:4 --yes");
    some.expect_code(1)
        .expect_says(&["discarded 1 delayed jobs", "2 of these jobs are not delayed"]);
    ok(&cluster, "queue discard q --delayed --dry-run")
        .expect_says(&["would discard 2 delayed jobs"]);
    await_counts(&cluster, &[("ready", 1), ("locked", 1), ("delayed", 2)]);
    let discarded =
        Http::to(&cluster.nodes[0]).ask("POST /v1/queues/q/discard?state=delayed&all", "", "");
    assert_eq!(discarded.json(200)["discarded"], 2);
    cluster.nodes[0].kill();
    cluster.restart(0);
    await_counts(&cluster, &[("ready", 1), ("locked", 1)]);
    cluster.finish();
}
