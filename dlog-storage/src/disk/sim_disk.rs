//! [`SimDisk`]: a disk in memory that can lose power. Unsynced bytes and names are then lost as on
//! a real disk.
//!
//! Fault model: after a crash each unsynced 512-byte sector has its old or its new content. The
//! length of a file is between the old and the new one. Each unsynced change of names is kept or
//! lost. A rename is atomic, and a change is kept only together with earlier changes of the same
//! name. After a failed sync, the bytes that it should have written are readable until the crash
//! and then lost, even if later syncs succeed, unless they are written again.
//!
//! All random choices depend on one seed, so the same calls give the same bytes.

use crate::disk::{Disk, DiskFile};
use dlog_core::TimestampMs;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

mod inode;
mod state;
mod unsynced;

use inode::Inode;
use state::{DiskContents, Node, parent, power_is_out};
pub use unsynced::Unsynced;

/// The unit of a power loss: a sector has either its old or its new content.
pub const SECTOR_BYTES: usize = 512;

/// How a crash treats unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoseUnsynced {
    /// All of it is lost.
    All,
    /// The seed decides for each sector and each change of names.
    Random,
    /// The journal is on a disk of its own, and only that one loses all of it.
    JournalDisk,
    /// Only the other disk does.
    DataDisk,
    /// Nothing is lost, as when only the process dies. Unsynced data stays unsynced.
    Nothing,
}

/// How a [`SimDisk`] behaves.
#[derive(Clone, Copy, Debug)]
pub struct SimDiskOptions {
    /// The seed of all random choices.
    pub seed: u64,
    /// How a crash treats unsynced data.
    pub lose_unsynced: LoseUnsynced,
    /// The capacity in bytes.
    pub capacity_bytes: u64,
    /// Syncs succeed without an effect. This shows whether a test notices a missing sync.
    pub ignore_sync: bool,
}

impl Default for SimDiskOptions {
    fn default() -> SimDiskOptions {
        let lose_unsynced = LoseUnsynced::Random;
        SimDiskOptions { seed: 0, lose_unsynced, capacity_bytes: 1 << 40, ignore_sync: false }
    }
}

/// The number of calls since the disk was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimDiskStats {
    /// Calls of `write_at`.
    pub writes: u64,
    pub written_bytes: u64,
    /// Calls of `read_at`.
    pub reads: u64,
    /// Bytes that these calls requested.
    pub read_bytes: u64,
    /// Calls of `evict`.
    pub evictions: u64,
    /// Calls of `modified`.
    pub time_reads: u64,
    /// Calls of `sync_data`.
    pub syncs: u64,
    /// Calls of `sync_dir`.
    pub dir_syncs: u64,
    /// Calls that change the disk, including changes of names and syncs.
    /// [`SimDisk::cut_power_after`] counts these.
    pub changes: u64,
}

/// A disk in memory. Clones share it.
#[derive(Clone)]
pub struct SimDisk {
    shared: Arc<Mutex<DiskContents>>,
}

/// An open file of a [`SimDisk`]. After a crash every call on it fails.
pub struct SimFile {
    shared: Arc<Mutex<DiskContents>>,
    inode: u64,
    epoch: u64,
}

impl SimDisk {
    /// An empty disk.
    pub fn new(options: SimDiskOptions) -> SimDisk {
        SimDisk { shared: Arc::new(Mutex::new(DiskContents::new(options))) }
    }

    /// An empty disk with this seed and default options.
    pub fn with_seed(seed: u64) -> SimDisk {
        SimDisk::new(SimDiskOptions { seed, ..SimDiskOptions::default() })
    }

    /// Simulates a power loss and a restart. Unsynced data is lost according to [`LoseUnsynced`],
    /// open files become unusable, and injected faults are removed.
    pub fn crash(&self) {
        self.lock().crash();
    }

    /// Cuts the power after this many changing calls. The last of them returns an error: a write
    /// takes effect all the same, a sync doesn't. Later calls fail until [`SimDisk::crash`].
    pub fn cut_power_after(&self, calls: u64) {
        self.lock().power_left = Some(calls);
    }

    /// The next syncs of files fail, and what they should have written will be lost.
    pub fn fail_syncs(&self, count: u32) {
        self.lock().failing_syncs = count;
    }

    /// The sync after this many successful ones fails, as with [`SimDisk::fail_syncs`].
    pub fn fail_sync_after(&self, syncs: u64) {
        self.lock().failing_after = Some(syncs);
    }

    /// The next sync of a file below this folder fails, as with [`SimDisk::fail_syncs`].
    pub fn fail_sync_below(&self, folder: &str) {
        self.lock().failing_below = Some(format!("{folder}/"));
    }

    /// The next writes fail with this kind of error after writing a part of the bytes.
    pub fn fail_writes(&self, count: u32, kind: ErrorKind) {
        self.lock().failing_writes = Some((count, kind));
    }

    /// The next reads fail (EIO).
    pub fn fail_reads(&self, count: u32) {
        self.lock().failing_reads = count;
    }

    /// Every read that includes this byte of a file fails (EIO).
    pub fn make_unreadable(&self, path: &str, position: u64) {
        self.lock().file_named(path).unreadable = Some(position);
    }

    /// Sets the wall clock. It doesn't move between two calls.
    pub fn set_now(&self, now: TimestampMs) {
        self.lock().now = now.0;
    }

    /// Sets the capacity. If it is less than the used bytes, the disk is full.
    pub fn set_capacity(&self, bytes: u64) {
        self.lock().options.capacity_bytes = bytes;
    }

    /// Sets the most open handles. Calls that need another one fail (EMFILE).
    pub fn set_handles_max(&self, handles: usize) {
        self.lock().handles_max = handles;
    }

    /// The number of open handles.
    pub fn handles(&self) -> usize {
        self.lock().handles()
    }

    /// The bytes of all files.
    pub fn used_bytes(&self) -> u64 {
        self.lock().used_bytes()
    }

    /// Sets how a crash treats unsynced data.
    pub fn set_lose_unsynced(&self, lose: LoseUnsynced) {
        self.lock().options.lose_unsynced = lose;
    }

    /// Flips the bits of `mask` in one durable byte, to simulate bit rot.
    ///
    /// # Panics
    /// If there is no such file or byte.
    pub fn flip(&self, path: &str, position: u64, mask: u8) {
        self.lock().file_named(path).bytes[position as usize] ^= mask;
    }

    /// Overwrites bytes of a file durably, to simulate a misdirected write of another file. The
    /// file's length stays the same.
    ///
    /// # Panics
    /// If there is no such file, or the bytes extend beyond its end.
    pub fn overwrite(&self, path: &str, position: u64, bytes: &[u8]) {
        self.lock().file_named(path).overwrite(position, bytes);
    }

    /// Whether this range of a file is durable, so that a crash doesn't change it.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn is_synced(&self, path: &str, position: u64, bytes: u64) -> bool {
        self.lock().file_named(path).is_synced(position, position + bytes)
    }

    /// A new disk with the current content of this one. All of it is durable there.
    pub fn copy(&self, seed: u64) -> SimDisk {
        let state = self.lock();
        let options = SimDiskOptions { seed, ..state.options };
        let inodes = state.inodes.iter().map(|(number, inode)| (*number, inode.copy()));
        let copied = DiskContents {
            inodes: inodes.collect(),
            next_inode: state.next_inode,
            names: state.names.clone(),
            durable_names: state.names.clone(),
            ..DiskContents::new(options)
        };
        SimDisk { shared: Arc::new(Mutex::new(copied)) }
    }

    /// The number of calls.
    pub fn stats(&self) -> SimDiskStats {
        self.lock().stats
    }

    /// Every file and folder in order, files with their length. Tests compare two runs with it.
    pub fn tree(&self) -> Vec<(String, Option<u64>)> {
        let state = self.lock();
        let size = |node: &Node| match node {
            Node::Dir => None,
            Node::File(inode) => Some(state.inodes[inode].bytes.len() as u64),
        };
        state.names.iter().map(|(name, node)| (name.clone(), size(node))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, DiskContents> {
        lock(&self.shared)
    }

    fn handle(&self, state: &mut DiskContents, inode: u64) -> SimFile {
        state.inodes.get_mut(&inode).expect("a name has its inode").handles += 1;
        SimFile { shared: Arc::clone(&self.shared), inode, epoch: state.epoch }
    }
}

/// Locks the state, also after a panic in another thread.
fn lock(shared: &Mutex<DiskContents>) -> MutexGuard<'_, DiskContents> {
    shared.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl Disk for SimDisk {
    type File = SimFile;

    fn open(&self, path: &str) -> io::Result<SimFile> {
        let mut state = self.lock();
        state.check_power()?;
        state.check_handles()?;
        let inode = state.file(path)?;
        Ok(self.handle(&mut state, inode))
    }

    fn create(&self, path: &str) -> io::Result<SimFile> {
        let mut state = self.lock();
        state.check_power()?;
        state.check_handles()?;
        state.dir(parent(path))?;
        if state.node(path).is_some() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let inode = state.next_inode;
        state.next_inode += 1;
        let modified = state.now;
        state.inodes.insert(inode, Inode { modified, ..Inode::default() });
        state.change(vec![(path.to_owned(), Some(Node::File(inode)))])?;
        Ok(self.handle(&mut state, inode))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        for folder in ends.map(|end| &path[..end]) {
            match state.node(folder) {
                Some(Node::Dir) => {}
                Some(Node::File(_)) => return Err(ErrorKind::NotADirectory.into()),
                None => state.change(vec![(folder.to_owned(), Some(Node::Dir))])?,
            }
        }
        Ok(())
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let state = self.lock();
        state.check_power()?;
        state.check_handles()?;
        state.dir(path)?;
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let below =
            state.names.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        Ok(below
            .map(|(name, _)| &name[prefix.len()..])
            .filter(|name| !name.contains('/'))
            .map(str::to_owned)
            .collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        let node = state.node(from).ok_or(ErrorKind::NotFound)?;
        state.dir(parent(to))?;
        if from == to {
            return Ok(());
        }
        let mut changes = vec![(from.to_owned(), None), (to.to_owned(), Some(node))];
        if node == Node::Dir {
            if !state.below(to).is_empty() {
                return Err(ErrorKind::DirectoryNotEmpty.into());
            }
            for (path, node) in state.below(from) {
                let moved = format!("{to}{}", &path[from.len()..]);
                changes.push((path, None));
                changes.push((moved, Some(node)));
            }
        }
        state.change(changes)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        state.file(path)?;
        state.change(vec![(path.to_owned(), None)])
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        state.dir(path)?;
        if !state.below(path).is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        state.change(vec![(path.to_owned(), None)])
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.check_handles()?;
        state.dir(path)?;
        state.stats.dir_syncs += 1;
        if !state.spend_power()? {
            return Err(power_is_out());
        }
        if !state.options.ignore_sync {
            state.settle(|change| change.changes.iter().any(|(name, _)| parent(name) == path));
        }
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let state = self.lock();
        Ok(state.options.capacity_bytes.saturating_sub(state.used_bytes()))
    }

    fn now(&self) -> TimestampMs {
        TimestampMs(self.lock().now)
    }

    fn modified(&self, path: &str) -> io::Result<TimestampMs> {
        let mut state = self.lock();
        state.check_power()?;
        state.stats.time_reads += 1;
        let number = state.file(path)?;
        Ok(TimestampMs(inode(&mut state, number).modified))
    }

    fn set_modified(&self, path: &str, at: TimestampMs) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        let number = state.file(path)?;
        inode(&mut state, number).modified = at.0;
        Ok(())
    }
}

impl SimFile {
    fn state(&self) -> io::Result<MutexGuard<'_, DiskContents>> {
        let state = lock(&self.shared);
        state.check_power()?;
        if state.epoch != self.epoch {
            return Err(power_is_out());
        }
        Ok(state)
    }
}

fn inode(state: &mut DiskContents, number: u64) -> &mut Inode {
    state.inodes.get_mut(&number).expect("a handle keeps its inode")
}

/// The bytes that a read finds: fewer than `bytes` only at the end of the file.
fn found(state: &mut DiskContents, number: u64, bytes: usize, position: u64) -> io::Result<&[u8]> {
    state.stats.reads += 1;
    state.stats.read_bytes += bytes as u64;
    let is_hit = |at| (position..position + bytes as u64).contains(&at);
    if state.failing_reads > 0 || inode(state, number).unreadable.is_some_and(is_hit) {
        state.failing_reads = state.failing_reads.saturating_sub(1);
        return Err(io::Error::other("a simulated read error"));
    }
    let all = &inode(state, number).bytes;
    let start = (position as usize).min(all.len());
    Ok(&all[start..all.len().min(start + bytes)])
}

/// The injected error for the current write, if there is one.
fn injected_write_error(state: &mut DiskContents) -> Option<ErrorKind> {
    let (count, kind) = state.failing_writes?;
    state.failing_writes = (count > 1).then_some((count - 1, kind));
    (count > 0).then_some(kind)
}

impl DiskFile for SimFile {
    fn read_at(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut state = self.state()?;
        let found = found(&mut state, self.inode, into.len(), position)?;
        into[..found.len()].copy_from_slice(found);
        Ok(found.len())
    }

    fn read_vec(&self, bytes: usize, position: u64) -> io::Result<Vec<u8>> {
        Ok(found(&mut *self.state()?, self.inode, bytes, position)?.to_vec())
    }

    fn write_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        let mut state = self.state()?;
        let total: u64 = parts.iter().map(|part| part.len() as u64).sum();
        state.stats.writes += 1;
        state.stats.written_bytes += total;
        let powered = state.spend_power()?;
        let have = inode(&mut state, self.inode).bytes.len() as u64;
        let grown = (position + total).saturating_sub(have);
        let mut error = injected_write_error(&mut state);
        if grown > 0 && error.is_none() && state.used_bytes() + grown > state.options.capacity_bytes
        {
            error = Some(ErrorKind::StorageFull);
        }
        let mut allowed = if error.is_some() {
            state.random.u64(0..=total).min(total - grown.min(total))
        } else {
            total
        };
        let now = state.now;
        let inode = inode(&mut state, self.inode);
        inode.modified = now;
        let mut at = position;
        for part in parts {
            let part = &part[..part.len().min(allowed as usize)];
            inode.write(part, at);
            at += part.len() as u64;
            allowed -= part.len() as u64;
        }
        match error {
            Some(kind) => Err(kind.into()),
            None if !powered => Err(power_is_out()),
            None => Ok(()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state()?;
        state.stats.syncs += 1;
        if !state.spend_power()? {
            return Err(power_is_out());
        }
        if state.failing_syncs > 0 || state.fails_below(self.inode) || state.fails_now() {
            state.failing_syncs = state.failing_syncs.saturating_sub(1);
            state.failing_below = None;
            let inode = inode(&mut state, self.inode);
            let given_up = std::mem::take(&mut inode.unsynced);
            inode.lost.extend(given_up);
            return Err(io::Error::other("a simulated sync error"));
        }
        if !state.options.ignore_sync {
            inode(&mut state, self.inode).sync();
        }
        Ok(())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let mut state = self.state()?;
        let powered = state.spend_power()?;
        let have = inode(&mut state, self.inode).bytes.len() as u64;
        if bytes > have && state.used_bytes() + (bytes - have) > state.options.capacity_bytes {
            return Err(ErrorKind::StorageFull.into());
        }
        let now = state.now;
        let inode = inode(&mut state, self.inode);
        inode.set_len(bytes);
        inode.modified = now;
        if powered { Ok(()) } else { Err(power_is_out()) }
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.set_len(bytes)
    }

    fn evict(&self, _bytes: std::ops::Range<u64>) {
        lock(&self.shared).stats.evictions += 1;
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.state()?;
        Ok(inode(&mut state, self.inode).bytes.len() as u64)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = lock(&self.shared);
        if state.epoch != self.epoch {
            return;
        }
        let Some(inode) = state.inodes.get_mut(&self.inode) else { return };
        inode.handles -= 1;
        if inode.handles == 0 && !inode.named {
            state.inodes.remove(&self.inode);
        }
    }
}

#[cfg(test)]
#[path = "sim_disk_tests.rs"]
mod tests;
