//! The journal files of a shard: the current one, older ones that a checkpoint still needs, the
//! next one, which is prepared in advance, and spare ones for reuse.

mod erasing;
mod preparing;

use super::file::{FIRST_GROUP_AT, JournalFile, file_name};
use super::format::{GROUP_ALIGN, GroupKind};
use super::group::{GroupBuilder, GroupContext, GroupPlace};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use dlog_core::limits::{
    JOURNAL_FILE_BYTES, JOURNAL_FILES_MAX, JOURNAL_FIRST_FILE_BYTES, JOURNAL_RESERVE_BYTES,
};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::ReplicaWrite;
use dlog_core::{ClusterId, ShardId};
use preparing::Maker;

/// A position in the journal after a group. The next group begins here or in a later file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalPosition {
    /// The generation of the file.
    pub generation: u64,
    /// Position in the file, after the last group.
    pub position: u64,
    /// Number of the last group; 0 before the first.
    pub number: u64,
    /// CRC of the last group; 0 before the first.
    pub crc: u32,
}

/// How the journal lays out its files.
///
/// Invariants: lengths are multiples of [`GROUP_ALIGN`] and have room for several groups;
/// `files_max` is at least 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalOptions {
    /// Bytes of the first file, which is written while the shard is created.
    pub first_file_bytes: u64,
    /// Bytes of every other file.
    pub file_bytes: u64,
    /// The most files of a journal (K).
    pub files_max: usize,
    /// Bytes that are reserved for groups without frames, so that replicas can still vote when the
    /// journal is full.
    pub reserve_bytes: u64,
}

impl Default for JournalOptions {
    fn default() -> JournalOptions {
        JournalOptions {
            first_file_bytes: JOURNAL_FIRST_FILE_BYTES,
            file_bytes: JOURNAL_FILE_BYTES,
            files_max: JOURNAL_FILES_MAX,
            reserve_bytes: JOURNAL_RESERVE_BYTES,
        }
    }
}

/// A file that isn't being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleFile {
    /// The generation in the file's name.
    pub generation: u64,
    /// The file's length.
    pub bytes: u64,
}

enum Next<F> {
    None,
    Filling(JournalFile<F>),
    Ready(JournalFile<F>),
}

/// The files of one shard's journal, and the position of the next group.
///
/// Invariants (`assert_invariants`): `position` is aligned and leaves the last block of the current
/// file for a seal; generations rise from `old` to `current` to `next`; there are at most
/// `files_max` files, plus the new one after a recovery.
pub struct Journal<D: Disk> {
    disk: D,
    dir: String,
    cluster: ClusterId,
    shard: ShardId,
    options: JournalOptions,
    current: JournalFile<D::File>,
    position: u64,
    last_number: u64,
    last_crc: u32,
    sealed: bool,
    old: Vec<IdleFile>,
    spare: Vec<IdleFile>,
    next: Next<D::File>,
    /// Files up to this generation are removed instead of reused (`set/erasing.rs`).
    erase_through: u64,
    /// The zeros that [`Journal::keep_up`] may write.
    zeros_due: u64,
    builder: GroupBuilder,
}

/// The files and the last group that recovery has found.
pub struct JournalStart {
    /// Files that a checkpoint still needs, from old to new.
    pub old: Vec<IdleFile>,
    /// Files that nothing needs.
    pub spare: Vec<IdleFile>,
    /// The first file's generation. It must be higher than every earlier one.
    pub generation: u64,
    /// The number of the last valid group. The next group gets the next number.
    pub last_number: u64,
    pub last_crc: u32,
    /// Whether there was no journal before.
    pub first: bool,
}

impl<D: Disk> Journal<D> {
    /// Opens the journal and creates a new file for the next groups. The file is durable when this
    /// returns.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn start(
        disk: D,
        dir: &str,
        cluster: ClusterId,
        shard: ShardId,
        options: JournalOptions,
        start: JournalStart,
    ) -> Result<Journal<D>, StorageError> {
        let maker = Maker { disk: &disk, dir, cluster, shard };
        let mut spare = start.spare;
        let current = match spare.iter().position(|file| file.bytes == options.file_bytes) {
            Some(at) => {
                let file = spare.remove(at);
                maker.recycle(file, start.generation)?
            }
            None => {
                let bytes = if start.first { options.first_file_bytes } else { options.file_bytes };
                let mut filling = maker.begin(start.generation, bytes)?;
                filling.fill(u64::MAX)?;
                maker.finish(filling)?
            }
        };
        let journal = Journal {
            dir: dir.to_string(),
            cluster,
            shard,
            options,
            current,
            position: FIRST_GROUP_AT,
            last_number: start.last_number,
            last_crc: start.last_crc,
            sealed: true,
            old: start.old,
            spare,
            next: Next::None,
            erase_through: 0,
            zeros_due: 0,
            builder: GroupBuilder::default(),
            disk,
        };
        journal.assert_invariants();
        Ok(journal)
    }

    fn assert_invariants(&self) {
        assert!(
            self.position.is_multiple_of(GROUP_ALIGN) && self.position >= FIRST_GROUP_AT,
            "groups are aligned"
        );
        assert!(
            self.position + GROUP_ALIGN <= self.current.bytes,
            "the last block is kept for a seal"
        );
        let next = match &self.next {
            Next::None => None,
            Next::Filling(filling) => Some(filling.generation),
            Next::Ready(file) => Some(file.generation),
        };
        let generations = self
            .old
            .iter()
            .map(|file| file.generation)
            .chain([self.current.generation])
            .chain(next);
        assert!(generations.is_sorted_by(|one, two| one < two), "generations rise");
    }

    /// The journal's options.
    pub fn options(&self) -> &JournalOptions {
        &self.options
    }

    /// The position after the last group.
    pub fn position(&self) -> JournalPosition {
        JournalPosition {
            generation: self.current.generation,
            position: self.position,
            number: self.last_number,
            crc: self.last_crc,
        }
    }

    /// The number of files, including spare ones and the next one.
    pub fn files(&self) -> usize {
        self.old.len() + 1 + self.spare.len() + usize::from(!matches!(self.next, Next::None))
    }

    /// The number of files whose groups a start still needs, including the current one.
    pub fn used_files(&self) -> usize {
        self.old.len() + 1
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        let idle: u64 = self.old.iter().chain(&self.spare).map(|file| file.bytes).sum();
        let next = match &self.next {
            Next::None => 0,
            Next::Filling(filling) => filling.bytes,
            Next::Ready(file) => file.bytes,
        };
        idle + next + self.current.bytes
    }

    /// Whether a group of `bytes` bytes with frames would be accepted. The reserve must stay free
    /// after it.
    pub fn has_room(&self, bytes: u64) -> bool {
        let further = match self.next {
            Next::Ready(_) | Next::Filling(_) => true,
            Next::None => !self.spare.is_empty() || self.old.len() + 1 < self.options.files_max,
        };
        bytes + self.options.reserve_bytes <= self.room_in_current()
            || (further && self.fits(bytes))
    }

    /// Whether a group of `bytes` bytes with frames fits into an empty file. A larger group could
    /// never be written.
    pub fn fits(&self, bytes: u64) -> bool {
        bytes + self.options.reserve_bytes + GROUP_ALIGN + FIRST_GROUP_AT <= self.options.file_bytes
    }

    /// Writes and syncs one group, which is durable when this returns. `commits` has one commit
    /// index for each write.
    ///
    /// # Errors
    /// [`StorageError::JournalFull`], or the disk's while a file is made ready: nothing was
    /// written. After any other error the group may or may not be durable, and the caller must not
    /// write further groups ([`GroupFailure::InDoubt`]).
    pub fn append(
        &mut self,
        writes: &[ReplicaWrite],
        commits: &[dlog_core::LogIndex],
    ) -> Result<u64, GroupFailure> {
        self.builder.clear();
        let mut has_frames = false;
        for (write, commit) in writes.iter().zip(commits) {
            self.builder.push(write, *commit);
            has_frames |= super::group::frame_indexes(std::slice::from_ref(write)).next().is_some();
        }
        let bytes = self.builder.bytes();
        let reserve = if has_frames { self.options.reserve_bytes } else { 0 };
        self.make_room(bytes, reserve).map_err(GroupFailure::NotWritten)?;
        let place = GroupPlace {
            position: self.position,
            number: self.last_number + 1,
            previous_crc: self.last_crc,
        };
        let crc = self.builder.finish(self.context(), place, GroupKind::Group);
        let written = self.current.file.write_at(&self.builder.parts(writes), self.position);
        written.map_err(|error| {
            GroupFailure::InDoubt(StorageError::io("write", &self.current.path, error))
        })?;
        let unsynced = mutants::is(Mutant::GroupUnsynced)
            || (mutants::is(Mutant::MustSyncIgnored) && !has_frames);
        let synced = if unsynced { Ok(()) } else { self.current.file.sync_data() };
        synced.map_err(|error| {
            GroupFailure::InDoubt(StorageError::sync(&self.current.path, error))
        })?;
        self.position += bytes;
        self.note_group(bytes);
        self.last_number = place.number;
        self.last_crc = crc;
        self.sealed = false;
        self.assert_invariants();
        Ok(place.number)
    }

    /// Writes a seal, which proves that the sync of the last group returned. The seal isn't synced,
    /// and the next group overwrites it.
    ///
    /// # Errors
    /// The disk's errors. A missing seal is harmless, but the disk may be failing.
    pub fn seal(&mut self) -> Result<(), StorageError> {
        if self.sealed || mutants::is(Mutant::NoSeal) {
            return Ok(());
        }
        self.builder.clear();
        let place = GroupPlace {
            position: self.position,
            number: self.last_number,
            previous_crc: self.last_crc,
        };
        self.builder.finish(self.context(), place, GroupKind::Seal);
        let written = self.current.file.write_at(&self.builder.parts(&[]), self.position);
        written.map_err(|error| StorageError::io("write", &self.current.path, error))?;
        self.sealed = true;
        Ok(())
    }

    /// Makes the files before `generation` spare, or removes them. No checkpoint may need them.
    ///
    /// # Errors
    /// The disk's errors; the call may be repeated.
    pub fn recycle_before(&mut self, generation: u64) -> Result<(), StorageError> {
        let mut removed = false;
        while let Some(file) = self.old.first().copied().filter(|file| file.generation < generation)
        {
            let is_reusable =
                file.bytes == self.options.file_bytes && file.generation > self.erase_through;
            if is_reusable && self.files() <= self.options.files_max {
                self.spare.push(file);
            } else {
                self.remove(file)?;
                removed = true;
            }
            self.old.remove(0);
        }
        if removed {
            self.disk.sync_dir(&self.dir).map_err(|error| StorageError::sync(&self.dir, error))?;
        }
        Ok(())
    }

    fn remove(&self, file: IdleFile) -> Result<(), StorageError> {
        let path = format!("{}/{}", self.dir, file_name(file.generation));
        self.disk.remove_gently(&path).map_err(|error| StorageError::io("remove", &path, error))
    }

    fn context(&self) -> GroupContext {
        GroupContext {
            cluster: self.cluster,
            shard: self.shard,
            generation: self.current.generation,
        }
    }

    fn room_in_current(&self) -> u64 {
        self.current.bytes - GROUP_ALIGN - self.position
    }

    /// Ensures that a group fits, and that afterwards `reserve` bytes are left or the next file is
    /// ready. So groups without frames (votes) can still be written when the disk is full. Prepares
    /// the next file if necessary.
    fn make_room(&mut self, bytes: u64, reserve: u64) -> Result<(), StorageError> {
        if bytes + reserve <= self.room_in_current() {
            return Ok(());
        }
        match self.prepare_at_once() {
            // Checkpoints will free such a file, so a small journal disk only slows the writes
            // down.
            Err(StorageError::Full { .. })
                if self.old.iter().any(|file| file.bytes == self.options.file_bytes) => {}
            prepared => prepared?,
        }
        if !matches!(self.next, Next::Ready(_)) {
            return Err(StorageError::JournalFull { needed: bytes });
        }
        if bytes <= self.room_in_current() {
            return Ok(());
        }
        if bytes + reserve + GROUP_ALIGN + FIRST_GROUP_AT > self.options.file_bytes {
            let detail = format!("a group of {bytes} bytes fits no journal file: make it smaller");
            return Err(StorageError::Invalid { detail });
        }
        self.use_next()
    }

    /// Continues in the next file, which must be ready.
    fn use_next(&mut self) -> Result<(), StorageError> {
        let Next::Ready(next) = std::mem::replace(&mut self.next, Next::None) else {
            unreachable!("it is ready")
        };
        let done = std::mem::replace(&mut self.current, next);
        self.old.push(IdleFile { generation: done.generation, bytes: done.bytes });
        self.position = FIRST_GROUP_AT;
        if mutants::is(Mutant::RecycledBeforeCheckpoint) {
            self.recycle_before(self.current.generation)?;
        }
        Ok(())
    }
}

/// Why a group couldn't be written.
#[derive(Debug)]
pub enum GroupFailure {
    /// No part of the group was written. The call may be repeated.
    NotWritten(StorageError),
    /// The group may or may not be durable. No later group may be written, and the process must
    /// end.
    InDoubt(StorageError),
}

#[cfg(test)]
#[path = "set_tests.rs"]
mod tests;
