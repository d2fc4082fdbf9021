//! What old records cost to read, with 30 ms added to each request as by a distant store.

use super::load::Load;
use super::{MB, MIB, offload, scaled, start};
use crate::tier::TOPIC;
use dlog_cluster_tests::cloud::Cloud;
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Turn, full};
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(30);
const RECORD_BYTES: u64 = 32 << 10;

#[test]
fn one_reader_is_fast() {
    let turn = Turn::alone("tier-one-reader");
    let Some(cloud) = Cloud::s3_apart() else { return };
    let cluster = start(&turn, &cloud, 1, &["--tier-rate", "1GiB"]);
    let mut load = Load::create(&cluster, TOPIC, 1, RECORD_BYTES);
    load.fill(scaled(500 * MB));
    offload(&cluster, TOPIC);

    cloud.proxy.delay(DELAY);
    let before = cloud.proxy.traffic();
    // The command is optimised, and this test's own client isn't.
    let read = cluster.dlog(["consume", TOPIC, "--format", "%o\\n"]).ok();
    assert_eq!(read.text().lines().count() as u64, load.bytes() / RECORD_BYTES);
    let speed = (load.bytes() / MB) as f64 / read.took.as_secs_f64();
    let requests = cloud.proxy.traffic().downloads - before.downloads;
    eprintln!("one reader: {speed:.0} MB/s, {} MB in {requests} requests", load.bytes() / MB);
    cluster.finish();
    assert!(!full() || speed >= 100.0);
}

/// By how much the memory of a fresh node grows at most while all partitions are read at once.
fn memory_for_reading(cluster: &mut Cluster, load: &Load) -> u64 {
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.restart(0);
    cluster.wait_in_sync(TOPIC);
    let pid = cluster.nodes[0].process().pid();
    let before = Memory::of(pid).resident;
    load.check("n1");
    Memory::of(pid).peak - before
}

#[test]
fn many_readers_share_the_cache() {
    const READERS: u32 = 200;
    const CACHE: u64 = 128 * MIB;
    let turn = Turn::alone("tier-many-readers");
    let Some(cloud) = Cloud::s3_apart() else { return };
    let mut cluster =
        start(&turn, &cloud, 1, &["--tier-rate", "1GiB", "--tier-cache", &format!("{CACHE}B")]);
    let mut load = Load::create(&cluster, TOPIC, READERS, RECORD_BYTES);
    load.fill(scaled(800 * MB));
    // Answers on their way take memory wherever the records come from.
    let local = memory_for_reading(&mut cluster, &load);
    let stored: u64 =
        offload(&cluster, TOPIC).iter().map(|status| status.bytes.expect("a listing")).sum();

    cloud.proxy.delay(DELAY);
    let before = cloud.proxy.traffic().downloaded_bytes;
    let tiered = memory_for_reading(&mut cluster, &load);
    let ratio = (cloud.proxy.traffic().downloaded_bytes - before) as f64 / stored as f64;
    eprintln!(
        "{READERS} readers: fetched {ratio:.2} times the objects' {} MB; memory grew by {} MiB \
         with a cache of {} MiB, and by {} MiB for the same records on disk",
        stored / MB,
        tiered / MIB,
        CACHE / MIB,
        local / MIB
    );
    cluster.finish();
    assert!(tiered <= local + CACHE);
    assert!(!full() || ratio <= 1.5);
}
