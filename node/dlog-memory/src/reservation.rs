//! [`Reservation`]: the memory of one request or answer, and the deadlines of its waits.

use super::pool::{Held, Pool, Wanted};
use bytes::Bytes;
use dlog_core::limits::KIB;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The bytes a second that a client must send or read in order not to fall behind.
const RATE_MIN: usize = 8 * KIB;
/// The same while others lack the memory that the client holds.
const RATE_MIN_IF_SHORT: usize = 512 * KIB;
/// How often a holder that is behind checks whether others lack memory.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// How long waits may take.
#[derive(Clone, Copy, Debug)]
pub struct Deadlines {
    /// The longest wait for memory, for all steps in which a reservation grows.
    pub memory: Duration,
    /// How far a client may fall behind the minimum rate.
    pub client: Duration,
    /// The same while others lack the memory that the client holds.
    pub client_if_short: Duration,
}

impl Default for Deadlines {
    fn default() -> Deadlines {
        let seconds = Duration::from_secs;
        Deadlines { memory: seconds(30), client: seconds(30), client_if_short: seconds(5) }
    }
}

/// The memory didn't become free in time, or is more than any reservation may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has no memory for this request now")]
pub struct NoMemory;

/// The client fell too far behind in sending its request or reading its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the client sends or reads too slowly")]
pub struct TooSlow;

/// Bytes of a [`Pool`]. They are released when it is dropped.
#[derive(Debug)]
pub struct Reservation {
    pool: Pool,
    /// Lower for older reservations.
    age: u64,
    held: Held,
    expected: usize,
    /// The time spent waiting for memory since it last shrank.
    waited: Duration,
    /// The time spent waiting for the client, less what its bytes may take at [`RATE_MIN`]. It is
    /// never negative, so a fast start doesn't pay for a later pause.
    behind: Duration,
    /// The same at [`RATE_MIN_IF_SHORT`].
    behind_if_short: Duration,
}

/// Ends a wait for memory, even if its future is dropped.
struct Waiting<'a>(&'a mut Reservation);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.held = self.0.pool.lock().dequeue(self.0.age);
    }
}

impl Reservation {
    pub(super) fn new(pool: Pool, age: u64) -> Reservation {
        let zero = Duration::ZERO;
        Reservation {
            pool,
            age,
            held: Held::default(),
            expected: 0,
            waited: zero,
            behind: zero,
            behind_if_short: zero,
        }
    }

    pub fn bytes(&self) -> usize {
        self.held.bytes
    }

    /// Notes the size that the client has announced. This reserves nothing, but keeps the first
    /// bytes of a large request out of the lanes for small ones.
    pub fn announce(&mut self, bytes: usize) {
        self.expected = bytes;
    }

    /// Changes the size without waiting.
    ///
    /// # Errors
    /// If it can't grow so far now. It keeps its size.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), NoMemory> {
        let wanted = Wanted::new(bytes, self.expected).ok_or(NoMemory)?;
        let mut state = self.pool.lock();
        if state.resize(&mut self.held, wanted) {
            return Ok(());
        }
        state.note_refusal(wanted);
        Err(NoMemory)
    }

    /// Changes the size, and waits for memory if necessary. Safe to cancel.
    ///
    /// # Errors
    /// At the deadline for memory.
    pub async fn resize(&mut self, bytes: usize) -> Result<(), NoMemory> {
        let wanted = Wanted::new(bytes, self.expected).ok_or(NoMemory)?;
        let granted = {
            let mut state = self.pool.lock();
            if state.resize(&mut self.held, wanted) {
                return Ok(());
            }
            state.enqueue(self.age, self.held, wanted)
        };
        let left = self.pool.deadlines.memory.saturating_sub(self.waited);
        let begun = Instant::now();
        let waiting = Waiting(self);
        let granted = timeout(left, granted).await;
        waiting.0.waited += begun.elapsed();
        granted.map(drop).map_err(|_| NoMemory)
    }

    /// Releases all but `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes < self.held.bytes {
            self.try_resize(bytes).expect("shrinking needs no memory");
            self.waited = Duration::ZERO;
        }
    }

    /// Grows towards `bytes` as far as the pool can spare memory. This is for answers that may be
    /// shorter than the client allows.
    pub fn grow_if_spare(&mut self, bytes: usize) {
        let mut state = self.pool.lock();
        let bytes = bytes.min(state.spare(self.held));
        if let Some(wanted) = Wanted::new(bytes, self.expected)
            && bytes > self.held.bytes
        {
            state.resize(&mut self.held, wanted);
        }
    }

    /// Ties the reservation to `bytes`: it is released when the last slice of them is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        struct Counted {
            bytes: Bytes,
            _memory: Reservation,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Counted { bytes, _memory: self })
    }

    /// Waits for the client to send or read something. Report its bytes with
    /// [`Reservation::transferred`].
    ///
    /// # Errors
    /// If the client has fallen too far behind. All waits of this reservation add up, so a trickle
    /// of bytes doesn't extend the deadline.
    pub async fn wait_for_client<T>(&mut self, io: impl Future<Output = T>) -> Result<T, TooSlow> {
        self.wait_for_client_within(self.pool.deadlines.client, io).await
    }

    /// Like [`Reservation::wait_for_client`], for a client that may fall behind by `patience` as
    /// long as nobody lacks memory.
    ///
    /// # Errors
    /// If the client has fallen too far behind.
    pub async fn wait_for_client_within<T>(
        &mut self,
        patience: Duration,
        io: impl Future<Output = T>,
    ) -> Result<T, TooSlow> {
        let mut io = pin!(io);
        // Mostly there is no wait, which needs no clock and no timers.
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(io.as_mut().poll(context))).await {
            return Ok(done);
        }
        let begun = Instant::now();
        let done = tokio::select! {
            biased;
            done = io => done,
            () = sleep(patience.saturating_sub(self.behind)) => return Err(TooSlow),
            () = self.needed_by_others() => return Err(TooSlow),
        };
        let waited = begun.elapsed();
        self.behind += waited;
        // Capped, so that a client that has become faster soon stops counting as slow.
        self.behind_if_short =
            (self.behind_if_short + waited).min(self.pool.deadlines.client_if_short);
        Ok(done)
    }

    /// Credits the client with bytes that it has sent or read.
    pub fn transferred(&mut self, bytes: usize) {
        let time_at = |rate: usize| Duration::from_secs_f64(bytes as f64 / rate as f64);
        self.behind = self.behind.saturating_sub(time_at(RATE_MIN));
        self.behind_if_short = self.behind_if_short.saturating_sub(time_at(RATE_MIN_IF_SHORT));
    }

    /// Completes once the holder has been idle for a while, and others lack the memory that it
    /// holds now. A request that may wait for a long time should then end.
    pub fn needed_by_others(&self) -> impl Future<Output = ()> + use<> {
        let pool = self.pool.clone();
        let held = self.held;
        let grace = pool.deadlines.client_if_short.saturating_sub(self.behind_if_short);
        async move {
            if held.bytes == 0 {
                return std::future::pending().await;
            }
            sleep(grace).await;
            while !pool.lock().is_short(held.lane) {
                sleep(CHECK_EVERY).await;
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.expected = 0;
        self.shrink_to(0);
    }
}
