//! [`StateStore`]: stores the keys of a replicated state machine, together with the index of the
//! last applied entry.
//!
//! A batch of changes and its applied index are atomic, also after a crash. Not every batch is
//! synced: a power loss may undo the last batches, but never those up to
//! [`StateStore::synced_applied`]. So compaction of the log must keep the entries above that.

#[cfg(feature = "rocksdb")]
pub mod key_index;
pub(crate) mod state_logs;

use crate::error::StorageError;
use bytes::Bytes;
use dlog_core::LogIndex;

#[cfg(test)]
mod conformance;
pub mod memory;
#[cfg(feature = "rocksdb")]
pub mod rocks;
#[cfg(feature = "rocksdb")]
mod rocks_format;

/// A key and its new value; `None` deletes the key.
pub type StateChange = (Vec<u8>, Option<Vec<u8>>);

/// An ordered map of bytes with an applied index. Reads see every completed write. Only one thread
/// may write.
pub trait StateStore: Send + Sync + 'static {
    /// The index of the last entry applied; 0 at first.
    fn applied(&self) -> LogIndex;

    /// The applied index that is durable.
    fn synced_applied(&self) -> LogIndex;

    /// The value of `key`.
    ///
    /// # Errors
    /// [`StorageError`] if the store can't be read.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// All keys that begin with `prefix`, with their values, in rising order. The result is in
    /// memory as a whole, so use this only for small states.
    ///
    /// # Errors
    /// [`StorageError`] if the store can't be read.
    fn scan(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, StorageError>;

    /// As [`StateStore::scan`], for more entries than should be in memory at once.
    ///
    /// # Errors
    /// The same.
    fn visit(
        &self,
        prefix: &[u8],
        visitor: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), StorageError> {
        self.scan(prefix)?.iter().for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    /// Applies the changes in order and sets the applied index, in one atomic step.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if `applied` isn't above the current index;
    /// [`StorageError::Full`]: repeat the call when there is room. After any error nothing has
    /// changed. If the call can't be repeated, the process must end.
    fn write(&self, changes: Vec<StateChange>, applied: LogIndex) -> Result<(), StorageError>;

    /// Replaces the whole state by a snapshot: `entries` as of `applied`. This is one atomic,
    /// synced step. `origin` is stored with the entries. It tells a start where the log continues
    /// if the log is behind the state. The store doesn't interpret it.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if `applied` isn't above the current index; otherwise the same as
    /// for [`StateStore::write`].
    fn replace(
        &self,
        entries: Vec<(Vec<u8>, Vec<u8>)>,
        applied: LogIndex,
        origin: Bytes,
    ) -> Result<(), StorageError>;

    /// The origin that came with the last [`StateStore::replace`]; `None` if there was none.
    ///
    /// # Errors
    /// [`StorageError`] if the store can't be read.
    fn origin(&self) -> Result<Option<Bytes>, StorageError>;

    /// Makes all writes durable. Returns the new [`StateStore::synced_applied`].
    ///
    /// # Errors
    /// [`StorageError::SyncFailed`]: the process must end.
    fn sync(&self) -> Result<LogIndex, StorageError>;
}

/// Checks that the applied index increases.
fn check_rises(now: LogIndex, to: LogIndex) -> Result<(), StorageError> {
    if to > now {
        return Ok(());
    }
    Err(StorageError::Invalid {
        detail: format!("the state is applied up to {now}, a change comes with {to}"),
    })
}
