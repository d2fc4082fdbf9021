//! Which errors another attempt may overcome, and the pauses between attempts.

use super::history::Diverged;
use crate::kafka;
use dlog_client::{ErrorCode, ErrorReason};
use dlog_core::copy::Unfit;
use dlog_format::exit::ExitError;
use dlog_format::retries::{Pauses, Retries};
use std::time::Duration;

pub const PAUSES: Pauses = Duration::from_millis(100)..=Duration::from_secs(1);
/// Long enough for a warning.
pub const FORGIVEN_TO: Duration = Duration::from_secs(3);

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
    error
        .downcast_ref::<dlog_client::Error>()
        .is_some_and(|error| error.reason() == Some(ErrorReason::TopicFull))
}

/// Waits before the next attempt, or returns the error if there is none.
pub async fn pause(
    retries: &mut Retries,
    error: anyhow::Error,
    patience: Duration,
) -> anyhow::Result<()> {
    if is_permanent(&error) { Err(error) } else { retries.pause(error, patience).await }
}

/// Repeats an attempt for at most `patience`.
pub async fn retry<T>(
    patience: Duration,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut retries = Retries::from_now(PAUSES);
    loop {
        match attempt().await {
            Err(error) if !is_permanent(&error) => retries.pause(error, patience).await?,
            done => return done,
        }
    }
}
