//! [`SizeClass`]: whether a topic takes batches and records above 8 MiB.

use crate::limits::{
    BATCH_BYTES_MAX, RECORD_OVERHEAD_BYTES_MAX, STANDARD_BATCH_BYTES_MAX, decompressed_bytes_max,
};

/// The limits on what is written. Readers always take the larger class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SizeClass {
    /// Every version can read it.
    Standard,
    /// Only a topic that asks for it has it.
    Large,
}

impl SizeClass {
    /// The class of a batch of this size, or of a topic with this limit.
    pub const fn of(batch_bytes: usize) -> SizeClass {
        if batch_bytes > STANDARD_BATCH_BYTES_MAX { SizeClass::Large } else { SizeClass::Standard }
    }

    pub const fn batch_bytes_max(self) -> usize {
        match self {
            SizeClass::Standard => STANDARD_BATCH_BYTES_MAX,
            SizeClass::Large => BATCH_BYTES_MAX,
        }
    }

    /// The most bytes of key, value and headers that surely fit into a batch.
    pub const fn content_bytes_max(self) -> usize {
        self.batch_bytes_max() - RECORD_OVERHEAD_BYTES_MAX
    }

    /// The most bytes to which a producer's records may decompress. What is admitted without
    /// compression is admitted with it.
    pub fn decompressed_bytes_max(self, compressed: usize) -> usize {
        decompressed_bytes_max(compressed).max(self.batch_bytes_max())
    }
}
