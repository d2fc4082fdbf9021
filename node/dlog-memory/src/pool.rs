//! [`Pool`]: counts reserved bytes, and decides which reservations may grow.

use super::{Deadlines, RESERVATION_BYTES_MAX, Reservation};
use dlog_core::limits::{KIB, MIB};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The lanes: the largest reservation of each, and its share of the pool in eighths.
const LANES: [(usize, usize); 4] =
    [(16 * KIB, 1), (256 * KIB, 1), (2 * MIB, 2), (RESERVATION_BYTES_MAX, 4)];
/// The number of the lane above the limit, which has one reservation of any size.
const OVERDRAFT: usize = LANES.len();
/// How long memory counts as short after a request that can't wait was refused.
const SHORT_AFTER_REFUSAL: Duration = Duration::from_secs(1);

/// A limited amount of memory. Clones share it.
///
/// The pool is divided into lanes by size. A reservation may use the lane of its size and those for
/// larger ones, so large reservations can't take the memory of small ones.
///
/// Reservations grow, so all holders could be waiting for more. To prevent that, one reservation at
/// a time may exceed the limit. It can always finish, and the oldest waiter is next.
#[derive(Clone, Debug)]
pub struct Pool {
    state: Arc<Mutex<Accounts>>,
    pub(super) deadlines: Deadlines,
}

/// The bytes of one reservation, and the lane in which they count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Held {
    pub(super) lane: usize,
    pub(super) bytes: usize,
}

/// The size that a reservation wants to have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    bytes: usize,
    /// The first lane that it may use.
    lane: usize,
}

#[derive(Debug)]
struct Waiter {
    held: Held,
    wanted: Wanted,
    /// `None` once the memory is granted.
    notify: Option<oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
pub(super) struct Accounts {
    limit: usize,
    used: [usize; OVERDRAFT + 1],
    /// By the age of their reservations, oldest first.
    waiters: BTreeMap<u64, Waiter>,
    /// The last refusal, by the first lane that it could have used.
    refused: [Option<Instant>; OVERDRAFT],
    reservations: u64,
}

impl Pool {
    /// A pool of `limit` bytes.
    pub fn new(limit: usize) -> Pool {
        Pool::with_deadlines(limit, Deadlines::default())
    }

    pub fn with_deadlines(limit: usize, deadlines: Deadlines) -> Pool {
        Pool { state: Arc::new(Mutex::new(Accounts { limit, ..Accounts::default() })), deadlines }
    }

    /// A new reservation of no bytes.
    pub fn reservation(&self) -> Reservation {
        let mut state = self.lock();
        state.reservations += 1;
        Reservation::new(self.clone(), state.reservations)
    }

    /// The bytes of all reservations.
    pub fn used(&self) -> usize {
        self.lock().used.iter().sum()
    }

    /// Whether half of the limit is reserved. Work that could also wait should then take no more.
    pub fn is_half_full(&self) -> bool {
        let state = self.lock();
        state.used.iter().sum::<usize>() >= state.limit / 2
    }

    /// The number of reservations that wait for memory.
    pub fn waiting(&self) -> usize {
        self.lock().waiters.len()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Accounts> {
        self.state.lock().expect("no holder panics")
    }
}

impl Wanted {
    /// `bytes` for a reservation that will grow to `expected`. `None` if that is too much.
    pub(super) fn new(bytes: usize, expected: usize) -> Option<Wanted> {
        let lane = LANES.iter().position(|(largest, _)| bytes.max(expected) <= *largest)?;
        Some(Wanted { bytes, lane })
    }
}

impl Accounts {
    /// The bytes that a reservation which holds `held` could have in a lane.
    fn available(&self, lane: usize, held: Held) -> usize {
        let others = self.used[lane] - if held.lane == lane { held.bytes } else { 0 };
        match LANES.get(lane) {
            Some((_, eighths)) => self.limit / 8 * eighths - others,
            None if others == 0 => RESERVATION_BYTES_MAX,
            None => 0,
        }
    }

    /// Moves a reservation to the first lane that has enough memory.
    fn place(&mut self, held: &mut Held, wanted: Wanted) -> bool {
        // A reservation that shrinks can always stay where it is.
        let first =
            if wanted.bytes <= held.bytes { wanted.lane.min(held.lane) } else { wanted.lane };
        let Some(lane) =
            (first..=OVERDRAFT).find(|lane| wanted.bytes <= self.available(*lane, *held))
        else {
            return false;
        };
        self.used[held.lane] -= held.bytes;
        self.used[lane] += wanted.bytes;
        *held = Held { lane, bytes: wanted.bytes };
        true
    }

    /// Changes a reservation's size if that is possible now. What it frees goes to the waiters.
    pub(super) fn resize(&mut self, held: &mut Held, wanted: Wanted) -> bool {
        let before = *held;
        let is_placed = self.place(held, wanted);
        if before.bytes > held.bytes || (before.bytes > 0 && before.lane != held.lane) {
            self.grant();
        }
        is_placed
    }

    /// Serves every waiter whose size is available, oldest first.
    fn grant(&mut self) {
        let mut waiters = std::mem::take(&mut self.waiters);
        // A waiter that moves to another lane frees memory, maybe for one that was passed over.
        let mut has_granted = true;
        while std::mem::take(&mut has_granted) {
            for waiter in waiters.values_mut() {
                if let Some(notify) =
                    waiter.notify.take_if(|_| self.place(&mut waiter.held, waiter.wanted))
                {
                    // If the wait was cancelled, `dequeue` still finds what was granted.
                    let _ = notify.send(());
                    has_granted = true;
                }
            }
        }
        self.waiters = waiters;
    }

    /// Adds a waiter. The pool keeps `held` up to date until [`Accounts::dequeue`].
    pub(super) fn enqueue(
        &mut self,
        age: u64,
        held: Held,
        wanted: Wanted,
    ) -> oneshot::Receiver<()> {
        let (notify, granted) = oneshot::channel();
        self.waiters.insert(age, Waiter { held, wanted, notify: Some(notify) });
        granted
    }

    /// Removes a waiter, and returns what it holds now.
    pub(super) fn dequeue(&mut self, age: u64) -> Held {
        self.waiters.remove(&age).expect("each wait is dequeued once").held
    }

    pub(super) fn note_refusal(&mut self, wanted: Wanted) {
        self.refused[wanted.lane] = Some(Instant::now());
    }

    /// Whether a request that could use this lane is short of memory.
    pub(super) fn is_short(&self, lane: usize) -> bool {
        let mut refusals = self.refused.iter().take(lane + 1).flatten();
        refusals.any(|at| at.elapsed() < SHORT_AFTER_REFUSAL)
            || self
                .waiters
                .values()
                .any(|waiter| waiter.notify.is_some() && waiter.wanted.lane <= lane)
    }

    /// The size to which a flexible reservation may grow: a quarter of the available memory. Such
    /// reservations get smaller as the pool fills, and never fill it.
    pub(super) fn spare(&self, held: Held) -> usize {
        let of_lane = |(lane, (largest, _)): (usize, &(usize, usize))| {
            (self.available(lane, held) / 4).min(*largest)
        };
        LANES.iter().enumerate().map(of_lane).max().unwrap_or_default()
    }
}
