//! Reads and passes over a log with transactions.

use super::*;
use dlog_core::transaction::{self, Abort, Marker, ProducerEpoch};
use dlog_core::{BatchHeader, ProducerId};
use proptest::prelude::*;
use std::collections::BTreeSet;

impl Bench {
    fn append_stamped(&mut self, batch: &[u8]) -> Bytes {
        let batch = batch::stamp(batch, self.maker.at.next_offset, self.maker.term, None);
        self.append_frame(FrameKind::Records, 1, batch.clone());
        batch
    }

    fn send(&mut self, producer: i64, record: &Record) -> OffsetRecord {
        let offset = self.maker.at.next_offset;
        self.open.entry(producer).or_insert(offset);
        let mut builder = BatchBuilder::new(Codec::None).producer(ProducerId(producer), 0, 0);
        builder.set_transactional(true);
        builder.push(record).expect("it fits");
        self.append_stamped(&builder.build().expect("built"));
        OffsetRecord { offset, record: record.clone() }
    }

    /// Ends a transaction. Every third abort moves them all into a list.
    fn end(&mut self, producer: i64, commits: bool) {
        let Some(first) = self.open.remove(&producer) else { return };
        let (producer, marker) = (ProducerId(producer), self.maker.at.next_offset);
        self.append_stamped(
            &Marker { producer: ProducerEpoch { id: producer, epoch: 0 }, number: 1, commits }
                .batch(TimestampMs(1)),
        );
        if !commits {
            self.aborts.push(Abort { producer, first, marker });
        }
        if self.aborts.recent().len() == 3 {
            let listed = self.aborts.recent().to_vec();
            let index = self.append_frame(
                FrameKind::Transaction,
                0,
                transaction::Entry::Aborts(listed.clone()).encode(),
            );
            self.aborts.note_list(index, &listed);
        }
    }

    /// Reads and filters as Kafka's clients do: a producer is aborted from a listed first offset to
    /// its next marker.
    fn read_committed(&self, bytes_max: usize) -> Vec<OffsetRecord> {
        let (mut at, mut records) = (self.log.log_start(), Vec::new());
        while at < self.log.last().next_offset {
            let read = self
                .log
                .reader()
                .read_with_aborts(at, Offset::MAX, bytes_max, &self.aborts)
                .expect("readable");
            assert!(read.next > at, "readers reach the end");
            let (mut aborts, mut aborted) = (read.aborts.iter().peekable(), BTreeSet::new());
            for batch in &read.batches {
                let header = BatchHeader::decode(batch).expect("a batch");
                let begun = std::iter::from_fn(|| {
                    aborts.next_if(|abort| abort.first < header.next_offset())
                });
                aborted.extend(begun.map(|abort| abort.producer.0));
                if header.is_control() {
                    aborted.retain(|producer| {
                        *producer != header.producer_id || Marker::batch_commits(batch)
                    });
                } else if !aborted.contains(&header.producer_id) {
                    records.extend(
                        batch::decode_records(batch).expect("a batch").map_while(Result::ok),
                    );
                }
            }
            at = read.next;
        }
        records
    }
}

#[test]
fn a_pass_waits_for_an_open_transaction_and_then_drops_what_is_aborted() {
    let mut bench = Bench::new(SETTINGS);
    let kept = bench.send(1, &put(1, 1));
    bench.end(1, true);
    bench.send(1, &put(1, 2));
    bench.cleaner.request();
    assert!((0..20).all(|_| bench.step(false) != Step::Idle) && bench.state.finished.is_none());
    assert!(
        bench.cleaner.is_running() && bench.cleaner.pass_bytes().is_none(),
        "it leaves its turn to others"
    );
    bench.ms += 600_000;
    assert!(
        bench.cleaner.stalled(bench.now()).is_some_and(|reason| reason.contains("transaction"))
    );
    bench.end(1, false);
    assert!(bench.run());
    assert_eq!(
        (bench.offsets(), bench.read_committed(200)),
        (vec![0, 2, 3], vec![kept.clone()]),
        "the last batch stays"
    );
    bench.compact();
    assert_eq!((bench.offsets(), bench.read_committed(200)), (vec![0, 3], vec![kept]));
}

#[test]
fn a_read_is_empty_while_the_index_and_the_segments_differ() {
    let mut bench = Bench::new(SETTINGS);
    bench.send(1, &put(1, 1));
    bench.end(1, false);
    let (mut forgetful, mut ahead) = (bench.aborts.clone(), bench.aborts.clone());
    forgetful.forget_below(Offset(2));
    ahead.note_list(LogIndex(9), bench.aborts.recent());
    for index in [forgetful, ahead] {
        let read = bench.log.reader().read_with_aborts(Offset::ZERO, Offset::MAX, 1000, &index);
        assert_eq!(read.expect("no error"), crate::BatchRead::none(Offset::ZERO));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn readers_get_the_committed_records_before_and_after_passes(
        steps in proptest::collection::vec((0i64..3, 0u32..10, 0u32..6), 1..120),
        bytes_max in 1usize..600,
    ) {
        let mut bench = Bench::new(SETTINGS);
        // A cleaner waits for an entry of its term, and the steps may append none.
        bench.new_leader();
        let (mut sent, mut committed) = (BTreeMap::<i64, Vec<OffsetRecord>>::new(), Vec::new());
        let ends = (0..3).map(|producer| (producer, 6, 0));
        for (number, (producer, action, key)) in steps.into_iter().chain(ends).enumerate() {
            match action {
                0..5 => sent.entry(producer).or_default().push(bench.send(producer, &put(key, number as u32))),
                5..9 => {
                    bench.end(producer, action == 5);
                    committed.extend(sent.remove(&producer).filter(|_| action == 5).unwrap_or_default());
                }
                _ => {
                    bench.cleaner.request();
                    (0..40).for_each(|_| _ = bench.step(false));
                }
            }
        }
        committed.sort_by_key(|record| record.offset);
        for is_clean in [false, true] {
            let read = bench.read_committed(bytes_max);
            prop_assert!(read.iter().all(|record| committed.contains(record)));
            prop_assert_eq!(table(read.iter()), table(committed.iter()));
            prop_assert!(bench.state.finished.is_some() || read == committed);
            prop_assert!(!is_clean || bench.read().len() <= table(committed.iter()).len() + 1);
            bench.compact();
        }
    }
}
