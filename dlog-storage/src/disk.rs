//! [`Disk`]: the interface through which the engine accesses all files, so that a simulated disk
//! can replace the real one.
//!
//! Paths are relative to the implementation's root. Their parts are joined by `/`. Every `Disk`
//! guarantees the following, and the conformance suite checks it:
//!
//! - Written bytes are read back at once, by any handle; they survive a crash only after
//!   [`DiskFile::sync_data`] of that file, and a file's name only after [`Disk::sync_dir`] of its
//!   folder. After a crash, each unsynced 512-byte sector has either its old or its new content.
//! - Handles stay usable after the file is renamed or removed.
//! - A file's time is that of its last change, by the system's wall clock, or the time that was set
//!   since. After a crash it may be the time of another change since the last sync.
//! - After an error of `sync_data` it is unknown which unsynced bytes of that file are on the disk.
//!   The process must end.

pub mod bounded_disk;
#[cfg(test)]
pub(crate) mod disk_conformance;
pub mod os_disk;
pub mod overlay;
pub mod sim_disk;
pub mod stall;
pub(crate) mod whole_file;

use dlog_core::{Inodes, TimestampMs};
use std::io;
use std::ops::Range;

/// A disk with files and folders. Clones share it.
pub trait Disk: Clone + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Opens an existing file. `NotFound` if there is none.
    fn open(&self, path: &str) -> io::Result<Self::File>;
    /// Creates an empty file. `AlreadyExists` if the name is taken.
    fn create(&self, path: &str) -> io::Result<Self::File>;
    /// Creates a folder and all its parents. It is no error if the folder exists.
    fn create_dir(&self, path: &str) -> io::Result<()>;
    /// The names in a folder (not paths), sorted. `NotFound` if there is no such folder.
    fn list(&self, path: &str) -> io::Result<Vec<String>>;
    /// Renames a file or folder. An existing file at `to` is replaced.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. `NotFound` if there is none.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Removes a file's name, but may free its space later. Freeing a large file at once holds up
    /// every sync on the disk.
    fn remove_gently(&self, path: &str) -> io::Result<()> {
        self.remove(path)
    }
    /// Removes an empty folder.
    fn remove_dir(&self, path: &str) -> io::Result<()>;
    /// Makes the names in a folder (creations, renames, removals) durable.
    fn sync_dir(&self, path: &str) -> io::Result<()>;
    /// Runs `sync` for each item, if possible at the same time, so that the file system commits
    /// them together. After an error, any of them may have run.
    fn sync_each<T: Sync, E: Send>(
        &self,
        items: &[T],
        sync: impl Fn(&T) -> Result<(), E> + Sync,
    ) -> Result<(), E> {
        items.iter().try_for_each(sync)
    }
    /// The free bytes, as far as the disk knows.
    fn free_bytes(&self) -> io::Result<u64>;
    /// The inodes, if the disk has a fixed number of them.
    fn inodes(&self) -> io::Result<Option<Inodes>> {
        Ok(None)
    }
    /// Whether an open file still has this name.
    fn is_named(&self, _file: &Self::File, _path: &str) -> io::Result<bool> {
        Ok(true)
    }
    /// Writes the open files below a folder again, durably, that another program has removed. Only
    /// a disk that knows its open files can do so.
    fn rescue_removed(&self, _folder: &str) -> io::Result<()> {
        Ok(())
    }
    /// The time that a file gets if it is changed now, to within a tick of the system's clock.
    fn now(&self) -> TimestampMs;
    /// The time of a file's last change. `NotFound` if there is no such file.
    fn modified(&self, path: &str) -> io::Result<TimestampMs>;
    /// Sets the time of a file's last change.
    fn set_modified(&self, path: &str, at: TimestampMs) -> io::Result<()>;
}

/// An open file. All calls take positions: there is no cursor.
pub trait DiskFile: Send + Sync + 'static {
    /// Reads up to `into.len()` bytes at `position`; fewer only at the end of the file.
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize>;
    /// Reads like [`DiskFile::read_at`], but into a new buffer. Where the platform allows, the
    /// buffer isn't filled with zeros first.
    fn read_vec(&self, bytes: usize, position: u64) -> io::Result<Vec<u8>> {
        let mut into = vec![0u8; bytes];
        let count = self.read_at(&mut into, position)?;
        into.truncate(count);
        Ok(into)
    }
    /// Writes all parts contiguously at `position`. The file grows as needed. This is one system
    /// call where the platform allows it. After an error, any of the bytes may have been written.
    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// Makes the file's bytes and length durable (fdatasync).
    fn sync_data(&self) -> io::Result<()>;
    /// Advises the system to drop these bytes from its page cache. They stay readable. If they are
    /// unsynced, it only begins to write them.
    fn evict(&self, _bytes: Range<u64>) {}
    /// Truncates the file to `bytes`, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    /// Extends the file with zeros that aren't written, and reserves their space. `Unsupported` if
    /// the file system can't.
    fn allocate(&self, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}
