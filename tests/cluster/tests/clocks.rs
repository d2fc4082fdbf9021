//! The wall clock of one node is wrong, while it runs or before a restart. Nobody elects, nothing
//! is lost, and retention by age drops nothing, for a clock that no majority has may not decide.

use dlog_cluster_tests::cluster::{entries, partitions};
use dlog_cluster_tests::{Cluster, Input, Node, NodeOptions, Producing, Turn, acks, skip, wait};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const TOPIC: &str = "by-the-clock";
const PARTITIONS: u32 = 3;
/// Records that are older may go: those of this test never are.
const RETENTION: &str = "retention.ms=10m";
/// The clock that is wrong. It leads all partitions, since the other nodes are drained.
const WRONG: usize = 0;
/// A busy machine causes an election now and then, but a clock would do so at each equal jump.
const JUMPS: [&str; 6] = ["+3600", "-3600", "+3600", "-3600", "+3600", "-3600"];

/// The library that gives a process another time, where Debian's package `faketime` puts it.
pub fn library() -> Option<PathBuf> {
    let found = std::fs::read_dir("/usr/lib").ok()?.flatten();
    found.map(|dir| dir.path().join("faketime/libfaketimeMT.so.1")).find(|path| path.is_file())
}

/// The environment of a node whose wall clock follows `file`.
pub fn variables(library: &Path, file: &Path) -> Vec<(String, String)> {
    let paths = [("LD_PRELOAD", library), ("FAKETIME_TIMESTAMP_FILE", file)];
    let always = ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "DONT_FAKE_MONOTONIC"];
    let paths = paths.map(|(name, path)| (name.to_owned(), path.display().to_string()));
    paths.into_iter().chain(always.map(|name| (name.to_owned(), "1".to_owned()))).collect()
}

/// Sets the clock so many seconds off.
pub fn set_clock(file: &Path, off: &str) {
    // In one step: the node reads it at any moment.
    let new = file.with_extension("new");
    std::fs::write(&new, off).and_then(|()| std::fs::rename(&new, file)).expect("a small file");
}

/// The terms and leaders of all partitions.
fn picture(cluster: &Cluster) -> Vec<(Value, Value)> {
    let all = partitions(&cluster.describe(TOPIC));
    all.into_iter().map(|p| (p["term"].clone(), p["leader"].clone())).collect()
}

/// What health says of clocks.
fn complaints(cluster: &Cluster) -> usize {
    cluster.reasons("clocks_differ").len()
}

#[test]
fn that_are_wrong_elect_nobody_and_drop_nothing() {
    let Some(library) = library() else {
        return skip("clocks", "libfaketime is missing (package faketime)");
    };
    let turn = Turn::take("clocks");
    let file = turn.dir().join("clock");
    set_clock(&file, "+0");
    let mut options: Vec<NodeOptions> =
        (1..=3).map(|n| NodeOptions::new(turn.dir(), &format!("n{n}"))).collect();
    options[WRONG].env = variables(&library, &file);
    let cluster = Cluster::form(options);
    let flags = ["--replicas", "3", "--config", RETENTION, "--config", "segment.bytes=128KiB"];
    cluster.create_topic(TOPIC, PARTITIONS, &flags);
    let wrong = cluster.nodes[WRONG].name().to_owned();
    for other in ["n2", "n3"] {
        wait::until(&format!("{other} can be spared"), wait::LONG, || {
            (cluster.dlog(["node", "drain", other]).run().code == Some(0)).then_some(())
        });
    }
    let settled_picture = || {
        wait::until("it leads all partitions", wait::LONG, || {
            Some(picture(&cluster)).filter(|all| all.iter().all(|(_, leader)| *leader == *wrong))
        })
    };
    settled_picture();

    let input = Input::sample();
    let share = input.len() / (1 + JUMPS.len());
    let lines = input.events.iter().map(|event| event.line.clone()).collect();
    let mut producing =
        Producing::lines(&cluster, TOPIC, lines, share / 3, &["--key-json", "/tailnum"]);
    producing.allow(share);
    producing.wait_acked(share);
    let mut without_election = BTreeSet::new();
    for (round, off) in JUMPS.into_iter().enumerate() {
        let before = settled_picture();
        set_clock(&file, off);
        wait::until(&format!("health tells of the clock that is {off} s off"), wait::LONG, || {
            (complaints(&cluster) > 0).then_some(())
        });
        producing.allow(share * (round + 2));
        producing.wait_acked(share * (round + 2));
        if picture(&cluster) == before {
            without_election.insert(off);
        }
    }
    assert_eq!(without_election, BTreeSet::from(JUMPS), "the jumps that elected nobody");
    producing.allow(input.len());
    set_clock(&file, "+0");
    wait::until("the clocks agree again", wait::LONG, || (complaints(&cluster) == 0).then_some(()));
    assert_eq!(cluster.wait_reason("retention_waits")["subject"], wrong, "its clock has to settle");
    let produced = producing.finish(Duration::from_secs(120));
    produced.assert_all_acked(input.len());
    let rows = cluster.consume(TOPIC, None);
    acks::assert_kept(&produced.acks, &rows, |line| input.events[line - 1].line.clone());
    assert_eq!(rows.len(), input.len(), "nothing was dropped by age");
    cluster.wait_healthy();
    cluster.finish();
}

/// Gives the segments of a stopped node the times that a clock a month behind would have given
/// them.
fn make_a_month_old(cluster: &Cluster, node: usize) {
    let then = SystemTime::now() - Duration::from_secs(30 * 86_400);
    let dirs = cluster
        .log_dirs()
        .into_values()
        .flatten()
        .filter(|dir| dir.starts_with(cluster.data_dir(node)));
    for file in dirs
        .flat_map(|dir| entries(&dir))
        .filter(|file| file.extension().is_some_and(|end| end == "segment"))
    {
        File::open(file).and_then(|file| file.set_modified(then)).expect("our own file");
    }
}

/// Waits until a node has deleted something by age: whatever else it would delete has gone then.
fn wait_for_retention_on(cluster: &Cluster, node: &str, topic: &str) {
    cluster.dlog(["partition", "transfer", &format!("{topic}/0"), "--to", node]).ok();
    for _ in 0..2 {
        cluster.dlog(["produce", topic]).stdin("old in a moment\n").ok();
        wait::until("the record expires", wait::LONG, || {
            let partition = partitions(&cluster.describe(topic)).remove(0);
            (partition["log_start"] == partition["high_watermark"]).then_some(())
        });
    }
}

/// After a restart only the leader has loaded the compacted part, so nobody else can date it.
#[test]
fn that_are_right_let_a_compacted_topic_expire_after_a_restart() {
    let turn = Turn::take("clocks-compacted");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 1, &["--config", "cleanup.policy=compact,delete"]);
    cluster.dlog(["produce", TOPIC, "--key-json", "/k"]).stdin("{\"k\":1}\n".repeat(10)).ok();
    cluster.dlog(["topic", "compact", TOPIC, "--wait"]).ok();
    cluster.nodes.iter_mut().for_each(|node| assert_eq!(node.terminate(), 0));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.wait_healthy();
    cluster.dlog(["topic", "alter", "--yes", TOPIC, "--config", "retention.ms=1s"]).ok();
    wait::until("it expires", wait::LONG, || {
        (partitions(&cluster.describe(TOPIC))[0]["log_start"] == 10).then_some(())
    });
    cluster.finish();
}

/// n1's clock was wrong while the records came. n3 was down, and gets its copy from n1 alone.
#[test]
fn that_were_wrong_before_a_restart_delete_nothing_even_through_a_copy() {
    const SHORT: &str = "short";
    let turn = Turn::take("clocks-restart");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(
        TOPIC,
        1,
        &["--config", "retention.ms=7d", "--config", "segment.bytes=64KiB"],
    );
    cluster.create_topic(SHORT, 1, &["--config", "retention.ms=1ms"]);
    cluster.wait_healthy();
    assert_eq!(cluster.nodes[2].terminate(), 0);
    for _ in 0..5 {
        cluster.dlog(["produce", TOPIC, "-"]).stdin(Input::sample().first(1000).bytes()).ok();
    }
    assert_eq!([cluster.nodes[0].terminate(), cluster.nodes[1].terminate()], [0, 0]);
    make_a_month_old(&cluster, 0);
    [0, 2].into_iter().for_each(|node| cluster.nodes[node].start());
    [0, 2].into_iter().for_each(|node| cluster.nodes[node].wait_ready());
    assert_eq!(cluster.leader_of(TOPIC, 0), "n1", "only it has the records");

    // Retention goes on while n2 is down.
    wait_for_retention_on(&cluster, "n1", SHORT);
    assert_eq!(cluster.consume(TOPIC, None).len(), 5000);
    cluster.restart(1);
    cluster.wait_healthy();
    cluster.finish();
}
