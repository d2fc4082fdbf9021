//! The entries of a coordinator's log. Each lists keys to set or delete. The encoding is stored on
//! disk and sent between nodes.
//!
//! Protobuf: `version = 1` (1), `changes = 2`, each with `key = 1` and `value = 2`. A change
//! without a value deletes its key.

use bytes::Bytes;
use prost::Message as _;

const VERSION: u32 = 1;

/// A key and its new value; `None` deletes the key.
pub type Change = (Vec<u8>, Option<Vec<u8>>);

/// Why an entry can't be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangesError {
    /// The bytes aren't valid protobuf.
    #[error("not an entry of a coordinator: {0}")]
    Encoding(String),
    /// Another version of dlog wrote the entry.
    #[error("version {0} of a coordinator's entry is not known")]
    Version(u32),
}

#[derive(Clone, PartialEq, prost::Message)]
struct ChangesProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<ChangeProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ChangeProto {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "2")]
    value: Option<Vec<u8>>,
}

/// Encodes an entry's payload. It may have no changes: a new leader starts with such an entry.
pub fn encode(changes: Vec<Change>) -> Bytes {
    let changes = changes.into_iter().map(|(key, value)| ChangeProto { key, value }).collect();
    Bytes::from(ChangesProto { version: VERSION, changes }.encode_to_vec())
}

/// Decodes an entry's changes, in the order in which they apply.
///
/// # Errors
/// [`ChangesError`] if the payload is damaged or of another version.
pub fn decode(payload: &[u8]) -> Result<Vec<Change>, ChangesError> {
    let proto =
        ChangesProto::decode(payload).map_err(|error| ChangesError::Encoding(error.to_string()))?;
    if proto.version != VERSION {
        return Err(ChangesError::Version(proto.version));
    }
    Ok(proto.changes.into_iter().map(|change| (change.key, change.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_encoded_is_read_again() {
        for changes in [vec![], vec![(b"a".to_vec(), Some(Vec::new())), (Vec::new(), None)]] {
            assert_eq!(decode(&encode(changes.clone())), Ok(changes));
        }
        assert_eq!(decode(&[8, 2]), Err(ChangesError::Version(2)));
        assert!(decode(b"\xff").is_err());
    }
}
