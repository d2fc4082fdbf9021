//! The formats of transactions, and the index of aborts against a plain list.

use super::*;
use crate::{BatchHeader, BatchLimits, LogIndex, Offset, batch};
use proptest::prelude::*;

const PRODUCER: ProducerEpoch = ProducerEpoch { id: ProducerId(7), epoch: 2 };

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn abort(first: u64, marker: u64) -> Abort {
    Abort { producer: PRODUCER.id, first: Offset(first), marker: Offset(marker) }
}

/// A change here breaks every data directory.
#[test]
fn golden_bytes() {
    assert_eq!(
        hex(&Entry::Begin { producer: PRODUCER, number: 300 }.encode()),
        "0a070807100218ac02"
    );
    assert_eq!(hex(&Entry::Aborts(vec![abort(3, 9)]).encode()), "1206080710031809");
}

#[test]
fn a_marker_is_kafkas_control_batch() {
    for (commits, kind) in [(false, "0000"), (true, "0001")] {
        let batch = Marker { producer: PRODUCER, number: 1, commits }.batch(TimestampMs(5));
        let header = batch::validate(&batch, BatchLimits::HARD).expect("a valid batch");
        assert!(header.is_control() && header.is_transactional());
        assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (7, 2, -1));
        assert_eq!(
            hex(&batch[BATCH_HEADER_BYTES..]),
            format!("20000000080000{kind}0c00000000000000")
        );
        assert_eq!(Marker::batch_commits(&batch), commits);
    }
}

#[test]
fn an_abort_covers_only_transactional_batches_of_its_producer_in_its_range() {
    let marker = Marker { producer: PRODUCER, number: 1, commits: false }.batch(TimestampMs(5));
    let at = |offset| BatchHeader {
        base_offset: Offset(offset),
        ..BatchHeader::decode(&marker).expect("valid")
    };
    assert_eq!(
        [2, 3, 9, 10].map(|offset| abort(3, 9).covers(&at(offset))),
        [false, true, true, false]
    );
    assert!(!abort(3, 9).covers(&BatchHeader { producer_id: 8, ..at(4) }));
    assert!(!abort(3, 9).covers(&BatchHeader { attributes: Attributes::default(), ..at(4) }));
}

#[test]
fn what_no_leader_writes_is_refused() {
    let negative = Entry::Begin { producer: ProducerEpoch { epoch: -1, ..PRODUCER }, number: 1 };
    let lists = [vec![], vec![abort(9, 3)], vec![abort(1, 9), abort(2, 9)]].map(Entry::Aborts);
    for entry in lists.iter().chain([&negative]) {
        assert!(Entry::decode(&entry.encode()).is_err(), "{entry:?}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..48)) {
        if let Ok(entry) = Entry::decode(&bytes) {
            prop_assert_eq!(Entry::is_begin(&entry.encode()), matches!(entry, Entry::Begin { .. }));
            prop_assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
        }
    }

    #[test]
    fn the_index_finds_what_a_plain_list_has(
        steps in proptest::collection::vec((1u64..5, 0u64..30, any::<bool>()), 1..60),
        gone in 0u64..100,
        (start, length) in (0u64..200, 1u64..30),
    ) {
        let (mut index, mut all, mut frames, mut marker) = (AbortIndex::default(), vec![], vec![], 0u64);
        for (distance, span, lists) in steps {
            marker += distance;
            all.push(abort(marker.saturating_sub(span), marker));
            index.push(abort(marker.saturating_sub(span), marker));
            if lists {
                let listed = index.recent()[..index.recent().len().div_ceil(2)].to_vec();
                index.note_list(LogIndex(frames.len() as u64), &listed);
                frames.push(listed);
            }
        }
        index.forget_below(Offset(gone));
        prop_assert_eq!(&AbortIndex::from_proto(&index.to_proto()).expect("its own"), &index);
        let range = Offset(gone + start)..Offset(gone + start + length);
        let listed = index.lists_of(&range).flat_map(|list| &frames[list.index.0 as usize]);
        let found: Vec<_> = listed.chain(index.recent()).filter(|abort| abort.overlaps(&range)).collect();
        prop_assert_eq!(found, all.iter().filter(|abort| abort.overlaps(&range)).collect::<Vec<_>>());
    }
}

#[test]
fn deleted_hidden_offsets_add_up_until_a_record_is_deleted() {
    let mut index = AbortIndex::default();
    index.note_deleted_hidden(Offset(3)..Offset(4));
    index.note_deleted_hidden(Offset(4)..Offset(9));
    assert_eq!([2, 4, 9, 10].map(|start| index.hidden_below(Offset(start))), [0, 1, 6, 0]);
    index.note_deleted_hidden(Offset(10)..Offset(12));
    index.note_deleted_hidden(Offset(3)..Offset(4));
    assert_eq!(index.hidden_below(Offset(12)), 2);
    assert_eq!(AbortIndex::from_proto(&index.to_proto()), Ok(index));
}
