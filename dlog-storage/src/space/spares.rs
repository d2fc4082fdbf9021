//! [`Spares`]: empty files that hold inodes back, as the [ballast](crate::space::ballast) holds
//! bytes. They are removed when no file can be created, so that the node can still make a
//! checkpoint, delete a topic, and start.

use crate::disk::Disk;
use crate::disk::whole_file::join;
use crate::error::StorageError;
use std::io::ErrorKind;

/// The name of their folder in that of the shard.
const SPARES: &str = "spares";
/// The spare files that only a start may use, for the files that it creates. A running node gets as
/// many again.
pub(crate) const FOR_START_MAX: u64 = 12;

/// The spare files of one shard. They have no content, so nothing syncs them.
pub(crate) struct Spares<D: Disk> {
    disk: D,
    dir: String,
    have: Vec<String>,
}

impl<D: Disk> Spares<D> {
    pub(crate) fn open(disk: D, shard_dir: &str) -> Result<Spares<D>, StorageError> {
        let dir = join(shard_dir, SPARES);
        match disk.list(&dir) {
            Ok(have) => Ok(Spares { disk, dir, have }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Spares { disk, dir, have: Vec::new() })
            }
            Err(error) => Err(StorageError::io("list", &dir, error)),
        }
    }

    /// How many of `wanted` files are missing.
    pub(crate) fn missing(&self, wanted: u64) -> u64 {
        wanted.saturating_sub(self.have.len() as u64)
    }

    pub(crate) fn grow(&mut self, wanted: u64) -> Result<(), StorageError> {
        let mut names = (0..).map(|number: u64| number.to_string());
        while self.missing(wanted) > 0 {
            let name = names.find(|name| !self.have.contains(name)).expect("numbers don't end");
            let path = join(&self.dir, &name);
            let created = self.disk.create_dir(&self.dir).and_then(|()| self.disk.create(&path));
            created.map_err(|error| StorageError::io("create", &path, error))?;
            self.have.push(name);
        }
        Ok(())
    }

    /// Removes all but `keep` files. Returns whether it removed any.
    pub(crate) fn give_back(&mut self, keep: u64) -> Result<bool, StorageError> {
        let given = self.have.split_off(self.have.len().min(keep as usize));
        for path in given.iter().map(|name| join(&self.dir, name)) {
            match self.disk.remove(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(StorageError::io("remove", &path, error));
                }
                _ => {}
            }
        }
        Ok(!given.is_empty())
    }
}
