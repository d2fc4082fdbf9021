//! The payloads of [`crate::FrameKind::Transaction`]: protobuf, on disk and on the wire. Decoding
//! never panics.

use super::aborts::AbortProto;
use super::{Abort, ProducerEpoch};
use crate::frame::EntryError;
use bytes::Bytes;
use prost::Message as _;

/// An entry about transactions that takes no offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The producer's transaction with this number begins at the next offset.
    Begin { producer: ProducerEpoch, number: u64 },
    /// Earlier aborts, which the producer table no longer holds itself. They are in the order of
    /// their markers, and there is at least one.
    Aborts(Vec<Abort>),
}

#[derive(Clone, PartialEq, prost::Message)]
struct EntryProto {
    #[prost(message, optional, tag = "1")]
    begin: Option<BeginProto>,
    #[prost(message, repeated, tag = "2")]
    aborts: Vec<AbortProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BeginProto {
    #[prost(int64, tag = "1")]
    producer: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(uint64, tag = "3")]
    number: u64,
}

impl Entry {
    pub fn encode(&self) -> Bytes {
        let proto = match self {
            Entry::Begin { producer, number } => {
                let begin = BeginProto {
                    producer: producer.id.0,
                    epoch: producer.epoch.into(),
                    number: *number,
                };
                EntryProto { begin: Some(begin), aborts: Vec::new() }
            }
            Entry::Aborts(aborts) => {
                EntryProto { begin: None, aborts: aborts.iter().map(AbortProto::of).collect() }
            }
        };
        Bytes::from(proto.encode_to_vec())
    }

    /// # Errors
    /// If no leader writes these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Entry, EntryError> {
        let proto =
            EntryProto::decode(bytes).map_err(|error| EntryError::Encoding(error.to_string()))?;
        match (proto.begin, proto.aborts.is_empty()) {
            (Some(BeginProto { producer, epoch, number }), true) => {
                ProducerEpoch::checked(producer, epoch)
                    .map(|producer| Entry::Begin { producer, number })
                    .ok_or(EntryError::Invalid("the producer of a transaction is out of range"))
            }
            (None, false) => AbortProto::checked(&proto.aborts).map(Entry::Aborts),
            _ => Err(EntryError::Invalid(
                "the entry is neither the begin of a transaction nor a list of aborts",
            )),
        }
    }

    /// Whether a valid payload is an [`Entry::Begin`].
    pub fn is_begin(payload: &[u8]) -> bool {
        // The key of field 1.
        payload.first() == Some(&0x0a)
    }
}
