//! [`Budget`]: the memory of the request that a connection is handling.

use dlog_memory::{NoMemory, Reservation};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The reservation of a request. Handlers add what they collect for the answer. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Mutex<Counted>>);

#[derive(Debug)]
struct Counted {
    reservation: Reservation,
    /// The bytes of the decoded request.
    request: usize,
    /// The bytes that were collected for the answer.
    collected: usize,
}

impl Budget {
    /// `reservation` covers the decoded request.
    pub fn new(reservation: Reservation) -> Budget {
        Budget(Arc::new(Mutex::new(Counted {
            request: reservation.bytes(),
            reservation,
            collected: 0,
        })))
    }

    /// Counts bytes that were collected for the answer.
    ///
    /// # Errors
    /// If there is no memory for them in time.
    pub async fn add(&self, bytes: usize) -> Result<(), NoMemory> {
        let mut counted = self.0.lock().await;
        let total = counted.request + counted.collected + bytes;
        if total > counted.reservation.bytes() {
            counted.reservation.resize(total).await?;
        }
        counted.collected += bytes;
        Ok(())
    }

    /// Notes that what was collected is dropped. Its memory stays reserved for the next attempt.
    pub async fn restart(&self) {
        self.0.lock().await.collected = 0;
    }

    /// The bytes that are reserved.
    pub async fn bytes(&self) -> usize {
        self.0.lock().await.reservation.bytes()
    }

    /// Completes once the request has waited for a while, and others lack its memory.
    pub async fn needed_by_others(&self) {
        let needed = self.0.lock().await.reservation.needed_by_others();
        needed.await;
    }
}
