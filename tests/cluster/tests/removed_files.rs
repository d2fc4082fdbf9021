//! What a node's system takes away from it: files under a running node, and room for them to grow.

use dlog_cluster_tests::cluster::entries;
use dlog_cluster_tests::{Cluster, Input, Node, NodeOptions, Turn, wait};
use std::path::PathBuf;

const TOPIC: &str = "cleaned";

fn segments(cluster: &Cluster) -> Vec<PathBuf> {
    let dirs =
        cluster.log_dirs().into_iter().filter(|(log, _)| log != "0").flat_map(|(_, dirs)| dirs);
    dirs.flat_map(|dir| entries(&dir))
        .filter(|file| file.extension().is_some_and(|end| end == "segment"))
        .collect()
}

#[test]
fn that_are_open_are_saved_with_what_was_acked_into_them() {
    let turn = Turn::take("removed-open");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 1, &[]);
    cluster.dlog(["produce", TOPIC]).stdin("before\n".repeat(100)).ok();
    for node in ["n1", "n2", "n3"] {
        wait::until("it is in the segment", wait::LONG, || {
            (cluster.consume(TOPIC, Some(node)).len() == 100).then_some(())
        });
    }
    let identities = (0..3).map(|node| cluster.data_dir(node).join("identity"));
    segments(&cluster)
        .into_iter()
        .chain(identities)
        .for_each(|file| std::fs::remove_file(file).expect("our own file"));
    cluster.dlog(["produce", TOPIC]).stdin("after\n".repeat(100)).ok();
    wait::until("all say so", wait::LONG, || {
        (cluster.reasons("files_removed").len() == 3).then_some(())
    });
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.wait_healthy();
    assert_eq!(cluster.consume(TOPIC, None).len(), 200);
    cluster.finish();
}

#[test]
fn of_a_new_journal_and_of_the_state_are_saved_or_reported() {
    let turn = Turn::take("removed-journal");
    let mut cluster = Cluster::start(&turn, 1);
    let dir = cluster.data_dir(0).to_owned();
    let files = |folder: &str, kind: &str| {
        Vec::from_iter(
            entries(&dir.join(folder))
                .into_iter()
                .filter(|file| file.extension().is_some_and(|it| it == kind)),
        )
    };
    cluster.create_topic(TOPIC, 1, &[]);
    for (folder, kind) in [("shard-0/journal", "journal"), ("state", "log")] {
        let removed = files(folder, kind);
        removed.iter().for_each(|file| std::fs::remove_file(file).expect("our own file"));
        wait::until("they are back", wait::LONG, || {
            (files(folder, kind).len() >= removed.len()).then_some(())
        });
    }
    cluster.dlog(["produce", TOPIC]).stdin("after\n").ok();
    cluster.nodes[0].kill();
    cluster.restart(0);
    assert_eq!(cluster.consume(TOPIC, None).len(), 1);
    std::fs::remove_file(dir.join("state/CURRENT")).expect("our own file");
    cluster.wait_reason("state_damaged");
}

#[test]
fn that_are_closed_come_back_from_other_replicas_before_anybody_reads_them() {
    let turn = Turn::take("removed-closed");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 1, &["--config", "segment.bytes=64KiB"]);
    for _ in 0..5 {
        cluster.dlog(["produce", TOPIC, "-"]).stdin(Input::sample().first(1000).bytes()).ok();
    }
    cluster.wait_in_sync(TOPIC);
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.restart(0);
    let oldest = segments(&cluster)
        .into_iter()
        .filter(|file| file.starts_with(cluster.data_dir(0)))
        .min()
        .expect("one");
    std::fs::remove_file(&oldest).expect("our own file");
    wait::until("it is back", wait::LONG, || oldest.exists().then_some(()));
    cluster.wait_healthy();
    assert_eq!(cluster.consume(TOPIC, Some("n1")).len(), 5000);
}

#[test]
fn a_limit_of_the_system_is_named_with_its_setting() {
    let turn = Turn::take("system-limits");
    for (number, (limit, setting)) in
        [("-f 1024", "LimitFSIZE="), ("-t 1000", "LimitCPU=")].into_iter().enumerate()
    {
        let prefix = ["bash", "-c", &format!("ulimit {limit} && exec \"$@\""), "bash"]
            .map(str::to_owned)
            .to_vec();
        let mut node = Node::new(NodeOptions {
            prefix,
            ..NodeOptions::new(turn.dir(), &format!("n{number}"))
        });
        node.start();
        wait::until(&format!("it names {setting}"), wait::LONG, || {
            node.stderr().contains(setting).then_some(())
        });
    }
}
