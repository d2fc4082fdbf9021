//! When the fetch of one of Kafka's consumers ends early, and which jobs it gets first.

use super::*;
use dlog_core::queue::settings::{DELAY_MAX, ORDERED};

/// A queue with one member, which has the partitions 0 and 1.
fn with_member(settings: &[(&str, &str)]) -> World {
    let mut world = World::with_queue(settings);
    let topics = Some(["t".to_owned()].into());
    let beat = Beat { queue: "q".into(), member: "m".into(), topics, ..Beat::default() };
    world.tell(Asked::Beat(beat)).expect("it joins");
    let topics = [("t".to_owned(), (PARTITION.0, 2))].into();
    world.tell(Asked::Assign { queue: "q".into(), member: "m".into(), topics }).expect("it is one");
    world
}

/// At the leader of partition 0, which ends at `end`.
fn fetch(end: u64) -> Exchange {
    Exchange { member: "m".into(), ..take(1, 5, 0..end) }
}

/// At the leader of partition 1, which is empty.
fn idle_fetch() -> Exchange {
    let mut idle = Exchange { holder: 2, ..fetch(0) };
    idle.offers[0].span.index = 1;
    idle
}

/// Repeats a fetch for a minute, each time for as long as it may wait. Returns how often.
fn fetches_in_a_minute(world: &mut World, fetch: &Exchange) -> u32 {
    let mut passed_ms = 0;
    let mut count = 0;
    while passed_ms < 60_000 {
        let wait_ms = world.exchange(fetch.clone()).wait_max_ms.unwrap_or(500).clamp(1, 500);
        world.pass(wait_ms.into());
        passed_ms += wait_ms;
        count += 1;
    }
    count
}

#[test]
fn a_fetch_ends_for_a_job_at_another_node_and_backs_off() {
    let mut world = with_member(&[]);
    assert_eq!(world.exchange(idle_fetch()).wait_max_ms, None);
    world.exchange(take(0, 0, 0..1));
    assert_eq!(world.exchange(idle_fetch()).wait_max_ms, Some(0));
    assert_eq!(world.exchange(idle_fetch()).wait_max_ms, Some(10));
    assert_eq!(locks(&world.exchange(fetch(1))), [(0..1, 1)]);
    assert_eq!(world.exchange(idle_fetch()).wait_max_ms, None, "no job is left");
    world.exchange(take(0, 0, 0..2));
    assert!(fetches_in_a_minute(&mut world, &idle_fetch()) < 140);
}

#[test]
fn a_fetch_ends_for_the_members_own_accept_but_not_for_that_of_another() {
    let mut world = with_member(&[(ORDERED, "true"), (LOCK, "600000")]);
    world.exchange(take(9, 1, 0..3));
    assert_eq!([fetch(3), idle_fetch()].map(|it| world.exchange(it).wait_max_ms), [None; 2]);
    world.exchange(settle(9, 0..1, Verdict::Accept));
    assert_eq!(locks(&world.exchange(fetch(3))), [(1..2, 1)]);
    assert_eq!(
        [fetch(3), idle_fetch()].map(|it| world.exchange(it).wait_max_ms),
        [Some(2), Some(0)]
    );
    assert!(fetches_in_a_minute(&mut world, &fetch(3)) < 140);
}

#[test]
fn new_jobs_take_turns_with_due_ones() {
    let mut world = World::with_queue(&[(DELAY_MAX, "60000")]);
    world.exchange(take(1, 4, 0..4));
    world.withhold(0..4, 1_000);
    world.pass(1_001);
    let taken = [(); 6].map(|()| locks(&world.exchange(take(1, 1, 0..6)))[0].0.start);
    assert_eq!(taken, [0, 4, 1, 5, 2, 3]);
}
