//! [`Turn`]: a test's right to run a cluster, and its folder.

use crate::{binary, wait};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// How many tests may run nodes at once, also across processes. Four keep two cores busy, and with
/// six, requests time out.
const SLOTS: usize = 4;

/// A test's share of the machine: one or two of [`SLOTS`], or all of them.
///
/// Its folder lies below the target folder: a real disk, where an fdatasync means something. It
/// goes with the turn, unless `DLOG_TEST_KEEP` is set.
#[derive(Debug)]
pub struct Turn {
    dir: Option<TempDir>,
    path: PathBuf,
    keep_if_failed: bool,
    /// Unlocked when they are closed, which a killed test does too.
    _slots: Vec<File>,
}

impl Turn {
    /// Waits for a free slot. `name` goes into the folder's name.
    pub fn take(name: &str) -> Turn {
        Turn::with_slots(name, 1)
    }

    /// Waits for two slots: for a test that needs most of a core to meet its timeouts.
    pub fn double(name: &str) -> Turn {
        Turn::with_slots(name, 2)
    }

    /// Waits until no other test runs nodes: for a test that loads the machine, fills its disk, or
    /// depends on how fast something is.
    pub fn alone(name: &str) -> Turn {
        Turn::with_slots(name, SLOTS)
    }

    fn with_slots(name: &str, count: usize) -> Turn {
        let root = binary::build_dir().join("cluster-tests");
        fs::create_dir_all(&root).unwrap_or_else(|e| panic!("can't make {}: {e}", root.display()));
        let slots = lock_slots(&root, count);
        let dir = tempfile::Builder::new().prefix(&format!("{name}-")).tempdir_in(&root);
        let mut dir =
            dir.unwrap_or_else(|e| panic!("can't make a folder in {}: {e}", root.display()));
        if std::env::var_os("DLOG_TEST_KEEP").is_some() {
            dir.disable_cleanup(true);
            eprintln!("{name}: its files stay in {}", dir.path().display());
        }
        let path = dir.path().to_path_buf();
        Turn { dir: Some(dir), path, keep_if_failed: false, _slots: slots }
    }

    /// Lets the folder stay if the test fails: for failures that can't be had again at will.
    pub fn keep_if_failed(&mut self) {
        self.keep_if_failed = true;
    }

    /// The test's folder.
    pub fn dir(&self) -> &Path {
        &self.path
    }
}

fn lock_slots(root: &Path, count: usize) -> Vec<File> {
    let open = |name: String| {
        File::create(root.join(&name)).unwrap_or_else(|e| panic!("can't open {name}: {e}"))
    };
    // One test collects slots at a time, so that a test that needs all of them isn't overtaken.
    let queue = open("queue.lock".to_owned());
    queue.lock().unwrap_or_else(|e| panic!("can't lock a file in {}: {e}", root.display()));
    let mut slots = Vec::new();
    wait::until("other tests end", Duration::MAX, || {
        let free = (0..SLOTS)
            .map(|slot| open(format!("slot-{slot}.lock")))
            .filter(|file| file.try_lock().is_ok());
        slots.extend(free.take(count - slots.len()));
        (slots.len() == count).then_some(())
    });
    slots
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(dir) =
            self.dir.as_mut().filter(|_| self.keep_if_failed && std::thread::panicking())
        {
            dir.disable_cleanup(true);
            eprintln!("what the failed test leaves stays in {}", dir.path().display());
        }
        // Before the slots: the next test's measurement of free space counts these files no more.
        drop(self.dir.take());
    }
}
