//! [`StoppedNode`]: a data directory on which no node can start while a command uses it.

use super::inspect::require_folder;
use dlog_core::NodeId;
use dlog_node_runtime::base::journal_dir::{place, with_dirs};
use dlog_recovery::{StoredState, StoredStates};
use dlog_replication::Catalogue;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_storage::journal_dir::Place;
use dlog_storage::state_store::rocks::StateDatabase;
use dlog_storage::{DirectoryId, DirectoryLock, Identity, OsDisk, StorageError};
use std::path::{Path, PathBuf};

/// A directory may have more segments than a process may have open files.
const OPEN_FILES_MAX: usize = 256;

pub struct StoppedNode {
    pub path: PathBuf,
    pub disk: OsDisk,
    /// Why `disk` lacks the journals of the node's last start.
    pub wrong_journal: Option<StorageError>,
    _lock: Option<DirectoryLock>,
}

impl StoppedNode {
    /// Its journals are looked for in the `journal_dirs` too.
    ///
    /// # Errors
    /// If there is no such folder, or a node uses it.
    pub fn lock(path: &Path, journal_dirs: &[PathBuf]) -> anyhow::Result<StoppedNode> {
        require_folder(path)?;
        // Without the lock file no node has used the directory. And none runs on a read-only disk.
        let may_be_used = path.join("lock").is_file() && !is_read_only(&path.join("lock"));
        let lock = may_be_used.then(|| DirectoryLock::acquire(path)).transpose()?;
        let (disk, wrong_journal) = open_disk(path, journal_dirs)?;
        Ok(StoppedNode { path: path.to_owned(), disk, wrong_journal, _lock: lock })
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
        let mut all = StoredStates::from([(
            group_zero_replica(node),
            StoredState::read(&database.of_group_zero()?)?,
        )]);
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

/// Opens a data directory with its journals. If those aren't found, it has none, and the reason
/// is returned too.
///
/// # Errors
/// If one of the folders is missing.
pub fn open_disk(
    path: &Path,
    journal_dirs: &[PathBuf],
) -> anyhow::Result<(OsDisk, Option<StorageError>)> {
    let disk = OsDisk::bounded(path, OPEN_FILES_MAX)?;
    let given = journal_dirs
        .iter()
        .map(|dir| place(path, Some(dir)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    // The stamps name their directory themselves, so this works without an identity.
    let found = with_dirs(path, &Identity::new("", 1, DirectoryId::default()), |dirs| {
        let matching =
            given.iter().find(|place| dirs.find(place).is_ok_and(|found| found == **place));
        dirs.find(matching.unwrap_or(&Place::DataDir))
    });
    Ok((disk.with_journals(found.as_ref().unwrap_or(&Place::DataDir)), found.err()))
}

fn is_read_only(file: &Path) -> bool {
    std::fs::OpenOptions::new()
        .write(true)
        .open(file)
        .is_err_and(|error| error.kind() == std::io::ErrorKind::ReadOnlyFilesystem)
}
