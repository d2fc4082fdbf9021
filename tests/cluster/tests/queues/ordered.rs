//! An ordered queue has one job in flight for each partition.

use super::{coordinator, describe, numbers, ok, receipts, take};
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Turn};

#[test]
fn a_retry_holds_back_only_its_partition_over_a_failover_and_a_restore() {
    let turn = Turn::take("queue-ordered");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 2, &[]);
    // The marker of the first transaction lies between two jobs.
    cluster.produce_numbers("t -p 0 --transaction --timeout 60s", 0..1);
    cluster.produce_numbers("t -p 0 --timeout 60s", 1..3);
    ok(&cluster, "queue create q --topic t --ordered --lock 1h --timeout 60s");
    let next = |cluster: &Cluster| take(cluster, "-n 9 --max-wait 20s --timeout 60s");
    let settle = |cluster: &Cluster, verb: &str, jobs: &[_], wanted: &[u64]| {
        assert_eq!(numbers(jobs), wanted);
        ok(cluster, &format!("queue {verb} q {} --timeout 60s", receipts(jobs)));
    };
    settle(&cluster, "accept", &next(&cluster), &[0]);
    settle(&cluster, "release --delay 1h", &next(&cluster), &[1]);
    let folder = turn.dir().join("backup").display().to_string();
    ok(&cluster, &format!("cluster backup {folder} --timeout 60s"));

    let killed = coordinator(&cluster);
    cluster.nodes[killed].kill();
    cluster.produce_numbers("t -p 1 --timeout 60s", 10..12);
    settle(&cluster, "reject", &next(&cluster), &[10]);
    settle(&cluster, "accept", &next(&cluster), &[11]);
    assert!(take(&cluster, "--timeout 60s").is_empty());
    ok(&cluster, "queue discard q --delayed --yes --timeout 60s");
    settle(&cluster, "accept", &next(&cluster), &[2]);
    cluster.restart(killed);
    cluster.finish();

    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    ok(&target, &format!("cluster restore {folder}"));
    assert!(take(&target, "").is_empty(), "job 1 still waits");
    ok(&target, "queue retry q --delayed --yes");
    assert_eq!(
        (numbers(&next(&target)), &describe(&target)["settings"]["ordered"]),
        (vec![1], &true.into())
    );
    Http::to(&target.nodes[0])
        .ask("PUT /v1/queues/q", JSON, r#"{"settings":{"ordered":false}}"#)
        .json(200);
    assert_eq!(numbers(&next(&target)), [2]);
    target.finish();
}
