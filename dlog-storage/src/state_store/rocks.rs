//! [`StateDatabase`]: stores the states of a node's logs in RocksDB.
//!
//! Keys begin with a byte of kind. Kind 0 is group 0's own: `\0version` (u32 LE, 1), `\0applied`
//! (u64 LE) and, if the state came with a snapshot, `\0origin` (opaque); kind 1 are the keys of its
//! state. Kind 2 are other logs': the replica's id (u64 BE), then the same again. The keys contain
//! the replica's id and not the log's: if a log returns to a node, it gets a new replica with an
//! empty state. The applied index is in the same write batch as the changes.
//!
//! After a crash RocksDB recovers its own log up to the first torn record, and always drops whole
//! batches. So keys and applied index are consistent.

mod checks;

use super::rocks_format::pinned_options;
use super::{StateChange, StateStore, check_rises};
use crate::error::StorageError;
use bytes::Bytes;
use dlog_core::{LogIndex, ReplicaId};
use rocksdb::{
    BlockBasedOptions, DB, DBRecoveryMode, Direction, IteratorMode, WriteBatch, WriteOptions,
};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const VERSION: u32 = 1;
const VERSION_KEY: &[u8] = b"\0version";
const OWN_KIND: u8 = 0;
const STATE_KIND: u8 = 1;
const REPLICA_KIND: u8 = 2;

/// Bytes of changes in memory before RocksDB writes them to a sorted file. A state has only a few
/// times this size.
const WRITE_BUFFER_BYTES: usize = 4 << 20;
/// Bytes of RocksDB's own log before it is written out.
const LOG_BYTES_MAX: u64 = 16 << 20;
/// The most files that RocksDB keeps open: sorted files and some of its own. There are rarely more.
const OPEN_FILES_MAX: i32 = 40;
/// Info logs kept beside the data.
const INFO_LOGS: usize = 2;
const INFO_LOG_BYTES: usize = 1 << 20;

/// The database that holds the states of a node's logs.
#[derive(Clone)]
pub struct StateDatabase {
    db: Arc<DB>,
    path: String,
    is_read_only: bool,
}

/// The state of one log in a [`StateDatabase`].
pub struct RocksStateStore {
    database: StateDatabase,
    /// The prefix of the state's keys.
    prefix: Vec<u8>,
    applied: AtomicU64,
    synced: AtomicU64,
}

impl StateDatabase {
    /// Opens or creates the database in the folder `path`, and makes its present content durable.
    ///
    /// # Errors
    /// [`StorageError::NeedsOperator`] if another version wrote it; [`StorageError::Corrupt`];
    /// [`StorageError::Full`]; [`StorageError::Io`].
    pub fn open(path: &Path) -> Result<StateDatabase, StorageError> {
        if checks::check_files(path)? {
            checks::check_manifest(path)?;
        }
        let shown = path.display().to_string();
        let mut options = pinned_options(BlockBasedOptions::default());
        options.create_if_missing(true);
        options.set_paranoid_checks(true);
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        options.set_max_total_wal_size(LOG_BYTES_MAX);
        options.set_keep_log_file_num(INFO_LOGS);
        options.set_max_log_file_size(INFO_LOG_BYTES);
        options.set_max_open_files(OPEN_FILES_MAX);
        let db = DB::open(&options, path).map_err(|e| told("open", &shown, e))?;
        let database = StateDatabase { db: Arc::new(db), path: shown, is_read_only: false };
        database.check_version()?;
        database.flush()?;
        Ok(database)
    }

    fn check_version(&self) -> Result<(), StorageError> {
        match self.read(VERSION_KEY)? {
            Some(found) if found == VERSION.to_le_bytes() => Ok(()),
            Some(found) => Err(StorageError::NeedsOperator {
                path: self.path.clone(),
                detail: format!(
                    "the state store's version {found:?} is not known; use the dlog that wrote it"
                ),
            }),
            None => self
                .db
                .put_opt(VERSION_KEY, VERSION.to_le_bytes(), &synced())
                .map_err(|e| self.told("write", e)),
        }
    }

    /// Group 0's state.
    ///
    /// # Errors
    /// [`StorageError`] if the state can't be read.
    pub fn of_group_zero(&self) -> Result<RocksStateStore, StorageError> {
        self.state(Vec::new())
    }

    /// The state of another log, by its replica here. Open it only once at a time: each store has
    /// its own applied index.
    ///
    /// # Errors
    /// [`StorageError`] if the state can't be read.
    pub fn of(&self, replica: ReplicaId) -> Result<RocksStateStore, StorageError> {
        self.state(replica_prefix(replica))
    }

    /// The replicas of other logs that have a state here.
    ///
    /// # Errors
    /// [`StorageError`] if they can't be read.
    pub fn replicas(&self) -> Result<Vec<ReplicaId>, StorageError> {
        let mut found = Vec::new();
        let mut from = vec![REPLICA_KIND];
        while let Some(entry) =
            self.db.iterator(IteratorMode::From(&from, Direction::Forward)).next()
        {
            let (key, _) = entry.map_err(|e| self.told("read", e))?;
            let Some(id) =
                key.strip_prefix(&[REPLICA_KIND]).and_then(|rest| rest.first_chunk::<8>())
            else {
                break;
            };
            let replica = ReplicaId(u64::from_be_bytes(*id));
            found.push(replica);
            from = replica_prefix(ReplicaId(replica.0 + 1));
        }
        Ok(found)
    }

    /// Forgets the state of a replica that will never come back.
    ///
    /// # Errors
    /// The same as for [`StateStore::write`].
    pub fn remove(&self, replica: ReplicaId) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.delete_range(replica_prefix(replica), replica_prefix(ReplicaId(replica.0 + 1)));
        self.db.write(batch).map_err(|e| self.told("write", e))
    }

    /// Makes all states of the database durable with one sync, and updates the synced index of the
    /// given ones.
    ///
    /// # Errors
    /// The same as for [`StateStore::sync`].
    pub fn sync<'a>(
        &self,
        states: impl IntoIterator<Item = &'a RocksStateStore>,
    ) -> Result<(), StorageError> {
        let noted: Vec<_> = states.into_iter().map(|state| (state, state.applied())).collect();
        self.flush()?;
        for (state, applied) in noted {
            state.synced.fetch_max(applied.0, Ordering::AcqRel);
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.db.flush_wal(true).map_err(|e| StorageError::sync(&self.path, io::Error::other(e)))
    }

    fn state(&self, prefix: Vec<u8>) -> Result<RocksStateStore, StorageError> {
        let applied = AtomicU64::new(0);
        let synced = AtomicU64::new(0);
        let store = RocksStateStore { database: self.clone(), prefix, applied, synced };
        let applied = self.read(&store.own_key("applied"))?.map_or(Ok(0), |value| {
            let bytes = value.as_slice().try_into();
            bytes
                .map(u64::from_le_bytes)
                .map_err(|_| StorageError::corrupt(&self.path, 0, "the applied index"))
        })?;
        store.applied.store(applied, Ordering::Release);
        if applied > 0 && !self.is_read_only {
            store.sync()?;
        }
        Ok(store)
    }

    fn read(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.db.get(key).map_err(|e| self.told("read", e))
    }

    fn told(&self, op: &'static str, error: rocksdb::Error) -> StorageError {
        told(op, &self.path, error)
    }
}

impl RocksStateStore {
    fn own_key(&self, name: &str) -> Vec<u8> {
        [&self.prefix, &[OWN_KIND][..], name.as_bytes()].concat()
    }

    fn state_key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, &[STATE_KIND][..], key].concat()
    }
}

fn replica_prefix(replica: ReplicaId) -> Vec<u8> {
    [&[REPLICA_KIND][..], &replica.0.to_be_bytes()].concat()
}

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

pub(crate) fn told(op: &'static str, path: &str, error: rocksdb::Error) -> StorageError {
    if error.kind() == rocksdb::ErrorKind::Corruption {
        return StorageError::corrupt(path, 0, error.into_string());
    }
    // RocksDB names the kind of an I/O error only in its text. After this one it continues by
    // itself once there is room.
    let full = error.as_ref().contains("No space left on device");
    let kind = if full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
    StorageError::io(op, path, io::Error::new(kind, error))
}

impl StateStore for RocksStateStore {
    fn applied(&self) -> LogIndex {
        LogIndex(self.applied.load(Ordering::Acquire))
    }

    fn synced_applied(&self) -> LogIndex {
        LogIndex(self.synced.load(Ordering::Acquire))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.database.read(&self.state_key(key))?.map(Bytes::from))
    }

    fn scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, StorageError> {
        let mut found = Vec::new();
        self.visit(prefix, &mut |key, value| {
            found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        })?;
        Ok(found)
    }

    fn visit(
        &self,
        prefix: &[u8],
        visitor: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), StorageError> {
        let skipped = self.prefix.len() + 1;
        let prefix = self.state_key(prefix);
        for entry in self.database.db.iterator(IteratorMode::From(&prefix, Direction::Forward)) {
            let (key, value) = entry.map_err(|e| self.database.told("read", e))?;
            if !key.starts_with(&prefix) {
                break;
            }
            visitor(&key[skipped..], &value);
        }
        Ok(())
    }

    fn write(&self, changes: Vec<StateChange>, applied: LogIndex) -> Result<(), StorageError> {
        check_rises(self.applied(), applied)?;
        let mut batch = WriteBatch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(self.state_key(&key), value),
                None => batch.delete(self.state_key(&key)),
            }
        }
        batch.put(self.own_key("applied"), applied.0.to_le_bytes());
        self.database.db.write(batch).map_err(|e| self.database.told("write", e))?;
        self.applied.store(applied.0, Ordering::Release);
        Ok(())
    }

    fn replace(
        &self,
        entries: Vec<(Vec<u8>, Vec<u8>)>,
        applied: LogIndex,
        origin: Bytes,
    ) -> Result<(), StorageError> {
        check_rises(self.applied(), applied)?;
        let mut batch = WriteBatch::default();
        batch.delete_range(self.state_key(b""), [&self.prefix, &[STATE_KIND + 1][..]].concat());
        for (key, value) in entries {
            batch.put(self.state_key(&key), value);
        }
        batch.put(self.own_key("applied"), applied.0.to_le_bytes());
        batch.put(self.own_key("origin"), origin);
        self.database.db.write_opt(batch, &synced()).map_err(|e| self.database.told("write", e))?;
        self.applied.store(applied.0, Ordering::Release);
        self.synced.store(applied.0, Ordering::Release);
        Ok(())
    }

    fn origin(&self) -> Result<Option<Bytes>, StorageError> {
        Ok(self.database.read(&self.own_key("origin"))?.map(Bytes::from))
    }

    fn sync(&self) -> Result<LogIndex, StorageError> {
        let applied = self.applied();
        self.database.flush()?;
        self.synced.fetch_max(applied.0, Ordering::AcqRel);
        Ok(self.synced_applied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_store::conformance;
    use std::process::Command;
    use std::time::{Duration, Instant};

    fn open(path: &Path) -> Result<RocksStateStore, StorageError> {
        StateDatabase::open(path)?.of_group_zero()
    }

    #[test]
    fn conforms() {
        conformance::run(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let path = dir.path().to_path_buf();
            let store = open(&path).expect("opened");
            (store, move || {
                let _keep = &dir;
                open(&path).expect("opened again")
            })
        });
    }

    /// The state of each log is as if it were alone, whatever its neighbours do.
    #[test]
    fn conforms_beside_neighbours() {
        conformance::run(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let path = dir.path().to_path_buf();
            let open = move || {
                let database = StateDatabase::open(&path).expect("opened");
                for replica in [6, 8] {
                    let neighbour = database.of(ReplicaId(replica)).expect("opened");
                    let next = neighbour.applied().next();
                    neighbour.write(vec![(vec![0xff; 9], Some(vec![1]))], next).expect("written");
                }
                database.of(ReplicaId(7)).expect("opened")
            };
            let store = open();
            (store, move || {
                let _keep = &dir;
                open()
            })
        });
    }

    #[test]
    fn states_of_replicas_are_found_and_removed() {
        let dir = tempfile::tempdir().expect("a folder");
        let database = StateDatabase::open(dir.path()).expect("opened");
        let catalogue = database.of_group_zero().expect("opened");
        catalogue.write(vec![(b"a".to_vec(), Some(b"1".to_vec()))], LogIndex(1)).expect("written");
        assert_eq!(database.replicas().expect("read"), []);
        let ids = [ReplicaId(1), ReplicaId(2), ReplicaId(1 << 40)];
        let states = ids.map(|id| database.of(id).expect("opened"));
        for state in &states {
            state.write(vec![(b"k".to_vec(), Some(b"2".to_vec()))], LogIndex(5)).expect("written");
            assert_eq!(state.synced_applied(), LogIndex(0));
        }
        assert_eq!(database.replicas().expect("read"), ids);
        database.sync(&states).expect("synced");
        assert!(states.iter().all(|state| state.synced_applied() == LogIndex(5)));
        database.remove(ids[1]).expect("removed");
        assert_eq!(database.replicas().expect("read"), [ids[0], ids[2]]);
        let again = database.of(ids[1]).expect("opened");
        assert_eq!((again.applied(), again.scan(b"").expect("read").len()), (LogIndex(0), 0));
        assert_eq!(catalogue.scan(b"").expect("read").len(), 1, "group 0's is as it was");
    }

    #[test]
    fn another_version_is_refused() {
        let dir = tempfile::tempdir().expect("a folder");
        let store = open(dir.path()).expect("opened");
        store.database.db.put(VERSION_KEY, 2u32.to_le_bytes()).expect("written");
        drop(store);
        let refused = open(dir.path());
        assert!(matches!(refused, Err(StorageError::NeedsOperator { .. })));
    }

    #[test]
    fn one_process_at_a_time() {
        let dir = tempfile::tempdir().expect("a folder");
        let _first = open(dir.path()).expect("opened");
        assert!(matches!(open(dir.path()), Err(StorageError::Io { op: "open", .. })));
    }

    /// A small file system, let go with its owner.
    struct Tmpfs(tempfile::TempDir);

    impl Tmpfs {
        fn mount(options: &str) -> Option<Tmpfs> {
            let dir = tempfile::tempdir().expect("a folder");
            let ran = Command::new("mount")
                .args(["-t", "tmpfs", "-o", options, "tmpfs"])
                .arg(dir.path())
                .output();
            ran.is_ok_and(|ran| ran.status.success()).then(|| Tmpfs(dir))
        }

        fn fill(&self) {
            let mut file = std::fs::File::create(self.0.path().join("filler")).expect("a file");
            while io::Write::write_all(&mut file, &[1; 4096]).is_ok() {}
        }

        fn empty(&self) {
            std::fs::remove_file(self.0.path().join("filler")).expect("it is there");
        }
    }

    impl Drop for Tmpfs {
        fn drop(&mut self) {
            let _ = Command::new("umount").arg(self.0.path()).output();
        }
    }

    /// Filled to its last byte, and then with room again: no write may be lost or damaged, and none
    /// is taken for another failure.
    #[test]
    fn a_full_disk_is_told_apart_and_outlived() {
        let Some(disk) = Tmpfs::mount("size=24m") else {
            return eprintln!(
                "\n*** SKIPPED state_store: a small file system can't be mounted (run it as root) \
                 ***\n"
            );
        };
        let path = disk.0.path().join("state");
        disk.fill();
        assert!(matches!(open(&path), Err(StorageError::Full { .. })));
        disk.empty();
        let store = open(&path).expect("opened");
        disk.fill();
        // Until what RocksDB had set aside is used up.
        let write = |index| {
            store.write(
                vec![(vec![index as u8], Some(vec![index as u8; 64 << 10]))],
                LogIndex(index),
            )
        };
        let mut next = 1;
        let error = loop {
            match write(next) {
                Ok(()) => next += 1,
                Err(error) => break error,
            }
        };
        assert!(matches!(error, StorageError::Full { .. }), "{error}");
        disk.empty();
        let began = Instant::now();
        while let Err(error) = write(next) {
            assert!(matches!(error, StorageError::Full { .. }), "{error}");
            assert!(began.elapsed() < Duration::from_secs(60), "it doesn't go on: {error}");
            std::thread::sleep(Duration::from_millis(50));
        }
        assert_eq!(store.sync().expect("synced"), LogIndex(next));
        drop(store);
        let store = open(&path).expect("opened again");
        assert_eq!(
            (store.applied(), store.scan(b"").expect("read").len() as u64),
            (LogIndex(next), next)
        );
    }
}
