//! [`StoppedNode`]: a data directory on which no node can start while a command uses it.

use super::inspect::require_folder;
use dlog_core::NodeId;
use dlog_recovery::{StoredState, StoredStates};
use dlog_replication::Catalogue;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{DirectoryLock, OsDisk, StorageError};
use std::path::{Path, PathBuf};

/// A directory may have more segments than a process may have open files.
const OPEN_FILES_MAX: usize = 256;

pub struct StoppedNode {
    pub path: PathBuf,
    pub disk: OsDisk,
    _lock: Option<DirectoryLock>,
}

impl StoppedNode {
    /// # Errors
    /// If there is no such folder, or a node uses it.
    pub fn lock(path: &Path) -> anyhow::Result<StoppedNode> {
        require_folder(path)?;
        // Without the lock file no node has used the directory. And none runs on a read-only disk.
        let may_be_used = path.join("lock").is_file() && !is_read_only(&path.join("lock"));
        let lock = may_be_used.then(|| DirectoryLock::acquire(path)).transpose()?;
        Ok(StoppedNode { path: path.to_owned(), disk: OsDisk::bounded(path, OPEN_FILES_MAX)?, _lock: lock })
    }

    pub fn state_path(&self) -> PathBuf {
        self.path.join("state")
    }

    /// Reads all states, as [`StateDatabase::open_read_only`] does.
    ///
    /// # Errors
    /// If the store is damaged.
    pub fn states(&self, node: NodeId, is_strict: bool) -> Result<StoredStates, StorageError> {
        let Some(database) = StateDatabase::open_read_only(&self.state_path(), is_strict)? else {
            return Ok(StoredStates::new());
        };
        database.check()?;
        let mut all = StoredStates::from([(group_zero_replica(node), StoredState::read(&database.of_group_zero()?)?)]);
        for replica in database.replicas()? {
            all.insert(replica, StoredState::read(&database.of(replica)?)?);
        }
        Ok(all)
    }

    /// The stored catalogue, if that part of the store can be read.
    pub fn catalogue(&self) -> Option<Catalogue> {
        let database = StateDatabase::open_read_only(&self.state_path(), false).ok()??;
        let state = StoredState::read(&database.of_group_zero().ok()?).ok()?;
        Catalogue::load(state.found.applied, &state.entries.0).ok()
    }
}

fn is_read_only(file: &Path) -> bool {
    std::fs::OpenOptions::new()
        .write(true)
        .open(file)
        .is_err_and(|error| error.kind() == std::io::ErrorKind::ReadOnlyFilesystem)
}
