//! [`ObeliskSequencer`]: a durable counter whose value is the length of a sparse file.
//!
//! The file has no content, so a change needs no free space and can't be torn: after a crash the
//! length is between the old and the new one.

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use std::io::ErrorKind;

/// A counter that never shrinks, not even in a power loss. Each change costs one sync.
///
/// Only one sequencer may have a file open at a time. Keep the value moderate: tools that don't
/// know sparse files copy that many bytes.
///
/// ```
/// use dlog_storage::{ObeliskSequencer, SimDisk};
///
/// let disk = SimDisk::with_seed(1);
/// let mut counter = ObeliskSequencer::open(&disk, "counter")?;
/// assert_eq!((counter.get(), counter.increment()?, counter.advance_to(10)?), (0, 1, 10));
/// disk.crash();
/// assert_eq!(ObeliskSequencer::open(&disk, "counter")?.get(), 10);
/// # Ok::<(), dlog_storage::StorageError>(())
/// ```
pub struct ObeliskSequencer<D: Disk> {
    file: D::File,
    path: String,
    /// Invariant: the file's durable length is at least this.
    value: u64,
    /// After a failed sync, a later one may succeed without making the length durable.
    failed_sync: Option<StorageError>,
}

impl<D: Disk> ObeliskSequencer<D> {
    /// Opens the counter, or creates it with the value 0. The file's folder must exist.
    ///
    /// # Errors
    /// [`StorageError::Io`], [`StorageError::Full`], [`StorageError::SyncFailed`].
    pub fn open(disk: &D, path: &str) -> Result<ObeliskSequencer<D>, StorageError> {
        let file = match disk.open(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                disk.create(path).map_err(|e| StorageError::io("create", path, e))?
            }
            file => file.map_err(|e| StorageError::io("open", path, e))?,
        };
        let value = file.len().map_err(|e| StorageError::io("read the length of", path, e))?;
        // Also for an existing file: a process that was killed may have left its name or length
        // unsynced.
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        file.sync_data().map_err(|e| StorageError::sync(path, e))?;
        disk.sync_dir(folder).map_err(|e| StorageError::sync(path, e))?;
        Ok(ObeliskSequencer { file, path: path.to_owned(), value, failed_sync: None })
    }

    /// The current value, which is durable.
    pub fn get(&self) -> u64 {
        self.value
    }

    /// Adds 1, and returns the new value once it is durable.
    ///
    /// # Errors
    /// As [`ObeliskSequencer::advance_to`].
    pub fn increment(&mut self) -> Result<u64, StorageError> {
        // No file is longer than `i64::MAX`.
        self.advance_to(self.value + 1)
    }

    /// Raises the value to `target` if it is lower, and returns the value once it is durable.
    ///
    /// # Errors
    /// [`StorageError::Io`] and [`StorageError::Full`], after which the call may be repeated;
    /// [`StorageError::SyncFailed`], which every later change returns too. The value stays as it
    /// was, but the next [`ObeliskSequencer::open`] may find up to `target`.
    pub fn advance_to(&mut self, target: u64) -> Result<u64, StorageError> {
        if target <= self.value {
            return Ok(self.value);
        }
        if let Some(error) = &self.failed_sync {
            return Err(error.clone());
        }
        self.file.set_len(target).map_err(|e| StorageError::io("extend", &self.path, e))?;
        if let Err(error) = self.file.sync_data() {
            return Err(self.failed_sync.insert(StorageError::sync(&self.path, error)).clone());
        }
        self.value = target;
        Ok(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LoseUnsynced, OsDisk, SimDisk};
    use proptest::prelude::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn counts_in_a_real_file_without_blocks() {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = OsDisk::new(folder.path()).expect("a disk");
        disk.create_dir("below").expect("created");
        let mut counter = ObeliskSequencer::open(&disk, "below/counter").expect("created");
        assert_eq!(counter.get(), 0);
        assert_eq!([counter.increment(), counter.increment()].map(Result::ok), [Some(1), Some(2)]);
        assert_eq!([1 << 31, 5].map(|target| counter.advance_to(target).ok()), [Some(1 << 31); 2]);
        counter.advance_to(u64::MAX).expect_err("no file is that long");
        assert_eq!(ObeliskSequencer::open(&disk, "below/counter").expect("opened").get(), 1 << 31);
        let blocks =
            std::fs::metadata(folder.path().join("below/counter")).expect("a file").blocks();
        assert!(blocks < 100, "{blocks}");
    }

    #[test]
    fn a_full_disk_passes_and_a_failed_sync_is_final() {
        let disk = SimDisk::with_seed(1);
        let mut counter = ObeliskSequencer::open(&disk, "counter").expect("created");
        disk.set_capacity(0);
        assert!(counter.increment().expect_err("full").is_full());
        disk.set_capacity(100);
        assert_eq!(counter.increment().expect("there is room"), 1);
        disk.fail_syncs(1);
        for target in [9, 2] {
            assert!(matches!(counter.advance_to(target), Err(StorageError::SyncFailed { .. })));
        }
        assert_eq!(counter.get(), 1);
    }

    proptest! {
        /// Each life ends at some call of the disk, by a power loss or by the death of the process.
        #[test]
        fn a_value_that_was_seen_survives_every_crash(
            seed: u64,
            lives in prop::collection::vec((1u64..12, 0u64..2_000, any::<bool>()), 1..20),
        ) {
            let (disk, mut seen) = (SimDisk::with_seed(seed), 0);
            for (calls, step, is_power_loss) in lives {
                disk.cut_power_after(calls);
                if let Ok(mut counter) = ObeliskSequencer::open(&disk, "counter") {
                    prop_assert!(counter.get() >= seen, "{} after {seen}", counter.get());
                    seen = counter.get();
                    while let Ok(value) = if step < 500 { counter.increment() } else { counter.advance_to(seen + step) } {
                        prop_assert!(value > seen);
                        seen = value;
                    }
                }
                disk.set_lose_unsynced(if is_power_loss { LoseUnsynced::Random } else { LoseUnsynced::Nothing });
                disk.crash();
            }
        }
    }
}
