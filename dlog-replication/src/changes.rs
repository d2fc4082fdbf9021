//! The changes that a command makes to the state store.

use prost::Message;

/// A key of the state store that a command changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateChange {
    /// The key.
    pub key: Vec<u8>,
    /// The new value; `None` if the key is deleted.
    pub value: Option<Vec<u8>>,
}

/// A key of the state store.
pub(crate) trait StateKey {
    fn encode(&self) -> Vec<u8>;
}

/// Decodes a value.
pub(crate) fn decode<M: Message + Default>(value: &[u8]) -> Result<M, String> {
    M::decode(value).map_err(|error| error.to_string())
}

/// The changes of one command. If a key changes twice, the last change is kept.
#[derive(Default)]
pub(crate) struct Changes(Vec<StateChange>);

impl Changes {
    pub(crate) fn put(&mut self, key: impl StateKey, value: &impl Message) {
        self.0.push(StateChange { key: key.encode(), value: Some(value.encode_to_vec()) });
    }

    pub(crate) fn delete(&mut self, key: impl StateKey) {
        self.0.push(StateChange { key: key.encode(), value: None });
    }

    pub(crate) fn append(&mut self, later: Changes) {
        self.0.extend(later.0);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The changes in key order, one for each key.
    pub(crate) fn finish(mut self) -> Vec<StateChange> {
        // The sort is stable, so the last change of a key stays last. Reversed, it is the one that
        // dedup keeps.
        self.0.reverse();
        self.0.sort_by(|a, b| a.key.cmp(&b.key));
        self.0.dedup_by(|later, first| later.key == first.key);
        self.0
    }
}
