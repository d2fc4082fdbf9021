//! [`Answer`]: the reads for one answer to a client, within the memory for answers.

use super::{PartitionReader, Read};
use dlog_core::Offset;
use dlog_core::error::ErrorDetail;
use dlog_memory::{Memory, Reservation};
use std::ops::Range;
use std::time::Duration;

pub struct Answer<'a> {
    memory: &'a Memory,
    reservation: Reservation,
    bytes: usize,
    /// Whether the last read came from memory. The next one then runs on the caller's thread. If it
    /// needs the disk after all, the following ones run on a thread that may block.
    pub is_cached: bool,
    /// The longest wait for the memory of the first batch, if it is to be shorter than the pool's.
    pub memory_timeout: Duration,
}

impl<'a> Answer<'a> {
    pub fn new(memory: &'a Memory, is_cached: bool) -> Answer<'a> {
        Answer {
            memory,
            reservation: memory.answers.reservation(),
            bytes: 0,
            is_cached,
            memory_timeout: Duration::MAX,
        }
    }

    /// The bytes of the batches so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reads at most about `bytes_max` bytes of a range that ends at the reader's bound; fewer if
    /// memory is short. `None` if there is no memory for one batch. Only an empty answer waits for
    /// it.
    ///
    /// # Errors
    /// If the log can't be read.
    pub async fn read(
        &mut self,
        reader: &PartitionReader,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<Read>, ErrorDetail> {
        loop {
            let permit =
                if self.is_cached { None } else { Some(self.memory.reads.acquire().await) };
            self.reservation.grow_if_spare(self.bytes + bytes_max);
            let room = bytes_max.min(self.reservation.bytes() - self.bytes);
            let read = reader.read(range.clone(), room, self.is_cached).await;
            let (bytes, is_cached) = match &read {
                Ok(Read::Batches(read)) => (read.bytes(), read.from_cache),
                _ => (0, self.is_cached),
            };
            if self.reservation.try_resize(self.bytes + bytes).is_ok() {
                (self.bytes, self.is_cached) = (self.bytes + bytes, is_cached);
                return read.map(Some);
            }
            drop((read, permit));
            self.reservation.shrink_to(self.bytes);
            let granted = tokio::time::timeout(self.memory_timeout, self.reservation.resize(bytes));
            if self.bytes > 0 || !matches!(granted.await, Ok(Ok(()))) {
                return Ok(None);
            }
        }
    }

    /// The reservation for the batches that were read.
    pub fn finish(self) -> Reservation {
        self.reservation
    }
}
