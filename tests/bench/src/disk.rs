//! The raw disk: plain writes with `fdatasync`, which dlog is compared with.

use crate::samples::median;
use crate::scratch::Scratch;
use dlog_core::limits::{KIB, MIB};
use rustix::fs::FallocateFlags;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{Barrier, mpsc};
use std::time::{Duration, Instant};

/// The state of a file's blocks before the measured writes. It changes what a sync costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Reserved with `fallocate`, but never written.
    Allocated,
    Overwritten,
}

/// Threads that write at the same time, each to its own file.
#[derive(Clone, Copy)]
pub struct Writers<'a> {
    pub scratch: &'a Scratch,
    pub count: usize,
    pub layout: Layout,
}

impl Writers<'_> {
    /// The median seconds for a write with its sync, when each writer makes `writes` of them.
    pub fn latency(self, write_bytes: usize, writes: usize) -> io::Result<f64> {
        Ok(median(
            &self
                .run(write_bytes * writes, |_, file| write_synced(file, write_bytes, writes))?
                .concat(),
        ))
    }

    /// The bytes per second of all writers together.
    pub fn throughput(self, write_bytes: usize, writes: usize) -> io::Result<f64> {
        let times =
            self.run(write_bytes * writes, |_, file| write_synced(file, write_bytes, writes))?;
        Ok(times
            .iter()
            .map(|times| (write_bytes * writes) as f64 / times.iter().sum::<f64>())
            .sum())
    }

    /// The median bytes per second of one writer that stores each byte twice, as a node does: in
    /// synced writes of 128 KiB, and meanwhile in a growing file that it syncs every 2 MiB.
    pub fn journaled_throughput(self, bytes: usize) -> io::Result<f64> {
        const GROUP_BYTES: usize = 128 * KIB;
        const SYNC_BYTES: usize = 2 * MIB;
        let rates = self.run(SYNC_BYTES, |writer, journal| {
            let segment = File::create(self.scratch.path(&format!("raw-segment-{writer}")))?;
            let (durable, to_copy) = mpsc::channel();
            let began = Instant::now();
            std::thread::scope(|scope| {
                let copier = scope.spawn(move || {
                    let buffer = vec![1; SYNC_BYTES];
                    to_copy.iter().try_for_each(|at| {
                        segment.write_all_at(&buffer, at).and_then(|()| segment.sync_data())
                    })
                });
                for at in (0..bytes as u64).step_by(SYNC_BYTES) {
                    write_synced(journal, GROUP_BYTES, SYNC_BYTES / GROUP_BYTES)?;
                    // This fails only after an error of the copier, which is returned below.
                    let _ = durable.send(at);
                }
                drop(durable);
                copier.join().expect("a writer doesn't panic")
            })?;
            Ok(bytes as f64 / began.elapsed().as_secs_f64())
        })?;
        Ok(median(&rates))
    }

    /// Writes `rate` records of 1 KiB a second. Returns for each the seconds from when it was due
    /// until a majority of the writers had synced it, which no acknowledgement can beat.
    pub fn quorum_latencies(self, rate: u32, duration: Duration) -> io::Result<Vec<f64>> {
        let records = (duration.as_secs_f64() * f64::from(rate)) as usize;
        let times = self.run(records * KIB, |_, file| {
            write_paced(file, records, Duration::from_secs(1) / rate)
        })?;
        Ok((0..records)
            .map(|record| median(&Vec::from_iter(times.iter().map(|times| times[record]))))
            .collect())
    }

    /// Prepares a file of `bytes` for each writer, then starts all writers at once. The files are
    /// kept and reused, because removing them would stall the next measurement.
    fn run<T: Send>(
        self,
        bytes: usize,
        write: impl Fn(usize, &File) -> io::Result<T> + Sync,
    ) -> io::Result<Vec<T>> {
        let start = Barrier::new(self.count);
        let run = &|writer: usize| {
            let file = self.prepare(writer, bytes);
            // A writer that has failed must arrive too, or the others would wait forever.
            start.wait();
            write(writer, &file?)
        };
        std::thread::scope(|scope| {
            let threads =
                Vec::from_iter((0..self.count).map(|writer| scope.spawn(move || run(writer))));
            threads
                .into_iter()
                .map(|thread| thread.join().expect("a writer doesn't panic"))
                .collect()
        })
    }

    fn prepare(self, writer: usize, bytes: usize) -> io::Result<File> {
        let path = self.scratch.path(&format!("raw-{:?}-{bytes}-{writer}", self.layout));
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(self.layout != Layout::Overwritten)
            .open(path)?;
        match self.layout {
            Layout::Allocated => {
                rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes as u64)?
            }
            Layout::Overwritten => {
                let zeros = vec![0; MIB];
                for at in (0..bytes).step_by(MIB) {
                    file.write_all_at(&zeros[..MIB.min(bytes - at)], at as u64)?;
                }
            }
        }
        file.sync_all()?;
        Ok(file)
    }
}

/// Returns the seconds of each write with its sync.
fn write_synced(file: &File, write_bytes: usize, writes: usize) -> io::Result<Vec<f64>> {
    let mut buffer = vec![0; write_bytes];
    fastrand::Rng::with_seed(1).fill(&mut buffer);
    let timed = |number: usize| {
        let began = Instant::now();
        file.write_all_at(&buffer, (number * write_bytes) as u64)?;
        file.sync_data()?;
        Ok(began.elapsed().as_secs_f64())
    };
    (0..writes).map(timed).collect()
}

/// An open loop: a writer that is late writes all records that are due with one sync.
fn write_paced(file: &File, records: usize, interval: Duration) -> io::Result<Vec<f64>> {
    let buffer = vec![1; records * KIB];
    let due_at = |record: usize| interval * record as u32;
    let (began, mut times) = (Instant::now(), Vec::with_capacity(records));
    while times.len() < records {
        let next = times.len();
        std::thread::sleep(due_at(next).saturating_sub(began.elapsed()));
        let due = records.min((began.elapsed().as_nanos() / interval.as_nanos()) as usize + 1);
        file.write_all_at(&buffer[next * KIB..due * KIB], (next * KIB) as u64)?;
        file.sync_data()?;
        let synced = began.elapsed();
        times.extend((next..due).map(|record| (synced - due_at(record)).as_secs_f64()));
    }
    Ok(times)
}
