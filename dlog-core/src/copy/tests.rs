//! Batches as Kafka's cleaner and its transactions leave them, and the calls that copy them.

use super::*;
use crate::SizeClass::{Large, Standard};
use crate::batch::{
    Attributes, BATCH_HEADER_BYTES, BATCH_LENGTH_END, decode_records, validate_records,
    write_header,
};
use crate::limits::MIB;
use crate::{BatchError, Record};
use proptest::prelude::*;

/// A batch of producer 7 with a record at each of these offsets, whose time stamp is the offset
/// too.
fn source(offsets: &[u64], value_bytes: usize, attributes: Attributes) -> Vec<u8> {
    let (base, last) = (offsets[0], offsets[offsets.len() - 1]);
    let base_timestamp = TimestampMs(if attributes.delete_horizon { 9_000 } else { base as i64 });
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    for offset in offsets {
        let (time, delta) = (*offset as i64 - base_timestamp.0, (offset - base) as i64);
        let record = Record::new(base_timestamp, vec![1; value_bytes]);
        record.encode(&mut bytes, record.body_bytes(time, delta), time, delta);
    }
    let header = BatchHeader {
        base_offset: Offset(base),
        batch_length: (bytes.len() - BATCH_LENGTH_END) as u32,
        leader_epoch: 3,
        crc: 0,
        attributes,
        last_offset_delta: (last - base) as u32,
        base_timestamp,
        max_timestamp: TimestampMs(last as i64),
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        record_count: offsets.len() as u32,
    };
    write_header(&mut bytes, header);
    bytes
}

fn plain(offsets: &[u64]) -> Vec<u8> {
    source(offsets, 3, Attributes::default())
}

/// The offsets in each converted batch, and the next offset.
fn offsets(fetched: &[u8], from: u64, aborts: &[u64]) -> (Vec<Vec<u64>>, u64) {
    let aborts = aborts.iter().map(|first| (Offset(*first), ProducerId(7))).collect();
    let converted = convert(fetched, Offset(from), aborts, Standard).expect("fit");
    let of_batch = |(header, batch): &(BatchHeader, Bytes)| {
        assert_eq!(validate_records(batch), Ok(*header));
        assert_eq!((header.producer(), header.attributes), (None, Attributes::default()));
        assert!(header.greatest_timestamp().is_some());
        let records = decode_records(batch).expect("valid").flatten();
        records
            .inspect(|it| assert_eq!(it.record.timestamp.0, it.offset.0 as i64))
            .map(|it| it.offset.0)
            .collect()
    };
    (converted.batches.iter().map(of_batch).collect(), converted.next.0)
}

#[test]
fn holes_the_position_a_horizon_and_the_size_limit_rebuild_a_batch() {
    assert_eq!(
        offsets(&plain(&[3, 4, 6, 9, 10]), 0, &[]),
        (vec![vec![3, 4], vec![6], vec![9, 10]], 11)
    );
    assert_eq!(offsets(&plain(&[3, 4, 5]), 4, &[]), (vec![vec![4, 5]], 6));
    let horizon = Attributes { delete_horizon: true, ..Attributes::default() };
    assert_eq!(offsets(&source(&[3, 4], 3, horizon), 0, &[]), (vec![vec![3, 4]], 5));
    assert_eq!(
        offsets(&source(&[0, 1], 5 * MIB, Attributes::default()), 0, &[]),
        (vec![vec![0], vec![1]], 2)
    );
}

#[test]
fn an_abort_lasts_until_its_producers_next_marker() {
    let one = |offset, control| {
        source(&[offset], 3, Attributes { transactional: true, control, ..Default::default() })
    };
    let log = [
        one(0, false),
        one(1, true),
        one(2, false),
        plain(&[3]),
        one(4, true),
        one(5, false),
        one(6, true),
    ];
    assert_eq!(offsets(&log.concat(), 0, &[2]), (vec![vec![0], vec![3], vec![5]], 7));
    assert_eq!(offsets(&log.concat(), 0, &[5, 0]), (vec![vec![2], vec![3]], 7));
}

#[test]
fn the_batches_before_a_cut_or_unfit_one_are_copied() {
    let (mut damaged, mut old) = (plain(&[1]), plain(&[1]));
    (damaged[BATCH_HEADER_BYTES], old[16]) = (0, 1);
    let huge = source(&[1], 8 * MIB, Attributes::default());
    for second in [&plain(&[1])[..30], &damaged, &old, &huge] {
        assert_eq!(offsets(&[&plain(&[0]), second].concat(), 0, &[]), (vec![vec![0]], 1));
    }
    let error = |batch| convert(batch, Offset(1), Vec::new(), Standard).expect_err("unfit").error;
    assert!(matches!(error(&damaged), BatchError::Checksum { .. }));
    assert_eq!(
        (error(&old), error(&huge).code()),
        (BatchError::Magic(1), crate::ErrorCode::BatchTooLarge)
    );
}

#[test]
fn skipping_an_unfit_batch_gives_up_no_more_than_it_must() {
    let skipped = |batch: &[u8]| {
        let (rest, skipped) =
            convert(batch, Offset(1), Vec::new(), Standard).expect_err("unfit").skip(Offset(9));
        let kept = Vec::from_iter(rest.batches.iter().map(|(header, _)| header.base_offset.0));
        (kept, Vec::from_iter(skipped.into_iter().flatten()), rest.next.0)
    };
    let mut mixed = source(&[1, 2, 3], 3, Attributes::default());
    let header = BatchHeader::decode(&mixed).expect("a header");
    mixed.truncate(BATCH_HEADER_BYTES);
    for (delta, bytes) in (0..).zip([3, 8 * MIB, 3]) {
        let record = Record::new(TimestampMs(1), vec![1; bytes]);
        record.encode(&mut mixed, record.body_bytes(delta, delta), delta, delta);
    }
    let batch_length = (mixed.len() - BATCH_LENGTH_END) as u32;
    write_header(&mut mixed, BatchHeader { batch_length, ..header });
    assert_eq!(skipped(&mixed), (vec![1, 3], vec![2], 4));
    assert_eq!(convert(&mixed, Offset(1), Vec::new(), Large).expect("fit").batches.len(), 3);
    let mut damaged = plain(&[1, 700]);
    damaged[BATCH_HEADER_BYTES] = 0;
    assert_eq!(skipped(&damaged), (vec![], Vec::from_iter(1..9), 9));
}

#[test]
fn a_long_gap_takes_several_calls() {
    let far = 2 * GAP_MAX + 9;
    let batches =
        convert(&[plain(&[0]), plain(&[far])].concat(), Offset::ZERO, Vec::new(), Standard)
            .expect("fit")
            .batches;
    let mut backlog =
        Backlog { end: Offset::ZERO, batches: batches.into(), reach: Offset(far + 5) };
    let calls =
        std::iter::from_fn(|| backlog.next_call().inspect(|(_, end)| backlog.appended(*end)));
    let calls = Vec::from_iter(calls.map(|(batches, end)| (batches.len(), end.0)));
    assert_eq!(calls, [(1, GAP_MAX + 1), (0, 2 * GAP_MAX + 1), (1, far + 5)]);
}

proptest! {
    #[test]
    fn exactly_the_records_from_the_position_on_are_copied(
        all in prop::collection::btree_set(0..60u64, 1..40),
        (in_batch, from) in (1..9usize, 0..60u64),
    ) {
        let fetched = Vec::from_iter(Vec::from_iter(all.clone()).chunks(in_batch).flat_map(plain));
        prop_assert_eq!(offsets(&fetched, from, &[]).0.concat(), Vec::from_iter(all.range(from..).copied()));
    }

    #[test]
    fn a_garbled_batch_with_a_right_checksum_gives_only_valid_ones(at: prop::sample::Index, byte: u8) {
        let mut fetched = plain(&[3, 4, 6, 9]);
        *at.get_mut(&mut fetched) = byte;
        let fetched = batch::stamp_max_timestamp(&fetched, TimestampMs(9));
        for (header, batch) in convert(&fetched, Offset(4), Vec::new(), Standard).map_or(Vec::new(), |it| it.batches) {
            prop_assert_eq!(batch::validate(&batch, crate::BatchLimits::HARD), Ok(header));
        }
    }
}
