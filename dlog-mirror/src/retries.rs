//! Which errors another attempt may overcome, and the pauses between attempts.

use super::history::Diverged;
use crate::kafka;
use dlog_client::{ErrorCode, ErrorReason};
use dlog_core::copy::Unfit;
use dlog_format::exit::ExitError;
use std::time::Duration;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Long enough for a warning.
const FORGIVEN_TO: Duration = Duration::from_secs(3);

/// Whether an error stays until an operator acts.
pub fn is_permanent(error: &anyhow::Error) -> bool {
    use ErrorCode::*;
    match error.downcast_ref::<dlog_client::Error>() {
        // A full topic gets room again.
        Some(error) if error.detail().shown_reason().is_some() => false,
        Some(error) => [
            InvalidArgument,
            InvalidTopicName,
            PermissionDenied,
            SingleNotAllowed,
            Unauthenticated,
            UnknownTopic,
            UnsafeRefused,
            Unsupported,
            WrongCluster,
        ]
        .contains(&error.code()),
        None => {
            let is_refused = error.downcast_ref().is_some_and(kafka::Error::is_permanent);
            is_refused || error.is::<Diverged>() || error.is::<Unfit>() || error.is::<ExitError>()
        }
    }
}

pub fn is_full(error: &anyhow::Error) -> bool {
    error.downcast_ref::<dlog_client::Error>().is_some_and(|error| error.reason() == Some(ErrorReason::TopicFull))
}

/// The failures since the last success.
#[derive(Default)]
pub struct Retries {
    failing_since: Option<Instant>,
}

impl Retries {
    pub fn failing_for(&self) -> Duration {
        self.failing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Keeps the longest pause, but doesn't count an outage that is over against the patience.
    pub fn forgive(&mut self) {
        self.failing_since = self.failing_since.max(Instant::now().checked_sub(FORGIVEN_TO));
    }

    /// Waits before the next attempt, or returns the error if there is none.
    pub async fn pause(&mut self, error: anyhow::Error, patience: Duration) -> anyhow::Result<()> {
        if is_permanent(&error) || self.failing_for() >= patience {
            return Err(error);
        }
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        tokio::time::sleep((since.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        Ok(())
    }
}

/// Repeats an attempt for at most `patience`.
pub async fn retry<T>(patience: Duration, mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut retries = Retries { failing_since: Some(Instant::now()) };
    loop {
        match attempt().await {
            Err(error) => retries.pause(error, patience).await?,
            done => return done,
        }
    }
}
