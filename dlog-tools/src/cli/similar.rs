//! Suggests names: the error for an unknown topic names the topic with the most similar name.

use crate::format::spelling::closest;
use dlog_client::{Admin, Error, ErrorCode};
use std::time::Duration;

/// Limits how long the suggestion delays the error.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the most similar topic name to an `unknown_topic` error. Other results pass through
/// unchanged.
pub async fn explain<T>(admin: &Admin, name: &str, result: Result<T, Error>) -> Result<T, Error> {
    let error = match result {
        Err(error) if error.code() == ErrorCode::UnknownTopic => error,
        result => return result,
    };
    let topics = tokio::time::timeout(CHECK_TIMEOUT, admin.list_topics()).await;
    let names: Vec<String> = topics.ok().and_then(Result::ok).unwrap_or_default().into_iter().map(|t| t.name).collect();
    let Some(other) = closest(name, &names) else { return Err(error) };
    let mut detail = error.detail().clone();
    detail.message = format!("{}; did you mean {other}?", detail.message);
    Err(detail.into())
}
