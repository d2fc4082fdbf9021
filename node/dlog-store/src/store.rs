//! [`ObjectStore`]: the same requests and errors for every kind of store.

use crate::cloud::Cloud;
use crate::folder::Folder;
use crate::location::{Location, Place};
use bytes::Bytes;
use dlog_core::object_store::{Listed, StoreError};
use std::ops::Range;
use std::sync::Arc;

/// A store. Keys are relative to its URL, with `/` between their parts. Requests need a tokio
/// runtime. Only [`ObjectStore::get`] gives [`StoreError::NotFound`], and only for a missing
/// object: a missing bucket or root folder is a failure.
#[derive(Clone)]
pub struct ObjectStore {
    backend: Arc<Backend>,
    /// The location, for errors.
    name: Arc<str>,
}

enum Backend {
    Folder(Folder),
    Cloud(Cloud),
}

/// The direct children of a folder.
#[derive(Default)]
pub(crate) struct Listing {
    pub objects: Vec<Listed>,
    pub folders: Vec<String>,
}

impl ObjectStore {
    /// Makes no request, so it succeeds while the store is down.
    ///
    /// # Errors
    /// If a file with keys or the system's CA certificates can't be read.
    pub fn open(location: &Location) -> Result<ObjectStore, StoreError> {
        let backend = match &location.place {
            Place::Folder(root) => Backend::Folder(Folder { root: root.clone() }),
            Place::Bucket(bucket) => {
                Backend::Cloud(Cloud::open(bucket).map_err(StoreError::Failed)?)
            }
        };
        Ok(ObjectStore { backend: Arc::new(backend), name: location.to_string().into() })
    }

    /// Writes or replaces an object, atomically and durably. After an error, it may exist or not.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        let result = match &*self.backend {
            Backend::Folder(folder) => folder.put(key, bytes).await,
            Backend::Cloud(cloud) => cloud.put(key, bytes).await,
        };
        result.map_err(|error| self.failure("write", key, error))
    }

    /// As [`ObjectStore::put`], but returns `false` and changes nothing if the key exists, or if
    /// another writer is creating it.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<bool, StoreError> {
        let result = match &*self.backend {
            Backend::Folder(folder) => folder.create(key, bytes).await,
            Backend::Cloud(cloud) => cloud.create(key, bytes).await,
        };
        result.map_err(|error| self.failure("create", key, error))
    }

    /// Reads an object, or a range of it. A range beyond the end gives the bytes that are there, so
    /// the caller sees a shortened object as damage, not as a failure of the store.
    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let result = match &*self.backend {
            _ if range.as_ref().is_some_and(Range::is_empty) => Ok(Bytes::new()),
            Backend::Folder(folder) => folder.get(key, range).await,
            Backend::Cloud(cloud) => cloud.get(key, range).await,
        };
        result.map_err(|error| match error {
            StoreError::NotFound(_) => StoreError::NotFound(self.describe("read", key, &error)),
            error => self.failure("read", key, error),
        })
    }

    /// The objects directly in `folder` whose names sort after `after`, in any order.
    pub async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError> {
        Ok(self.children(folder, after).await?.objects)
    }

    /// The names of the folders directly in `folder`, in any order. `""` is the root.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        Ok(self.children(folder, "").await?.folders)
    }

    /// Deletes an object. A missing one is no error.
    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let result = match &*self.backend {
            Backend::Folder(folder) => folder.delete(key).await,
            Backend::Cloud(cloud) => cloud.delete(key).await,
        };
        match result {
            Ok(()) | Err(StoreError::NotFound(_)) => Ok(()),
            Err(error) => Err(self.failure("delete", key, error)),
        }
    }

    /// Keeps the machine's other users away from all objects in the top folder of `key`. A bucket
    /// has rules of its own.
    pub async fn close_to_others(&self, key: &str) -> Result<(), StoreError> {
        let Backend::Folder(folder) = &*self.backend else { return Ok(()) };
        folder.close_to_others(key).await
    }

    async fn children(&self, key: &str, after: &str) -> Result<Listing, StoreError> {
        let key = key.trim_end_matches('/');
        let result = match &*self.backend {
            Backend::Folder(folder) => folder.list(key, after).await,
            Backend::Cloud(cloud) => cloud.list(key, after).await,
        };
        result.map_err(|error| self.failure("list", &format!("{key}/"), error))
    }

    fn failure(&self, action: &str, key: &str, error: StoreError) -> StoreError {
        let text = self.describe(action, key, &error);
        match error {
            StoreError::Refused(_) => StoreError::Refused(text),
            StoreError::Busy(_) => StoreError::Busy(text),
            StoreError::NotFound(_) | StoreError::Failed(_) => StoreError::Failed(text),
        }
    }

    fn describe(&self, action: &str, key: &str, error: &StoreError) -> String {
        format!("can't {action} {key} in {}: {error}", self.name)
    }
}
