//! Durable writes. In each round the engine and its reference take turns.

use super::engine::Engine;
use super::frames::Logs;
use crate::disk::{Layout, Writers};
use crate::machine::device_bytes_written;
use crate::samples::{Samples, median};
use crate::{Bench, Result};
use dlog_core::limits::{KIB, MIB};
use std::time::Instant;

const LAYOUTS: &[Layout] = &[Layout::Growing, Layout::Allocated, Layout::Overwritten];

pub fn latency(bench: &Bench, samples: &mut Samples) -> Result<()> {
    let (scratch, writes) = (&bench.scratch()?, bench.scale.pick(500, 5));
    let mut engine = Engine::start(scratch.path("engine"), bench.scale, Logs::new(1, KIB))?;
    let mut raw = vec![Vec::new(); LAYOUTS.len()];
    for _ in 0..bench.rounds {
        for (&layout, raw) in LAYOUTS.iter().zip(&mut raw) {
            scratch.settle()?;
            raw.push(1e6 * Writers { scratch, count: 1, layout }.latency(KIB, writes)?);
        }
        scratch.settle()?;
        let mut times = Vec::new();
        for group in Vec::from_iter((0..writes).map(|_| engine.logs.next_group(1))) {
            let began = Instant::now();
            engine.commit(group)?;
            times.push(began.elapsed().as_secs_f64());
        }
        samples.add("latency", 1e6 * median(&times));
    }
    let fastest = raw.into_iter().min_by(|a, b| median(a).total_cmp(&median(b)));
    fastest.into_iter().flatten().for_each(|value| samples.add("latency.reference", value));
    Ok(())
}

pub fn throughput(bench: &Bench, samples: &mut Samples) -> Result<()> {
    // Large batches go directly to a growing segment, so only a growing file is comparable.
    for (name, batch_bytes, frames, layouts) in [("small", KIB, 64, LAYOUTS), ("large", MIB, 1, &[Layout::Growing])] {
        let scratch = &bench.scratch()?;
        let mut engine = Engine::start(scratch.path("engine"), bench.scale, Logs::new(1, batch_bytes))?;
        engine.warm_up(frames)?;
        let group_bytes = batch_bytes * frames;
        let writes = bench.scale.pick(64, 2) * MIB / group_bytes;
        let mut raw = vec![Vec::new(); layouts.len()];
        for _ in 0..bench.rounds {
            for (&layout, raw) in layouts.iter().zip(&mut raw) {
                scratch.settle()?;
                raw.push(Writers { scratch, count: 1, layout }.throughput(group_bytes, writes)? / 1e6);
            }
            scratch.settle()?;
            samples.add(format!("write.{name}"), engine.run(frames)? / 1e6);
        }
        let fastest = raw.into_iter().max_by(|a, b| median(a).total_cmp(&median(b)));
        fastest.into_iter().flatten().for_each(|value| samples.add(format!("write.{name}.reference"), value));
    }
    Ok(())
}

pub fn many_logs(bench: &Bench, samples: &mut Samples) -> Result<()> {
    for frames in [64, 1000] {
        let scratch = bench.scratch()?;
        let mut engines = Vec::new();
        for (suffix, logs) in [(".reference", 1), ("", bench.scale.pick(1000, 20))] {
            let sample = format!("logs.{frames}{suffix}");
            let mut engine = Engine::start(scratch.path(&sample), bench.scale, Logs::new(logs, KIB))?;
            engine.warm_up(frames)?;
            engines.push((sample, engine));
        }
        for _ in 0..bench.rounds {
            for (sample, engine) in &mut engines {
                scratch.settle()?;
                samples.add(sample.as_str(), engine.run(frames)? / KIB as f64);
            }
        }
    }
    Ok(())
}

/// The device's counter includes the file system's own writes, and those of other processes.
pub fn amplification(bench: &Bench, samples: &mut Samples) -> Result<()> {
    const FRAMES: usize = 64;
    let scratch = bench.scratch()?;
    let mut engine = Engine::start(scratch.path("engine"), bench.scale, Logs::new(1, KIB))?;
    engine.warm_up(FRAMES)?;
    let written = || scratch.settle().map(|()| device_bytes_written(&scratch.path("engine")));
    for _ in 0..bench.rounds {
        let before = written()?;
        engine.run(FRAMES)?;
        let Some((before, after)) = before.zip(written()?) else {
            eprintln!("  skipped: the kernel has no counters for this folder's device");
            break;
        };
        samples.add("amplification", (after - before) as f64 / engine.run_bytes as f64);
    }
    Ok(())
}
