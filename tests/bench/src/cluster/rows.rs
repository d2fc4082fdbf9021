//! The rows of the cluster's page: which samples are compared, and their targets.

use super::events::EVENTS;
use super::versus::loads::{self, BULK, CACHED_READS, FAILOVER, JAVA, Load, SLOW_SYNCS, STEADY};
use super::{pipeline, production, volumes};
use crate::report::Target::{self, AtLeast, AtMost};
use crate::report::{Row, Table};

const NONE: Target = Target::None;
const OVER_TLS: &str = "Over TLS, against Kafka, which doesn't sync";
const ONLY_WRITES: &str = "Only writes, against Kafka, which doesn't sync";
const BOTH_SYNC: &str = "Against Kafka with `flush.messages=1`";
const DISK: &str = "raw disk";
/// The systems of the part `versus`: their names in samples, and their labels.
const KAFKA: [&str; 2] = ["kafka", "Kafka"];
const SYNCED: [&str; 2] = ["synced", "Kafka, synced"];
const OTHER: [&str; 2] = ["other", "other binary"];

/// The rows of the page, which all come from one run. The terminal gets all of [`tables`].
pub fn published() -> Vec<Table> {
    let tables = [
        Table { title: OVER_TLS, rows: production::rows(KAFKA) },
        Table { title: ONLY_WRITES, rows: whole(KAFKA) },
        Table { title: BOTH_SYNC, rows: versus(loads::SYNCED, SYNCED) },
    ];
    tables.into_iter().chain(volumes::rows::published()).collect()
}

pub fn tables() -> Vec<Table> {
    let tables = [
        Table { title: OVER_TLS, rows: production::rows(KAFKA) },
        Table {
            title: "With consumers, against Kafka, which doesn't sync",
            rows: pipeline::rows(KAFKA),
        },
        Table { title: ONLY_WRITES, rows: whole(KAFKA).into_iter().chain(limits()).collect() },
        Table { title: BOTH_SYNC, rows: versus(loads::SYNCED, SYNCED) },
        Table {
            title: "librdkafka's share of the CPU",
            rows: STEADY.iter().map(client_share).collect(),
        },
        Table { title: "Against Kafka, from the page cache", rows: versus(CACHED_READS, KAFKA) },
        Table { title: "Against Kafka, with its Java tools", rows: versus(JAVA, KAFKA) },
        Table {
            title: "The Java tools' share of the CPU",
            rows: JAVA.iter().map(client_share).collect(),
        },
        Table { title: "Growth", rows: growth() },
        Table { title: "With dlog's own client", rows: overview() },
        Table { title: "p99 latency at 500 records/s during events", rows: events() },
        Table { title: "librdkafka as the client", rows: kafka() },
        Table { title: "With syncs delayed by 2 ms", rows: overlap() },
        Table { title: "With TLS", rows: pair("tls", "plain", "plain text") },
        Table { title: "Against another binary, with librdkafka", rows: whole(OTHER) },
        Table {
            title: "Against another binary, from the page cache",
            rows: versus(CACHED_READS, OTHER),
        },
        Table { title: "Against another binary, with consumers", rows: pipeline::rows(OTHER) },
        Table { title: "Against another binary, over TLS", rows: production::rows(OTHER) },
        Table { title: "Against another binary", rows: pair("this", "other", "other binary") },
    ];
    tables.into_iter().chain(volumes::rows::tables()).collect()
}

/// The rows that the chart shows.
pub fn chart() -> Vec<Row> {
    whole(KAFKA)
}

fn whole(system @ [name, label]: [&str; 2]) -> Vec<Row> {
    let mut rows = versus(&[STEADY, &[SLOW_SYNCS, FAILOVER]].concat(), system);
    rows.push(
        Row::new("Peak memory of a node", "MiB", "dlog.memory", NONE)
            .against(label, format!("{name}.memory")),
    );
    rows
}

fn versus(loads: &[Load], system @ [name, label]: [&str; 2]) -> Vec<Row> {
    let row = |load: &Load| {
        let goal = if system == KAFKA { load.goal } else { NONE };
        Row::new(load.label, load.figure.1, format!("dlog.{}", load.name), goal)
            .against(label, format!("{name}.{}", load.name))
    };
    loads.iter().map(row).collect()
}

/// The goals of the part `versus` that don't refer to Kafka.
fn limits() -> [Row; 2] {
    [
        Row::new(BULK.label, BULK.figure.1, "dlog.bulk", AtLeast(0.9)).against(DISK, "disk.bulk"),
        Row::new(FAILOVER.label, FAILOVER.figure.1, "dlog.failover", AtMost(0.5)),
    ]
}

fn client_share(load: &Load) -> Row {
    Row::new(load.label, "%", format!("dlog.{}.client", load.name), NONE)
        .against("Kafka", format!("kafka.{}.client", load.name))
}

fn growth() -> Vec<Row> {
    let sizes = [
        ("data", "3 GB", "300 MB", "writing them"),
        ("partitions", "10,000 partitions", "1,000", "until all have leaders"),
        ("connections", "1,000 connections a node", "100", "opening them"),
    ];
    let rows = |(what, large, small, setup): (&str, &str, &str, &str)| {
        let figures = [
            ("setup", setup, "s"),
            ("restart", "from `kill -9` and restart until healthy", "s"),
            ("memory", "peak memory of a node", "MiB"),
            ("idle", "an idle node's share of a core", "%"),
            ("p50_ms", "one record at a time, p50", "ms"),
        ];
        figures.map(|(figure, label, unit)| {
            Row::new(format!("{large}, {label}"), unit, format!("growth.{what}.10.{figure}"), NONE)
                .against(small, format!("growth.{what}.1.{figure}"))
        })
    };
    sizes.into_iter().flat_map(rows).collect()
}

fn overview() -> Vec<Row> {
    let partitions = |label: &str, load: &str, share| {
        Row::new(label, "records/s", format!("{load}.records_per_s"), AtLeast(share))
            .against("one partition", "full.records_per_s")
    };
    let bulk = |label, sample| {
        Row::new(label, "MB/s", sample, AtLeast(0.6)).against(DISK, "disk.bulk.mb_per_s")
    };
    vec![
        Row::new("Latency of one record at a time, p50", "ms", "one.p50_ms", AtMost(3.0))
            .against(DISK, "disk.one.p50_ms"),
        Row::new("Latency at 1,000 records/s, p99", "ms", "open.p99_ms", NONE)
            .against(DISK, "disk.open.p99_ms"),
        Row::new(
            "Throughput with 256 records in flight",
            "records/s",
            "closed.records_per_s",
            NONE,
        )
        .against(DISK, "disk.closed.records_per_s"),
        bulk("Bulk writes to one partition", "bulk.mb_per_s"),
        bulk("Bulk writes of 100-byte records", "small.mb_per_s"),
        partitions("Writes to 64 partitions, a batch to each in turn", "some.batch", 0.9),
        partitions("Writes to 64 partitions, a record to each in turn", "some.record", 0.9),
        partitions("Writes to 1,000 partitions, a batch to each in turn", "thousand.batch", 0.8),
        partitions("Writes to 1,000 partitions, a record to each in turn", "thousand.record", 0.8),
        Row::new(
            "Reading one partition from the page cache",
            "MB/s",
            "leader.mb_per_s",
            AtLeast(500.0),
        ),
        Row::new("Reading from a follower", "MB/s", "follower.mb_per_s", AtLeast(0.95))
            .against("leader", "leader.mb_per_s"),
        Row::new("Starting a new cluster", "s", "start.seconds", AtMost(0.5)),
    ]
}

fn events() -> Vec<Row> {
    let row = |(event, label): (&str, &str)| {
        let sample = format!("event.{event}.p99_ms");
        Row::new(label, "ms", &sample, AtMost(2.0)).against(DISK, format!("disk.{sample}"))
    };
    EVENTS.map(row).into()
}

fn kafka() -> Vec<Row> {
    let loads = [
        ("Writing with default settings", "write.default"),
        ("Writing batches of 4 MiB", "write.large"),
        ("Reading with default settings", "read.default"),
        ("Reading batches of 4 MiB", "read.large"),
    ];
    let row = |(label, load): (&str, &str)| {
        Row::new(label, "MB/s", format!("kafka.{load}.mb_per_s"), AtLeast(0.9))
            .against("dlog's client", format!("grpc.{load}.mb_per_s"))
    };
    loads.map(row).into()
}

fn overlap() -> Vec<Row> {
    let five = |ratio| {
        Row::new(
            "Five Kafka requests of 16 KiB in flight",
            "MB/s",
            "overlap.five.mb_per_s",
            AtLeast(ratio),
        )
    };
    vec![
        five(2.0).against("one request", "overlap.one.mb_per_s"),
        five(0.8).against("dlog's client", "overlap.grpc.mb_per_s"),
    ]
}

fn pair(side: &str, other: &str, other_label: &str) -> Vec<Row> {
    let measurements = [
        ("Latency of one record at a time, p50", "ms", "one.p50_ms"),
        ("CPU time of all nodes, one record at a time", "s/GB", "one.cpu_s_per_gb"),
        ("Latency with 256 records in flight, p50", "ms", "closed.p50_ms"),
        ("Latency with 256 records in flight, p99", "ms", "closed.p99_ms"),
        ("Throughput with 256 records in flight", "MB/s", "closed.mb_per_s"),
        ("CPU time of all nodes, 256 records in flight", "s/GB", "closed.cpu_s_per_gb"),
        ("Bulk writes", "MB/s", "bulk.mb_per_s"),
        ("CPU time of all nodes, bulk writes", "s/GB", "bulk.cpu_s_per_gb"),
        ("Writes to 64 partitions", "MB/s", "some.mb_per_s"),
        ("Writes to 1,000 partitions", "MB/s", "thousand.mb_per_s"),
        ("Reading", "MB/s", "read.mb_per_s"),
        ("CPU time of all nodes, reading", "s/GB", "read.cpu_s_per_gb"),
    ];
    let row = |(label, unit, sample): (&str, &'static str, &str)| {
        Row::new(label, unit, format!("{side}.{sample}"), NONE)
            .against(other_label, format!("{other}.{sample}"))
    };
    measurements.map(row).into()
}
