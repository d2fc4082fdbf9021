//! The bound on a queue's state.

use super::*;

#[test]
fn a_full_queue_hands_out_only_retries() {
    let mut world = World::with_queue(&[(MAX_LOCKED, "10000"), (RETRY_DELAY, "60000")]);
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
    }
    let stored: usize = world.state.0.iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(delayed > 100_000 && stored < 9 << 20, "{delayed} jobs take {stored} bytes");
    assert!(
        matches!(world.tell(Asked::Status { queue: "q".into() }), Ok(Told::Status(status)) if status.is_full)
    );
    world.pass(60_000);
    let retries = locks(&world.exchange(take(1, 1_000, 0..u64::MAX >> 1)));
    assert!(retries.len() == 1_000 && retries.iter().all(|(_, delivery)| *delivery == 2));
}
