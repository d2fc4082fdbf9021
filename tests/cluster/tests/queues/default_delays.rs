//! No job runs before the time in its header, whatever its queue's settings.

use super::{await_counts, describe, numbers, ok, take, with_queue};
use dlog_cluster_tests::{Cluster, Turn};
use std::time::{SystemTime, UNIX_EPOCH};

const DAY_MS: u64 = 86_400_000;

fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs()
}

fn produce(cluster: &Cluster, number: u64, time: u64) {
    cluster.produce_numbers(&format!("t --header dlog.deliver.at={time}"), number..number + 1);
}

fn reasons(cluster: &Cluster, queue: &str) -> Vec<String> {
    let dead = ok(cluster, &format!("queue jobs {queue} --state dead -o json")).json_lines();
    dead.iter().map(|job| job["reason"].to_string()).collect()
}

#[test]
fn a_job_waits_or_dies_unless_its_queue_ignores_the_header() {
    let turn = Turn::take("queue-default-delays");
    let cluster = with_queue(&turn, 0, "--lock 1h");
    ok(&cluster, "queue create ordered --topic t --ordered");
    ok(&cluster, "queue create ignoring --topic t --delay-max 0s");
    let now = now_seconds();
    let times = [now * 1000 + DAY_MS, now * 1000 + 8 * DAY_MS, now + 3600, now - 3600, 0];
    (0..).zip(times).for_each(|(number, time)| produce(&cluster, number, time));

    assert_eq!(numbers(&take(&cluster, "-n 9 --max-wait 60s")), [3, 4]);
    await_counts(&cluster, &[("delayed", 1), ("dead", 2), ("locked", 2)]);
    assert!(reasons(&cluster, "q").iter().any(|reason| reason.contains("seconds")));
    let first = ok(&cluster, "queue take ordered --max-wait 60s").json_lines();
    assert_eq!(numbers(&first), [3]);
    assert!(reasons(&cluster, "ordered").iter().any(|reason| reason.contains("ordered")));
    let all = ok(&cluster, "queue take ignoring -n 9 --max-wait 60s").json_lines();
    assert_eq!(numbers(&all), [0, 1, 2, 3, 4]);
    cluster.finish();
}

#[test]
fn the_default_limit_is_stored_once_and_blocks_nothing() {
    let turn = Turn::take("queue-default-limit");
    let cluster = with_queue(&turn, 0, "");
    assert_eq!(describe(&cluster)["settings"]["delay_max_ms"], 7 * DAY_MS);
    ok(&cluster, "topic create brief --config retention.ms=2d");
    ok(&cluster, "queue create half --topic brief");
    ok(&cluster, "topic alter brief --config retention.ms=4d");
    assert_eq!(
        ok(&cluster, "queue describe half -o json").json()["settings"]["delay_max_ms"],
        DAY_MS
    );
    ok(&cluster, "queue alter q --topic brief");
    cluster.produce_numbers("brief --delay 5d", 0..1);
    assert!(take(&cluster, "").is_empty());
    await_counts(&cluster, &[("dead", 1)]);
    assert!(reasons(&cluster, "q")[0].contains("retention.ms"));
    ok(&cluster, "queue alter q --ordered");
    cluster.finish();
}

#[test]
fn jobs_that_compaction_has_removed_are_lost() {
    let turn = Turn::take("queue-compacted");
    let cluster = Cluster::start(&turn, 1);
    ok(&cluster, "topic create t --config cleanup.policy=compact");
    ok(&cluster, "queue create q --topic t --lock 1h --yes");
    cluster.produce("t --key-separator =", "k=0\nk=1\nk=2\n");
    ok(&cluster, "topic compact t --wait");
    assert_eq!(numbers(&take(&cluster, "-n 9 --max-wait 60s")), [2]);
    await_counts(&cluster, &[("lost", 2), ("locked", 1)]);
    cluster.finish();
}
