//! Everything that clients read from a replica. All protocols read records through these methods,
//! which run what may need the disk on another thread, and report the damage that they meet.

use super::ReplicaHandle;
use super::tiered::Fetching;
use crate::base::errors::{from_storage, shutting_down};
use crate::shard::inbox::{ReplyResult, ShardMessage};
use bytes::Bytes;
use dlog_consensus::Reply;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::AbortIndex;
use dlog_core::{BatchHeader, Offset, Term, TimestampMs, batch};
use dlog_protocol::Isolation;
use dlog_storage::{BatchRead, LogReader, OsDisk, StorageError};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The result of a read of batches.
pub(crate) enum LogRead {
    /// There are none if the records are committed, but not written to their segment yet.
    Batches(BatchRead),
    /// The log begins at this later offset.
    BeforeStart(Offset),
}

/// A pending request for the end of a log.
pub struct EndAsked(oneshot::Receiver<ReplyResult>);

impl EndAsked {
    /// Waits for the answer. It is the same as that of [`ReplicaHandle::read_index`].
    ///
    /// # Errors
    /// As [`ReplicaHandle::read_index`].
    pub async fn answer(self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        match tokio::time::timeout_at(deadline, self.0).await {
            Ok(Ok(Ok(Reply::ReadIndex { high_watermark, .. }))) => Ok(high_watermark),
            Ok(Ok(Ok(other))) => {
                let text = format!("unexpected reply from the shard to a read index: {other:?}; this is a bug in dlog");
                Err(ErrorDetail::rejected(ErrorCode::Internal, Stage::Replication, text))
            }
            Ok(Ok(Err(error))) => Err(error),
            Ok(Err(_)) => Err(shutting_down()),
            Err(_) => {
                let text = "no majority confirmed the leader in time; `dlog cluster health` shows which replicas are \
                     missing";
                Err(ErrorDetail::rejected(ErrorCode::Timeout, Stage::Replication, text))
            }
        }
    }
}

/// Reads batches, and with an index also the aborts that overlap them.
pub(super) fn read_with(
    reader: &LogReader<OsDisk>,
    Range { start, end }: Range<Offset>,
    bytes_max: usize,
    aborts: Option<&AbortIndex>,
) -> Result<BatchRead, StorageError> {
    match aborts {
        Some(aborts) => reader.read_with_aborts(start, end, bytes_max, aborts),
        None => reader.read_batches(start, end, bytes_max),
    }
}

impl ReplicaHandle {
    /// Requests the end of the log, without waiting for the answer.
    ///
    /// # Errors
    /// `shutting_down`.
    pub fn ask_for_end(&self) -> Result<EndAsked, ErrorDetail> {
        let (reply, answer) = oneshot::channel();
        match self.inbox.send(ShardMessage::ReadIndex { replica: self.replica, reply }) {
            true => Ok(EndAsked(answer)),
            false => Err(shutting_down()),
        }
    }

    /// The end of the log, confirmed by a majority. All records acked before the call are below it.
    /// A follower asks the leader, so the result may be greater than the end of the readable
    /// records on this replica.
    ///
    /// # Errors
    /// `not_leader` and other answers of the replica; `timeout` at the deadline.
    pub async fn read_index(&self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        self.ask_for_end()?.answer(deadline).await
    }

    /// Waits until all records below `end` are readable on this replica.
    ///
    /// # Errors
    /// `not_yet_available` at the deadline, or if the replica is deleted.
    pub async fn readable(&self, end: Offset, deadline: Instant) -> Result<(), ErrorDetail> {
        let _awaiting = self.await_news();
        let mut watch = self.watch();
        let readable = watch.wait_for(|progress| progress.read_bound >= end);
        if matches!(tokio::time::timeout_at(deadline, readable).await, Ok(Ok(_))) {
            return Ok(());
        }
        let has = self.progress().read_bound;
        let text = format!(
            "the partition ends at {end}, but this replica has only reached {has}; try again in a moment, or ask the \
             partition's leader"
        );
        Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text))
    }

    /// Reads at least one batch of a range, and at most about `bytes_max` bytes. Only a committed
    /// reader gets their aborts.
    pub(super) async fn read_batches(
        &self,
        range: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<LogRead, ErrorDetail> {
        match self.read_local(range.clone(), bytes_max, false, isolation).await? {
            Some(read) => Ok(read),
            None => self.read_tiered(range, bytes_max, isolation).await,
        }
    }

    /// As [`ReplicaHandle::read_batches`], but it doesn't wait for the object store. With
    /// `is_cached` the batches are expected in memory, and are read on the caller's thread.
    pub(crate) async fn read_or_fetch(
        self: &Arc<Self>,
        range: Range<Offset>,
        bytes_max: usize,
        is_cached: bool,
        isolation: Isolation,
    ) -> Result<Result<LogRead, Fetching>, ErrorDetail> {
        match self.read_local(range.clone(), bytes_max, is_cached, isolation).await? {
            Some(read) => Ok(Ok(read)),
            None => self.read_tiered_if_ready(range, bytes_max, isolation),
        }
    }

    /// `None` if the segments can't give the first batch, but the object store has it.
    async fn read_local(
        &self,
        range: Range<Offset>,
        bytes_max: usize,
        is_cached: bool,
        isolation: Isolation,
    ) -> Result<Option<LogRead>, ErrorDetail> {
        let start = range.start;
        let is_dropped = self.reader().is_some_and(|reader| start < reader.local_start().next_offset);
        if is_dropped && self.tiered_offsets().contains(&start) {
            return Ok(None);
        }
        match self.read_segments(range, bytes_max, is_cached, isolation).await {
            // The segment is damaged, or was dropped just now.
            Err(_) if self.tiered_offsets().contains(&start) => Ok(None),
            read => read.map(Some),
        }
    }

    async fn read_segments(
        &self,
        Range { start, end }: Range<Offset>,
        bytes_max: usize,
        is_cached: bool,
        isolation: Isolation,
    ) -> Result<LogRead, ErrorDetail> {
        let none = move || LogRead::Batches(BatchRead { from_cache: is_cached, ..BatchRead::none(start) });
        let aborts = self.aborts_for(isolation);
        let read = move |reader: &LogReader<OsDisk>| match read_with(reader, start..end, bytes_max, aborts.as_deref()) {
            Ok(read) => Ok(LogRead::Batches(read)),
            Err(StorageError::OutOfRange { log_start, .. }) if start >= log_start => Ok(none()),
            Err(StorageError::OutOfRange { log_start, .. }) => Ok(LogRead::BeforeStart(log_start)),
            Err(error) => Err(error),
        };
        Ok(self.read(is_cached, read).await?.unwrap_or_else(none))
    }

    /// The timestamp of a readable record below `end`, and the term in which it was appended.
    /// `None` if the record is gone.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn stamps_of(&self, offset: Offset, end: Offset) -> Result<Option<(TimestampMs, Term)>, ErrorDetail> {
        let read = self.read_batches(offset..end, 1, Isolation::Uncommitted).await?;
        let LogRead::Batches(read) = read else { return Ok(None) };
        Ok(read.batches.first().and_then(|first: &Bytes| {
            let header = BatchHeader::decode(first).ok()?;
            let found = batch::timestamps(&header, first).find(|(at, _)| *at == offset);
            Some((found.map_or(TimestampMs::NONE, |(_, time)| time), header.term()?))
        }))
    }

    /// The number of readable records in a range, with aborted ones and markers.
    ///
    /// # Errors
    /// If the log's clean part can't be read.
    pub async fn count_records(&self, range: Range<Offset>) -> Result<u64, ErrorDetail> {
        let (is_dense, offsets) = (self.is_dense_from(range.start), range.end.0.saturating_sub(range.start.0));
        Ok(self.read(is_dense, |reader| reader.count_records(range)).await?.unwrap_or(offsets))
    }

    /// As [`ReplicaHandle::count_records`], on the caller's thread.
    pub fn blocking_count_records(&self, range: Range<Offset>) -> Option<u64> {
        let offsets = range.end.0.saturating_sub(range.start.0);
        self.reader().map_or(Some(offsets), |reader| reader.count_records(range).ok())
    }

    /// The offset at which the last `count` records below `end` begin; the log start if there are
    /// fewer.
    ///
    /// # Errors
    /// If the log's clean part can't be read.
    pub(super) async fn last_records(&self, count: u64, end: Offset) -> Result<Offset, ErrorDetail> {
        let if_dense = Offset(end.0.saturating_sub(count));
        let found = self.read(self.is_dense_from(if_dense), move |reader| reader.last_records(count, end));
        Ok(found.await?.unwrap_or(if_dense))
    }

    /// Whether the offsets from this one on have no gaps, so that counting needs no disk.
    fn is_dense_from(&self, offset: Offset) -> bool {
        self.reader().is_none_or(|reader| offset >= reader.compaction().to())
    }

    /// The term in which a readable record was appended. `None` in the clean part.
    pub fn term_of(&self, offset: Offset) -> Option<Term> {
        self.reader()?.term_of(offset)
    }

    /// The greatest term of the log up to `term`, and the first offset of the next one if that has
    /// begun.
    pub fn term_end(&self, term: Term) -> Option<(Term, Option<Offset>)> {
        self.reader()?.term_end(term)
    }

    /// The bytes of the log's segments.
    pub fn stored_bytes(&self) -> u64 {
        self.reader().map_or(0, LogReader::bytes)
    }

    /// Runs a read. Returns `None` if the log has no segment yet.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        is_cached: bool,
        read: impl FnOnce(&LogReader<OsDisk>) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<Option<T>, ErrorDetail> {
        let Some(reader) = self.reader() else { return Ok(None) };
        let result = if is_cached {
            read(reader)
        } else {
            let reader = reader.clone();
            tokio::task::spawn_blocking(move || read(&reader)).await.map_err(|_| shutting_down())?
        };
        result.map(Some).map_err(|error| {
            self.report(&error);
            from_storage(&error)
        })
    }
}
