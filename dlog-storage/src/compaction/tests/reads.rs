//! Reads of a compacted log by offset, by time and by count.

use super::*;
use crate::StorageError;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn reads_agree_with_the_list_of_records(
        clean in proptest::collection::vec((0u32..50, 0u32..1000), 1..150),
        dirty in proptest::collection::vec((0u32..50, 0u32..1000), 0..30),
        places in proptest::collection::vec(any::<[proptest::sample::Index; 3]>(), 12),
    ) {
        let mut bench = Bench::new(SETTINGS);
        bench.write(clean.into_iter().map(|(key, value)| put(key, value)));
        bench.compact();
        bench.write(dirty.into_iter().map(|(key, value)| put(key, value)));
        let end = bench.all.len();
        bench.trim(Offset(places[0][0].index(end / 2 + 1) as u64));
        let (reader, records, start) = (bench.log.reader(), bench.read(), bench.log.log_start());
        for [from, bound, amount] in places {
            let from = start.plus(from.index(end - start.0 as usize) as u64);
            let (bound, amount) = (Offset(bound.index(end + 1) as u64).max(start), amount.index(60));
            let below: Vec<&OffsetRecord> = records.iter().filter(|record| record.offset < bound).collect();

            let read = reader.read_batches(from, reader.log_end(), amount * 20).expect("readable");
            let first = batch::BatchHeader::decode(&read.batches[0]).expect("a batch");
            prop_assert_eq!(Some(first.base_offset.max(from)), records.iter().map(|r| r.offset).find(|at| *at >= from));
            prop_assert!(read.batches.len() == 1 || read.batches.iter().map(Bytes::len).sum::<usize>() <= amount * 20);

            let count = below.iter().filter(|record| record.offset >= from).count() as u64;
            prop_assert_eq!(reader.count_records(from..bound).expect("readable"), count);
            let last = reader.last_records(amount as u64, bound).expect("readable");
            prop_assert_eq!(below.iter().filter(|record| record.offset >= last).count(), amount.min(below.len()));
            prop_assert!(last >= start && (amount <= below.len() || last == start));

            let time = TimestampMs(amount as i64);
            let at = below.iter().find(|record| record.record.timestamp >= time).map(|record| record.offset);
            prop_assert_eq!(reader.offset_for_time(time, bound).expect("readable"), at);
            let latest = below.iter().max_by_key(|record| (record.record.timestamp, std::cmp::Reverse(record.offset)));
            prop_assert_eq!(reader.offset_of_greatest_time(Offset::ZERO..bound).expect("readable"), latest.map(|record| record.offset));
        }
    }
}

#[test]
fn a_new_replica_serves_the_clean_part_once_it_has_the_finish_entry() {
    let mut bench = Bench::new(SETTINGS);
    bench.write((0..200).map(|number| put(number % 50, number)));
    bench.compact();
    let (leader, end) = (bench.log.reader(), Offset(200));
    let mut log =
        Log::create(disk(2), DIR, IDENTITY, LogPoint::default(), OPTIONS, TailCache::new(0))
            .expect("created");
    log.reset(leader.local_start()).expect("reset");
    let is_incomplete = |log: &Log<SimDisk>| {
        let reader = log.reader();
        matches!(reader.read_batches(Offset::ZERO, end, 1), Err(StorageError::Incomplete))
            && matches!(reader.offset_for_time(TimestampMs(0), end), Err(StorageError::Incomplete))
            && matches!(reader.count_records(Offset::ZERO..end), Err(StorageError::Incomplete))
    };
    assert!(is_incomplete(&log));
    log.set_compaction(bench.state);
    while log.last() != leader.last() {
        assert!(is_incomplete(&log) && log.replaced_segments(LogIndex::MAX) == 0);
        log.append(
            &leader.read_frames(log.last().index.next(), LogIndex::MAX, 1).expect("readable"),
        )
        .expect("appended");
    }
    assert_eq!(
        read_all(&log.reader(), Offset::ZERO, 300).ok(),
        read_all(&leader, Offset::ZERO, 300).ok()
    );
    assert_eq!(log.reader().count_records(Offset::ZERO..end).ok(), Some(50));
}

#[test]
fn a_term_whose_frames_are_replaced_ends_at_the_local_start() {
    let mut bench = Bench::new(SETTINGS);
    bench.write([put(1, 1), put(2, 2)]);
    bench.new_leader();
    bench.write([put(1, 3)]);
    bench.compact();
    assert_eq!(bench.log.reader().term_end(Term(1)), Some((Term(1), Some(Offset(3)))));
}
