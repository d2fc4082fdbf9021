//! Time and memory at one and at ten times the data, the partitions and the connections.
//!
//! Samples are named `growth.WHAT.FACTOR.FIGURE`.

use super::{BULK, NODES, cpu_seconds, field, rest};
use crate::Result;
use crate::samples::Samples;
use crate::scale::Scale;
use crate::scratch::Scratch;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, usage};
use dlog_core::limits::MIB;
use kafka_protocol::messages::MetadataRequest;
use std::time::{Duration, Instant};

/// A new cluster, and where its figures go.
struct Growth<'a> {
    cluster: Cluster,
    scratch: &'a Scratch,
    scale: Scale,
    name: String,
    samples: &'a mut Samples,
}

pub fn measure(scratch: &Scratch, scale: Scale, samples: &mut Samples) -> Result<()> {
    for what in ["connections", "partitions", "data"] {
        for factor in [1, 10] {
            let name = format!("growth.{what}.{factor}");
            let cluster = Cluster::start_in(&scratch.path(&name), NODES.len(), &[]);
            cluster.create_topic("probe", 1, &[]);
            let mut growth = Growth { cluster, scratch, scale, name, samples };
            match what {
                "connections" => growth.connections(factor * scale.pick(100, 2))?,
                "partitions" => growth.partitions(factor * scale.pick(1000, 2))?,
                _ => growth.data(f64::from(factor) * scale.pick(300e6, 1e6))?,
            }
            growth.cluster.assert_no_panic();
        }
    }
    Ok(())
}

impl Growth<'_> {
    fn add(&mut self, figure: &str, value: f64) {
        self.samples.add(format!("{}.{figure}", self.name), value);
    }

    /// Each node gets this many Kafka connections, which send one request and stay open.
    fn connections(&mut self, count: u32) -> Result<()> {
        let files = rustix::process::Resource::Nofile;
        let limit = rustix::process::getrlimit(files);
        rustix::process::setrlimit(
            files,
            rustix::process::Rlimit { current: limit.maximum, ..limit },
        )?;
        let (began, mut open) = (Instant::now(), Vec::new());
        for node in self.cluster.nodes.iter().flat_map(|node| (0..count).map(move |_| node)) {
            let mut connection = Kafka::to(node);
            connection.ask(9, &MetadataRequest::default());
            open.push(connection);
        }
        self.add("setup", began.elapsed().as_secs_f64());
        self.probe()
    }

    fn partitions(&mut self, count: u32) -> Result<()> {
        let began = Instant::now();
        let each = self.scale.pick(1000, 2);
        (0..count / each).for_each(|topic| {
            self.cluster.create_topic(&format!("t{topic}"), each, &["--timeout", "60s"])
        });
        self.wait_healthy();
        self.add("setup", began.elapsed().as_secs_f64());
        // The first checkpoint syncs the folders of all new logs.
        std::thread::sleep(self.scale.time(2 * u64::from(count)));
        self.probe()?;
        self.restart();
        Ok(())
    }

    fn data(&mut self, bytes: f64) -> Result<()> {
        self.cluster.create_topic("data", 6, &[]);
        let (began, mut written) = (Instant::now(), 0.0);
        while written < bytes {
            let line =
                format!("bench produce --topic data {BULK} --warm-up 0s --duration 300ms -o json");
            written += 1024.0 * field(&self.cluster.dlog(line.split(' ')).ok().json(), "records")?;
        }
        self.add("setup", began.elapsed().as_secs_f64() * bytes / written);
        self.probe()?;
        self.restart();
        Ok(())
    }

    /// Measures the idle nodes, and then the latency of one record at a time.
    fn probe(&mut self) -> Result<()> {
        rest(self.scratch, self.scale)?;
        let (before, time) = (cpu_seconds(&mut self.cluster), self.scale.time(3000));
        std::thread::sleep(time);
        let cores = (cpu_seconds(&mut self.cluster) - before) / time.as_secs_f64();
        self.add("idle", 100.0 * cores / NODES.len() as f64);
        let peak = self
            .cluster
            .nodes
            .iter_mut()
            .map(|node| usage::Memory::of(node.process().pid()).peak)
            .max();
        self.add("memory", peak.unwrap_or_default() as f64 / MIB as f64);
        let line = format!(
            "bench produce --topic probe --window 1 --duration {} -o json",
            self.scale.flag(1000)
        );
        self.add("p50_ms", field(&self.cluster.dlog(line.split(' ')).ok().json(), "p50_ms")?);
        Ok(())
    }

    fn restart(&mut self) {
        self.cluster.nodes[0].kill();
        let began = Instant::now();
        self.cluster.nodes[0].start();
        self.cluster.nodes[0].wait_ready();
        self.wait_healthy();
        self.add("restart", began.elapsed().as_secs_f64());
    }

    fn wait_healthy(&self) {
        self.cluster
            .dlog(["cluster", "health", "--wait", "--timeout", "300s"])
            .bound(Duration::from_secs(330))
            .ok();
    }
}
