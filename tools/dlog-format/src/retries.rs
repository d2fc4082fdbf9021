//! [`Retries`]: the pauses between the attempts of a command, and when it gives up.

use dlog_core::backoff::Backoff;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::Instant;

/// The first and the longest step of a backoff.
pub type Pauses = RangeInclusive<Duration>;

/// The failures since the last success. The caller decides which errors are retried.
pub struct Retries {
    backoff: Backoff,
    failing_since: Option<Instant>,
}

impl Retries {
    /// Time counts from the first failure.
    pub fn new(pauses: Pauses) -> Retries {
        Retries {
            backoff: Backoff::new(pauses, RandomState::new().hash_one(())),
            failing_since: None,
        }
    }

    /// The time of the first attempt counts too.
    pub fn from_now(pauses: Pauses) -> Retries {
        Retries { failing_since: Some(Instant::now()), ..Retries::new(pauses) }
    }

    pub fn failing_for(&self) -> Duration {
        self.failing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        self.failing_since.get_or_insert_with(Instant::now);
        self.backoff.step()
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// `error`, if the failures have lasted for `timeout`.
    pub async fn pause<E>(&mut self, error: E, timeout: Duration) -> Result<(), E> {
        let left = timeout.saturating_sub(self.failing_for());
        if left.is_zero() {
            return Err(error);
        }
        tokio::time::sleep(self.next_pause().min(left)).await;
        Ok(())
    }

    /// Counts a success.
    pub fn reset(&mut self) {
        self.backoff.reset();
        self.failing_since = None;
    }

    /// Counts at most `most` of an outage that is over against the timeout.
    pub fn forgive(&mut self, most: Duration) {
        self.failing_since = self.failing_since.max(Instant::now().checked_sub(most));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_attempt_is_at_the_timeout_and_a_success_renews_it() {
        let (hour, timeout) = (Duration::from_secs(3600), Duration::from_millis(5));
        let mut retries = Retries::new(hour..=hour);
        for _ in 0..2 {
            assert_eq!(retries.pause("first", timeout).await, Ok(()));
            assert_eq!(retries.pause("last", timeout).await, Err("last"));
            retries.reset();
        }
    }
}
