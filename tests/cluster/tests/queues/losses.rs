//! No command takes jobs away in silence.

use super::{await_counts, describe, dlog, ok, receipts, take, with_queue};
use dlog_cluster_tests::{Turn, verb, wait};
use std::process::Stdio;

#[test]
fn a_worker_whose_output_is_closed_stops_and_uses_up_no_job() {
    let turn = Turn::take("queue-closed-output");
    let cluster = with_queue(&turn, 20, "--deliveries 2 --retry-delay 0s");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let mut command = verb::command(&cluster.servers());
    // The first command waits until the reader is gone, and then dies of its own output.
    let script = format!(
        "touch {0}/begun; until [ -e {0}/closed ]; do sleep 0.05; done; cat",
        turn.dir().display()
    );
    command
        .args(["queue", "work", "q", "--", "sh", "-c", &script])
        .stdout(writer)
        .stderr(Stdio::null());
    let mut worker = command.spawn().expect("a worker");
    wait::until("a command has begun", wait::LONG, || {
        turn.dir().join("begun").exists().then_some(())
    });
    drop(reader);
    std::fs::write(turn.dir().join("closed"), "").expect("a file");
    assert_eq!(worker.wait().expect("it ends").code(), Some(1));
    await_counts(&cluster, &[("ready", 20)]);
    assert_eq!(take(&cluster, "-n 1")[0]["delivery"], 1);
    cluster.finish();
}

#[test]
fn each_command_that_takes_jobs_away_says_so() {
    let turn = Turn::take("queue-losses");
    let cluster = with_queue(&turn, 5, "--dead-letter failed");
    ok(&cluster, "topic create other");
    for line in ["queue seek q --topic other --to earliest", "queue delete q --topic other --yes"] {
        dlog(&cluster, line).expect_code(1).expect_says(&["has no topic other"]);
    }
    ok(&cluster, "topic alter failed --config cleanup.policy=compact --yes")
        .expect_says(&["takes no dead letters"]);
    ok(&cluster, &format!("queue reject q {}", receipts(&take(&cluster, "-n 1"))));
    assert_eq!(describe(&cluster)["dying"], 1);
    for (line, says) in [
        ("topic alter t --config cleanup.policy=compact --yes", "removes a job of queue q"),
        ("queue create second --topic t --yes", "removes a job of queue second"),
        ("topic trim t --to 2 --dry-run", "queue q loses up to 2 unfinished jobs"),
        ("topic delete t --dry-run", "queue q loses 5 unfinished jobs"),
        ("topic delete failed --yes", "queue q can't finish its dead jobs"),
        (
            "queue seek q --topic t --to 3 --yes",
            "5 unfinished jobs, 1 of them dead and not yet copied",
        ),
        ("queue delete q --yes", "2 unfinished jobs"),
    ] {
        ok(&cluster, line).expect_says(&[says]);
    }
    cluster.finish();
}

#[test]
fn a_trim_of_finished_records_keeps_what_any_reader_needs() {
    let turn = Turn::take("queue-trim-finished");
    let cluster = with_queue(&turn, 9, "--lock 1h");
    let trim = |topic: &str, says: &[&str]| {
        ok(&cluster, &format!("topic trim {topic} --finished --yes")).expect_says(says)
    };
    dlog(&cluster, "topic trim failed --finished --yes")
        .expect_code(1)
        .expect_says(&["no queue and no group"]);
    dlog(&cluster, "topic trim t --finished --to 1 --yes").expect_code(2);
    let jobs = take(&cluster, "-n 9");
    trim("t", &["records stay for queue q", "nothing was changed"]);
    for (verb, at) in [("accept", 0..4), ("reject", 4..5), ("accept", 5..7)] {
        ok(&cluster, &format!("queue {verb} q {}", receipts(&jobs[at])));
    }
    ok(&cluster, "consume t --group g -n 2");
    trim("t", &["records stay for group g", ": 2 records"]);
    ok(&cluster, "consume t --group g");
    trim("t", &["records stay for queue q", ": 2 records"]);
    ok(&cluster, "queue discard q --dead --yes");
    trim("t", &[": 3 records"]);

    ok(&cluster, "queue alter q --dead-letter failed");
    ok(&cluster, &format!("queue reject q {}", receipts(&jobs[7..])));
    await_counts(&cluster, &[("dead", 3)]);
    trim("t", &["records stay for queue q", "nothing was changed"]);
    ok(&cluster, "consume failed --group g");
    trim("failed", &["records stay for the dead jobs of queue q", "nothing was changed"]);
    ok(&cluster, "queue retry q --dead --timeout 60s");
    trim("failed", &[": 2 records"]);
    await_counts(&cluster, &[("ready", 2), ("dead", 3)]);
    cluster.finish();
}
