//! What the disk gives three writers at once: the ceiling of three nodes that share it.

use crate::{Measures, Result};
use dlog_storage_bench::figure::{median, quantile};
use dlog_storage_bench::place::Place;
use dlog_storage_bench::raw::{Layout, RawSample, make_ready, micros, write_synced};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Barrier, mpsc};
use std::time::{Duration, Instant};

const WRITERS: usize = 3;
const RECORD_BYTES: usize = 1 << 10;
/// Half of 256 records: with so many in flight two groups are on their way.
const GROUP_BYTES: usize = 128 << 10;
/// Groups between two syncs of a segment: 2 MiB, as nodes do it.
const GROUPS: usize = 16;
/// Such syncs of each writer.
const SYNCS: usize = 128;
/// Writes of 1 MiB of each writer: as many bytes as a node writes while it is measured. The first
/// hundreds of megabytes go up to twice as fast, into memory that was in use a moment ago.
const LARGE: usize = 600;
/// How long an open loop takes.
const PACED_SECONDS: usize = 4;

/// Writes with fdatasync of three threads, each in a file of its own: 1 KiB over what was written
/// before, 1 MiB into fresh blocks, and what a node writes for a stream of records.
///
/// # Errors
/// The system's.
pub fn measure(place: &Place, found: &mut Measures) -> Result<()> {
    // First: the disk is busy for a while after large files were written and removed.
    let acks = paced_quorum(place, 1000)?;
    found.insert("disk.paced.p99_ms".into(), quantile(&acks, 0.99) / 1000.0);
    let small =
        at_once(place, Layout::Overwritten, 1000 * RECORD_BYTES, |_, file| write_synced(file, RECORD_BYTES, 1000))?;
    let each: Vec<f64> = small.into_iter().flat_map(|sample| sample.each).collect();
    found.insert("disk.one.p50_ms".into(), median(&each) / 1000.0);
    let large = at_once(place, Layout::Allocated, LARGE << 20, |_, file| write_synced(file, 1 << 20, LARGE))?;
    let rate: f64 = large.iter().map(RawSample::bytes_per_second).sum();
    found.insert("disk.fresh.mb_per_s".into(), rate / 1e6);
    let segment = |number: usize| place.path(&format!("segment-{number}"));
    let rates =
        at_once(place, Layout::Overwritten, GROUP_BYTES * GROUPS, |number, file| twice(file, &segment(number)))?;
    found.insert("disk.twice.kib_per_s".into(), median(&rates) / 1024.0);
    Ok(())
}

/// Microseconds after which two of three writers have synced each of `rate` records a second.
///
/// # Errors
/// The system's.
pub fn paced_quorum(place: &Place, rate: u32) -> io::Result<Vec<f64>> {
    let (count, pace) = (PACED_SECONDS * rate as usize, Duration::from_secs(1) / rate);
    let writers = at_once(place, Layout::Overwritten, count * RECORD_BYTES, |_, file| paced(file, count, pace))?;
    // The middle one of three is the second: it makes the quorum.
    let quorum = |record: usize| median(&writers.iter().map(|each| each[record]).collect::<Vec<_>>());
    Ok((0..count).map(quorum).collect())
}

/// Microseconds after which one writer has synced each record of an open loop, from when it was
/// due: whoever is late writes all that is due at once. No ack can come sooner than the second of
/// three writers.
fn paced(file: &File, count: usize, pace: Duration) -> io::Result<Vec<f64>> {
    let bytes = vec![1u8; count * RECORD_BYTES];
    let due_at = |record: usize| pace * record as u32;
    let (began, mut each) = (Instant::now(), Vec::with_capacity(count));
    while each.len() < count {
        std::thread::sleep(due_at(each.len()).saturating_sub(began.elapsed()));
        let due = count.min((began.elapsed().as_nanos() / pace.as_nanos()) as usize + 1);
        let from = each.len() * RECORD_BYTES;
        file.write_all_at(&bytes[from..due * RECORD_BYTES], from as u64)?;
        file.sync_data()?;
        let synced = began.elapsed();
        each.extend((each.len()..due).map(|record| micros(synced - due_at(record))));
    }
    Ok(each)
}

/// Bytes a second of one writer that does with them what a node does, and nothing else: groups over
/// what was written before, each synced, and meanwhile the same bytes once more into a file that
/// grows.
fn twice(journal: &File, segment: &Path) -> io::Result<f64> {
    let growing = File::create(segment)?;
    let (durable, follows) = mpsc::channel();
    let began = Instant::now();
    let took = std::thread::scope(|scope| {
        let follower = scope.spawn(move || {
            let bytes = vec![1u8; GROUP_BYTES * GROUPS];
            for at in follows {
                growing.write_all_at(&bytes, (at * bytes.len()) as u64)?;
                growing.sync_data()?;
            }
            Ok::<_, io::Error>(())
        });
        for at in 0..SYNCS {
            write_synced(journal, GROUP_BYTES, GROUPS)?;
            // Nobody takes it only after an error, which is told below.
            let _ = durable.send(at);
        }
        drop(durable);
        follower.join().expect("a writer doesn't panic")?;
        Ok::<_, io::Error>(began.elapsed())
    })?;
    Ok((GROUP_BYTES * GROUPS * SYNCS) as f64 / took.as_secs_f64())
}

/// Runs all writers at the same time, each with its number and a file of its own whose `bytes`
/// bytes have their blocks in this way. What each found, in their order.
///
/// The files stay and are used again, since their removal would stall the next measurement.
fn at_once<T: Send>(
    place: &Place,
    layout: Layout,
    bytes: usize,
    write: impl Fn(usize, &File) -> io::Result<T> + Sync,
) -> io::Result<Vec<T>> {
    let start = Barrier::new(WRITERS);
    let run = |number: usize| {
        let path = place.path(&format!("raw-{bytes}-{number}"));
        let file = File::options().write(true).create(true).truncate(false).open(path);
        let ready = file.and_then(|file| make_ready(&file, layout, bytes as u64).map(|()| file));
        // Also one that failed: the others wait for it.
        start.wait();
        write(number, &ready?)
    };
    std::thread::scope(|scope| {
        let run = &run;
        let threads: Vec<_> = (0..WRITERS).map(|number| scope.spawn(move || run(number))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a writer doesn't panic")).collect()
    })
}
