//! Filters: conditions as text, any value, and the scan of any batch.

use crate::target::{Fix, Target};
use crate::targets::batch;
use bytes::Bytes;
use dlog_core::batch::{OffsetRecord, decode_records, validate};
use dlog_core::filter::scan::Scan;
use dlog_core::filter::{Condition, Filter, Selection};
use dlog_core::limits::MIB;
use dlog_core::{BatchLimits, Offset, Record, TimestampMs};

pub(super) const FILTER: Target =
    Target { name: "filter", seeds, fix: Fix::InPlace(fix), check, memory: 48 * MIB, runs: 12_000 };

/// A condition on each line, a zero byte, and then a value or a batch.
fn seeds() -> Vec<Vec<u8>> {
    let json = br#"{"a":{"b":[1,-2.5e3,"x\u00e9"]},"c/d":null,"e":"JFK","f":18446744073709551615}"#;
    let texts = [
        "/a/b/1 <= -25e2\n/a/b/2=\"xé\"\n/c~1d=null",
        "/e!=LGA\n/f>1e19\nvalue*=JFK",
        "/a!=1\nkey^=",
    ];
    let values = texts.map(|text| [text.as_bytes(), b"\0", json].concat());
    let batches = ["key^=k", "header.h", "value*=vv\nkey=k4"]
        .into_iter()
        .cycle()
        .zip(batch::seeds().into_iter().step_by(2));
    values
        .into_iter()
        .chain(batches.map(|(text, batch)| [text.as_bytes(), b"\0", &batch].concat()))
        .collect()
}

fn fix(input: &mut [u8]) {
    if let Some(at) =
        input.iter().position(|byte| *byte == 0).filter(|at| input.get(at + 1) != Some(&b'{'))
    {
        batch::fix(&mut input[at + 1..]);
    }
}

fn check(input: &[u8]) -> bool {
    let Some(at) = input.iter().position(|byte| *byte == 0) else { return false };
    let Ok(filter) = Filter::parse(String::from_utf8_lossy(&input[..at]).lines()) else {
        return false;
    };
    assert_eq!(
        Filter::parse(filter.conditions().iter().map(Condition::to_string)).as_ref(),
        Ok(&filter)
    );
    let rest = Bytes::copy_from_slice(&input[at + 1..]);
    let record = Record::new(TimestampMs(1), rest.clone());
    let alone =
        |condition: &Condition| Filter::new([condition.clone()]).expect("one").matches(&record);
    assert_eq!(
        filter.matches(&record),
        filter.conditions().iter().all(alone),
        "conditions are independent"
    );
    let selection = Selection::new(filter);
    check_scan(&selection, &rest);
    check_scan(&selection.without_values(), &rest);
    true
}

/// As far as a node's scan gets, it selects what a client would.
fn check_scan(selection: &Selection, batch: &Bytes) {
    let scan = Scan { selection, stop_at: None, bytes_max: 300, decompressed_max: 8 * MIB };
    let Ok(scanned) = scan.run(std::slice::from_ref(batch), Offset::ZERO) else { return };
    let records =
        |batch: &Bytes| match validate(batch, BatchLimits::HARD).expect("valid").is_control() {
            true => Vec::new(),
            false => decode_records(batch).expect("it was scanned").map_while(Result::ok).collect(),
        };
    let passed = records(batch).into_iter().filter(|found| found.offset < scanned.next);
    let expected = passed
        .filter_map(|found| Some(OffsetRecord { record: selection.apply(found.record)?, ..found }));
    assert!(scanned.batches.iter().flat_map(records).eq(expected));
}
