//! [`Deadline`]: the time limit of a request, including retries.

use std::future::Future;
use std::time::Duration;
use tokio::time::Instant;

/// When to give up; `None`: never. Each retry of a request gets a copy, and so only the remaining
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Deadline(Option<Instant>);

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Deadline {
        // A sum beyond the clock's range means never.
        Deadline(Instant::now().checked_add(timeout))
    }

    pub(crate) fn at(instant: Instant) -> Deadline {
        Deadline(Some(instant))
    }

    pub(crate) const fn never() -> Deadline {
        Deadline(None)
    }

    /// Moves the deadline by a pause that doesn't count against the request.
    pub(crate) fn later_by(self, pause: Duration) -> Deadline {
        Deadline(self.0.and_then(|at| at.checked_add(pause)))
    }

    pub(crate) fn has_passed(self) -> bool {
        self.0.is_some_and(|at| at <= Instant::now())
    }

    /// The remaining time, at most `bound`.
    pub(crate) fn remaining(self, bound: Duration) -> Duration {
        self.0.map_or(bound, |at| at.saturating_duration_since(Instant::now()).min(bound))
    }

    /// The future's result; `None` if the deadline passes first.
    pub(crate) async fn bound<F: Future>(self, future: F) -> Option<F::Output> {
        match self.0 {
            Some(at) => tokio::time::timeout_at(at, future).await.ok(),
            None => Some(future.await),
        }
    }

    /// Sleeps, but not beyond the deadline.
    pub(crate) async fn sleep(self, duration: Duration) {
        tokio::time::sleep(self.remaining(duration)).await;
    }
}
