//! The registry while nodes race and die.

use super::{Api, avro, record};
use dlog_cluster_tests::{Cluster, Node, Turn, wait};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const CLIENTS: usize = 8;
const SCHEMAS: usize = 1_000;
const KILLS: usize = 4;

/// The answer, unless the node is down or asks for a retry.
fn try_register(address: &str, subject: &str, body: &str) -> Option<Value> {
    let mut socket = TcpStream::connect(address).ok()?;
    socket.set_read_timeout(Some(wait::LONG)).ok()?;
    let request = format!(
        "POST /subjects/{subject}/versions HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).ok()?;
    let json: Value = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
    assert!(json["id"].is_u64() || json["error_code"] == 50301, "{answer}");
    json["id"].is_u64().then_some(json)
}

/// Two clients register each schema at about the same time, in two spellings and at two nodes.
fn register_share(client: usize, addresses: &[String], done: &AtomicUsize) -> Vec<(usize, u64)> {
    let one = |number: usize| {
        let text = record(&format!("R{number}"), &[]).replace(',', [",", ", "][client % 2]);
        // Half of the pairs share a subject too.
        let subject = format!("s{number}-{}", client % 2 * (number / 4 % 2));
        let mut nodes = addresses.iter().cycle().skip(client + number);
        let body = json!({"schema": text}).to_string();
        let answer = wait::until("a node registers it", wait::LONG, || {
            try_register(nodes.next()?, &subject, &body)
        });
        assert_eq!(answer["version"], 1, "{answer}");
        done.fetch_add(1, Ordering::Relaxed);
        (number, answer["id"].as_u64().expect("an id"))
    };
    (client / 2..SCHEMAS).step_by(CLIENTS / 2).map(one).collect()
}

#[test]
fn equal_schemas_get_one_id_and_others_never_share_it_while_leaders_are_killed() {
    let turn = Turn::double("registry-race");
    let mut cluster = Cluster::start(&turn, 3);
    let addresses =
        Vec::from_iter(cluster.nodes.iter().map(|node| node.options().client_address()));
    let (addresses, done) = (&addresses, &AtomicUsize::new(0));
    let answers = std::thread::scope(|scope| {
        let clients = Vec::from_iter(
            (0..CLIENTS).map(|client| scope.spawn(move || register_share(client, addresses, done))),
        );
        for kill in 1..=KILLS {
            let is_due = || done.load(Ordering::Relaxed) >= kill * 2 * SCHEMAS / (KILLS + 1);
            wait::until("clients advance", 10 * wait::LONG, || {
                (is_due() || clients.iter().all(|it| it.is_finished())).then_some(())
            });
            let leader = cluster.index_of(&cluster.leader_of("_schemas", 0));
            cluster.nodes[leader].kill();
            cluster.restart(leader);
        }
        Vec::from_iter(clients.into_iter().flat_map(|client| client.join().expect("it succeeds")))
    });
    let by_number = BTreeMap::from_iter(answers.iter().copied());
    assert!(answers.iter().all(|(number, id)| by_number[number] == *id), "a schema has two ids");
    assert_eq!(BTreeMap::from_iter(answers.iter().map(|(number, id)| (id, number))).len(), SCHEMAS);
    for node in &cluster.nodes {
        let all = Api::of(node).call("GET /schemas");
        assert_eq!(all.as_array().map(Vec::len), Some(SCHEMAS * 3 / 2));
        for version in all.as_array().into_iter().flatten() {
            let schema: Value =
                serde_json::from_str(version["schema"].as_str().expect("text")).expect("JSON");
            let number: usize =
                schema["name"].as_str().and_then(|name| name[1..].parse().ok()).expect("a number");
            assert_eq!(version["id"], by_number[&number]);
        }
    }
    cluster.finish();
}

#[test]
fn without_a_majority_known_ids_are_served_and_nothing_is_called_missing() {
    let turn = Turn::take("registry-outage");
    let mut cluster = Cluster::start(&turn, 3);
    let mut api = Api::of(&cluster.nodes[0]);
    api.register("s", &avro("A", &[]));
    api.call("GET /subjects");
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    assert_eq!(api.0.ask("GET /schemas/ids/1", "", "").json(200)["schema"], record("A", &[]));
    assert_eq!(api.0.ask("GET /schemas/ids/2", "", "").json(503)["error_code"], 50301);
    cluster.restart(1);
    assert_eq!(api.register("t", &avro("B", &[])), 2);
}

#[test]
fn a_known_id_needs_no_other_node_for_a_second() {
    let turn = Turn::take("registry-recent");
    let mut cluster = Cluster::start(&turn, 3);
    let mut api = Api::of(&cluster.nodes[0]);
    assert_eq!(api.register("a", &avro("A", &[])), 1);
    // A lookup that asks the others waits a second for them. A slow machine may need several
    // attempts.
    wait::until("a lookup doesn't wait", wait::LONG, || {
        api.call("GET /subjects");
        cluster.nodes[1..].iter_mut().for_each(Node::pause);
        let began = Instant::now();
        assert_eq!(api.call("GET /schemas/ids/1")["schema"], record("A", &[]));
        let took = began.elapsed();
        cluster.nodes[1..].iter_mut().for_each(Node::resume);
        (took < Duration::from_secs(1)).then_some(())
    });
    api.call("GET /subjects");
    assert_eq!(Api::of(&cluster.nodes[1]).register("b", &avro("B", &[])), 2);
    assert_eq!(
        api.call("GET /schemas/ids/2")["schema"],
        record("B", &[]),
        "a new id is found at once"
    );
    cluster.finish();
}
