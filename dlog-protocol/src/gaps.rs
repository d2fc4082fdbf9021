//! Gaps in a log's offsets, as a consume stream shows them.
//!
//! Compaction leaves gaps between batches, and so do the markers and aborted batches of
//! transactions. Versions 0.1 and 0.2 of `dlog-client` take a gap for damage, so a node covers it
//! with *fillers* for them: control batches that are only a header.
//! Their record count is the number of offsets that they cover. They claim to be compressed,
//! because only then may a batch have more records than bytes, and no client decompresses a control
//! batch.

use bytes::Bytes;
use dlog_core::batch::{Attributes, BATCH_HEADER_BYTES, BATCH_LENGTH_END, stamp_max_timestamp};
use dlog_core::limits::RECORDS_PER_BATCH_MAX;
use dlog_core::{BatchHeader, Codec, Offset, TimestampMs};
use std::ops::Range;

impl crate::v1::PartitionOffsets {
    /// A reader before this offset has lost records. From it to the log start, all offsets were
    /// hidden.
    pub fn lost_below(&self) -> u64 {
        self.log_start.saturating_sub(self.hidden_below_start)
    }
}

/// The fillers that cover a gap, each with the offset after it.
pub fn fillers(Range { start, end }: Range<Offset>) -> impl Iterator<Item = (Bytes, Offset)> {
    (start.0..end.0).step_by(RECORDS_PER_BATCH_MAX as usize).map(move |base| {
        let offsets = (end.0 - base).min(RECORDS_PER_BATCH_MAX.into()) as u32;
        let header = BatchHeader {
            base_offset: Offset(base),
            batch_length: (BATCH_HEADER_BYTES - BATCH_LENGTH_END) as u32,
            leader_epoch: -1,
            crc: 0,
            attributes: Attributes { codec: Codec::Gzip, control: true, ..Attributes::default() },
            last_offset_delta: offsets - 1,
            base_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: offsets,
        };
        // Stamping computes the CRC.
        (stamp_max_timestamp(&header.encode(), TimestampMs::NONE), header.next_offset())
    })
}

/// Whether a batch only covers a gap.
pub fn is_filler(header: &BatchHeader) -> bool {
    header.is_control() && header.total_bytes() == BATCH_HEADER_BYTES
}

/// The number of records that these batches have at `from` or later.
pub fn records_from(batches: &[Bytes], from: Offset) -> u64 {
    let headers = batches.iter().filter_map(|batch| BatchHeader::decode(batch).ok());
    let records =
        |header: BatchHeader| header.next_offset().0.saturating_sub(header.base_offset.max(from).0);
    headers.filter(|header| !is_filler(header)).map(records).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::{BatchLimits, stamp, validate};
    use dlog_core::{BatchBuilder, Record, Term};

    #[test]
    fn fillers_are_valid_batches_that_cover_their_gap_exactly() {
        for (length, count) in [(0, 0), (1, 1), (262_144, 1), (262_145, 2), (1_000_000, 4)] {
            let (gap, mut next) = (Offset(7)..Offset(7 + length), Offset(7));
            assert_eq!(fillers(gap.clone()).count(), count);
            for (filler, end) in fillers(gap.clone()) {
                let header = validate(&filler, BatchLimits::HARD).expect("valid");
                assert!(is_filler(&header) && header.check_producible().is_err());
                assert_eq!((header.base_offset, header.next_offset()), (next, end));
                next = end;
            }
            assert_eq!(next, gap.end);
        }
    }

    #[test]
    fn neither_gaps_nor_fillers_are_records() {
        let three_at = |base| {
            let mut builder = BatchBuilder::new(Codec::None);
            (0..3).for_each(|_| builder.push(&Record::new(TimestampMs(1), "v")).expect("fits"));
            stamp(&builder.build().expect("a batch"), Offset(base), Term(1), None)
        };
        let (filler, _) = fillers(Offset(3)..Offset(10)).next().expect("one");
        let batches = [three_at(0), filler, three_at(10), three_at(50)];
        assert_eq!(
            [0, 2, 5, 11, 53].map(|from| records_from(&batches, Offset(from))),
            [9, 7, 6, 5, 0]
        );
    }
}
