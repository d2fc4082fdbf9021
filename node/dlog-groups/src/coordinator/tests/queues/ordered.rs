//! Ordered queues.

use super::*;
use crate::queue::DeadChange;
use dlog_core::queue::settings::ORDERED;

fn next(world: &mut World) -> Vec<(Range<u64>, u32)> {
    let has_jobs = world.exchange(take(1, 0, 0..9)).has_jobs;
    let locked = locks(&world.exchange(take(1, 5, 0..9)));
    assert_eq!(has_jobs, !locked.is_empty(), "a waiting take is woken exactly for a job");
    locked
}

#[test]
fn a_locked_or_waiting_job_holds_back_its_partition_also_after_a_failover() {
    let mut world = World::with_queue(&[(ORDERED, "true"), (RETRY_DELAY, "1000")]);
    assert_eq!(next(&mut world), [(0..1, 1)]);
    world.fail_over();
    assert_eq!(next(&mut world), []);
    world.exchange(settle(1, 0..1, Verdict::Release));
    world.fail_over();
    assert_eq!(next(&mut world), []);
    world.pass(1_001);
    assert_eq!(next(&mut world), [(0..1, 2)]);
    world.exchange(settle(1, 0..1, Verdict::Accept));
    assert_eq!(next(&mut world), [(1..2, 1)]);
}

#[test]
fn a_dying_a_dead_and_a_discarded_job_free_it() {
    let mut world =
        World::with_queue(&[(ORDERED, "true"), (RETRY_DELAY, "1000"), (DEAD_LETTER, "failed")]);
    next(&mut world);
    world.exchange(settle(1, 0..1, Verdict::Reject));
    assert_eq!((world.progress().dying, next(&mut world)), (1, vec![(1..2, 1)]));
    world.exchange(settle(1, 1..2, Verdict::Release));
    assert_eq!(
        world.tell(Asked::ChangeDelayed {
            queue: "q".into(),
            change: DelayedChange::Discard,
            spans: vec![span(0..9)],
            new_in: [].into()
        }),
        Ok(Told::Changed(1))
    );
    assert_eq!(next(&mut world), [(2..3, 1)]);
}

#[test]
fn jobs_from_before_the_setting_and_retried_dead_ones_come_by_their_offsets() {
    let mut world = World::with_queue(&[]);
    world.exchange(take(1, 4, 0..9));
    world.tell(Asked::Configure(configure(true, &[(ORDERED, "true")]))).expect("it is altered");
    world.exchange(settle(1, 0..1, Verdict::Reject));
    world.exchange(settle(1, 2..4, Verdict::Release));
    world.pass(10);
    assert_eq!(next(&mut world), []);
    world.exchange(settle(1, 1..2, Verdict::Release));
    let retry =
        Asked::ChangeDead { queue: "q".into(), change: DeadChange::Retry, spans: vec![span(0..1)] };
    assert_eq!(world.tell(retry), Ok(Told::Changed(1)));
    for (offset, delivery) in [(0, 1), (1, 2), (2, 2), (3, 2), (4, 1)] {
        assert_eq!(next(&mut world), [(offset..offset + 1, delivery)]);
        world.exchange(settle(1, offset..offset + 1, Verdict::Accept));
    }
}
