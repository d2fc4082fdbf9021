//! `dlog queue work`, and the library's `Worker` behind it.

use super::{await_counts, client, describe, dlog, ok, take, with_queue};
use dlog_client::queue::{Settled, WorkerOptions};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use rustix::process::Signal;
use std::time::Duration;

#[test]
fn the_exit_code_is_the_verdict_and_locks_are_renewed() {
    let turn = Turn::take("queue-work");
    let cluster =
        with_queue(&turn, 20, "--lock 4s --deliveries 3 --retry-delay 10ms --dead-letter failed");
    dlog(&cluster, "queue work q -- ./no-such-program")
        .expect_code(1)
        .expect_says(&["can't start", "given back"]);
    await_counts(&cluster, &[("ready", 20)]);
    let script = r#"read n; echo "$n $DLOG_JOB_TOPIC/$DLOG_JOB_PARTITION/$DLOG_JOB_OFFSET $DLOG_JOB_DELIVERY"
        case $n:$DLOG_JOB_DELIVERY in 0:*) sleep 9;; 3:*) exit 65;; 5:*) kill -9 $$;; 7:1) exit 1;; esac"#;
    let ran = cluster.dlog(["queue", "work", "q", "--jobs", "4", "--", "sh", "-c", script]).ok();
    let mut lines = Vec::from_iter(ran.text().lines().map(str::to_owned));
    let runs = (0..20).map(|number| (number, 1)).chain([(5, 2), (5, 3), (7, 2)]);
    let mut wanted =
        Vec::from_iter(runs.map(|(number, delivery)| format!("{number} t/0/{number} {delivery}")));
    lines.sort();
    wanted.sort();
    assert_eq!(lines, wanted);
    ran.expect_says(&["18 accepted, 4 released, 1 rejected, 1 dead after their last delivery"]);
    let letters = ok(&cluster, r"consume failed -f %v:%h\n");
    let headers = |offset: u32, deliveries: u32, message: &str| {
        let fields =
            format!("topic=t partition=0 offset={offset} group=q delivery.count={deliveries}");
        format!(
            "{offset}:{}__dlq.errors.message={message}",
            String::from_iter(fields.split(' ').map(|field| format!("__dlq.errors.{field},")))
        )
    };
    let mut lines = Vec::from_iter(letters.text().lines());
    lines.sort_unstable();
    assert_eq!(
        lines,
        [
            headers(3, 1, "its command exited with code 65"),
            headers(5, 3, "its command was ended by signal 9")
        ]
    );
    cluster.finish();
}

#[test]
fn an_interrupt_waits_for_running_commands() {
    let turn = Turn::take("queue-interrupt");
    let cluster = with_queue(&turn, 5, "");
    let gate = turn.dir().join("gate");
    let script = format!("until [ -e {} ]; do sleep 0.05; done", gate.display());
    let mut command = verb::command(&cluster.servers());
    let said = turn.dir().join("worker");
    let mut worker = Process::start(
        command.args(["queue", "work", "q", "--jobs", "2", "--follow", "--", "sh", "-c", &script]),
        &said,
    );
    await_counts(&cluster, &[("ready", 3), ("locked", 2)]);
    worker.signal(Signal::INT);
    wait::until("it waits", wait::LONG, || {
        std::fs::read_to_string(&said).ok()?.contains("waiting for 2").then_some(())
    });
    std::fs::write(gate, "").expect("a file");
    assert_eq!(wait::until("it ends", wait::LONG, || worker.ended()).code(), Some(130));
    await_counts(&cluster, &[("ready", 3)]);
    cluster.finish();
}

#[test]
fn a_dropped_job_is_released_and_one_that_was_never_returned_is_given_back() {
    let turn = Turn::take("queue-worker");
    let cluster = with_queue(&turn, 4, "--retry-delay 1h");
    crate::wire::run(async {
        let mut worker = client(&cluster)
            .queue("q")
            .worker(WorkerOptions::default().with_jobs(4))
            .expect("valid");
        let mut next = async || worker.next().await.expect("it is endless").expect("a job");
        assert_eq!(next().await.accept().await, Ok(Settled::Ok));
        drop(next().await);
        assert_eq!(next().await.release_after(Duration::ZERO).await, Ok(Settled::Ok));
        worker.close().await;
    });
    assert_eq!(describe(&cluster)["delayed"], 1);
    let jobs = take(&cluster, "-n 9");
    let deliveries =
        Vec::from_iter(jobs.iter().map(|job| (job["offset"].as_u64(), job["delivery"].as_u64())));
    assert_eq!(deliveries, [(Some(2), Some(2)), (Some(3), Some(1))]);
    cluster.finish();
}

#[test]
fn a_command_ends_once_no_renewal_was_confirmed_for_a_whole_lock() {
    let turn = Turn::take("queue-work-unreachable");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    ok(&cluster, "queue create q --topic t --lock 3s --timeout 60s");
    cluster.produce_numbers("t --timeout 60s", 0..1);
    let [began, ended] = ["began", "ended"].map(|name| turn.dir().join(name));
    let script = r#"trap 'touch "$2"; exit' TERM; touch "$1"; sleep 600 & wait"#;
    let mut command = verb::command(&cluster.servers());
    command.args(["queue", "work", "q", "--", "sh", "-c", script, "sh"]).args([&began, &ended]);
    let worker = Process::start(&mut command, &turn.dir().join("worker.stderr"));
    wait::until("the command runs", wait::LONG, || began.exists().then_some(()));
    cluster.nodes[0].pause();
    wait::until("the command is ended", wait::LONG, || ended.exists().then_some(()));
    drop(worker);
    cluster.nodes[0].resume();
    cluster.finish();
}
