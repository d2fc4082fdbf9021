//! [`Trash`]: frees the space of large removed files in small steps.
//!
//! A file system frees all blocks of a file at once, and the journal's syncs wait meanwhile. So the
//! shards only move such files into the trash. It exists while the node runs.

use dlog_storage::disk::os_disk::{TRASH, TRASH_ABOVE_BYTES, TRASH_SEPARATOR};
use dlog_storage::{Disk, OsDisk};
use std::fs::{self, DirEntry, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The pause between two passes over the trash.
const PASS_PAUSE: Duration = Duration::from_millis(500);
/// The pause between two steps, in which the disk serves the journal.
const STEP_PAUSE: Duration = Duration::from_millis(10);
/// Steps grow so that a pass needs about this many, which take a minute. So the trash keeps up
/// with any load.
const STEPS_MAX: u64 = 5000;

/// The trash of a data directory.
pub struct Trash {
    disk: OsDisk,
    folder: PathBuf,
    /// With fewer free bytes, space is more urgent than quick acks.
    scarce_below: u64,
}

impl Trash {
    /// Creates an empty trash. Files are deleted at once while the disk has fewer than
    /// `scarce_below` free bytes, or if the trash can't be created.
    pub fn open(disk: OsDisk, scarce_below: u64) -> Trash {
        let trash = Trash { folder: disk.root().join(TRASH), disk, scarce_below };
        trash.remove();
        if let Err(error) = fs::create_dir_all(&trash.folder) {
            tracing::warn!(%error, "can't create the trash folder: until the next start, deleting \
                                    large files will delay acks");
        }
        trash
    }

    /// Empties the trash until the sender of `stop` is gone, and then removes it.
    pub fn run(self, stop: &Receiver<()>) {
        let pause = |time| stop.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        let mut failed = false;
        while pause(PASS_PAUSE) {
            let passed = self.pass(&mut || pause(STEP_PAUSE));
            if let (Err(error), false) = (&passed, failed) {
                tracing::warn!(
                    %error,
                    folder = %self.folder.display(),
                    "can't empty the trash folder"
                );
            }
            failed = passed.is_err();
        }
        self.remove();
    }

    fn remove(&self) {
        // The next pass reports any files that remain.
        let _ = fs::remove_dir_all(&self.folder);
    }

    /// Removes the files that are there now. `pause` returns `false` if the node stops.
    fn pass(&self, pause: &mut impl FnMut() -> bool) -> io::Result<()> {
        let files = fs::read_dir(&self.folder)?.collect::<io::Result<Vec<DirEntry>>>()?;
        let bytes: u64 =
            files.iter().filter_map(|file| file.metadata().ok()).map(|found| found.len()).sum();
        // A crash must not bring a shortened file back under its former name.
        let moves_are_durable = bytes > 0 && self.disk.sync_dir(TRASH).is_ok();
        let mut passed = Ok(());
        for file in files {
            if moves_are_durable && let Err(error) = self.shorten(&file, bytes / STEPS_MAX, pause) {
                tracing::debug!(%error, "deleting a file in the trash in one step");
            }
            passed = passed.and(fs::remove_file(file.path()));
        }
        passed
    }

    fn shorten(
        &self,
        entry: &DirEntry,
        step: u64,
        pause: &mut impl FnMut() -> bool,
    ) -> io::Result<()> {
        let found = entry.metadata()?;
        let former_path = entry.file_name().to_string_lossy().replace(TRASH_SEPARATOR, "/");
        // A reader may still need the bytes, and so does a copy that was made with hard links.
        if !found.is_file() || found.nlink() > 1 || self.disk.is_held(&former_path) {
            return Ok(());
        }
        let file = File::options().write(true).open(entry.path())?;
        let mut left = found.len();
        while left > 0 && self.disk.free_bytes()? >= self.scarce_below && pause() {
            left = left.saturating_sub(step.max(TRASH_ABOVE_BYTES));
            file.set_len(left)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_storage::DiskFile;

    const PATH: &str = "log/0.segment";
    const BYTES: u64 = 3 * TRASH_ABOVE_BYTES;

    fn with_large_file(scarce_below: u64) -> (tempfile::TempDir, Trash) {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = OsDisk::new(folder.path()).expect("a disk");
        disk.create_dir("log").expect("a folder");
        disk.create(PATH).and_then(|file| file.set_len(BYTES)).expect("a file");
        (folder, Trash::open(disk, scarce_below))
    }

    /// Removes the file, and returns its length at each pause.
    fn lengths(trash: &Trash) -> Vec<u64> {
        let (watched, mut seen) =
            (File::open(trash.disk.root().join(PATH)).expect("opened"), Vec::new());
        trash.disk.remove_gently(PATH).expect("removed");
        assert!(trash.disk.list("log").expect("listed").is_empty(), "the name goes at once");
        let passed = trash.pass(&mut || {
            seen.push(watched.metadata().expect("its length").len());
            true
        });
        passed.expect("emptied");
        assert!(trash.disk.list(TRASH).expect("listed").is_empty());
        seen
    }

    #[test]
    fn a_large_file_goes_in_steps_unless_space_is_scarce() {
        assert_eq!(
            lengths(&with_large_file(0).1),
            [3, 2, 1].map(|steps| steps * TRASH_ABOVE_BYTES)
        );
        assert!(lengths(&with_large_file(u64::MAX).1).is_empty());
    }

    #[test]
    fn a_reader_keeps_all_bytes() {
        let (_folder, trash) = with_large_file(0);
        let reader = trash.disk.open(PATH).expect("opened");
        lengths(&trash);
        assert_eq!(reader.len().expect("its length"), BYTES);
    }

    #[test]
    fn a_hard_link_keeps_all_bytes() {
        let (folder, trash) = with_large_file(0);
        fs::hard_link(folder.path().join(PATH), folder.path().join("copy")).expect("linked");
        lengths(&trash);
        assert_eq!(fs::metadata(folder.path().join("copy")).expect("the copy").len(), BYTES);
    }

    #[test]
    fn a_start_removes_what_a_crash_left_and_a_stop_removes_the_trash() {
        let (_folder, crashed) = with_large_file(0);
        let disk = crashed.disk;
        disk.remove_gently(PATH).expect("removed");
        assert_eq!(disk.list(TRASH).expect("listed"), ["log+0.segment"]);
        let trash = Trash::open(disk.clone(), 0);
        assert!(disk.list(TRASH).expect("listed").is_empty());
        let (_, stopped) = std::sync::mpsc::channel();
        trash.run(&stopped);
        assert_eq!(disk.list("").expect("listed"), ["log"]);
    }
}
