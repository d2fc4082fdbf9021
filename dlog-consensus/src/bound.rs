//! [`SizeLimit`]: the size at which a log refuses records, and [`Tally`]: how much it holds.

use bytes::Bytes;
use dlog_core::frame::EntryError;
use dlog_core::{Frame, LogIndex, Offset};
use prost::Message as _;

/// The size at which a log refuses records, according to one version of the catalogue.
///
/// A node's catalogue may be out of date. So a leader writes the bound into the log before it
/// appends records under it, and a later leader goes by the newer of the log's bound and its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SizeLimit {
    /// The last entry of group 0 that the catalogue had applied.
    pub as_of: LogIndex,
    /// `None`: no records are refused.
    pub bytes: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct SizeLimitProto {
    #[prost(uint64, tag = "1")]
    as_of: u64,
    #[prost(uint64, optional, tag = "2")]
    bytes: Option<u64>,
}

impl SizeLimit {
    /// The most bytes of its entry's payload.
    pub(crate) const BYTES_MAX: usize = 22;

    /// The bound of the later catalogue.
    pub(crate) fn or_newer(self, other: SizeLimit) -> SizeLimit {
        if other.as_of > self.as_of { other } else { self }
    }

    /// Whether this bound must be written to a log that has `logged`. Equal sizes are written too,
    /// because the settings may have been others in between. A log that never had a bound gets no
    /// entry.
    pub(crate) fn replaces(self, logged: SizeLimit) -> bool {
        self.as_of > logged.as_of && (self.bytes.is_some() || logged.bytes.is_some())
    }

    /// `None` for a log that never had a bound.
    pub(crate) fn to_proto(self) -> Option<SizeLimitProto> {
        (self.as_of > LogIndex::ZERO)
            .then_some(SizeLimitProto { as_of: self.as_of.0, bytes: self.bytes })
    }

    pub(crate) fn from_proto(
        SizeLimitProto { as_of, bytes }: SizeLimitProto,
    ) -> Result<SizeLimit, EntryError> {
        if as_of == 0 || bytes == Some(0) {
            return Err(EntryError::Invalid("a bound has no version, or no room"));
        }
        Ok(SizeLimit { as_of: LogIndex(as_of), bytes })
    }

    /// The payload of its entry.
    pub(crate) fn encode(self) -> Bytes {
        Bytes::from(self.to_proto().unwrap_or_default().encode_to_vec())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<SizeLimit, EntryError> {
        SizeLimit::from_proto(
            SizeLimitProto::decode(bytes)
                .map_err(|error| EntryError::Encoding(error.to_string()))?,
        )
    }
}

/// The frames from the batch that has the record `from`, up to and including `through`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from: Offset,
    /// It is committed and written to a segment.
    pub through: LogIndex,
}

/// The bytes of the frames from a log start on that are no longer in memory. Storage measures
/// those of `span` once, and later ones are added as they leave memory.
#[derive(Debug)]
pub(crate) struct Tally {
    pub(crate) span: Span,
    pub(crate) measured: Measured,
    pub(crate) later: u64,
}

/// What is known about the bytes of a [`Span`].
#[derive(Debug)]
pub(crate) enum Measured {
    Exactly(u64),
    /// Storage was asked. `at_most` is the tally from the log start before.
    Asked {
        at_most: Option<u64>,
    },
    /// Storage is asked again from this tick on.
    Failed {
        reason: String,
        retry_tick: u64,
    },
}

impl Tally {
    /// Whether a frame is at or after the batch that has the log start. So a log without records
    /// holds nothing, whatever other entries it has.
    pub(crate) fn counts(&self, frame: &Frame) -> bool {
        frame.next_offset() > self.span.from
    }

    /// The bytes, or an upper limit while storage is asked.
    pub(crate) fn bytes(&self) -> Option<u64> {
        match self.measured {
            Measured::Exactly(bytes) | Measured::Asked { at_most: Some(bytes) } => {
                Some(bytes + self.later)
            }
            Measured::Asked { at_most: None } | Measured::Failed { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        for (bytes, encoded) in [(Some(1024), &[0x08, 7, 0x10, 0x80, 0x08][..]), (None, &[0x08, 7])]
        {
            let bound = SizeLimit { as_of: LogIndex(7), bytes };
            assert_eq!((&bound.encode()[..], SizeLimit::decode(encoded)), (encoded, Ok(bound)));
        }
        assert!(SizeLimit::decode(&[]).is_err() && SizeLimit::decode(&[0x08, 7, 0x10, 0]).is_err());
    }
}
