//! Which records a pass keeps.

use super::*;
use dlog_core::limits::RECORD_VALUE_BYTES_MAX;
use proptest::prelude::*;

#[test]
fn the_newest_record_of_each_key_stays_at_its_offset() {
    let mut bench = Bench::new(SETTINGS);
    bench.write((0..600).map(|number| put(number % 60, number)));
    let bytes = bench.log.reader().bytes();
    bench.compact();
    assert_eq!(bench.read(), bench.all[540..]);
    assert!(bench.log.reader().bytes() < bytes / 5);
    assert_eq!((bench.state.outcome().records, bench.log.reader().dirty_bytes()), (60, 0));
}

#[test]
fn a_tombstone_goes_in_a_later_pass_when_it_is_old_and_all_are_in_sync() {
    let mut bench = Bench::new(SETTINGS);
    bench.write([put(1, 1), put(2, 2), delete(1), put(3, 3)]);
    // The age counts from the first pass, not from the arrival.
    bench.ms += 5 * SETTINGS.delete_retention_ms;
    bench.compact();
    bench.ms += SETTINGS.delete_retention_ms / 2;
    bench.write([put(3, 4)]);
    bench.compact();
    assert_eq!(bench.offsets(), [1, 2, 4]);

    bench.ms += SETTINGS.delete_retention_ms;
    bench.all_in_sync = false;
    assert!(!bench.run());
    (bench.all_in_sync, bench.is_clock_trusted) = (true, false);
    assert!(!bench.run());
    bench.is_clock_trusted = true;
    assert!(bench.run(), "due without a request");
    assert_eq!((bench.offsets(), bench.state.outcome().tombstones_below), (vec![1, 4], Offset(3)));
}

#[test]
fn the_last_record_stays_and_causes_no_further_passes() {
    let mut bench = Bench::new(CompactionSettings { delete_retention_ms: 0, ..SETTINGS });
    bench.write([put(1, 1), delete(1)]);
    bench.compact();
    bench.ms += 1_000_000;
    assert!(!bench.run());
    assert_eq!(bench.offsets(), [1]);
    bench.write([put(2, 2)]);
    bench.compact();
    assert_eq!(bench.offsets(), [2]);
}

#[test]
fn tombstones_of_a_pass_without_a_clock_age_from_a_later_one() {
    let mut bench = Bench::new(SETTINGS);
    bench.write([put(1, 1), delete(1), put(2, 2)]);
    bench.is_clock_trusted = false;
    bench.compact();
    (bench.is_clock_trusted, bench.ms) = (true, 9 * SETTINGS.delete_retention_ms);
    assert!(bench.run() && !bench.run());
    assert_eq!(bench.offsets(), [1, 2]);
    bench.ms += SETTINGS.delete_retention_ms;
    assert!(bench.run());
    assert_eq!(bench.offsets(), [2]);
}

#[test]
fn keyless_and_unreadable_records_stay_and_so_do_later_tombstones() {
    let mut bench = Bench::new(CompactionSettings { delete_retention_ms: 0, ..SETTINGS });
    bench.write([record(None, Some(1)), record(None, None), delete(1)]);
    let mut garbled = bench.maker.clone().records(&[1, 2], 9).payload.to_vec();
    garbled[batch::BATCH_HEADER_BYTES] = 0x7f;
    let garbled = batch::stamp_max_timestamp(&garbled, TimestampMs(2));
    bench.append_frame(FrameKind::Records, 2, garbled.clone());
    bench.write([delete(2), put(3, 3)]);
    bench.compact();
    assert!(bench.run() && !bench.run());
    let batches = read_all(&bench.log.reader(), Offset::ZERO, 1).expect("readable");
    let starts: Vec<u64> = batches
        .iter()
        .map(|batch| batch::BatchHeader::decode(batch).expect("valid").base_offset.0)
        .collect();
    assert_eq!((starts, &batches[1]), (vec![0, 3, 5], &garbled));
    let outcome = bench.state.outcome();
    assert_eq!((outcome.records, outcome.keyless, outcome.unreadable), (6, 2, 2));
}

#[test]
fn the_largest_batch_is_copied_whole() {
    let mut bench = Bench::new(SETTINGS);
    let mut value = vec![0; RECORD_VALUE_BYTES_MAX - 20];
    fastrand::Rng::with_seed(1).fill(&mut value);
    bench.write([put(1, 1)]);
    bench.append(Codec::None, &[Record { value: Some(value.into()), ..put(1, 2) }]);
    bench.compact();
    assert!(bench.read() == bench.all[1..]);
}

#[test]
fn a_new_leader_continues_behind_the_committed_chunks() {
    let filled = || {
        let mut bench = Bench::new(SETTINGS);
        bench.write((0..400).map(|number| put(number * 7 % 150, number)));
        bench.cleaner.request();
        bench
    };
    let (mut alone, mut shared) = (filled(), filled());
    alone.run();
    while shared.state.finished.is_none() {
        if matches!(shared.step(false), Step::Propose(_)) && shared.state.open.is_some() {
            shared.new_leader();
        }
    }
    assert!(shared.maker.term > Term(5));
    assert_eq!(shared.read(), alone.read());
    assert!(shared.copied_bytes < alone.copied_bytes * 11 / 10, "no chunk is copied twice");
}

#[derive(Clone, Debug)]
enum Action {
    Append(Codec, Vec<Record>),
    /// Steps of the cleaner, of which the last is refused if it proposes.
    Step(u8, bool),
    Request,
    NewLeader,
    Trim(proptest::sample::Index),
    Wait,
}

fn action() -> impl Strategy<Value = Action> {
    let record =
        (proptest::option::weighted(0.95, 0u32..40), proptest::option::weighted(0.8, 0u32..1000));
    let records =
        proptest::collection::vec(record.prop_map(|(key, value)| super::record(key, value)), 1..12);
    prop_oneof![
        8 => (proptest::sample::select(&[Codec::None, Codec::Snappy][..]), records)
            .prop_map(|(codec, records)| Action::Append(codec, records)),
        8 => (1u8..25, any::<bool>()).prop_map(|(steps, refuses)| Action::Step(steps, refuses)),
        2 => Just(Action::Request),
        1 => Just(Action::NewLeader),
        1 => any::<proptest::sample::Index>().prop_map(Action::Trim),
        2 => Just(Action::Wait),
    ]
}

impl Bench {
    /// The log is a subsequence of what was appended, and gives the same table.
    fn check(&self) {
        let (read, start) = (self.read(), self.log.log_start());
        let kept = || self.all.iter().filter(move |record| record.offset >= start);
        assert!(read.iter().all(|record| *record == self.all[record.offset.0 as usize]));
        assert!(read.windows(2).all(|two| two[0].offset < two[1].offset));
        assert_eq!(table(read.iter()), table(kept()));
        let is_keyless = |record: &&OffsetRecord| record.record.key.is_none();
        assert_eq!(read.iter().filter(is_keyless).count(), kept().filter(is_keyless).count());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_newest_value_is_lost_and_no_deleted_key_returns(actions in proptest::collection::vec(action(), 1..90)) {
        let mut bench = Bench::new(CompactionSettings { dirty_ratio: 0.2, ..SETTINGS });
        for action in actions {
            match action {
                Action::Append(codec, records) => bench.append(codec, &records),
                Action::Step(steps, refuses) => (1..=steps).for_each(|step| _ = bench.step(refuses && step == steps)),
                Action::Request => bench.cleaner.request(),
                Action::NewLeader => bench.new_leader(),
                Action::Trim(at) => bench.trim(Offset(at.index(bench.all.len() + 1) as u64)),
                Action::Wait => bench.ms += SETTINGS.delete_retention_ms / 2,
            }
            bench.check();
        }
        bench.new_leader();
        bench.compact();
        bench.check();
        let keys: Vec<_> = bench.read().into_iter().filter_map(|record| record.record.key).collect();
        prop_assert_eq!(keys.iter().collect::<std::collections::BTreeSet<_>>().len(), keys.len(), "each key once");
    }
}
