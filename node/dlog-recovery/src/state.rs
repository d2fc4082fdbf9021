//! The state of group 0 or of a coordinator, in memory.

use bincode::{Decode, Encode};
use bytes::Bytes;
use dlog_consensus::StateFound;
use dlog_core::ReplicaId;
use dlog_groups::{Change, StateView};
use dlog_storage::{StateStore, StorageError};
use std::collections::BTreeMap;

#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Entries(pub BTreeMap<Vec<u8>, Vec<u8>>);

impl Entries {
    pub(crate) fn change(&mut self, changes: Vec<Change>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
    }
}

impl StateView for Entries {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).cloned().map(Bytes::from)
    }

    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        let found = self.0.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        found.map(|(key, value)| (key.clone().into(), value.clone().into())).collect()
    }
}

/// All that a state store has.
#[derive(Clone, Default)]
pub struct StoredState {
    pub found: StateFound,
    pub entries: Entries,
}

/// Those of a node, by their logs' replicas.
pub type StoredStates = BTreeMap<ReplicaId, StoredState>;

impl StoredState {
    /// # Errors
    /// If the store can't be read.
    pub fn read(store: &impl StateStore) -> Result<StoredState, StorageError> {
        let entries = Entries(
            store.scan(b"")?.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
        );
        Ok(StoredState {
            found: StateFound { applied: store.applied(), origin: store.origin()? },
            entries,
        })
    }
}
