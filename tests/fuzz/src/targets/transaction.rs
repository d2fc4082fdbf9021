//! The entries that begin transactions and list aborts.

use crate::target::{Fix, Target};
use dlog_core::transaction::{Abort, AbortIndex, Entry, ProducerEpoch};
use dlog_core::{LogIndex, Offset, ProducerId};

pub(super) const TRANSACTION: Target =
    Target { name: "transaction", seeds, fix: Fix::Nothing, check, memory: 1 << 20, runs: 10_000 };

fn seeds() -> Vec<Vec<u8>> {
    let producer = ProducerEpoch { id: ProducerId(300), epoch: 2 };
    let abort = |first, marker| Abort {
        producer: producer.id,
        first: Offset(first),
        marker: Offset(marker),
    };
    let entries =
        [Entry::Begin { producer, number: 9 }, Entry::Aborts(vec![abort(5, 7), abort(1, 1 << 40)])];
    entries.iter().map(|entry| entry.encode().to_vec()).collect()
}

fn check(input: &[u8]) -> bool {
    let Ok(entry) = Entry::decode(input) else { return false };
    assert_eq!(Entry::decode(&entry.encode()).as_ref(), Ok(&entry), "it is read as it is written");
    if let Entry::Aborts(aborts) = entry {
        let mut index = AbortIndex::default();
        aborts.iter().for_each(|abort| index.push(*abort));
        index.note_list(LogIndex(1), &aborts[..aborts.len() / 2]);
        assert_eq!(
            AbortIndex::from_proto(&index.to_proto()),
            Ok(index),
            "a table with them can be read again"
        );
    }
    true
}
