//! Producers and a consumer on nodes that each have a disk with a budget.
//!
//! Samples are named `SYSTEM.DISK.LOAD`.

mod devices;
pub mod rows;

use super::brokers::Brokers;
use super::pipeline::Pipeline;
use super::{NODES, field, programs, warm_up};
use crate::report::Target::{self, AtLeast, AtMost};
use crate::samples::Samples;
use crate::{Bench, Result};
use devices::Devices;
use dlog_cluster_tests::binary;
use dlog_core::limits::MIB;
use serde_json::Value;
use std::path::Path;
use std::time::Instant;

#[derive(Clone, Copy)]
struct Load {
    /// Records of 1 KiB a second; 0 is as many as possible.
    rate: u32,
    partitions: i32,
    /// Against Kafka, with one disk and with two.
    goals: [Target; 2],
}

const LOADS: [Load; 5] = [
    Load { rate: 10_000, partitions: 100, goals: [AtMost(0.15), AtMost(0.15)] },
    Load { rate: 20_000, partitions: 6, goals: [AtMost(1.5), AtMost(0.4)] },
    Load { rate: 20_000, partitions: 100, goals: [AtMost(1.0), AtMost(0.2)] },
    Load { rate: 0, partitions: 100, goals: [AtLeast(0.8), AtLeast(0.95)] },
    Load { rate: 0, partitions: 6, goals: [AtLeast(0.95), AtLeast(0.95)] },
];
const WIDE: [Load; 2] =
    [Load { rate: 5000, partitions: 1000, ..LOADS[0] }, Load { partitions: 1000, ..LOADS[3] }];

#[derive(Clone, Copy)]
struct Disk {
    name: &'static str,
    /// `None` is the machine's own disk, which all nodes share.
    mb_per_second: Option<u64>,
    has_slow_syncs: bool,
    loads: &'static [Load],
    round_ms: u64,
}

/// A quarter of a common volume's bytes, so that two cores can fill it.
const SMALL: Disk = Disk {
    name: "30 MB/s",
    mb_per_second: Some(30),
    has_slow_syncs: false,
    loads: &LOADS,
    round_ms: 20_000,
};
/// The disks on which two versions are compared.
const DISKS: [Disk; 5] = [
    Disk { round_ms: 10_000, ..SMALL },
    Disk { name: "125 MB/s", mb_per_second: Some(125), round_ms: 10_000, ..SMALL },
    Disk {
        name: "125 MB/s, slow syncs",
        mb_per_second: Some(125),
        has_slow_syncs: true,
        round_ms: 10_000,
        ..SMALL
    },
    Disk { name: "own disk", mb_per_second: None, round_ms: 10_000, ..SMALL },
    Disk { loads: &WIDE, ..SMALL },
];

#[derive(Clone, Copy)]
enum System<'a> {
    Kafka,
    Dlog(&'a Path),
    /// This version, with a second disk for each node's journal.
    Apart,
}

pub fn kafka(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let systems = [
        ("dlog", System::Dlog(&binary::dlog())),
        ("apart", System::Apart),
        ("kafka", System::Kafka),
    ];
    compare(bench, &systems, SMALL, samples)
}

pub fn versions(bench: &Bench, other: &Path, samples: &mut Samples) -> Result<()> {
    let systems = [("dlog", System::Dlog(&binary::dlog())), ("other", System::Dlog(other))];
    DISKS.iter().try_for_each(|disk| compare(bench, &systems, *disk, samples))
}

/// Each system runs all its rounds at once, since the disks of one take most of the memory.
fn compare(
    bench: &Bench,
    systems: &[(&str, System)],
    disk: Disk,
    samples: &mut Samples,
) -> Result<()> {
    for (name, system) in systems {
        on_disks(bench, *system, disk, |run| {
            for load in disk.loads {
                for _ in 0..bench.rounds {
                    run.measure(load, disk, &load.sample(name, disk), samples)?;
                }
            }
            samples.add(format!("{name}.volumes.memory"), run.peak_mib());
            Ok(())
        })?;
    }
    Ok(())
}

/// A node that catches up, and a load of twice the budget.
pub fn strain(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let (scale, dlog) = (bench.scale, binary::dlog());
    on_disks(bench, System::Dlog(&dlog), SMALL, |run| {
        run.create_topic(&LOADS[0]);
        samples.add("strain.calm", field(&run.load(&LOADS[0], 20_000, ""), "read_p99_ms")?);
        run.brokers.kill(NODES.len() - 1);
        run.load(&LOADS[0], 60_000, "");
        run.brokers.restart();
        let (began, run) = (Instant::now(), &*run);
        let output = std::thread::scope(|scope| {
            let load = scope.spawn(|| run.load(&LOADS[0], 90_000, ""));
            run.brokers.wait_in_sync(None);
            samples.add("strain.caught-up", began.elapsed().as_secs_f64());
            load.join().expect("the load succeeds")
        });
        samples.add("strain.catching-up", field(&output, "read_p99_ms")?);
        Ok(())
    })?;
    on_disks(bench, System::Dlog(&dlog), SMALL, |run| {
        run.create_topic(&LOADS[0]);
        let (epochs, run) = (run.brokers.leader_epochs(), &*run);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                run.load(&Load { rate: 60_000, ..LOADS[0] }, 120_000, " -in-flight 65536")
            });
            std::thread::sleep(scale.time(40_000));
            samples.add("strain.early", run.peak_mib());
        });
        samples.add("strain.late", run.peak_mib());
        samples.add("strain.elections", f64::from(run.brokers.leader_epochs() - epochs));
        Ok(())
    })
}

/// Starts a system on new disks and warms it up.
fn on_disks(
    bench: &Bench,
    system: System,
    disk: Disk,
    work: impl FnOnce(&mut Run) -> Result<()>,
) -> Result<()> {
    if !Devices::are_possible() {
        return Ok(());
    }
    let scratch = bench.scratch()?;
    let folder = std::path::absolute(scratch.path("nodes"))?;
    let mut folders = Vec::from(NODES.map(|node| folder.join(node)));
    let journals = matches!(system, System::Apart).then(|| folder.join("journals"));
    folders.extend(journals.iter().flat_map(|journals| NODES.map(|node| journals.join(node))));
    let devices = disk
        .mb_per_second
        .map(|rate| Devices::mount(&folder.join("images"), folders, rate))
        .transpose()?;
    let env =
        if disk.has_slow_syncs { programs::slow_syncs(&scratch, &folder)? } else { Vec::new() };
    let (brokers, warm_ups) = match system {
        System::Kafka => (Brokers::kafka(&folder, &env)?, 3),
        System::Dlog(binary) => (Brokers::dlog(binary, &folder, &env), 1),
        System::Apart => {
            (Brokers::dlog_with(&binary::dlog(), &folder, journals.as_deref(), None, &env), 1)
        }
    };
    let pipeline = Pipeline { program: programs::pipeline(&scratch)?, bench, scratch: &scratch };
    let mut run = Run { brokers, devices, pipeline };
    // A JVM compiles its code, and dlog creates its journal's files.
    let load = if disk.mb_per_second == SMALL.mb_per_second { LOADS[0] } else { LOADS[2] };
    let warm_up = |load| run.measure(load, disk, "warm-up", &mut Samples::default());
    (0..warm_ups).try_for_each(|_| warm_up(&load).map(drop))?;
    if matches!(system, System::Kafka) {
        warm_up::until_steady(bench.scale, || warm_up(&LOADS[3]))?;
    }
    work(&mut run)
}

/// The brokers end before their disks go.
struct Run<'a> {
    brokers: Brokers,
    devices: Option<Devices>,
    pipeline: Pipeline<'a>,
}

impl Run<'_> {
    fn create_topic(&self, load: &Load) {
        self.brokers.create_topic("measured", load.partitions, &[]);
        // Kafka calls replicas in sync before it has created their logs.
        self.pipeline.run(
            &self.brokers,
            "measured",
            &format!("-partitions {0} -readers 0 -records {0}0", load.partitions),
        );
        std::thread::sleep(self.pipeline.bench.scale.time(2000));
    }

    fn load(&self, Load { rate, partitions, .. }: &Load, ms: u64, more: &str) -> Value {
        let [warm_up, round] = [4000, ms].map(|ms| self.pipeline.bench.scale.flag(ms));
        let flags = format!(
            "-partitions {partitions} -rate {rate} -linger 5ms -warm-up {warm_up} -for \
             {round}{more}"
        );
        self.pipeline.run(&self.brokers, "measured", &flags)
    }

    /// Returns the load's figure.
    fn measure(&self, load: &Load, disk: Disk, name: &str, samples: &mut Samples) -> Result<f64> {
        self.create_topic(load);
        let written = || self.devices.as_ref().map(Devices::written).transpose();
        let before = written()?;
        let meter = self.brokers.cpu_meter();
        let output = self.load(load, disk.round_ms, "");
        let cpu = meter.micros_per_second(&self.brokers);
        let after = written()?;
        samples.add(format!("{name}.cpu"), cpu / field(&output, "records_per_s")?);
        eprintln!("  {name}: {output}");
        let figure = field(&output, if load.rate == 0 { "records_per_s" } else { "read_p99_ms" })?;
        samples.add(name, figure);
        if let Some((before, after)) = before.zip(after) {
            let bytes = field(&output, "records")? * 1024.0 * NODES.len() as f64;
            samples.add(format!("{name}.bytes"), (after[0] - before[0]) / bytes);
            samples.add(format!("{name}.writes"), (after[1] - before[1]) / bytes * 1e6);
        }
        self.brokers.delete_topics();
        self.brokers.wait_empty();
        Ok(figure)
    }

    fn peak_mib(&self) -> f64 {
        self.brokers.peak_bytes() as f64 / MIB as f64
    }
}
