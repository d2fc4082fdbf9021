//! Crashes while a saturated disk makes small writes skip the journal.

use super::{segments, values};
use dlog_cluster_tests::trace::Tracer;
use dlog_cluster_tests::{Cluster, NodeOptions, Scrape, Turn, Verb, binary, skip, wait};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

const PARTITIONS: usize = 12;

/// Delays a single node's syncs under a load, and kills it once all partitions are written directly
/// and `is_enough`. After `before_start` it must have every acknowledged record.
pub fn crash(cluster: &mut Cluster, is_enough: impl Fn(&Cluster) -> bool, before_start: impl FnOnce(&mut Cluster)) {
    cluster.create_topic("wide", PARTITIONS as u32, &[]);
    let (dir, servers, stop) = (cluster.data_dir(0).to_owned(), &cluster.servers(), &AtomicBool::new(false));
    let pid = cluster.nodes[0].process().pid();
    let tracer = match Tracer::inject(pid, &dir.with_extension("trace"), &[], "delay_enter=100000") {
        Ok(tracer) => tracer,
        Err(why) => return skip("a saturated disk", &why),
    };
    let is_direct = |file: &PathBuf| {
        // Their generations count from 2^40.
        file.to_string_lossy().contains("-10995116") && file.metadata().is_ok_and(|it| it.len() > 200_000)
    };
    let acked = std::thread::scope(|scope| {
        let writers = [0, 1, 2].map(|writer| scope.spawn(move || write(servers, writer, stop)));
        wait::until("records skip the journal", wait::LONG, || {
            let direct = segments(&dir.join("shard-0/logs")).into_iter().filter(is_direct).count();
            (direct >= PARTITIONS && is_enough(cluster)).then_some(())
        });
        stop.store(true, Ordering::Relaxed);
        drop(tracer);
        cluster.nodes[0].kill();
        writers.map(|writer| writer.join().expect("it only writes")).concat()
    });
    assert!(cluster.nodes[0].stderr().contains("records skip the journal") && !acked.is_empty());
    before_start(cluster);
    cluster.restart(0);
    let found = BTreeSet::from_iter(values(cluster, "wide").iter().map(|value| value.trim_end().to_owned()));
    assert_eq!(acked.iter().find(|value| !found.contains(*value)), None);
}

/// Writes some 60 KB to each partition at a time. Returns the acknowledged values.
fn write(servers: &str, writer: u32, stop: &AtomicBool) -> Vec<String> {
    let rounds = (0..300).take_while(|_| !stop.load(Ordering::Relaxed));
    let rounds = rounds.map(|round| Vec::from_iter((0..180).map(|number| format!("{writer}-{round}-{number}"))));
    let is_acked = |values: &Vec<String>| {
        let produce = Verb::new(servers, "produce wide --key-separator : --compression none --timeout 4s".split(' '));
        produce.stdin(String::from_iter(values.iter().map(|value| format!("{value}:{value:4000}\n")))).run().code
            == Some(0)
    };
    rounds.filter(is_acked).flatten().collect()
}

#[test]
fn health_names_the_cures_and_the_last_release_starts_after_a_kill() {
    let old = match binary::released() {
        Ok(old) => old,
        Err(why) => return skip("a rollback on a saturated disk", &why),
    };
    let turn = Turn::take("saturated");
    let flags = ["--shards", "1"].map(str::to_owned).into();
    let mut cluster =
        Cluster::form(vec![NodeOptions { binary: old.clone(), flags, ..NodeOptions::new(turn.dir(), "n1") }]);
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.nodes[0].set_binary(&binary::dlog());
    cluster.nodes[0].set_flags(&[]);
    cluster.restart(0);
    let is_reported = |cluster: &Cluster| {
        Scrape::of(&cluster.nodes[0]).sum("dlog_disk_limited", "") > 0.0
            && cluster.dlog(["cluster", "health"]).run().text().contains("--journal-dir")
    };
    crash(&mut cluster, is_reported, |cluster| cluster.nodes[0].set_binary(&old));
    cluster.finish();
}
