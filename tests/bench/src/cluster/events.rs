//! The latency of a steady load during routine events.
//!
//! Three raw writers sync at the same rate during the same seconds. The ratio shows what dlog adds,
//! and their own latency shows what the event costs the disk.

use super::{NODES, field, raw_writers, rest};
use crate::Result;
use crate::disk::Layout;
use crate::samples::{Samples, quantile};
use crate::scale::Scale;
use crate::scratch::Scratch;
use dlog_cluster_tests::{Cluster, NodeOptions, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::Instant;

/// Each event's name in the samples, and its label on the page.
pub const EVENTS: [(&str, &str); 10] = [
    ("start", "Just after the nodes have started"),
    ("rest", "With no other activity"),
    ("bulk", "During a second load of 20 MB/s"),
    ("read", "While a consumer catches up"),
    ("restart", "While a follower restarts"),
    ("scrub", "While replicas are scrubbed and compared"),
    ("create", "While a topic with 64 partitions is created"),
    ("move", "While a replica of 100 MB moves"),
    ("delete", "While a topic of 300 MB is deleted"),
    ("retention", "During a second load of 20 MB/s with retention"),
];

/// Records a second. At a higher rate, nodes and raw writers together would saturate two cores.
const RATE: u32 = 500;
/// A little less than the time from a node's start to its first comparison of replicas.
const BEFORE_COMPARISON_MS: u64 = 29_000;
/// A virtual machine can stall this long after files were removed and their memory was freed.
const AFTER_REMOVAL_MS: u64 = 4000;
/// Makes the nodes log each pause of their writes with its cause.
const LOG_FILTER: &str = "info,dlog_node::shard::stalls=debug";

pub fn measure(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    sleep(scale.time(AFTER_REMOVAL_MS));
    let started = Instant::now();
    let env = vec![("RUST_LOG".to_owned(), LOG_FILTER.to_owned())];
    let options =
        |name| NodeOptions { env: env.clone(), ..NodeOptions::new(&scratch.path("nodes"), name) };
    let mut cluster = Cluster::form(NODES.map(options).into());
    let servers = cluster.servers();
    let run = |line: &str| drop(Verb::new(&servers, line.split(' ')).ok());
    let write = |topic: &str, mb_per_s: u32, ms: u64| {
        let rate = format!("{} --record-bytes 100000", mb_per_s * 10);
        run(&format!(
            "bench produce --topic {topic} --rate {rate} --warm-up 0s --duration {}",
            scale.flag(ms)
        ));
    };
    let mut during = |name, event: &mut dyn FnMut()| {
        latency_during(name, event, &servers, scratch, scale, samples)
    };

    cluster.create_topic("acks", 1, &[]);
    during("start", &mut || ())?;
    during("rest", &mut || ())?;
    cluster.create_topic("large", 1, &[]);
    during("bulk", &mut || write("large", 20, 3000))?;
    write("large", 60, 4000);
    cluster.create_topic("moved", 1, &["--replicas", "1"]);
    run("partition move moved/0 --replicas n1 --wait");
    write("moved", 50, 2000);
    rest(scratch, scale)?;
    during("read", &mut || {
        run(&format!("bench consume --topic large --duration {}", scale.flag(3000)))
    })?;
    let follower = (cluster.index_of(&cluster.leader_of("acks", 0)) + 1) % NODES.len();
    during("restart", &mut || {
        cluster.nodes[follower].terminate();
        cluster.restart(follower);
    })?;
    // The restarted node scrubs from its start on.
    sleep(scale.time(BEFORE_COMPARISON_MS).saturating_sub(started.elapsed()));
    during("scrub", &mut || ())?;
    during("create", &mut || run("topic create many --partitions 64"))?;
    during("move", &mut || run("partition move moved/0 --replicas n2 --wait"))?;
    sleep(scale.time(AFTER_REMOVAL_MS));
    during("delete", &mut || run("topic delete large --yes"))?;
    cluster.create_topic(
        "short",
        1,
        &["--config", "segment.bytes=16MiB", "--config", "retention.bytes=32MiB"],
    );
    write("short", 20, 6000);
    during("retention", &mut || write("short", 20, 3000))?;
    cluster.finish();
    Ok(())
}

fn latency_during(
    name: &str,
    event: &mut dyn FnMut(),
    servers: &str,
    scratch: &Scratch,
    scale: Scale,
    samples: &mut Samples,
) -> Result<()> {
    let (warm_up, duration) = (scale.flag(200), scale.flag(3800));
    let load = format!(
        "bench latency --topic acks --rate {RATE} --warm-up {warm_up} --duration {duration} -o json"
    );
    let earlier = logged_pauses(scratch)?;
    let (dlog, raw) = std::thread::scope(|scope| {
        let dlog = scope.spawn(|| Verb::new(servers, load.split(' ')).ok().json());
        let raw = scope.spawn(|| {
            raw_writers(scratch, Layout::Overwritten).quorum_latencies(RATE, scale.time(4000))
        });
        // The event begins after the warm-up, so that all of it is measured.
        sleep(scale.time(500));
        event();
        (dlog.join().expect("the load succeeds"), raw.join().expect("a writer doesn't panic"))
    });
    let (dlog, raw) = (field(&dlog, "p99_ms")?, 1e3 * quantile(&raw?, 0.99));
    samples.add(format!("event.{name}.p99_ms"), dlog);
    samples.add(format!("disk.event.{name}.p99_ms"), raw);

    eprintln!("    {name}: p99 {dlog:.1} ms, raw disk {raw:.1} ms");
    let (all, mut by_cause) = (logged_pauses(scratch)?, BTreeMap::<&str, Vec<&str>>::new());
    for (cause, ms) in
        all.difference(&earlier).filter_map(|line| line.split_once("cause=")?.1.split_once(" ms="))
    {
        by_cause.entry(cause).or_default().push(ms);
    }
    by_cause.iter().for_each(|(cause, times)| {
        eprintln!("      writes waited for {cause}: {} ms", times.join(" "))
    });
    Ok(())
}

fn logged_pauses(scratch: &Scratch) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for node in NODES {
        let log = std::fs::read_to_string(scratch.path(&format!("nodes/{node}.stderr")))?;
        lines.extend(log.lines().filter(|line| line.contains("cause=")).map(str::to_owned));
    }
    Ok(lines)
}
