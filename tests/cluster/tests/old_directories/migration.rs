//! A cluster below level 10 raises itself to that level, and serves no client before.

use super::{
    digest, expectations, finish_and_verify, launch_version_0_2, lock_ports, released_cluster,
    unpack,
};
use crate::gaps::run;
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::{Cluster, Node, Turn, Verb, binary, skip, wait};
use std::path::Path;

/// Waits until health says that the migration waits for this.
#[track_caller]
pub fn await_obstacle(cluster: &Cluster, obstacle: &str) {
    wait::until_ok(&format!("the migration waits for {obstacle}"), wait::LONG, || {
        let ran = cluster.dlog(["cluster", "health"]).run();
        let says = |line: &str| line.contains("feature level 10") && line.contains(obstacle);
        if ran.text().lines().any(says) { Ok(()) } else { Err(ran.to_string()) }
    });
}

fn level(cluster: &Cluster) -> u64 {
    run(cluster, "cluster status -o json").json()["level"].as_u64().expect("a number")
}

/// The nodes of version 0.8, before their start.
fn version_0_8(dir: &Path) -> Cluster {
    unpack("ecb056ce", dir);
    let rack = |node: &str| match node {
        "n1" => "a",
        "n2" => "b",
        _ => "c",
    };
    released_cluster(dir, |node| vec![format!("--rack={}", rack(node))])
}

#[track_caller]
fn assert_has_its_records(cluster: &Cluster, dir: &Path) {
    for (topic, wanted) in expectations(dir)["records"].as_object().expect("an object") {
        assert_eq!(&digest(cluster, topic), wanted, "{topic}");
    }
}

/// The backup of version 0.9 would take `unsupported` for a cluster without groups or queues.
#[track_caller]
fn assert_refuses(node: &Node, lines: &[&str]) {
    for line in lines {
        // On a busy machine, the short timeout may pass before the refusal arrives.
        wait::until_ok("the node refuses", wait::LONG, || {
            let command = Verb::new(&node.options().client_address(), line.split(' '));
            let ran = command.args(["--timeout", "1s"]).run();
            assert!(ran.code != Some(0) && !ran.stderr.contains("unsupported"), "{ran}");
            if ran.stderr.contains("serves no client") { Ok(()) } else { Err(ran.to_string()) }
        });
    }
}

#[test]
fn a_compacted_topic_of_version_0_2_can_keep_all_its_records() {
    let _ports = lock_ports();
    let turn = Turn::take("migration-compaction");
    let (cluster, _) = launch_version_0_2(turn.dir());
    let alter = |config: &str| {
        cluster.dlog(["topic", "alter", "latest", "--yes", "--config", config]).run()
    };
    alter("segment.ms=1d").expect_code(1).expect_says(&["finish-upgrade"]);
    assert_eq!(level(&cluster), 3);

    alter("cleanup.policy=delete").expect_code(0);
    cluster.wait_healthy();
    assert_eq!(level(&cluster), 10);
    let described = partitions(&cluster.describe("latest"));
    let written: u64 = described.iter().filter_map(|it| it["high_watermark"].as_u64()).sum();
    let read = run(&cluster, "consume latest -f %o\\n").text().lines().count();
    assert!(written > 0 && read as u64 == written, "{read} of {written} records");
    finish_and_verify(cluster);
}

#[test]
fn it_waits_for_every_member_until_that_is_removed_and_a_new_node_then_joins() {
    let _ports = lock_ports();
    let turn = Turn::take("migration-members");
    let mut cluster = version_0_8(turn.dir());
    // Without a majority, any other node would answer after five seconds.
    cluster.nodes[0].start();
    wait::until("it says for whom it waits", wait::LONG, || {
        cluster.nodes[0].stderr().contains("node n2 doesn't answer").then_some(())
    });
    assert_refuses(&cluster.nodes[0], &["group list", "queue list", "topic create new"]);

    cluster.nodes[1].start();
    await_obstacle(&cluster, "node n3 doesn't answer");
    let finish = || cluster.dlog(["cluster", "finish-upgrade", "--timeout", "60s"]).run();
    finish().expect_code(11).expect_says(&["n3", "node remove"]);
    assert_eq!(level(&cluster), 9);

    run(&cluster, "node remove n3 --force --timeout 60s");
    // The kill meets the migration at some step.
    cluster.nodes.truncate(2);
    cluster.kill_and_start_all();
    assert_eq!(level(&cluster), 10, "version 0.9 can still come back");
    let says = |node: &Node| node.stderr().contains("replicas and leaders may then move");
    assert!(cluster.nodes.iter().any(says));

    // It replays the commands of level 9.
    let mut options = dlog_cluster_tests::NodeOptions::new(turn.dir(), "n4");
    options.flags = vec!["--join".to_owned(), cluster.peers(), "--rack=c".to_owned()];
    cluster.nodes.push(Node::new(options));
    cluster.restart(2);
    cluster.wait_healthy();
    assert_has_its_records(&cluster, turn.dir());
    finish_and_verify(cluster);
}

mod slow {
    use super::*;

    #[test]
    fn beside_version_0_9_at_level_9_a_node_votes_but_leads_nothing() {
        let old = match binary::released() {
            Ok(old) => old,
            Err(why) => return skip("a migration beside version 0.9", &why),
        };
        let _ports = lock_ports();
        let turn = Turn::take("migration-mixed");
        let mut cluster = version_0_8(turn.dir());
        // The node n2 is in the preferred rack.
        [0, 2].into_iter().for_each(|node| cluster.nodes[node].set_binary(&old));
        [0, 1].into_iter().for_each(|node| cluster.nodes[node].start());
        cluster.nodes[0].wait_ready();
        let at_old = |cluster: &Cluster, line: &str| {
            let address = cluster.nodes[0].options().client_address();
            Verb::of(&old, &address, line.split(' ')).args(["--timeout", "60s"])
        };
        at_old(&cluster, "produce reminders").stdin("with the vote of n2\n").ok();
        wait::until("it says for whom it waits", wait::LONG, || {
            cluster.nodes[1].stderr().contains("node n3 doesn't answer").then_some(())
        });
        // A change would find its way to n1, which serves it.
        assert_refuses(&cluster.nodes[1], &["group list", "queue list"]);
        let leaders = |topic: &str| {
            let line = format!("topic describe {topic} -o json");
            let described = partitions(&at_old(&cluster, &line).ok().json());
            Vec::from_iter(described.iter().map(|it| it["leader"].as_str().map(str::to_owned)))
        };
        wait::until("n1 leads all partitions", wait::LONG, || {
            leaders("flights").iter().all(|it| it.as_deref() == Some("n1")).then_some(())
        });
        // Here n2 has the longer logs, so n1 can't win either.
        assert!(leaders("__coordinator").iter().all(Option::is_none));

        cluster.restart(2);
        cluster.nodes[1].wait_ready();
        wait::until("the leaders are in rack b", wait::LONG, || {
            cluster.leaders("flights").keys().eq(["n2"]).then_some(())
        });
        assert_eq!(level(&cluster), 10);
        assert_eq!(cluster.nodes[1].terminate(), 0);
        cluster.nodes[1].set_binary(&old);
        cluster.restart(1);
        cluster.wait_healthy();
        assert_eq!(digest(&cluster, "flights"), expectations(turn.dir())["records"]["flights"]);
        cluster.finish();
    }
}
