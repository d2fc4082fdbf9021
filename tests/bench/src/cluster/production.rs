//! Loads as production has them: small and compressed batches, retention and a backlog, all over
//! TLS.

use super::brokers::Brokers;
use super::pipeline::{self, Load, Neighbour, Pipeline, Systems};
use super::tls::Tls;
use super::{field, programs, rest};
use crate::report::Row;
use crate::report::Target::{self, AtLeast, AtMost};
use crate::samples::Samples;
use crate::{Bench, Result};
use dlog_cluster_tests::{Verb, binary};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

const MEMORY: &str = "production-memory";
/// The exit code of `timeout` when it has ended its program.
const TIMED_OUT: i32 = 124;

const FLIGHTS: Load = Load {
    name: "flights",
    label: "Flights with lz4, 30 partitions",
    partitions: 30,
    topic_settings: &[],
    flags: "-batch-bytes 16384 -linger 5ms -flights -lz4 -in-flight 32768",
    round_ms: 15_000,
    neighbour: Neighbour::None,
    figure: ("records_per_s", "records/s"),
    goal: AtLeast(1.4),
};
const STEADY_FLIGHTS: Load = Load {
    name: "steady-flights",
    label: "CPU for one of them at 20,000/s, 4 producers, 2 consumers",
    flags: "-batch-bytes 16384 -linger 5ms -flights -lz4 -in-flight 32768 -rate 20000 -producers 4 \
            -readers 2",
    figure: ("cpu_us", "µs"),
    goal: AtMost(0.54),
    ..FLIGHTS
};
const PRODUCERS: Load = Load {
    name: "producers",
    label: "CPU for a record of 50 producers at 2,000/s, 100 partitions",
    partitions: 100,
    flags: "-batch-bytes 16384 -linger 5ms -rate 2000 -producers 50 -in-flight 512",
    goal: AtMost(0.57),
    ..STEADY_FLIGHTS
};
const DELAY: Load = Load {
    name: "delay",
    label: "From sending to reading at 10,000/s, 100 partitions, p99",
    flags: "-batch-bytes 16384 -linger 5ms -rate 10000",
    figure: ("read_p99_ms", "ms"),
    goal: AtMost(0.06),
    ..PRODUCERS
};
const RETENTION: Load = Load {
    name: "retention",
    label: "Full speed with retention, 30 partitions",
    topic_settings: &[("retention.ms", "10000"), ("segment.ms", "5000")],
    flags: "-batch-bytes 16384 -linger 5ms",
    round_ms: 30_000,
    goal: AtLeast(2.5),
    ..FLIGHTS
};
const WIDE_RETENTION: Load = Load {
    name: "wide-retention",
    label: "The same on 200, with batches of up to 1 MB",
    partitions: 200,
    flags: "-linger 20ms",
    goal: AtLeast(3.3),
    ..RETENTION
};
const WITH_CONSUMERS: [Load; 6] =
    [FLIGHTS, STEADY_FLIGHTS, PRODUCERS, DELAY, RETENTION, WIDE_RETENTION];
const BACKLOG: Load = Load {
    name: "backlog",
    label: "Reading a backlog that is not in the page cache",
    flags: "-batch-bytes 16384 -linger 5ms -readers 0 -for 3m",
    goal: AtLeast(1.8),
    ..FLIGHTS
};
const PERF_TEST: Load = Load {
    name: "perf-test",
    label: "`kafka-producer-perf-test` for a minute, 6 partitions",
    partitions: 6,
    flags: "--record-size 1024 --throughput -1 --num-records 1000000000",
    round_ms: 60_000,
    goal: Target::None,
    ..FLIGHTS
};

pub fn rows(system: [&str; 2]) -> Vec<Row> {
    let loads = WITH_CONSUMERS.iter().chain([&BACKLOG, &PERF_TEST]);
    let row = |load: &Load| pipeline::row(system, load.label, load.figure.1, load.name, load.goal);
    let mut rows = Vec::from_iter(loads.map(row));
    rows.insert(
        4,
        pipeline::row(system, "CPU for one of these records", "µs", "delay.cpu", AtMost(0.45)),
    );
    rows.push(pipeline::row(
        system,
        "Peak memory of a node in these loads",
        "MiB",
        MEMORY,
        Target::None,
    ));
    rows
}

/// Compares this version with another binary, or else with Kafka.
pub fn compare(bench: &Bench, other: Option<&Path>, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let tls = Tls::new(&scratch.path("certs"))?;
    let pipeline = Pipeline { program: programs::pipeline(&scratch)?, bench, scratch: &scratch };
    let start_dlog = |name, binary: &Path| {
        let nodes = Brokers::dlog_with(binary, &scratch.path(name), None, Some(&tls), &[]);
        // This creates the journal's files.
        pipeline.measure(&nodes, &DELAY).map(|_| (name, nodes))
    };
    let other = match other {
        Some(binary) => start_dlog("other", binary)?,
        None => ("kafka", warm_kafka(&pipeline, &tls)?),
    };
    let mut systems = [start_dlog("dlog", &binary::dlog())?, other];
    for load in &WITH_CONSUMERS {
        pipeline
            .alternate(&mut systems, load, samples, |brokers| pipeline.measure(brokers, load))?;
    }
    backlog(&pipeline, &mut systems, samples)?;
    pipeline.alternate(&mut systems, &PERF_TEST, samples, |brokers| {
        perf_test(&pipeline, brokers, &tls)
    })?;
    pipeline::note_memory(&systems, MEMORY, samples);
    Ok(())
}

/// A JVM compiles the code that is called often, and a steady load leaves it the time for that.
fn warm_kafka(pipeline: &Pipeline, tls: &Tls) -> Result<Brokers> {
    let brokers = Brokers::kafka_with(&pipeline.scratch.path("kafka"), Some(tls), &[])?;
    for load in [FLIGHTS, Load { round_ms: 90_000, ..STEADY_FLIGHTS }, PRODUCERS, DELAY] {
        pipeline.measure(&brokers, &load)?;
    }
    pipeline.until_steady(&brokers, &[FLIGHTS, RETENTION])?;
    Ok(brokers)
}

/// A round reads the same records several times, since enough new ones would take minutes to write.
fn backlog(pipeline: &Pipeline, systems: &mut Systems, samples: &mut Samples) -> Result<()> {
    let (scale, Load { name, partitions, flags, round_ms, .. }) = (pipeline.bench.scale, BACKLOG);
    let records = scale.pick(800_000, 2000);
    for (_, brokers) in &*systems {
        brokers.create_topic(name, partitions, &[]);
        pipeline.run(
            brokers,
            name,
            &format!("-partitions {partitions} -records {records} {flags}"),
        );
    }
    rest(pipeline.scratch, scale)?;
    pipeline.alternate(systems, &BACKLOG, samples, |brokers| {
        let (mut read, mut seconds) = (0, 0.0);
        let cpu_before = brokers.cpu_time();
        while seconds < scale.time(round_ms).as_secs_f64() {
            brokers.drop_page_cache();
            seconds +=
                field(&pipeline.run(brokers, name, &format!("-backlog {records}")), "seconds")?;
            read += records;
        }
        let cpu_us = (brokers.cpu_time() - cpu_before).as_secs_f64() * 1e6 / f64::from(read);
        Ok(json!({"records_per_s": f64::from(read) / seconds, "cpu_us": cpu_us}))
    })?;
    for (_, brokers) in systems {
        brokers.delete_topics();
        brokers.wait_empty();
    }
    Ok(())
}

/// The tool has no limit of time, so it is ended, and its reports of every five seconds count.
fn perf_test(pipeline: &Pipeline, brokers: &Brokers, tls: &Tls) -> Result<Value> {
    let (scale, Load { name, partitions, flags, round_ms, .. }) = (pipeline.bench.scale, PERF_TEST);
    brokers.create_topic(name, partitions, &[]);
    rest(pipeline.scratch, scale)?;
    // The JVM needs the further seconds to start.
    let time = scale.time(round_ms) + Duration::from_secs(5);
    let line = format!(
        "org.apache.kafka.tools.ProducerPerformance --bootstrap-server {} --topic {name} {flags} \
         --command-property security.protocol=SSL enable.metrics.push=false",
        brokers.servers()
    );
    let java = Verb::of(Path::new("timeout"), "", [&time.as_secs().to_string(), "java"]);
    let tool = java
        .args(programs::java_arguments()?)
        .args(line.split(' '))
        .args(tls.java_settings("client").lines());
    let meter = brokers.cpu_meter();
    let ran = tool.bound(2 * time).run().expect_code(TIMED_OUT);
    let cpu = meter.micros_per_second(brokers);
    brokers.delete_topics();
    brokers.wait_empty();
    let rate =
        overall_rate(ran.text()).ok_or_else(|| format!("Kafka's tool printed no rate: {ran}"))?;
    Ok(json!({"records_per_s": rate, "cpu_us": cpu / rate}))
}

fn overall_rate(reports: &str) -> Option<f64> {
    let (mut all_records, mut seconds) = (0.0, 0.0);
    for (records, rest) in reports.lines().filter_map(|line| line.split_once(" records sent, ")) {
        let (records, rate): (f64, f64) =
            (records.parse().ok()?, rest.split(' ').next()?.parse().ok()?);
        all_records += records;
        seconds += records / rate;
    }
    (seconds > 0.0).then(|| all_records / seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_after_a_stall_counts_by_its_time() {
        let reports = "170 records sent, 34.0 records/sec (0.1 MB/sec)\n30 records sent, 2.0 \
                       records/sec (0.0 MB/sec)";
        assert_eq!(overall_rate(reports), Some(10.0));
        assert_eq!(overall_rate("usage: producer-performance"), None);
    }
}
