//! Three real nodes on this machine, under loads from `dlog bench`.

mod brokers;
mod events;
mod growth;
mod loads;
mod pairs;
mod pipeline;
mod production;
mod programs;
mod rows;
mod tls;
mod versus;
mod volumes;
mod warm_up;

pub use rows::{chart, published, tables};

use crate::disk::{Layout, Writers};
use crate::samples::Samples;
use crate::scale::Scale;
use crate::scratch::Scratch;
use crate::{Bench, Part, Result};
use dlog_cluster_tests::{Cluster, usage};
use serde_json::Value;
use std::path::Path;

pub const PARTS: &[Part] = &[
    Part {
        name: "versus",
        about: "dlog against three Kafka brokers; needs librdkafka-dev, Java and Maven",
        rounds: 3,
        run: versus::kafka,
    },
    Part {
        name: "pipeline",
        about: "the same with consumers and busy neighbours; needs Go, Java and Maven",
        rounds: 2,
        run: pipeline::kafka,
    },
    Part {
        name: "production",
        about: "the same over TLS, with compressed events, retention and a backlog",
        rounds: 3,
        run: |bench, samples| production::compare(bench, None, samples),
    },
    Part {
        name: "volumes",
        about: "consumers on disks of 30 MB/s, also with --journal-dir; needs root and 20 GB of \
                memory too",
        rounds: 3,
        run: volumes::kafka,
    },
    Part {
        name: "strain",
        about: "catching up and overload on such disks",
        rounds: 1,
        run: |bench, samples| (0..bench.rounds).try_for_each(|_| volumes::strain(bench, samples)),
    },
    Part {
        name: "variants",
        about: "against Kafka with reads from the page cache, and with Kafka's Java tools",
        rounds: 3,
        run: versus::variants,
    },
    Part {
        name: "growth",
        about: "ten times the data, the partitions and the connections",
        rounds: 1,
        run: |bench, samples| each_round(bench, samples, growth::measure),
    },
    Part {
        name: "events",
        about: "latency during restarts, deletions and other events",
        // Tail latency varies most between rounds.
        rounds: 5,
        run: |bench, samples| each_round(bench, samples, events::measure),
    },
    Part {
        name: "kafka",
        about: "librdkafka against dlog's own client; needs librdkafka-dev",
        rounds: 3,
        run: |bench, samples| each_round(bench, samples, pairs::kafka),
    },
    Part {
        name: "overlap",
        about: "Kafka requests in flight when syncs take 2 ms longer; needs librdkafka-dev",
        rounds: 3,
        run: |bench, samples| each_round(bench, samples, pairs::overlap),
    },
    Part {
        name: "tls",
        about: "TLS against plain text",
        rounds: 3,
        run: |bench, samples| each_round(bench, samples, pairs::tls),
    },
    Part {
        name: "loads",
        about: "latency and throughput against the raw disk",
        rounds: 3,
        run: |bench, samples| each_round(bench, samples, loads::measure),
    },
];

/// The parts that replace all others if `--against` is given.
pub const AGAINST: &[Part] = &[
    Part {
        name: "versus",
        about: "this version against another binary, with librdkafka",
        rounds: 4,
        run: |bench, samples| versus::versions(bench, other_binary(bench)?, samples),
    },
    Part {
        name: "pipeline",
        about: "the same with franz-go, consumers and busy neighbours",
        rounds: 2,
        run: |bench, samples| pipeline::versions(bench, other_binary(bench)?, samples),
    },
    Part {
        name: "production",
        about: "the same over TLS, with compressed events, retention and a backlog",
        rounds: 3,
        run: |bench, samples| production::compare(bench, Some(other_binary(bench)?), samples),
    },
    Part {
        name: "volumes",
        about: "consumers on disks with a budget, with slow syncs, and on 1,000 partitions; needs \
                root",
        rounds: 1,
        run: |bench, samples| volumes::versions(bench, other_binary(bench)?, samples),
    },
    Part {
        name: "against",
        about: "the same with dlog's own client",
        rounds: 5,
        run: |bench, samples| {
            let other = other_binary(bench)?;
            each_round(bench, samples, |scratch, scale, samples| {
                pairs::versions(scratch, scale, other, samples)
            })
        },
    },
];

const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Flags of `dlog bench produce` for the highest throughput in bytes.
const BULK: &str = "--window 8192 --batch-bytes 1MiB --together 1000";
/// The same for batches of the default size, which hold about 250 records.
const FULL: &str = "--window 8192 --together 250";

/// Gives each round an empty folder and an idle disk.
fn each_round(
    bench: &Bench,
    samples: &mut Samples,
    measure: impl Fn(&Scratch, Scale, &mut Samples) -> Result<()>,
) -> Result<()> {
    for round in 1..=bench.rounds {
        eprintln!("  round {round} of {}", bench.rounds);
        let scratch = bench.scratch()?;
        rest(&scratch, bench.scale)?;
        measure(&scratch, bench.scale, samples)?;
    }
    Ok(())
}

fn other_binary<'a>(bench: &Bench<'a>) -> Result<&'a Path> {
    Ok(bench
        .options
        .against
        .as_deref()
        .filter(|other| other.is_file())
        .ok_or("--against must name a dlog binary")?)
}

/// Waits until earlier writes are on disk, and a moment longer.
fn rest(scratch: &Scratch, scale: Scale) -> Result<()> {
    scratch.settle()?;
    std::thread::sleep(scale.time(1000));
    Ok(())
}

/// One raw writer in the place of each node.
fn raw_writers(scratch: &Scratch, layout: Layout) -> Writers<'_> {
    Writers { scratch, count: NODES.len(), layout }
}

/// The CPU seconds that all nodes have used so far.
fn cpu_seconds(cluster: &mut Cluster) -> f64 {
    cluster.nodes.iter_mut().map(|node| usage::cpu_time(node.process().pid()).as_secs_f64()).sum()
}

/// A number from the JSON that a load printed.
fn field(output: &Value, name: &str) -> Result<f64> {
    Ok(output[name].as_f64().ok_or_else(|| format!("the load's output has no {name}: {output}"))?)
}
