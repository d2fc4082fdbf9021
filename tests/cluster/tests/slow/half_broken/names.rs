//! A name server is silent, so every lookup takes a second.

use dlog_cluster_tests::hosts::cover;
use dlog_cluster_tests::{Cluster, Hosts, NodeOptions, Turn, hosts};
use std::net::UdpSocket;

#[test]
fn a_rolling_restart_survives_slow_lookups() {
    if !hosts::enter("slow::half_broken::names::a_rolling_restart_survives_slow_lookups") {
        return;
    }
    let turn = Turn::take("slow-names");
    let _network = Hosts::new(turn.dir(), 0);
    let _silent = UdpSocket::bind("127.0.0.1:53").expect("the network is our own");
    cover(turn.dir(), "hosts", "127.0.0.1 localhost\n");
    cover(
        turn.dir(),
        "resolv.conf",
        "nameserver 127.0.0.1\nsearch .\noptions timeout:1 attempts:1\n",
    );
    let sources = cover(turn.dir(), "nsswitch.conf", "hosts: files\n");
    let named = |n| NodeOptions {
        host: "localhost".to_owned(),
        ..NodeOptions::new(turn.dir(), &format!("n{n}"))
    };
    let mut cluster = Cluster::form((1..=3).map(named).collect());
    cluster.create_topic("named", 1, &[]);

    std::fs::write(sources, "hosts: dns files\n").expect("a small file");
    for node in 0..2 {
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.restart(node);
    }
    cluster.dlog(["produce", "named"]).stdin("one\n").ok();
    let warning = cluster.wait_reason("name_lookup");
    assert!(
        warning["detail"]
            .as_str()
            .is_some_and(|detail| detail.contains("localhost: its lookup takes")),
        "{warning}"
    );
    cluster.wait_healthy();
    cluster.finish();
}
