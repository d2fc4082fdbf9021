//! [`Pace`]: slows down a client that repeats a refused request without a pause. Java's consumer
//! does so while it waits to join, thousands of times a second, and each time asks other nodes.

use kafka_protocol::messages::ApiKey;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Clients with a backoff wait longer than this.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// So many refusals in a row pass at once, since a join or a failover may need them.
const FREE_REFUSALS: u32 = 3;
const HOLD: Duration = Duration::from_millis(100);

/// The refusals of one connection.
#[derive(Default)]
pub(super) struct Pace(Mutex<State>);

#[derive(Default)]
struct State {
    is_refused: bool,
    in_a_row: u32,
    /// When the last refusal was sent.
    sent: Option<Instant>,
}

impl Pace {
    /// Whether an error refuses all of such a request. Others may have parts that were served.
    pub(super) fn applies_to(key: ApiKey) -> bool {
        matches!(
            key,
            ApiKey::JoinGroup
                | ApiKey::SyncGroup
                | ApiKey::Heartbeat
                | ApiKey::ConsumerGroupHeartbeat
                | ApiKey::ShareGroupHeartbeat
        )
    }

    pub(super) fn note_refusal(&self) {
        self.state().is_refused = true;
    }

    /// For how long to hold the answer to the request that has `arrived`, and is handled by `now`.
    pub(super) fn hold(&self, arrived: Instant, now: Instant) -> Duration {
        let mut state = self.state();
        if !std::mem::take(&mut state.is_refused) {
            *state = State::default();
            return Duration::ZERO;
        }
        let has_paused = state.sent.is_none_or(|sent| arrived >= sent + PAUSE_MIN);
        state.in_a_row = if has_paused { 1 } else { state.in_a_row.saturating_add(1) };
        let hold = if state.in_a_row > FREE_REFUSALS {
            HOLD.saturating_sub(now - arrived)
        } else {
            Duration::ZERO
        };
        state.sent = Some(now + hold);
        hold
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The holds of refused requests, each of which comes after this pause.
    fn holds(pace: &Pace, now: &mut Instant, pauses_ms: &[u64]) -> Vec<u128> {
        let hold = |pause: &u64| {
            *now += Duration::from_millis(*pause);
            pace.note_refusal();
            let hold = pace.hold(*now, *now);
            *now += hold;
            hold.as_millis()
        };
        pauses_ms.iter().map(hold).collect()
    }

    #[test]
    fn only_a_client_that_repeats_without_a_pause_is_held() {
        let (pace, mut now) = (Pace::default(), Instant::now());
        assert_eq!(holds(&pace, &mut now, &[80; 6]), [0; 6]);
        assert_eq!(holds(&pace, &mut now, &[1, 1, 1, 1, 80, 1]), [0, 0, 100, 100, 0, 0]);
        assert_eq!(pace.hold(now, now), Duration::ZERO, "what is served is never held");
        assert_eq!(holds(&pace, &mut now, &[1; 4]), [0, 0, 0, 100]);
    }
}
