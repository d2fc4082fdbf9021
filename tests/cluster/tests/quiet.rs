//! The log of a node that is well: nothing that calls for somebody, and no line for each partition.

use dlog_cluster_tests::{Cluster, Turn, wait};
use rustix::process::Signal;

const PARTITIONS: u32 = 200;
/// Of one node in one life, whatever the number of partitions.
const LINES_MAX: usize = 30;

/// What a node said that somebody should know of. That it has few file handles is this machine's
/// fault.
fn warnings(said: &str) -> Vec<&str> {
    let warns = |line: &&str| [" WARN ", " ERROR "].iter().any(|level| line.contains(level));
    said.lines().filter(warns).filter(|line| !line.contains("few file handles")).collect()
}

#[test]
fn a_healthy_cluster_forms_restarts_and_stops_without_a_warning() {
    let turn = Turn::take("quiet");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("many", PARTITIONS, &[]);
    cluster.dlog(["produce", "many"]).stdin("a record\n").ok();
    assert_eq!(cluster.nodes[1].terminate(), 0);
    cluster.restart(1);
    cluster.wait_in_sync("many");
    let names = "creating replicas of partitions on this node count=200";
    wait::until("the log counts the partitions", wait::LONG, || {
        cluster.nodes[0].stderr().contains(names).then_some(())
    });
    for node in &mut cluster.nodes {
        node.process().signal(Signal::TERM);
    }
    for node in &mut cluster.nodes {
        assert_eq!(node.wait_end(), 0);
        let (name, said) = (node.name(), node.stderr());
        assert!(warnings(&said).is_empty(), "{name} warns of {:#?}", warnings(&said));
        let lives = said.lines().filter(|line| *line == "ready").count();
        assert!(said.lines().count() <= LINES_MAX * lives, "{name} says too much:\n{said}");
    }
}
