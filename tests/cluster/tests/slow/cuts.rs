//! Nodes that don't hear each other, in a network of their own: a leader that is cut off, wholly,
//! one way, or from all but one node; and each node in turn, again and again. The majority writes
//! on, nobody else acks anything, and no linearizable read is stale.

use super::linearizable;
use super::linearizable::load::{Load, TOPIC};
use crate::wire;
use dlog_cluster_tests::{Cluster, Hosts, Turn, Verb, hosts, short_or_full, wait};
use dlog_protocol::status;
use std::time::{Duration, Instant};

const NODES: usize = 3;
/// How long a node is cut off, and how long all hear each other, before the next one's turn.
const FLAP: Duration = Duration::from_secs(2);
/// While one node at a time comes and goes, records are acked at least this often.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// What a leader is cut off from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    /// It hears nobody, and nobody hears it.
    Both,
    /// Nobody hears it.
    Outgoing,
    /// It hears nobody.
    Incoming,
    /// One node hears it and is heard; the other isn't.
    Bridge,
}

fn start(turn: &Turn) -> (Hosts, Cluster) {
    let hosts = Hosts::new(turn.dir(), u8::try_from(NODES).expect("few"));
    let options = (0..NODES).map(|host| hosts.node_options(turn.dir(), host));
    let cluster = Cluster::form(options.collect());
    cluster.create_topic(TOPIC, 1, &["--replicas", "3"]);
    (hosts, cluster)
}

fn cut(hosts: &Hosts, leader: usize, how: Cut) {
    for other in (0..NODES).filter(|node| *node != leader).skip(usize::from(how == Cut::Bridge)) {
        if how != Cut::Incoming {
            hosts.cut(leader, other);
        }
        if how != Cut::Outgoing {
            hosts.cut(other, leader);
        }
    }
}

/// Who leads, as one node sees it.
fn leader_seen_by(cluster: &Cluster, node: usize) -> Option<String> {
    let address = cluster.nodes[node].options().client_address();
    let ran = Verb::new(&address, ["topic", "describe", TOPIC, "-o", "json"]).run();
    (ran.code == Some(0))
        .then(|| ran.json()["partitions"][0]["leader"].as_str().map(str::to_owned))
        .flatten()
}

/// Others lead, and the one that did acks nothing, though clients reach it.
fn assert_replaced(cluster: &Cluster, old: usize) {
    let (name, address) =
        (cluster.nodes[old].name(), cluster.nodes[old].options().client_address());
    wait::until(&format!("another one than {name} leads"), wait::LONG, || {
        let mut others = (0..NODES).filter(|node| *node != old);
        others.find_map(|node| leader_seen_by(cluster, node)).filter(|leader| leader != name)
    });
    let late = wire::run(async {
        wire::log(&address)
            .await
            .produce_once(wire::once(TOPIC, 0, wire::batch(&["too late"])))
            .await
    });
    match late {
        Err(refused) => eprintln!("cuts: {name} said: {}", status::from_status(&refused)),
        Ok(acked) => {
            panic!("{name}, which hears no majority, acked a record: {:?}", acked.into_inner())
        }
    }
}

fn wait_until_intact(hosts: &Hosts, cluster: &Cluster, load: &Load) {
    hosts.heal();
    cluster.wait_in_sync(TOPIC);
    wait::until_ok("all nodes name one leader", wait::LONG, || {
        let seen: Vec<Option<String>> =
            (0..NODES).map(|node| leader_seen_by(cluster, node)).collect();
        if seen[0].is_some() && seen.iter().all(|one| *one == seen[0]) {
            Ok(())
        } else {
            Err(format!("{seen:?}"))
        }
    });
    linearizable::wait_for_acks(load);
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_and_acks_nothing() {
    if !hosts::enter("slow::cuts::a_leader_that_is_cut_off_is_replaced_and_acks_nothing") {
        return;
    }
    let mut turn = Turn::take("cut-leader");
    turn.keep_if_failed();
    let (hosts, cluster) = start(&turn);
    let (load, loading) = linearizable::start(&cluster.servers());
    linearizable::wait_for_acks(load);
    for round in 0..short_or_full(1, 5) {
        for how in [Cut::Both, Cut::Outgoing, Cut::Incoming, Cut::Bridge] {
            let leader = cluster.index_of(&cluster.leader_of(TOPIC, 0));
            let at = Instant::now();
            cut(&hosts, leader, how);
            linearizable::wait_for_acks(load);
            eprintln!(
                "cuts: round {round}, {how:?}, n{}: the writes went on after {:?}",
                leader + 1,
                at.elapsed()
            );
            if how != Cut::Bridge {
                assert_replaced(&cluster, leader);
            }
            wait_until_intact(&hosts, &cluster, load);
        }
    }
    load.stop();
    loading.join().expect("the load doesn't panic");
    linearizable::judge(&turn, load);
    cluster.finish();
}

#[test]
fn nodes_that_come_and_go_stop_nobody_for_long() {
    if !hosts::enter("slow::cuts::nodes_that_come_and_go_stop_nobody_for_long") {
        return;
    }
    let mut turn = Turn::take("cut-in-turn");
    turn.keep_if_failed();
    let (hosts, cluster) = start(&turn);
    let (load, loading) = linearizable::start(&cluster.servers());
    linearizable::wait_for_acks(load);
    for time in 0..short_or_full(2 * NODES, 10 * NODES) {
        cut(&hosts, time % NODES, Cut::Both);
        std::thread::sleep(FLAP);
        hosts.heal();
        std::thread::sleep(FLAP);
    }
    wait_until_intact(&hosts, &cluster, load);
    load.stop();
    loading.join().expect("the load doesn't panic");
    linearizable::judge(&turn, load);
    let acks: Vec<u64> = load.acks().iter().map(|ack| ack.at).collect();
    let silence =
        acks.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().map(Duration::from_nanos);
    eprintln!("cuts: the longest time without an ack was {silence:?}");
    assert!(
        silence.is_some_and(|silence| silence <= SILENCE_MAX),
        "nothing was acked for {silence:?}"
    );
    cluster.finish();
}
