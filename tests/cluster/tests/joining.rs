//! Nodes that join a running cluster (`--join`), killed while they do: a cluster of one becomes one
//! of three that outlives its first node; one of three gets a fourth under load; and who may not
//! come is told why, with exit code 12 where only an operator can help.

use dlog_cluster_tests::{
    Cluster, Input, Node, NodeOptions, Producing, Ran, Random, Turn, Verb, wait,
};
use std::collections::BTreeSet;
use std::time::Duration;

const TOPIC: &str = "flights";
const NEEDS_OPERATOR: i32 = 12;

/// What every node is in the metadata group, by name, as `node list` says it.
fn roles(cluster: &Cluster) -> Result<Vec<(String, String)>, String> {
    let ran = cluster.dlog(["node", "list", "-o", "json"]).run();
    if ran.code != Some(0) {
        return Err(ran.to_string());
    }
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_string();
    let nodes = ran.json().as_array().cloned().unwrap_or_default();
    Ok(nodes.iter().map(|node| (text(&node["name"]), text(&node["role"]))).collect())
}

/// Waits until so many nodes vote in the metadata group, and so many only follow.
fn wait_roles(cluster: &Cluster, voters: usize, learners: usize) {
    wait::until_ok(&format!("{voters} nodes vote, {learners} follow"), wait::LONG, || {
        let roles = roles(cluster)?;
        let count = |wanted: &[&str]| {
            roles.iter().filter(|(_, role)| wanted.contains(&role.as_str())).count()
        };
        let good = count(&["leader", "voter"]) == voters && count(&["learner"]) == learners;
        if good { Ok(()) } else { Err(format!("{roles:?}")) }
    });
}

#[test]
fn makes_a_cluster_of_one_a_cluster_of_three() {
    let turn = Turn::take("joining");
    let mut random = Random::new("joining");
    let input = Input::sample().first(2_000);
    // Its own start has neither --initial-cluster nor --join.
    let mut cluster =
        Cluster { nodes: vec![Node::new(NodeOptions::new(turn.dir(), "n1"))], login: None };
    cluster.restart(0);
    let produce = |cluster: &Cluster, topic: &str| {
        cluster.produce_flights(topic, &input);
    };
    cluster.create_topic("before", 1, &[]);
    produce(&cluster, "before");

    let (second, third) = (cluster.add(turn.dir()), cluster.add(turn.dir()));
    for _ in 0..6 {
        std::thread::sleep(Duration::from_millis(random.below(250) as u64));
        cluster.nodes[third].kill();
        cluster.nodes[third].start();
    }
    cluster.nodes[second].wait_ready();
    cluster.nodes[third].wait_ready();
    wait_roles(&cluster, 3, 0);
    cluster.wait_healthy();
    let listed = cluster.dlog(["node", "list", "-o", "json"]).ok().json();
    let ids: BTreeSet<u64> =
        listed.as_array().expect("a list").iter().filter_map(|node| node["id"].as_u64()).collect();
    assert_eq!(ids, [1, 2, 3].into(), "however often it asked, it is one node: {listed}");

    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    produce(&cluster, TOPIC);
    cluster.nodes[0].kill();
    // The metadata group goes on, and so do writes.
    cluster.dlog(["topic", "create", "after", "--replicas", "2"]).ok();
    produce(&cluster, "after");
    input.assert_exact("what the other two give", &cluster.consume(TOPIC, None));
    cluster.restart(0);
    cluster.wait_healthy();
    for topic in ["before", TOPIC, "after"] {
        input.assert_exact(topic, &cluster.consume(topic, None));
    }
    // A start that keeps the flag is a start like any other, whoever of the listed answers.
    cluster.kill_and_start_all();
    cluster.wait_healthy();
    input.assert_exact("what all three give", &cluster.consume(TOPIC, None));
    cluster.finish();
}

#[test]
fn adds_a_fourth_node_under_load() {
    let turn = Turn::take("joining-load");
    let input = Input::sample();
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    let mut producing = Producing::flights(&cluster, TOPIC, &input, input.len() / 6, &[]);
    producing.wait_acked(input.len() / 10);
    let fourth = cluster.add(turn.dir());
    cluster.nodes[fourth].wait_ready();
    wait_roles(&cluster, 3, 1);
    cluster.dlog(["topic", "create", "wide", "--partitions", "8", "--replicas", "3"]).ok();
    producing.finish(Duration::from_secs(300)).assert_all_acked(input.len());
    cluster.wait_healthy();
    input.assert_exact("what the leaders give", &cluster.consume(TOPIC, None));
    cluster.wait_in_sync("wide");
    assert!(
        cluster.leaders("wide").contains_key("n4"),
        "new topics are placed on it: {}",
        cluster.describe("wide")
    );
    cluster.finish();
}

#[test]
fn takes_the_place_of_a_dead_one_under_its_name() {
    let turn = Turn::take("joining-replaces");
    let input = Input::sample();
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    let mut producing = Producing::flights(&cluster, TOPIC, &input, input.len() / 20, &[]);
    producing.wait_acked(input.len() / 20);

    // Its disk is gone, and the machine that comes in its place has its name.
    cluster.nodes[2].kill();
    let old = cluster.data_dir(2).with_extension("old");
    std::fs::rename(cluster.data_dir(2), &old).expect("a folder of this test");
    let mut options = cluster.nodes[2].options().clone();
    options.initial_cluster = None;
    let join = ["--join".to_string(), cluster.peers()];
    refused(&options, &[&join[0], &join[1]], NEEDS_OPERATOR)
        .expect_says(&["dlog node remove n3 --force"]);
    wait::until_ok("the dead node is removed", wait::LONG, || {
        let ran = cluster.dlog(["node", "remove", "n3", "--force"]).run();
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });
    options.flags = join.to_vec();
    cluster.nodes[2] = Node::new(options);
    cluster.restart(2);

    producing.finish(Duration::from_secs(300)).assert_all_acked(input.len());
    cluster.wait_healthy();
    cluster.wait_in_sync(TOPIC);
    input.assert_exact("what the new node gives", &cluster.consume(TOPIC, Some("n3")));
    // Whoever finds the old disk can't bring the dead node back.
    let found =
        NodeOptions { data_dir: old, flags: Vec::new(), ..cluster.nodes[2].options().clone() };
    let ports = NodeOptions::new(turn.dir(), "n3");
    let found = NodeOptions { client: ports.client, peer: ports.peer, ops: ports.ops, ..found };
    assert_eq!(
        Verb::new("", found.args()).bound(Duration::from_secs(60)).run().code,
        Some(NEEDS_OPERATOR)
    );
    cluster.wait_healthy();
    cluster.finish();
}

/// Runs `dlog serve` and expects that it ends by itself.
#[track_caller]
fn refused(options: &NodeOptions, flags: &[&str], code: i32) -> Ran {
    let ran = Verb::new("", options.args()).args(flags).bound(Duration::from_secs(60)).run();
    assert!(!ran.stderr.lines().any(|line| line == "ready"), "{ran}");
    ran.expect_code(code)
}

#[test]
fn is_refused_with_what_helps() {
    let turn = Turn::take("joining-refused");
    let mut cluster = Cluster::start(&turn, 1);
    let peers = cluster.peers();
    let other = |name: &str| NodeOptions::new(&turn.dir().join("other"), name);
    let join = ["--join", peers.as_str()];

    // A taken name, with another directory: a new node, or the old one after its disk was lost.
    refused(&other("n1"), &join, NEEDS_OPERATOR)
        .expect_says(&["dlog node remove n1 --force", "another --name"]);
    let both = ["--join", peers.as_str(), "--initial-cluster", "n2=127.0.0.1:1"];
    refused(&other("n2"), &both, 2).expect_says(&["--initial-cluster", "--join", "only one"]);
    refused(&other("n2"), &["--join", "nonsense"], 2).expect_says(&["--join", "HOST:PORT"]);

    // Another cluster's directory; here of one that was formed because the flag was forgotten.
    let mut alone = Node::new(other("n3"));
    alone.start();
    alone.wait_ready();
    let lists_two = format!("{peers},127.0.0.1:{}", alone.options().peer);
    refused(&other("n4"), &["--join", &lists_two], 1).expect_says(&["2 clusters"]);
    assert_eq!(alone.terminate(), 0);
    refused(alone.options(), &join, NEEDS_OPERATOR)
        .expect_says(&["without --join", "empty directory"]);
    // It still is what it was.
    alone.start();
    alone.wait_ready();
    assert_eq!(alone.terminate(), 0);

    // What may yet become right is waited for, and said.
    let mut options = other("n5");
    let own = options.peer;
    options.flags = ["--join", &format!("127.0.0.1:{own}")].map(str::to_string).to_vec();
    refused(&options, &[], 1).expect_says(&["no other node"]);
    options.flags =
        ["--join", &peers, "--peer-advertise", "127.0.0.1:1"].map(str::to_string).to_vec();
    let mut hidden = Node::new(options);
    hidden.start();
    wait::until_ok("it says why it waits", wait::LONG, || {
        let said = hidden.stderr();
        let good = ["waiting to join", "n1 can't reach this node at 127.0.0.1:1"]
            .iter()
            .all(|part| said.contains(part));
        if good { Ok(()) } else { Err(said) }
    });
    hidden.kill();
    assert_eq!(roles(&cluster).expect("it answers").len(), 1, "none of them was let in");
    cluster.wait_healthy();
    assert!(cluster.nodes[0].process().ended().is_none());
    cluster.finish();
}
