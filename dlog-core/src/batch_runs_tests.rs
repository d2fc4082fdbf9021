//! Runs have exactly the records that stay, unchanged.

use super::*;
use crate::batch::{OffsetRecord, validate_records};
use crate::{BatchBuilder, ProducerId, Record, Term};
use proptest::prelude::*;

fn stored(codec: Codec, records: &[Record], append_time: Option<TimestampMs>) -> Bytes {
    let mut builder = BatchBuilder::for_stored(codec).producer(ProducerId(7), 2, i32::MAX - 3);
    records.iter().for_each(|record| builder.push(record).expect("it fits"));
    batch::stamp(&builder.build().expect("built"), Offset(100), Term(5), append_time)
}

fn records_of(batch: &Bytes) -> Vec<OffsetRecord> {
    decode_records(batch).expect("a batch").map(|record| record.expect("a record")).collect()
}

fn record() -> impl Strategy<Value = Record> {
    let field =
        || proptest::option::of(proptest::collection::vec(0u8..3, 0..300).prop_map(Bytes::from));
    (0i64..1 << 42, field(), field(), field()).prop_map(|(time, key, value, header)| {
        Record { timestamp: TimestampMs(time), key, value, headers: Vec::new() }
            .with_header("h", header)
    })
}

proptest! {
    #[test]
    fn runs_keep_records_producer_and_term(
        records in proptest::collection::vec((record(), proptest::bool::weighted(0.8)), 1..30),
        codec in proptest::sample::select(&Codec::ALL[..]),
        append_time in proptest::option::of((0i64..1 << 42).prop_map(TimestampMs)),
    ) {
        let (records, staying): (Vec<Record>, Vec<bool>) = records.into_iter().unzip();
        let stays = |offset: Offset| staying[offset.since(Offset(100)) as usize];
        let batch = stored(codec, &records, append_time);
        let split = SplitBatch::parse(&batch).expect("readable");
        let keys: Vec<_> = split.records().map(|record| (record.key, record.has_value)).collect();
        prop_assert_eq!(keys, records.iter().map(|r| (r.key.as_deref(), r.value.is_some())).collect::<Vec<_>>());

        let runs = split.runs(stays);
        let expected: Vec<_> = records_of(&batch).into_iter().filter(|record| stays(record.offset)).collect();
        prop_assert_eq!(runs.iter().flat_map(|(_, run)| records_of(run)).collect::<Vec<_>>(), expected);
        prop_assert!(runs.windows(2).all(|two| two[0].0.next_offset() < two[1].0.base_offset), "runs are maximal");
        for (header, run) in runs {
            prop_assert_eq!(validate_records(&run), Ok(header));
            let sequence = ProducerSequence::advance(i32::MAX - 3, header.base_offset.since(Offset(100)) as u32);
            prop_assert_eq!((header.term(), header.producer_id, header.base_sequence), (Some(Term(5)), 7, sequence));
        }
    }
}

#[test]
fn a_long_run_is_split_and_keeps_its_codec() {
    let records = vec![Record::new(TimestampMs(1), vec![7; 400 * KIB]); 6];
    let runs = SplitBatch::parse(&stored(Codec::Lz4, &records, None))
        .expect("readable")
        .runs(|at| at > Offset(100));
    let shapes: Vec<_> =
        runs.iter().map(|(header, _)| (header.record_count, header.codec())).collect();
    assert_eq!(shapes, [(2, Codec::Lz4), (2, Codec::Lz4), (1, Codec::Lz4)]);
}

#[test]
fn timestamps_that_are_too_far_apart_end_a_run() {
    let records = [0, i64::MIN + 1, i64::MAX].map(|time| Record::new(TimestampMs(time), "v"));
    let batch = stored(Codec::None, &records, None);
    let runs = SplitBatch::parse(&batch).expect("readable").runs(|at| at > Offset(100));
    assert_eq!(
        runs.iter().flat_map(|(_, run)| records_of(run)).collect::<Vec<_>>(),
        records_of(&batch)[1..]
    );
}

#[test]
fn a_record_that_fits_only_compressed_keeps_its_batch_whole() {
    let large = Record::new(TimestampMs(1), vec![0; BATCH_BYTES_MAX]);
    assert!(SplitBatch::parse(&stored(Codec::Zstd, std::slice::from_ref(&large), None)).is_some());
    assert!(SplitBatch::parse(&stored(Codec::Zstd, &[large, Record::default()], None)).is_none());
}
