//! Producers and consumers at once, by franz-go, on dlog and another system in turn. Some loads run
//! beside a neighbour's work.
//!
//! Samples are named `SYSTEM.pipeline.LOAD`.

use super::brokers::Brokers;
use super::{field, programs, rest, warm_up};
use crate::report::Row;
use crate::report::Target::{self, AtLeast, AtMost};
use crate::samples::Samples;
use crate::scratch::Scratch;
use crate::{Bench, Result};
use dlog_cluster_tests::{Verb, binary};
use dlog_core::limits::MIB;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

const WARM_UP_MS: u64 = 2000;
const ROUND_MS: u64 = 10_000;
const BULK: &str = "-partitions 6 -readers 0";

/// What happens to another topic meanwhile.
#[derive(Clone, Copy, PartialEq)]
pub enum Neighbour {
    None,
    BulkLoad,
    Deletion,
    Creation,
}

#[derive(Clone, Copy)]
pub struct Load {
    pub name: &'static str,
    pub label: &'static str,
    pub partitions: i32,
    pub topic_settings: &'static [(&'static str, &'static str)],
    pub flags: &'static str,
    pub round_ms: u64,
    pub neighbour: Neighbour,
    /// The field of the client's output that counts, or `cpu_us`, and its unit.
    pub figure: (&'static str, &'static str),
    pub goal: Target,
}

const ONE: Load = Load {
    name: "one",
    label: "From sending to reading at 200 records/s, p50",
    partitions: 1,
    topic_settings: &[],
    flags: "-rate 200",
    round_ms: ROUND_MS,
    neighbour: Neighbour::None,
    figure: ("read_p50_ms", "ms"),
    goal: AtMost(0.5),
};
const QUIET: Load = Load { partitions: 3, figure: ("read_p99_ms", "ms"), ..ONE };
const SMALL: Load = Load {
    name: "small",
    label: "CPU for a record at 5,000/s over 100 partitions",
    partitions: 100,
    flags: "-rate 5000",
    figure: ("cpu_us", "µs"),
    goal: AtMost(0.4),
    ..ONE
};
const FULL: Load = Load {
    name: "full",
    label: "As fast as possible, 6 partitions",
    partitions: 6,
    flags: "-rate 0",
    figure: ("records_per_s", "records/s"),
    goal: AtLeast(1.8),
    ..ONE
};

const LOADS: [Load; 9] = [
    ONE,
    Load {
        name: "bulk",
        label: "Its p99 beside a bulk load",
        neighbour: Neighbour::BulkLoad,
        goal: AtMost(0.2),
        ..QUIET
    },
    Load {
        name: "deletion",
        label: "Its p99 beside the deletion of 800 MB",
        neighbour: Neighbour::Deletion,
        ..QUIET
    },
    Load {
        name: "creation",
        label: "Its p99 beside the creation of 200 partitions",
        neighbour: Neighbour::Creation,
        goal: AtMost(0.15),
        ..QUIET
    },
    Load {
        name: "wide",
        label: "CPU for a record at 200/s over 1,000 partitions",
        partitions: 1000,
        flags: "-rate 200",
        goal: AtMost(0.25),
        ..SMALL
    },
    Load {
        name: "patient",
        label: "CPU for a record at 2,000/s, 4 consumers of 1 MB at a time",
        partitions: 6,
        flags: "-rate 2000 -readers 4 -min-bytes 1000000",
        ..SMALL
    },
    SMALL,
    Load {
        name: "full-wide",
        label: "As fast as possible, 100 partitions",
        partitions: 100,
        goal: AtLeast(2.0),
        ..FULL
    },
    FULL,
];

/// A row against the system with this name and label. Only one against Kafka has a goal.
pub fn row(
    [system, label]: [&str; 2],
    text: &str,
    unit: &'static str,
    name: &str,
    goal: Target,
) -> Row {
    Row::new(
        text,
        unit,
        format!("dlog.pipeline.{name}"),
        if system == "kafka" { goal } else { Target::None },
    )
    .against(label, format!("{system}.pipeline.{name}"))
}

pub fn rows(system: [&str; 2]) -> Vec<Row> {
    let row = |text, unit, name, goal| row(system, text, unit, name, goal);
    let mut rows = Vec::from_iter(
        LOADS.iter().map(|load| row(load.label, load.figure.1, load.name, load.goal)),
    );
    rows.insert(2, row("That bulk load", "records/s", "neighbour", Target::None));
    rows.push(row("Peak memory of a node in these loads", "MiB", "memory", Target::None));
    rows
}

pub fn kafka(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let other = Brokers::kafka(&scratch.path("kafka"), &[])?;
    let pipeline = Pipeline { program: programs::pipeline(&scratch)?, bench, scratch: &scratch };
    // A JVM compiles the code that is called often.
    for load in [SMALL, ONE, SMALL, SMALL, SMALL] {
        pipeline.measure(&other, &load)?;
    }
    pipeline.until_steady(&other, &[FULL])?;
    pipeline.compare(("kafka", other), samples)
}

pub fn versions(bench: &Bench, other: &Path, samples: &mut Samples) -> Result<()> {
    let scratch = bench.scratch()?;
    let other = Brokers::dlog(other, &scratch.path("other"), &[]);
    let pipeline = Pipeline { program: programs::pipeline(&scratch)?, bench, scratch: &scratch };
    pipeline.measure(&other, &FULL)?;
    pipeline.compare(("other", other), samples)
}

/// The two sides, with their names in samples.
pub type Systems<'a> = [(&'a str, Brokers); 2];

pub fn note_memory(systems: &Systems, name: &str, samples: &mut Samples) {
    for (system, brokers) in systems {
        samples.add(format!("{system}.pipeline.{name}"), brokers.peak_bytes() as f64 / MIB as f64);
    }
}

pub struct Pipeline<'a> {
    pub program: PathBuf,
    pub bench: &'a Bench<'a>,
    pub scratch: &'a Scratch,
}

impl Pipeline<'_> {
    fn compare(&self, other: (&str, Brokers), samples: &mut Samples) -> Result<()> {
        let mut systems =
            [("dlog", Brokers::dlog(&binary::dlog(), &self.scratch.path("dlog"), &[])), other];
        // This creates the journal's files.
        self.measure(&systems[0].1, &FULL)?;
        for load in &LOADS {
            self.alternate(&mut systems, load, samples, |brokers| self.measure(brokers, load))?;
        }
        note_memory(&systems, "memory", samples);
        Ok(())
    }

    /// Warms Kafka up with these loads at full speed. Each counts alike, whatever its records'
    /// size.
    pub fn until_steady(&self, brokers: &Brokers, loads: &[Load]) -> Result<()> {
        warm_up::until_steady(self.bench.scale, || {
            let rates =
                loads.iter().map(|load| field(&self.measure(brokers, load)?, "records_per_s"));
            Ok(rates.product::<Result<f64>>()?.powf(1.0 / loads.len() as f64))
        })
    }

    /// Runs all rounds of a load, in the order A, B, B, A.
    pub fn alternate(
        &self,
        systems: &mut Systems,
        load: &Load,
        samples: &mut Samples,
        round: impl Fn(&Brokers) -> Result<Value>,
    ) -> Result<()> {
        for _ in 0..self.bench.rounds {
            for (system, brokers) in &*systems {
                let output = round(brokers)?;
                eprintln!("  {} on {system}: {output}", load.name);
                if let Some(cpu) = output["cpu_us"].as_f64() {
                    samples.add(format!("{system}.pipeline.{}.cpu", load.name), cpu);
                }
                samples.add(
                    format!("{system}.pipeline.{}", load.name),
                    field(&output, load.figure.0)?,
                );
                if load.neighbour == Neighbour::BulkLoad {
                    samples
                        .add(format!("{system}.pipeline.neighbour"), field(&output, "neighbour")?);
                }
            }
            systems.reverse();
        }
        Ok(())
    }

    pub fn run(&self, brokers: &Brokers, topic: &str, flags: &str) -> Value {
        let (servers, scale) = (brokers.servers(), self.bench.scale);
        let (warm_up, round) = (scale.flag(WARM_UP_MS), scale.flag(ROUND_MS));
        let flights = dlog_cluster_tests::repository().join("tests/data/flights-20k.jsonl.gz");
        let line =
            format!("-servers {servers} -topic {topic} -warm-up {warm_up} -for {round} {flags}");
        let tls = brokers.tls().map(|tls| format!("-tls={}", tls.folder.display()));
        Verb::of(&self.program, "", line.split(' '))
            .args(tls)
            .env("DLOG_FLIGHTS", flights)
            .bound(Duration::from_secs(240))
            .ok()
            .json()
    }

    /// Runs one round of a load on new topics, and deletes them.
    pub fn measure(&self, brokers: &Brokers, load: &Load) -> Result<Value> {
        let scale = self.bench.scale;
        let flags = format!(
            "-partitions {} -for {} {}",
            load.partitions,
            scale.flag(load.round_ms),
            load.flags
        );
        brokers.create_topic("measured", load.partitions, load.topic_settings);
        // Kafka calls replicas in sync long before it has created a thousand logs.
        self.run(
            brokers,
            "measured",
            &format!("-partitions {0} -readers 0 -records {0}0", load.partitions),
        );
        if matches!(load.neighbour, Neighbour::BulkLoad | Neighbour::Deletion) {
            brokers.create_topic("neighbour", 6, &[]);
        }
        if load.neighbour == Neighbour::Deletion {
            self.run(
                brokers,
                "neighbour",
                &format!("{BULK} -records {}", scale.pick(800_000, 8000)),
            );
        }
        rest(self.scratch, scale)?;
        let round = scale.time(load.round_ms);
        let (mut output, cpu, neighbour) = std::thread::scope(|scope| {
            let cpu = scope.spawn(|| {
                sleep(scale.time(WARM_UP_MS));
                let meter = brokers.cpu_meter();
                sleep(round);
                meter.micros_per_second(brokers)
            });
            let neighbour = scope.spawn(|| self.disturb(brokers, load.neighbour));
            let output = self.run(brokers, "measured", &flags);
            (
                output,
                cpu.join().expect("it only reads"),
                neighbour.join().expect("the neighbour's work succeeds"),
            )
        });
        output["cpu_us"] = (cpu / field(&output, "records_per_s")?).into();
        output["neighbour"] = neighbour["records_per_s"].clone();
        brokers.delete_topics();
        brokers.wait_empty();
        Ok(output)
    }

    fn disturb(&self, brokers: &Brokers, neighbour: Neighbour) -> Value {
        let pause = || sleep(self.bench.scale.time(WARM_UP_MS + ROUND_MS / 10));
        match neighbour {
            Neighbour::None => {}
            Neighbour::BulkLoad => return self.run(brokers, "neighbour", BULK),
            Neighbour::Deletion => {
                pause();
                brokers.delete_topic("neighbour");
            }
            Neighbour::Creation => {
                pause();
                brokers.begin_topic("neighbour", 200, &[]);
            }
        }
        Value::Null
    }
}
