//! [`BatchError`]: the reasons why a batch is refused.

use crate::{CodecError, ErrorCode, ErrorDetail, Offset, RecordError, Stage, TimestampMs};

/// The reason why bytes are not a valid batch, or why records can't be made into one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes are fewer than a header.
    #[error("a batch needs at least {needed} bytes, but only {have} are present")]
    Short {
        /// The number of bytes needed.
        needed: usize,
        /// The number of bytes that there are.
        have: usize,
    },
    /// The length in the header differs from the number of bytes.
    #[error("the batch declares {said} bytes, but {have} are present")]
    Length {
        /// The batch's length according to its header.
        said: usize,
        /// The number of bytes that there are.
        have: usize,
    },
    /// The batch has another version of the format.
    #[error("the batch has magic {0}, but only 2 is supported (Kafka 0.11 and later write it)")]
    Magic(i8),
    /// The bytes don't match their checksum.
    #[error(
        "batch checksum is {found:#010x}, the header says {stored:#010x}; the batch is damaged"
    )]
    Checksum {
        /// Computed from the bytes.
        found: u32,
        /// Stored in the header.
        stored: u32,
    },
    /// A reserved bit, or a codec that doesn't exist.
    #[error("the batch's attributes {0:#06x} have a meaning this version doesn't know")]
    Attributes(i16),
    /// A field is out of its range.
    #[error("the batch's {field} is {value}, which is out of range")]
    Field {
        /// Which field.
        field: &'static str,
        /// What it says.
        value: i64,
    },
    /// The number of records contradicts the rest of the header or the batch's size.
    #[error(
        "the batch says {records} records, which doesn't fit its last offset delta \
         {last_offset_delta} or its size"
    )]
    Count {
        /// The number of records in the header.
        records: u32,
        /// The last offset delta in the header.
        last_offset_delta: u32,
    },
    /// The batch has more bytes than allowed.
    #[error(
        "the batch has {bytes} bytes, at most {max} are allowed; send smaller batches or raise \
         max.batch.bytes"
    )]
    TooLarge {
        /// What it has.
        bytes: usize,
        /// What is allowed.
        max: usize,
    },
    /// The batch has more records than allowed.
    #[error("the batch has {records} records, at most {max} are allowed; send smaller batches")]
    TooManyRecords {
        /// What it has.
        records: u32,
        /// What is allowed.
        max: u32,
    },
    /// Clients may not produce such a batch.
    #[error("batches that are {0} can't be produced by clients of this version")]
    NotProducible(&'static str),
    /// The records can't be (de)compressed.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A record is invalid.
    #[error("record {number} of the batch: {error}")]
    Record {
        /// Its number in the batch, from 0.
        number: u32,
        /// What is wrong.
        error: RecordError,
    },
    /// A record's offset doesn't follow that of the record before.
    #[error("record {number} of the batch says offset delta {found}")]
    OffsetDelta {
        /// Its number in the batch, from 0.
        number: u32,
        /// What it says.
        found: i32,
    },
    /// The batch has bytes after its last record.
    #[error("{0} bytes follow the last record of the batch")]
    Trailing(usize),
    /// The greatest time stamp in the header differs from that of the records.
    #[error("the batch says its greatest time stamp is {stored}, its records say {found}")]
    MaxTimestamp {
        /// In the header.
        stored: TimestampMs,
        /// In the records.
        found: TimestampMs,
    },
    /// The batch has no records.
    #[error("a batch without records can't be made")]
    Empty,
}

/// A stored record that can't be decoded although its batch matches its checksum. So its producer
/// sent it like this, and every replica has the same bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the record at offset {offset} can't be decoded ({error}). Its producer sent it like this, so \
     every replica has the same bytes; the next batch begins at offset {next}"
)]
pub struct Undecodable {
    /// The first record that the reader wanted and can't get.
    pub offset: Offset,
    /// The offset after the record's batch.
    pub next: Offset,
    /// What is wrong.
    pub error: BatchError,
}

impl BatchError {
    /// The error code for clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchError::TooLarge { .. }
            | BatchError::TooManyRecords { .. }
            | BatchError::Codec(CodecError::TooLarge { .. })
            | BatchError::Record { error: RecordError::TooLarge { .. }, .. } => {
                ErrorCode::BatchTooLarge
            }
            BatchError::NotProducible(_) => ErrorCode::Unsupported,
            _ => ErrorCode::InvalidBatch,
        }
    }

    /// The error for clients, found at `stage`. The outcome is rejected.
    pub fn to_detail(&self, stage: Stage) -> ErrorDetail {
        ErrorDetail::rejected(self.code(), stage, self.to_string())
    }
}
