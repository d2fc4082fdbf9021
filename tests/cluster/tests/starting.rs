//! What a node's ports say while it can't take writes: it lives, and names whom it waits for, so
//! that no supervisor restarts it for ever and no client hangs.

use crate::wire;
use dlog_cluster_tests::scrape::{self, Scrape};
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Turn, Verb, binary, skip, verb, wait};
use std::path::Path;
use std::process::Command;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// A page of the port for HTTP, as soon as that is bound: status and text.
fn page(node: &Node, path: &str) -> (u16, String) {
    let answer = wait::until_ok("the port for HTTP is bound", wait::LONG, || {
        scrape::get(node.options().ops, path, "*/*")
            .map_err(|error| format!("{error}; it said:\n{}", node.stderr()))
    });
    (answer.status, answer.body)
}

/// Waits until `/readyz` says 503 with such a text, and checks what all else says meanwhile.
fn assert_waits(node: &Node, says: &[&str], not: &[&str]) {
    let text =
        wait::until_ok("it says what it waits for", wait::LONG, || match page(node, "/readyz") {
            (503, text)
                if says.iter().all(|part| text.contains(part))
                    && !not.iter().any(|part| text.contains(part)) =>
            {
                Ok(text)
            }
            other => Err(format!("{other:?}")),
        });
    eprintln!("{}: {}", node.name(), text.trim());
    assert_eq!(page(node, "/livez").0, 200);
    assert_eq!(health(node), ServingStatus::NotServing);
    assert!(Scrape::of(node).value("dlog_ready") < 0.5);
}

fn health(node: &Node) -> ServingStatus {
    wire::run(async {
        let mut client = HealthClient::new(wire::channel(&node.options().client_address()).await);
        client.check(HealthCheckRequest::default()).await.expect("an answer").into_inner().status()
    })
}

#[test]
fn a_founder_lives_and_names_whom_it_waits_for() {
    let turn = Turn::take("starting");
    let mut options: Vec<NodeOptions> =
        ["n1", "n2", "n3"].map(|name| NodeOptions::new(turn.dir(), name)).into();
    let list: Vec<String> =
        options.iter().map(|o| format!("{}=127.0.0.1:{}", o.name, o.peer)).collect();
    options.iter_mut().for_each(|o| o.initial_cluster = Some(list.join(",")));
    let mut cluster = Cluster { nodes: options.into_iter().map(Node::new).collect(), login: None };
    cluster.nodes[0].start();
    assert_waits(&cluster.nodes[0], &["n2", "n3"], &["n1"]);
    // A client is told at once, and why.
    let address = cluster.nodes[0].options().client_address();
    Verb::new(&address, ["topic", "list", "--timeout", "1s"])
        .run()
        .expect_code(1)
        .expect_says(&["n2", "n3"]);
    cluster.nodes[1].start();
    assert_waits(&cluster.nodes[0], &["n3"], &["n2"]);

    cluster.nodes[2].start();
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    for node in &cluster.nodes {
        assert_eq!(
            (page(node, "/readyz").0, health(node)),
            (200, ServingStatus::Serving),
            "{}",
            node.name()
        );
    }
    // Without a majority the last one lives, and isn't ready.
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    assert_waits(&cluster.nodes[0], &["no leader"], &[]);
    // One that starts where nobody else is up runs, and says what it lacks.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    assert_waits(&cluster.nodes[0], &["majority"], &[]);
    cluster.nodes[1].start();
    cluster.nodes[0].wait_ready();
    assert_eq!(cluster.nodes[0].terminate(), 0);
}

#[test]
fn one_that_joins_names_whom_it_asks() {
    let turn = Turn::take("starting-join");
    let silent = NodeOptions::new(turn.dir(), "n1");
    let flags = vec!["--join".to_string(), format!("127.0.0.1:{}", silent.peer)];
    let mut node = Node::new(NodeOptions { flags, ..NodeOptions::new(turn.dir(), "n2") });
    node.start();
    assert_waits(&node, &["join", &silent.peer.to_string()], &[]);
    assert_eq!(node.terminate(), 0, "it can be stopped while it waits");
}

/// What a command line begins with so that `localhost` has an address of each family, as on most
/// machines; `None`: that can't be had.
fn behind_two_addresses(dir: &Path) -> Option<Vec<String>> {
    let hosts = dir.join("hosts");
    std::fs::write(&hosts, "::1 localhost\n127.0.0.1 localhost\n").expect("written");
    let line = format!("mount --bind '{}' /etc/hosts && exec \"$@\"", hosts.display());
    let prefix = ["unshare", "--mount", "sh", "-c", &line, "sh"].map(str::to_string);
    let tried = Command::new(&prefix[0]).args(&prefix[1..]).arg("true").output();
    let can = tried.is_ok_and(|ran| ran.status.success())
        && std::net::TcpListener::bind("[::1]:0").is_ok();
    if !can {
        skip(
            "starting::a_name_means_all_its_addresses",
            "it takes IPv6, and root to give this test a hosts file of its own",
        );
    }
    can.then(|| prefix.to_vec())
}

#[test]
fn a_name_means_all_its_addresses() {
    let turn = Turn::take("starting-localhost");
    let Some(prefix) = behind_two_addresses(turn.dir()) else { return };
    let started = |name: &str, host: &str| {
        let options = NodeOptions {
            host: host.to_string(),
            prefix: prefix.clone(),
            ..NodeOptions::new(turn.dir(), name)
        };
        let mut node = Node::new(options);
        node.start();
        node.wait_ready();
        node
    };
    let mut node = started("n1", "localhost");
    for (number, host) in ["127.0.0.1", "::1"].into_iter().enumerate() {
        let NodeOptions { client, peer, ops, .. } = node.options();
        for port in [*client, *peer, *ops] {
            let taken = std::net::TcpStream::connect((host, port));
            taken.unwrap_or_else(|error| panic!("{host} port {port}: {error}"));
        }
        let server = if host.contains(':') {
            format!("[{host}]:{client}")
        } else {
            format!("{host}:{client}")
        };
        Verb::new(&server, ["topic", "create", &format!("t{number}")]).ok();
    }
    assert_eq!(node.terminate(), 0);

    // The other way round, a client tries the addresses of a name until one takes it.
    for (name, host) in [("n2", "127.0.0.1"), ("n3", "[::1]")] {
        let mut node = started(name, host);
        let mut client = verb::command_behind(
            &prefix,
            &binary::dlog(),
            &format!("localhost:{}", node.options().client),
        );
        let ran = client.args(["topic", "create", "t"]).output().expect("dlog runs");
        assert!(ran.status.success(), "{host}: {}", String::from_utf8_lossy(&ran.stderr));
        assert_eq!(node.terminate(), 0);
    }
}
