//! Reads batches from a log for an answer, within the memory for answers.

use crate::shard::replicas::ReplicaHandle;
use crate::shard::replicas::reads::LogRead;
use bytes::Bytes;
use dlog_core::Offset;
use dlog_core::error::ErrorDetail;
use dlog_memory::{Memory, Reservation};
use dlog_protocol::Isolation;
use dlog_storage::BatchRead;
use std::ops::Range;
use std::sync::Arc;

pub use crate::shard::replicas::tiered::Fetching;
pub use crate::shard::replicas::visible::{bound, drop_hidden, end};

/// The batches that are being collected for one answer.
pub struct Reading<'a> {
    memory: &'a Memory,
    reservation: Reservation,
    /// The bytes of the batches so far.
    bytes: usize,
    /// Whether the last read came from memory. The next one then runs on the caller's thread. If it
    /// needs the disk after all, the following ones run on a thread that may block.
    pub is_cached: bool,
    isolation: Isolation,
}

/// The result of one read.
#[derive(Debug)]
pub enum Read {
    /// There are none if the records are committed, but not written to their segment yet.
    Batches(BatchRead),
    /// The next batch has this size, and there is no memory for it now.
    Lacks(usize),
    /// The batches are being fetched from the object store. Wait for that, and read again.
    Fetching(Fetching),
    /// The log begins at this later offset.
    BeforeStart(Offset),
}

impl Read {
    /// Lets a read from `from` pass deleted offsets that were all hidden.
    #[must_use]
    pub fn or_hidden(self, handle: &ReplicaHandle, from: Offset) -> Read {
        match self {
            Read::BeforeStart(next) if from < next && !handle.has_lost(from, next) => {
                Read::Batches(BatchRead { batches: Vec::new(), next, from_cache: false, aborts: Vec::new() })
            }
            read => read,
        }
    }
}

impl<'a> Reading<'a> {
    pub fn new(memory: &'a Memory, is_cached: bool) -> Reading<'a> {
        let reservation = memory.answers.reservation();
        Reading { memory, reservation, bytes: 0, is_cached, isolation: Isolation::Uncommitted }
    }

    /// With [`Isolation::Committed`], each read also returns the aborts that overlap its batches.
    /// Its range must then end at or below [`bound`].
    #[must_use]
    pub fn with_isolation(self, isolation: Isolation) -> Reading<'a> {
        Reading { isolation, ..self }
    }

    /// The bytes of the batches so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reads at least one batch, and at most about `bytes_max` bytes; fewer if memory is short.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn read(
        &mut self,
        replica: &Arc<ReplicaHandle>,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Read, ErrorDetail> {
        let _permit = if self.is_cached { None } else { Some(self.memory.reads.acquire().await) };
        self.reservation.grow_if_spare(self.bytes + bytes_max);
        let bytes_max = bytes_max.min(self.reservation.bytes() - self.bytes);
        let read = replica.read_or_fetch(range, bytes_max, self.is_cached, self.isolation).await;
        let bytes = match &read {
            Ok(Ok(LogRead::Batches(read))) => read.batches.iter().map(Bytes::len).sum(),
            _ => 0,
        };
        if self.reservation.try_resize(self.bytes + bytes).is_err() {
            self.reservation.shrink_to(self.bytes);
            return Ok(Read::Lacks(bytes));
        }
        self.bytes += bytes;
        Ok(match read? {
            Ok(LogRead::Batches(read)) => {
                self.is_cached = read.from_cache;
                Read::Batches(read)
            }
            Ok(LogRead::BeforeStart(log_start)) => Read::BeforeStart(log_start),
            Err(fetching) => Read::Fetching(fetching),
        })
    }

    /// Waits for the memory that a read lacked, so that it can be repeated. Returns whether the
    /// memory came before the deadline.
    pub async fn wait_for(&mut self, bytes: usize) -> bool {
        self.reservation.resize(self.bytes + bytes).await.is_ok()
    }

    /// The reservation for the batches that were read.
    pub fn finish(mut self) -> Reservation {
        self.reservation.shrink_to(self.bytes);
        self.reservation
    }
}
