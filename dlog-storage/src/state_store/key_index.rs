//! [`KeyIndex`]: the newest record of each key of a node's tables, in RocksDB.
//!
//! The index is a cache, and has no write-ahead log. A crash loses whole batches from the end, and
//! each batch stores its replica's [`Coverage`], so what remains says where to go on.
//!
//! | key | value |
//! |---|---|
//! | empty | the format's version, and the cluster's id |
//! | a replica's id (u64 BE) | the four offsets of its coverage (u64 LE) |
//! | a replica's id, and a table's key | an entry, as the node has encoded it |

use crate::error::StorageError;
use crate::state_store::rocks::told;
use crate::state_store::rocks_format::pinned_options;
use dlog_core::limits::MIB;
use dlog_core::table::Coverage;
use dlog_core::{ClusterId, Offset, ReplicaId};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BottommostLevelCompaction, Cache, CompactOptions, DB,
    ReadOptions, Snapshot, WriteBatch,
};
use std::path::Path;

const VERSION: u8 = 1;
/// The size of each of the two write buffers.
const WRITE_BUFFER_BYTES: usize = 16 * MIB;
/// The cache holds index and filter blocks too, so memory doesn't grow with the number of keys.
const CACHE_BYTES: usize = 64 * MIB;
/// Files are rewritten at this age, so that replaced values don't stay for ever.
const FILE_SECONDS_MAX: u64 = 24 * 3600;

pub struct KeyIndex {
    db: DB,
    path: String,
}

/// Changes to one replica's index, which are written at once.
pub struct IndexChanges {
    replica: ReplicaId,
    batch: WriteBatch,
}

/// One replica's index at one moment.
pub struct IndexView<'a> {
    index: &'a KeyIndex,
    snapshot: Snapshot<'a>,
    replica: ReplicaId,
}

fn key_of(replica: ReplicaId, key: &[u8]) -> Vec<u8> {
    [&replica.0.to_be_bytes(), key].concat()
}

/// The first key that doesn't begin with this prefix, and is after it.
fn end_of(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|last| *last == u8::MAX).is_some() {}
    *prefix.last_mut().expect("no replica's id has all bits set") += 1;
    prefix
}

impl IndexChanges {
    pub fn new(replica: ReplicaId) -> IndexChanges {
        IndexChanges { replica, batch: WriteBatch::default() }
    }

    /// Removes all that the replica has.
    pub fn clear(replica: ReplicaId) -> IndexChanges {
        let mut changes = IndexChanges::new(replica);
        changes.batch.delete_range(key_of(replica, &[]), end_of(key_of(replica, &[])));
        changes
    }

    /// Puts or deletes a key, which must not be empty.
    pub fn set(&mut self, key: &[u8], entry: Option<&[u8]>) {
        match entry {
            Some(entry) => self.batch.put(key_of(self.replica, key), entry),
            None => self.batch.delete(key_of(self.replica, key)),
        }
    }

    pub fn bytes(&self) -> usize {
        self.batch.size_in_bytes()
    }
}

impl KeyIndex {
    /// Opens or creates the index in a folder. After an error of the index, open it again. Remove
    /// the folder before, unless the cause was a lack of space or of file descriptors.
    ///
    /// # Errors
    /// If it is damaged, or is of another version or cluster.
    pub fn open(path: &Path, cluster: ClusterId, files_max: u16) -> Result<KeyIndex, StorageError> {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
        blocks.set_cache_index_and_filter_blocks(true);
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_bloom_filter(10.0, false);
        blocks.set_partition_filters(true);
        let mut options = pinned_options(blocks);
        options.create_if_missing(true);
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        options.set_max_open_files(files_max.into());
        options.set_table_cache_num_shard_bits(2);
        options.set_periodic_compaction_seconds(FILE_SECONDS_MAX);
        options.set_keep_log_file_num(2);
        options.set_max_log_file_size(MIB);
        let shown = path.display().to_string();
        let index = KeyIndex {
            db: DB::open(&options, path).map_err(|error| told("open", &shown, error))?,
            path: shown,
        };
        let stamp = [&[VERSION], &cluster.0[..]].concat();
        if index.done("read", index.db.get([]))?.is_some_and(|found| found != stamp) {
            return Err(index.damage("the index is of another version or cluster"));
        }
        let mut batch = WriteBatch::default();
        batch.put([], stamp);
        index.done("write", index.db.write_without_wal(batch)).map(|()| index)
    }

    fn done<T>(
        &self,
        operation: &'static str,
        result: Result<T, rocksdb::Error>,
    ) -> Result<T, StorageError> {
        result.map_err(|error| told(operation, &self.path, error))
    }

    fn damage(&self, what: &str) -> StorageError {
        StorageError::corrupt(&self.path, 0, what)
    }

    /// # Errors
    /// Those of RocksDB.
    pub fn write(&self, mut changes: IndexChanges, coverage: Coverage) -> Result<(), StorageError> {
        let offsets = [
            coverage.indexed_to,
            coverage.complete_at,
            coverage.log_start,
            coverage.tombstones_below,
        ];
        changes.batch.put(
            key_of(changes.replica, &[]),
            offsets.map(|offset| offset.0.to_le_bytes()).as_flattened(),
        );
        self.done("write", self.db.write_without_wal(changes.batch))
    }

    /// Removes the indexes of all replicas that `keeps` doesn't want.
    ///
    /// # Errors
    /// Those of RocksDB.
    pub fn retain(&self, keeps: impl Fn(ReplicaId) -> bool) -> Result<(), StorageError> {
        let mut keys = self.db.raw_iterator();
        let mut removed = Vec::new();
        keys.seek([0]);
        while let Some(replica) =
            keys.key().and_then(<[u8]>::first_chunk).map(|id| ReplicaId(u64::from_be_bytes(*id)))
        {
            if !keeps(replica) {
                self.done("write", self.db.write_without_wal(IndexChanges::clear(replica).batch))?;
                removed.push(replica);
            }
            keys.seek(end_of(key_of(replica, &[])));
        }
        self.done("read", keys.status())?;
        // An iterator keeps the old files.
        drop(keys);
        removed.into_iter().try_for_each(|replica| self.erase(replica))
    }

    /// Rewrites a replica's files, so that none has a value which was replaced or deleted.
    ///
    /// # Errors
    /// Those of RocksDB.
    pub fn erase(&self, replica: ReplicaId) -> Result<(), StorageError> {
        self.flush()?;
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        options.set_exclusive_manual_compaction(false);
        self.db.compact_range_opt(
            Some(key_of(replica, &[])),
            Some(end_of(key_of(replica, &[]))),
            &options,
        );
        Ok(())
    }

    /// Writes the recent changes to a file, so that a crash doesn't lose them.
    ///
    /// # Errors
    /// Those of RocksDB.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.done("flush", self.db.flush())
    }

    /// Ends a running [`KeyIndex::erase`]. Call it only before the index is dropped.
    pub fn stop(&self) {
        self.db.cancel_all_background_work(false);
    }

    pub fn view(&self, replica: ReplicaId) -> IndexView<'_> {
        IndexView { index: self, snapshot: self.db.snapshot(), replica }
    }
}

impl IndexView<'_> {
    /// `None` if the replica has no index.
    ///
    /// # Errors
    /// If the index can't be read.
    pub fn coverage(&self) -> Result<Option<Coverage>, StorageError> {
        self.get(&[], |bytes| {
            let offsets: [[u8; 8]; 4] = bytes.as_chunks().0.try_into().ok()?;
            let [indexed_to, complete_at, log_start, tombstones_below] =
                offsets.map(u64::from_le_bytes).map(Offset);
            Some(Coverage { indexed_to, complete_at, log_start, tombstones_below })
        })
    }

    /// # Errors
    /// If the index can't be read, or `decode` returns nothing.
    pub fn get<T>(
        &self,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        let found = self.index.done("read", self.snapshot.get_pinned(key_of(self.replica, key)))?;
        found
            .map(|bytes| decode(&bytes).ok_or_else(|| self.index.damage("an entry is malformed")))
            .transpose()
    }

    /// Shows `visit` the keys with a prefix that are above `after`, in order and with their
    /// entries, for as long as it returns `true`.
    ///
    /// # Errors
    /// If the index can't be read, or `visit` returns nothing.
    pub fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Option<bool>,
    ) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end_of(key_of(self.replica, prefix)));
        let mut entries = self.snapshot.raw_iterator_opt(options);
        entries.seek(key_of(self.replica, prefix.max(&[after, &[0]].concat())));
        while let Some((key, entry)) = entries.item()
            && visit(&key[size_of::<u64>()..], entry)
                .ok_or_else(|| self.index.damage("an entry is malformed"))?
        {
            entries.next();
        }
        self.index.done("read", entries.status())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([7; 16]);
    const KEYS: [&[u8]; 6] = [b"\0", b"a", b"a\0", b"a\xff", b"b", b"\xff\xff"];
    const COVERAGE: Coverage = Coverage {
        indexed_to: Offset(9),
        complete_at: Offset(8),
        log_start: Offset(1),
        tombstones_below: Offset(3),
    };

    /// Three neighbouring replicas with the same keys. Each entry is its key.
    fn filled(path: &Path) -> KeyIndex {
        let index = KeyIndex::open(path, CLUSTER, 128).expect("created");
        for replica in [254, 255, 256] {
            let mut changes = IndexChanges::new(ReplicaId(replica));
            KEYS.iter().for_each(|key| changes.set(key, Some(key)));
            index.write(changes, COVERAGE).expect("written");
        }
        index
    }

    fn listed(view: &IndexView<'_>, prefix: &[u8], after: &[u8]) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let visit = |key: &[u8], entry: &[u8]| {
            keys.push(key.to_vec());
            (key == entry).then_some(true)
        };
        view.scan(prefix, after, visit).expect("readable");
        keys
    }

    #[test]
    fn a_scan_has_exactly_the_keys_with_its_prefix_after_its_start() {
        let dir = tempfile::tempdir().expect("a folder");
        let index = filled(dir.path());
        let texts = || KEYS.into_iter().chain([&b""[..], b"\xff"]);
        for (prefix, after) in texts().flat_map(|prefix| texts().map(move |after| (prefix, after)))
        {
            let wanted = Vec::from_iter(
                KEYS.into_iter().filter(|key| key.starts_with(prefix) && *key > after),
            );
            assert_eq!(
                listed(&index.view(ReplicaId(255)), prefix, after),
                wanted,
                "{prefix:?} after {after:?}"
            );
        }
    }

    #[test]
    fn a_removal_spares_earlier_views_and_other_replicas_and_lasts() {
        let dir = tempfile::tempdir().expect("a folder");
        let index = filled(dir.path());
        let earlier = index.view(ReplicaId(255));
        index.retain(|replica| replica.0 != 255).expect("removed");
        assert_eq!(listed(&earlier, b"", b""), KEYS);
        drop(earlier);
        drop(index);
        assert!(KeyIndex::open(dir.path(), ClusterId([8; 16]), 128).is_err());
        let index = KeyIndex::open(dir.path(), CLUSTER, 128).expect("opened");
        for (replica, wanted) in
            [(254, (Some(COVERAGE), 6)), (255, (None, 0)), (256, (Some(COVERAGE), 6))]
        {
            let view = index.view(ReplicaId(replica));
            assert_eq!((view.coverage().expect("readable"), listed(&view, b"", b"").len()), wanted);
        }
    }
}
