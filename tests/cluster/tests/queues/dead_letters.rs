//! A dead job is finished only once the dead-letter topic has it.

use super::{await_counts, client, describe, dlog, ok, receipts, take, with_queue};
use dlog_client::queue::Verdict;
use dlog_cluster_tests::{Cluster, Turn, wait};
use std::time::Duration;

fn await_trouble(cluster: &Cluster, says: &str) {
    wait::until_ok(&format!("the queue says {says}"), wait::LONG, || {
        let found = describe(cluster);
        let has = found["partitions"][0]["dead_letter_error"]
            .as_str()
            .is_some_and(|error| error.contains(says));
        if has { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn of_jobs_that_were_taken_together_only_the_one_that_kills_its_worker_dies() {
    let turn = Turn::take("queue-poison");
    let cluster =
        with_queue(&turn, 500, "--lock 1s --deliveries 2 --retry-delay 0s --dead-letter failed");
    crate::wire::run(async {
        let queue = client(&cluster).queue("q");
        assert_eq!(queue.take(500, Duration::ZERO).await.expect("jobs").len(), 500);
        // The worker has died, and its successors must not.
        queue
            .take(1, wait::LONG)
            .await
            .map(|jobs| assert!(jobs[0].is_last && jobs[0].offset.0 == 0))
            .expect("a job");
        ok(&cluster, "queue alter q --lock 1m");
        for _ in 1..500 {
            let [job] = &queue.take(500, wait::LONG).await.expect("a job")[..] else {
                panic!("it isn't alone")
            };
            queue.settle([(&job.receipt, Verdict::Accept)]).await.expect("it is settled");
        }
    });
    await_counts(&cluster, &[("dead", 1)]);
    assert_eq!(ok(&cluster, "consume failed").text(), "0\n");
    cluster.finish();
}

#[test]
fn a_topic_that_is_deleted_and_made_again_gets_all() {
    let turn = Turn::take("queue-letters");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 3, &[]);
    ok(&cluster, "topic create failed");
    ok(&cluster, "queue create q --topic t --dead-letter failed");
    ok(&cluster, "topic delete failed --yes");
    (0..3).for_each(|partition| {
        cluster
            .produce_numbers(&format!("t -p {partition}"), 300 * partition..300 * (partition + 1))
    });
    while let jobs @ [_, ..] = &take(&cluster, "-n 1000")[..] {
        ok(&cluster, &format!("queue reject q {}", receipts(jobs)));
    }
    await_counts(&cluster, &[("dying", 900)]);
    assert!(
        cluster.wait_reason("queue_dead_letters_wait")["detail"]
            .to_string()
            .contains("no topic failed")
    );
    // The limit is for producers, and a dead letter has more headers than its job.
    ok(&cluster, "topic create failed --partitions 2 --replicas 1 --config max.batch.bytes=1KiB");
    await_counts(&cluster, &[("dead", 900)]);
    for (partition, wanted) in
        [(0, Vec::from_iter((0..300).chain(600..900))), (1, Vec::from_iter(300..600))]
    {
        let mut found = super::numbers(
            &ok(&cluster, &format!("consume failed -p {partition} -f json")).json_lines(),
        );
        found.sort_unstable();
        assert_eq!(found, wanted);
    }
    cluster.finish();
}

#[test]
fn each_copy_needs_the_grants_of_who_chose_the_topic() {
    let turn = Turn::take("queue-grants");
    let secured = crate::security::Secured::closed(&turn, 1);
    let cluster = &secured.cluster;
    ok(cluster, "topic create t secret failed");
    secured.user("ann", "--read t --group q");
    let as_ann = |line: &str| secured.dlog(&format!("{line} --login ./ann.login")).run();
    for line in [
        "queue create other --topic t",
        "queue create q --topic secret",
        "queue create q --topic t --dead-letter failed",
    ] {
        as_ann(line).expect_code(1).expect_says(&["permission_denied"]);
    }
    ok(cluster, "user grant ann --write failed");
    as_ann("queue create q --topic t --dead-letter failed").expect_code(0);
    cluster.produce_numbers("t", 0..1);
    ok(cluster, "user revoke ann --write failed");
    as_ann(&format!("queue reject q {}", receipts(&as_ann("queue take q").json_lines())))
        .expect_code(0);
    await_trouble(cluster, "ann may not write to topic failed");
    ok(cluster, "user grant ann --write failed");
    await_counts(cluster, &[("dead", 1)]);

    // A topic that an admin adds doesn't drain into hers, and she learns that she misses jobs.
    ok(cluster, "queue alter q --topic secret");
    cluster.produce_numbers("secret", 1..2);
    let refused = as_ann("queue take q").expect_code(1).expect_says(&["permission_denied"]);
    assert!(
        !refused.stderr.contains("secret") && !as_ann("queue describe q").text().contains("secret")
    );
    let jobs = take(cluster, "");
    as_ann(&format!("queue accept q {}", receipts(&jobs))).expect_code(1);
    dlog(cluster, &format!("queue reject q {}", receipts(&jobs))).expect_code(0);
    await_trouble(cluster, "ann may not read topic secret");
    assert_eq!(ok(cluster, "consume failed").text(), "0\n");
    secured.finish();
}
