//! [`StreamPermits`]: permits for the streams on which one node sends records. These streams have
//! connections of their own.
//!
//! So unread records delay neither acks nor other requests. If there are more readers than permits,
//! they take turns: a reader that has had its permit for a while gives it to a waiting reader.

use dlog_core::limits;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Connections to one node.
const CONNECTIONS: usize = 4;
/// Streams on each connection.
const STREAMS: usize = 500;
/// HTTP/2 flow control window of such a connection. It is the sum of its streams' windows, so that
/// unread records of one stream never block another.
pub(crate) const WINDOW_BYTES: u32 = STREAMS as u32 * limits::GRPC_STREAM_WINDOW_BYTES;
/// The shortest time for which a stream keeps its permit while other readers wait.
const HELD: Duration = Duration::from_secs(1);

const _: () = assert!(
    STREAMS as u64 * limits::GRPC_STREAM_WINDOW_BYTES as u64 <= i32::MAX as u64,
    "HTTP/2's bound"
);
const _: () = assert!(STREAMS <= limits::STREAMS_PER_CONNECTION_MAX as usize);
const _: () = assert!(
    2 * CONNECTIONS * STREAMS <= limits::CONSUME_STREAMS_MAX,
    "others read from that node, too"
);

/// The permits for the streams of one node.
///
/// Invariant: the number of permits in use is at least the sum of `taken`.
#[derive(Debug)]
pub(crate) struct StreamPermits {
    free: Arc<Semaphore>,
    waiting: AtomicUsize,
    taken: Mutex<[usize; CONNECTIONS]>,
}

/// A permit for one stream. Dropping it gives it back.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    stream_permits: Arc<StreamPermits>,
    connection: usize,
    since: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Default for StreamPermits {
    fn default() -> StreamPermits {
        let free = Arc::new(Semaphore::new(CONNECTIONS * STREAMS));
        StreamPermits { free, waiting: AtomicUsize::new(0), taken: Mutex::default() }
    }
}

impl StreamPermits {
    /// Waits for a permit, and assigns it to the first connection with room. Waiting callers get
    /// permits in their order.
    pub(crate) async fn take(self: &Arc<StreamPermits>) -> StreamPermit {
        let permit = match Arc::clone(&self.free).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                let _waits = Waits::new(&self.waiting);
                Arc::clone(&self.free).acquire_owned().await.expect("it is never closed")
            }
        };
        let mut taken = self.taken();
        let connection =
            taken.iter().position(|streams| *streams < STREAMS).expect("a permit is a place");
        taken[connection] += 1;
        StreamPermit {
            stream_permits: Arc::clone(self),
            connection,
            since: Instant::now(),
            _permit: permit,
        }
    }

    fn taken(&self) -> MutexGuard<'_, [usize; CONNECTIONS]> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamPermit {
    /// The number of the connection that the stream must use, from 0.
    pub(crate) fn connection(&self) -> usize {
        self.connection
    }

    /// Whether another reader waits for a permit, and this one has been held for long enough.
    pub(crate) fn is_wanted(&self) -> bool {
        self.stream_permits.waiting.load(Ordering::Relaxed) > 0 && self.since.elapsed() >= HELD
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.stream_permits.taken()[self.connection] -= 1;
    }
}

/// Counts a waiting caller until it is dropped.
struct Waits<'a>(&'a AtomicUsize);

impl Waits<'_> {
    fn new(count: &AtomicUsize) -> Waits<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Waits(count)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_place_is_left_to_who_waits_after_a_while() {
        let stream_permits = Arc::new(StreamPermits::default());
        let mut held = Vec::new();
        for _ in 0..CONNECTIONS * STREAMS {
            held.push(stream_permits.take().await);
        }
        assert_eq!(
            (held[0].connection(), held[STREAMS].connection()),
            (0, 1),
            "one connection is filled before the next"
        );
        let next = tokio::spawn({
            let stream_permits = Arc::clone(&stream_permits);
            async move { stream_permits.take().await }
        });
        while !held[0].is_wanted() {
            tokio::time::sleep(HELD / 100).await;
        }
        held.remove(STREAMS);
        let next = next.await.expect("no panic");
        assert_eq!(next.connection(), 1);
        assert!(!held[0].is_wanted(), "nobody waits");
    }
}
