//! Runs Kafka's clients against dlog and another system in turn: Kafka, or another dlog binary.
//!
//! Samples are named `SYSTEM.LOAD`, and `SYSTEM.LOAD.client` for the client's share of the CPU.

mod clients;
pub mod loads;

use super::brokers::Brokers;
use super::{NODES, field, programs, raw_writers, warm_up};
use crate::disk::Layout;
use crate::samples::{Samples, median};
use crate::scratch::Scratch;
use crate::{Bench, Result};
use clients::{Clients, Run};
use dlog_cluster_tests::{binary, usage};
use dlog_core::limits::{KIB, MIB};
use loads::{Client, Load};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const FIRST_WRITES_MS: u64 = 100;
const TRIAL_MS: u64 = 800;
/// In a shorter round, Kafka's records would all stay in the page cache.
const RATE_ROUND_MS: u64 = 15_000;
const LATENCY_ROUND_MS: u64 = 3000;
const WARM_UP_PASSES: usize = 4;

/// A cluster with one choice of topic settings.
#[derive(Clone, Copy)]
struct System {
    name: &'static str,
    /// Its place in [`Versus::clusters`].
    cluster: usize,
    settings: &'static [(&'static str, &'static str)],
}

const DLOG: System = System { name: "dlog", cluster: 0, settings: &[] };
const KAFKA: System = System { name: "kafka", cluster: 1, settings: &[] };
const SYNCED: System = System { name: "synced", settings: &[("flush.messages", "1")], ..KAFKA };
const OTHER: System = System { name: "other", ..KAFKA };

struct Versus<'a> {
    clusters: [Brokers; 2],
    clients: Clients,
    bench: &'a Bench<'a>,
    scratch: &'a Scratch,
    samples: &'a mut Samples,
}

pub fn kafka(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let switch = scratch.path("slow");
    let mut versus =
        Versus::with_kafka(bench, &scratch, &programs::slow_syncs(&scratch, &switch)?, samples)?;
    versus.compare(loads::STEADY, &[DLOG, KAFKA])?;
    versus.compare(loads::SYNCED, &[SYNCED])?;
    versus.compare_with_slow_syncs(&switch)?;
    let bytes =
        raw_writers(&scratch, Layout::Allocated).throughput(4 * MIB, bench.scale.pick(100, 1))?;
    versus.samples.add("disk.bulk", bytes / (NODES.len() * KIB) as f64);
    versus.finish([DLOG, KAFKA])
}

pub fn variants(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let mut versus = Versus::with_kafka(bench, &scratch, &[], samples)?;
    versus.compare(loads::CACHED_READS, &[DLOG, KAFKA])?;
    versus.compare(loads::JAVA, &[DLOG, KAFKA])
}

pub fn versions(bench: &Bench, other: &Path, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let mut versus = Versus::new(
        bench,
        &scratch,
        Brokers::dlog(other, &scratch.path("other"), &[]),
        &[],
        samples,
    )?;
    versus.warm_up(OTHER, &[(loads::BULK, 2000)])?;
    versus.compare(loads::STEADY, &[DLOG, OTHER])?;
    versus.compare(loads::CACHED_READS, &[DLOG, OTHER])?;
    versus.finish([DLOG, OTHER])
}

impl<'a> Versus<'a> {
    fn new(
        bench: &'a Bench,
        scratch: &'a Scratch,
        other: Brokers,
        env: &[(String, String)],
        samples: &'a mut Samples,
    ) -> Result<Versus<'a>> {
        let clusters = [Brokers::dlog(&binary::dlog(), &scratch.path("dlog"), env), other];
        let mut versus = Versus {
            clusters,
            clients: Clients::new(scratch, bench.scale)?,
            bench,
            scratch,
            samples,
        };
        // This creates the journal's files.
        versus.warm_up(DLOG, &[(loads::BULK, 2000)])?;
        Ok(versus)
    }

    fn with_kafka(
        bench: &'a Bench,
        scratch: &'a Scratch,
        env: &[(String, String)],
        samples: &'a mut Samples,
    ) -> Result<Versus<'a>> {
        let mut versus = Versus::new(
            bench,
            scratch,
            Brokers::kafka(&scratch.path("kafka"), env)?,
            env,
            samples,
        )?;
        for _ in 0..bench.scale.pick(WARM_UP_PASSES, 1) {
            versus.warm_up(KAFKA, &loads::WARM_UP)?;
        }
        warm_up::until_steady(bench.scale, || {
            versus.warm_up(KAFKA, &[(loads::BULK, RATE_ROUND_MS)])
        })?;
        Ok(versus)
    }

    /// Returns the figure of the last load.
    fn warm_up(&mut self, system: System, loads: &[(Load, u64)]) -> Result<f64> {
        self.clusters[system.cluster].create_topic(system.name, loads::BULK.partitions, &[]);
        let mut figure = 0.0;
        for (load, ms) in loads {
            figure =
                field(&self.run("warm-up", system, load, load.settings[0], *ms)?, load.figure.0)?;
        }
        self.clear();
        Ok(figure)
    }

    fn clear(&self) {
        self.clusters.iter().for_each(Brokers::delete_topics);
        self.clusters.iter().for_each(Brokers::wait_empty);
    }

    fn run(
        &mut self,
        stage: &str,
        system: System,
        load: &Load,
        settings: &str,
        ms: u64,
    ) -> Result<Value> {
        self.scratch.settle()?;
        wait_for_quiet()?;
        let run = Run { client: load.client, topic: system.name, settings, ms };
        let brokers = &mut self.clusters[system.cluster];
        let meter = brokers.cpu_meter();
        let mut output = self.clients.run(brokers, &run)?;
        if let Some(rate) = output["records_per_s"].as_f64() {
            output["cpu_us"] = (meter.micros_per_second(brokers) / rate).into();
        }
        let (figure, unit) = (field(&output, load.figure.0)?, load.figure.1);
        eprintln!(
            "  {stage}: {} on {} with {settings}: {figure:.2} {unit}",
            load.name, system.name
        );
        Ok(output)
    }

    fn compare_with_slow_syncs(&mut self, switch: &Path) -> Result<()> {
        std::fs::write(switch, "")?;
        self.compare(&[loads::SLOW_SYNCS], &[DLOG, KAFKA])?;
        let latencies = self.samples.get(&format!("{}.{}", DLOG.name, loads::SLOW_SYNCS.name));
        if latencies.is_none_or(|ms| median(ms) < programs::SYNC_DELAY_MS) {
            return Err("dlog's syncs were not delayed; it must be linked dynamically".into());
        }
        Ok(std::fs::remove_file(switch)?)
    }

    fn compare(&mut self, loads: &[Load], systems: &[System]) -> Result<()> {
        for load in loads {
            let mut turns = Vec::new();
            for system in systems {
                self.create_topics(*system, load)?;
                turns.push((*system, self.best_settings(*system, load)?));
                self.clear();
            }
            for _ in 0..self.bench.rounds {
                turns
                    .iter()
                    .try_for_each(|(system, settings)| self.round(*system, load, settings))?;
                turns.reverse();
            }
        }
        Ok(())
    }

    fn create_topics(&mut self, system: System, load: &Load) -> Result<()> {
        if load.idle_partitions > 0 {
            self.clusters[system.cluster].create_topic("idle", load.idle_partitions, &[]);
        }
        self.clusters[system.cluster].create_topic(system.name, load.partitions, system.settings);
        // Kafka calls replicas in sync before it has created their logs, and a reader needs
        // records.
        let ms = if load.client.reads() { RATE_ROUND_MS } else { FIRST_WRITES_MS };
        self.run("first writes", system, &loads::BULK, loads::TO_ALL_PARTITIONS, ms).map(drop)
    }

    /// Each round has new topics, because all rounds of a bulk load would fill a small disk.
    fn round(&mut self, system: System, load: &Load, settings: &str) -> Result<()> {
        self.create_topics(system, load)?;
        let ms = if load.is_rate() { RATE_ROUND_MS } else { LATENCY_ROUND_MS };
        let output = self.run("round", system, load, settings, ms)?;
        let name = format!("{}.{}", system.name, load.name);
        let cores = std::thread::available_parallelism()?.get() as f64;
        self.samples.add(format!("{name}.client"), 100.0 * field(&output, "client_cores")? / cores);
        if let Some(cpu) = output["cpu_us"].as_f64() {
            self.samples.add(format!("{name}.cpu"), cpu);
        }
        self.samples.add(name, field(&output, load.figure.0)?);
        self.clear();
        Ok(())
    }

    /// The trials also warm the system up for this load.
    fn best_settings(&mut self, system: System, load: &Load) -> Result<&'static str> {
        let mut best = (f64::MIN, load.settings[0]);
        if matches!(load.client, Client::Failover | Client::JavaConsumer) {
            return Ok(best.1);
        }
        for settings in load.settings {
            let figure =
                field(&self.run("trial", system, load, settings, TRIAL_MS)?, load.figure.0)?;
            let score = if load.is_rate() { figure } else { -figure };
            if score > best.0 {
                best = (score, settings);
            }
        }
        Ok(best.1)
    }

    /// Notes the memory, and then kills leaders.
    fn finish(mut self, systems: [System; 2]) -> Result<()> {
        for System { name, cluster, .. } in systems {
            self.samples.add(
                format!("{name}.memory"),
                self.clusters[cluster].peak_bytes() as f64 / MIB as f64,
            );
        }
        self.compare(&[loads::FAILOVER], &systems)
    }
}

/// Waits up to a second until less than half a core is busy. A JVM goes on compiling after its
/// load.
fn wait_for_quiet() -> Result<()> {
    const STEP: Duration = Duration::from_millis(100);
    let quiet = STEP.mul_f64(std::thread::available_parallelism()?.get() as f64 - 0.5);
    for _ in 0..10 {
        let before = usage::idle_time();
        std::thread::sleep(STEP);
        if usage::idle_time().saturating_sub(before) >= quiet {
            break;
        }
    }
    Ok(())
}
