//! A leader's links lose large packets, as in a tunnel with a wrong MTU.

use dlog_cluster_tests::{Cluster, Hosts, Turn, Verb, hosts, wait};
use std::time::Instant;

const TOPIC: &str = "narrow";

#[test]
fn a_leader_that_cannot_commit_gives_way_until_large_messages_pass() {
    if !hosts::enter(
        "slow::half_broken::links::a_leader_that_cannot_commit_gives_way_until_large_messages_pass",
    ) {
        return;
    }
    let turn = Turn::take("narrow-links");
    let hosts = Hosts::new(turn.dir(), 3);
    let cluster = Cluster::form((0..3).map(|host| hosts.node_options(turn.dir(), host)).collect());
    cluster.create_topic(TOPIC, 1, &["--replicas", "3"]);
    cluster.wait_healthy();
    let name = cluster.leader_of(TOPIC, 0);
    let sick = cluster.index_of(&name);
    let others = [(sick + 1) % 3, (sick + 2) % 3];
    for other in others {
        hosts.narrow(sick, other);
        hosts.narrow(other, sick);
    }

    let well = cluster.nodes[others[0]].options().client_address();
    let write = || {
        Verb::new(&well, ["produce", TOPIC, "--timeout", "40s"])
            .stdin("x".repeat(5_000) + "\n")
            .ok()
    };
    let began = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(write);
        assert_eq!(cluster.wait_reason("writes_stalled")["subject"], format!("{TOPIC}/0"));
    });
    eprintln!("narrow links: the write took {:?}", began.elapsed());
    let link = cluster.wait_reason("link_blocked");
    assert!(link["subject"].as_str().is_some_and(|link| link.contains(&name)), "{link}");

    let term = || {
        Verb::new(&well, ["topic", "describe", TOPIC, "-o", "json"]).ok().json()["partitions"][0]["term"].clone()
    };
    let before = term();
    (0..20).for_each(|_| drop(write()));
    assert_eq!(term(), before);

    hosts.heal();
    wait::until("it leads again", wait::LONG, || {
        (cluster.leader_of(TOPIC, 0) == name).then_some(())
    });
    cluster.wait_healthy();
    assert_eq!(cluster.consume(TOPIC, None).len(), 21);
    cluster.finish();
}
