//! The rows of the cluster's page: which samples are compared, and their targets.

use super::events::EVENTS;
use crate::report::Target::{self, AtLeast, AtMost};
use crate::report::{Row, Table};

const NONE: Target = Target::None;
const DISK: &str = "raw disk";

pub fn tables() -> Vec<Table> {
    vec![
        Table { title: "Overview", rows: overview() },
        Table { title: "Other systems", rows: peers() },
        Table { title: "p99 latency at 500 records/s during events", rows: events() },
        Table { title: "librdkafka as the client", rows: kafka() },
        Table { title: "With syncs delayed by 2 ms", rows: overlap() },
        Table { title: "With TLS", rows: pair("tls", "plain", "plain text") },
        Table { title: "Against another binary", rows: pair("this", "other", "other binary") },
    ]
}

fn overview() -> Vec<Row> {
    let partitions = |label: &str, load: &str, share| {
        Row::new(label, "records/s", format!("{load}.records_per_s"), AtLeast(share))
            .against("one partition", "full.records_per_s")
    };
    let bulk = |label, sample| Row::new(label, "MB/s", sample, AtLeast(0.6)).against(DISK, "disk.bulk.mb_per_s");
    vec![
        Row::new("Latency of one record at a time, p50", "ms", "one.p50_ms", AtMost(3.0))
            .against(DISK, "disk.one.p50_ms"),
        Row::new("Latency at 1,000 records/s, p99", "ms", "open.p99_ms", NONE).against(DISK, "disk.open.p99_ms"),
        Row::new("Throughput with 256 records in flight", "records/s", "closed.records_per_s", NONE)
            .against(DISK, "disk.closed.records_per_s"),
        bulk("Bulk writes to one partition", "bulk.mb_per_s"),
        bulk("Bulk writes of 100-byte records", "small.mb_per_s"),
        partitions("Writes to 64 partitions, a batch to each in turn", "some.batch", 0.9),
        partitions("Writes to 64 partitions, a record to each in turn", "some.record", 0.9),
        partitions("Writes to 1,000 partitions, a batch to each in turn", "thousand.batch", 0.8),
        partitions("Writes to 1,000 partitions, a record to each in turn", "thousand.record", 0.8),
        Row::new("Reading one partition from the page cache", "MB/s", "leader.mb_per_s", AtLeast(500.0)),
        Row::new("Reading from a follower", "MB/s", "follower.mb_per_s", AtLeast(0.95))
            .against("leader", "leader.mb_per_s"),
        Row::new("Starting a new cluster", "s", "start.seconds", AtMost(0.5)),
    ]
}

fn peers() -> Vec<Row> {
    let loads = [
        ("Latency of one record at a time, p50", "ms", "one.p50_ms"),
        ("Latency at 1,000 records/s, p99", "ms", "open.p99_ms"),
        ("Throughput with 256 records in flight", "records/s", "closed.records_per_s"),
        ("CPU time of all nodes for a million records", "s", "closed.server_cpu_s_per_1m"),
    ];
    // Each system has a target for each of the loads above.
    let systems = [
        ("kafka", "Kafka, not synced", [NONE; 4]),
        ("kafka_synced", "Kafka, synced", [NONE; 4]),
        ("etcd", "etcd", [AtMost(0.5), AtMost(0.4), AtLeast(20.0), NONE]),
        ("nats", "NATS JetStream, not synced", [AtMost(1.5), AtMost(0.8), AtLeast(5.0), AtMost(0.2)]),
        ("nats_synced", "NATS JetStream, synced", [NONE; 4]),
    ];
    let mut rows = Vec::new();
    for (index, (label, unit, sample)) in loads.into_iter().enumerate() {
        for (system, name, targets) in systems {
            rows.push(Row::new(label, unit, sample, targets[index]).against(name, format!("peer.{system}.{sample}")));
        }
    }
    rows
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
    let five =
        |ratio| Row::new("Five Kafka requests of 16 KiB in flight", "MB/s", "overlap.five.mb_per_s", AtLeast(ratio));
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
        ("Reading", "MB/s", "read.mb_per_s"),
        ("CPU time of all nodes, reading", "s/GB", "read.cpu_s_per_gb"),
    ];
    let row = |(label, unit, sample): (&str, &'static str, &str)| {
        Row::new(label, unit, format!("{side}.{sample}"), NONE).against(other_label, format!("{other}.{sample}"))
    };
    measurements.map(row).into()
}
