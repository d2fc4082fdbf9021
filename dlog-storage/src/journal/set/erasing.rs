//! Replaces all files of a journal by new ones, so that values which compaction has removed leave
//! the disk. A reused file keeps its old bytes until they are overwritten, which may be never.

use super::{Journal, Next};
use crate::disk::Disk;
use crate::error::StorageError;

impl<D: Disk> Journal<D> {
    /// Removes the spare files, and marks the others to be removed once no checkpoint needs them.
    ///
    /// # Errors
    /// The disk's errors; the call may be repeated.
    pub fn begin_erasing(&mut self) -> Result<(), StorageError> {
        // A file that is ready may be a reused one.
        self.erase_through =
            self.current.generation + u64::from(matches!(self.next, Next::Ready(_)));
        while let Some(file) = self.spare.last() {
            self.remove(*file)?;
            self.spare.pop();
        }
        Ok(())
    }

    /// Leaves the current file early, if it is marked and the next one is ready. Returns whether it
    /// did.
    ///
    /// # Errors
    /// The same as for [`Journal::seal`].
    pub fn leave_marked_file(&mut self) -> Result<bool, StorageError> {
        let leaves =
            self.current.generation <= self.erase_through && matches!(self.next, Next::Ready(_));
        if leaves {
            self.seal()?;
            self.use_next()?;
        }
        Ok(leaves)
    }

    /// Whether only the checkpoints keep a marked file.
    pub fn has_marked_old_file(&self) -> bool {
        self.old.first().is_some_and(|file| file.generation <= self.erase_through)
    }
}
