//! The short ways to write a record, and to learn whether all were written.

use super::{Delivered, Producer};
use crate::error::Error;
use dlog_core::Record;
use std::fmt;
use std::sync::PoisonError;

/// The records of a producer that have failed. [`Producer::finish`] returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undelivered {
    /// The error of the first of them.
    pub first: Error,
    /// Their number. Some may be in the log, as their [outcome](Error::outcome) was unknown.
    pub count: u64,
}

impl Producer {
    /// Sends one record, and waits for its acknowledgement. Bytes and text become a record without
    /// a key. Calls from many tasks share batches; one task that has many records should use
    /// [`Producer::send`].
    ///
    /// If the future is dropped, the record may still be written.
    ///
    /// # Errors
    /// Those of [`Producer::send`] and of its [`Delivery`](super::Delivery).
    pub async fn write(&self, topic: &str, record: impl Into<Record>) -> Result<Delivered, Error> {
        self.send(topic, None, record.into()).await?.await
    }

    /// As [`Producer::close`], and says whether every record that this producer and its clones have
    /// queued was acknowledged. So a program needn't keep each [`Delivery`](super::Delivery).
    ///
    /// # Errors
    /// The first failure and the number of all, also of those that a `Delivery` has reported.
    pub async fn finish(&self) -> Result<(), Undelivered> {
        self.close().await;
        let undelivered =
            self.inner.shared.undelivered.lock().unwrap_or_else(PoisonError::into_inner);
        undelivered.clone().map_or(Ok(()), Err)
    }
}

impl super::Shared {
    pub(super) fn count_failures(&self, error: &Error, records: usize) {
        let mut undelivered = self.undelivered.lock().unwrap_or_else(PoisonError::into_inner);
        let none = || Undelivered { first: error.clone(), count: 0 };
        undelivered.get_or_insert_with(none).count += records as u64;
    }
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "records that were not acknowledged: {}; the first: {}", self.count, self.first)
    }
}

impl std::error::Error for Undelivered {}

/// Keeps the first failure's code and outcome.
impl From<Undelivered> for Error {
    fn from(undelivered: Undelivered) -> Error {
        let mut detail = undelivered.first.detail().clone();
        detail.message = format!(
            "{} (records that were not acknowledged: {})",
            detail.message, undelivered.count
        );
        Error::new(detail)
    }
}
