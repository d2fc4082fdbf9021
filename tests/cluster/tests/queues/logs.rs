//! What a log may hold besides plain records: gaps, transactions, large and encrypted records.

use super::{await_counts, client, dlog, numbers, ok, receipts, take, with_queue};
use dlog_client::{Record, TimestampMs, TransactionOptions};
use dlog_cluster_tests::{Cluster, Turn};

#[test]
fn a_delayed_job_holds_up_none_of_five_thousand() {
    let turn = Turn::take("queue-delayed");
    let cluster = with_queue(&turn, 5_001, "");
    ok(&cluster, &format!("queue release q {} --delay 1h", receipts(&take(&cluster, ""))));
    for first in (1..5_001).step_by(1_000) {
        let jobs = take(&cluster, "-n 1000");
        assert_eq!(numbers(&jobs), Vec::from_iter(first..first + 1_000));
        ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
    }
    await_counts(&cluster, &[("delayed", 1)]);

    // Nobody has to ask for jobs before a loss is counted.
    cluster.produce_numbers("t", 5_001..5_011);
    ok(&cluster, "topic trim t --to 5005 --yes");
    await_counts(&cluster, &[("ready", 6), ("lost", 5)]);
    assert_eq!(numbers(&take(&cluster, "")), [5_005]);
    assert!(cluster.wait_reason("queue_lost_jobs")["detail"].to_string().contains("lost 5"));
    assert!(cluster.nodes[0].stderr().contains("first=5001 last=5004"));
    let scrape = dlog_cluster_tests::Scrape::of(&cluster.nodes[0]);
    assert_eq!(scrape.value(r#"dlog_queue_jobs{queue="q",state="lost"}"#), 5.0);
    cluster.finish();
}

#[test]
fn markers_and_aborted_records_are_no_jobs_and_an_open_transaction_holds_back_no_retry() {
    let turn = Turn::take("queue-transactions");
    let cluster = with_queue(&turn, 1, "--retry-delay 0s");
    ok(&cluster, "queue create all --topic t --isolation uncommitted");
    crate::wire::run(async {
        let mut producer = client(&cluster)
            .transactional_producer("x", TransactionOptions::default())
            .await
            .expect("an id");
        for (values, commits) in [(10..3_010, false), (1..3, true)] {
            let mut transaction = producer.begin();
            for value in values {
                transaction
                    .send("t", None, Record::new(TimestampMs::NONE, value.to_string()))
                    .await
                    .expect("sent");
            }
            transaction.flush().await.expect("appended");
            let jobs = take(&cluster, "-n 9");
            assert_eq!(numbers(&jobs), [0]);
            ok(&cluster, &format!("queue release q {}", receipts(&jobs)));
            if commits { transaction.commit().await.map(drop) } else { transaction.abort().await }
                .expect("it ends");
        }
    });
    let jobs = Vec::from_iter((0..3).flat_map(|_| take(&cluster, "--max-wait 60s")));
    assert_eq!(numbers(&jobs), [0, 1, 2]);
    ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
    await_counts(&cluster, &[]);
    assert_eq!(numbers(&ok(&cluster, "queue take all -n 3").json_lines()), [0, 10, 11]);
    cluster.finish();
}

#[test]
fn a_take_ends_at_a_mebibyte_and_what_is_left_was_not_delivered() {
    let turn = Turn::take("queue-large");
    let cluster = with_queue(&turn, 0, "");
    ok(&cluster, "topic alter t --config max.batch.bytes=8MiB");
    let sizes = [400_000, 400_000, 400_000, 2_000_000, 1];
    let lines = String::from_iter(sizes.map(|bytes| "x".repeat(bytes) + "\n"));
    cluster.dlog(["produce", "t", "--compression", "zstd"]).stdin(lines).ok();
    for wanted in [&sizes[..2], &sizes[2..3], &sizes[3..4], &sizes[4..]] {
        let jobs = take(&cluster, "-n 9");
        assert_eq!(
            Vec::from_iter(jobs.iter().map(|job| job["value"].as_str().map_or(0, str::len))),
            wanted
        );
        assert!(jobs.iter().all(|job| job["delivery"] == 1));
    }
    cluster.finish();
}

#[test]
fn encrypted_jobs_open_in_any_order_and_a_plain_one_is_released() {
    let turn = Turn::take("queue-encrypted");
    let cluster = with_queue(&turn, 1, "--retry-delay 1h");
    let key = turn.dir().join("worker.key").display().to_string();
    let public = ok(&cluster, &format!("key new {key}")).text().trim().to_owned();
    cluster.produce_numbers(&format!("t --encrypt-to {public}"), 1..4);
    let jobs = dlog(&cluster, &format!("queue take q -n 3 --any-producer --decrypt-with {key}"))
        .expect_code(1);
    let jobs = jobs.expect_says(&["a job was released"]).json_lines();
    assert_eq!(numbers(&jobs), [1, 2]);
    ok(&cluster, &format!("queue release q {} --delay 0s", receipts(&jobs[1..])));
    ok(&cluster, &format!("queue release q {} --delay 0s", receipts(&jobs[..1])));
    assert_eq!(
        numbers(&take(&cluster, &format!("-n 9 --any-producer --decrypt-with {key}"))),
        [1, 2, 3]
    );
    await_counts(&cluster, &[("locked", 3), ("delayed", 1)]);
    cluster.finish();
}

#[test]
fn one_take_passes_a_gap_of_a_million_offsets() {
    let turn = Turn::double("queue-gap");
    let cluster = Cluster::start(&turn, 1);
    crate::gaps::prepare(&cluster, "t", &[0, 1_000_001], 1_000_002);
    ok(&cluster, "queue create q --topic t --yes");
    for offset in [0, 1_000_001] {
        let jobs = take(&cluster, "");
        assert_eq!((numbers(&jobs), &jobs[0]["delivery"]), (vec![offset], &1.into()));
        ok(&cluster, &format!("queue accept q {}", receipts(&jobs)));
    }
    await_counts(&cluster, &[("lost", 1_000_000)]);
    cluster.finish();
}
