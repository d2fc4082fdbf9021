//! A cluster in three zones survives the loss of each, however it came to be.

use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Producing, Ran, Turn, acks, wait};
use serde_json::Value;
use std::time::Instant;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 12;
/// More than the load sends during a test.
const LINES: usize = 100_000;
/// The exit code of a change that is refused as unsafe.
const UNSAFE: i32 = 11;

/// A node for each letter, which names its rack. The cluster has a topic, and coordinators.
fn start(turn: &Turn, racks: &str) -> Cluster {
    let flags = Vec::from_iter(racks.chars().map(|rack| format!("--rack={rack}")));
    let flags = Vec::from_iter(flags.iter().map(|flag| [flag.as_str()]));
    let cluster =
        Cluster::start_each(turn.dir(), &Vec::from_iter(flags.iter().map(<[&str; 1]>::as_slice)));
    cluster.wait_healthy();
    cluster.create_topic(TOPIC, PARTITIONS, &[]);
    cluster.create_topic("paid", 1, &[]);
    Writer::new(&cluster, "first").commit("paid", 0, &["first"]);
    cluster
}

fn placement(cluster: &Cluster) -> Value {
    cluster.ok("placement -o json").json()
}

fn wait_spread(cluster: &Cluster) {
    wait::until_ok("no rack's loss stops anything", wait::LONG, || {
        let placement = placement(cluster);
        let racks = placement["racks"].as_array().expect("a list");
        let is_safe = racks.len() == 3 && racks.iter().all(|rack| rack["stops"] == "nothing");
        if is_safe && cluster.reasons("rack_crowded").is_empty() {
            Ok(())
        } else {
            Err(placement.to_string())
        }
    });
    cluster.wait_healthy();
}

/// Kills each rack in turn under load, and prints how long after the kill each kind of client had
/// gone on.
fn lose_each_rack(mut cluster: Cluster, racks: &str) {
    let line = |number: usize| format!("order {number}");
    let mut load = Producing::lines(
        &cluster,
        TOPIC,
        (1..=LINES).map(line).collect(),
        100,
        &["--timeout", "60s"],
    );
    let mut old = Writer::new(&cluster, "old");
    assert_eq!(cluster.ok("consume paid --group billing").text(), "first\n");
    for rack in ['a', 'b', 'c'] {
        let members = Vec::from_iter(racks.match_indices(rack).map(|(node, _)| node));
        load.wait_more(20);
        members.iter().for_each(|node| cluster.nodes[*node].kill());
        let killed = Instant::now();
        let done =
            |what: &str| println!("without rack {rack}: {what} after {:.1?}", killed.elapsed());
        old.commit("paid", 0, &["old"]);
        Writer::new(&cluster, &format!("new-{rack}")).commit("paid", 0, &["new"]);
        done("an old and a new transactional producer");
        cluster.dlog(["produce", "paid", "--timeout", "60s"]).stdin("plain\n").ok();
        done("a new producer");
        assert_eq!(cluster.ok("consume paid --group billing").text(), "old\nnew\nplain\n");
        done("a group");
        cluster.ok(&format!("topic create without-{rack} --partitions 3"));
        done("a new topic");
        load.wait_more(20);
        let times =
            Vec::from_iter(load.acks().into_iter().map(|ack| ack.at).filter(|at| *at > killed));
        let pauses = std::iter::once(killed)
            .chain(times.iter().copied())
            .zip(&times)
            .map(|(from, to)| *to - from);
        println!(
            "without rack {rack}: the running producer paused for {:.1?}",
            pauses.max().unwrap_or_default()
        );
        members.iter().for_each(|node| cluster.nodes[*node].start());
        wait_spread(&cluster);
    }
    let acked = load.acks();
    drop(load);
    acks::assert_kept(&acked, &cluster.consume(TOPIC, None), line);
    cluster.finish();
}

#[test]
fn nine_nodes_that_were_formed_zone_by_zone_survive_the_loss_of_each() {
    let turn = Turn::take("zones-formed");
    let cluster = start(&turn, "aaabbbccc");
    wait_spread(&cluster);
    lose_each_rack(cluster, "aaabbbccc");
}

#[test]
fn a_cluster_that_grows_from_one_zone_spreads_over_three() {
    let turn = Turn::take("zones-grown");
    let mut cluster = start(&turn, "aaa");
    let told = cluster.ok("placement").text().to_owned();
    assert!(
        told.contains("the metadata group, 32 coordinators and 13 partitions (orders, paid)"),
        "{told}"
    );
    assert!(told.contains("add 2 nodes in a new rack and 1 node in another new rack"), "{told}");
    assert!(cluster.reasons("rack_crowded").is_empty(), "nothing better is possible yet");
    for rack in "bbcc".chars() {
        let node = cluster.add_with(turn.dir(), &[&format!("--rack={rack}")]);
        cluster.nodes[node].wait_ready();
    }
    wait_spread(&cluster);
    warnings_name_the_protection_that_a_change_loses(&cluster);
    lose_each_rack(cluster, "aaabbcc");
}

/// Repeats a change while it is refused, as it is for a moment whenever the balance moves
/// something.
fn change(cluster: &Cluster, line: &str) -> Ran {
    wait::until_ok(line, wait::LONG, || {
        let ran = cluster.dlog(line.split(' ')).args(["--timeout", "60s"]).run();
        if ran.code == Some(UNSAFE) { Err(ran.to_string()) } else { Ok(ran.expect_code(0)) }
    })
}

fn warnings_name_the_protection_that_a_change_loses(cluster: &Cluster) {
    change(cluster, "node drain n4 --dry-run")
        .expect_says(&["warning: while n4 is stopped, the loss of another rack"]);
    let leaving = change(cluster, "node decommission n4 --dry-run");
    assert!(!leaving.stderr.contains("warning"), "n5 is left in its rack: {leaving}");
    let moved = change(cluster, "partition move paid/0 --replicas n1,n2,n4 --wait");
    moved.expect_says(&["warning: on these nodes, the loss of rack a would stop paid/0"]);
    let warning = cluster.wait_reason("rack_crowded");
    assert!(
        warning["warning"] == true && warning["next"].to_string().contains("partition move paid/0"),
        "{warning}"
    );
    change(cluster, "partition move paid/0 --replicas n1,n6,n4 --wait");
    wait_spread(cluster);
}
