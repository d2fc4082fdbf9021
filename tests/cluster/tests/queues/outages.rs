//! Dead jobs whose partitions have no leader, or have lost records in a forced recovery.

use super::{await_dead_waiting, describe, dlog, numbers, ok, reject_next, take};
use crate::recovery::{kill_all, recover};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn, wait};

/// Creates topics with one replica, each on the given node.
fn place(cluster: &Cluster, topics: &[(&str, &str)]) {
    for (topic, node) in topics {
        cluster.create_topic(topic, 1, &["--replicas", "1"]);
        ok(cluster, &format!("partition move {topic}/0 --replicas {node} --wait --timeout 60s"));
    }
}

#[test]
fn a_partition_without_a_leader_stops_no_other_retry_and_no_list() {
    let turn = Turn::take("queue-outage");
    let mut cluster = Cluster::start(&turn, 3);
    place(&cluster, &[("t", "n1"), ("away", "n3"), ("failed", "n3")]);
    ok(&cluster, "queue create q --topic t --topic away --lock 1h --timeout 60s");
    cluster.produce_numbers("t --timeout 60s", 0..1);
    cluster.produce_numbers("away --timeout 60s", 1..2);
    reject_next(&cluster, "q", 2);
    ok(&cluster, "queue alter q --dead-letter failed --timeout 60s");
    cluster.nodes[2].kill();
    ok(&cluster, "queue list --timeout 60s");

    let get =
        |path: &str| Http::to(&cluster.nodes[0]).ask(&format!("GET /v1/{path}"), "", "").json(200);
    assert_eq!(get("queues")[0]["dead_incomplete"], true);
    let page = get("queues/q/jobs");
    let [here, away] = [0, 1].map(|at| &page["jobs"][at]);
    assert!(
        page["incomplete"] == true && here["record"]["value"] == "0" && away["topic"] == "away",
        "{page}"
    );
    let retried = dlog(&cluster, "queue retry q --dead").expect_code(1);
    retried.expect_says(&["retried 1", "1 dead jobs are left", "dead letters are left out"]);
    cluster.wait_reason("queue_dead_letters_uncounted");

    cluster.restart(2);
    ok(&cluster, "queue retry q --dead --timeout 60s").expect_says(&["retried 1"]);
    await_dead_waiting(&cluster, 0);
    assert_eq!(describe(&cluster)["ready"], 2);
    cluster.finish();
}

#[test]
fn a_job_whose_record_a_recovery_has_lost_goes_back_from_its_letter() {
    let turn = Turn::take("queue-recovered");
    let mut cluster = Cluster::start(&turn, 3);
    place(&cluster, &[("t", "n2"), ("failed", "n1")]);
    ok(&cluster, "queue create q --topic t --dead-letter failed --lock 1h --timeout 60s");
    cluster.produce_numbers("t --timeout 60s", 0..2);
    // With one node down, the survivor has all that is acknowledged.
    cluster.nodes[2].kill();
    reject_next(&cluster, "q", 2);
    kill_all(&mut cluster);
    recover(&cluster, &[0], "").expect_code(0);
    cluster.restart(0);

    await_dead_waiting(&cluster, 2);
    ok(&cluster, "queue retry q --dead --timeout 60s")
        .expect_says(&["retried 2", "from their letters"]);
    let mut jobs = Vec::new();
    wait::until("both are delivered", wait::LONG, || {
        jobs.extend(take(&cluster, "-n 9 --timeout 60s"));
        (jobs.len() >= 2).then_some(())
    });
    assert_eq!(numbers(&jobs), [0, 1]);
    // A search for letters passes the gap too.
    ok(&cluster, "queue create reverse --topic failed --dead-letter t --timeout 60s");
    let is_counted =
        || ok(&cluster, "queue describe reverse -o json").json()["dead_incomplete"] == false;
    wait::until("the topic is read", wait::LONG, || is_counted().then_some(()));
    cluster.assert_no_panic();
}
