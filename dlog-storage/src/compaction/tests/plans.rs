//! When a pass runs.

use super::*;
use crate::log::retention::{self, RetentionLimits};

const MINUTE: u64 = 60_000;

#[test]
fn the_active_segment_is_ready_after_segment_ms_or_five_minutes() {
    for (segment_ms, ready_ms) in [(None, 5 * MINUTE), (Some(1_000), 1_000)] {
        let mut bench = Bench::new(CompactionSettings { segment_ms, ..SETTINGS });
        bench.write([put(1, 1)]);
        assert!(!bench.run());
        bench.ms += ready_ms - 1;
        // It counts from the segment's first record.
        bench.write([put(1, 2)]);
        assert!(!bench.run());
        bench.ms += 1;
        assert!(bench.run() && !bench.run());
        assert_eq!(bench.offsets(), [1]);
    }
}

#[test]
fn little_dirt_waits_for_the_ratio_or_the_maximum_lag() {
    for (max_lag_ms, is_due) in [(None, false), (Some(60 * MINUTE), true)] {
        let mut bench = Bench::new(CompactionSettings { max_lag_ms, ..SETTINGS });
        bench.write((0..300).map(|key| put(key, key)));
        bench.compact();
        bench.write([put(1, 1)]);
        bench.ms += 59 * MINUTE;
        assert!(!bench.run());
        bench.ms += MINUTE;
        assert_eq!(bench.run(), is_due);
    }
}

#[test]
fn the_minimum_lag_overrides_a_request() {
    let mut bench = Bench::new(CompactionSettings { min_lag_ms: 60 * MINUTE, ..SETTINGS });
    bench.write([put(1, 1), put(1, 2)]);
    bench.compact();
    bench.ms += 30 * MINUTE;
    bench.write([put(1, 3), put(1, 4)]);
    bench.compact();
    assert_eq!(bench.offsets(), [0, 1, 2, 3]);
    bench.ms += 30 * MINUTE;
    bench.compact();
    assert_eq!(bench.offsets(), [1, 2, 3]);
}

#[test]
fn a_pass_waits_for_a_replica_that_catches_up_and_for_space() {
    let mut bench = Bench::new(SETTINGS);
    bench.write((0..200).map(|number| put(number % 50, number)));
    let stalled = |bench: &mut Bench| {
        assert!(!bench.run() && bench.cleaner.stalled(bench.now()).is_none());
        bench.ms += 10 * MINUTE;
        assert!(!bench.run());
        bench.cleaner.stalled(bench.now()).expect("stalled").to_owned()
    };
    bench.lagging = Some(LogIndex(1));
    assert_eq!(stalled(&mut bench), "a replica is catching up");
    bench.lagging = None;
    assert!(bench.run() && bench.cleaner.stalled(bench.now()).is_none());

    bench.write((0..200).map(|number| put(number % 50, number)));
    bench.room = 100;
    assert!(stalled(&mut bench).contains("of free space above the reserve"));
    bench.room = 100_000;
    assert!(bench.run());
}

#[test]
fn a_large_log_that_only_gets_new_keys_is_not_copied() {
    let options = CleanerOptions { map_bytes: 1 << 20, large_log_bytes: 2_000, ..SMALL };
    let mut bench = Bench::with(SETTINGS, options);
    let (mut steps, mut copied_while_small) = (0, 0);
    for round in 0..400 {
        bench.write((0..25).map(|key| put(round * 25 + key, key)));
        steps += std::iter::repeat_with(|| bench.step(false))
            .take_while(|step| *step != Step::Idle)
            .count();
        copied_while_small = if round < 5 { bench.copied_bytes } else { copied_while_small };
    }
    let bytes = bench.log.reader().bytes() as usize;
    assert_eq!(bench.copied_bytes, copied_while_small);
    assert!(
        steps < 5 * bytes / options.step_bytes,
        "it is read again only when it has doubled, not in {steps} steps"
    );
}

#[test]
fn a_trim_inside_the_clean_part_frees_its_space() {
    let mut bench = Bench::new(SETTINGS);
    bench.write((0..400).map(|key| put(key, key)));
    bench.compact();
    bench.trim(Offset(50));
    assert!(!bench.run(), "less than a quarter");
    bench.trim(Offset(202));
    assert!(bench.run() && !bench.run());
    assert_eq!((bench.state.outcome().records, bench.read()), (198, bench.all[202..].to_vec()));
    bench.trim(Offset(400));
    assert!(bench.run() && !bench.run());
    assert!(bench.log.reader().bytes() < 300);
}

#[test]
fn retention_sees_each_record_once_and_with_its_arrival_time() {
    let mut bench = Bench::new(SETTINGS);
    for day in 0..3 {
        bench.ms = 1 + day * 1_440 * MINUTE;
        bench.write((0..100).map(|key| put(day as u32 * 100 + key, key)));
        bench.compact();
    }
    let total = |bench: &Bench| {
        bench.log.reader().segments().expect("loaded").iter().map(|s| s.bytes).sum::<u64>()
    };
    bench.write([put(0, 0)]);
    bench.cleaner.request();
    let before = total(&bench);
    while bench.state.open.is_none_or(|open| open.bytes < 2_000) {
        bench.step(false);
    }
    assert!(total(&bench) < before + 500, "the chunks of a running pass don't count");
    bench.run();

    let limits = RetentionLimits { ms: Some(2_000 * MINUTE), ..RetentionLimits::default() };
    let segments = bench.log.reader().segments().expect("loaded");
    let next = |log_start: &Offset| {
        let log = retention::LogFacts {
            log_start: *log_start,
            high_watermark: Offset(301),
            segments: &segments,
            active_ms: 0,
        };
        retention::plan(&log, limits, Some(TimestampMs(bench.ms as i64))).log_start
    };
    assert_eq!(std::iter::successors(Some(Offset::ZERO), next).last(), Some(Offset(100)));
}
