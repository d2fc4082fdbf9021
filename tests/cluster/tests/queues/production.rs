//! `dlog queue work` through deployments, outages, and commands that hang.

use super::{await_counts, dlog, ok, take, with_queue};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use rustix::process::Signal;
use std::time::Duration;

/// Waits for the file `gate`, but not for longer than the test's folder exists.
const AWAIT_GATE: &str = "until [ -e gate ] || [ ! -e worker ]; do sleep 0.05; done";

/// A worker whose commands run in the test's folder.
fn work(turn: &Turn, cluster: &Cluster, flags: &str, script: &str) -> Process {
    let mut command = verb::command(&cluster.servers());
    command.args(["queue", "work", "q"]).args(flags.split(' ')).args(["--", "sh", "-c", script]);
    Process::start(command.current_dir(turn.dir()), &turn.dir().join("worker"))
}

#[track_caller]
fn await_file(turn: &Turn, name: &str, text: &str) {
    wait::until_ok(&format!("{name} has {text:?}"), wait::LONG, || {
        let found =
            std::fs::read_to_string(turn.dir().join(name)).map_err(|error| error.to_string())?;
        if found.contains(text) { Ok(()) } else { Err(found) }
    });
}

fn open_gate(turn: &Turn) {
    std::fs::write(turn.dir().join("gate"), "").expect("a file");
}

#[test]
fn sigterm_has_no_deadline_and_a_second_one_costs_no_delivery() {
    let turn = Turn::take("queue-deploy");
    let cluster = with_queue(&turn, 2, "--lock 1h");
    let script =
        format!("echo begun >>log; read n; if [ $n = 0 ]; then sleep 28; else {AWAIT_GATE}; fi");
    let mut worker = work(&turn, &cluster, "--jobs 2 --follow", &script);
    await_file(&turn, "log", "begun\nbegun");
    worker.signal(Signal::TERM);
    await_counts(&cluster, &[("locked", 1)]);
    worker.signal(Signal::TERM);
    assert_eq!(worker.wait("it ends", wait::LONG).code(), Some(130));
    let left = take(&cluster, "-n 9");
    assert!(left.len() == 1 && left[0]["offset"] == 1 && left[0]["delivery"] == 1, "{left:?}");
    cluster.finish();
}

#[test]
fn a_command_has_its_whole_job_also_after_its_worker_has_died() {
    let turn = Turn::take("queue-whole");
    let cluster = with_queue(&turn, 0, "");
    let job = serde_json::json!({
        "key": "k 1",
        "headers": [{"key": "trace-id", "value": "7"}],
        "value": "x".repeat(500_000),
    });
    cluster.dlog(["produce", "t", "--format", "json"]).stdin(job.to_string()).ok();
    let script =
        format!("echo $DLOG_JOB_KEY/$DLOG_JOB_HEADER_TRACE_ID >log; {AWAIT_GATE}; wc -c >>log");
    let mut worker = work(&turn, &cluster, "--follow", &script);
    await_file(&turn, "log", "k 1/7");
    worker.kill();
    open_gate(&turn);
    await_file(&turn, "log", "500000");
    cluster.finish();
}

#[test]
fn a_slow_last_delivery_holds_up_no_job_and_no_orphan_stays() {
    let turn = Turn::take("queue-last");
    let cluster = with_queue(&turn, 1, "--deliveries 2 --retry-delay 0s");
    let orphan = "(sleep 0.1 & echo $! >orphan); echo quick >>log";
    let script = format!(
        "read n; case $n:$DLOG_JOB_DELIVERY in 0:1) exit 1;; 0:2) echo last >>log; {AWAIT_GATE};; \
         *) {orphan};; esac"
    );
    let mut worker = work(&turn, &cluster, "--jobs 2", &script);
    await_file(&turn, "log", "last");
    cluster.produce_numbers("t", 1..2);
    await_file(&turn, "log", "quick");
    let orphan = std::fs::read_to_string(turn.dir().join("orphan")).expect("its id");
    let entry = std::path::Path::new("/proc").join(orphan.trim());
    wait::until("the orphan is reaped", wait::LONG, || (!entry.exists()).then_some(()));
    open_gate(&turn);
    assert!(worker.wait("it ends", wait::LONG).success());
    cluster.finish();
}

#[test]
fn a_command_is_ended_at_its_timeout_and_with_its_lock() {
    let turn = Turn::take("queue-timeout");
    let cluster = with_queue(&turn, 1, "--lock 1h --deliveries 2 --retry-delay 0s");
    dlog(&cluster, "queue work q --job-timeout 0s -- true").expect_code(2);
    let script = format!("trap 'echo ended >>log; exit 0' TERM; echo begun >>log; {AWAIT_GATE}");
    let mut worker = work(&turn, &cluster, "--job-timeout 300ms", &script);
    assert!(worker.wait("it ends", wait::LONG).success());
    await_file(&turn, "worker", "is dead: its command ran longer than --job-timeout in delivery 2");
    await_file(&turn, "worker", "dlog queue retry q --dead");

    std::fs::write(turn.dir().join("log"), "").expect("a file");
    ok(&cluster, "queue alter q --lock 2s --retry-delay 1h");
    ok(&cluster, "queue retry q --dead");
    let worker = work(&turn, &cluster, "--follow", &script);
    await_file(&turn, "log", "begun");
    worker.signal(Signal::STOP);
    await_counts(&cluster, &[("delayed", 1)]);
    worker.signal(Signal::CONT);
    await_file(&turn, "log", "ended");
    cluster.finish();
}

#[test]
fn a_timeout_also_ends_processes_that_have_left_the_group() {
    let turn = Turn::take("queue-descendants");
    let cluster = with_queue(&turn, 1, "--lock 1h --deliveries 2 --retry-delay 0s");
    let waiter = format!("sh -c 'echo $$ >>ids; {AWAIT_GATE}'");
    let mut worker = work(
        &turn,
        &cluster,
        "--job-timeout 2s",
        &format!("(setsid {waiter} &); timeout 600 {waiter}; true"),
    );
    assert!(worker.wait("it ends", wait::LONG).success());
    for id in std::fs::read_to_string(turn.dir().join("ids")).expect("they have begun").lines() {
        let state = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        assert!(state.is_empty() || state.contains(") Z "), "{state}");
    }
    cluster.finish();
}

#[test]
fn an_accept_outlasts_an_outage_and_an_encrypted_job_needs_a_key() {
    let turn = Turn::take("queue-outage");
    let mut cluster = with_queue(&turn, 1, "--lock 1h");
    let script = format!("echo begun >>log; {AWAIT_GATE}; echo done >>log");
    let mut worker = work(&turn, &cluster, "--follow --timeout 5s", &script);
    await_file(&turn, "log", "begun");
    cluster.nodes[0].kill();
    open_gate(&turn);
    await_file(&turn, "log", "done");
    // The outage is longer than the worker's timeout.
    std::thread::sleep(Duration::from_secs(6));
    cluster.restart(0);
    await_counts(&cluster, &[]);

    let public = ok(&cluster, &format!("key new {}", turn.dir().join("key").display()))
        .text()
        .trim()
        .to_owned();
    cluster.produce_numbers(&format!("t --encrypt-to {public}"), 1..2);
    assert_eq!(worker.wait("it ends", wait::LONG).code(), Some(1));
    await_file(&turn, "worker", "job 1 of t/0 is encrypted");
    await_file(&turn, "worker", "1 accepted");
    cluster.finish();
}
