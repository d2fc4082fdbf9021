//! Sequential reads, and opening a store after a crash.

use super::frames::Logs;
use super::shard::{IDENTITY, Shard, store_options};
use crate::samples::Samples;
use crate::scale::Scale;
use crate::{Bench, Result};
use dlog_core::limits::{KIB, MIB};
use dlog_storage::{LogReader, OsDisk, ShardStore, StoreOptions};
use std::fs::File;
use std::hint::black_box;
use std::io::Read;
use std::path::PathBuf;
use std::time::Instant;

/// Both sides read the same segment files from the page cache, 1 MiB at a time.
pub fn sequential(bench: &Bench, samples: &mut Samples) -> Result<()> {
    for (name, batch_bytes) in [("small", KIB), ("large", MIB)] {
        let scratch = bench.scratch()?;
        // Without the tail cache, every read goes to a file.
        let options = StoreOptions { tail_cache_bytes: 0, ..store_options(bench.scale) };
        let mut shard = Shard::create(OsDisk::new(scratch.path("store"))?, options, Logs::new(1, batch_bytes))?;
        shard.append(bench.scale.pick(256, 2))?;
        shard.store.checkpoint(Vec::new())?;
        let reader = shard.store.reader(Logs::replica(0)).ok_or("the log has no reader")?;
        let mut files = scratch.files("store")?;
        files.retain(|path| path.extension().is_some_and(|extension| extension == "segment"));
        read_log(&reader)?;
        for _ in 0..bench.rounds {
            let began = Instant::now();
            let megabytes = read_raw(&files)? as f64 / 1e6;
            samples.add(format!("read.{name}.reference"), megabytes / began.elapsed().as_secs_f64());
            let began = Instant::now();
            read_log(&reader)?;
            samples.add(format!("read.{name}"), megabytes / began.elapsed().as_secs_f64());
        }
    }
    Ok(())
}

fn read_log(reader: &LogReader<OsDisk>) -> Result<()> {
    let (mut next, end) = (reader.log_start(), reader.log_end());
    while next < end {
        next = black_box(reader.read_batches(next, end, MIB)?).next;
    }
    Ok(())
}

/// Reads and checksums the files, and returns their size.
fn read_raw(files: &[PathBuf]) -> Result<usize> {
    let (mut buffer, mut total) = (vec![0; MIB], 0);
    for path in files {
        let mut file = File::open(path)?;
        while let bytes @ 1.. = file.read(&mut buffer)? {
            black_box(crc32c::crc32c(&buffer[..bytes]));
            total += bytes;
        }
    }
    Ok(total)
}

/// The sizes of the two stores that [`recovery`] opens.
pub fn recovery_mib(scale: Scale) -> [usize; 2] {
    match scale {
        Scale::Tiny => [8, 2],
        Scale::Usual => [1024, 100],
        Scale::Long => [10 * 1024, 100],
    }
}

/// The time to open a store should depend on the journal after its last checkpoint, which is the
/// same in both stores, and not on the data before it.
pub fn recovery(bench: &Bench, samples: &mut Samples) -> Result<()> {
    const LOGS: usize = 100;
    let (scratch, options) = (bench.scratch()?, store_options(bench.scale));
    let mut shards = Vec::new();
    for (sample, mib) in ["recovery", "recovery.reference"].into_iter().zip(recovery_mib(bench.scale)) {
        let disk = OsDisk::new(scratch.path(sample))?;
        let mut shard = Shard::create(disk.clone(), options, Logs::new(LOGS, 64 * KIB))?;
        shard.append(mib)?;
        shard.store.checkpoint(Vec::new())?;
        shards.push((sample, disk, shard));
    }
    for _ in 0..bench.rounds {
        for (sample, disk, mut shard) in std::mem::take(&mut shards) {
            shard.append(bench.scale.pick(16, 1))?;
            // Dropping the store without closing it leaves the files as a crash would.
            drop(shard.store);
            scratch.evict(sample)?;
            let began = Instant::now();
            let (store, restored) = ShardStore::open(disk.clone(), "", IDENTITY, options)?;
            samples.add(sample, 1e3 * began.elapsed().as_secs_f64());
            if restored.len() != LOGS || store.started_clean() {
                return Err(format!("the store did not recover {LOGS} logs from a crash").into());
            }
            shards.push((sample, disk, Shard { store, logs: shard.logs }));
        }
    }
    Ok(())
}
