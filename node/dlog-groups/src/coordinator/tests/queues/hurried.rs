//! Jobs that an operator runs before their times, and the reasons of those that wait.

use super::*;
use crate::queue::DeadChange;
use dlog_core::queue::settings::{DELAY_MAX, PAUSED};

/// Takes all due jobs, and returns those that are marked as hurried, and the others.
fn take_all(world: &mut World) -> [Vec<u64>; 2] {
    let locks = world.exchange(take(1, 9, 0..3)).locks;
    [true, false].map(|wanted| {
        let alike = locks.iter().filter(|lock| lock.is_hurried == wanted);
        alike.flat_map(|lock| lock.span.offsets()).collect()
    })
}

#[test]
fn the_mark_stays_with_its_job_alone_until_that_is_finished() {
    let mut world = World::with_queue(&[(DELAY_MAX, "3600000"), (LOCK, "1000"), (DELIVERIES, "9")]);
    take_all(&mut world);
    assert_eq!(world.hurry(0..3), 0, "they are locked");
    world.withhold(0..3, 3_600_000);
    assert_eq!(world.hurry(1..2), 1);
    world.fail_over();
    assert_eq!(take_all(&mut world), [vec![1], vec![]]);
    world.exchange(settle(1, 1..2, Verdict::Release));
    assert_eq!(take_all(&mut world), [vec![1], vec![]], "after a release");
    world.pass(1_001);
    assert_eq!(take_all(&mut world), [vec![1], vec![]], "after a lost lock");

    world.exchange(settle(1, 1..2, Verdict::Reject));
    world.pass(3_600_000);
    assert_eq!(take_all(&mut world), [vec![], vec![0, 2]]);
    world.exchange(settle(1, 0..3, Verdict::Reject));
    world.fail_over();
    let retry =
        Asked::ChangeDead { queue: "q".into(), change: DeadChange::Retry, spans: vec![span(0..3)] };
    assert_eq!(world.tell(retry), Ok(Told::Changed(3)));
    assert_eq!(take_all(&mut world), [vec![1], vec![0, 2]], "after its death");
    world.exchange(settle(1, 0..3, Verdict::Accept));
    assert!(!world.state.0.keys().any(|key| key.starts_with(b"hurried/")));
}

#[test]
fn the_reason_of_the_last_release_is_stored() {
    let mut world = World::with_queue(&[(RETRY_DELAY, "1000")]);
    for reason in ["first", "second"] {
        world.pass(10_000);
        take_all(&mut world);
        let mut release = settle(1, 0..1, Verdict::Release);
        release.settlements[0].reason = reason.to_owned();
        world.exchange(release);
        world.fail_over();
        let first = world.progress().first_delayed.expect("it waits");
        assert_eq!(first.reason.as_deref(), Some(reason));
    }
}

#[test]
fn a_paused_queue_takes_verdicts_and_hands_out_nothing() {
    let mut world = World::with_queue(&[]);
    world.exchange(take(1, 2, 0..3));
    world.tell(Asked::Configure(configure(true, &[(PAUSED, "true")]))).expect("it is altered");
    assert_eq!(world.exchange(settle(1, 0..1, Verdict::Accept)).refused, []);
    world.exchange(settle(1, 1..2, Verdict::Release));
    let answer = world.exchange(take(1, 9, 0..3));
    assert!(answer.locks.is_empty() && !answer.has_jobs);
    world.tell(Asked::Configure(configure(true, &[(PAUSED, "false")]))).expect("it is altered");
    assert_eq!(take_all(&mut world), [vec![], vec![1, 2]]);
}
