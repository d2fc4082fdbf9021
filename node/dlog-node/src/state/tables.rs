//! [`Tables`]: the node's index of keys, while it is open.

use dlog_storage::StorageError;
use dlog_storage::state_store::key_index::KeyIndex;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, RwLock};
use tokio::sync::watch;

#[derive(Default)]
pub struct Tables {
    index: RwLock<Option<KeyIndex>>,
    /// The open index's error. The node then builds a new index.
    pub failure: watch::Sender<Option<String>>,
    /// Why the node has tables and no index.
    trouble: Mutex<Option<String>>,
    /// The bytes that were indexed since the disk became full.
    pub bytes_on_full_disk: AtomicUsize,
}

impl Tables {
    /// Closes the index when nobody uses it, and takes another one. This blocks.
    pub fn set(&self, index: Option<KeyIndex>) {
        self.index.read().expect("no holder panics").iter().for_each(KeyIndex::stop);
        *self.index.write().expect("no holder panics") = index;
        self.failure.send_replace(None);
    }

    pub fn trouble(&self) -> Option<String> {
        self.trouble.lock().expect("no holder panics").clone()
    }

    pub fn set_trouble(&self, why: Option<String>) {
        *self.trouble.lock().expect("no holder panics") = why;
    }

    /// Uses the index on a thread that may block. `None` if there is no index, or it has failed.
    pub async fn with<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&KeyIndex) -> Result<T, StorageError> + Send + 'static,
    ) -> Option<T> {
        let tables = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || {
            let index = tables.index.read().expect("no holder panics");
            work(index.as_ref()?)
                .map_err(|error| tables.failure.send_replace(Some(error.to_string())))
                .ok()
        });
        done.await.ok()?
    }
}
