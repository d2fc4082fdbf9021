//! `dlog produce --transaction`, `dlog transaction` and `dlog bench transaction`: their reports and
//! exit codes.

use super::{Writer, committed, describe, wait_for_state};
use dlog_cluster_tests::{Cluster, Turn, verb};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Stdio};

/// A `dlog produce` to the topic `t` whose input stays open. It is killed when this is dropped.
struct Running {
    child: Child,
    out: BufReader<ChildStdout>,
}

impl Running {
    /// Returns when its first line is acknowledged.
    fn start(cluster: &Cluster, flags: &str, line: &str) -> Running {
        let mut command = verb::command(&cluster.servers());
        command.args(["produce", "t", "-v", "-o", "json"]).args(flags.split(' '));
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let mut child = child.expect("dlog starts");
        writeln!(child.stdin.as_ref().expect("piped"), "{line}").expect("it reads");
        let mut running =
            Running { out: BufReader::new(child.stdout.take().expect("piped")), child };
        let mut ack = String::new();
        running.out.read_line(&mut ack).expect("text");
        assert!(ack.ends_with(" 1\n"), "{ack:?} is no acknowledgement of line 1");
        running
    }

    /// Ends the input. Returns the exit code and the [`summary`] of the report.
    fn finish(mut self) -> (Option<i32>, Value) {
        drop(self.child.stdin.take());
        let mut report = String::new();
        self.out.read_to_string(&mut report).expect("text");
        (self.child.wait().expect("it ends").code(), summary(&report.parse().expect("a report")))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn summary(report: &Value) -> Value {
    json!([
        report["transaction"]["state"],
        report["records"],
        report["rejected"],
        report["unknown"]
    ])
}

#[test]
fn the_exit_code_of_produce_says_what_became_of_the_transaction() {
    let turn = Turn::take("transactions-produce");
    let mut cluster = Cluster::start_with(&turn, 1, &["--transaction-timeout-max", "10m"]);
    cluster.create_topic("t", 3, &[]);
    let produce = |flags: &str, input: &str| {
        cluster.dlog(["produce", "t"]).args(flags.split(' ')).stdin(input).run()
    };

    let report =
        produce("--transaction --key-separator : -o json", "1:a\n2:b\n3:c\n").expect_code(0).json();
    assert_eq!(summary(&report), json!(["committed", 3, 0, 0]));
    assert!(
        report["transaction"]["id"].as_str().is_some_and(|id| id.starts_with("dlog-")),
        "{report}"
    );
    produce("--transactional-id load", "")
        .expect_code(0)
        .expect_says(&["transaction load is committed"]);

    let report =
        produce("--transactional-id load --key-separator : -o json", "1:x\n2:y\nbad\n4:z\n")
            .expect_code(1)
            .json();
    assert_eq!(
        (summary(&report), &report["missing"]),
        (json!(["aborted", 0, 2, 0]), &json!([[1, 4]]))
    );
    assert_eq!((&report["transaction"]["id"], &report["partitions"]), (&json!("load"), &json!([])));
    assert_eq!(describe(&cluster, "load")["state"], "aborted");
    let too_large = format!("x\n{}\n", "x".repeat(2 << 20));
    produce("--transaction", &too_large).expect_code(1).expect_says(&["line 2", "is aborted"]);
    produce("--transaction --acks leader", "x\n").expect_code(2).expect_says(&["--acks leader"]);
    let refused = produce("--transaction-timeout 11m -o json", "x\n")
        .expect_code(1)
        .expect_says(&["timeout-max"]);
    assert_eq!(refused.json()["transaction"], json!({"id": null, "state": "aborted"}));

    let aborted = |code| (Some(code), json!(["aborted", 0, 1, 0]));
    // In a terminal, Ctrl-C also ends the input.
    let interrupted = Running::start(&cluster, "--transactional-id load", "interrupted");
    kill_process(Pid::from_child(&interrupted.child), Signal::INT).expect("it is ours");
    assert_eq!(interrupted.finish(), aborted(130));
    assert_eq!(describe(&cluster, "load")["state"], "aborted");

    let fenced = Running::start(&cluster, "--transactional-id load", "fenced");
    produce("--transactional-id load", "d\n").expect_code(0);
    assert_eq!(fenced.finish(), aborted(1));

    let slow =
        Running::start(&cluster, "--transactional-id slow --transaction-timeout 1s", "timed out");
    let unanswered = Running::start(&cluster, "--transactional-id load --timeout 2s", "e");
    wait_for_state(&cluster, "slow", "aborted");
    assert_eq!(slow.finish(), aborted(1));
    cluster.nodes[0].pause();
    assert_eq!(unanswered.finish(), (Some(3), json!(["unknown", 0, 0, 1])));
    cluster.nodes[0].resume();
    // The node may still read the commit.
    let abort =
        cluster.dlog(["transaction", "abort", "load", "--yes"]).run().expect_codes(&[0, 11]);
    assert_eq!(
        committed(&cluster, "t"),
        if abort.code == Some(0) { "a b c d" } else { "a b c d e" }
    );
    cluster.finish();
}

#[test]
fn an_operator_lists_describes_and_aborts_them() {
    let turn = Turn::take("transactions-operator");
    let cluster = Cluster::start(&turn, 1);
    let dlog = |line: &str| cluster.dlog(line.split(' '));
    let states = |line: &str| {
        let listed = dlog(line).ok().json();
        Value::from_iter(
            listed.as_array().expect("a list").iter().map(|it| json!([it["id"], it["state"]])),
        )
    };
    let assert_unknown = || {
        for line in ["transaction describe nobody", "transaction abort nobody --yes"] {
            dlog(line)
                .run()
                .expect_code(1)
                .expect_says(&["no transactional id nobody", "transaction list --all"]);
        }
    };
    assert_eq!(states("transaction list --all -o json"), json!([]));
    assert_unknown();

    cluster.create_topic("t", 2, &[]);
    let [mut done, _idle, mut stuck] =
        ["done", "idle\nforged", "stuck"].map(|id| Writer::new(&cluster, id));
    assert_unknown();
    done.commit("t", 0, &["a"]);
    let mut open = stuck.open("t", 1, &["x"]);
    open.send("t", 0, &["y"]);
    assert_eq!(states("transaction ls -o json"), json!([["stuck", "open"]]));
    let all = json!([["done", "committed"], ["idle\nforged", "empty"], ["stuck", "open"]]);
    assert_eq!(states("transaction list --all -o json"), all);
    assert_eq!(dlog("transaction list --all").ok().text().lines().count(), 4);
    assert_eq!(describe(&cluster, "done")["age_ms"], Value::Null);
    let described = describe(&cluster, "stuck");
    let (producer_id, age_ms) = (described["producer_id"].as_u64(), described["age_ms"].as_u64());
    let expected = json!({
        "id": "stuck",
        "producer_id": producer_id.expect("a number"),
        "epoch": 0,
        "state": "open",
        "age_ms": age_ms.expect("a number"),
        "timeout_ms": 600_000,
        "partitions": [{"topic": "t", "partition": 0}, {"topic": "t", "partition": 1}],
        "groups": [],
    });
    assert_eq!(described, expected);

    dlog("transaction abort stuck")
        .run()
        .expect_code(2)
        .expect_says(&["dlog transaction abort stuck --yes"]);
    assert!(dlog("transaction abort stuck --dry-run").ok().text().contains("t/0, t/1"));
    dlog("transaction abort done --yes").run().expect_code(11).expect_says(&["is committed"]);
    assert_eq!(states("transaction list -o json"), json!([["stuck", "open"]]));
    dlog("transaction abort stuck --yes").ok().expect_says(&["aborted transaction stuck"]);
    assert_eq!(states("transaction list -o json"), json!([]));
    dlog("transaction abort stuck --yes").ok().expect_says(&["nothing to abort"]);
    assert_eq!(committed(&cluster, "t"), "a");

    dlog("bench transaction --acks leader").run().expect_code(2);
    let figures =
        dlog("bench transaction --producers 2 --records 4 --warm-up 0 --duration 200ms -o json")
            .ok()
            .json();
    assert!(
        ["transactions_per_s", "p50_ms", "p99_ms"]
            .iter()
            .all(|key| figures[key].as_f64() > Some(0.0)),
        "{figures}"
    );
    assert_eq!(
        figures["transactions"].as_u64().map(|count| 4 * count),
        figures["records"].as_u64()
    );
    assert_eq!(figures["errors"], 0);
    cluster.finish();
}
