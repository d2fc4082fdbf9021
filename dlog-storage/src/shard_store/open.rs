//! Opens a shard. After recovery it makes a checkpoint that begins at a new journal file. Only then
//! the recovered data counts as durable.

use super::direct_write::DirectWriter;
use super::segment_side::Replica;
use super::{JournalSide, SegmentSide, ShardIdentity, ShardStore, StoreOptions};
use crate::checkpoint::manifest;
use crate::checkpoint::producers;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::tail_cache::TailCache;
use crate::recovery::{LogMaker, NamedTable, NamedTables, ShardPaths, named_tables, recover};
use bytes::Bytes;
use dlog_core::write::RestoredReplica;
use dlog_core::{LogIndex, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// Each replica's table, with its label.
type Tables = BTreeMap<ReplicaId, (LogIndex, Bytes)>;

impl<D: Disk> ShardStore<D> {
    /// Opens the shard below `root`, or creates an empty one. All returned state is durable.
    ///
    /// # Errors
    /// [`StorageError::NeedsOperator`] and [`StorageError::Corrupt`] refuse the start without
    /// changing data (see [`crate::recovery`]); [`StorageError::Full`] until there is room;
    /// otherwise the disk's errors.
    pub fn open(
        disk: D,
        root: &str,
        identity: ShardIdentity,
        options: StoreOptions,
    ) -> Result<(ShardStore<D>, Vec<RestoredReplica>), StorageError> {
        let paths = ShardPaths::new(root, identity.shard);
        let cache = TailCache::new(options.tail_cache_bytes);
        let make = LogMaker {
            cluster: identity.cluster,
            options: options.log,
            state_logs: options.state_logs,
            cache,
        };
        let owner = (identity.cluster, identity.shard);
        let recovered = recover(&disk, &paths, owner, options.journal, &make)?;
        let clean = manifest::take(&disk, &paths.dir)?;
        let position = recovered.journal.position();
        let started_clean = clean.is_some_and(|manifest| {
            manifest.sequence == recovered.checkpoint.sequence && manifest.group == position.number
        });
        let at = (position, recovered.slots);
        let mut segments =
            SegmentSide::new(disk.clone(), paths.clone(), identity, make, options, at);
        let replicas = recovered.replayed.replicas.into_iter();
        segments.replicas = replicas
            .map(|(replica, found)| (replica, Replica::new(found.meta, Some(found.log))))
            .collect();
        segments.tombstones = recovered.replayed.tombstones;
        let tables = segments
            .load_tables(&[named_tables(&recovered.checkpoint), recovered.other_producers])?;
        let metas = segments
            .replicas
            .iter()
            .map(|(replica, known)| (*replica, known.meta.clone()))
            .collect();
        let tombstones = segments.tombstones.clone();
        let need = segments.need();
        let direct_write = DirectWriter::new(
            disk.clone(),
            paths.clone(),
            identity,
            options.direct_write,
            options.log.segment_bytes,
        );
        let journal = JournalSide::new(
            disk,
            paths,
            recovered.journal,
            direct_write,
            (metas, tombstones),
            need,
        );
        let between = VecDeque::new();
        let found_torn = recovered.torn;
        let mut store = ShardStore { journal, segments, between, started_clean, found_torn };
        store.checkpoint(Vec::new())?;
        // After many starts in a row, the older checkpoint would keep one journal file per start.
        if !recovered.fresh
            && store.journal.stats().journal_files_needed + 2 >= options.journal.files_max
        {
            store.checkpoint(Vec::new())?;
        }
        // The returned replicas already include their local starts.
        store.segments.started_later.clear();
        let restored = store.segments.restored(tables);
        Ok((store, restored))
    }
}

impl<D: Disk> SegmentSide<D> {
    /// Rows 20 to 22 and 31 of the decision table. Afterwards each replica's label is that of its
    /// loaded table.
    fn load_tables(&mut self, checkpoints: &[NamedTables]) -> Result<Tables, StorageError> {
        let mut tables = Tables::new();
        for (replica, known) in &mut self.replicas {
            let start = known.log.as_ref().expect("recovery opens every log").local_start().index;
            let dir = self.paths.replica(known.meta.state.log, *replica);
            known.has_files = !producers::indexes(&self.disk, &dir)?.is_empty();
            let Some(newest) = known.meta.producers else { continue };
            let before: Vec<&NamedTable> =
                checkpoints.iter().filter_map(|named| named.get(replica)).collect();
            let (table, is_in_file) =
                find_table(&self.disk, &dir, *replica, newest, start, &before)?;
            known.meta.producers = table.as_ref().map(|(index, _)| *index);
            known.meta.producers_newest = known.meta.producers;
            // A large table from a checkpoint gets a file of its own with the next checkpoint.
            known.table = table
                .clone()
                .filter(|(_, bytes)| !is_in_file || bytes.len() <= self.table_bytes_max);
            match table {
                Some(table) => drop(tables.insert(*replica, table)),
                None if start == LogIndex::ZERO => {}
                None => {
                    let path = format!("{dir}/{}", producers::file_name(newest));
                    let detail = "the producer file is missing or damaged, and the log no longer \
                                  begins at 1";
                    self.damage.push((*replica, StorageError::corrupt(&path, 0, detail)));
                    // The checkpoint keeps the label, so that the next start reports the same
                    // damage.
                    known.meta.label_producers(newest);
                }
            }
        }
        Ok(tables)
    }

    fn restored(&self, mut tables: Tables) -> Vec<RestoredReplica> {
        let mut restored = Vec::with_capacity(self.replicas.len());
        for (replica, known) in &self.replicas {
            let log = known.log.as_ref().expect("recovery opens every log").state();
            restored.push(RestoredReplica {
                state: known.meta.recorded(),
                local_start: log.local_start,
                log_start: log.log_start,
                last: log.last,
                term_starts: log.term_starts,
                producers: tables.remove(replica),
            });
        }
        restored
    }
}

/// Finds the table as of `newest`. If it is lost, finds the newest older table of a checkpoint that
/// is as of `start` or later. Also returns whether the table has a file of its own.
fn find_table<D: Disk>(
    disk: &D,
    dir: &str,
    replica: ReplicaId,
    newest: LogIndex,
    start: LogIndex,
    before: &[&NamedTable],
) -> Result<(Option<(LogIndex, Bytes)>, bool), StorageError> {
    let older =
        before.iter().map(|(index, _)| *index).filter(|index| *index < newest && *index >= start);
    let mut labels: Vec<LogIndex> = older.chain([newest]).collect();
    labels.sort_unstable();
    labels.dedup();
    for label in labels.into_iter().rev() {
        let inside = before
            .iter()
            .find_map(|(index, table)| if *index == label { table.clone() } else { None });
        if let Some(table) = inside {
            return Ok((Some((label, table)), false));
        }
        if let Some(found) = producers::load(disk, dir, replica, &[label])? {
            return Ok((Some(found), true));
        }
    }
    Ok((None, false))
}
