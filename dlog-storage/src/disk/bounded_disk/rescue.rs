//! Saves open files that another program has removed, as a job that cleans old files does. Writes
//! to such a file succeed, and are gone when it is closed. So it is copied back to its name.

use super::{BoundedDisk, Shared, Slot, lock};
use crate::disk::{Disk, DiskFile};
use std::io::{self, ErrorKind};
use std::sync::{Arc, PoisonError};

const COPY_BYTES: usize = 1 << 20;
/// The most rescued names that wait for [`BoundedDisk::take_rescued`].
const RESCUED_MAX: usize = 1024;

impl<D: Disk> BoundedDisk<D> {
    /// The files that were rescued since the last call.
    pub fn take_rescued(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.shared.rescued))
    }
}

impl<D: Disk> Shared<D> {
    pub(super) fn rescue_below(&self, folder: &str) -> io::Result<()> {
        for slot in self.slots_at(folder) {
            if !self.has_lost_name(&slot)? {
                continue;
            }
            // This disk itself may be removing the file, and hasn't noted that yet.
            let _no_removals = self.removals.write().unwrap_or_else(PoisonError::into_inner);
            if self.has_lost_name(&slot)? {
                self.rescue(&slot.path)?;
            }
        }
        Ok(())
    }

    fn has_lost_name(&self, slot: &Slot<D>) -> io::Result<bool> {
        let file = {
            let state = lock(&slot.state);
            if state.nameless { None } else { state.file.clone() }
        };
        file.map_or(Ok(false), |file| {
            self.disk.is_named(&file, &slot.path).map(|is_named| !is_named)
        })
    }

    /// Copies a file to its name, and makes all its users go on with the copy.
    fn rescue(&self, path: &str) -> io::Result<()> {
        let slots = self.slots_at(path);
        let mut states = Vec::from_iter(slots.iter().map(|slot| lock(&slot.state)));
        states.retain(|state| !state.nameless);
        // No new call gets the file now, and those in progress end soon.
        while states.iter().flat_map(|state| &state.file).any(|file| Arc::strong_count(file) > 1) {
            std::thread::yield_now();
        }
        let Some(lost) = states.iter().find_map(|state| state.file.clone()) else { return Ok(()) };
        self.make_folders(path)?;
        match self.disk.remove(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let copy = Arc::new(self.with_handle(|disk| disk.create(path))?);
        if let Err(error) = copy_all(&*lost, &*copy)
            .and_then(|()| self.with_handle(|disk| disk.sync_dir(parent(path))))
        {
            let _ = self.disk.remove(path);
            return Err(error);
        }
        for state in states.iter_mut().filter(|state| state.file.is_some()) {
            // Each user has a handle of its own, since its count tells whether it is in use.
            state.file = Some(Arc::new(self.with_handle(|disk| disk.open(path))?));
        }
        let mut rescued = lock(&self.rescued);
        if rescued.len() < RESCUED_MAX {
            rescued.push(path.to_owned());
        }
        Ok(())
    }

    /// Creates the folders above a file. If the topmost is gone, so is the whole shard, and half a
    /// shard would only mislead.
    fn make_folders(&self, path: &str) -> io::Result<()> {
        self.with_handle(|disk| disk.list(path.split('/').next().unwrap_or_default()))?;
        self.disk.create_dir(parent(path))?;
        let made = std::iter::successors(Some(parent(path)), |dir| Some(parent(dir)));
        made.take_while(|dir| dir.contains('/'))
            .try_for_each(|dir| self.with_handle(|disk| disk.sync_dir(parent(dir))))
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn copy_all(from: &impl DiskFile, to: &impl DiskFile) -> io::Result<()> {
    for position in (0..from.len()?).step_by(COPY_BYTES) {
        to.write_at(&[&from.read_vec(COPY_BYTES, position)?], position)?;
    }
    to.sync_data()
}

#[cfg(test)]
mod tests {
    use crate::{Disk, DiskFile, OsDisk};

    const PATH: &str = "shard/logs/1/segment";

    #[test]
    fn a_file_that_another_program_has_removed_comes_back_with_later_writes() {
        let removals: [fn(&std::path::Path) -> std::io::Result<()>; 3] = [
            |root| std::fs::remove_file(root.join(PATH)),
            |root| std::fs::rename(root.join(PATH), root.join("elsewhere")),
            |root| std::fs::remove_dir_all(root.join("shard/logs")),
        ];
        for remove in removals {
            let root = tempfile::tempdir().expect("a folder");
            let disk = OsDisk::new(root.path()).expect("a disk");
            disk.create_dir("shard/logs/1").expect("created");
            let (writer, reader) =
                (disk.create(PATH).expect("created"), disk.open(PATH).expect("opened"));
            writer.write_at(&[b"a"], 0).expect("written");
            remove(root.path()).expect("removed");
            writer.write_at(&[b"b"], 1).expect("written");
            disk.rescue_removed("shard/logs").expect("rescued");
            writer.write_at(&[b"c"], 2).expect("written");
            assert_eq!(disk.take_rescued(), [PATH]);
            assert_eq!(std::fs::read(root.path().join(PATH)).expect("it has its name"), b"abc");
            assert_eq!(reader.read_vec(9, 0).expect("read"), b"abc");
        }
    }

    #[test]
    fn a_file_that_the_disk_has_removed_stays_away() {
        let root = tempfile::tempdir().expect("a folder");
        let disk = OsDisk::new(root.path()).expect("a disk");
        disk.create_dir("shard/logs/1").expect("created");
        let _held = disk.create(PATH).expect("created");
        disk.remove(PATH).expect("removed");
        disk.rescue_removed("shard/logs").expect("nothing to do");
        assert!(disk.take_rescued().is_empty() && !root.path().join(PATH).exists());
    }
}
