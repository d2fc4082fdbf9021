//! `TransactionalProducer`: every way in which a transaction ends, and what its producer can do
//! next.

use super::{Writer, committed, describe, records, wait_for_state};
use crate::wire;
use dlog_client::{Error, ErrorCode, Outcome, v1};
use dlog_cluster_tests::{Cluster, Turn, short_or_full, wait};
use dlog_protocol::services;
use std::time::Duration;

#[path = "../../../../dlog-client/examples/transaction.rs"]
#[expect(dead_code, reason = "the example's main is not called here")]
mod example;

#[track_caller]
fn assert_rejected(result: Result<(), Error>, code: ErrorCode) {
    let error = result.expect_err("it fails");
    assert_eq!((error.code(), error.outcome()), (code, Outcome::Rejected), "{error}");
}

#[test]
fn a_producer_goes_on_after_every_failure_until_it_is_fenced() {
    let turn = Turn::take("transactions-library");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &["--config", "max.batch.bytes=4KiB"]);
    wire::run(example::sell(&cluster.servers(), "figs")).expect("the example commits");
    assert_eq!(
        [committed(&cluster, "sales"), committed(&cluster, "invoices")],
        ["sold figs", "invoice for figs"]
    );

    let mut writer = Writer::new(&cluster, "w");
    writer.begin().commit();
    writer.commit("t", 0, &["a"]);
    writer.abort("t", 0, &["aborted"]);
    drop(writer.open("t", 1, &["dropped"]));
    wait_for_state(&cluster, "w", "aborted");
    writer.commit("t", 1, &["b"]);

    // The library refuses the first record, and the node the second.
    for (partition, value, code) in
        [(2, 1, ErrorCode::UnknownPartition), (1, 8192, ErrorCode::BatchTooLarge)]
    {
        let mut open = writer.open("t", 0, &["before a failure"]);
        assert_rejected(open.try_send("t", partition, records(&["x".repeat(value)])), code);
        assert_rejected(open.try_send("t", 0, records(&["after a failure"])), code);
        assert_rejected(open.try_commit(), code);
    }
    writer.commit("t", 1, &["c"]);

    // The producer learns of an operator's abort from a batch, or else from the commit.
    for sends_again in [true, false] {
        let mut open = writer.open("t", 0, &["aborted by an operator"]);
        cluster.dlog(["transaction", "abort", "w", "--yes"]).ok();
        if sends_again {
            assert_rejected(
                open.try_send("t", 0, records(&["late"])),
                ErrorCode::InvalidProducerEpoch,
            );
        }
        assert_rejected(open.try_commit(), ErrorCode::InvalidProducerEpoch);
    }
    writer.commit("t", 0, &["d"]);

    let open = writer.open("t", 0, &["fenced"]);
    let mut successor = Writer::new(&cluster, "w");
    let succeeding = successor.open("t", 0, &["e"]);
    assert_rejected(open.try_commit(), ErrorCode::InvalidProducerEpoch);
    assert_rejected(
        writer.begin().try_send("t", 1, records(&["zombie"])),
        ErrorCode::InvalidProducerEpoch,
    );
    succeeding.commit();

    let mut slow = Writer::with_timeout(&cluster, "slow", Duration::from_millis(1));
    let mut open = slow.begin();
    // The timeout may come before the acknowledgement.
    drop(open.try_send("t", 1, records(&["timed out"])));
    wait_for_state(&cluster, "slow", "aborted");
    assert_rejected(open.try_commit(), ErrorCode::InvalidProducerEpoch);
    assert_eq!(committed(&cluster, "t"), "a b c d e");
    cluster.finish();
}

/// The place of the node that coordinates an id. Asking fences the id's producer.
fn coordinator(cluster: &Cluster, id: &str) -> usize {
    let request = v1::InitTransactionsRequest {
        transactional_id: Some(id.into()),
        timeout_ms: 1000,
        producer: None,
    };
    let address = cluster.nodes[0].options().client_address();
    let init = async || {
        services::transactions_client(wire::channel(&address).await).init(request.clone()).await
    };
    let answer = wait::until_ok("the id has a coordinator", wait::LONG, || {
        wire::run(init()).map_err(|it| it.to_string())
    });
    // The founders' ids follow their order.
    answer.into_inner().coordinator as usize - 1
}

#[test]
fn transactions_go_on_while_their_coordinator_and_a_leader_are_killed() {
    let turn = Turn::take("transactions-deaths");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 3, &[]);
    let mut expected = Vec::new();
    for round in 0..short_or_full(1, 20) {
        if let Some(stopped) = cluster.nodes.iter().position(|node| !node.is_started()) {
            cluster.restart(stopped);
            cluster.wait_in_sync("t");
        }
        // In even rounds, the leader that dies is the coordinator too.
        let dead = (coordinator(&cluster, "w") + round % 2) % 3;
        cluster
            .dlog(["partition", "transfer", "t/0", "--to", cluster.nodes[dead].name(), "--wait"])
            .ok();
        let (mut writer, mut other) = (Writer::new(&cluster, "w"), Writer::new(&cluster, "other"));
        let value = |name: &str, partition| format!("{round}-{name}-{partition}");
        let (mut open, mut doomed) = (writer.begin(), other.begin());
        for partition in 0..3 {
            open.send("t", partition, &[value("before", partition)]);
            doomed.send("t", partition, &["aborted"]);
        }
        cluster.nodes[dead].kill();
        (0..3).for_each(|partition| open.send("t", partition, &[value("after", partition)]));
        open.commit();
        doomed.abort();
        writer.commit("t", 0, &[value("next", 0)]);
        assert_eq!(describe(&cluster, "w")["state"], "committed");
        expected.extend(
            (0..3).flat_map(|partition| [value("before", partition), value("after", partition)]),
        );
        expected.push(value("next", 0));
        expected.sort_unstable();
        assert_eq!(
            committed(&cluster, "t"),
            expected.join(" "),
            "without {}",
            cluster.nodes[dead].name()
        );
    }
    let listed = cluster.dlog(["transaction", "list", "--all", "-o", "json"]).ok().json();
    assert_eq!(
        (&listed[0]["state"], &listed[1]["state"]),
        (&"aborted".into(), &"committed".into()),
        "{listed}"
    );
    cluster.finish();
}
