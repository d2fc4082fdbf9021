//! The suite `storage`: the storage engine on real files, without network and replication.

mod engine;
mod flusher_thread;
mod frames;
mod reads;
mod shard;
mod writes;

use crate::Part;
use crate::report::Target::{AtLeast, AtMost};
use crate::report::{Row, Table};
use crate::scale::Scale;

pub const PARTS: &[Part] = &[
    Part { name: "latency", about: "one small write at a time", rounds: 5, run: writes::latency },
    Part { name: "writes", about: "throughput of one log", rounds: 5, run: writes::throughput },
    Part { name: "many-logs", about: "throughput of 1,000 logs against one", rounds: 5, run: writes::many_logs },
    Part { name: "device", about: "write amplification", rounds: 5, run: writes::amplification },
    Part { name: "reads", about: "sequential reads from the page cache", rounds: 5, run: reads::sequential },
    Part { name: "recovery", about: "opening large and small logs after a crash", rounds: 5, run: reads::recovery },
];

pub fn tables(scale: Scale) -> Vec<Table> {
    let row = |label: &str, unit, sample: &str, target, reference: &str| {
        Row::new(label, unit, sample, target).against(reference, format!("{sample}.reference"))
    };
    let [large, small] = reads::recovery_mib(scale);
    let recovery = format!("Opening {large} MiB in 100 logs after a crash");
    let rows = vec![
        row("Latency of one write of 1 KiB at a time, p50", "µs", "latency", AtMost(1.15), "raw disk"),
        row("Writing 64 batches of 1 KiB for each sync", "MB/s", "write.small", AtLeast(0.75), "raw disk"),
        row("Writing batches of 1 MiB", "MB/s", "write.large", AtLeast(0.9), "raw disk"),
        row("Writing to 1,000 logs, 64 batches for each sync", "batches/s", "logs.64", AtLeast(0.8), "one log"),
        row("Writing to 1,000 logs, 1,000 batches for each sync", "batches/s", "logs.1000", AtLeast(0.8), "one log"),
        Row::new("Device writes for each byte appended", "bytes", "amplification", AtMost(2.3)),
        row("Reading batches of 1 KiB", "MB/s", "read.small", AtLeast(0.6), "raw reads with CRC32C"),
        row("Reading batches of 1 MiB", "MB/s", "read.large", AtLeast(0.6), "raw reads with CRC32C"),
        row(&recovery, "ms", "recovery", AtMost(1.5), &format!("{small} MiB")),
    ];
    vec![Table { title: "Storage engine", rows }]
}
