//! [`Sender`]: passes an answer to the HTTP library in small parts.
//!
//! What the library has taken can't be taken back, and a client that doesn't read leaves it there.
//! So it gets copies, two at a time, and the rest of an unread answer can be dropped.

use super::{Pool, Reservation, TooSlow};
use bytes::{Buf, BufMut, Bytes};
use dlog_core::limits::KIB;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The size of a part.
const PART_BYTES: usize = 128 * KIB;
/// The size of a part that isn't counted. Parts are this small while their pool is full.
pub const SMALL_PART_BYTES: usize = 8 * KIB;
/// Parts of one answer that the library may hold: one that it sends, and the next.
const PARTS_AT_ONCE: usize = 2;

/// Why an answer wasn't sent to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsent {
    /// The client has disconnected, or has cancelled its call.
    Gone,
    TooSlow,
}

impl From<TooSlow> for Unsent {
    fn from(_: TooSlow) -> Unsent {
        Unsent::TooSlow
    }
}

/// The sending end of one answer or stream.
#[derive(Debug)]
pub struct Sender {
    pool: Pool,
    permits: Arc<Semaphore>,
    parts: mpsc::UnboundedSender<Bytes>,
    /// How far the client may fall behind while no other request is short of memory.
    patience: Duration,
}

/// A part that the library holds until it is written to the socket.
struct Part {
    bytes: Vec<u8>,
    _memory: Reservation,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A sender whose parts count in `pool`, and the receiver for the body of the response.
pub fn channel(pool: &Pool, patience: Duration) -> (Sender, mpsc::UnboundedReceiver<Bytes>) {
    let (parts, receiver) = mpsc::unbounded_channel();
    (
        Sender {
            pool: pool.clone(),
            permits: Arc::new(Semaphore::new(PARTS_AT_ONCE)),
            parts,
            patience,
        },
        receiver,
    )
}

impl Sender {
    /// Sends the concatenation of `pieces`. `memory` counts them, and shrinks as they are sent.
    ///
    /// # Errors
    /// If the client is gone or doesn't read. It may have got some of the bytes.
    pub async fn send(
        &self,
        mut pieces: VecDeque<Bytes>,
        memory: &mut Reservation,
    ) -> Result<(), Unsent> {
        let mut unsent: usize = pieces.iter().map(Bytes::len).sum();
        // A piece stays in memory until all of it is copied.
        let mut copied_of_first = 0;
        while unsent > 0 {
            let mut part = self.next_part(unsent, memory).await?;
            let size = part.bytes.capacity().min(unsent);
            while let Some(piece) = pieces.front_mut()
                && part.bytes.len() < size
            {
                let count = piece.len().min(size - part.bytes.len());
                part.bytes.put((&mut *piece).take(count));
                copied_of_first += count;
                if pieces.pop_front_if(|piece| piece.is_empty()).is_some() {
                    copied_of_first = 0;
                }
            }
            unsent -= size;
            self.parts.send(Bytes::from_owner(part)).map_err(|_| Unsent::Gone)?;
            memory.transferred(size);
            memory.shrink_to(unsent + copied_of_first);
        }
        Ok(())
    }

    /// Waits until the library may have another part, of at most `bytes`.
    async fn next_part(&self, bytes: usize, answer: &mut Reservation) -> Result<Part, Unsent> {
        let free = async {
            tokio::select! {
                biased;
                permit = Arc::clone(&self.permits).acquire_owned() => permit.ok(),
                () = self.closed() => None,
            }
        };
        let permit =
            answer.wait_for_client_within(self.patience, free).await?.ok_or(Unsent::Gone)?;
        let mut memory = self.pool.reservation();
        if bytes > SMALL_PART_BYTES {
            memory.grow_if_spare(bytes.min(PART_BYTES));
        }
        let bytes = Vec::with_capacity(memory.bytes().max(SMALL_PART_BYTES).min(bytes));
        Ok(Part { bytes, _memory: memory, _permit: permit })
    }

    /// Completes when the client is gone.
    pub async fn closed(&self) {
        self.parts.closed().await;
    }
}
