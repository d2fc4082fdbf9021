//! [`Store`]: what tiering needs from an object store, and the keys that it uses there.

use bytes::Bytes;
use dlog_core::TimestampMs;
use dlog_core::mutants::{self, Mutant};
use std::ops::Range;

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

/// The folder of one cluster in an object store. Every method blocks, and may fail.
pub trait Store {
    /// Writes an object, whole or not at all.
    fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError>;

    /// Reads an object, or those bytes of a range that it has.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError>;

    /// The objects directly in a folder whose names sort after `after`, in any order. A missing
    /// folder is empty.
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError>;

    /// A missing key is no error.
    fn delete(&self, key: &str) -> Result<(), StoreError>;

    /// Reads [`keys::store`], which shows that this is still the right store.
    fn verify(&self) -> Result<(), StoreError>;

    /// Does [`put_and_read_back`]. A store overrides this to count changed bytes as its failure.
    fn put_verified(&self, key: &str, bytes: &Bytes) -> Result<(), StoreError> {
        put_and_read_back(self, key, bytes)
    }
}

/// Writes an object and reads it back. If it has other bytes, it is deleted.
///
/// # Errors
/// If a request fails, or the bytes differ.
pub fn put_and_read_back(store: &(impl Store + ?Sized), key: &str, bytes: &Bytes) -> Result<(), StoreError> {
    store.put(key, bytes.clone())?;
    if mutants::is(Mutant::TierEntryUnverified) || store.get(key, None)? == bytes {
        return Ok(());
    }
    store.delete(key)?;
    Err(StoreError::Failed(format!(
        "the store returned other bytes than were written to {key}; check the store and the way to it"
    )))
}

/// The keys below a cluster's folder.
pub mod keys {
    use crate::ObjectName;
    use dlog_core::{LogId, NodeId};

    /// The folder that has one folder for each log.
    pub const LOGS: &str = "logs";

    /// An empty object that marks the cluster's store.
    pub fn store(id: u128) -> String {
        format!("store/{id:032x}")
    }

    /// Says which process runs as this node, so that a copy of the cluster is noticed.
    pub fn node(node: NodeId) -> String {
        format!("nodes/{}", node.0)
    }

    /// The folder of a log's objects.
    pub fn log(log: LogId) -> String {
        format!("{LOGS}/{}", log.0)
    }

    pub fn object(id: LogId, name: &ObjectName) -> String {
        format!("{}/{name}", log(id))
    }
}
