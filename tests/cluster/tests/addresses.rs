//! Nodes that start with their data under new addresses are found again, by nodes and by clients.
//! Strangers and copies of directories are not.

use crate::put_back::copy;
use crate::security::Secured;
use dlog_client::Login;
use dlog_cluster_tests::cluster::Moved;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Ran, Turn, Verb, verb, wait};
use kafka_protocol::messages::MetadataRequest;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::Stdio;

pub const TOPIC: &str = "t";
const NEEDS_OPERATOR: i32 = 12;

/// Writes numbers, a record for each.
pub fn produce(cluster: &Cluster, numbers: Range<usize>) {
    let lines: String = numbers.map(|number| format!("{number}\n")).collect();
    cluster.dlog(["produce", TOPIC, "--timeout", "60s"]).stdin(lines).ok();
}

/// Every node that runs has the numbers below `count`, each once, and every such node knows the
/// addresses of all.
#[track_caller]
pub fn assert_found(cluster: &Cluster, count: usize) {
    let running = || cluster.nodes.iter().filter(|node| node.is_started()).map(Node::options);
    let expected = BTreeSet::from_iter(
        running().map(|o| [o.name.clone(), o.client_address(), o.peer_address()]),
    );
    for asked in running() {
        wait::until_ok(
            &format!("{} knows all nodes and has all records", asked.name),
            wait::LONG,
            || {
                let dlog =
                    |args: &[&str]| cluster.dlog(args).args(["-s", &asked.client_address()]).run();
                let (listed, read) = (
                    dlog(&["node", "list", "-o", "json"]),
                    dlog(&["consume", TOPIC, "--node", &asked.name]),
                );
                if listed.code != Some(0) || read.code != Some(0) {
                    return Err(format!("{listed}\n{read}"));
                }
                let nodes = listed.json();
                let alive =
                    nodes.as_array().expect("a list").iter().filter(|node| node["alive"] == true);
                let known = alive.map(|node| {
                    ["name", "address", "peer_address"]
                        .map(|key| node[key].as_str().expect(key).to_owned())
                });
                let mut numbers = Vec::from_iter(
                    read.text().lines().map(|line| line.parse::<usize>().expect("a number")),
                );
                numbers.sort_unstable();
                let is_right =
                    BTreeSet::from_iter(known) == expected && numbers.iter().copied().eq(0..count);
                if is_right { Ok(()) } else { Err(format!("{listed}\n{numbers:?}")) }
            },
        );
    }
}

/// Kafka's clients get the present addresses from n1, and its HTTP gateway reaches every leader.
#[track_caller]
fn assert_clients_follow(cluster: &Cluster, login: &Login, first: usize) {
    let asked = &cluster.nodes[0];
    let expected =
        BTreeSet::from_iter(cluster.nodes.iter().map(|node| node.options().client_address()));
    let mut kafka = Kafka::with_login(asked, Some(login));
    wait::until_ok("Kafka's metadata has the new addresses", wait::LONG, || {
        let brokers = kafka.ask(9, &MetadataRequest::default()).brokers;
        let told = BTreeSet::from_iter(
            brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)),
        );
        if told == expected { Ok(()) } else { Err(format!("{told:?}")) }
    });
    let mut http = Http::with_login(asked, Some(login));
    for partition in 0..3 {
        let request = format!("POST /v1/topics/{TOPIC}/records?partition={partition}");
        http.ask(&request, JSON, &format!(r#"[{{"value":"{}"}}]"#, first + partition)).json(200);
    }
}

#[test]
fn one_node_moves_and_then_all_of_a_closed_cluster() {
    let turn = Turn::take("addresses");
    let mut secured = Secured::closed(&turn, 3);
    secured.cluster.create_topic(TOPIC, 3, &["--replicas", "3"]);
    let login = secured.user("shop", "--write t --read t");
    let producing = secured.producing("shop", TOPIC, 100);
    let (login_file, cluster) = (secured.path("shop.login"), &mut secured.cluster);
    assert_clients_follow(cluster, &login, 100);

    // A producer, a reader of this very node and n1's gateway have its old address. Its certificate
    // doesn't name the new host.
    let mut reader = verb::command(&cluster.servers());
    reader.args([
        "consume",
        TOPIC,
        "--node",
        "n3",
        "--follow",
        "--count",
        "106",
        "--timeout",
        "60s",
    ]);
    let mut reader =
        reader.args(["--login", &login_file]).stdout(Stdio::piped()).spawn().expect("dlog runs");
    let mut read = BufReader::new(reader.stdout.take().expect("piped")).lines();
    assert!(read.next().is_some(), "the reader has begun");
    assert_eq!(cluster.nodes[2].terminate(), 0);
    cluster.nodes[2].options_mut().host = "127.0.0.2".to_owned();
    cluster.restart_moved(&[2], Moved::AllPorts);
    producing.finish(wait::LONG).assert_all_acked(100);
    assert_clients_follow(cluster, &login, 103);
    assert_eq!(1 + read.count(), 106, "the reader follows the node");
    assert!(reader.wait().expect("it has ended").success());
    assert_found(cluster, 106);

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.restart_moved(&[0, 1, 2], Moved::AllPorts);
    assert_clients_follow(cluster, &login, 106);
    assert_found(cluster, 109);
    cluster.wait_healthy();
    secured.cluster.finish();
}

/// Runs a copy of n3's directory as it is now, on ports of its own, once `between` is done.
fn run_copy(cluster: &Cluster, turn: &Turn, between: impl FnOnce()) -> Ran {
    let n3 = cluster.nodes[2].options();
    let options = NodeOptions {
        initial_cluster: n3.initial_cluster.clone(),
        ..NodeOptions::new(&turn.dir().join("copy"), "n3")
    };
    wait::until_ok("the directory is copied", wait::LONG, || {
        let _ = std::fs::remove_dir_all(&options.data_dir);
        copy(&n3.data_dir, &options.data_dir).map_err(|error| error.to_string())
    });
    between();
    Verb::new("", options.args()).bound(wait::LONG).run().expect_code(NEEDS_OPERATOR)
}

#[test]
fn no_stranger_and_no_copy_takes_the_place_of_a_node() {
    let turn = Turn::take("addresses-refused");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 1, &["--replicas", "3"]);
    produce(&cluster, 0..10);
    assert_found(&cluster, 10);

    // This copy lacks nothing, unless the node has just synced something.
    wait::until_ok("a complete copy is refused", wait::LONG, || {
        let ran = run_copy(&cluster, &turn, || {});
        if ran.stderr.contains("n3 is still running at") { Ok(()) } else { Err(ran.to_string()) }
    });
    let go_on = || {
        produce(&cluster, 10..20);
        assert_found(&cluster, 20);
    };
    run_copy(&cluster, &turn, go_on).expect_says(&["refuses this start", "old copy"]);

    // An empty directory, and the n3 of another cluster, which is given the list of this one.
    let list = cluster.nodes[2].options().initial_cluster.clone();
    let empty = NodeOptions {
        initial_cluster: list.clone(),
        ..NodeOptions::new(&turn.dir().join("empty"), "n3")
    };
    Verb::new("", empty.args())
        .bound(wait::LONG)
        .run()
        .expect_code(NEEDS_OPERATOR)
        .expect_says(&["wiped or new"]);
    let mut other = Cluster::start_in(&turn.dir().join("other"), 3, &[]);
    other.nodes.iter_mut().for_each(Node::kill);
    other.nodes[2].options_mut().initial_cluster = list;
    other.nodes[2].start();
    wait::until("the stranger is refused", wait::LONG, || {
        cluster.nodes[0].stderr().contains("n3 belongs to another cluster").then_some(())
    });
    assert_found(&cluster, 20);

    // None of them has spoilt the node's own next start.
    cluster.nodes[2].kill();
    cluster.restart_moved(&[2], Moved::PeerPort);
    produce(&cluster, 20..30);
    assert_found(&cluster, 30);
    assert!(!other.nodes[2].process().stderr().lines().any(|line| line == "ready"));
    cluster.finish();
}
