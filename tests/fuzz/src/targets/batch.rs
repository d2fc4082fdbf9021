//! The record batch: header, checks, records under each codec.

use crate::target::{Fix, Target};
use bytes::Bytes;
use dlog_core::SizeClass::Large;
use dlog_core::batch::{
    BATCH_CRC_START, BATCH_HEADER_BYTES, BATCH_LENGTH_END, BATCH_MAGIC, BatchError, OffsetRecord,
    check_compressed, check_records, decode_records, greatest_timestamp, stamp,
    stamp_max_timestamp, timestamps, validate, validate_records,
};
use dlog_core::limits::MIB;
use dlog_core::{
    BatchBuilder, BatchHeader, BatchLimits, Codec, CodecError, Offset, ProducerId, Record, Term,
    TimestampMs, copy,
};

pub(super) const BATCH: Target =
    Target { name: "batch", seeds, fix: Fix::InPlace(fix), check, memory: 48 * MIB, runs: 24_000 };

/// Batches of a few records under each codec, with and without a producer.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for codec in Codec::ALL {
        for (records, producer) in [(1u8, false), (6, true), (40, false)] {
            let mut builder = BatchBuilder::new(codec);
            if producer {
                builder = builder.producer(ProducerId(7), 1, 300);
            }
            for number in 0..records {
                let record = Record::new(
                    TimestampMs(1000 + i64::from(number % 5)),
                    vec![b'v'; usize::from(number)],
                );
                let record =
                    if number % 2 == 0 { record.with_key(format!("k{number}")) } else { record };
                let record = if number % 3 == 1 { record.with_header("h", None) } else { record };
                builder.push(&record).expect("fits");
            }
            let batch = builder.build().expect("has records");
            let append_time = (records == 6).then_some(TimestampMs(2000));
            seeds.push(stamp(&batch, Offset(u64::from(records)), Term(3), append_time).to_vec());
        }
    }
    seeds
}

/// Length, magic and CRC.
pub(super) fn fix(batch: &mut [u8]) {
    if batch.len() < BATCH_HEADER_BYTES {
        return;
    }
    let length = (batch.len() - BATCH_LENGTH_END) as u32;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[16] = BATCH_MAGIC as u8;
    let crc = crc32c::crc32c(&batch[BATCH_CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

fn check(input: &[u8]) -> bool {
    let bytes = Bytes::copy_from_slice(input);
    if let Ok(header) = BatchHeader::decode(input) {
        assert_eq!(
            header.encode(),
            input[..BATCH_HEADER_BYTES],
            "the header is written as it was read"
        );
    }
    check_copy(input);
    let Ok(sent) = validate(input, BatchLimits::HARD) else {
        assert!(validate_records(input).is_err());
        return false;
    };
    let admitted = check_records(&sent, input, Large, usize::MAX);
    // Readers go on beyond the limit of admission, with more memory than a run may take.
    if matches!(admitted, Err(BatchError::Codec(CodecError::TooLarge { .. }))) {
        return false;
    }
    let stored = decode_records(&bytes)
        .and_then(|records| records.collect::<Result<Vec<OffsetRecord>, _>>());
    check_times(&sent, input, stored.as_deref().unwrap_or_default());
    let Ok(greatest) = admitted else { return false };
    check_compressed(&sent, input, Large).expect("what decompresses has a valid framing");
    let bytes = stamp_max_timestamp(input, greatest);
    let header = validate_records(&bytes).expect("a repaired batch is valid");
    assert_eq!(greatest_timestamp(&header, &bytes), greatest);
    let records = stored.expect("what is admitted can be read");
    assert_eq!(records.len(), header.record_count as usize);
    assert_eq!(records.last().map(|last| last.offset.plus(1)), Some(header.next_offset()));
    check_skipping(&bytes, &records);
    check_again(&header, &records);
    if header.base_offset <= Offset::MAX {
        let stamped = stamp(input, Offset(5), Term(9), Some(TimestampMs(77)));
        let header = validate_records(&stamped).expect("a stamp leaves it valid");
        assert_eq!((header.base_offset, header.term()), (Offset(5), Some(Term(9))));
    }
    true
}

/// What a mirror makes of any bytes, a node takes.
fn check_copy(input: &[u8]) {
    let header = BatchHeader::decode(input);
    let is_huge = |header: &BatchHeader| {
        matches!(
            check_records(header, input, Large, usize::MAX),
            Err(BatchError::Codec(CodecError::TooLarge { .. }))
        )
    };
    if header.as_ref().is_ok_and(is_huge) {
        return;
    }
    let mut end = Offset(header.map_or(0, |header| header.base_offset.0 | 1));
    for (header, batch) in
        copy::convert(input, end, Vec::new(), Large).map_or(Vec::new(), |copy| copy.batches)
    {
        assert_eq!(validate(&batch, BatchLimits::HARD), Ok(header));
        end = copy::end_after(end, &header).expect("offsets rise");
    }
}

/// A search by time sees the times that a reader sees.
fn check_times(header: &BatchHeader, batch: &[u8], records: &[OffsetRecord]) {
    let times: Vec<(Offset, TimestampMs)> = timestamps(header, batch).collect();
    assert!(times.len() <= header.record_count as usize);
    // Zstd's streaming decoder refuses a frame that asks for a window above 128 MiB.
    assert!(times.len() >= records.len() || header.codec() == Codec::Zstd);
    for (time, found) in times.iter().zip(records) {
        assert_eq!(*time, (found.offset, found.record.timestamp));
    }
}

/// Passing over records gives the others as they are.
fn check_skipping(bytes: &Bytes, records: &[OffsetRecord]) {
    let middle = records.len() / 2;
    let mut rest = decode_records(bytes).expect("read before");
    rest.skip_to(records[middle].offset).expect("read before");
    let rest: Result<Vec<OffsetRecord>, _> = rest.collect();
    assert_eq!(rest.as_deref(), Ok(&records[middle..]));
}

/// The records, built into a batch again, are the same.
fn check_again(header: &BatchHeader, records: &[OffsetRecord]) {
    let mut builder = BatchBuilder::new(header.codec());
    for found in records {
        // A record may be too far from the first in time for a batch whose base it is.
        if builder.push(&found.record).is_err() {
            return;
        }
    }
    let batch = stamp(&builder.build().expect("has records"), header.base_offset, Term(1), None);
    let again: Result<Vec<OffsetRecord>, _> = decode_records(&batch).expect("own bytes").collect();
    assert!(again.as_deref() == Ok(records), "other records than were written");
}
