//! [`CutQueue`]: the readers that wait for a cut, and how long their holds may be.
//!
//! One node takes all cuts that need a hold, one at a time and for all waiting readers together. So
//! commits lose a bounded share of the time, however many readers there are.

use dlog_core::error::ErrorDetail;
use dlog_groups::transactions::{HOLD_MAX, Scope};
use dlog_protocol::v1::CutResponse;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Holds take at most one part in so many of the time.
const SHARE: u32 = 10;
/// No hold begins with less time.
const NEEDED_MIN: Duration = Duration::from_millis(20);

pub(crate) type Reply = oneshot::Sender<Result<Arc<CutResponse>, ErrorDetail>>;

#[derive(Default)]
pub(crate) struct CutQueue {
    pub waiting: Mutex<Vec<(Scope, Reply)>>,
    /// Whoever has locked it takes the next cut.
    pub allowance: tokio::sync::Mutex<Allowance>,
}

/// The time for which commits may be put off.
pub(crate) struct Allowance {
    left: Duration,
    as_of: Instant,
    /// What the next hold probably needs.
    needed: Duration,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance { left: HOLD_MAX, as_of: Instant::now(), needed: NEEDED_MIN }
    }
}

impl Allowance {
    /// When enough is left for the next hold.
    pub fn ready_at(&self) -> Instant {
        self.as_of + self.needed.saturating_sub(self.left) * SHARE
    }

    /// The longest hold that may begin now.
    pub fn left_at(&mut self, now: Instant) -> Duration {
        self.left = HOLD_MAX.min(self.left + now.duration_since(self.as_of) / SHARE);
        self.as_of = now;
        self.left
    }

    /// Counts a hold that has put off a commit.
    pub fn spend(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time);
    }

    /// Learns from an attempt in which every node has answered.
    pub fn note_duration(&mut self, time: Duration) {
        self.needed = (2 * time).clamp(NEEDED_MIN, HOLD_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_without_a_pause_take_a_tenth_of_the_time() {
        let mut allowance = Allowance::default();
        let start = allowance.as_of;
        let hold = Duration::from_millis(30);
        let mut now = start;
        for _ in 0..1_000 {
            now = now.max(allowance.ready_at());
            assert!(allowance.left_at(now) >= hold);
            now += hold;
            allowance.spend(hold);
            allowance.note_duration(hold);
        }
        let allowed = (now - start) / SHARE + HOLD_MAX;
        assert!((allowed - 4 * hold..=allowed).contains(&(1_000 * hold)), "{allowed:?}");
    }
}
