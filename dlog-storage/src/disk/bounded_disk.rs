//! [`BoundedDisk`]: a disk that bounds the number of open files. Its users may hold any number.
//!
//! A file that was not used lately is closed. The next use opens it again by its name. So the
//! number of file handles doesn't depend on the number of logs, and there is always a handle for
//! the next file.

mod rescue;

use crate::disk::{Disk, DiskFile};
use crate::error::lacks_handles;
use dlog_core::{Inodes, TimestampMs};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// How many files are tried before one is synced in order to close it. Thousands may be unsynced,
/// and a search through all of them for each new file would cost more than the sync.
const SEARCH_MAX: usize = 128;

/// A disk on top of another one. Clones share the disk and the bound.
pub struct BoundedDisk<D: Disk> {
    shared: Arc<Shared<D>>,
}

impl<D: Disk> Clone for BoundedDisk<D> {
    fn clone(&self) -> BoundedDisk<D> {
        BoundedDisk { shared: Arc::clone(&self.shared) }
    }
}

/// A file of a [`BoundedDisk`]. It is opened when it is used.
pub struct BoundedFile<D: Disk> {
    shared: Arc<Shared<D>>,
    slot: Arc<Slot<D>>,
}

struct Shared<D: Disk> {
    disk: D,
    open_max: usize,
    files: Mutex<Files<D>>,
    /// Shared by removals and renames, and exclusive for a rescue.
    removals: RwLock<()>,
    rescued: Mutex<Vec<String>>,
}

/// All files that users hold.
///
/// Invariant: a thread that holds this lock locks no slot.
struct Files<D: Disk> {
    next: u64,
    named: BTreeMap<(Arc<str>, u64), Arc<Slot<D>>>,
    open: BTreeMap<u64, Arc<Slot<D>>>,
    /// The number of the file that was last asked to close.
    asked: u64,
}

struct Slot<D: Disk> {
    number: u64,
    path: Arc<str>,
    state: Mutex<HandleSlot<D::File>>,
}

/// Invariant: a file with unsynced bytes is open, because the system may forget the write error of
/// a closed file.
struct HandleSlot<F> {
    file: Option<Arc<F>>,
    /// Whether the file was used since the last attempt to close it.
    used: bool,
    unsynced: bool,
    /// The file was renamed, replaced or removed, so it can't be opened by its name.
    nameless: bool,
    /// The error of a failed sync. After it, the state of the unsynced bytes on the disk is
    /// unknown.
    failed: Option<(ErrorKind, String)>,
}

/// Locks a mutex, also after a panic in another thread. The guarded data is still consistent then,
/// because every change is a single assignment.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<D: Disk> BoundedDisk<D> {
    /// Keeps at most `open_max` files of `disk` open. Files in use, and files that have lost their
    /// names, may exceed this bound.
    pub fn over(disk: D, open_max: usize) -> BoundedDisk<D> {
        let files = Files { next: 0, named: BTreeMap::new(), open: BTreeMap::new(), asked: 0 };
        let (removals, rescued) = Default::default();
        BoundedDisk {
            shared: Arc::new(Shared {
                disk,
                open_max,
                files: Mutex::new(files),
                removals,
                rescued,
            }),
        }
    }

    /// The most files that this disk keeps open.
    pub fn open_max(&self) -> usize {
        self.shared.open_max
    }

    /// The underlying disk.
    pub fn inner(&self) -> &D {
        &self.shared.disk
    }

    /// Whether a user holds a file that was opened by this name, even if it has another by now.
    pub fn is_held(&self, path: &str) -> bool {
        let path: Arc<str> = Arc::from(path);
        lock(&self.shared.files)
            .named
            .range((Arc::clone(&path), 0)..=(path, u64::MAX))
            .next()
            .is_some()
    }

    /// Registers a file and opens it with `open`.
    fn hold(
        &self,
        path: &str,
        open: impl Fn(&D) -> io::Result<D::File>,
    ) -> io::Result<BoundedFile<D>> {
        let path: Arc<str> = Arc::from(path);
        let state =
            HandleSlot { file: None, used: false, unsynced: false, nameless: false, failed: None };
        let slot = {
            let mut files = lock(&self.shared.files);
            files.next += 1;
            let slot = Arc::new(Slot {
                number: files.next,
                path: Arc::clone(&path),
                state: Mutex::new(state),
            });
            files.named.insert((path, slot.number), Arc::clone(&slot));
            slot
        };
        // From here on, dropping `file` removes the slot.
        let file = BoundedFile { shared: Arc::clone(&self.shared), slot };
        self.shared.open(&file.slot, &mut lock(&file.slot.state), open)?;
        Ok(file)
    }
}

impl<D: Disk> Shared<D> {
    fn open(
        &self,
        slot: &Arc<Slot<D>>,
        state: &mut HandleSlot<D::File>,
        open: impl Fn(&D) -> io::Result<D::File>,
    ) -> io::Result<Arc<D::File>> {
        while lock(&self.files).open.len() >= self.open_max && self.close_one() {}
        let file = Arc::new(self.with_handle(open)?);
        state.file = Some(Arc::clone(&file));
        state.used = true;
        lock(&self.files).open.insert(slot.number, Arc::clone(slot));
        Ok(file)
    }

    /// Runs an operation that needs a file handle. If none is left, closes other files and tries
    /// again.
    fn with_handle<T>(&self, run: impl Fn(&D) -> io::Result<T>) -> io::Result<T> {
        loop {
            match run(&self.disk) {
                Err(error) if lacks_handles(&error) && self.close_one() => {}
                done => return done,
            }
        }
    }

    /// Closes a file that was not used lately, if possible one without unsynced bytes. Returns
    /// `false` if no file can be closed.
    fn close_one(&self) -> bool {
        let open = lock(&self.files).open.len();
        // Each phase needs two rounds, since in the first all files may have been used lately.
        let without_sync = (2 * open).min(SEARCH_MAX);
        for question in 0..without_sync + 2 * open {
            let Some(slot) = lock(&self.files).ask_next() else { return false };
            if self.close(&slot, question >= without_sync) {
                return true;
            }
        }
        false
    }

    /// Closes a file, unless it is in use, was used since the last attempt, or couldn't be opened
    /// again.
    fn close(&self, slot: &Slot<D>, may_sync: bool) -> bool {
        // Waiting for a slot here could deadlock: this thread may hold a slot that another thread
        // waits for.
        let Ok(mut state) = slot.state.try_lock() else { return false };
        let used = std::mem::take(&mut state.used);
        let Some(file) = &state.file else { return false };
        if Arc::strong_count(file) > 1 || state.nameless || state.failed.is_some() {
            return false;
        }
        if used || (state.unsynced && !may_sync) {
            return false;
        }
        if state.unsynced
            && let Err(error) = file.sync_data()
        {
            // The next sync returns this error to the user.
            state.failed = Some((error.kind(), error.to_string()));
            return false;
        }
        (state.file, state.unsynced) = (None, false);
        lock(&self.files).open.remove(&slot.number);
        true
    }

    /// The files with this name, or below this folder.
    fn slots_at(&self, path: &str) -> Vec<Arc<Slot<D>>> {
        let is_it = |other: &str| {
            other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let files = lock(&self.files);
        let from = files.named.range((Bound::Included((Arc::from(path), 0)), Bound::Unbounded));
        let begin_so = from.take_while(|((other, _), _)| other.starts_with(path));
        begin_so.filter(|((other, _), _)| is_it(other)).map(|(_, slot)| Arc::clone(slot)).collect()
    }

    /// Runs an operation that takes these names from their files.
    fn take_names(
        &self,
        paths: &[&str],
        take: impl FnOnce(&D) -> io::Result<()>,
    ) -> io::Result<()> {
        let _no_rescue = self.removals.read().unwrap_or_else(PoisonError::into_inner);
        paths.iter().try_for_each(|path| self.keep_open(path))?;
        take(&self.disk)?;
        // A file may have been opened in between, and must not look as if another program removed
        // it.
        paths
            .iter()
            .flat_map(|path| self.slots_at(path))
            .for_each(|slot| lock(&slot.state).nameless = true);
        Ok(())
    }

    /// Opens all files with this name, or below this folder, and keeps them open, because the name
    /// is about to change.
    fn keep_open(&self, path: &str) -> io::Result<()> {
        for slot in self.slots_at(path) {
            let mut state = lock(&slot.state);
            if state.file.is_none() {
                match self.open(&slot, &mut state, |disk| disk.open(&slot.path)) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
            state.nameless = true;
        }
        Ok(())
    }
}

impl<D: Disk> Files<D> {
    /// The next open file, in a cycle.
    fn ask_next(&mut self) -> Option<Arc<Slot<D>>> {
        let behind = self.open.range((Bound::Excluded(self.asked), Bound::Unbounded)).next();
        let (number, slot) = behind.or_else(|| self.open.first_key_value())?;
        self.asked = *number;
        Some(Arc::clone(slot))
    }
}

impl<D: Disk> Disk for BoundedDisk<D> {
    type File = BoundedFile<D>;

    fn open(&self, path: &str) -> io::Result<BoundedFile<D>> {
        self.hold(path, |disk| disk.open(path))
    }

    fn create(&self, path: &str) -> io::Result<BoundedFile<D>> {
        self.hold(path, |disk| disk.create(path))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.shared.disk.create_dir(path)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.shared.with_handle(|disk| disk.list(path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.shared.take_names(&[from, to], |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.shared.take_names(&[path], |disk| disk.remove(path))
    }

    fn remove_gently(&self, path: &str) -> io::Result<()> {
        self.shared.take_names(&[path], |disk| disk.remove_gently(path))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.shared.disk.remove_dir(path)
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.shared.with_handle(|disk| disk.sync_dir(path))
    }

    fn sync_each<T: Sync, E: Send>(
        &self,
        items: &[T],
        sync: impl Fn(&T) -> Result<(), E> + Sync,
    ) -> Result<(), E> {
        self.shared.disk.sync_each(items, sync)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.shared.disk.free_bytes()
    }

    fn inodes(&self) -> io::Result<Option<Inodes>> {
        self.shared.disk.inodes()
    }

    fn rescue_removed(&self, folder: &str) -> io::Result<()> {
        self.shared.rescue_below(folder)
    }

    fn now(&self) -> TimestampMs {
        self.shared.disk.now()
    }

    fn modified(&self, path: &str) -> io::Result<TimestampMs> {
        self.shared.disk.modified(path)
    }

    fn set_modified(&self, path: &str, at: TimestampMs) -> io::Result<()> {
        self.shared.with_handle(|disk| disk.set_modified(path, at))
    }
}

impl<D: Disk> BoundedFile<D> {
    /// Returns the open file. It stays open while the caller holds it.
    fn to_read(&self) -> io::Result<Arc<D::File>> {
        self.used(&mut lock(&self.slot.state))
    }

    fn to_write(&self) -> io::Result<Arc<D::File>> {
        let mut state = lock(&self.slot.state);
        let file = self.used(&mut state)?;
        state.unsynced = true;
        Ok(file)
    }

    fn used(&self, state: &mut HandleSlot<D::File>) -> io::Result<Arc<D::File>> {
        let Some(file) = &state.file else {
            return self.shared.open(&self.slot, state, |disk| disk.open(&self.slot.path));
        };
        state.used = true;
        Ok(Arc::clone(file))
    }
}

impl<D: Disk> DiskFile for BoundedFile<D> {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        self.to_read()?.read_at(into, position)
    }

    fn read_vec(&self, bytes: usize, position: u64) -> io::Result<Vec<u8>> {
        self.to_read()?.read_vec(bytes, position)
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        self.to_write()?.write_at(parts, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        let file = {
            let mut state = lock(&self.slot.state);
            let file = self.used(&mut state)?;
            if let Some((kind, text)) = &state.failed {
                return Err(io::Error::new(*kind, text.clone()));
            }
            // The sync covers earlier writes only. If another thread is using the file, it may
            // write after the sync.
            state.unsynced &= Arc::strong_count(&file) > 2;
            file
        };
        file.sync_data().inspect_err(|error| {
            lock(&self.slot.state).failed = Some((error.kind(), error.to_string()));
        })
    }

    fn evict(&self, bytes: Range<u64>) {
        if let Ok(file) = self.to_read() {
            file.evict(bytes);
        }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.to_write()?.set_len(bytes)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.to_write()?.allocate(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        self.to_read()?.len()
    }
}

impl<D: Disk> Drop for BoundedFile<D> {
    fn drop(&mut self) {
        let mut files = lock(&self.shared.files);
        let named = files.named.remove(&(Arc::clone(&self.slot.path), self.slot.number));
        let open = files.open.remove(&self.slot.number);
        // Closing the file may take time, so the lock is released first.
        drop(files);
        drop((named, open));
    }
}

#[cfg(test)]
#[path = "bounded_disk_tests.rs"]
mod tests;
