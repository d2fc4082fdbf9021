//! Suggests names: the error for an unknown topic names the topic with the most similar name.

use crate::spelling::closest;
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
    let Some(other) = topic(admin, name).await else { return Err(error) };
    let mut detail = error.detail().clone();
    detail.message = format!("{}; did you mean {other}?", detail.message);
    Err(detail.into())
}

/// The topic whose name is most like this one.
pub async fn topic(admin: &Admin, name: &str) -> Option<String> {
    let topics = tokio::time::timeout(CHECK_TIMEOUT, admin.list_topics(Default::default()))
        .await
        .ok()?
        .ok()?;
    let names = Vec::from_iter(topics.topics.into_iter().map(|topic| topic.name));
    closest(name, &names).map(str::to_owned)
}
