//! [`PartitionReader`]: every read of a replica's records, for all protocols and for the node
//! itself.
//!
//! A read returns batches, or one thing to wait for. `answer` counts it against the node's memory,
//! and Kafka's clients get it as it is. `records` turns it into what dlog's own readers get.
//! `visible`, `by_time` and `lag` search with it, and `jobs` reads for queues.
//! The pure decisions are in [`dlog_shard::read`].

mod answer;
mod by_time;
mod filtering;
mod first_records;
mod jobs;
mod lag;
mod records;
#[cfg(test)]
mod records_tests;
mod tiered;
mod visible;

pub use answer::Answer;
pub use by_time::TimeQuery;
pub use dlog_shard::read::drop_hidden;
pub use filtering::Filtering;
pub(crate) use first_records::FirstRecords;
pub use jobs::{Content, Piece, Splits, Wanted};
pub(crate) use lag::Searches;
pub use records::{Chunk, RecordOptions};
pub(crate) use tiered::Fetches;

use super::replicas::{ReplicaHandle, ReplicaProgress};
use crate::base::errors::{from_storage, shutting_down};
use dlog_core::Offset;
use dlog_core::error::ErrorDetail;
use dlog_core::transaction::AbortIndex;
use dlog_protocol::Isolation;
use dlog_shard::read::{Local, from_replica};
use dlog_storage::{BatchRead, LogReader, OsDisk, StorageError};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a read is repeated whose batches weren't in their segment yet.
const REREAD_AFTER: Duration = Duration::from_millis(2);

/// Reads one replica with one isolation.
#[derive(Clone)]
pub struct PartitionReader {
    pub replica: Arc<ReplicaHandle>,
    isolation: Isolation,
}

/// The result of one read.
#[derive(Debug)]
pub enum Read {
    /// At least one stored batch. A committed reader also gets their aborts.
    Batches(BatchRead),
    Wait(Wait),
    /// The log begins at this later offset.
    BeforeStart(Offset),
}

/// What a reader must wait for before it reads again.
#[derive(Debug)]
pub enum Wait {
    /// The records are committed, but the list of segments doesn't have them yet.
    Segment,
    Store(tiered::Fetch),
}

impl Read {
    fn of(read: BatchRead) -> Read {
        if read.batches.is_empty() { Read::Wait(Wait::Segment) } else { Read::Batches(read) }
    }
}

impl Wait {
    pub async fn over(self) {
        let Wait::Store(fetch) = self else { return tokio::time::sleep(REREAD_AFTER).await };
        if fetch.wait().await.is_none() {
            // The node stops, and that ends the reader too.
            std::future::pending().await
        }
    }
}

impl PartitionReader {
    pub fn new(replica: &Arc<ReplicaHandle>, isolation: Isolation) -> PartitionReader {
        PartitionReader { replica: Arc::clone(replica), isolation }
    }

    pub fn committed(replica: &Arc<ReplicaHandle>) -> PartitionReader {
        PartitionReader::new(replica, Isolation::Committed)
    }

    /// The offset at which reads must stop.
    pub fn bound(&self, progress: &ReplicaProgress) -> Offset {
        if self.isolation == Isolation::Committed {
            progress.committed_bound()
        } else {
            progress.durable_bound
        }
    }

    /// The end of the log for this reader. The bound follows it closely.
    pub fn end(&self, progress: &ReplicaProgress) -> Offset {
        if self.isolation == Isolation::Committed {
            progress.last_stable()
        } else {
            progress.high_watermark
        }
    }

    /// Reads at least one batch of a range, and at most about `bytes_max` bytes. With `is_cached`
    /// they are expected in memory, and are read on the caller's thread.
    pub async fn read(
        &self,
        range: Range<Offset>,
        bytes_max: usize,
        is_cached: bool,
    ) -> Result<Read, ErrorDetail> {
        if !self.is_only_in_store(range.start) {
            let range = range.clone();
            let aborts = self.aborts();
            let tail = Arc::clone(&self.replica.tail);
            let read = move |segments: &_| {
                from_replica((segments, &tail), range, bytes_max, aborts.as_deref())
            };
            match self.with_segments(is_cached, read).await? {
                None => return Ok(Read::Wait(Wait::Segment)),
                Some(Local::Batches(read)) => return Ok(Read::of(read)),
                Some(Local::BeforeStart(log_start)) => return Ok(Read::BeforeStart(log_start)),
                Some(Local::InStore(error)) => self.replica.report(&error),
            }
        }
        self.read_tiered(range, bytes_max)
    }

    /// As [`PartitionReader::read`], and waits for the object store.
    async fn fetch(&self, range: Range<Offset>, bytes_max: usize) -> Result<Read, ErrorDetail> {
        loop {
            match self.read(range.clone(), bytes_max, false).await? {
                Read::Wait(store @ Wait::Store(_)) => store.over().await,
                read => return Ok(read),
            }
        }
    }

    fn is_only_in_store(&self, offset: Offset) -> bool {
        let is_dropped = self
            .replica
            .reader()
            .is_some_and(|segments| offset < segments.local_start().next_offset);
        is_dropped && self.replica.tiered_offsets().contains(&offset)
    }

    /// The aborts that a read needs. The read must take its bound first.
    fn aborts(&self) -> Option<Arc<AbortIndex>> {
        let hides =
            self.isolation == Isolation::Committed && self.replica.progress().has_transactions;
        hides.then(|| self.replica.aborts())
    }

    /// Runs a read of the segments, and reports the damage that it meets. `None` if there are none
    /// yet.
    async fn with_segments<T: Send + 'static>(
        &self,
        is_cached: bool,
        read: impl FnOnce(&LogReader<OsDisk>) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<Option<T>, ErrorDetail> {
        let Some(segments) = self.replica.reader() else { return Ok(None) };
        let result = if is_cached {
            read(segments)
        } else {
            let segments = segments.clone();
            tokio::task::spawn_blocking(move || read(&segments))
                .await
                .map_err(|_| shutting_down())?
        };
        result
            .map(Some)
            .inspect_err(|error| self.replica.report(error))
            .map_err(|error| from_storage(&error))
    }
}
