//! What an object store answers. Tiered storage and the stores themselves both need these types.

use crate::TimestampMs;

/// One entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Without the folder.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified: TimestampMs,
}

/// A failed request. The text says what failed, why, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The key doesn't exist. Some stores also say this of a missing bucket.
    #[error("{0}")]
    NotFound(String),
    /// The store denies this request, and may grant others. An archived object is an example.
    #[error("{0}")]
    Refused(String),
    /// The store asks for a pause. As after any failure, a put or a delete may have happened.
    #[error("{0}")]
    Busy(String),
    /// A put or a delete may have happened all the same.
    #[error("{0}")]
    Failed(String),
}
