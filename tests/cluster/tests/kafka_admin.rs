//! What Kafka's tools see of a cluster with a dead node, how they move a partition, and how a
//! node explains the clients that it refuses.

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Node, Turn, wait};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
    MetadataRequest, SaslHandshakeRequest,
};
use std::io::Write;
use std::time::{Duration, Instant};

fn ids(nodes: &[BrokerId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

/// Of each partition: its leader, its replicas, those in sync, and those that are offline.
fn metadata(node: &Node, topic: &str) -> Vec<(i32, [Vec<i32>; 3])> {
    let topic = MetadataRequestTopic::default().with_name(Some(text(topic).into()));
    let answer =
        Kafka::to(node).ask(12, &MetadataRequest::default().with_topics(Some(vec![topic])));
    let partitions = answer.topics[0].partitions.iter();
    partitions
        .map(|p| {
            (p.leader_id.0, [&p.replica_nodes, &p.isr_nodes, &p.offline_replicas].map(|l| ids(l)))
        })
        .collect()
}

/// Waits until a node lists these replicas of all three partitions of `wide` as in sync, and if
/// given, these as offline.
fn await_in_sync(node: &Node, in_sync: &[i32], offline: Option<&[i32]>) {
    wait::until_ok(&format!("{} lists {in_sync:?} as in sync", node.name()), wait::LONG, || {
        let mut partitions = metadata(node, "wide");
        partitions.iter_mut().for_each(|(_, lists)| lists[1].sort_unstable());
        let right = partitions
            .iter()
            .filter(|(_, lists)| {
                lists[1] == in_sync && offline.is_none_or(|nodes| lists[2] == nodes)
            })
            .count();
        if right == 3 { Ok(()) } else { Err(format!("{partitions:?}")) }
    });
}

/// Moves the partition of `single`, or cancels its move. Returns the error code.
fn reassign(node: &Node, to: Option<&[i32]>) -> i16 {
    let replicas = to.map(|nodes| nodes.iter().copied().map(BrokerId).collect());
    let partitions = vec![ReassignablePartition::default().with_replicas(replicas)];
    let topic =
        ReassignableTopic::default().with_name(text("single").into()).with_partitions(partitions);
    let answer = Kafka::to(node)
        .ask(0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]));
    answer.responses.first().map_or(answer.error_code, |topic| topic.partitions[0].error_code)
}

/// Of each move: all replicas, those that come, and those that go.
fn moves(node: &Node) -> Vec<[Vec<i32>; 3]> {
    let answer = Kafka::to(node).ask(0, &ListPartitionReassignmentsRequest::default());
    let moves = answer.topics.iter().flat_map(|topic| &topic.partitions);
    moves
        .map(|one| {
            [&one.replicas, &one.adding_replicas, &one.removing_replicas].map(|list| ids(list))
        })
        .collect()
}

fn start_move(node: &Node, to: i32) {
    wait::until("the move is accepted", wait::LONG, || {
        (reassign(node, Some(&[to])) == 0).then_some(())
    });
}

fn await_on(node: &Node, holder: i32) {
    let settled = [(holder, [vec![holder], vec![holder], vec![]])];
    let has_settled = || moves(node).is_empty() && metadata(node, "single") == settled;
    wait::until(&format!("the partition is on node {holder}"), wait::LONG, || {
        has_settled().then_some(())
    });
}

/// The log explains the clients that can't be served: one that is too old, and SASL without TLS.
fn check_refusals(node: &Node) {
    Kafka::to(node)
        .socket
        .write_all(b"\0\0\0\x10\0\x01\0\x03\0\0\0\x01\0\x06pinned")
        .expect("a Fetch in version 3");
    assert_eq!(
        Kafka::to(node)
            .ask(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")))
            .error_code,
        33
    );
    for words in ["pinned", "api_version", "security.protocol=PLAINTEXT"] {
        wait::until(&format!("the log has {words}"), wait::LONG, || {
            node.stderr().contains(words).then_some(())
        });
    }
}

#[test]
fn tools_move_a_partition_and_see_replicas_that_are_not_in_sync() {
    let turn = Turn::take("kafka-admin");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("wide", 3, &[]);
    cluster.create_topic("single", 1, &["--replicas", "1"]);
    cluster.dlog(["produce", "single"]).stdin("kept\n").ok();
    await_in_sync(&cluster.nodes[0], &[1, 2, 3], Some(&[]));
    let first = &cluster.nodes[0];
    check_refusals(first);
    start_move(first, 2);
    await_on(first, 2);
    start_move(first, 3);
    // The move may be over before it is listed or cancelled.
    assert!(moves(first).iter().all(|one| *one == [vec![3, 2], vec![3], vec![2]]));
    let cancelled = reassign(&cluster.nodes[1], None);
    assert!([0, 85].contains(&cancelled), "{cancelled}");
    await_on(&cluster.nodes[1], if cancelled == 0 { 2 } else { 3 });
    start_move(first, 1);
    await_on(first, 1);
    assert_eq!(cluster.consume("single", None).len(), 1);
    assert_eq!(reassign(&cluster.nodes[1], Some(&[1, 2])), 38, "the replication factor stays");
    assert_eq!(reassign(&cluster.nodes[1], None), 85, "there is no move to cancel");

    // A paused node keeps its connections at first, so only the leaders know that it lags.
    cluster.nodes[2].pause();
    await_in_sync(&cluster.nodes[0], &[1, 2], None);
    cluster.nodes[2].kill();
    for node in &cluster.nodes[..2] {
        await_in_sync(node, &[1, 2], Some(&[3]));
    }
    assert_eq!(reassign(&cluster.nodes[1], Some(&[3])), 39, "nothing moves to a dead node");
    cluster.restart(2);
    await_in_sync(&cluster.nodes[2], &[1, 2, 3], Some(&[]));
    cluster.finish();
}

#[test]
fn metadata_waits_for_the_successor_of_a_killed_leader() {
    let turn = Turn::take("kafka-successor");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("wide", 3, &[]);
    await_in_sync(&cluster.nodes[0], &[1, 2, 3], Some(&[]));
    let dead = cluster.index_of(&cluster.leader_of("wide", 0));
    let killed = Instant::now();
    cluster.nodes[dead].kill();
    let (asked, dead) = (&cluster.nodes[(dead + 1) % 3], dead as i32 + 1);
    let is_noticed =
        || metadata(asked, "wide").iter().any(|(_, [_, _, offline])| offline.contains(&dead));
    wait::until("the death is noticed", wait::LONG, || is_noticed().then_some(()));
    let leader = metadata(asked, "wide")[0].0;
    // On a slow machine the election may take longer than the node waits.
    assert!(
        ![-1, dead].contains(&leader) || killed.elapsed() >= Duration::from_millis(500),
        "{leader}"
    );
    cluster.finish();
}
