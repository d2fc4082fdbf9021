//! The bound on a queue's state.

use super::*;

impl World {
    /// Counts bytes that the queue doesn't hold, so that a tenth of the jobs reach its limits.
    fn add_ballast(&mut self, mebibytes: usize) {
        self.coordinator.queues.get_mut("q").expect("the queue").bytes += mebibytes << 20;
    }

    fn stored_bytes(&self) -> usize {
        self.state.0.iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

#[test]
fn a_full_queue_hands_out_only_retries_where_jobs_wait() {
    let mut world = World::with_queue(&[(MAX_LOCKED, "10000"), (RETRY_DELAY, "60000")]);
    world.add_ballast(36);
    let mut delayed = 0;
    // Every second job fails, so that each is a run of its own.
    while let [(offsets, 1)] = &locks(&world.exchange(take(1, 1_000, 0..u64::MAX >> 1)))[..] {
        let verdicts = offsets.clone().zip([Verdict::Release, Verdict::Accept].into_iter().cycle());
        let settlements = verdicts
            .map(|(offset, verdict)| Settlement::new(span(offset..offset + 1), 1, verdict))
            .collect();
        world.exchange(Exchange { queue: "q".into(), settlements, ..Exchange::default() });
        delayed += 500;
        if delayed % 30_000 == 0 {
            let Ok(Told::Status(status)) = world.tell(Asked::Status { queue: "q".into() }) else {
                panic!("no status")
            };
            assert_eq!(
                (status.is_half_full, status.is_full),
                (delayed >= 90_000, false),
                "with {delayed} jobs"
            );
        }
        if delayed == 90_000 {
            world.add_ballast(36);
        }
    }
    let stored = world.stored_bytes();
    assert!(delayed > 100_000 && stored < 9 << 20, "{delayed} jobs take {stored} bytes");
    assert!(
        matches!(world.tell(Asked::Status { queue: "q".into() }), Ok(Told::Status(status)) if status.is_full)
    );
    let mut elsewhere = take(2, 1, 0..1);
    elsewhere.offers[0].span.index = 1;
    assert_eq!(locks(&world.exchange(elsewhere)), [(0..1, 1)], "no job waits in that partition");
    world.pass(60_000);
    let retries = locks(&world.exchange(take(1, 1_000, 0..u64::MAX >> 1)));
    assert!(retries.len() == 1_000 && retries.iter().all(|(_, delivery)| *delivery == 2));
}

#[test]
fn scheduled_jobs_share_timers_before_the_queue_is_full() {
    const JOBS: u64 = 200_000;
    let mut world = World::with_queue(&[(MAX_LOCKED, "10000")]);
    world.add_ballast(63);
    for first in (0..JOBS).step_by(1_000) {
        assert_eq!(locks(&world.exchange(take(1, 1_000, 0..JOBS))), [(first..first + 1_000, 1)]);
        // Later jobs are due sooner, so a shared timer has to move.
        let withheld = |offset: u64| Settlement {
            delay_ms: Some(2 * JOBS - offset),
            ..Settlement::new(span(offset..offset + 1), 1, Verdict::GiveBack)
        };
        let settlements = (first..first + 1_000).map(withheld).collect();
        world.exchange(Exchange { queue: "q".into(), settlements, ..Exchange::default() });
    }
    assert!(world.stored_bytes() < 8 << 20, "{} bytes", world.stored_bytes());
    world.fail_over();
    assert_eq!(locks(&world.exchange(take(1, 9, 0..JOBS + 1))), [(JOBS..JOBS + 1, 1)]);
    world.exchange(settle(1, JOBS..JOBS + 1, Verdict::Accept));
    world.pass(JOBS + 2);
    let due = locks(&world.exchange(take(1, 1_000, 0..JOBS + 1)));
    assert!(due.iter().any(|(offsets, _)| offsets.end == JOBS), "{due:?}");
}
