//! Tests of the sparse index.

use super::*;
use crate::testing::FrameMaker;
use dlog_core::write::LogPoint;
use proptest::prelude::*;

const NAME: IndexName =
    IndexName { log: LogId(5), replica: ReplicaId(2), first_index: LogIndex(1), generation: 1 };

/// The bytes of version 2. An index can be made anew, so a change here costs a new version, not
/// data.
#[test]
fn golden_bytes() {
    let mut index = SparseIndex::new(100, TimestampMs::NONE);
    let mut maker = FrameMaker::new(LogPoint::default());
    let first = maker.records(&[50], 1);
    index.note(&first, 128);
    index.note(&maker.records(&[40], 1), 228);
    let bytes = index.encode(&NAME);
    let hex: String = bytes[..bytes.len() - 4].iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = [
        "444c4f4749445800",
        "02000000",
        "02000000",
        "0500000000000000",
        "0200000000000000",
        "0100000000000000",
        "0100000000000000",
        "00000000",
        "0000000000000000",
        "ffffffffffffffff",
        "80000000",
        "00000000",
        "01000000",
        "0100000000000000",
        "3200000000000000",
        "e4000000",
        &format!("{:08x}", first.crc.swap_bytes()),
    ]
    .concat();
    assert_eq!(hex, expected);
}

#[test]
fn the_timed_bytes_stand_in_the_first_entrys_time() {
    let mut index = SparseIndex::new(100, TimestampMs::NONE);
    index.note(&FrameMaker::new(LogPoint::default()).records(&[50], 1), 128);
    index.timed_bytes = 300;
    let bytes = index.encode(&NAME);
    assert_eq!(bytes[60..68], (-301i64).to_le_bytes());
    let (_, again) = SparseIndex::decode(&bytes, 100).expect("own bytes");
    assert_eq!((again.timed_bytes, again.entries()), (300, index.entries()));
}

#[test]
fn another_version_is_not_read() {
    let whole = SparseIndex::new(100, TimestampMs::NONE).encode(&NAME);
    let of_version = |version: u8| {
        let mut bytes = whole[..whole.len() - 4].to_vec();
        bytes[8] = version;
        let crc = crc32c::crc32c(&bytes);
        [&bytes[..], &crc.to_le_bytes()].concat()
    };
    assert_eq!(
        [1, 2, 3].map(|version| SparseIndex::decode(&of_version(version), 1).is_ok()),
        [false, true, false]
    );
}

fn any_index() -> impl Strategy<Value = SparseIndex> {
    let frame = (proptest::collection::vec(-5i64..100, 0..3), 1u64..300);
    (proptest::collection::vec(frame, 0..30), 1u64..500).prop_map(|(frames, interval)| {
        let (mut index, mut position) = (SparseIndex::new(interval, TimestampMs::NONE), 128);
        let mut maker = FrameMaker::new(LogPoint::default());
        for (times, bytes) in frames {
            let frame = if times.is_empty() { maker.no_op() } else { maker.records(&times, 1) };
            index.note(&frame, position);
            position += bytes;
        }
        index
    })
}

proptest! {
    #[test]
    fn round_trip(index in any_index()) {
        let (name, again) = SparseIndex::decode(&index.encode(&NAME), index.interval()).expect("own bytes");
        prop_assert_eq!(name, NAME);
        prop_assert_eq!(again.entries(), index.entries());
    }

    #[test]
    fn a_flipped_bit_is_found(index in any_index(), bit in any::<proptest::sample::Index>()) {
        let mut bytes = index.encode(&NAME);
        let bit = bit.index(bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(SparseIndex::decode(&bytes, 1).is_err());
    }

    /// Cut in two at any place and put together again, an index is the same.
    #[test]
    fn parts_make_the_whole(index in any_index(), position in 0u64..5000) {
        let (mut prefix, mut rest) = (index.clone(), index.clone());
        prefix.truncate(position);
        rest.drop_below(position);
        rest.put_before(prefix);
        prop_assert_eq!(rest.entries(), index.entries());
    }

    #[test]
    fn the_last_allowed_entry_is_found(index in any_index(), wanted in 0u64..40) {
        let found = index.last_where(|entry| entry.index.0 <= wanted);
        let expected = index.entries().iter().rfind(|entry| entry.index.0 <= wanted).copied();
        prop_assert_eq!(found, expected);
    }
}
