//! Crashes while a saturated disk makes small writes skip the journal.

use super::{segments, values};
use dlog_cluster_tests::trace::Tracer;
use dlog_cluster_tests::{Cluster, NodeOptions, Scrape, Turn, Verb, binary, skip, wait};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

const PARTITIONS: usize = 12;
const SKIPS: &str = "records skip the journal";

/// Delays a single node's syncs under a load, and kills it once all partitions are written directly
/// and `is_enough`. After `before_start` it must have every acknowledged record.
pub fn crash(
    cluster: &mut Cluster,
    is_enough: impl Fn(&Cluster) -> bool,
    before_start: impl FnOnce(&mut Cluster),
) {
    let logs = cluster.data_dir(0).join("shard-0/logs");
    let is_direct = |file: &PathBuf| {
        // Their generations count from 2^40.
        file.to_string_lossy().contains("-10995116")
            && file.metadata().is_ok_and(|it| it.len() > 200_000)
    };
    let all_are_direct = || segments(&logs).into_iter().filter(is_direct).count() >= PARTITIONS;
    let Some(acked) = saturate_and_kill(cluster, |cluster| all_are_direct() && is_enough(cluster))
    else {
        return;
    };
    assert!(cluster.nodes[0].stderr().contains(SKIPS) && !acked.is_empty());
    before_start(cluster);
    cluster.restart(0);
    let found = BTreeSet::from_iter(
        values(cluster, "wide").iter().map(|value| value.trim_end().to_owned()),
    );
    assert_eq!(acked.iter().find(|value| !found.contains(*value)), None);
}

/// Returns the acknowledged values, or `None` if syncs can't be delayed here.
fn saturate_and_kill(
    cluster: &mut Cluster,
    is_enough: impl Fn(&Cluster) -> bool,
) -> Option<Vec<String>> {
    cluster.create_topic("wide", PARTITIONS as u32, &[]);
    let (dir, servers, stop) =
        (cluster.data_dir(0).to_owned(), &cluster.servers(), &AtomicBool::new(false));
    let pid = cluster.nodes[0].process().pid();
    let tracer = Tracer::inject(pid, &dir.with_extension("trace"), &[], "delay_enter=100000");
    let tracer = tracer.inspect_err(|why| skip("a saturated disk", why)).ok()?;
    std::thread::scope(|scope| {
        let writers = [0, 1, 2].map(|writer| scope.spawn(move || write(servers, writer, stop)));
        wait::until("the disk is saturated", wait::LONG, || is_enough(cluster).then_some(()));
        stop.store(true, Ordering::Relaxed);
        drop(tracer);
        cluster.nodes[0].kill();
        Some(writers.map(|writer| writer.join().expect("it only writes")).concat())
    })
}

/// Writes some 60 KB to each partition at a time. Returns the acknowledged values.
fn write(servers: &str, writer: u32, stop: &AtomicBool) -> Vec<String> {
    let rounds = (0..300).take_while(|_| !stop.load(Ordering::Relaxed));
    let rounds = rounds
        .map(|round| Vec::from_iter((0..180).map(|number| format!("{writer}-{round}-{number}"))));
    let is_acked = |values: &Vec<String>| {
        let produce = Verb::new(
            servers,
            "produce wide --key-separator : --compression none --timeout 4s".split(' '),
        );
        produce
            .stdin(String::from_iter(values.iter().map(|value| format!("{value}:{value:4000}\n"))))
            .run()
            .code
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
    let mut cluster = Cluster::form(vec![NodeOptions {
        binary: old.clone(),
        flags,
        ..NodeOptions::new(turn.dir(), "n1")
    }]);
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.nodes[0].set_binary(&binary::dlog());
    cluster.nodes[0].set_flags(&[]);
    cluster.restart(0);
    let is_reported = |cluster: &Cluster| {
        Scrape::of(&cluster.nodes[0]).sum("dlog_disk_limited", "") > 0.0
            && cluster
                .dlog(["cluster", "health", "--verbose"])
                .run()
                .text()
                .contains("--journal-dir")
    };
    crash(&mut cluster, is_reported, |cluster| cluster.nodes[0].set_binary(&old));
    cluster.finish();
}

#[test]
fn without_the_trial_no_record_skips_the_journal() {
    let turn = Turn::take("no-trial");
    let mut cluster =
        Cluster::start_with(&turn, 1, &["--shards", "1", "--disk-direct-trial", "false"]);
    let is_limited =
        |cluster: &Cluster| Scrape::of(&cluster.nodes[0]).sum("dlog_disk_limited", "") > 0.0;
    // A trial would begin after a second of saturation, and this takes ten.
    if saturate_and_kill(&mut cluster, is_limited).is_some() {
        assert!(!cluster.nodes[0].stderr().contains(SKIPS));
        cluster.restart(0);
    }
    cluster.finish();
}
