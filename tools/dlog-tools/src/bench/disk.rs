//! `dlog bench disk`: measures this machine's disk, which is the limit for all other figures.
//!
//! Three kinds of file, because they differ by a factor of two and more: one that *grows* with each
//! write, one whose blocks were *allocated* before, and one that is *overwritten* in place (what
//! the journal does).

use anyhow::Context;
use dlog_format::cli::{Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::table;
use hdrhistogram::Histogram;
use rustix::fs::FallocateFlags;
use serde_json::json;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

#[derive(clap::Args, Debug)]
pub struct DiskArgs {
    /// Directory on the disk to measure; the test files are deleted afterwards
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Duration of each of the six measurements
    #[arg(long, default_value = "2s", value_parser = dlog_format::units::duration)]
    duration: Duration,
    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Growing,
    Allocated,
    Overwritten,
}

/// Size of the files: wraps around in the last two kinds.
const FILE_BYTES: u64 = 64 << 20;
/// A small durable write, like that of a single record.
const SMALL: usize = 4 << 10;
/// A large write, like that of a full journal group.
const LARGE: usize = 1 << 20;

struct Measured {
    kind: Kind,
    p50_us: u64,
    p99_us: u64,
    mb_per_s: f64,
}

pub fn run(args: DiskArgs) -> anyhow::Result<Exit> {
    runtime::run_local(true, move |stop| measure_all(&args, stop))
}

fn measure_all(args: &DiskArgs, stop: &AtomicBool) -> anyhow::Result<Exit> {
    let dir = args.dir.join(format!(".dlog-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)
        .with_context(|| format!("can't create a directory in {}", args.dir.display()))?;
    let result = [Kind::Growing, Kind::Allocated, Kind::Overwritten]
        .into_iter()
        .map(|kind| measure(&dir, kind, args.duration, stop))
        .collect::<anyhow::Result<Vec<_>>>();
    let _ = std::fs::remove_dir_all(&dir);
    if stop.load(Ordering::Relaxed) {
        return Ok(Exit::Interrupted);
    }
    let result = result?;
    let [calm, most] = carried(&result);
    if args.output.is_json() {
        let mut files: serde_json::Map<String, serde_json::Value> = result
            .iter()
            .map(|m| {
                let figures = json!({
                    "fdatasync_p50_ms": m.p50_us as f64 / 1e3,
                    "fdatasync_p99_ms": m.p99_us as f64 / 1e3,
                    "bytes_per_s": (m.mb_per_s * 1e6).round(),
                });
                (format!("{:?}", m.kind).to_lowercase(), figures)
            })
            .collect();
        files.insert(
            "carries".to_owned(),
            json!({ "bytes_per_s": (calm * 1e6).round(), "bytes_per_s_max": (most * 1e6).round() }),
        );
        out::json(&files)?;
    } else {
        let rows: Vec<Vec<String>> = result
            .iter()
            .map(|m| {
                let ms = |us: u64| format!("{:.3}", us as f64 / 1e3);
                vec![
                    format!("{:?}", m.kind).to_lowercase(),
                    ms(m.p50_us),
                    ms(m.p99_us),
                    format!("{:.0}", m.mb_per_s),
                ]
            })
            .collect();
        table::print(&["FILE", "4KIB+FDATASYNC_P50_MS", "P99_MS", "1MIB_MB_PER_S"], &rows)?;
        out::note(format!(
            "A node on this disk carries about {calm:.0} MB/s of records with short delays, twice \
             that with a second such disk for --journal-dir, and {most:.0} MB/s at most.\nThat \
             counts all its replicas, after compression. A volume with burst credits sustains \
             less; measure it with a longer --duration."
        ));
    }
    Ok(Exit::Done)
}

/// The MB/s of records that a node takes with short delays, and at most. The factors are those that
/// docs/operating/sizing.md explains.
fn carried(all: &[Measured]) -> [f64; 2] {
    let slowest = all.iter().map(|measured| measured.mb_per_s).fold(f64::MAX, f64::min);
    [slowest / 3.0, slowest * 0.8]
}

fn measure(
    dir: &Path,
    kind: Kind,
    duration: Duration,
    stop: &AtomicBool,
) -> anyhow::Result<Measured> {
    let goes_on = |began: Instant| began.elapsed() < duration && !stop.load(Ordering::Relaxed);
    let mut latencies: Histogram<u64> = Histogram::new_with_bounds(1, 60_000_000, 3)?;
    let small = open(dir, "small", kind)?;
    let mut at = 0;
    let began = Instant::now();
    while goes_on(began) {
        let write = Instant::now();
        write_sync(&small, &[7u8; SMALL], &mut at, kind)?;
        latencies.saturating_record(u64::try_from(write.elapsed().as_micros())?.max(1));
    }
    let large = open(dir, "large", kind)?;
    let block = vec![7u8; LARGE];
    let mut at = 0;
    let mut bytes = 0u64;
    let began = Instant::now();
    while goes_on(began) {
        write_sync(&large, &block, &mut at, kind)?;
        bytes += LARGE as u64;
    }
    let mb_per_s = bytes as f64 / 1e6 / began.elapsed().as_secs_f64();
    for name in ["small", "large"] {
        std::fs::remove_file(dir.join(name))?;
    }
    let p50_us = latencies.value_at_quantile(0.5);
    let p99_us = latencies.value_at_quantile(0.99);
    Ok(Measured { kind, p50_us, p99_us, mb_per_s })
}

fn open(dir: &Path, name: &str, kind: Kind) -> anyhow::Result<File> {
    let path = dir.join(name);
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
    match kind {
        Kind::Growing => {}
        Kind::Allocated => rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, FILE_BYTES)
            .with_context(|| format!("can't allocate {}", path.display()))?,
        Kind::Overwritten => {
            let zeros = vec![0u8; LARGE];
            for at in (0..FILE_BYTES).step_by(LARGE) {
                file.write_all_at(&zeros, at)?;
            }
        }
    }
    file.sync_all()?;
    Ok(file)
}

fn write_sync(file: &File, block: &[u8], at: &mut u64, kind: Kind) -> std::io::Result<()> {
    if kind != Kind::Growing && *at + block.len() as u64 > FILE_BYTES {
        *at = 0;
    }
    file.write_all_at(block, *at)?;
    *at += block.len() as u64;
    file.sync_data()
}
