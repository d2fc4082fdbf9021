//! [`StateImage`]: all keys and values of a log's state as one byte string with a CRC, and the
//! parts in which a snapshot transfers it.
//!
//! Protobuf: `version = 1` (1), `entries = 2`, each `key = 1`, `value = 2`. A part names the whole
//! image (bytes, CRC32C) and its own position in it. So the receiver can distinguish the parts of
//! two images, even if another leader sends the rest.

use bytes::Bytes;
use dlog_core::LogIndex;
use dlog_core::limits::{STATE_BYTES_MAX, STATE_PART_BYTES};
use dlog_replication::Catalogue;
use prost::Message as _;

/// The version of the image's encoding.
const IMAGE_VERSION: u32 = 1;

/// A key and its value.
pub type KeyValue = (Vec<u8>, Vec<u8>);

/// An encoded state.
///
/// Invariant: `crc` is the CRC32C of `bytes`.
#[derive(Clone, PartialEq, Eq)]
pub struct StateImage {
    bytes: Bytes,
    crc: u32,
}

impl std::fmt::Debug for StateImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StateImage({} bytes, {:08x})", self.bytes.len(), self.crc)
    }
}

/// Why bytes are not a valid state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateImageError {
    /// The bytes can't be decoded.
    #[error("not an encoded state: {0}")]
    Encoding(String),
    /// The version isn't known.
    #[error("version {0} of an encoded state is not known")]
    Version(u32),
}

#[derive(Clone, PartialEq, prost::Message)]
struct ImageProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(message, repeated, tag = "2")]
    entries: Vec<EntryProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EntryProto {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

impl StateImage {
    /// Encodes these keys and values. This copies all of them, so don't call it on the consensus
    /// thread.
    pub fn of_entries(entries: impl IntoIterator<Item = (Bytes, Bytes)>) -> StateImage {
        let entries = entries.into_iter().map(|(key, value)| EntryProto { key, value }).collect();
        StateImage::of_bytes(Bytes::from(
            ImageProto { version: IMAGE_VERSION, entries }.encode_to_vec(),
        ))
    }

    /// As [`StateImage::of_entries`], for entries that `visit` passes one at a time.
    ///
    /// # Errors
    /// Those of `visit`.
    pub fn of_visited<E>(
        visit: impl FnOnce(&mut dyn FnMut(&[u8], &[u8])) -> Result<(), E>,
    ) -> Result<StateImage, E> {
        let mut bytes = ImageProto { version: IMAGE_VERSION, entries: Vec::new() }.encode_to_vec();
        visit(&mut |key, value| {
            let entry = EntryProto {
                key: Bytes::copy_from_slice(key),
                value: Bytes::copy_from_slice(value),
            };
            // Protobuf joins the repeated fields of messages that follow each other.
            bytes.extend(ImageProto { version: 0, entries: vec![entry] }.encode_to_vec());
        })?;
        Ok(StateImage::of_bytes(bytes.into()))
    }

    fn of_bytes(bytes: Bytes) -> StateImage {
        let crc = crc32c::crc32c(&bytes);
        StateImage { bytes, crc }
    }

    /// The keys and values, in the order in which they were given.
    ///
    /// # Errors
    /// [`StateImageError`] if the version isn't known, or the bytes are not a valid state.
    pub fn entries(&self) -> Result<Vec<(Bytes, Bytes)>, StateImageError> {
        let image = ImageProto::decode(self.bytes.clone());
        let image = image.map_err(|error| StateImageError::Encoding(error.to_string()))?;
        if image.version != IMAGE_VERSION {
            return Err(StateImageError::Version(image.version));
        }
        Ok(image.entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
    }

    /// Decodes this state as the catalogue as of `index`. Also returns its keys and values for the
    /// state store.
    ///
    /// # Errors
    /// A text that names the part which this version can't read.
    pub fn catalogue(&self, index: LogIndex) -> Result<(Catalogue, Vec<KeyValue>), String> {
        let entries = self.entries().map_err(|error| error.to_string())?;
        let catalogue = Catalogue::load(index, entries.iter().map(|(key, value)| (key, value)));
        let catalogue = catalogue.map_err(|error| error.to_string())?;
        Ok((
            catalogue,
            entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
        ))
    }

    /// The size of the encoded state in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Always false, since an encoded state has at least a version. Exists because there is a
    /// `len`.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The part that begins at `offset`; empty at the end.
    pub(crate) fn part(&self, offset: usize) -> StatePart {
        let from = offset.min(self.bytes.len());
        let to = self.bytes.len().min(from + STATE_PART_BYTES);
        StatePart {
            total: self.bytes.len(),
            crc: self.crc,
            offset: from,
            bytes: self.bytes.slice(from..to),
        }
    }
}

/// A part of an image, as a message carries it.
///
/// Invariants: `offset + bytes.len() <= total <= STATE_BYTES_MAX`; `total > 0`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatePart {
    /// The bytes of the whole image.
    pub(crate) total: usize,
    /// The CRC32C of the whole image.
    pub(crate) crc: u32,
    pub(crate) offset: usize,
    pub(crate) bytes: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StatePartProto {
    #[prost(uint64, tag = "1")]
    total: u64,
    #[prost(fixed32, tag = "2")]
    crc: u32,
    #[prost(uint64, tag = "3")]
    offset: u64,
    #[prost(bytes = "bytes", tag = "4")]
    bytes: Bytes,
}

impl StatePart {
    pub(crate) fn to_proto(&self) -> StatePartProto {
        let total = self.total as u64;
        let offset = self.offset as u64;
        StatePartProto { total, crc: self.crc, offset, bytes: self.bytes.clone() }
    }

    pub(crate) fn from_proto(proto: StatePartProto) -> Result<StatePart, &'static str> {
        let known =
            usize::try_from(proto.total).ok().filter(|total| (1..=STATE_BYTES_MAX).contains(total));
        let total = known.ok_or("the state is too large")?;
        let offset = usize::try_from(proto.offset).ok().filter(|offset| *offset <= total);
        let offset = offset.ok_or("a part of the state lies beyond its end")?;
        if proto.bytes.len() > total - offset || proto.bytes.len() > STATE_PART_BYTES {
            return Err("a part of the state is too long");
        }
        Ok(StatePart { total, crc: proto.crc, offset, bytes: proto.bytes })
    }
}

/// An image that is assembled from its parts.
///
/// Invariants: `bytes.len() <= total`; `crc` is that of `bytes`. Memory is allocated for received
/// bytes only, not for announced ones.
pub(crate) struct Assembly {
    total: usize,
    crc_wanted: u32,
    bytes: Vec<u8>,
    crc: u32,
}

impl Assembly {
    /// Creates an empty assembly for the image that `part` belongs to.
    pub(crate) fn begin_with(part: &StatePart) -> Assembly {
        Assembly { total: part.total, crc_wanted: part.crc, bytes: Vec::new(), crc: 0 }
    }

    /// Whether the part belongs to this image.
    pub(crate) fn is_of(&self, part: &StatePart) -> bool {
        (self.total, self.crc_wanted) == (part.total, part.crc)
    }

    /// Appends the part if it is the next one. The sender repeats any other part later.
    pub(crate) fn take(&mut self, part: &StatePart) {
        if part.offset == self.bytes.len() {
            self.crc = crc32c::crc32c_append(self.crc, &part.bytes);
            self.bytes.extend_from_slice(&part.bytes);
        }
    }

    /// The number of bytes that have arrived.
    pub(crate) fn have(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.bytes.len() == self.total
    }

    /// Removes and returns the image; `None` if its CRC isn't the announced one.
    pub(crate) fn finish(&mut self) -> Option<StateImage> {
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        (self.crc == self.crc_wanted).then_some(StateImage { bytes, crc: self.crc })
    }
}

#[cfg(test)]
#[path = "state_image_tests.rs"]
mod tests;
