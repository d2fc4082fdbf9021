//! Acks of an open loop while ordinary things happen beside them.
//!
//! Three bare writers sync at the same pace during the same seconds, so they meet the same disk.
//! The ratio shows what dlog adds. What the event itself costs the disk shows in their own figure.

use crate::{Measures, Result, disk, settle};
use dlog_cluster_tests::Cluster;
use dlog_cluster_tests::verb::Verb;
use dlog_storage_bench::figure::quantile;
use dlog_storage_bench::place::Place;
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

/// An event begins this long after the acks, so that all of it is measured.
const LEAD: Duration = Duration::from_millis(500);
/// A little less than the time from a node's start to its first comparison.
const BEFORE_COMPARISON: Duration = Duration::from_secs(29);
/// Some disks stall for this long after files were removed.
const AFTER_REMOVAL: Duration = Duration::from_secs(4);

/// Starts three nodes, and measures acks beside each of [`EVENTS`].
///
/// # Errors
/// The system's, or a verb said something else than its JSON.
pub fn measure(place: &Place, found: &mut Measures) -> Result<()> {
    std::thread::sleep(AFTER_REMOVAL);
    let started = Instant::now();
    let mut cluster = Cluster::start_in(&place.path("nodes"), 3, &[]);
    let servers = cluster.servers();
    let run = |line: &str| drop(Verb::new(&servers, line.split(' ')).ok());
    let write = |topic: &str, rate: u32, seconds: u32| {
        run(&format!("bench produce --topic {topic} --rate {rate} --warm-up 0s --duration {seconds}s"));
    };
    let mut beside = |name, event: &mut dyn FnMut()| acks_beside(name, event, &servers, place, found);

    cluster.create_topic("acks", 1, &[]);
    beside("start", &mut || ())?;
    beside("rest", &mut || ())?;
    cluster.create_topic("large", 1, &[]);
    beside("bulk", &mut || write("large", 20_000, 3))?;
    write("large", 60_000, 4);
    cluster.create_topic("moved", 1, &["--replicas", "1"]);
    run("partition move moved/0 --replicas n1 --wait");
    write("moved", 50_000, 2);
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
    write("short", 20_000, 6);
    beside("retention", &mut || write("short", 20_000, 3))?;
    cluster.finish();
    Ok(())
}

fn acks_beside(name: &str, event: &mut dyn FnMut(), servers: &str, place: &Place, found: &mut Measures) -> Result<()> {
    let load = "bench latency --topic acks --rate 1000 --warm-up 200ms --duration 3800ms -o json";
    eprintln!("  acks beside: {name}");
    let (acks, bare) = std::thread::scope(|scope| {
        let acks = scope.spawn(|| Verb::new(servers, load.split(' ')).ok().json());
        let bare = scope.spawn(|| disk::paced_quorum(place));
        std::thread::sleep(LEAD);
        event();
        (acks.join().expect("the load ends well"), bare.join().expect("a writer doesn't panic"))
    });
    let bare = bare?;
    for (field, share) in [("p99_ms", 0.99), ("p999_ms", 0.999)] {
        found.insert(format!("acks.{name}.{field}"), acks[field].as_f64().ok_or(format!("no {field} in {acks}"))?);
        found.insert(format!("bare.{name}.{field}"), quantile(&bare, share) / 1000.0);
    }
    Ok(())
}
