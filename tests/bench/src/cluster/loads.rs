//! Latency and throughput of three new nodes, and of the raw disk just before.

use super::{BULK, FULL, NODES, cpu_seconds, field, raw_writers, rest};
use crate::Result;
use crate::disk::Layout;
use crate::samples::{Samples, quantile};
use crate::scale::Scale;
use crate::scratch::Scratch;
use dlog_cluster_tests::Cluster;
use dlog_core::limits::{KIB, MIB};
use serde_json::Value;
use std::time::Instant;

struct Loads<'a> {
    cluster: Cluster,
    scratch: &'a Scratch,
    scale: Scale,
    samples: &'a mut Samples,
}

pub fn measure(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    raw_disk(scratch, scale, samples)?;
    let began = Instant::now();
    let cluster = Cluster::start_in(&scratch.path("nodes"), NODES.len(), &[]);
    samples.add("start.seconds", began.elapsed().as_secs_f64());
    for (topic, partitions) in [("one", 1), ("small", 1), ("some", scale.pick(64, 4))] {
        cluster.create_topic(topic, partitions, &[]);
    }
    let mut loads = Loads { cluster, scratch, scale, samples };
    // This opens connections, and creates caches and journal files.
    loads.run("produce --topic one", 1000);
    loads.one_partition()?;
    loads.reading()?;
    loads.many_partitions("some")?;
    loads.cluster.create_topic("thousand", scale.pick(1000, 8), &[]);
    loads.cluster.wait_healthy();
    loads.many_partitions("thousand")?;
    loads.cluster.finish();
    Ok(())
}

fn raw_disk(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    // Latency comes first, because the disk stays busy for a while after large writes.
    let writers = raw_writers(scratch, Layout::Overwritten);
    samples.add(
        "disk.open.p99_ms",
        1e3 * quantile(&writers.quorum_latencies(1000, scale.time(4000))?, 0.99),
    );
    samples.add("disk.one.p50_ms", 1e3 * writers.latency(KIB, scale.pick(1000, 10))?);
    // As much as a node writes under the bulk load. The first few hundred megabytes are up to twice
    // as fast, because they reuse recently freed memory.
    let total = raw_writers(scratch, Layout::Allocated).throughput(MIB, scale.pick(600, 4))?;
    samples.add("disk.bulk.mb_per_s", total / 1e6 / NODES.len() as f64);
    samples.add(
        "disk.closed.records_per_s",
        writers.journaled_throughput(scale.pick(256, 4) * MIB)? / KIB as f64,
    );
    Ok(())
}

impl Loads<'_> {
    /// Runs `dlog bench` with these arguments for `ms` milliseconds.
    fn run(&self, args: &str, ms: u64) -> Value {
        let line = format!("bench {args} --duration {} -o json", self.scale.flag(ms));
        self.cluster.dlog(line.split(' ')).ok().json()
    }

    /// Runs a load, and keeps one field of its output as the sample `NAME.FIELD`.
    fn keep(&mut self, sample: &str, args: &str, ms: u64) -> Result<Value> {
        let output = self.run(args, ms);
        self.samples.add(sample, field(&output, sample.rsplit('.').next().unwrap_or(sample))?);
        Ok(output)
    }

    fn one_partition(&mut self) -> Result<()> {
        rest(self.scratch, self.scale)?;
        self.keep("one.p50_ms", "produce --topic one --window 1", 1000)?;
        rest(self.scratch, self.scale)?;
        self.keep("open.p99_ms", "latency --topic one --rate 1000", 3000)?;

        // Without a warm-up, so that the CPU time belongs to the counted records.
        rest(self.scratch, self.scale)?;
        let before = cpu_seconds(&mut self.cluster);
        let closed = self.keep(
            "closed.records_per_s",
            "produce --topic one --window 256 --warm-up 0s",
            3000,
        )?;
        let used = cpu_seconds(&mut self.cluster) - before;
        self.samples.add("closed.server_cpu_s_per_1m", used * 1e6 / field(&closed, "records")?);

        // Small records have their own topic, so that only records of 1 KiB are read later.
        let window = self.scale.pick(32_768, 2048);
        let small = format!(
            "--topic small --record-bytes 100 --window {window} --batch-bytes 1MiB --together 1000"
        );
        for (sample, args) in [
            ("bulk.mb_per_s", format!("produce --topic one {BULK}")),
            ("small.mb_per_s", format!("produce {small}")),
            ("full.records_per_s", format!("produce --topic one {FULL}")),
        ] {
            rest(self.scratch, self.scale)?;
            self.keep(sample, &args, 2000)?;
        }
        Ok(())
    }

    fn reading(&mut self) -> Result<()> {
        let leader = self.cluster.index_of(&self.cluster.leader_of("one", 0));
        let read =
            |node: usize| format!("consume --topic one --node {}", NODES[node % NODES.len()]);
        // The first reads don't count: the machine is still busy with the writes before them.
        self.run(&read(leader), 500);
        self.run(&read(leader + 1), 500);
        self.keep("leader.mb_per_s", &read(leader), 1000)?;
        self.keep("follower.mb_per_s", &read(leader + 1), 1000)?;
        Ok(())
    }

    fn many_partitions(&mut self, topic: &str) -> Result<()> {
        // The first load doesn't count: it creates journal files and each log's first segment.
        self.run(&format!("produce --topic {topic} {FULL}"), 3000);
        for (spread, flags) in [("batch", FULL), ("record", "--window 8192 --together 1")] {
            let args = format!("produce --topic {topic} --spread {spread} {flags}");
            self.keep(&format!("{topic}.{spread}.records_per_s"), &args, 2000)?;
        }
        Ok(())
    }
}
