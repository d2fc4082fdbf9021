//! [`Indexer`]: copies one replica's committed records into the index.

use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_core::limits::{KIB, MIB};
use dlog_core::table::{Coverage, LogMarks, changes};
use dlog_core::{Offset, ReplicaId};
use dlog_node_runtime::shard::read::{PartitionReader, Read, drop_hidden};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::shard_of;
use dlog_protocol::v1::KeyEntry;
use dlog_storage::state_store::key_index::{IndexChanges, KeyIndex};
use dlog_storage::{BatchRead, StorageError};
use prost::Message;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The bytes of one read. Other replicas wait for their turn while it is indexed.
const READ_BYTES: usize = 256 * KIB;
/// The bytes of one write to the index. Compressed batches may need several.
const WRITE_BYTES: usize = 4 * MIB;
/// What all indexes may add on a full disk, so that their tables stay readable. It covers the two
/// write buffers that a crash loses.
const BYTES_ON_FULL_DISK_MAX: usize = 40 * MIB;
/// The pause after a failed read, and on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub struct Indexer {
    context: Arc<NodeContext>,
    reader: PartitionReader,
    turns: Arc<Semaphore>,
    stop: CancellationToken,
    is_cached: bool,
}

impl Indexer {
    pub fn new(
        context: &Arc<NodeContext>,
        replica: &Arc<ReplicaHandle>,
        turns: &Arc<Semaphore>,
        stop: CancellationToken,
    ) -> Indexer {
        let reader = PartitionReader::committed(replica);
        Indexer {
            context: Arc::clone(context),
            reader,
            turns: Arc::clone(turns),
            stop,
            is_cached: false,
        }
    }

    /// Runs until it is stopped, the replica is gone, or the index fails.
    pub async fn run(mut self) {
        self.follow().await;
        self.reader.replica.indexed.send_replace(None);
    }

    async fn follow(&mut self) -> Option<()> {
        let replica = self.reader.replica.replica;
        let mut progress = self.reader.replica.watch();
        let stored = {
            let _turn = self.turns.acquire().await;
            self.context.tables.with(move |index| index.view(replica).coverage()).await?
        };
        let mut coverage =
            match stored.and_then(|stored| stored.after_read(stored.indexed_to, self.marks())) {
                Some(coverage) => coverage,
                None => self.begin().await?,
            };
        loop {
            self.reader.replica.indexed.send_replace(Some(coverage));
            self.reader.replica.note_reader(&self.reader.replica.progress());
            let news = progress.wait_for(|now| {
                now.committed_bound() > coverage.indexed_to || now.log_start > coverage.log_start
            });
            let bound = self.stop.run_until_cancelled(news).await?.ok()?.committed_bound();
            coverage = self.step(coverage, bound).await?;
        }
    }

    /// Indexes one read, or waits until that may work.
    async fn step(&mut self, coverage: Coverage, bound: Offset) -> Option<Coverage> {
        let from = coverage.indexed_to;
        let replica = self.reader.replica.replica;
        let shards = &self.context.shards;
        let is_full = shards[shard_of(replica, shards.len())].disk_health.state().space.is_full();
        let added = &self.context.tables.bytes_on_full_disk;
        if !is_full {
            added.store(0, Ordering::Relaxed);
        } else if added.load(Ordering::Relaxed) >= BYTES_ON_FULL_DISK_MAX {
            return self.pause().await.map(|()| coverage);
        }
        let turn = self.turns.acquire().await;
        let read = self.reader.read(from..bound, READ_BYTES, self.is_cached).await;
        let next = if let Ok(Read::Batches(read)) = &read { read.next } else { from };
        match (coverage.after_read(next, self.marks()), read) {
            (Some(after), Ok(Read::Batches(read))) => {
                self.is_cached = read.from_cache;
                let write = move |index: &KeyIndex| write(index, replica, read, from, after);
                added.fetch_add(self.context.tables.with(write).await?, Ordering::Relaxed);
                Some(after)
            }
            (after, read) => {
                drop(turn);
                match (after, read) {
                    (None, _) => return self.begin().await,
                    (_, Ok(Read::Wait(wait))) => wait.over().await,
                    // The reader has reported the damage, and its repair is under way.
                    _ => self.pause().await?,
                }
                Some(coverage)
            }
        }
    }

    async fn pause(&self) -> Option<()> {
        self.stop.run_until_cancelled(tokio::time::sleep(RETRY_AFTER)).await
    }

    /// Empties the replica's index.
    async fn begin(&self) -> Option<Coverage> {
        let _turn = self.turns.acquire().await;
        let replica = self.reader.replica.replica;
        let coverage = Coverage::begin(self.marks());
        let clear = move |index: &KeyIndex| match index.view(replica).coverage()? {
            Some(_) => index.write(IndexChanges::clear(replica), coverage),
            // Each deleted range slows reads down for a while.
            None => index.write(IndexChanges::new(replica), coverage),
        };
        self.context.tables.with(clear).await.map(|()| coverage)
    }

    fn marks(&self) -> LogMarks {
        let replica = &self.reader.replica;
        let compacted = self.reader.replica.compacted();
        let log_start = replica.committed_log_start();
        LogMarks {
            log_start,
            compacted_to: compacted.to,
            tombstones_below: compacted.tombstones_below,
        }
    }
}

/// Writes the records of a read that began at `from`. Returns their bytes in the index.
fn write(
    index: &KeyIndex,
    replica: ReplicaId,
    mut read: BatchRead,
    from: Offset,
    after: Coverage,
) -> Result<usize, StorageError> {
    drop_hidden(&mut read);
    let mut batch = IndexChanges::new(replica);
    let mut bytes = 0;
    for (key, record) in read.batches.iter().flat_map(|batch| changes(batch, from)) {
        if batch.bytes() >= WRITE_BYTES {
            let so_far = Coverage {
                indexed_to: record.offset,
                complete_at: after.complete_at.max(after.indexed_to),
                ..after
            };
            bytes += batch.bytes();
            index.write(std::mem::replace(&mut batch, IndexChanges::new(replica)), so_far)?;
        }
        let entry = record
            .record
            .value
            .is_some()
            .then(|| KeyEntry::of_record(Bytes::new(), record).encode_to_vec());
        batch.set(&key, entry.as_deref());
    }
    bytes += batch.bytes();
    index.write(batch, after).map(|()| bytes)
}
