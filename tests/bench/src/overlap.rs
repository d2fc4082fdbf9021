//! What plain system calls reach that do what the engine does: one thread writes groups over and
//! syncs each, another brings the same bytes into files, which it syncs as often as the engine
//! does. No code of dlog's is in it.

use crate::Result;
use crate::place::Place;
use crate::raw::micros;
use dlog_core::limits::{KIB, SEGMENT_UNSYNCED_BYTES_MAX};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Instant;

/// Bytes that go to the other thread together, as from a committer to its flusher.
const HELD_BYTES_MAX: usize = 64 << 10;

/// The work of both threads.
#[derive(Clone, Copy, Debug)]
pub struct Overlap {
    /// Bytes that one group takes in the journal.
    pub group_bytes: usize,
    /// Bytes that it brings into the files: a number of KiB.
    pub payload_bytes: usize,
    /// They go to so many files in turn, a KiB to each, and what is behind for one file goes there
    /// in one write.
    pub files: usize,
    /// All files are synced for each so many bytes of groups, as by a checkpoint; one that has
    /// [`SEGMENT_UNSYNCED_BYTES_MAX`] before, at once.
    pub sync_every: usize,
}

/// What it took.
#[derive(Clone, Debug)]
pub struct Overlapped {
    /// Each group until it was synced and handed on, in microseconds.
    pub each: Vec<f64>,
    /// Payloads a second, until both threads were done.
    pub bytes_per_second: f64,
}

impl Overlap {
    /// Writes `count` groups. Making the journal's file ready is not measured.
    ///
    /// # Errors
    /// The system's.
    pub fn run(&self, place: &Place, count: usize) -> Result<Overlapped> {
        let names: Vec<PathBuf> = (0..=self.files).map(|number| place.path(&format!("overlap-{number}"))).collect();
        let make = |path| File::options().read(true).write(true).create(true).truncate(true).open(path);
        let mut files = names.iter().map(make).collect::<io::Result<Vec<File>>>()?;
        let journal = files.pop().expect("one more than asked for");
        let bytes = vec![5u8; self.group_bytes];
        let in_journal = (self.sync_every / self.group_bytes).max(1);
        for number in 0..in_journal.min(count) {
            journal.write_all_at(&bytes, (number * self.group_bytes) as u64)?;
        }
        place.settle()?;
        // The other thread is woken as rarely as the engine's.
        let together = (HELD_BYTES_MAX / self.payload_bytes).max(1);
        let (began, mut each) = (Instant::now(), Vec::with_capacity(count));
        std::thread::scope(|scope| {
            let (send, receive) = mpsc::channel();
            let follower = scope.spawn(move || self.follow(&files, in_journal, &receive));
            for number in 0..count {
                let began = Instant::now();
                journal.write_all_at(&bytes, (number % in_journal * self.group_bytes) as u64)?;
                journal.sync_data()?;
                if (number + 1) % together == 0 || number + 1 == count {
                    send.send(number + 1).map_err(|_| "the other thread ended early")?;
                }
                each.push(micros(began.elapsed()));
            }
            drop(send);
            follower.join().map_err(|_| "the other thread panicked")??;
            Ok::<(), Box<dyn std::error::Error>>(())
        })?;
        let bytes_per_second = (count * self.payload_bytes) as f64 / began.elapsed().as_secs_f64();
        names.iter().try_for_each(std::fs::remove_file)?;
        Ok(Overlapped { each, bytes_per_second })
    }

    /// The other thread.
    fn follow(&self, files: &[File], in_journal: usize, groups: &mpsc::Receiver<usize>) -> io::Result<()> {
        let (mut ends, mut synced) = (vec![0u64; files.len()], vec![0u64; files.len()]);
        let (mut turn, mut since_sync) = (0, 0);
        let mut bytes = Vec::new();
        let mut done = 0;
        while let Ok(first) = groups.recv() {
            let synced_until = groups.try_iter().last().unwrap_or(first);
            let ready = synced_until - std::mem::replace(&mut done, synced_until);
            let pieces = ready * self.payload_bytes / KIB;
            for place in 0..files.len().min(pieces) {
                let file = (turn + place) % files.len();
                let own = (pieces / files.len() + usize::from(place < pieces % files.len())) * KIB;
                bytes.resize(bytes.len().max(own), 6u8);
                files[file].write_all_at(&bytes[..own], ends[file])?;
                ends[file] += own as u64;
                if ends[file] - synced[file] >= SEGMENT_UNSYNCED_BYTES_MAX {
                    files[file].sync_data()?;
                    synced[file] = ends[file];
                }
            }
            turn = (turn + pieces) % files.len();
            since_sync += ready;
            if since_sync >= in_journal {
                since_sync = 0;
                files.iter().try_for_each(File::sync_data)?;
                synced.clone_from(&ends);
            }
        }
        files.iter().try_for_each(File::sync_data)
    }
}
