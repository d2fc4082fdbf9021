//! What a backup lists of a queue, and what a restore makes of it.

use super::*;
use crate::queue::{Saved, SavedState};
use dlog_core::queue::SAVED_RANGES_MAX;
use dlog_core::queue::settings::DELAY_MAX;

const SETTINGS: &[(&str, &str)] =
    &[(DELAY_MAX, "3600000"), (RETRY_DELAY, "60000"), (MAX_LOCKED, "10000")];

fn page(world: &mut World, from: u64) -> (Vec<Saved>, Option<Span>) {
    match world.tell(Asked::Save { queue: "q".into(), from: (PARTITION, from) }) {
        Ok(Told::Saved { ranges, next }) => (ranges, next),
        other => panic!("{other:?}"),
    }
}

fn restore(ranges: &[Saved]) -> Asked {
    Asked::Restore { queue: "q".into(), ranges: ranges.to_vec() }
}

/// Job 0 is locked, 1 accepted, 2 released, 3 dead, 4 hurried, 5 scheduled, 6 accepted, and 7 new.
fn saved_of_each_state() -> Vec<Saved> {
    let mut world = World::with_queue(SETTINGS);
    world.exchange(take(1, 7, 0..8));
    for (offset, verdict) in
        [(1, Verdict::Accept), (2, Verdict::Release), (3, Verdict::Reject), (6, Verdict::Accept)]
    {
        world.exchange(settle(1, offset..offset + 1, verdict));
    }
    world.withhold(4..6, 600_000);
    world.hurry(4..5);
    page(&mut world, 0).0
}

/// Accepts all due jobs, and returns their offsets, deliveries and marks.
fn finish_due(world: &mut World) -> Vec<(u64, u32, bool)> {
    let mut jobs = Vec::new();
    for lock in world.exchange(take(1, 9, 0..8)).locks {
        world.exchange(settle(1, lock.span.offsets(), Verdict::Accept));
        jobs.extend(lock.span.offsets().map(|offset| (offset, lock.delivery, lock.is_hurried)));
    }
    jobs.sort_unstable();
    jobs
}

#[test]
fn a_restore_that_is_cut_off_anywhere_and_repeated_is_exact() {
    let saved = saved_of_each_state();
    let mut first = World::with_queue(SETTINGS);
    first.progress();
    let mut outcome = Outcome::default();
    let request = Request::Queue(Box::new(restore(&saved)));
    first.coordinator.take(
        first.now,
        &first.state,
        request,
        Waiting(0, Rc::default()),
        &mut outcome,
    );
    first.coordinator.finish(first.now, &mut outcome);
    assert!(outcome.changes.len() > 5);
    for change in outcome.changes {
        first.keep(Outcome { changes: vec![change], ..Outcome::default() });
        let mut world = World { state: Map(first.state.0.clone()), ..World::new() };
        world.fail_over();
        world.tell(restore(&saved)).expect("it has room");
        assert_eq!(finish_due(&mut world), [(0, 2, false), (4, 1, true), (7, 1, false)]);
        assert_eq!(world.tell(restore(&saved)), Ok(Told::Changed(0)), "it has come further");
        world.pass(59_000);
        assert_eq!(finish_due(&mut world), []);
        world.pass(2_000);
        assert_eq!(finish_due(&mut world), [(2, 2, false)]);
        world.pass(540_000);
        assert_eq!(finish_due(&mut world), [(5, 1, false)]);
        let progress = world.progress();
        assert_eq!((progress.start, progress.kept, progress.first_kept), (8, 1, Some(3)));
    }
}

#[test]
fn a_job_that_changes_between_two_pages_is_on_one_of_them() {
    let mut world = World::with_queue(SETTINGS);
    let end = 2 * SAVED_RANGES_MAX as u64 + 6;
    world.exchange(take(1, end as u32, 0..end));
    for offset in (1..end).step_by(2) {
        world.exchange(settle(1, offset..offset + 1, Verdict::Accept));
    }
    let (first, next) = page(&mut world, 0);
    world.exchange(settle(1, end - 6..end - 5, Verdict::Release));
    world.exchange(settle(1, end - 4..end - 3, Verdict::Reject));
    world.exchange(take(1, 1, 0..end + 2));
    let (mut second, last) = page(&mut world, next.expect("there are more").first);
    let new = second.pop().expect("the new jobs come last");
    assert_eq!((new.state, new.span.first, last), (SavedState::New, end + 1, None));
    let listed = first.iter().chain(&second).flat_map(|saved| saved.span.offsets());
    assert!(listed.eq((0..=end).step_by(2)));
}

#[test]
fn a_later_backup_corrects_an_earlier_one_until_a_worker_comes() {
    let range =
        |offsets, state| Saved { span: span(offsets), state, deliveries: 0, is_hurried: false };
    let waiting = || SavedState::Waiting(Default::default());
    let later = [
        range(0..3, SavedState::Finished),
        range(3..4, waiting()),
        range(4..5, SavedState::Dead),
        range(5..6, waiting()),
        range(6..7, SavedState::Finished),
        range(7..7, SavedState::New),
    ];
    let mut world = World::with_queue(SETTINGS);
    world.tell(restore(&saved_of_each_state())).expect("it has room");
    // A restore does this for a job whose letter it lacks.
    let change = crate::queue::DeadChange::Restore;
    let without_letter = Asked::ChangeDead { queue: "q".into(), change, spans: vec![span(3..4)] };
    world.tell(without_letter).expect("the queue exists");
    world.fail_over();
    assert_eq!(
        [(); 2].map(|()| world.tell(restore(&later))),
        [4, 0].map(|it| Ok(Told::Changed(it)))
    );
    world.fail_over();
    assert_eq!(finish_due(&mut world), [(3, 1, false), (5, 1, false), (7, 1, false)]);
    assert_eq!(world.tell(restore(&later)), Ok(Told::Changed(0)));
    let progress = world.progress();
    assert_eq!((progress.start, progress.dead, progress.first_kept), (8, 1, Some(4)));
}

#[test]
fn jobs_that_a_later_backup_has_finished_are_so_also_after_a_worker_came() {
    let mut world = World::with_queue(SETTINGS);
    world.exchange(take(1, 3, 0..4));
    world.exchange(settle(1, 0..1, Verdict::Release));
    let done =
        [Saved { span: span(0..2), state: SavedState::Final, deliveries: 0, is_hurried: false }];
    assert_eq!(
        [(); 2].map(|()| world.tell(restore(&done))),
        [1, 0].map(|it| Ok(Told::Changed(it)))
    );
    world.fail_over();
    world.pass(120_000);
    let left = finish_due(&mut world).into_iter().map(|(offset, ..)| offset);
    assert!(left.eq(2..8));
}
