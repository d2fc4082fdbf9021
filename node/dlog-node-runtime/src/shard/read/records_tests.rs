//! The pure steps from a read to a chunk; whole streams are tested against real replicas elsewhere.

use bytes::Bytes;
use dlog_core::{BatchBuilder, Codec, Offset, Record, Term, TimestampMs, batch};
use dlog_shard::read::trim;
use dlog_storage::BatchRead;

fn batch_at(base: u64, records: u32) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..records {
        builder.push(&Record::new(TimestampMs(1), &b"v"[..])).expect("fits");
    }
    batch::stamp(&builder.build().expect("records"), Offset(base), Term(1), None)
}

#[test]
fn batches_beyond_the_end_are_left_out() {
    let read = || BatchRead {
        batches: vec![batch_at(0, 3), batch_at(3, 3), batch_at(6, 2)],
        next: Offset(8),
        aborts: Vec::new(),
        from_cache: true,
    };
    let ends: Vec<(usize, u64)> =
        [None, Some(9), Some(8), Some(7), Some(6), Some(4), Some(3), Some(1)]
            .into_iter()
            .map(|until| trim(read(), until.map(Offset)))
            .map(|read| (read.batches.len(), read.next.0))
            .collect();
    assert_eq!(ends, [(3, 8), (3, 8), (3, 8), (3, 8), (2, 6), (2, 6), (1, 3), (1, 3)]);
}

#[test]
fn an_end_inside_a_gap_is_reached() {
    let read = || BatchRead {
        batches: vec![batch_at(10, 2), batch_at(20, 2)],
        next: Offset(22),
        aborts: Vec::new(),
        from_cache: true,
    };
    let ends = [5, 10, 11, 15, 20, 21].map(|until| trim(read(), Some(Offset(until))));
    assert_eq!(
        ends.map(|read| (read.batches.len(), read.next.0)),
        [(0, 5), (0, 10), (1, 12), (1, 15), (1, 20), (2, 22)]
    );
}
