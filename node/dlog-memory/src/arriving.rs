//! [`Arriving`]: a buffer for a message of announced length, which grows as the bytes arrive.

use super::{NoMemory, Reservation};
use bytes::buf::Limit;
use bytes::{BufMut, Bytes};
use dlog_core::limits::{KIB, MIB};

/// The first size of the buffer. Most requests fit into it.
const FIRST_BYTES: usize = 16 * KIB;
/// The factor by which the buffer grows. Each step may copy what has arrived.
const GROWTH: usize = 4;
/// The largest step.
const STEP_BYTES_MAX: usize = 8 * MIB;

/// The beginning of a message, and the reservation for its buffer.
#[derive(Debug)]
pub struct Arriving {
    bytes: Vec<u8>,
    length: usize,
    pub memory: Reservation,
}

impl Arriving {
    /// An empty buffer for a message of at most `length` bytes.
    pub fn new(length: usize, mut memory: Reservation) -> Arriving {
        memory.announce(length);
        Arriving { bytes: Vec::new(), length, memory }
    }

    /// What has arrived.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The number of bytes that are still to come.
    pub fn missing(&self) -> usize {
        self.length - self.bytes.len()
    }

    /// The capacity for `more` further bytes; `None` if the buffer has it.
    fn capacity_for(&self, more: usize) -> Option<usize> {
        let has = self.bytes.len();
        let needs = self.bytes.len() + more;
        let step = (has * GROWTH).clamp(FIRST_BYTES, has + STEP_BYTES_MAX);
        (needs > self.bytes.capacity()).then(|| step.max(needs).min(self.length))
    }

    /// Makes space for `more` further bytes, and waits for memory if necessary.
    ///
    /// # Errors
    /// At the deadline for memory.
    pub async fn reserve(&mut self, more: usize) -> Result<(), NoMemory> {
        if let Some(capacity) = self.capacity_for(more) {
            self.memory.resize(capacity).await?;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        Ok(())
    }

    /// Appends bytes that the client has sent, without waiting.
    ///
    /// # Errors
    /// If there is no memory for them now.
    pub fn try_push(&mut self, part: &[u8]) -> Result<(), NoMemory> {
        if let Some(capacity) = self.capacity_for(part.len()) {
            self.memory.try_resize(capacity)?;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(part);
        self.memory.transferred(part.len());
        Ok(())
    }

    /// The reserved space behind what has arrived, for a read from a socket; and the reservation,
    /// for the deadline of that read.
    pub fn space(&mut self) -> (Limit<&mut Vec<u8>>, &mut Reservation) {
        let free = (self.bytes.capacity() - self.bytes.len()).min(self.missing());
        ((&mut self.bytes).limit(free), &mut self.memory)
    }

    /// The message and its reservation.
    pub fn finish(mut self) -> (Bytes, Reservation) {
        self.memory.announce(0);
        (self.bytes.into(), self.memory)
    }
}
