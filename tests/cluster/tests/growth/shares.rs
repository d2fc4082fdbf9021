//! New nodes take their share of the bytes, and a stopping node divides its leaderships.

use super::{fill, ok};
use dlog_cluster_tests::usage::Disk;
use dlog_cluster_tests::{Cluster, Turn, wait};

#[test]
fn a_stopping_node_divides_its_leaderships_among_the_others() {
    let turn = Turn::take("divided-leaderships");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 120, &[]);
    cluster.wait_in_sync("t");
    let wait_led = |cluster: &Cluster, nodes: usize, spread: usize| {
        wait::until_ok("the nodes lead about as many each", wait::LONG, || {
            let led = Vec::from_iter(cluster.leaders("t").values().map(Vec::len));
            let is_even = led.iter().all(|count| count.abs_diff(120 / nodes) <= spread);
            if is_even && led.len() == nodes { Ok(()) } else { Err(format!("{led:?}")) }
        });
    };
    wait_led(&cluster, 3, 0);
    assert_eq!(cluster.nodes[0].terminate(), 0);
    wait_led(&cluster, 2, 10);
    cluster.finish();
}

/// Grows three nodes with a topic whose first partitions are busy, beside empty topics. Returns the
/// bytes of the fullest node against the mean, once that is at most 1.25.
pub fn grow(turn: &Turn, nodes: usize, partitions: u32, busy: u32) -> f64 {
    let mut cluster = Cluster::start(turn, 3);
    cluster.create_topic("t", partitions, &[]);
    fill(&cluster, 0..busy, 2_500_000);
    ok(&cluster, "topic create a b c d e f --partitions 3");
    while cluster.nodes.len() < nodes {
        let added = cluster.add(turn.dir());
        cluster.nodes[added].wait_ready();
    }
    let ratio = wait::until_ok("the bytes are spread", 5 * wait::LONG, || {
        let bytes = Vec::from_iter((0..nodes).map(|node| Disk::of(cluster.data_dir(node)).logs));
        let mean = bytes.iter().sum::<u64>() / nodes as u64;
        let ratio = bytes.iter().fold(0.0, |most, it| f64::max(most, *it as f64 / mean as f64));
        // A replica that is on its way counts twice.
        let is_at_rest = bytes.iter().sum::<u64>() < (3 * u64::from(busy) + 1) * 2_550_000;
        if ratio <= 1.25 && is_at_rest { Ok(ratio) } else { Err(format!("{bytes:?}")) }
    });
    cluster.wait_healthy();
    assert_eq!(ok(&cluster, "consume t").text().lines().count(), 2500 * busy as usize);
    cluster.finish();
    ratio
}

#[test]
fn a_fourth_node_takes_its_share_of_the_busy_topic() {
    grow(&Turn::take("fourth-share"), 4, 8, 8);
}
