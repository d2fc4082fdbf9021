//! Clients leave a node that reaches no other, whether its packets are dropped or rejected. A last
//! survivor looks the same to itself, and stays readable.

use super::cut_links::{metadata_of, start};
use dlog_cluster_tests::http::{EVENTS, Http};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Hosts, Turn, Verb, binary, hosts, verb, wait};
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// A `dlog consume --follow`.
struct Follower {
    process: Process,
    output: PathBuf,
}

impl Follower {
    fn start(binary: &Path, servers: &str, flags: &str, output: PathBuf) -> Follower {
        // A shell opens the file, since `Process` gives a program no standard output.
        let redirect = ["sh", "-c", "exec \"$@\" >\"$0\"", &output.display().to_string()];
        let mut command = verb::command_behind(&redirect.map(str::to_owned), binary, servers);
        command.args(["consume", "orders", "--follow"]).args(flags.split(' '));
        File::create(&output).expect("a new file");
        Follower { process: Process::start(&mut command, &output.with_extension("stderr")), output }
    }

    #[track_caller]
    fn wait_for(&self, value: &str) {
        wait::until_ok(&format!("{} has {value}", self.output.display()), wait::LONG, || {
            let read = std::fs::read_to_string(&self.output).expect("it is there");
            if read.lines().any(|line| line == value) { Ok(()) } else { Err(self.process.stderr()) }
        });
    }
}

/// An event may have only a position.
fn next_value(events: &mut Http) -> Value {
    wait::until("an event has a record", wait::LONG, || {
        events.event().1.get(0).map(|record| record["value"].clone())
    })
}

fn readers_go_on_elsewhere(turn: &Turn, isolate: fn(&Hosts, usize, usize)) {
    let (hosts, cluster) = start(turn, 3);
    // The first replica is the one that a client tries first, after the leader.
    let first = cluster.describe("orders")["partitions"][0]["replicas"][0].take();
    let name = first.as_str().expect("a name");
    let alone = cluster.index_of(name);
    let others = [(alone + 1) % 3, (alone + 2) % 3];
    cluster.dlog(["partition", "transfer", "orders/0", "--to", name, "--wait"]).ok();
    cluster.produce("orders -p 0 --timeout 60s", "before\n");

    let new = binary::dlog();
    let flags = ["-p 0", "--group one", "--group shared --share", "-p 0 --read linearizable"];
    let mut kinds = Vec::from(flags.map(|flags| (new.clone(), flags)));
    kinds.extend(binary::released().ok().map(|old| (old, "-p 0")));
    let mut followers = Vec::new();
    for (number, (binary, flags)) in kinds.iter().enumerate() {
        let output = turn.dir().join(format!("follower-{number}"));
        let flags = format!("{flags} --timeout 60s");
        followers.push(Follower::start(binary, &cluster.servers(), &flags, output));
    }
    let mut events = Http::to(&cluster.nodes[others[0]]);
    events.send("GET /v1/topics/orders/records?partition=0&from=earliest", EVENTS, "");
    assert_eq!(events.head().status, 200);
    assert_eq!(next_value(&mut events), "before");
    followers.iter().for_each(|follower| follower.wait_for("before"));

    for other in others {
        isolate(&hosts, alone, other);
        isolate(&hosts, other, alone);
    }
    let began = Instant::now();
    let healthy = cluster.nodes[others[0]].options().client_address();
    Verb::new(&healthy, "produce orders -p 0 --timeout 60s".split(' ')).stdin("after\n").ok();
    followers.iter().for_each(|follower| follower.wait_for("after"));
    assert_eq!(next_value(&mut events), "after");
    eprintln!("all readers went on after {:.1?}", began.elapsed());

    // Kafka's clients ask another node for metadata once their connection ends.
    let mut kafka = Kafka::to(&cluster.nodes[alone]);
    wait::until("the connection ends", wait::LONG, || {
        kafka.try_ask(12, &metadata_of("orders")).err()
    });
    hosts.heal();
    cluster.wait_healthy();
    cluster.finish();
}

#[test]
fn readers_leave_a_node_whose_packets_are_dropped() {
    if hosts::enter("slow::isolation::readers_leave_a_node_whose_packets_are_dropped") {
        readers_go_on_elsewhere(&Turn::take("isolated-drop"), Hosts::cut);
    }
}

#[test]
fn readers_leave_a_node_whose_packets_are_rejected() {
    if hosts::enter("slow::isolation::readers_leave_a_node_whose_packets_are_rejected") {
        readers_go_on_elsewhere(&Turn::take("isolated-reject"), Hosts::reject);
    }
}

#[test]
fn a_last_survivor_stays_readable_and_its_reader_is_warned_once() {
    const WARNING: &str = "this reader may be behind";
    let turn = Turn::take("survivor-follows");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("orders", 4, &[]);
    cluster.produce("orders -p 0", "before\n");
    let follow = |cluster: &Cluster, flags: &str, name: &str| {
        Follower::start(&binary::dlog(), &cluster.servers(), flags, turn.dir().join(name))
    };
    let earlier = follow(&cluster, "--node n1", "earlier");
    earlier.wait_for("before");
    let mut events = Http::to(&cluster.nodes[0]);
    events.send("GET /v1/topics/orders/records?partition=3", EVENTS, "");
    assert_eq!(events.head().status, 200);
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();

    let later = follow(&cluster, "--node n1", "later");
    later.wait_for("before");
    for follower in [&earlier, &later] {
        wait::until("it is warned", wait::LONG, || {
            follower.process.stderr().contains(WARNING).then_some(())
        });
    }
    cluster.dlog(["cluster", "backup", "--node", "n1"]).args([turn.dir().join("backup")]).ok();
    let described = Kafka::to(&cluster.nodes[0]).ask(12, &metadata_of("orders"));
    let leaders = described.topics[0].partitions.iter().map(|partition| partition.leader_id.0);
    assert!(leaders.eq([-1; 4]), "it guesses no leader: {described:?}");

    wait::until("the event stream is warned", wait::LONG, || {
        events.event().1.to_string().contains("this stream may be behind").then_some(())
    });

    cluster.restart(1);
    cluster.produce("orders -p 3 --timeout 60s", "after\n");
    for follower in [&earlier, &later] {
        follower.wait_for("after");
        assert_eq!(follower.process.stderr().matches(WARNING).count(), 1);
    }
    assert_eq!(next_value(&mut events), "after", "no second warning comes");
    cluster.restart(2);
    cluster.finish();
}
