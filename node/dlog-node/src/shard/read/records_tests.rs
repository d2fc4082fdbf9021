//! The pure steps from a read to a chunk; whole streams are tested against real replicas elsewhere.

use super::filling;
use super::records::stored;
use bytes::Bytes;
use dlog_core::limits::MIB;
use dlog_core::transaction::{Abort, Marker, ProducerEpoch};
use dlog_core::{
    BatchBuilder, BatchHeader, BatchLimits, Codec, Offset, ProducerId, Record, Term, TimestampMs,
    batch,
};
use dlog_memory::Pool;
use dlog_protocol::gaps;
use dlog_shard::read::{drop_hidden, trim};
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

/// The position of `dlog-client` 0.2.0, with its rules for the batches of an answer.
struct ReleasedPosition {
    next: u64,
    until: u64,
}

impl ReleasedPosition {
    fn take(&mut self, batches: &[Bytes], offsets: &mut Vec<u64>) {
        for bytes in batches {
            let header = batch::validate(bytes, BatchLimits::HARD).expect("it checks every batch");
            let (first, end) = (header.base_offset.0, header.next_offset().0);
            assert!(
                first <= self.next && self.next < end,
                "at {}, a batch has offsets {first} to {end}",
                self.next
            );
            if !header.is_control() {
                let mut records = batch::decode_records(bytes).expect("records");
                records.skip_to(Offset(self.next)).expect("records");
                for offset in records.map(|found| found.expect("a record").offset.0) {
                    if offset >= self.until {
                        self.next = offset;
                        return;
                    }
                    offsets.push(offset);
                }
            }
            self.next = end;
        }
    }
}

/// What a log with these batches returns at `from`, without a limit on bytes.
fn read_at(log: &[Bytes], from: u64) -> BatchRead {
    let end = |bytes: &Bytes| BatchHeader::decode(bytes).expect("a batch").next_offset();
    let batches: Vec<Bytes> = log.iter().filter(|bytes| end(bytes).0 > from).cloned().collect();
    BatchRead {
        next: batches.last().map_or(Offset(from), end),
        batches,
        aborts: Vec::new(),
        from_cache: false,
    }
}

#[test]
fn a_released_client_crosses_gaps_from_every_start_to_every_end() {
    const FAR: u64 = 1_000_007;
    // A gap at the log start, one of a single offset, and one of a million.
    let log = [batch_at(2, 2), batch_at(5, 2), batch_at(FAR, 3)];
    let existing = [2, 3, 5, 6, FAR, FAR + 1, FAR + 2];
    let places = Vec::from_iter((0..9).chain([262_151, 500_000]).chain(FAR - 1..=FAR + 3));
    let pool = Pool::new(64 * MIB);
    for (from, until) in
        places.iter().flat_map(|from| places.iter().map(move |until| (*from, *until)))
    {
        for bytes_max in [1, 200, MIB] {
            let (mut position, mut offsets) = (ReleasedPosition { next: from, until }, Vec::new());
            while position.next < until {
                let (at, mut memory) = (position.next, pool.reservation());
                let read = trim(read_at(&log, at), Some(Offset(until)));
                let read = filling::fill(read, Offset(at), bytes_max, &mut memory);
                position.take(&read.batches, &mut offsets);
                assert!(
                    position.next > at && position.next == read.next.0.min(until),
                    "{from}..{until} at {at}"
                );
            }
            let wanted = Vec::from_iter(
                existing.into_iter().filter(|offset| (from..until).contains(offset)),
            );
            assert_eq!(offsets, wanted, "{from}..{until}");
        }
    }
}

#[test]
fn a_released_client_gets_neither_markers_nor_aborted_records() {
    let producer = ProducerEpoch { id: ProducerId(7), epoch: 0 };
    let pair = |base| {
        let mut builder = BatchBuilder::new(Codec::None).producer(producer.id, producer.epoch, 0);
        builder.set_transactional(true);
        (0..2).for_each(|_| builder.push(&Record::new(TimestampMs(1), "v")).expect("fits"));
        batch::stamp(&builder.build().expect("records"), Offset(base), Term(1), None)
    };
    let marker = |at, commits| {
        batch::stamp(
            &Marker { producer, number: 1, commits }.batch(TimestampMs(1)),
            Offset(at),
            Term(1),
            None,
        )
    };
    let log = [
        pair(0),
        batch_at(2, 1),
        marker(3, false),
        pair(4),
        marker(6, true),
        pair(7),
        marker(9, false),
    ];
    let abort = |(first, marker)| Abort {
        producer: producer.id,
        first: Offset(first),
        marker: Offset(marker),
    };
    let pool = Pool::new(64 * MIB);
    for (from, until) in (0..10).flat_map(|from| (from..=10).map(move |until| (from, until))) {
        for bytes_max in [1, MIB] {
            let (mut position, mut offsets) = (ReleasedPosition { next: from, until }, Vec::new());
            while position.next < until {
                let (at, aborts) = (position.next, [(0, 3), (7, 9)].map(abort).into());
                let mut read = trim(BatchRead { aborts, ..read_at(&log, at) }, Some(Offset(until)));
                drop_hidden(&mut read);
                let read = filling::fill(read, Offset(at), bytes_max, &mut pool.reservation());
                position.take(&read.batches, &mut offsets);
                assert!(position.next > at, "{from}..{until} at {at}");
            }
            let wanted = Vec::from_iter(
                [2, 4, 5].into_iter().filter(|offset| (from..until).contains(offset)),
            );
            assert_eq!(offsets, wanted, "{from}..{until}");
        }
    }
}

#[test]
fn fillers_are_bounded_and_count_as_memory_but_not_as_traffic() {
    let log = [batch_at(0, 2), batch_at(1 << 50, 1)];
    let pool = Pool::new(64 * MIB);
    let mut memory = pool.reservation();
    let read = filling::fill(read_at(&log, 0), Offset(0), MIB, &mut memory);
    let bytes: usize = read.batches.iter().map(Bytes::len).sum();
    assert!(
        (MIB - 61..=MIB).contains(&bytes) && pool.used() == bytes,
        "{bytes} bytes, {} reserved",
        pool.used()
    );
    assert_eq!(read.next.0, 2 + (read.batches.len() as u64 - 1) * 262_144);
    assert_eq!(
        (stored(&read.batches), gaps::records_from(&read.batches, Offset(0))),
        ((1, log[0].len()), 2)
    );

    let read = filling::fill(read_at(&log, 2), Offset(2), MIB, &mut Pool::new(0).reservation());
    assert_eq!(
        (read.batches.len(), read.next),
        (1, Offset(2 + 262_144)),
        "without memory it still advances"
    );
}
