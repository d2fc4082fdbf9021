//! [`ClockAgreement`]: decides whether this node's wall clock may end a delay, or let anything
//! expire.
//!
//! A majority of the nodes, including this one, must have the same time. Otherwise a leader whose
//! clock is years ahead would delete all records. Nodes compare their clocks only now and then, so
//! a [`ClockGuard`] detects the jumps in between.

use super::{Clock, wall_clock};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{AgreedTime, TimestampMs};
use dlog_storage::log::retention::{ClockGuard, ClockVerdict, SETTLE_MS};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A smaller step of the wall clock leaves the last comparison valid.
const STEP_MS_MAX: u64 = 1_000;
/// A node without a confirmed clock compares again within this time. Clients wait two seconds for
/// an answer.
const COMPARISON_WAIT: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Verdict {
    /// Too few nodes answered.
    #[default]
    Unknown,
    /// A majority has this node's time.
    Agrees,
    /// No majority has this node's time; another node's clock differs by this many milliseconds.
    Differs(u64),
}

/// The result of the last comparison, shared between the task that compares and the readers.
#[derive(Debug)]
pub struct ClockAgreement {
    monotonic: Clock,
    state: Mutex<ClockComparison>,
}

#[derive(Debug, Default)]
struct ClockComparison {
    verdict: Verdict,
    /// How far the median of the nodes' clocks is ahead of this one, in milliseconds.
    correction_ms: i64,
    /// Whether a majority has had this node's time at any comparison since the start.
    has_agreed: bool,
    guard: ClockGuard,
    /// How far the wall clock was ahead of the monotonic one at the comparison, in milliseconds.
    compared_lead_ms: i64,
}

impl Default for ClockAgreement {
    fn default() -> ClockAgreement {
        ClockAgreement { monotonic: Clock::start(), state: Mutex::default() }
    }
}

impl ClockAgreement {
    /// The time by which things expire; `None` if nothing may. It is the median of the nodes'
    /// clocks, so that one of them can't move it, even by less than what counts as a difference.
    pub fn wall_clock(&self) -> Option<TimestampMs> {
        self.judge(|| (wall_clock(), self.monotonic.now().0 / 1_000_000))
    }

    /// The same time for what deletes nothing. After a jump it is back with the next comparison,
    /// whereas [`ClockAgreement::wall_clock`] waits for an hour.
    pub fn confirmed_clock(&self) -> Option<AgreedTime> {
        self.confirm(wall_clock()).map(AgreedTime::of_majority)
    }

    /// The median of the clocks that have answered, even if this node's own differs from it. It is
    /// for what must be judged in any case, such as whether a token has expired.
    pub fn best_guess(&self) -> TimestampMs {
        TimestampMs(wall_clock().0.saturating_add(self.state().correction_ms))
    }

    /// The confirmed time for a request. It waits for a comparison, which a node that has just
    /// started lacks.
    ///
    /// # Errors
    /// `unavailable`, so that the client asks another node.
    pub async fn agreed_time(&self) -> Result<AgreedTime, ErrorDetail> {
        let began = tokio::time::Instant::now();
        loop {
            if let Some(time) = self.confirmed_clock() {
                return Ok(time);
            }
            if began.elapsed() >= COMPARISON_WAIT {
                let text = "no majority of the nodes confirms this node's clock, so it can't tell \
                            when a duration ends; ask another node, or see `dlog cluster health`";
                return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text));
            }
            tokio::time::sleep(COMPARISON_WAIT / 30).await;
        }
    }

    fn confirm(&self, wall: TimestampMs) -> Option<TimestampMs> {
        let state = self.state();
        let has_jumped = self.lead_ms(wall).abs_diff(state.compared_lead_ms) > STEP_MS_MAX;
        (state.verdict == Verdict::Agrees && !has_jumped)
            .then(|| TimestampMs(wall.0.saturating_add(state.correction_ms)))
    }

    fn lead_ms(&self, wall: TimestampMs) -> i64 {
        wall.0.saturating_sub_unsigned(self.monotonic.now().0 / 1_000_000)
    }

    /// The clocks are read under the lock, since the guard needs them in order.
    fn judge(&self, clocks: impl FnOnce() -> (TimestampMs, u64)) -> Option<TimestampMs> {
        let mut state = self.state();
        // The guard begins with a clock that agrees, so that correcting a wrong one after the start
        // is no jump. From then on it sees every jump, also one that a comparison has seen first.
        let agrees = state.verdict == Verdict::Agrees;
        state.has_agreed |= agrees;
        if !state.has_agreed {
            return None;
        }
        let (wall, monotonic_ms) = clocks();
        let verdict = state.guard.look(wall, monotonic_ms);
        if let ClockVerdict::Jumped(by_ms) = verdict {
            tracing::warn!(
                by_ms,
                settle_s = SETTLE_MS / 1000,
                "the wall clock jumped: retention by age is suspended until it is stable again; \
                 check the clock"
            );
        }
        (agrees && verdict == ClockVerdict::Steady)
            .then(|| TimestampMs(wall.0.saturating_add(state.correction_ms)))
    }

    /// The result of the last comparison.
    pub fn verdict(&self) -> Verdict {
        self.state().verdict
    }

    /// Stores the result of a comparison. Returns the result before it.
    pub fn note(&self, verdict: Verdict, correction_ms: i64) -> Verdict {
        let mut state = self.state();
        state.correction_ms = correction_ms;
        state.compared_lead_ms = self.lead_ms(wall_clock());
        let before = std::mem::replace(&mut state.verdict, verdict);
        drop(state);
        // The guard must see the clock before a jump.
        self.wall_clock();
        before
    }

    fn state(&self) -> MutexGuard<'_, ClockComparison> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_decides_only_where_it_agrees() {
        let agreement = ClockAgreement::default();
        assert_eq!(agreement.wall_clock(), None, "nothing was compared yet");
        assert_eq!(agreement.note(Verdict::Agrees, -50_000), Verdict::Unknown);
        assert!(agreement.wall_clock().is_some_and(|agreed| agreed.0 <= wall_clock().0 - 50_000));
        assert_eq!(agreement.note(Verdict::Differs(7), 0), Verdict::Agrees);
        assert_eq!(agreement.wall_clock(), None);
    }

    #[test]
    fn a_jump_that_a_comparison_saw_first_has_to_settle_too() {
        let agreement = ClockAgreement::default();
        agreement.note(Verdict::Agrees, 0);
        agreement.note(Verdict::Differs(3_600_000), 0);
        let monotonic_ms = agreement.monotonic.now().0 / 1_000_000;
        agreement.judge(|| (TimestampMs(wall_clock().0 + 3_600_000), monotonic_ms));
        agreement.note(Verdict::Agrees, 0);
        assert_eq!(agreement.wall_clock(), None);
    }

    #[test]
    fn a_jump_between_two_comparisons_is_noticed() {
        let agreement = ClockAgreement::default();
        agreement.note(Verdict::Agrees, 0);
        let ahead = TimestampMs(wall_clock().0 + 30 * 86_400_000);
        assert_eq!(agreement.judge(|| (ahead, 1_000)), None);
        assert_eq!((agreement.confirm(ahead), agreement.confirmed_clock().is_some()), (None, true));
        assert_eq!(
            agreement.judge(|| (TimestampMs(ahead.0 + 1_000), 2_000)),
            None,
            "it has to settle"
        );
    }
}
