//! Acks of an open loop while ordinary things happen beside them.
//!
//! Three bare writers sync at the same pace during the same seconds, so they meet the same disk.
//! The ratio shows what dlog adds. What the event itself costs the disk shows in their own figure.

use crate::{Measures, Result, disk, settle};
use dlog_cluster_tests::verb::Verb;
use dlog_cluster_tests::{Cluster, NodeOptions};
use dlog_storage_bench::figure::quantile;
use dlog_storage_bench::place::Place;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Each event's name in the measures, and its words in the page.
pub const EVENTS: [(&str, &str); 10] = [
    ("start", "just after the start, in the first topic, with a journal file made ready"),
    ("rest", "at rest"),
    ("bulk", "beside 20 MB/s, with checkpoints and new journal files"),
    ("read", "while a reader catches up"),
    ("restart", "while a follower restarts"),
    ("scrub", "beside the scrub and the comparison of replicas"),
    ("create", "while a topic of 64 partitions is created"),
    ("move", "while a replica of 100 MB moves"),
    ("delete", "while a topic of 300 MB is deleted"),
    ("retention", "beside 20 MB/s, with segment rolls and retention"),
];

/// The nodes' names.
const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Records a second. With more, nodes and bare writers together would use up two cores.
pub const RATE: u32 = 500;
/// An event begins this long after the acks, so that all of it is measured.
const LEAD: Duration = Duration::from_millis(500);
/// A little less than the time from a node's start to its first comparison.
const BEFORE_COMPARISON: Duration = Duration::from_secs(29);
/// A virtual machine may stall for this long after files were removed and their memory is free.
const AFTER_REMOVAL: Duration = Duration::from_secs(4);

/// Starts three nodes, and measures acks beside each of [`EVENTS`].
///
/// # Errors
/// The system's, or a verb said something else than its JSON.
pub fn measure(place: &Place, found: &mut Measures) -> Result<()> {
    std::thread::sleep(AFTER_REMOVAL);
    let started = Instant::now();
    let env = vec![("RUST_LOG".to_owned(), "info,dlog_node::shard::stalls=debug".to_owned())];
    let options = |name| NodeOptions { env: env.clone(), ..NodeOptions::new(&place.path("nodes"), name) };
    let mut cluster = Cluster::form(NODES.map(options).into());
    let servers = cluster.servers();
    let run = |line: &str| drop(Verb::new(&servers, line.split(' ')).ok());
    let write = |topic: &str, mb_per_s: u32, seconds: u32| {
        let rate = format!("{} --record-bytes 100000", mb_per_s * 10);
        run(&format!("bench produce --topic {topic} --rate {rate} --warm-up 0s --duration {seconds}s"));
    };
    let mut beside = |name, event: &mut dyn FnMut()| acks_beside(name, event, &servers, place, found);

    cluster.create_topic("acks", 1, &[]);
    beside("start", &mut || ())?;
    beside("rest", &mut || ())?;
    cluster.create_topic("large", 1, &[]);
    beside("bulk", &mut || write("large", 20, 3))?;
    write("large", 60, 4);
    cluster.create_topic("moved", 1, &["--replicas", "1"]);
    run("partition move moved/0 --replicas n1 --wait");
    write("moved", 50, 2);
    settle(place)?;
    beside("read", &mut || run("bench consume --topic large --duration 3s"))?;
    let follower = (cluster.index_of(&cluster.leader_of("acks", 0)) + 1) % cluster.nodes.len();
    beside("restart", &mut || {
        cluster.nodes[follower].terminate();
        cluster.restart(follower);
    })?;
    // The restarted node scrubs from its start on.
    std::thread::sleep(BEFORE_COMPARISON.saturating_sub(started.elapsed()));
    beside("scrub", &mut || ())?;
    beside("create", &mut || run("topic create many --partitions 64"))?;
    beside("move", &mut || run("partition move moved/0 --replicas n2 --wait"))?;
    std::thread::sleep(AFTER_REMOVAL);
    beside("delete", &mut || run("topic delete large --yes"))?;
    cluster.create_topic("short", 1, &["--config", "segment.bytes=16MiB", "--config", "retention.bytes=32MiB"]);
    write("short", 20, 6);
    beside("retention", &mut || write("short", 20, 3))?;
    cluster.finish();
    Ok(())
}

fn acks_beside(name: &str, event: &mut dyn FnMut(), servers: &str, place: &Place, found: &mut Measures) -> Result<()> {
    let load = format!("bench latency --topic acks --rate {RATE} --warm-up 200ms --duration 3800ms -o json");
    let earlier = pauses(place)?;
    let (acks, bare) = std::thread::scope(|scope| {
        let acks = scope.spawn(|| Verb::new(servers, load.split(' ')).ok().json());
        let bare = scope.spawn(|| disk::paced_quorum(place, RATE));
        std::thread::sleep(LEAD);
        event();
        (acks.join().expect("the load ends well"), bare.join().expect("a writer doesn't panic"))
    });
    let bare = bare?;
    for (field, share) in [("p99_ms", 0.99), ("p999_ms", 0.999)] {
        let acks = acks[field].as_f64().ok_or(format!("no {field} in {acks}"))?;
        let bare = quantile(&bare, share) / 1000.0;
        eprintln!("  {name}, {field}: acks {acks:.1}, bare writers {bare:.1}");
        found.extend([(format!("acks.{name}.{field}"), acks), (format!("bare.{name}.{field}"), bare)]);
    }
    let (all, mut by_cause) = (pauses(place)?, BTreeMap::<&str, Vec<&str>>::new());
    for (cause, ms) in all.difference(&earlier).filter_map(|line| line.split_once("cause=")?.1.split_once(" ms=")) {
        by_cause.entry(cause).or_default().push(ms);
    }
    by_cause.iter().for_each(|(cause, each)| eprintln!("    nodes waited for {cause}, ms: {}", each.join(" ")));
    Ok(())
}

/// The lines in which the nodes name what their writes waited for.
fn pauses(place: &Place) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for node in NODES {
        let log = std::fs::read_to_string(place.path(&format!("nodes/{node}.stderr")))?;
        lines.extend(log.lines().filter(|line| line.contains("cause=")).map(str::to_owned));
    }
    Ok(lines)
}
