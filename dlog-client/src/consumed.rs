//! [`ConsumedRecord`]: what consumers return.

use dlog_core::{Offset, Record};

/// A record with its partition and offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The partition that the record was read from, numbered from 0.
    pub partition: u32,
    /// The record's offset in that partition. To resume after it, start at this offset plus one.
    pub offset: Offset,
    /// Key, value, headers and timestamp, already decompressed.
    pub record: Record,
}
