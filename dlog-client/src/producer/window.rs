//! [`Window`]: how many bytes a producer may have in flight to one node.
//!
//! Records that reach a busy node early only wait there, in small batches, and each batch costs the
//! node as much as dozens of records. If the records wait in the client instead, they form fewer
//! and larger batches. So the window is the capacity of the connection plus [`QUEUED_BATCHES`] that
//! wait at the node, so that the node always has work. The rule is that of FAST TCP (Jin, Wei, Low:
//! "FAST TCP: Motivation, Architecture, Algorithms, Performance", INFOCOM 2004), with batches for
//! packets: a connection holds the bytes in flight, times the least round trip, divided by the
//! current one.

use std::time::Duration;

/// The fixed cost of a batch for the cluster, expressed in bytes. Measured: as much as some dozens
/// of records of 1 KiB.
const BATCH_COST_BYTES: usize = 32 << 10;
/// Number of full batches that may wait at a node. Of small batches, thirty or more may wait.
/// Measured with a thousand partitions and batches of 256 KiB: a quarter of it leaves the node
/// without work, and four times as much makes batches a third smaller. Measured with one partition
/// and batches of 1 MiB: with one of them waiting the node writes a quarter fewer bytes a second.
const QUEUED_BATCHES: usize = 4;
/// The bytes that may wait at a node, however small the batches are.
const QUEUED_BYTES_MIN: usize = 1 << 20;
/// The limit's smoothing factor: how far it moves towards its new target in one round trip. The
/// effect of a change is seen a round trip later, so a larger factor makes the limit oscillate.
const GAIN: f64 = 0.5;

/// The window to one node.
///
/// Invariants: `flying` is the cost of all batches that entered and haven't left; `limit` is at
/// least `queued`.
#[derive(Debug)]
pub(crate) struct Window {
    flying: usize,
    /// Bytes that may wait at the node.
    queued: f64,
    limit: f64,
    least_round_trip: Duration,
}

impl Default for Window {
    fn default() -> Window {
        Window::new(0)
    }
}

impl Window {
    /// A window for batches of up to `batch_bytes` bytes.
    pub(crate) fn new(batch_bytes: usize) -> Window {
        let queued = (QUEUED_BATCHES * batch_bytes).max(QUEUED_BYTES_MIN) as f64;
        Window { flying: 0, queued, limit: queued, least_round_trip: Duration::MAX }
    }

    /// A batch's cost in the window.
    pub(crate) fn cost(bytes: usize) -> usize {
        bytes + BATCH_COST_BYTES
    }

    /// Whether another batch of any size may be sent.
    pub(crate) fn has_room(&self) -> bool {
        (self.flying as f64) < self.limit
    }

    /// Adds the cost of a batch that is sent.
    pub(crate) fn enter(&mut self, cost: usize) {
        self.flying += cost;
    }

    /// Removes the cost of a batch that was answered or given up.
    pub(crate) fn leave(&mut self, cost: usize) {
        self.flying -= cost;
    }

    /// Takes the round trip of a response to a batch with this cost. Call it before
    /// [`Window::leave`] for that batch.
    pub(crate) fn answered(&mut self, cost: usize, round_trip: Duration) {
        let round_trip = round_trip.max(Duration::from_micros(1));
        self.least_round_trip = self.least_round_trip.min(round_trip);
        let on_the_way = self.flying as f64 * self.least_round_trip.div_duration_f64(round_trip);
        let share = cost as f64 / self.flying as f64;
        self.limit += GAIN * share * (self.queued + on_the_way - self.limit);
        debug_assert!(self.limit >= self.queued * 0.999, "the node must not run dry");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BATCH: usize = 40 << 10;

    /// Simulates a producer that always has batches to send, with the network delay `way` and a
    /// node that takes `each` for one batch. Returns how many batches are in flight at the end, and
    /// how many of them are queued at the node.
    fn settles(mut window: Window, way: Duration, each: Duration) -> (usize, usize) {
        let (mut sent, mut free_at, mut now) = (Vec::new(), Duration::ZERO, Duration::ZERO);
        for _ in 0..20_000 {
            while window.has_room() {
                window.enter(BATCH);
                free_at = free_at.max(now + way / 2) + each;
                sent.push((free_at + way / 2, now));
            }
            let (answer, began) = sent.remove(0);
            now = answer;
            window.answered(BATCH, now - began);
            window.leave(BATCH);
        }
        let wait = free_at.saturating_sub(now + way / 2);
        (sent.len(), (wait.as_secs_f64() / each.as_secs_f64()) as usize)
    }

    #[test]
    fn a_busy_node_has_a_little_to_do_and_a_long_way_is_full() {
        let (near, waiting) =
            settles(Window::default(), Duration::from_micros(200), Duration::from_millis(1));
        assert_eq!((near, waiting), (26, 25));
        // With this delay, fifty batches in flight keep the node busy.
        let (far, waiting) =
            settles(Window::default(), Duration::from_millis(50), Duration::from_millis(1));
        assert_eq!((far, waiting), (76, 26));
        // Four of 1 MiB.
        let (near, waiting) =
            settles(Window::new(1 << 20), Duration::from_micros(200), Duration::from_millis(1));
        assert_eq!((near, waiting), (103, 102));
    }

    proptest! {
        #[test]
        fn a_window_never_closes(round_trips in proptest::collection::vec(0..10_000_000u64, 0..300)) {
            let mut window = Window::default();
            for micros in round_trips {
                window.enter(BATCH);
                window.answered(BATCH, Duration::from_micros(micros));
                window.leave(BATCH);
                prop_assert!(window.has_room());
            }
        }
    }
}
