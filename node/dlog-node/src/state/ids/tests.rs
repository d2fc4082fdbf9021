//! Tests of a node's ids, with a simulated disk and clocks that jump.

use super::*;
use dlog_core::unique_id::{IdParts, PER_NODE};
use dlog_storage::{Disk, DiskFile, LoseUnsynced, SimDisk, SimDiskOptions};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

const YEAR_MS: i64 = 365 * 86_400_000;

/// The simulated disk keeps a sparse file's bytes in memory, so these tests play early in 2026.
fn at(ms: i64) -> TimestampMs {
    TimestampMs(EPOCH.0 + ms)
}

#[derive(Clone, Debug)]
enum Step {
    Take(u32),
    /// Enough ids for seconds, while the clock stands still.
    Flood,
    MoveClock(i64),
    /// The disk fails at one of its next calls, until the next crash.
    CutAfter(u64),
    FailSync,
    Fill(bool),
    Crash(LoseUnsynced),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let losses =
        prop::sample::select(vec![LoseUnsynced::All, LoseUnsynced::Random, LoseUnsynced::Nothing]);
    let step = prop_oneof![
        8 => prop_oneof![1u32..4, 4_090u32..4_100, 1u32..=100_000].prop_map(Step::Take),
        1 => Just(Step::Flood),
        5 => prop_oneof![-2i64..3, -4_000i64..4_000, -7_200_000i64..7_200_000].prop_map(Step::MoveClock),
        2 => (1u64..6).prop_map(Step::CutAfter),
        1 => Just(Step::FailSync),
        1 => any::<bool>().prop_map(Step::Fill),
        4 => losses.prop_map(Step::Crash),
    ];
    prop::collection::vec(step, 1..120)
}

/// Checks that positions rise through all steps, and are never behind the clock.
fn play(disk: &SimDisk, steps: &[Step]) -> Result<(), TestCaseError> {
    let (mut generator, mut now, mut given) = (None, at(3_600_000), 0);
    for step in steps {
        let mut counts = Vec::new();
        match *step {
            Step::Take(count) => counts.push(count),
            Step::Flood => counts = vec![100_000; 150],
            Step::MoveClock(ms) => now.0 += ms,
            Step::CutAfter(calls) => disk.cut_power_after(calls),
            Step::FailSync => disk.fail_syncs(1),
            Step::Fill(is_full) => disk.set_capacity(if is_full { 0 } else { u64::MAX }),
            Step::Crash(loss) => {
                disk.set_lose_unsynced(loss);
                disk.crash();
                generator = None;
            }
        }
        for count in counts {
            generator = generator.or_else(|| Generator::open(disk).ok());
            let take = |it: &mut Generator<SimDisk>| {
                it.try_take(count, now).or_else(|| it.take(count, now).ok())
            };
            let Some(positions) = generator.as_mut().and_then(take) else { break };
            prop_assert!(positions.start >= given, "{positions:?} after {given}");
            prop_assert!(positions.start >= since_epoch_ms(now) * PER_MILLISECOND);
            prop_assert_eq!(positions.end - positions.start, u64::from(count));
            given = positions.end;
        }
    }
    Ok(())
}

proptest! {
    #[test]
    fn no_crash_and_no_jump_of_the_clock_gives_an_id_twice(seed: u64, steps in steps()) {
        play(&SimDisk::with_seed(seed), &steps)?;
    }
}

#[test]
fn the_property_notices_a_missing_sync() {
    let config =
        Config { failure_persistence: None, max_shrink_iters: 0, ..Config::with_cases(256) };
    let disk = || SimDisk::new(SimDiskOptions { ignore_sync: true, ..SimDiskOptions::default() });
    let failed = TestRunner::new(config).run(&steps(), |steps| play(&disk(), &steps));
    assert!(failed.expect_err("ids are given twice").to_string().contains(" after "));
}

#[test]
fn one_sync_lasts_for_seconds_and_restarts_stay_near_the_clock() {
    let disk = SimDisk::with_seed(1);
    let mut generator = Generator::open(&disk).expect("created");
    let before = disk.stats().syncs;
    for ms in 60_000..90_000 {
        assert_eq!(generator.take(1, at(ms)).expect("an id").start, ms as u64 * PER_MILLISECOND);
    }
    assert_eq!(disk.stats().syncs - before, 10);
    for second in 90..190 {
        disk.crash();
        let first = Generator::open(&disk)
            .expect("opened")
            .take(1, at(second * 1000))
            .expect("an id")
            .start;
        assert!(first / PER_MILLISECOND <= (second as u64 + 3) * 1000, "{first} at {second}");
    }
}

#[test]
fn a_wrong_clock_is_refused_in_words_and_leaves_the_ceiling() {
    let disk = SimDisk::with_seed(1);
    let mut generator = Generator::open(&disk).expect("created");
    let said = |generator: &mut Generator<SimDisk>, now| {
        assert_eq!(generator.try_take(1, now), None);
        let error = explain(generator.take(1, now).expect_err("refused"), now);
        assert_eq!(error.reason, Some(ErrorReason::ClockWrong));
        error.message
    };
    assert!(
        said(&mut generator, at(-1000))
            .contains("says 2025-12-31T23:59:59Z, but ids begin in 2026")
    );
    assert!(said(&mut generator, at(30 * YEAR_MS)).contains("`truncate -s 946080000 id-ceiling`"));
    let first = generator.take(1, at(5_000)).expect("the clock is right");
    assert!(said(&mut generator, TimestampMs(0)).contains("says 1970-01-01"));
    assert!(said(&mut generator, at(21 * YEAR_MS)).contains("decades after 2026-01-01T00:00:08Z"));
    assert!(said(&mut generator, TimestampMs(i64::MAX)).contains("2095"));
    assert_eq!(disk.used_bytes(), 8);
    assert_eq!(generator.take(1, at(-YEAR_MS)).expect("the clock is only behind").start, first.end);
}

#[test]
fn the_last_millisecond_is_the_end() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = OsDisk::new(folder.path()).expect("a disk");
    let last = at((PER_NODE / PER_MILLISECOND - 1) as i64);
    disk.create(CEILING_FILE)
        .and_then(|file| file.set_len(since_epoch_ms(last) / 1000))
        .expect("as `truncate` does");
    let mut generator = Generator::open(&disk).expect("opened");
    let behind = explain(generator.take(1, at(YEAR_MS)).expect_err("refused"), at(YEAR_MS));
    assert!(behind.message.contains("decades before its last ids (2095-09-"), "{behind}");
    assert_eq!(generator.take(4_096, last).expect("they fit").end, PER_NODE);
    assert!(matches!(generator.take(1, last), Err(Refusal::UsedUp)));
}

#[test]
fn a_caller_that_never_pauses_gets_4096_ids_a_millisecond() {
    let (mut pace, mut now, mut ids) = (Pace::default(), MonotonicTime(0), 0);
    while now < MonotonicTime(0).plus(Duration::from_secs(100)) {
        now = now.plus(pace.wait(now));
        pace.charge(100_000, now);
        ids += 100_000;
    }
    assert_eq!(ids / PER_MILLISECOND / 1000, 101, "100 seconds and the burst");
    let rested = now.plus(Duration::from_secs(3600));
    pace.charge(2 * 4_096_000, rested);
    assert_eq!(
        pace.wait(rested),
        Duration::from_secs(1),
        "a pause saves up no more than one burst"
    );
}

#[tokio::test]
async fn callers_that_give_up_delay_nobody() {
    let folder = tempfile::tempdir().expect("a folder");
    let ids = Ids::new(NodeId(1), OsDisk::new(folder.path()).expect("a disk"), Clock::start());
    let earned_at = ids.clock.now().plus(Duration::from_secs(3600));
    ids.state.lock().await.pace.earned_at = earned_at;
    tokio::time::timeout(Duration::ZERO, ids.next(100_000)).await.expect_err("it has to wait");
    assert_eq!(ids.state.lock().await.pace.earned_at, earned_at);
}

#[tokio::test]
async fn the_file_is_made_on_first_use_and_node_1024_refuses() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = OsDisk::new(folder.path()).expect("a disk");
    let ids = |node| Ids::new(NodeId(node), disk.clone(), Clock::start());
    assert_eq!(ids(1024).next(1).await.expect_err("too high").code, ErrorCode::Unsupported);
    assert!(disk.list("").expect("a folder").is_empty());
    let given = ids(1023).next(10_000).await.expect("ids");
    assert!(given.is_sorted_by(|a, b| a < b) && given.len() == 10_000);
    assert!(given.iter().all(|id| IdParts::of(*id).is_some_and(|parts| parts.node == 1023)));
    assert!(ids(1023).next(1).await.expect("an id")[0] > given[9_999]);
    assert_eq!(disk.list("").expect("a folder"), [CEILING_FILE]);
}
