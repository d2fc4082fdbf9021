//! Large records in a topic of version 0.5, and under load.

use super::{BYTES, LARGE, assert_reads, text};
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Turn, wait};

#[test]
fn settings_of_version_0_5_wait_until_they_are_set_again() {
    let turn = Turn::take("large-upgrade");
    let mut cluster = crate::old_directories::start_single(&turn, "settings-0.5");
    let (large, settings) = (text(3), format!("{LARGE} --config compression.type=lz4"));
    for step in ["cluster finish-upgrade", "topic alter t --config segment.ms=1d"] {
        cluster.command(step).ok();
        cluster
            .command("produce t")
            .stdin(large.clone())
            .run()
            .expect_code(1)
            .expect_says(&["max.batch.bytes"]);
        let health = cluster.command("cluster health -o json").run().json()["reasons"].to_string();
        assert_eq!(health.matches("topic_setting_inactive").count(), 2, "{step}: {health}");
    }
    cluster.command(&format!("topic alter t {settings}")).ok();
    cluster.command("produce t").stdin(format!("{large}\nlast\n")).ok();
    // The start reads the journal that the old version has made.
    cluster.nodes[0].kill();
    cluster.restart(0);
    assert_reads(&cluster, "t", &["first", &large, "last"]);
    cluster.finish();
}

#[test]
fn eight_producers_and_consumers_lose_none_when_a_leader_dies() {
    const EACH: usize = 4;
    let turn = Turn::alone("large-load");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.command(&format!("topic create t --partitions 8 {LARGE}")).ok();
    cluster.wait_in_sync("t");
    let (leader, large) = (cluster.index_of(&cluster.leader_of("t", 0)), text(4));
    let input =
        String::from_iter((0..EACH).map(|number| format!("{number}{}\n", &large[..BYTES - 1])));
    let mut peaks = Vec::new();
    std::thread::scope(|scope| {
        for partition in 0..8 {
            let producer =
                cluster.command(&format!("produce t --partition {partition}")).stdin(input.clone());
            let consumer =
                cluster.command(&format!("consume t --partition {partition} --follow -n {EACH}"));
            scope.spawn(|| producer.bound(3 * wait::LONG).ok());
            scope.spawn(|| assert!(consumer.bound(3 * wait::LONG).ok().text() == input));
        }
        cluster.command("consume t --follow -n 4 -f %o").ok();
        peaks.push(Memory::of(cluster.nodes[leader].process().pid()).peak >> 20);
        cluster.nodes[leader].kill();
    });
    cluster.restart(leader);
    cluster.wait_in_sync("t");
    peaks.extend(cluster.nodes.iter_mut().map(|node| Memory::of(node.process().pid()).peak >> 20));
    eprintln!("the most memory of each process: {peaks:?} MiB");
    assert!(peaks.iter().all(|peak| *peak < 512), "{peaks:?} MiB exceed sizing.md");
    cluster.finish();
}
