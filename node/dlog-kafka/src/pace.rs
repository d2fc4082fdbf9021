//! [`Pace`]: slows down a client that repeats a refused request without a pause. Java's consumer
//! does so thousands of times a second, while it waits to join or can't fetch.

use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Clients with a backoff wait longer than this.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// So many refusals in a row pass at once, since a join or a failover may need them.
const FREE_REFUSALS: u32 = 3;
const HOLD: Duration = Duration::from_millis(100);

/// The refusals of one connection, by the requests' keys.
#[derive(Default)]
pub(super) struct Pace(BTreeMap<i16, Refusals>);

struct Refusals {
    in_a_row: u32,
    last_sent: Instant,
}

/// One request whose refusal may be held.
pub(super) struct Paced {
    key: ApiKey,
    arrived: Instant,
    /// The refusals that it follows without a pause.
    earlier: u32,
    has_error: AtomicBool,
    is_partly_served: AtomicBool,
    /// Later answers wait for this one, so the next request ends the hold.
    pub(super) next_request: CancellationToken,
}

impl Pace {
    /// `None` for the requests that clients repeat only after a backoff.
    pub(super) fn begin(&self, key: ApiKey, arrived: Instant) -> Option<Paced> {
        let is_paced = matches!(
            key,
            ApiKey::Fetch
                | ApiKey::JoinGroup
                | ApiKey::SyncGroup
                | ApiKey::Heartbeat
                | ApiKey::ConsumerGroupHeartbeat
                | ApiKey::ShareGroupHeartbeat
        );
        if !is_paced {
            return None;
        }
        let recent = self.0.get(&(key as i16)).filter(|last| arrived < last.last_sent + PAUSE_MIN);
        Some(Paced {
            key,
            arrived,
            earlier: recent.map_or(0, |last| last.in_a_row),
            has_error: AtomicBool::new(false),
            is_partly_served: AtomicBool::new(false),
            next_request: CancellationToken::new(),
        })
    }

    /// Call it when the answer is sent.
    pub(super) fn end(&mut self, request: &Paced, now: Instant) {
        if request.has_error.load(Ordering::Relaxed) {
            let refusals = Refusals { in_a_row: request.earlier.saturating_add(1), last_sent: now };
            self.0.insert(request.key as i16, refusals);
        } else {
            self.0.remove(&(request.key as i16));
        }
    }
}

impl Paced {
    pub(super) fn note_error(&self) {
        self.has_error.store(true, Ordering::Relaxed);
    }

    pub(super) fn note_served_part(&self) {
        self.is_partly_served.store(true, Ordering::Relaxed);
    }

    /// Until when a refusal would be held.
    pub(super) fn hold_end(&self) -> Option<Instant> {
        (self.earlier >= FREE_REFUSALS).then(|| self.arrived + HOLD)
    }

    /// Until when the finished answer is held.
    pub(super) fn answer_due(&self) -> Option<Instant> {
        let is_refused = self.has_error.load(Ordering::Relaxed)
            && !self.is_partly_served.load(Ordering::Relaxed);
        if is_refused { self.hold_end() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Client {
        pace: Pace,
        now: Instant,
    }

    impl Client {
        fn new() -> Client {
            Client { pace: Pace::default(), now: Instant::now() }
        }

        /// Returns for how many milliseconds the answer is held.
        fn ask(&mut self, key: ApiKey, pause_ms: u64, answer: impl Fn(&Paced)) -> u128 {
            let arrived = self.now + Duration::from_millis(pause_ms);
            let request = self.pace.begin(key, arrived).expect("it is paced");
            answer(&request);
            self.now = request.answer_due().unwrap_or(arrived);
            self.pace.end(&request, self.now);
            (self.now - arrived).as_millis()
        }

        fn refused<const N: usize>(&mut self, pauses_ms: [u64; N]) -> [u128; N] {
            pauses_ms.map(|pause| self.ask(ApiKey::Fetch, pause, Paced::note_error))
        }
    }

    #[test]
    fn only_a_client_that_repeats_without_a_pause_is_held() {
        let mut client = Client::new();
        assert_eq!(client.refused([80; 6]), [0; 6]);
        assert_eq!(client.refused([1, 1, 1, 1, 80, 1]), [0, 0, 100, 100, 0, 0]);
        assert_eq!(client.ask(ApiKey::Fetch, 1, |_| ()), 0);
        assert_eq!(client.refused([1; 4]), [0, 0, 0, 100]);
    }

    #[test]
    fn what_is_served_is_never_held_and_hides_no_refusals() {
        let mut client = Client::new();
        client.refused([1; 3]);
        assert_eq!(client.ask(ApiKey::Heartbeat, 1, |_| ()), 0);
        let partly = |request: &Paced| {
            request.note_error();
            request.note_served_part();
        };
        assert_eq!(client.ask(ApiKey::Fetch, 1, partly), 0);
        assert_eq!(client.refused([1]), [100]);
    }
}
