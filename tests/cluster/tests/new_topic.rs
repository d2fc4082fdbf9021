//! A topic made while a node is down: its partitions go where somebody answers.

use dlog_cluster_tests::{Cluster, Turn};

const TOPIC: &str = "alone";
/// As many as would meet each of three nodes twice.
const PARTITIONS: u32 = 6;

#[test]
fn avoids_a_node_that_does_not_answer() {
    let turn = Turn::take("new-topic");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.wait_healthy();
    cluster.nodes[1].kill();
    // One replica each: a partition on the dead node would have no leader.
    cluster.create_topic(TOPIC, PARTITIONS, &["--replicas", "1"]);
    let leaders = cluster.leaders(TOPIC);
    assert!(!leaders.contains_key("n2"), "{leaders:?}");
    assert_eq!(
        leaders.values().map(Vec::len).collect::<Vec<_>>(),
        [3, 3],
        "evenly over the others"
    );
    for partition in 0..PARTITIONS {
        cluster.dlog(["produce", TOPIC, "-p", &partition.to_string()]).stdin("here\n").ok();
    }
    cluster.restart(1);
    cluster.wait_healthy();
    cluster.finish();
}
