//! A store in a folder, usually a mount that all nodes share.
//!
//! The root is never created: a missing one means a wrong path or a missing mount. All file
//! operations run on tokio's blocking threads, where a mount that hangs stops nothing else.

#[cfg(test)]
mod tests;

use crate::deadline::within;
use crate::privacy::{self, FILE_MODE, FOLDER_MODE};
use crate::store::Listing;
use bytes::Bytes;
use dlog_core::TimestampMs;
use dlog_core::object_store::{Listed, StoreError};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// The folder for files that are being written. Each top-level folder has one.
const UNFINISHED: &str = ".unfinished";
/// An unfinished file of this age was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
const PLACING_TRIES: usize = 8;

pub(crate) struct Folder {
    pub root: PathBuf,
}

impl Folder {
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.run(key, bytes.len() as u64, move |root, key| {
            write(root, key, &bytes, |from, to| fs::rename(from, to))
        })
        .await
    }

    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<bool, StoreError> {
        // Unlike a rename, a link never replaces a file.
        let link =
            |from: &Path, to: &Path| fs::hard_link(from, to).map(|()| drop(fs::remove_file(from)));
        let create =
            move |root: &Path, key: &Path, bytes: &[u8]| match write(root, key, bytes, link) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
                written => written.map(|()| true),
            };
        self.run(key, bytes.len() as u64, move |root, key| create(root, key, &bytes)).await
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let open = |root: &Path, key: &Path| {
            let file = File::open(root.join(key))?;
            Ok((file.metadata()?.len(), file))
        };
        let (size, file) = self.run(key, 0, open).await?;
        let range = range.unwrap_or(0..size);
        let length = range.end.min(size).saturating_sub(range.start);
        let read = move |_: &Path, _: &Path| {
            let mut bytes = vec![0; length as usize];
            file.read_exact_at(&mut bytes, range.start)?;
            Ok(bytes.into())
        };
        self.run(key, length, read).await
    }

    pub async fn list(&self, folder: &str, after: &str) -> Result<Listing, StoreError> {
        let after = after.to_owned();
        match self.run(folder, 0, move |root, folder| list(&root.join(folder), &after)).await {
            Err(StoreError::NotFound(_)) => Ok(Listing::default()),
            result => result,
        }
    }

    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.run(key, 0, remove).await
    }

    /// The root may be shared with other programs, so only the top folder of `key` is closed in it.
    pub async fn close_to_others(&self, key: &str) -> Result<(), StoreError> {
        let close = |root: &Path, key: &Path| {
            if privacy::close(root)? {
                return Ok(());
            }
            privacy::close_folder(&root.join(key.iter().take(1).collect::<PathBuf>()))
        };
        self.run(key, 0, close).await
    }

    /// Runs `work` with the root and the key on a blocking thread.
    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        bytes: u64,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let root = self.root.clone();
        let key = PathBuf::from(key);
        let thread = tokio::task::spawn_blocking(move || {
            work(&root, &key).map_err(|error| explain(&root, &error))
        });
        within(bytes, thread).await?.map_err(|error| StoreError::Failed(error.to_string()))?
    }
}

fn explain(root: &Path, error: &io::Error) -> StoreError {
    match error.kind() {
        ErrorKind::NotFound if root.is_dir() => StoreError::NotFound("it doesn't exist".to_owned()),
        ErrorKind::NotFound => StoreError::Failed(format!(
            "the folder {} doesn't exist; create it, or mount it",
            root.display()
        )),
        ErrorKind::PermissionDenied => {
            StoreError::Refused(format!("{error}; check the owner and the permissions"))
        }
        _ => StoreError::Failed(format!(
            "{error}; check the folder's mount, permissions and free space"
        )),
    }
}

/// Writes a file durably and atomically. `rename` gives the finished file its name.
fn write(
    root: &Path,
    key: &Path,
    bytes: &[u8],
    rename: fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let folder = key.parent().unwrap_or(Path::new(""));
    let unfinished = folder.iter().take(1).collect::<PathBuf>().join(UNFINISHED);
    create_folders(root, &unfinished)?;

    // Other machines write here too, so a process id wouldn't be unique.
    let temporary =
        root.join(&unfinished).join(format!("{:016x}", RandomState::new().hash_one(key)));
    let mut file = File::options().write(true).create_new(true).mode(FILE_MODE).open(&temporary)?;
    remove_abandoned(&root.join(unfinished), &file);
    let place = || create_folders(root, folder).and_then(|()| rename(&temporary, &root.join(key)));
    // More tries, because deletions may remove the empty folder just before the file arrives.
    let place = || (1..PLACING_TRIES).fold(place(), |placed, _| placed.or_else(|_| place()));
    let placed = file.write_all(bytes).and_then(|()| file.sync_data()).and_then(|()| place());
    if placed.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    placed?;
    // Whoever created one of the folders may not have synced it yet.
    folder.ancestors().try_for_each(|folder| File::open(root.join(folder))?.sync_all())
}

/// Unlike `fs::create_dir_all`, this doesn't create the root.
fn create_folders(root: &Path, folder: &Path) -> io::Result<()> {
    let mut path = root.to_owned();
    for part in folder {
        path.push(part);
        match fs::DirBuilder::new().mode(FOLDER_MODE).create(&path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// The time comes from a file that was just created there, since this machine's clock may be far
/// ahead of the file server's. Errors are ignored: the next write tries again.
fn remove_abandoned(unfinished: &Path, newest: &File) {
    let Ok(now) = newest.metadata().and_then(|metadata| metadata.modified()) else { return };
    for entry in fs::read_dir(unfinished).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        let age = modified.ok().and_then(|time| now.duration_since(time).ok());
        if age >= Some(ABANDONED_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn list(folder: &Path, after: &str) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let is_wanted = |name: &String| name.as_str() > after && !name.starts_with('.');
        let Some(name) = entry.file_name().into_string().ok().filter(is_wanted) else { continue };
        let metadata = match fs::metadata(entry.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        if metadata.is_dir() {
            listing.folders.push(name);
        } else {
            let modified =
                metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            listing.objects.push(Listed {
                name,
                bytes: metadata.len(),
                modified: TimestampMs(modified as i64),
            });
        }
    }
    Ok(listing)
}

/// Removes a file, and the folders that are then empty, as a cloud does.
fn remove(root: &Path, key: &Path) -> io::Result<()> {
    fs::remove_file(root.join(key))?;
    let mut folders = key.ancestors().skip(1).filter(|folder| !folder.as_os_str().is_empty());
    // This ends at the first folder that isn't empty.
    let _ = folders.try_for_each(|folder| fs::remove_dir(root.join(folder)));
    Ok(())
}
