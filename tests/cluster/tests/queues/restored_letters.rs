//! Dead jobs whose records and letters are restored or deleted apart.

use super::{await_dead_waiting, dlog, numbers, ok, reject_next, take, with_queue};
use dlog_cluster_tests::{Cluster, Turn};

/// The jobs 0 to 3 have died twice, and so have the letters 4 to 7.
fn with_dead_jobs(turn: &Turn) -> Cluster {
    let cluster = with_queue(turn, 4, "--dead-letter failed --lock 1h");
    reject_next(&cluster, "q", 4);
    ok(&cluster, "queue retry q --dead --timeout 60s");
    reject_next(&cluster, "q", 4);
    cluster
}

/// Returns an empty cluster, and the command that restores the backup.
fn back_up(turn: &Turn, source: &Cluster) -> (Cluster, String) {
    let folder = turn.dir().join("backup").display().to_string();
    ok(source, &format!("cluster backup {folder} --timeout 60s"));
    (
        Cluster::start_in(&turn.dir().join("target"), 1, &[]),
        format!("cluster restore {folder} --timeout 60s"),
    )
}

#[test]
fn two_jobs_with_one_offset_are_named_by_their_letters() {
    let turn = Turn::take("letters-ambiguous");
    let cluster = with_queue(&turn, 2, "--dead-letter failed --remember-dead false --lock 1h");
    reject_next(&cluster, "q", 2);
    ok(&cluster, "queue seek q --topic t --to 0 --yes");
    reject_next(&cluster, "q", 2);
    let refused = dlog(&cluster, "queue discard q --job t:0:0 --yes").expect_code(1);
    refused.expect_says(&["discarded 0", "failed:0:0, failed:0:2"]);
    ok(&cluster, "queue discard q --job failed:0:0 --job failed:0:3 --yes")
        .expect_says(&["discarded 2"]);
    ok(&cluster, "queue retry q --job t:0:0 --job t:0:1 --job failed:0:1 --timeout 60s")
        .expect_says(&["retried 2"]);
    let mut again = numbers(&take(&cluster, "-n 9"));
    again.sort_unstable();
    assert_eq!(again, [0, 1]);
    cluster.finish();
}

#[test]
fn the_jobs_of_a_deleted_topic_are_restored_and_wait_until_the_queue_reads_it_again() {
    let turn = Turn::take("letters-topicless");
    let source = with_dead_jobs(&turn);
    ok(&source, "topic delete t --yes");
    let (target, restore) = back_up(&turn, &source);
    ok(&source, "topic delete failed --yes");
    ok(&target, &restore).expect_says(&["queue q is restored for its dead letters"]);
    await_dead_waiting(&target, 4);
    ok(&target, "topic create t");
    let advice = "queue alter q --topic t --from latest";
    dlog(&target, "queue retry q --dead").expect_code(1).expect_says(&["retried 0", advice]);
    ok(&target, advice);
    ok(&target, "queue retry q --dead --timeout 60s");
    assert_eq!(numbers(&take(&target, "-n 9")), [0, 1, 2, 3]);
    assert!(
        source
            .wait_reason("queue_dropped_jobs")
            .to_string()
            .contains("4 dead jobs can't be retried")
    );
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn a_restore_in_parts_keeps_settled_letters_settled_and_warns_of_repeated_jobs() {
    let turn = Turn::take("letters-in-parts");
    let source = with_dead_jobs(&turn);
    let (target, restore) = back_up(&turn, &source);
    for (topics, count) in [(["failed", "t"], 4), (["t", "failed"], 8)] {
        let [_, second] = topics.map(|topic| ok(&target, &format!("{restore} --topic {topic}")));
        assert_eq!(
            second.stderr.contains("may have these dead jobs twice"),
            count == 8,
            "{second}"
        );
        await_dead_waiting(&target, count);
        ok(&target, &restore).expect_says(&["keeps its own dead jobs", "delete the queue"]);
        ok(&target, "queue delete q --yes");
    }
    ok(&target, &restore);
    let report = ok(&target, "queue retry q --dead -o json --timeout 60s").json();
    assert!(report["in_place"] == 4 && report["from_letters"] == 0, "{report}");
    [source, target].into_iter().for_each(Cluster::finish);
}
