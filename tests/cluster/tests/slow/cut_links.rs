//! What clients and operators get from a node that runs, but doesn't reach all others.

use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Hosts, Node, Turn, Verb, hosts, wait};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest,
};
use serde_json::Value;
use std::time::{Duration, Instant};

const NO_LEADER: i16 = 5;

pub(super) fn start(turn: &Turn, count: u8) -> (Hosts, Cluster) {
    let hosts = Hosts::new(turn.dir(), count);
    let cluster =
        Cluster::form((0..count.into()).map(|host| hosts.node_options(turn.dir(), host)).collect());
    cluster.create_topic("orders", count.into(), &["--replicas", "3"]);
    (hosts, cluster)
}

pub(super) fn cut(hosts: &Hosts, one: usize, other: usize) {
    hosts.cut(one, other);
    hosts.cut(other, one);
}

/// A command that knows only this node.
fn dlog_at(node: &Node, line: &str) -> Verb {
    Verb::new(&node.options().client_address(), line.split(' ')).args(["--timeout", "60s"])
}

fn metadata_leader(cluster: &Cluster, asked: usize) -> Option<usize> {
    let status = dlog_at(&cluster.nodes[asked], "cluster status -o json").run().json();
    status["metadata_leader"].as_str().map(|name| cluster.index_of(name))
}

/// The reasons that make the cluster unhealthy.
fn reasons_at(node: &Node) -> Vec<Value> {
    let health = dlog_at(node, "cluster health -o json").run().json();
    let reasons = health["reasons"].as_array().expect("a list").iter();
    reasons.filter(|reason| reason["warning"] != true).cloned().collect()
}

pub(super) fn metadata_of(topic: &str) -> MetadataRequest {
    let named = MetadataRequestTopic::default().with_name(Some(text(topic).into()));
    MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(false)
}

fn coordinator(cluster: &Cluster, asked: &Node, group: &str) -> Option<usize> {
    let found = Kafka::to(asked)
        .try_ask(3, &FindCoordinatorRequest::default().with_key(text(group)))
        .ok()?;
    cluster.nodes.iter().position(|node| node.options().host == found.host.as_str())
}

/// Whether the node acknowledges an offset in partition 0.
fn commit(node: &Node, group: &str, offset: i64) -> bool {
    let one = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("orders").into())
        .with_partitions(vec![one]);
    let request =
        OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(vec![topic]);
    Kafka::to(node).ask(8, &request).topics[0].partitions[0].error_code == 0
}

/// `None` if the node refuses.
fn committed(node: &Node, group: &str) -> Option<i64> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text("orders").into())
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]));
    let answer = Kafka::to(node).ask(7, &request);
    let one = answer.topics.first()?.partitions.first()?;
    (answer.error_code == 0 && one.error_code == 0).then_some(one.committed_offset)
}

/// A group with the offset 100, whose coordinator is on this node.
fn group_at(cluster: &Cluster, node: usize) -> String {
    let mut groups = (0..).map(|number| format!("g{number}"));
    wait::until("the node coordinates a group", wait::LONG, || {
        let (group, here) = (groups.next()?, &cluster.nodes[node]);
        (coordinator(cluster, here, &group) == Some(node) && commit(here, &group, 100))
            .then_some(group)
    })
}

#[test]
fn one_cut_link_loses_no_commit_and_health_names_it() {
    if !hosts::enter("slow::cut_links::one_cut_link_loses_no_commit_and_health_names_it") {
        return;
    }
    let turn = Turn::take("cut-link");
    let (hosts, cluster) = start(&turn, 3);
    let leader =
        wait::until("the metadata group has a leader", wait::LONG, || metadata_leader(&cluster, 0));
    let (between, far) = ((leader + 1) % 3, (leader + 2) % 3);
    let (nodes, group) = (&cluster.nodes, group_at(&cluster, far));
    cut(&hosts, leader, far);
    for line in ["topic delete orders --yes", "topic create orders --partitions 3"] {
        dlog_at(&nodes[between], line).ok();
    }
    assert_ne!(
        committed(&nodes[far], &group),
        Some(100),
        "that offset belongs to the deleted topic"
    );
    wait::until("the group commits", wait::LONG, || {
        commit(&nodes[coordinator(&cluster, &nodes[far], &group)?], &group, 150).then_some(())
    });

    let mut ends = [leader, far];
    ends.sort_unstable();
    let link = ends.map(|end| nodes[end].name()).join(" and ");
    wait::until_ok("all nodes name only the link, and the node between leads", wait::LONG, || {
        let told = Vec::from_iter(nodes.iter().map(reasons_at));
        let is_link = |all: &Vec<Value>| {
            all.len() == 1 && all[0]["code"] == "link_down" && all[0]["subject"] == link
        };
        let has_moved = metadata_leader(&cluster, far) == Some(between)
            && cluster.leaders("orders").keys().eq([nodes[between].name()]);
        if told.iter().all(is_link) && has_moved { Ok(()) } else { Err(format!("{told:?}")) }
    });
    // Each node knows that the one between holds the cluster together.
    for (node, line) in nodes.iter().zip(["drain", "drain --dry-run", "decommission --dry-run"]) {
        let refused = dlog_at(node, &format!("node {line} {}", nodes[between].name())).run();
        refused.expect_code(11).expect_says(&[&link]);
    }
    for (partitions, node) in (4..).zip(nodes) {
        dlog_at(node, &format!("topic alter orders --partitions {partitions} --yes")).ok();
        let id =
            Kafka::to(node).ask(4, &InitProducerIdRequest::default().with_transactional_id(None));
        assert_eq!(id.error_code, 0);
    }

    hosts.heal();
    cluster.wait_healthy();
    wait::until("leaderships return", wait::LONG, || {
        (cluster.leaders("orders").len() == 3).then_some(())
    });
    let kept = wait::until("the coordinator answers", wait::LONG, || {
        committed(&nodes[coordinator(&cluster, &nodes[far], &group)?], &group)
    });
    assert_eq!(kept, 150);
    cluster.finish();
}

#[test]
fn a_drained_node_keeps_the_metadata_group_while_the_preferred_rack_has_a_cut_link() {
    const NAME: &str = "slow::cut_links::a_drained_node_keeps_the_metadata_group_while_the_preferred_rack_has_a_cut_link";
    /// Longer than a transfer to a preferred rack waits.
    const WATCHED: Duration = Duration::from_secs(9);
    if !hosts::enter(NAME) {
        return;
    }
    let turn = Turn::take("cut-link-drained");
    let hosts = Hosts::new(turn.dir(), 3);
    let mut nodes = Vec::from_iter((0..3).map(|host| hosts.node_options(turn.dir(), host)));
    nodes
        .iter_mut()
        .zip(["near", "near", "far"])
        .for_each(|(node, rack)| node.flags.push(format!("--rack={rack}")));
    let cluster = Cluster::form(nodes);
    cluster.wait_healthy();
    for line in ["cluster defaults --config leader.racks=near", "node drain n3"] {
        dlog_at(&cluster.nodes[2], line).ok();
    }
    cut(&hosts, 0, 1);
    let mut since = (Value::Null, Instant::now());
    wait::until("the metadata group stays with the node that reaches all", wait::LONG, || {
        let status = dlog_at(&cluster.nodes[2], "cluster status -o json").run().json();
        if status["metadata_term"] != since.0 || status["metadata_leader"] != "n3" {
            since = (status["metadata_term"].clone(), Instant::now());
        }
        (since.1.elapsed() > WATCHED).then_some(())
    });
    hosts.heal();
    wait::until("the preferred rack leads again", wait::LONG, || {
        metadata_leader(&cluster, 2).filter(|node| *node != 2)
    });
    cluster.finish();
}

#[test]
fn a_node_that_stays_behind_sends_its_clients_elsewhere() {
    if !hosts::enter("slow::cut_links::a_node_that_stays_behind_sends_its_clients_elsewhere") {
        return;
    }
    let turn = Turn::take("stays-behind");
    let (hosts, cluster) = start(&turn, 4);
    let mut earlier = Vec::from_iter(cluster.nodes.iter().map(Kafka::to));
    for kafka in &mut earlier {
        assert_eq!(kafka.ask(12, &metadata_of("orders")).topics[0].error_code, 0);
    }
    // Whoever leads the metadata group misses one node.
    cut(&hosts, 0, 1);
    cut(&hosts, 2, 3);
    let (leader, behind) = wait::until("a node is behind", wait::LONG, || {
        let leader = metadata_leader(&cluster, 0)?;
        let (reasons, missed) = (reasons_at(&cluster.nodes[leader]), &cluster.nodes[leader ^ 1]);
        let is_behind = |reason: &Value| {
            reason["code"] == "metadata_behind" && reason["subject"] == missed.name()
        };
        reasons.iter().any(is_behind).then_some((&cluster.nodes[leader], missed))
    });
    dlog_at(behind, "topic create news").ok();
    dlog_at(behind, "produce news").stdin("one\n").ok();
    wait::until("it leads nothing", wait::LONG, || {
        (!cluster.leaders("orders").contains_key(behind.name())).then_some(())
    });

    let running = &mut earlier[cluster.index_of(behind.name())];
    assert!(running.try_ask(12, &metadata_of("orders")).is_err(), "this client keeps its metadata");
    let mut kafka = Kafka::to(behind);
    for topic in ["orders", "news"] {
        let answer = kafka.ask(12, &metadata_of(topic));
        assert_eq!(
            (answer.topics[0].error_code, answer.brokers.len()),
            (NO_LEADER, 3),
            "{answer:?}"
        );
    }
    assert!(kafka.try_ask(12, &metadata_of("orders")).is_err(), "the connection ends");
    assert_eq!(Kafka::to(leader).ask(12, &metadata_of("news")).topics[0].error_code, 0);

    hosts.heal();
    cluster.wait_healthy();
    assert_eq!(Kafka::to(behind).ask(12, &metadata_of("news")).topics[0].error_code, 0);
    cluster.finish();
}

#[test]
fn a_node_that_is_cut_off_names_the_others() {
    if !hosts::enter("slow::cut_links::a_node_that_is_cut_off_names_the_others") {
        return;
    }
    let turn = Turn::take("cut-off");
    let (hosts, cluster) = start(&turn, 3);
    let alone = &cluster.nodes[0];
    dlog_at(alone, "produce orders -p 0").stdin("one\n").ok();
    cut(&hosts, 0, 1);
    cut(&hosts, 0, 2);
    // The node relies for 200 ms on the confirmation that it got for the topic's creation.
    std::thread::sleep(Duration::from_millis(250));
    let began = Instant::now();
    let mut connections = Vec::from_iter((0..16).map(|_| Kafka::to(alone)));
    connections.iter_mut().for_each(|kafka| kafka.send(12, &metadata_of("unknown")));
    for kafka in &mut connections {
        let error =
            ResponseError::try_from_code(kafka.receive::<MetadataRequest>(12).topics[0].error_code);
        assert_eq!(
            error,
            Some(ResponseError::LeaderNotAvailable),
            "it can't know that the topic doesn't exist"
        );
    }
    assert!(
        began.elapsed() < Duration::from_secs(40),
        "the waits have added up to {:?}",
        began.elapsed()
    );

    let (mut kafka, first) = wait::until("it lists only the others", wait::LONG, || {
        let mut kafka = Kafka::to(alone);
        let answer = kafka.ask(12, &metadata_of("orders"));
        answer.brokers.iter().map(|broker| broker.node_id.0).eq([2, 3]).then_some((kafka, answer))
    });
    let answers = [first, kafka.ask(12, &metadata_of("orders"))];
    let mut named = answers.map(|it| {
        (it.topics[0].partitions[0].leader_id.0, it.topics[0].partitions[0].leader_epoch)
    });
    named.sort_unstable();
    assert_eq!(named, [(2, -1), (3, -1)]);
    assert!(kafka.try_ask(12, &metadata_of("orders")).is_err(), "the connection ends");
    assert_eq!(coordinator(&cluster, alone, "g"), None);

    dlog_at(alone, "topic create news").ok();
    let backup = turn.dir().join("backup");
    dlog_at(alone, "cluster backup --node n1").args([&backup]).ok();

    // It still knows the deleted topic, and a client asks its second server for a topic's metadata.
    dlog_at(&cluster.nodes[1], "topic delete orders --yes").ok();
    dlog_at(&cluster.nodes[1], "topic create orders --partitions 4").ok();
    let others = [1, 2].map(|node| cluster.nodes[node].options().client_address());
    for (partition, servers) in [("0", [&others[0], &others[1]]), ("3", [&others[1], &others[0]])] {
        let servers = format!("{},{},{}", servers[0], alone.options().client_address(), servers[1]);
        Verb::new(&servers, ["produce", "orders", "-p", partition, "--timeout", "60s"])
            .stdin("new\n")
            .ok();
        assert_eq!(
            Verb::new(&servers, ["consume", "orders", "-p", partition, "--timeout", "60s"])
                .ok()
                .text(),
            "new\n"
        );
    }
    hosts.heal();
    cluster.wait_healthy();
    cluster.finish();
}
