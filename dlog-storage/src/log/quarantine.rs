//! Moves files that a log's state doesn't name to the quarantine folder, and removes files.

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::log_state::{LogState, SegmentName, SegmentState};
use std::collections::BTreeSet;
use std::io;

/// The folder, below a log's own, to which unnamed files are moved.
pub const QUARANTINE: &str = "aside";

/// How often the removal of a folder is tried. A reader may save an index in it at the same time.
const REMOVE_TRIES: usize = 3;

/// The files that [`set_aside`] left in a log's folder.
pub(crate) struct Stays {
    /// The names of all these files.
    pub(crate) names: BTreeSet<String>,
    /// Segments and indexes before the local start. The given state doesn't name them, but an older
    /// checkpoint may.
    pub(crate) before_start: Vec<String>,
}

/// Moves every segment, index and temporary file that belongs neither to a segment of `state` nor
/// to one of `direct` to the quarantine folder, durably. Files that aren't dlog's stay. Segments
/// that begin at or below the local start stay too: no new segment can get their names, and the
/// older checkpoint may still need them.
pub(crate) fn set_aside<D: Disk>(
    disk: &D,
    dir: &str,
    state: &LogState,
    direct: &[SegmentName],
) -> Result<Stays, StorageError> {
    let named: BTreeSet<SegmentName> =
        state.segments.iter().map(SegmentState::name).chain(direct.iter().copied()).collect();
    let names = disk.list(dir).map_err(|e| StorageError::io("list", dir, e))?;
    let ours =
        |name: &String| [".segment", ".index", ".index.tmp"].iter().any(|end| name.ends_with(end));
    let before_start = |name: &&String| {
        let segment = SegmentName::parse(name).filter(|segment| !named.contains(segment));
        segment.is_some_and(|segment| segment.first_index <= state.local_start.index)
    };
    let unnamed = |name: &&String| {
        let known = SegmentName::parse(name).is_some_and(|segment| named.contains(&segment));
        ours(name) && !known && !before_start(name)
    };
    let goes: Vec<&String> = names.iter().filter(unnamed).collect();
    if !goes.is_empty() {
        let quarantine = format!("{dir}/{QUARANTINE}");
        disk.create_dir(&quarantine).map_err(|e| StorageError::io("create", &quarantine, e))?;
        let taken: BTreeSet<String> = disk
            .list(&quarantine)
            .map_err(|e| StorageError::io("list", &quarantine, e))?
            .into_iter()
            .collect();
        for name in goes {
            let from = format!("{dir}/{name}");
            let free = (0u64..).map(|n| format!("{name}.{n}")).find(|to| !taken.contains(to));
            let to = format!("{quarantine}/{}", free.expect("some number is free"));
            tracing::info!(file = %from, %to, "quarantined a file that no checkpoint refers to");
            disk.rename(&from, &to).map_err(|e| StorageError::io("rename", &from, e))?;
        }
        for dir in [&quarantine, dir] {
            disk.sync_dir(dir).map_err(|e| StorageError::sync(dir, e))?;
        }
    }
    let before_start: Vec<String> = names.iter().filter(before_start).cloned().collect();
    Ok(Stays { names: names.into_iter().filter(|name| !unnamed(&name)).collect(), before_start })
}

/// Removes a file. It is no error if the file doesn't exist.
pub(crate) fn remove_if_there<D: Disk>(disk: &D, path: &str) -> Result<(), StorageError> {
    unless_missing(disk.remove(path), path)
}

/// Does what [`remove_if_there`] does, but the space may be free only later.
pub(crate) fn remove_gently<D: Disk>(disk: &D, path: &str) -> Result<(), StorageError> {
    unless_missing(disk.remove_gently(path), path)
}

fn unless_missing(removed: io::Result<()>, path: &str) -> Result<(), StorageError> {
    match removed {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(StorageError::io("remove", path, e)),
        _ => Ok(()),
    }
}

/// Removes a log's folder with everything in it, including foreign folders.
pub(crate) fn remove_folder<D: Disk>(disk: &D, dir: &str) -> Result<(), StorageError> {
    remove_quarantined(disk, dir)?;
    let mut tries = 0;
    loop {
        tries += 1;
        for name in disk.list(dir).map_err(|e| StorageError::io("list", dir, e))? {
            let path = format!("{dir}/{name}");
            match remove_gently(disk, &path) {
                Err(StorageError::Io { source, .. })
                    if source.kind() == io::ErrorKind::IsADirectory =>
                {
                    remove_folder(disk, &path)?;
                }
                done => done?,
            }
        }
        match disk.remove_dir(dir) {
            Err(_) if tries < REMOVE_TRIES => {}
            done => return done.map_err(|e| StorageError::io("remove", dir, e)),
        }
    }
}

/// Removes the files in quarantine and their folder, and returns the number of bytes.
pub(crate) fn remove_quarantined<D: Disk>(disk: &D, dir: &str) -> Result<u64, StorageError> {
    let quarantine = format!("{dir}/{QUARANTINE}");
    let names = match disk.list(&quarantine) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(0),
        names => names.map_err(|e| StorageError::io("list", &quarantine, e))?,
    };
    let mut bytes = 0;
    for name in names {
        let path = format!("{quarantine}/{name}");
        let file = disk.open(&path).map_err(|e| StorageError::io("open", &path, e))?;
        bytes += file.len().map_err(|e| StorageError::io("read the length of", &path, e))?;
        drop(file);
        remove_if_there(disk, &path)?;
    }
    disk.remove_dir(&quarantine).map_err(|e| StorageError::io("remove", &quarantine, e))?;
    disk.sync_dir(dir).map_err(|e| StorageError::sync(dir, e))?;
    Ok(bytes)
}
