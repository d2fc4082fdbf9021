//! The rows of the page: which measures make a ratio, and what it must reach.

use crate::Measures;
use crate::events::{EVENTS, RATE};
use dlog_storage_bench::figure::{Bar, Figure, Unit, median};

/// One row.
pub struct Row<'a> {
    what: &'a str,
    bar: Bar,
    unit: Unit,
    /// Two measures, the first over the second; without a second, the first alone.
    of: (&'a str, Option<&'a str>),
    /// Of the second, so much counts.
    share: f64,
    /// Told beside it.
    beside: &'a [&'a str],
}

const fn row<'a>(what: &'a str, bar: Bar, unit: Unit, of: &'a str, against: &'a str) -> Row<'a> {
    Row { what, bar, unit, of: (of, Some(against)), share: 1.0, beside: &[] }
}

/// All of them. Where other logs weren't measured, their rows are left out.
pub const ROWS: &[Row<'static>] = &[
    row("one record at a time, p50: against etcd", Bar::AtMost(0.5), Unit::Times, "one.p50_ms", "etcd.b.p50_ms"),
    row(
        "one record at a time, p50: against NATS JetStream",
        Bar::AtMost(1.5),
        Unit::Times,
        "one.p50_ms",
        "nats.b.p50_ms",
    ),
    row(
        "the same against write + fdatasync of three writers",
        Bar::AtMost(3.0),
        Unit::Times,
        "one.p50_ms",
        "disk.one.p50_ms",
    ),
    row("1,000 records/s, open loop, p99: against etcd", Bar::AtMost(0.4), Unit::Times, "open.p99_ms", "etcd.c.p99_ms"),
    row(
        "1,000 records/s, open loop, p99: against NATS JetStream",
        Bar::AtMost(0.8),
        Unit::Times,
        "open.p99_ms",
        "nats.c.p99_ms",
    ),
    row(
        "the same against the second of three writers that write and sync as much at that pace, and do nothing else",
        Bar::Told,
        Unit::Times,
        "open.p99_ms",
        "disk.paced.p99_ms",
    ),
    row(
        "256 in flight, records/s: against etcd",
        Bar::AtLeast(20.0),
        Unit::Times,
        "closed.records_per_s",
        "etcd.a.records_per_s",
    ),
    row(
        "256 in flight, records/s: against NATS JetStream",
        Bar::AtLeast(5.0),
        Unit::Times,
        "closed.records_per_s",
        "nats.a.records_per_s",
    ),
    row(
        "the same against NATS JetStream with a sync for each record",
        Bar::Told,
        Unit::Times,
        "closed.records_per_s",
        "nats_synced.a.records_per_s",
    ),
    row(
        "the same against three writers that write and sync as many bytes in the same way, and do nothing else",
        Bar::Told,
        Unit::Percent,
        "closed.records_per_s",
        "disk.twice.kib_per_s",
    ),
    row(
        "256 in flight, CPU of all nodes for a million records: against NATS JetStream",
        Bar::AtMost(0.2),
        Unit::Times,
        "closed.cpu_s_per_1m",
        "nats.a.server_cpu_s_per_1m",
    ),
    Row {
        // Three nodes write every byte.
        share: 1.0 / 3.0,
        beside: &["bulk.server_cores", "bulk.idle_cores"],
        ..row(
            "one partition, 8,192 in flight in batches of 1 MiB, 1 KiB: bytes/s against a third of what the disk gives three writers of fresh blocks",
            Bar::AtLeast(0.6),
            Unit::Percent,
            "bulk.mb_per_s",
            "disk.fresh.mb_per_s",
        )
    },
    Row {
        share: 1.0 / 3.0,
        beside: &["small.records_per_s", "small.server_cores", "small.idle_cores"],
        ..row(
            "the same with 32,768 records of 100 B in flight",
            Bar::AtLeast(0.6),
            Unit::Percent,
            "small.mb_per_s",
            "disk.fresh.mb_per_s",
        )
    },
    Row {
        beside: &["some.batch.p99_ms"],
        ..row(
            "64 partitions against one, batches of 256 KiB, records without keys: records/s",
            Bar::AtLeast(0.9),
            Unit::Percent,
            "some.batch.records_per_s",
            "full.records_per_s",
        )
    },
    Row {
        beside: &["some.record.p99_ms"],
        ..row(
            "the same, each record given alone and to another partition than the one before",
            Bar::AtLeast(0.9),
            Unit::Percent,
            "some.record.records_per_s",
            "full.records_per_s",
        )
    },
    Row {
        beside: &["thousand.batch.p99_ms"],
        ..row(
            "1,000 partitions against one, batches of 256 KiB, records without keys: records/s",
            Bar::AtLeast(0.8),
            Unit::Percent,
            "thousand.batch.records_per_s",
            "full.records_per_s",
        )
    },
    Row {
        beside: &["thousand.record.p99_ms"],
        ..row(
            "the same, each record given alone and to another partition than the one before",
            Bar::AtLeast(0.8),
            Unit::Percent,
            "thousand.record.records_per_s",
            "full.records_per_s",
        )
    },
    Row {
        of: ("leader.mb_per_s", None),
        ..row("reading a partition from the page cache, one stream, MB/s", Bar::AtLeast(500.0), Unit::Count, "", "")
    },
    row(
        "reading from a follower against from the leader",
        Bar::AtLeast(0.95),
        Unit::Percent,
        "follower.mb_per_s",
        "leader.mb_per_s",
    ),
    row(
        "100 readers at the end of a partition, CPU of its leader: against one reader",
        Bar::AtMost(15.0),
        Unit::Times,
        "follow.many.cpu_s",
        "follow.one.cpu_s",
    ),
    Row {
        of: ("start.seconds", None),
        ..row("from `serve` to ready on three empty directories, seconds", Bar::AtMost(0.5), Unit::Seconds, "", "")
    },
    Row { of: ("binary.mib", None), ..row("the binary without its symbols", Bar::AtMost(30.0), Unit::Mib, "", "") },
];

/// The rows that compare two ways of the same load.
pub fn pairs(rounds: &[Measures]) -> Vec<Figure> {
    let (bytes, cpu, latency) =
        (("mb_per_s", "bytes/s"), ("cpu_s_per_gb", "CPU of all nodes for a GB"), ("p50_ms", "p50"));
    let mut figures = Vec::new();
    let mut compare = |(ways, of, against), (load, what), (measure, name), bar| {
        let [of, against] = [of, against].map(|way| format!("{way}.{load}.{measure}"));
        figures.extend(row(&format!("{ways}, {what}: {name}"), bar, Unit::Percent, &of, &against).figure(rounds));
    };
    let kafka = ("librdkafka against dlog's own client", "kafka", "grpc");
    for load in [
        ("write.default", "writing, default settings"),
        ("write.large", "writing, batches of 4 MiB"),
        ("read.default", "reading, default settings"),
        ("read.large", "reading, batches of 4 MiB"),
    ] {
        compare(kafka, load, bytes, Bar::AtLeast(0.9));
        compare(kafka, load, cpu, Bar::AtMost(1.1));
    }
    for (load, measures) in [
        (("one", "one record at a time"), &[latency, bytes, cpu][..]),
        (("closed", "256 in flight"), &[latency, ("p99_ms", "p99"), bytes, cpu]),
        (("bulk", "batches of 1 MiB"), &[latency, bytes, cpu]),
        (("read", "reading"), &[bytes, cpu]),
    ] {
        for measure in measures {
            compare(("TLS against plain", "tls", "plain"), load, *measure, Bar::Told);
            compare(("this version against the other", "this", "other"), load, *measure, Bar::Told);
        }
    }
    figures
}

/// The rows of acks beside events.
pub fn events(rounds: &[Measures]) -> Vec<Figure> {
    let mut figures = Vec::new();
    for (event, what) in EVENTS {
        for (measure, name, most) in [("p99_ms", "p99", 2.0), ("p999_ms", "p99.9", 3.0)] {
            let [of, against] = ["acks", "bare"].map(|who| format!("{who}.{event}.{measure}"));
            let what = format!("{RATE} records/s {what}, {name}: against bare writers at the same time");
            figures.extend(row(&what, Bar::AtMost(most), Unit::Times, &of, &against).figure(rounds));
        }
    }
    figures
}

impl Row<'_> {
    /// The row over the rounds that have its measures; `None` if none has them.
    pub fn figure(&self, rounds: &[Measures]) -> Option<Figure> {
        let value = |round: &Measures| {
            let of = *round.get(self.of.0)?;
            let against = self.of.1.map_or(Some(1.0), |name| round.get(name).map(|value| value * self.share))?;
            Some(of / against)
        };
        let values = Some(Vec::from_iter(rounds.iter().filter_map(value))).filter(|values| !values.is_empty())?;
        let names = [Some(self.of.0), self.of.1].into_iter().flatten().chain(self.beside.iter().copied());
        let beside: Vec<String> = names.map(|name| format!("{name} {}", text(middle(rounds, name)))).collect();
        Some(Figure { what: self.what.into(), bar: self.bar, unit: self.unit, values, beside: beside.join("; ") })
    }
}

/// The median of a measure over the rounds that have it.
fn middle(rounds: &[Measures], name: &str) -> f64 {
    let values: Vec<f64> = rounds.iter().filter_map(|round| round.get(name).copied()).collect();
    if values.is_empty() { f64::NAN } else { median(&values) }
}

/// A figure with as many digits as mean something.
fn text(value: f64) -> String {
    match value {
        value if value >= 100.0 => format!("{value:.0}"),
        value if value >= 1.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_needs_all_of_its_measures() {
        let row = Row { share: 0.5, ..row("x", Bar::AtLeast(1.0), Unit::Times, "a", "b") };
        let round = Measures::from([("a".to_string(), 3.0)]);
        assert!(row.figure(std::slice::from_ref(&round)).is_none());
        let whole = Measures::from([("a".to_string(), 3.0), ("b".to_string(), 4.0)]);
        assert_eq!(row.figure(&[whole]).expect("both are there").values, [1.5]);
    }
}
