//! [`Ballast`]: a file that occupies space. It is removed when the disk is full in spite of the
//! reserve.
//!
//! Only dlog respects a reserve of free bytes. Another program on the same disk can use them up,
//! and a quota can make them unusable. The space of an existing file is safe from both. When a
//! write of the engine finds no room, the file is removed. Then acked frames can still be written
//! to their segments, a checkpoint can be made, and retention can free more space.
//!
//! The file is filled with incompressible bytes, since some file systems store zeros without
//! blocks. It contains no data: its content is never checked, and a start accepts any length.

use crate::disk::whole_file;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use std::io;

/// The file's name in its folder.
pub const BALLAST: &str = "ballast";
/// Bytes per write. A journal group may have to wait for one write, so it is short.
const WRITE_BYTES: usize = 256 << 10;

/// The ballast of one shard.
///
/// Invariant: `have` bytes of the file are written and synced; without a file it is 0.
pub struct Ballast<D: Disk> {
    disk: D,
    dir: String,
    wanted: u64,
    have: u64,
    file: Option<D::File>,
}

impl<D: Disk> Ballast<D> {
    /// Opens the ballast in `dir`. Its intended size is `wanted` bytes. A larger file is removed at
    /// once.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn open(disk: D, dir: &str, wanted: u64) -> Result<Ballast<D>, StorageError> {
        let mut ballast = Ballast { disk, dir: dir.to_string(), wanted, have: 0, file: None };
        let path = ballast.path();
        match ballast.disk.open(&path) {
            Ok(file) => {
                ballast.have = file
                    .len()
                    .map_err(|error| StorageError::io("read the length of", &path, error))?;
                ballast.file = Some(file);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(StorageError::io("open", &path, error)),
        }
        if ballast.have > wanted {
            ballast.give_back()?;
        }
        Ok(ballast)
    }

    fn path(&self) -> String {
        whole_file::join(&self.dir, BALLAST)
    }

    /// The bytes that the file occupies.
    pub fn bytes(&self) -> u64 {
        self.have
    }

    /// The bytes that are missing from the intended size.
    pub fn missing(&self) -> u64 {
        self.wanted - self.have
    }

    /// Writes and syncs up to `budget` more bytes. Returns whether the file has its intended size.
    ///
    /// # Errors
    /// After [`StorageError::Full`], call [`Ballast::give_back`]. After
    /// [`StorageError::SyncFailed`] the process must end, as for any other file, because the disk
    /// loses writes.
    pub fn grow(&mut self, budget: u64) -> Result<bool, StorageError> {
        let path = self.path();
        if self.missing() == 0 {
            return Ok(true);
        }
        if self.file.is_none() {
            self.file = Some(
                self.disk
                    .create(&path)
                    .map_err(|error| StorageError::io("create", &path, error))?,
            );
            self.disk.sync_dir(&self.dir).map_err(|error| StorageError::sync(&self.dir, error))?;
        }
        let file = self.file.as_ref().expect("just made");
        let end = self.have + budget.min(self.missing());
        let mut at = self.have;
        let mut bytes = vec![0; WRITE_BYTES];
        while at < end {
            let count = (end - at).min(WRITE_BYTES as u64);
            fill_with_noise(&mut bytes, at);
            let written = file.write_at(&[&bytes[..count as usize]], at);
            written.map_err(|error| StorageError::io("write", &path, error))?;
            at += count;
        }
        file.sync_data().map_err(|error| StorageError::sync(&path, error))?;
        self.have = end;
        Ok(self.missing() == 0)
    }

    /// Removes the file, even if it is incomplete. Returns whether there was one. Its space is free
    /// when this returns.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn give_back(&mut self) -> Result<bool, StorageError> {
        if self.file.take().is_none() {
            return Ok(false);
        }
        self.have = 0;
        let path = self.path();
        self.disk.remove(&path).map_err(|error| StorageError::io("remove", &path, error))?;
        // Some file systems free the blocks only with the next commit of their own journal.
        self.disk.sync_dir(&self.dir).map_err(|error| StorageError::sync(&self.dir, error))?;
        Ok(true)
    }
}

/// Generic code is compiled with its caller. A development build doesn't optimise the node, where
/// this loop would slow down each first start.
#[inline(never)]
fn fill_with_noise(bytes: &mut [u8], seed: u64) {
    fastrand::Rng::with_seed(seed).fill(bytes);
}

#[cfg(test)]
#[path = "ballast_tests.rs"]
mod tests;
