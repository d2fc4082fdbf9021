//! Gaps in a log's offsets, as a consume stream shows them.
//!
//! Compaction leaves gaps between batches, and so do the markers and aborted batches of
//! transactions.

use bytes::Bytes;
use dlog_core::{BatchHeader, Offset};

impl crate::v1::PartitionOffsets {
    /// A reader before this offset has lost records. From it to the log start, all offsets were
    /// hidden.
    pub fn lost_below(&self) -> u64 {
        self.log_start.saturating_sub(self.hidden_below_start)
    }
}

/// The number of records that these batches have at `from` or later.
pub fn records_from(batches: &[Bytes], from: Offset) -> u64 {
    let headers = batches.iter().filter_map(|batch| BatchHeader::decode(batch).ok());
    let records =
        |header: BatchHeader| header.next_offset().0.saturating_sub(header.base_offset.max(from).0);
    headers.map(records).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::stamp;
    use dlog_core::{BatchBuilder, Codec, Record, Term, TimestampMs};

    #[test]
    fn gaps_are_no_records() {
        let three_at = |base| {
            let mut builder = BatchBuilder::new(Codec::None);
            (0..3).for_each(|_| builder.push(&Record::new(TimestampMs(1), "v")).expect("fits"));
            stamp(&builder.build().expect("a batch"), Offset(base), Term(1), None)
        };
        let batches = [three_at(0), three_at(10), three_at(50)];
        assert_eq!(
            [0, 2, 5, 11, 53].map(|from| records_from(&batches, Offset(from))),
            [9, 7, 6, 5, 0]
        );
    }
}
