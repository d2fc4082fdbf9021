//! Scans give what a reader would select itself, within their limits.

use super::*;
use crate::batch::{OffsetRecord, decode_records, stamp, validate_records};
use crate::filter::Filter;
use crate::{BatchBuilder, Codec, ProducerId, Record, Term};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

fn record(is_match: bool, time: i64, value_bytes: Option<usize>) -> Record {
    let value = value_bytes.map(|bytes| vec![b'v'; bytes].into());
    let record = Record { timestamp: TimestampMs(time), value, ..Record::default() }.with_key("k");
    record
        .with_header("other", None)
        .with_header("h", Some(if is_match { "yes" } else { "no" }.into()))
}

fn batch(codec: Codec, base: u64, records: &[Record], append_time: Option<TimestampMs>) -> Bytes {
    let mut builder = BatchBuilder::for_stored(codec).producer(ProducerId(7), 1, 30);
    records.iter().for_each(|record| builder.push(record).expect("fits"));
    stamp(&builder.build().expect("records"), Offset(base), Term(2), append_time)
}

fn decoded(batches: &[Bytes]) -> Vec<OffsetRecord> {
    batches
        .iter()
        .flat_map(|batch| decode_records(batch).expect("valid"))
        .map(|found| found.expect("valid"))
        .collect()
}

fn selection() -> Selection {
    Selection::new(Filter::parse(["header.h=yes"]).expect("valid"))
}

fn scan(selection: &Selection) -> Scan<'_> {
    Scan { selection, stop_at: None, bytes_max: MIB, decompressed_max: 32 * MIB }
}

/// Batches with gaps between them.
fn log() -> impl Strategy<Value = Vec<Bytes>> {
    let records = vec((any::<bool>(), 0i64..100, proptest::option::of(0usize..700)), 1..8);
    vec((select(&Codec::ALL[..]), 0u64..3, records, any::<bool>()), 1..5).prop_map(|batches| {
        let mut next = 0;
        let build = |(codec, gap, records, has_append_time): (_, u64, Vec<_>, bool)| {
            let records = Vec::from_iter(
                records.into_iter().map(|(is_match, at, bytes)| record(is_match, at, bytes)),
            );
            let base = next + gap;
            next = base + records.len() as u64;
            batch(codec, base, &records, has_append_time.then_some(TimestampMs(50)))
        };
        batches.into_iter().map(build).collect()
    })
}

proptest! {
    #[test]
    fn scans_that_continue_each_other_give_each_match_once(
        log in log(),
        from in 0u64..6,
        omits_values: bool,
        stop_at in proptest::option::of((40i64..100).prop_map(TimestampMs)),
        bytes_max in select(&[1, 900, MIB][..]),
    ) {
        let selection = Selection { omits_values, ..selection() };
        let (all, passing) = (decoded(&log), Selection { omits_values, ..Selection::default() });
        let (mut next, mut found) = (Offset(from), Vec::new());
        while all.last().is_some_and(|last| last.offset >= next) {
            let rest = Vec::from_iter(log.iter().filter(|b| validate_records(b).expect("valid").next_offset() > next).cloned());
            let scanned = Scan { stop_at, bytes_max, ..scan(&selection) }.run(&rest, next).expect("valid");
            prop_assert!(scanned.next > next && (scanned.bytes <= bytes_max || scanned.batches.len() == 1));
            prop_assert_eq!(scanned.bytes, scanned.batches.iter().map(Bytes::len).sum::<usize>());
            prop_assert_eq!(scanned.timestamp, all.iter().rfind(|r| r.offset < scanned.next).map(|r| r.record.timestamp));
            for batch in &scanned.batches {
                prop_assert!(validate_records(batch).expect("a valid batch").next_offset() <= scanned.next);
            }
            found.extend(decoded(&scanned.batches));
            next = scanned.next;
        }
        let expected = all.into_iter().filter(|r| r.offset.0 >= from).filter_map(|OffsetRecord { offset, record }| {
            let selection = if stop_at.is_some_and(|at| record.timestamp >= at) { &passing } else { &selection };
            selection.apply(record).map(|record| OffsetRecord { offset, record })
        });
        prop_assert_eq!(found, Vec::from_iter(expected));
    }
}

#[test]
fn a_batch_of_matches_keeps_its_bytes() {
    let whole = batch(Codec::Gzip, 5, &[record(true, 2, Some(300)), record(true, 1, None)], None);
    let scanned = scan(&selection()).run(std::slice::from_ref(&whole), Offset(0)).expect("valid");
    assert_eq!(
        (scanned.scanned_bytes, scanned.batches, scanned.is_complete),
        (whole.len(), vec![whole], true)
    );
}

#[test]
fn work_and_memory_are_bounded() {
    let large = |base| batch(Codec::Lz4, base, &[record(false, 1, Some(3 * MIB))], None);
    let (log, selection) = ([large(0), large(1), large(2)], selection());
    let scanned = scan(&selection).run(&log, Offset(0)).expect("valid");
    assert_eq!((scanned.next, scanned.is_complete), (Offset(2), false));
    assert_eq!(
        Scan { decompressed_max: MIB, ..scan(&selection) }.run(&log, Offset(0)),
        Err(Unscannable::TooLarge)
    );
}

#[test]
fn a_scan_ends_before_what_it_cannot_split() {
    let small =
        |base| batch(Codec::None, base, &[record(true, 1, Some(9)), record(false, 1, None)], None);
    let mut damaged = small(2).to_vec();
    damaged[70] ^= 1;
    let huge =
        batch(Codec::Lz4, 2, &[record(true, 1, Some(17 * MIB)), record(false, 1, None)], None);
    let selection = selection();
    for obstacle in [damaged.into(), huge.clone()] {
        let log = [small(0), obstacle];
        let scanned = scan(&selection).run(&log, Offset(0)).expect("the first is valid");
        assert_eq!(
            (scanned.batches.len(), scanned.next, scanned.is_complete),
            (1, Offset(2), false)
        );
        assert_eq!(scan(&selection).run(&log[1..], Offset(2)), Err(Unscannable::Unsplittable));
    }
    let listed =
        scan(&selection.without_values()).run(&[huge], Offset(2)).expect("small without its value");
    assert_eq!(decoded(&listed.batches)[0].record.value, Some("17825792".into()));
}
