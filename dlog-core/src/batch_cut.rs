//! Removes the records below the log start from the batch that holds it. A node keeps and sends
//! that batch whole.

use crate::batch::{BatchError, BatchHeader, TimestampType, decode_records, stamp};
use crate::limits::STANDARD_BATCH_BYTES_MAX;
use crate::{BatchBuilder, Offset, Term};
use bytes::Bytes;

/// The batch's records from `from` on, with their offsets, timestamps and codec. The result has
/// more than one batch only if the records, uncompressed, exceed 8 MiB, or if a record
/// is above a limit.
///
/// # Errors
/// If the records can't be decoded.
pub fn from_offset(batch: &Bytes, from: Offset) -> Result<Vec<(BatchHeader, Bytes)>, BatchError> {
    let mut records = decode_records(batch)?;
    let header = *records.header();
    records.skip_to(from)?;
    let append_time =
        (header.timestamp_type() == TimestampType::Append).then_some(header.max_timestamp);
    let finish =
        |builder: BatchBuilder, base: Offset| -> Result<(BatchHeader, Bytes), BatchError> {
            let bytes =
                stamp(&builder.build()?, base, header.term().unwrap_or(Term::ZERO), append_time);
            Ok((BatchHeader::decode(&bytes)?, bytes))
        };
    let mut batches = Vec::new();
    let mut builder = BatchBuilder::new(header.codec());
    let mut base = from;
    for found in records {
        let found = found?;
        if builder.estimated_bytes_with(&found.record) > STANDARD_BATCH_BYTES_MAX
            || builder.push(&found.record).is_err()
        {
            let mut next = BatchBuilder::new(header.codec());
            if next.push(&found.record).is_err() {
                // An earlier version has stored a record above the limits of admission.
                next = BatchBuilder::for_stored(header.codec());
                next.push(&found.record)?;
            }
            let full = std::mem::replace(&mut builder, next);
            if !full.is_empty() {
                batches.push(finish(full, base)?);
            }
            base = found.offset;
        }
    }
    batches.push(finish(builder, base)?);
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{OffsetRecord, validate_records};
    use crate::{Codec, Record, TimestampMs};

    fn records(batch: &Bytes) -> Vec<OffsetRecord> {
        decode_records(batch).expect("a batch").collect::<Result<_, _>>().expect("records")
    }

    #[test]
    fn a_record_above_the_limits_of_admission_is_kept() {
        let mut builder = BatchBuilder::for_stored(Codec::Zstd);
        for bytes in [1, 1, 17_000_000, 1] {
            builder.push(&Record::new(TimestampMs(5), vec![b'a'; bytes])).expect("no limits");
        }
        let whole = builder.build().expect("small when compressed");
        for from in [1, 2] {
            let cut = from_offset(&whole, Offset(from)).expect("cut");
            let rest: Vec<OffsetRecord> =
                cut.iter().flat_map(|(_, batch)| records(batch)).collect();
            assert!(rest == records(&whole)[from as usize..]);
        }
    }

    #[test]
    fn the_remaining_records_are_unchanged() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            for append_time in [None, Some(TimestampMs(99))] {
                let mut builder = BatchBuilder::new(codec);
                for number in 0..5 {
                    let record =
                        Record::new(TimestampMs(50 - number), format!("value {number}").repeat(50));
                    builder.push(&record.with_key("k").with_header("h", None)).expect("fits");
                }
                let whole =
                    stamp(&builder.build().expect("a batch"), Offset(10), Term(3), append_time);
                let [(header, rest)] = &from_offset(&whole, Offset(12)).expect("cut")[..] else {
                    panic!("one batch")
                };
                assert_eq!(records(rest), records(&whole)[2..]);
                assert_eq!((header.codec(), header.term()), (codec, Some(Term(3))));
                assert_eq!(header.timestamp_type() == TimestampType::Append, append_time.is_some());
                assert!(append_time.is_some() || validate_records(rest).is_ok());
            }
        }
    }
}
