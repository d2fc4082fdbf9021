//! Few file handles: partitions don't need one each, clients are refused in words before the node
//! runs out of them, and a start needs no more than the one before.

use dlog_client::{Client, ClientOptions};
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Turn, Verb, wait};
use std::error::Error;
use std::time::Duration;

const TOPIC: &str = "many";
const PARTITIONS: u32 = 300;
const LINES: usize = 3000;
/// More than a node with so few handles takes.
const CLIENTS: usize = 130;

/// A command line that becomes the one behind it, with so many file handles.
fn with_handles(count: u32) -> Vec<String> {
    ["sh", "-c", &format!("ulimit -n {count}; exec \"$0\" \"$@\"")].map(str::to_string).to_vec()
}

fn limited(options: &NodeOptions, handles: u32) -> NodeOptions {
    NodeOptions { prefix: with_handles(handles), ..options.clone() }
}

/// Clients that ask one node alone, and stay; with what those are told who find no place.
async fn crowd(address: &str) -> (Vec<Client>, Vec<String>) {
    let (mut inside, mut refused) = (Vec::new(), Vec::new());
    for _ in 0..CLIENTS {
        let options = ClientOptions::new([address]).with_timeout(Duration::from_secs(2));
        match Client::connect(options).await {
            Ok(client) => inside.push(client),
            Err(error) if refused.len() < 3 => {
                refused.push(error.source().map_or_else(String::new, ToString::to_string));
            }
            Err(_) => break,
        }
    }
    (inside, refused)
}

#[test]
fn neither_partitions_nor_clients_end_a_node() {
    let turn = Turn::alone("few-handles");
    let nodes =
        [1, 2, 3].map(|number| limited(&NodeOptions::new(turn.dir(), &format!("n{number}")), 256));
    let mut cluster = Cluster::form(nodes.to_vec());
    cluster.create_topic(TOPIC, PARTITIONS, &["--replicas", "3"]);
    let lines: String = (0..LINES).map(|number| format!("{number}\tline {number}\n")).collect();
    let produce = ["produce", TOPIC, "-", "--key-separator", "\t"];
    cluster.dlog(produce).stdin(lines.clone()).ok();

    let address = cluster.nodes[0].options().client_address();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let (inside, refused) = runtime.block_on(crowd(&address));
    eprintln!("{} clients were let in; the next was told: {refused:?}", inside.len());
    assert!(
        inside.len() > 50,
        "half of what a node can share out is for clients: {}",
        inside.len()
    );
    assert!(
        refused.iter().any(|told| told.contains("ulimit -Hn")),
        "it says what to raise: {refused:?}"
    );
    // Whoever is in is served, and so is the log.
    runtime.block_on(inside[0].admin().describe_topic(TOPIC)).expect("served");
    let other = cluster.nodes[1].options().client_address();
    Verb::new(&other, produce).stdin("more\tand one more\n").ok();
    drop(inside);
    drop(runtime);
    wait::until_ok("there is room again", wait::LONG, || {
        let ran = Verb::new(&address, ["topic", "list", "--timeout", "2s"]).run();
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });

    cluster.nodes.iter_mut().for_each(Node::kill);
    for node in &mut cluster.nodes {
        *node = Node::new(limited(node.options(), 160));
        node.start();
    }
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    cluster.wait_in_sync(TOPIC);
    let read = cluster.dlog(["consume", TOPIC, "--format", "%k\\t%v\\n"]).ok();
    let mut found: Vec<&str> = read.text().lines().collect();
    let mut wanted: Vec<&str> = lines.lines().chain(["more\tand one more"]).collect();
    found.sort_unstable();
    wanted.sort_unstable();
    assert!(found == wanted, "{} lines, not {}", found.len(), wanted.len());
    cluster.finish();
}
