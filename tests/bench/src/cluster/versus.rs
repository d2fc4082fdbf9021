//! Runs Kafka's clients against dlog and another system in turn: Kafka, or another dlog binary.
//!
//! Samples are named `SYSTEM.LOAD`, and `SYSTEM.LOAD.client` for the client's share of the CPU.

mod clients;
pub mod loads;

use super::brokers::Brokers;
use super::{NODES, field, programs, raw_writers, rest};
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

const TRIAL_MS: u64 = 800;
const ROUND_MS: u64 = 1500;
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
    let mut versus = Versus::with_kafka(bench, &scratch, &[], samples)?;
    versus.compare_with_kafka(loads::STEADY)?;
    let bytes = raw_writers(&scratch, Layout::Allocated).throughput(4 * MIB, bench.scale.pick(100, 1))?;
    versus.samples.add("disk.bulk", bytes / (NODES.len() * KIB) as f64);
    versus.finish([DLOG, KAFKA])
}

/// Slow syncs and Java's tools share one part, so that Kafka is warmed up once for both.
pub fn variants(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let switch = scratch.path("slow");
    let mut versus = Versus::with_kafka(bench, &scratch, &programs::slow_syncs(&scratch, &switch)?, samples)?;
    std::fs::write(&switch, "")?;
    versus.compare_with_kafka(loads::SLOW_DISK)?;
    for system in [DLOG.name, SYNCED.name] {
        if versus.samples.get(&format!("{system}.slow-one")).is_none_or(|ms| median(ms) < programs::SYNC_DELAY_MS) {
            return Err(format!("the syncs of `{system}` were not delayed; it must be linked dynamically").into());
        }
    }
    std::fs::remove_file(switch)?;
    versus.compare(loads::JAVA, &[DLOG, KAFKA])
}

pub fn versions(bench: &Bench, other: &Path, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let mut versus = Versus::new(bench, &scratch, Brokers::dlog(other, &scratch.path("other"), &[]), &[], samples)?;
    versus.warm_up(OTHER, &[(loads::BULK, 2000)])?;
    versus.compare(loads::STEADY, &[DLOG, OTHER])?;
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
        let mut versus = Versus { clusters, clients: Clients::new(scratch, bench.scale)?, bench, scratch, samples };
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
        let mut versus = Versus::new(bench, scratch, Brokers::kafka(&scratch.path("kafka"), env)?, env, samples)?;
        for _ in 0..bench.scale.pick(WARM_UP_PASSES, 1) {
            versus.warm_up(KAFKA, &loads::WARM_UP)?;
        }
        Ok(versus)
    }

    fn warm_up(&mut self, system: System, loads: &[(Load, u64)]) -> Result<()> {
        self.clusters[system.cluster].create_topic(system.name, loads::BULK.partitions, &[]);
        for (load, ms) in loads {
            self.run("warm-up", system, load, load.settings[0], *ms)?;
        }
        self.clear();
        Ok(())
    }

    fn clear(&self) {
        self.clusters.iter().for_each(Brokers::delete_topics);
        self.clusters.iter().for_each(Brokers::wait_empty);
    }

    fn run(&mut self, stage: &str, system: System, load: &Load, settings: &str, ms: u64) -> Result<Value> {
        self.scratch.settle()?;
        wait_for_quiet()?;
        let run = Run { client: load.client, topic: system.name, settings, ms };
        let output = self.clients.run(&mut self.clusters[system.cluster], &run)?;
        let (figure, unit) = (field(&output, load.figure.0)?, load.figure.1);
        eprintln!("  {stage}: {} on {} with {settings}: {figure:.2} {unit}", load.name, system.name);
        Ok(output)
    }

    /// Idle partitions slow Kafka down, so its synced topics come after the others are deleted.
    fn compare_with_kafka(&mut self, loads: &[Load]) -> Result<()> {
        self.compare(loads, &[DLOG, KAFKA])?;
        let writes = loads.iter().filter(|load| !load.client.reads() && load.idle_partitions == 0);
        self.compare(&Vec::from_iter(writes.copied()), &[SYNCED])
    }

    /// Each load that writes has the clusters to itself, with new topics.
    fn compare(&mut self, loads: &[Load], systems: &[System]) -> Result<()> {
        for loads in loads.chunk_by(|_, next| next.client.reads()) {
            let Load { partitions, idle_partitions, .. } = loads[0];
            if idle_partitions > 0 {
                self.clusters.iter().for_each(|cluster| cluster.create_topic("idle", idle_partitions, &[]));
            }
            for system in systems {
                self.clusters[system.cluster].create_topic(system.name, partitions, system.settings);
            }
            rest(self.scratch, self.bench.scale)?;
            loads.iter().try_for_each(|load| self.measure(load, systems))?;
            self.clear();
        }
        Ok(())
    }

    fn measure(&mut self, load: &Load, systems: &[System]) -> Result<()> {
        let cores = std::thread::available_parallelism()?.get() as f64;
        let turns = systems.iter().map(|system| Ok((*system, self.best_settings(*system, load)?)));
        let mut turns = turns.collect::<Result<Vec<_>>>()?;
        for _ in 0..self.bench.rounds {
            for (system, settings) in &turns {
                let output = self.run("round", *system, load, settings, ROUND_MS)?;
                let name = format!("{}.{}", system.name, load.name);
                self.samples.add(format!("{name}.client"), 100.0 * field(&output, "client_cores")? / cores);
                self.samples.add(name, field(&output, load.figure.0)?);
            }
            turns.reverse();
        }
        Ok(())
    }

    /// The trials also warm the system up for this load.
    fn best_settings(&mut self, system: System, load: &Load) -> Result<&'static str> {
        let mut best = (f64::MIN, load.settings[0]);
        if matches!(load.client, Client::Failover | Client::JavaConsumer) {
            return Ok(best.1);
        }
        for settings in load.settings {
            let figure = field(&self.run("trial", system, load, settings, TRIAL_MS)?, load.figure.0)?;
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
            self.samples.add(format!("{name}.memory"), self.clusters[cluster].peak_bytes() as f64 / MIB as f64);
        }
        self.compare(&[loads::FAILOVER], &systems)
    }
}

/// Waits up to a second until less than half a core is busy. A JVM goes on compiling after its load.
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
