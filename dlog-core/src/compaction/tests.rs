//! The bytes of the entries, and the state that follows from them.

use super::entry::{Chunk, ChunkRef, Finish, Span, is_chunk, is_roll};
use super::*;
use crate::limits::{BATCH_BYTES_MAX, FRAME_PAYLOAD_BYTES_MAX, RECORD_VALUE_BYTES_MAX};
use crate::{BatchBuilder, BatchHeader, Codec, FrameKind, LogId, Record, Term, TimestampMs, batch};
use bytes::Bytes;
use proptest::prelude::*;

const PASS: Pass = Pass { to: Offset(9), keep_from: LogIndex(4), tombstone_limit: Offset(2) };

fn batch_at(offset: u64, value: Vec<u8>) -> (BatchHeader, Bytes) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&Record::new(TimestampMs(5), value)).expect("it fits");
    let bytes = batch::stamp(&builder.build().expect("built"), Offset(offset), Term(1), None);
    (BatchHeader::decode(&bytes).expect("a batch"), bytes)
}

fn chunk(pass: Pass) -> Entry {
    Entry::Chunk(Chunk::new(pass, Offset(1), &[batch_at(3, vec![7; 90]), batch_at(8, vec![7; 90])]))
}

fn finish(pass: Pass, tombstones_below: u64) -> Entry {
    let (end, time) = (Offset(9), TimestampMs(5));
    Entry::Finish(Finish {
        pass,
        outcome: Outcome {
            from: Offset(1),
            tombstones_below: Offset(tombstones_below),
            records: 2,
            keyless: 1,
            unreadable: 0,
        },
        at: TimestampMs(7),
        directory: vec![ChunkRef {
            index: pass.keep_from.next(),
            end,
            greatest_time: time,
            bytes: 80,
            records: 2,
        }],
        spans: vec![Span {
            end,
            arrived: TimestampMs(6),
            compacted: TimestampMs(7),
            has_tombstones: true,
        }],
    })
}

fn frame(index: u64, entry: &Entry) -> Frame {
    Frame::new(
        LogId(3),
        FrameKind::Compaction,
        Term(1),
        LogIndex(index),
        Offset(9),
        0,
        0,
        entry.encode(),
    )
}

fn bytes_of(hex: &str) -> Bytes {
    let digits: Vec<u8> =
        hex.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
    digits.chunks(2).map(|two| two[0] << 4 | two[1]).collect()
}

#[test]
fn golden_bytes() {
    assert_eq!(Entry::Roll.encode(), bytes_of("0a00"));
    let golden = "1a51 0a06 0809 1004 1802  1208 0801 1002 1802 2001  180e 2220 0500000000000000 \
                  0900000000000000 0500000000000000 50000000 02000000 2a19 0900000000000000 \
                  0600000000000000 0700000000000000 01";
    assert_eq!(finish(PASS, 2).encode(), bytes_of(golden));
    assert_eq!(Entry::decode(&bytes_of(golden)), Ok(finish(PASS, 2)));

    let stored = batch_at(8, vec![7]);
    let golden =
        [&bytes_of("1257 0a06 0809 1004 1802 1001 1809 2001 280a 3a45")[..], &stored.1].concat();
    let Ok(Entry::Chunk(chunk)) = Entry::decode(&golden.clone().into()) else { panic!("a chunk") };
    assert_eq!(
        (chunk.pass, chunk.from, chunk.end, chunk.greatest_time),
        (PASS, Offset(1), Offset(9), TimestampMs(5))
    );
    assert_eq!(chunk.batches(), Ok(vec![stored]));
    assert_eq!(Entry::Chunk(chunk).encode(), golden);
}

#[test]
fn kinds_are_known_without_decoding() {
    let kinds = [Entry::Roll, chunk(PASS), finish(PASS, 0)].map(|entry| frame(5, &entry));
    assert_eq!(kinds.each_ref().map(is_roll), [true, false, false]);
    assert_eq!(kinds.each_ref().map(|frame| is_chunk(&frame.payload)), [false, true, false]);
}

#[test]
fn the_largest_batch_fits_into_a_frame() {
    let mut noise = 1u64;
    let mut next = |_| {
        noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (noise >> 56) as u8
    };
    let largest = batch_at(8, (0..RECORD_VALUE_BYTES_MAX).map(&mut next).collect());
    let payload =
        Entry::Chunk(Chunk::new(PASS, Offset(0), std::slice::from_ref(&largest))).encode();
    assert!((BATCH_BYTES_MAX - 100..=FRAME_PAYLOAD_BYTES_MAX - 100).contains(&payload.len()));
    let Ok(Entry::Chunk(chunk)) = Entry::decode(&payload) else { panic!("a chunk") };
    assert!(chunk.batches() == Ok(vec![largest]));
}

#[test]
fn an_entry_refers_only_to_what_is_before_it() {
    assert_eq!(finish(PASS, 0).check_place(LogIndex(6), Offset(9)), Ok(()));
    assert!(
        finish(PASS, 0).check_place(LogIndex(5), Offset(9)).is_err(),
        "its chunk has this index"
    );
    assert!(chunk(PASS).check_place(LogIndex(5), Offset(8)).is_err());
    assert!(chunk(PASS).check_place(LogIndex(3), Offset(9)).is_err());
}

#[test]
fn the_state_follows_accepted_passes() {
    let mut state = CompactionState::default();
    let mut apply = |index, entry: Entry| {
        state.apply(&frame(index, &entry)).expect("valid");
        let (finished, open) = state.to_protos();
        assert_eq!(CompactionState::from_protos(finished, open), Ok(state));
        state
    };
    assert_eq!(apply(4, Entry::Roll), CompactionState::default());
    apply(5, chunk(PASS));
    let open = apply(7, chunk(PASS)).open.expect("open");
    assert_eq!(
        (open.first.0, open.last.0, open.bytes),
        (5, 7, 2 * frame(5, &chunk(PASS)).encoded_bytes() as u64)
    );
    let first = apply(8, finish(PASS, 2));
    assert_eq!((first.to(), first.open), (Offset(9), None));
    assert!(first.replaces(LogIndex(3)) && !first.replaces(LogIndex(4)));

    // A deposed leader's pass began before that one ended.
    let stale = Pass { keep_from: LogIndex(8), ..PASS };
    assert_eq!(apply(9, chunk(stale)), first);
    assert_eq!(apply(10, finish(stale, 0)), first);

    let second = apply(13, finish(Pass { keep_from: LogIndex(11), ..PASS }, 0));
    assert_eq!(
        (second.finished.map(|f| f.index()), second.outcome().tombstones_below),
        (Some(LogIndex(13)), Offset(2))
    );
}

proptest! {
    #[test]
    fn changed_bytes_never_panic(which in 0usize..2, at in any::<proptest::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = [chunk(PASS), finish(PASS, 2)][which].encode().to_vec();
        *at.get_mut(&mut bytes) = byte;
        if let Ok(entry) = Entry::decode(&bytes.into()) {
            prop_assert_eq!(Entry::decode(&entry.encode()), Ok(entry.clone()));
            if let Entry::Chunk(chunk) = entry && let Ok(batches) = chunk.batches() {
                prop_assert_eq!(batches.last().map(|(header, _)| header.next_offset()), Some(chunk.end));
            }
        }
    }
}
