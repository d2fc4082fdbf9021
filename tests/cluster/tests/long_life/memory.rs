//! A node stays within its budget of memory, however many shards it has.

use super::dlog;
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Turn, verb};

const RECORD_BYTES: u64 = 50_000;

fn records(cluster: &Cluster) -> u64 {
    partitions(&cluster.describe("t"))
        .iter()
        .filter_map(|partition| partition["high_watermark"].as_u64())
        .sum()
}

fn stays_within(budget_mib: u64, shards: u32, bytes: u64) {
    let turn = Turn::double("memory-budget");
    let (memory, shards_text) = (format!("{budget_mib}MiB"), shards.to_string());
    let mut cluster =
        Cluster::start_with(&turn, 1, &["--memory", &memory, "--shards", &shards_text]);
    cluster.create_topic("t", shards, &[]);
    let mut readers = ["first", "second"].map(|name| {
        let mut consume = verb::command(&cluster.servers());
        Process::start(
            consume.args(["consume", "t", "--follow", "--format", "%o\\n"]),
            &turn.dir().join(name),
        )
    });
    while records(&cluster) * RECORD_BYTES < bytes {
        dlog(
            &cluster,
            &format!(
                "bench produce --topic t --record-bytes {RECORD_BYTES} --spread record --duration \
                 1s"
            ),
        )
        .ok();
    }
    assert!(readers.iter_mut().all(|reader| reader.ended().is_none()));
    let peak_mib = Memory::of(cluster.nodes[0].process().pid()).peak >> 20;
    eprintln!(
        "{shards} shards have taken {} MB in {peak_mib} MiB",
        records(&cluster) * RECORD_BYTES / 1_000_000
    );
    assert!(peak_mib < budget_mib);

    // This is larger than each share of a shard.
    let large = format!("{}\n", "x".repeat(15_000_000));
    cluster.create_topic("large", 1, &["--config", "max.batch.bytes=16MiB"]);
    dlog(&cluster, "produce large").stdin(large.clone()).ok();
    assert!(dlog(&cluster, "consume large").ok().text() == large);
    cluster.finish();
}

#[test]
fn four_shards_share_256_mib() {
    stays_within(256, 4, 300_000_000);
}

mod long {
    #[test]
    fn sixteen_shards_take_5_gb_in_1_gib() {
        super::stays_within(1024, 16, 5_000_000_000);
    }
}
