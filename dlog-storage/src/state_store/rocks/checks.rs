//! Finds damage in a [`StateDatabase`], which RocksDB itself reads only as far as it must.

use super::{StateDatabase, VERSION, VERSION_KEY, told};
use crate::StorageError;
use rocksdb::{DB, DBRecoveryMode, IteratorMode, Options, ReadOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl StateDatabase {
    /// Opens the database without changing a file; `None` if there is none. A start silently drops
    /// the rest of a damaged write-ahead log, and so does this unless it `is_strict`.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`]; [`StorageError::Io`].
    pub fn open_read_only(
        path: &Path,
        is_strict: bool,
    ) -> Result<Option<StateDatabase>, StorageError> {
        if !check_files(path)? {
            return Ok(None);
        }
        check_manifest(path)?;
        let shown = path.display().to_string();
        let mut options = Options::default();
        options.set_paranoid_checks(true);
        options.set_wal_recovery_mode(if is_strict {
            DBRecoveryMode::TolerateCorruptedTailRecords
        } else {
            DBRecoveryMode::PointInTime
        });
        let db = DB::open_for_read_only(&options, path, false)
            .map_err(|error| told("open", &shown, error))?;
        Ok(Some(StateDatabase { db: Arc::new(db), path: shown, is_read_only: true }))
    }

    /// Reads every key, and checks that the files which the next start needs are there.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`]; [`StorageError::Io`].
    pub fn check(&self) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut all = self.db.iterator_opt(IteratorMode::Start, options);
        all.try_for_each(|entry| entry.map(drop)).map_err(|error| self.told("read", error))?;
        self.check_names()
    }

    /// The part of [`StateDatabase::check`] that reads no key.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] for a missing file.
    pub fn check_names(&self) -> Result<(), StorageError> {
        let folder = Path::new(&self.path);
        let live = || self.db.live_files().unwrap_or_default();
        let is_gone = |name: &String| !folder.join(name.trim_start_matches('/')).exists();
        // A compaction may have replaced the file meanwhile.
        let is_needed = |name: &String| live().iter().any(|file| file.name == *name);
        match live().into_iter().map(|file| file.name).find(|name| is_gone(name) && is_needed(name))
        {
            Some(name) => Err(missing(folder, name.trim_start_matches('/'))),
            None if check_files(folder)? => Ok(()),
            None => Err(missing(folder, "CURRENT")),
        }
    }

    /// Saves what is in memory if another program has removed the write-ahead log, as a job that
    /// cleans `*.log` does. Returns whether that was so.
    ///
    /// # Errors
    /// Those of a write.
    pub fn rescue_log(&self) -> Result<bool, StorageError> {
        // One listing could miss both the old file and the new one while RocksDB changes over.
        if (0..2).any(|_| has_file(Path::new(&self.path), "log") != Some(false)) {
            return Ok(false);
        }
        // Only a flush that has something to write begins a new log.
        let flushed =
            self.db.put(VERSION_KEY, VERSION.to_le_bytes()).and_then(|()| self.db.flush());
        flushed.map(|()| true).map_err(|error| self.told("write", error))
    }
}

/// Returns whether there is a database. Without `CURRENT`, RocksDB would begin a new one over the
/// rest.
pub(super) fn check_files(folder: &Path) -> Result<bool, StorageError> {
    let current = match std::fs::read(folder.join("CURRENT")) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(StorageError::io("read", &folder.display().to_string(), error));
        }
        Err(_) if ["sst", "log"].iter().any(|kind| has_file(folder, kind) == Some(true)) => {
            return Err(missing(folder, "CURRENT"));
        }
        Err(_) => return Ok(false),
    };
    if folder.join(current.trim_end()).is_file() {
        Ok(true)
    } else {
        Err(missing(folder, "MANIFEST"))
    }
}

/// RocksDB takes a manifest that is cut short for a crash. It would delete the tables that it no
/// longer knows, and apply its write-ahead log to what is left, which gives a state with a hole.
pub(super) fn check_manifest(folder: &Path) -> Result<(), StorageError> {
    let mut options = Options::default();
    // It finds no log there, and so shows what the manifest alone has.
    options.set_wal_dir(folder.join(".."));
    let Ok(db) = DB::open_for_read_only(&options, folder, false) else { return Ok(()) };
    let known = db.live_files().unwrap_or_default();
    let is_known = |table: &PathBuf| {
        known.iter().any(|file| table.ends_with(file.name.trim_start_matches('/')))
    };
    let [tables, logs] =
        ["sst", "log"].map(|extension| files(folder, extension).unwrap_or_default());
    // A crash leaves unknown tables too, but also the log from which they were made.
    let oldest = logs.iter().min_by_key(|log| (log.as_os_str().len(), *log));
    if tables.iter().all(is_known)
        || oldest.and_then(|log| first_sequence(log)) <= Some(db.latest_sequence_number() + 1)
    {
        return Ok(());
    }
    Err(StorageError::corrupt(
        &folder.join("MANIFEST").display().to_string(),
        0,
        "the file is cut short",
    ))
}

/// The sequence number of the first write in a log. It follows the record's CRC, length and type.
fn first_sequence(log: &Path) -> Option<u64> {
    let mut bytes = [0; 8];
    std::fs::File::open(log)
        .and_then(|file| file.read_exact_at(&mut bytes, 7))
        .ok()
        .map(|()| u64::from_le_bytes(bytes))
}

/// `None` if the folder can't be listed.
fn files(folder: &Path, extension: &str) -> Option<Vec<PathBuf>> {
    let all = folder.read_dir().ok()?.flatten().map(|entry| entry.path());
    Some(all.filter(|path| path.extension().is_some_and(|it| it == extension)).collect())
}

fn has_file(folder: &Path, extension: &str) -> Option<bool> {
    Some(!files(folder, extension)?.is_empty())
}

fn missing(folder: &Path, name: &str) -> StorageError {
    StorageError::corrupt(&folder.join(name).display().to_string(), 0, "the file is missing")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StateStore;
    use dlog_core::LogIndex;

    #[test]
    fn no_length_of_the_manifest_gives_a_state_with_a_hole() {
        let dir = tempfile::tempdir().expect("a folder");
        let folder = dir.path().join("state");
        let database = StateDatabase::open(&folder).expect("new");
        for index in 1..=3 {
            database.db.flush().expect("room");
            let store = database.of_group_zero().expect("readable");
            store
                .write(vec![(vec![index], Some(Vec::new()))], LogIndex(index.into()))
                .and_then(|()| store.sync())
                .expect("room");
        }
        drop(database);
        std::fs::write(folder.join("999999.sst"), "left by a crash").expect("our own");
        let keys = || {
            StateDatabase::open_read_only(&folder, false)?
                .expect("it exists")
                .of_group_zero()?
                .scan(b"")
        };
        assert_eq!(keys().expect("intact").len(), 3);
        let name = std::fs::read_to_string(folder.join("CURRENT")).expect("readable");
        let manifest =
            std::fs::File::options().write(true).open(folder.join(name.trim())).expect("our own");
        for length in (0..manifest.metadata().expect("it exists").len()).rev().step_by(7) {
            manifest.set_len(length).expect("our own");
            assert!(
                keys().map_or_else(|error| error.is_corrupt(), |keys| keys.len() == 3),
                "{length}: {:?}",
                keys()
            );
        }
    }
}
