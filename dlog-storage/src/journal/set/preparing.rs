//! Prepares the journal's next file.
//!
//! A new file is filled with zeros, so that a small group's sync writes no metadata. For large
//! groups the zeros would cost more than they save, so those get a file that is only allocated. If
//! small groups return, the rest of that file is filled ahead of them.

use super::{IdleFile, Journal, Next};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::journal::file::{FILL_BYTES, FIRST_GROUP_AT, JournalFile, encode_header, file_name};
use crate::journal::format::GROUP_ALIGN;
use crate::log::quarantine;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{ClusterId, ShardId};

/// A group is large if fewer than this many fill a file: above 128 KiB.
const SMALL_GROUPS_PER_FILE: u64 = 512;

impl<D: Disk> Journal<D> {
    /// Writes about `budget` zeros at most. Returns `true` if the next file is ready, or if no
    /// further file is allowed.
    ///
    /// # Errors
    /// The disk's errors, for instance [`StorageError::Full`]. Nothing is lost, and the call may be
    /// repeated.
    pub fn prepare(&mut self, budget: u64) -> Result<bool, StorageError> {
        if !self.current.is_filled() {
            return self.current.fill(budget).map(|()| false);
        }
        match &mut self.next {
            Next::None => self.begin_next()?,
            Next::Filling(file) => {
                file.fill(budget)?;
                if file.is_filled() {
                    self.finish_next()?;
                }
            }
            Next::Ready(_) => {}
        }
        Ok(!matches!(self.next, Next::Filling(_)))
    }

    /// Notes a group that was just written.
    pub(super) fn note_group(&mut self, bytes: u64) {
        // Zeros must reach neither the group nor its seal.
        self.current.filled = self.current.filled.max(self.position + GROUP_ALIGN);
        if bytes <= GROUP_ALIGN.max(self.options.file_bytes / SMALL_GROUPS_PER_FILE) {
            // So the next file is ready when three quarters of this one are used.
            self.zeros_due +=
                (4 * bytes * self.options.file_bytes).div_ceil(3 * self.current.bytes);
        }
    }

    /// Prepares the next file in proportion to the small groups. A faster pace would make a new
    /// node write more zeros than records. Returns about how many it has written.
    ///
    /// # Errors
    /// The same as for [`Journal::prepare`].
    pub fn keep_up(&mut self) -> Result<u64, StorageError> {
        self.begin_next()?;
        let due = self.zeros_due - self.zeros_due % FILL_BYTES as u64;
        self.zeros_due -= due;
        Ok(if due == 0 || self.prepare(due)? { 0 } else { due })
    }

    /// Makes the next file ready for a group that waits, if a further file is allowed.
    pub(super) fn prepare_at_once(&mut self) -> Result<(), StorageError> {
        self.begin_next()?;
        let Next::Filling(file) = &mut self.next else { return Ok(()) };
        match file.allocate() {
            // A checkpoint has freed a file since this one was begun.
            Err(StorageError::Full { .. }) if !self.spare.is_empty() => {
                quarantine::remove_if_there(&self.disk, &file.path)?;
                self.next = Next::None;
                self.begin_next()
            }
            allocated => allocated.and_then(|()| self.finish_next()),
        }
    }

    fn begin_next(&mut self) -> Result<(), StorageError> {
        if !matches!(self.next, Next::None) {
            return Ok(());
        }
        let generation = self.current.generation + 1;
        if let Some(file) = self.spare.pop() {
            self.next = Next::Ready(self.maker().recycle(file, generation)?);
        } else if self.old.len() + 1 < self.options.files_max {
            self.next = Next::Filling(self.maker().begin(generation, self.options.file_bytes)?);
        }
        Ok(())
    }

    fn finish_next(&mut self) -> Result<(), StorageError> {
        let Next::Filling(file) = std::mem::replace(&mut self.next, Next::None) else {
            unreachable!("it was begun")
        };
        self.next = Next::Ready(self.maker().finish(file)?);
        Ok(())
    }

    fn maker(&self) -> Maker<'_, D> {
        Maker { disk: &self.disk, dir: &self.dir, cluster: self.cluster, shard: self.shard }
    }
}

/// Creates and reuses journal files.
pub(super) struct Maker<'a, D> {
    pub(super) disk: &'a D,
    pub(super) dir: &'a str,
    pub(super) cluster: ClusterId,
    pub(super) shard: ShardId,
}

impl<D: Disk> Maker<'_, D> {
    fn path(&self, generation: u64) -> String {
        format!("{}/{}", self.dir, file_name(generation))
    }

    pub(super) fn begin(
        &self,
        generation: u64,
        bytes: u64,
    ) -> Result<JournalFile<D::File>, StorageError> {
        let path = format!("{}.tmp", self.path(generation));
        quarantine::remove_if_there(self.disk, &path)?;
        let file =
            self.disk.create(&path).map_err(|error| StorageError::io("create", &path, error))?;
        Ok(JournalFile { generation, bytes, filled: 0, path, file })
    }

    /// Gives a new file its name. The content is synced first, then the name.
    pub(super) fn finish(
        &self,
        mut ready: JournalFile<D::File>,
    ) -> Result<JournalFile<D::File>, StorageError> {
        self.write_header(&ready)?;
        let syncs = ready.is_filled() || !mutants::is(Mutant::AllocatedUnsynced);
        if syncs {
            ready.file.sync_data().map_err(|error| StorageError::sync(&ready.path, error))?;
        }
        ready.filled = ready.filled.max(FIRST_GROUP_AT);
        let path = self.path(ready.generation);
        self.disk
            .rename(&ready.path, &path)
            .map_err(|error| StorageError::io("rename", &ready.path, error))?;
        if syncs {
            self.disk.sync_dir(self.dir).map_err(|error| StorageError::sync(self.dir, error))?;
        }
        // A file is saved from another program's removal only under the name by which it was
        // opened.
        ready.file =
            self.disk.open(&path).map_err(|error| StorageError::io("open", &path, error))?;
        ready.path = path;
        Ok(ready)
    }

    /// Reuses a spare file under a new generation, which makes its old groups invalid.
    pub(super) fn recycle(
        &self,
        old: IdleFile,
        generation: u64,
    ) -> Result<JournalFile<D::File>, StorageError> {
        let from = self.path(old.generation);
        let path = self.path(generation);
        self.disk.rename(&from, &path).map_err(|error| StorageError::io("rename", &from, error))?;
        self.disk.sync_dir(self.dir).map_err(|error| StorageError::sync(self.dir, error))?;
        let file = self.disk.open(&path).map_err(|error| StorageError::io("open", &path, error))?;
        let ready = JournalFile { generation, bytes: old.bytes, filled: old.bytes, path, file };
        self.write_header(&ready)?;
        // Before the file has its first group, only this header proves to a start that the file is
        // the one in the checkpoint.
        ready.file.sync_data().map_err(|error| StorageError::sync(&ready.path, error))?;
        Ok(ready)
    }

    fn write_header(&self, file: &JournalFile<D::File>) -> Result<(), StorageError> {
        let header = encode_header(self.cluster, self.shard, file.generation, file.bytes);
        file.file
            .write_at(&[&header], 0)
            .map_err(|error| StorageError::io("write", &file.path, error))
    }
}
