//! [`Store`]: what tiering needs from an object store, and the keys that it uses there.

use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
pub use dlog_core::object_store::{Listed, StoreError};
use std::ops::Range;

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
pub fn put_and_read_back(
    store: &(impl Store + ?Sized),
    key: &str,
    bytes: &Bytes,
) -> Result<(), StoreError> {
    store.put(key, bytes.clone())?;
    if mutants::is(Mutant::TierEntryUnverified) || store.get(key, None)? == bytes {
        return Ok(());
    }
    store.delete(key)?;
    Err(StoreError::Failed(format!(
        "the store returned other bytes than were written to {key}; check the store and the way to \
         it"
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
