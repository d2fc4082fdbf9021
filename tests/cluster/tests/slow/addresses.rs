//! New addresses in the harder cases: stale lists, exchanged addresses, a frozen machine, nodes
//! that joined later, and a cluster that is being upgraded.

use crate::addresses::{TOPIC, assert_found, produce};
use crate::put_back::copy;
use dlog_cluster_tests::cluster::Moved;
use dlog_cluster_tests::{
    Cluster, Node, NodeOptions, Producing, Turn, Verb, binary, ports, skip, wait,
};

#[test]
fn two_moved_nodes_meet_through_the_third_and_may_exchange_addresses() {
    let turn = Turn::take("addresses-stale");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);

    // n1 misses a change of the catalogue, so it can't lead: n3 must hear from n2, though no list
    // has the new address of either.
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster
        .dlog(["topic", "alter", TOPIC, "--config", "retention.ms=86400000", "--timeout", "60s"])
        .ok();
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    for node in [1, 2] {
        cluster.nodes[node].options_mut().peer = ports::free();
        cluster.restart(node);
    }

    // n1 and the producer then find each of the two where the other was.
    let lines = Vec::from_iter((0..100).map(|number| number.to_string()));
    let mut producing = Producing::lines(&cluster, TOPIC, lines, 100, &["--timeout", "60s"]);
    producing.allow(30);
    producing.wait_acked(30);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    let [_, n2, n3] = &mut cluster.nodes[..] else { panic!("three nodes") };
    let (n2, n3) = (n2.options_mut(), n3.options_mut());
    (n2.peer, n2.client, n3.peer, n3.client) = (n3.peer, n3.client, n2.peer, n2.client);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    producing.finish(wait::LONG).assert_all_acked(100);
    assert_found(&cluster, 100);

    // A machine freezes, so its connections stay open for a while, and its disk goes to another.
    cluster.nodes[2].pause();
    let elsewhere = NodeOptions::new(&turn.dir().join("elsewhere"), "n3");
    copy(cluster.data_dir(2), &elsewhere.data_dir).expect("nothing changes in it");
    let mut frozen = std::mem::replace(&mut cluster.nodes[2], Node::new(elsewhere));
    cluster.restart(2);
    frozen.kill();
    assert_found(&cluster, 100);

    // Without a majority a moved node can't register, but it still serves what it has.
    cluster.nodes.iter_mut().for_each(Node::kill);
    let n1 = cluster.nodes[0].options_mut();
    (n1.peer, n1.client) = (ports::free(), ports::free());
    let server = n1.client_address();
    cluster.nodes[0].start();
    wait::until_ok("the survivor is read at its new address", wait::LONG, || {
        let ran = Verb::new(&server, ["consume", TOPIC, "--node", "n1"]).run();
        if ran.code == Some(0) && !ran.stdout.is_empty() { Ok(()) } else { Err(ran.to_string()) }
    });
    cluster.finish();
}

/// A founder and two nodes that joined it, with ten records.
fn grown_from_one(turn: &Turn) -> Cluster {
    let mut cluster = Cluster::start(turn, 1);
    for _ in 0..2 {
        let added = cluster.add(turn.dir());
        cluster.nodes[added].wait_ready();
    }
    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    produce(&cluster, 0..10);
    cluster
}

#[test]
fn a_moved_founder_is_found_although_the_others_were_ready_before_it() {
    let turn = Turn::take("addresses-late");
    let mut cluster = grown_from_one(&turn);
    cluster.wait_healthy();
    cluster.nodes.iter_mut().for_each(Node::kill);

    let founder = cluster.nodes[0].options_mut();
    founder.peer = ports::free();
    founder.initial_cluster = Some(format!("n1={}", founder.peer_address()));
    cluster.restart_moved(&[1, 2], Moved::AllPorts);
    cluster.restart(0);
    produce(&cluster, 10..20);
    assert_found(&cluster, 20);
    cluster.finish();
}

#[test]
fn nodes_that_joined_later_move_too() {
    let turn = Turn::take("addresses-joined");
    let mut cluster = grown_from_one(&turn);

    // The founder's list names only itself; the others have the new addresses in --join.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.restart_moved(&[0, 1, 2], Moved::AllPorts);
    produce(&cluster, 10..20);
    assert_found(&cluster, 20);

    // One list of the present nodes for all, which `restart_moved` fills in.
    for node in &mut cluster.nodes {
        node.kill();
        node.set_flags(&[]);
        node.options_mut().initial_cluster = Some("n1,n2,n3".to_owned());
    }
    cluster.restart_moved(&[0, 1, 2], Moved::AllPorts);
    produce(&cluster, 20..30);
    assert_found(&cluster, 30);

    // Such a list doesn't let the directory pass for one of another cluster.
    let other = Cluster::start_in(&turn.dir().join("other"), 1, &[]);
    cluster.nodes[2].kill();
    let n3 = cluster.nodes[2].options().clone();
    let list = format!("n1={},n3={}", other.peers(), n3.peer_address());
    let astray = Verb::new("", NodeOptions { initial_cluster: Some(list), ..n3 }.args());
    astray
        .bound(wait::LONG)
        .run()
        .expect_code(12)
        .expect_says(&["belongs to cluster", "--initial-cluster"]);
    cluster.finish();
}

#[test]
fn an_upgraded_node_moves_among_nodes_of_the_last_release() {
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("a move during an upgrade", &why),
    };
    let turn = Turn::take("addresses-upgrade");
    let options =
        |name: &str| NodeOptions { binary: old.clone(), ..NodeOptions::new(turn.dir(), name) };
    let mut cluster = Cluster::form(["n1", "n2", "n3"].map(options).into());
    cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    for node in 0..3 {
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.nodes[node].set_binary(&binary::dlog());
        cluster.restart_moved(&[node], Moved::AllPorts);
        produce(&cluster, node * 10..node * 10 + 10);
        assert_found(&cluster, node * 10 + 10);
    }
    cluster.finish();
}
