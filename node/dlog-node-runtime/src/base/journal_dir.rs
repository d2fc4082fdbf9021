//! `--journal-dir`: the folder of a node's journals, if it isn't the data directory.

use crate::base::config::NodeConfig;
use crate::base::errors::StartError;
use anyhow::Context;
use dlog_core::ShardId;
use dlog_storage::disk::os_disk::OsFolder;
use dlog_storage::journal_dir::{JournalDirs, Place};
use dlog_storage::space::space_keeper::with_room;
use dlog_storage::{DirectoryLock, Identity, OsDisk, StorageError};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The place that `--journal-dir` names. Both folders must exist.
///
/// # Errors
/// If a path can't be resolved.
pub fn place(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<Place> {
    let Some(dir) = journal_dir else { return Ok(Place::DataDir) };
    let dir =
        dir.canonicalize().with_context(|| format!("can't use --journal-dir {}", dir.display()))?;
    if dir == data_dir.canonicalize()? {
        return Ok(Place::DataDir);
    }
    Ok(Place::Folder(dir.to_str().context("--journal-dir must be UTF-8")?.to_owned()))
}

/// Lets `act` find or move the journals of a data directory.
///
/// # Errors
/// Those of `act`.
pub fn with_dirs<T>(
    data_dir: &Path,
    identity: &Identity,
    act: impl FnOnce(JournalDirs<'_, OsFolder>) -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let absolute = data_dir.canonicalize().unwrap_or_else(|_| data_dir.to_owned());
    let data_dir = &*absolute.to_string_lossy();
    act(JournalDirs {
        identity,
        data_dir,
        open: &|path| OsFolder::at(if path == data_dir { &absolute } else { Path::new(path) }),
    })
}

/// Creates and locks the folder.
pub fn prepare(config: &NodeConfig) -> anyhow::Result<Option<DirectoryLock>> {
    let Some(dir) = &config.journal_dir else { return Ok(None) };
    let journals = std::path::absolute(dir)?;
    let data = std::path::absolute(&config.data_dir)?;
    if journals != data && (journals.starts_with(&data) || data.starts_with(&journals)) {
        return Err(StartError::Settings(
            "--journal-dir and --data-dir must not be inside each other".into(),
        )
        .into());
    }
    let new_folders = journals.ancestors().take_while(|folder| !folder.exists()).count();
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let mut parents = journals.ancestors().skip(1).take(new_folders);
    made.and_then(|()| parents.try_for_each(|parent| std::fs::File::open(parent)?.sync_all()))
        .with_context(|| format!("can't make the journal's folder {}", dir.display()))?;
    Ok((place(&data, Some(dir))? != Place::DataDir)
        .then(|| DirectoryLock::acquire(dir))
        .transpose()?)
}

/// Brings the journals to where the settings want them.
pub fn settle(config: &NodeConfig, identity: &Identity, disk: &OsDisk) -> anyhow::Result<()> {
    let wanted = place(&config.data_dir, config.journal_dir.as_deref())?;
    let settle = || with_dirs(&config.data_dir, identity, |dirs| dirs.settle(&wanted));
    Ok(with_room(disk, (0..identity.shards).map(ShardId), settle)?)
}
