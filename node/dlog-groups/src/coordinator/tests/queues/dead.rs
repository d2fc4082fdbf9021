//! The dead jobs that a queue keeps itself.

use super::*;
use crate::queue::{DeadChange, JobState};

impl World {
    fn keeping_dead() -> World {
        World::with_queue(&[(MAX_LOCKED, "10000")])
    }

    /// All pages.
    fn listed(&mut self, state: JobState) -> Vec<Range<u64>> {
        let (mut all, mut from) = (Vec::new(), Some(0));
        while let Some(offset) = from {
            let asked = Asked::Jobs { queue: "q".into(), state, from: (PARTITION, offset) };
            let Ok(Told::Jobs(page)) = self.tell(asked) else { panic!("no page") };
            all.extend(page.jobs.iter().map(|jobs| jobs.span.offsets()));
            from = page.next.map(|next| next.first);
        }
        all
    }

    fn change_dead(&mut self, change: DeadChange, ranges: &[Range<u64>]) -> u64 {
        let spans = ranges.iter().cloned().map(span).collect();
        match self.tell(Asked::ChangeDead { queue: "q".into(), change, spans }) {
            Ok(Told::Changed(count)) => count,
            other => panic!("{other:?}"),
        }
    }

    /// Rejects every second one of the next jobs, and accepts the others.
    fn scatter(&mut self, dead: u64) {
        for _ in 0..dead / 500 {
            let (offsets, _) = locks(&self.exchange(take(1, 1_000, 0..u64::MAX >> 1))).remove(0);
            let verdicts = offsets.zip([Verdict::Reject, Verdict::Accept].into_iter().cycle());
            let settlements = verdicts
                .map(|(at, verdict)| Settlement::new(span(at..at + 1), 1, verdict))
                .collect();
            self.exchange(Exchange { queue: "q".into(), settlements, ..Exchange::default() });
        }
    }
}

#[test]
fn hold_no_start_and_get_all_their_deliveries_again() {
    let mut world = World::keeping_dead();
    world.exchange(take(1, 9, 0..9));
    for offsets in [3..4, 1..2, 2..3, 6..8] {
        world.exchange(settle(1, offsets, Verdict::Reject));
    }
    assert_eq!(world.listed(JobState::Locked), [0..1, 4..6, 8..9]);
    world.exchange(settle(1, 0..9, Verdict::Accept));
    world.fail_over();
    assert_eq!((world.listed(JobState::Dead), world.progress().start), (vec![1..4, 6..8], 9));

    assert_eq!(
        world.change_dead(DeadChange::Retry, &[2..3, 4..7]),
        2,
        "accepted jobs stay accepted"
    );
    assert_eq!(locks(&world.exchange(take(2, 9, 0..9))), [(2..3, 1), (6..7, 1)]);
    assert_eq!(world.change_dead(DeadChange::Discard, &[0..2, 2..3]), 1);
    // A trim deletes the record of one.
    world.exchange(take(2, 0, 4..9));
    let progress = world.progress();
    assert_eq!((progress.dead, progress.kept, progress.dropped, progress.lost), (3, 1, 1, 0));

    world.exchange(settle(2, 0..9, Verdict::Accept));
    world
        .answer_to(Request::Delete { group: "q".into(), keeps_settings: false })
        .expect("nothing is locked");
    assert!(world.state.0.is_empty(), "{:?}", world.state.0);
}

#[test]
fn a_quarter_of_a_million_leave_room_for_runs_and_are_retried_after_a_failover() {
    let mut world = World::keeping_dead();
    world.scatter(251_000);
    let progress = world.progress();
    assert_eq!((progress.kept, progress.dropped, progress.start), (250_000, 1_000, 502_000));
    world.fail_over();
    let dead = world.listed(JobState::Dead);
    assert_eq!(
        dead.chunks(10_000).map(|page| world.change_dead(DeadChange::Retry, page)).sum::<u64>(),
        250_000
    );
    assert_eq!((world.progress().due, world.progress().kept), (250_000, 0));
}

/// The jobs that a new coordinator with this state has as dead, and those that it hands out.
fn found(state: &Map, now: Now) -> [BTreeSet<u64>; 2] {
    let mut world = World { state: Map(state.0.clone()), now, ..World::new() };
    world.fail_over();
    world.pass(1);
    world.pass(30_001);
    let dead = world.listed(JobState::Dead).into_iter().flatten().collect();
    [
        dead,
        locks(&world.exchange(take(9, 99, 0..12)))
            .into_iter()
            .flat_map(|(offsets, _)| offsets)
            .collect(),
    ]
}

#[test]
fn no_prefix_of_a_step_loses_one_or_has_it_twice() {
    let rejects = |offsets| Asked::Exchange(settle(1, offsets, Verdict::Reject));
    let retries = |offsets| Asked::ChangeDead {
        queue: "q".into(),
        change: DeadChange::Retry,
        spans: vec![span(offsets)],
    };
    let back = vec![(PARTITION, CommittedOffset { offset: 1, ..CommittedOffset::default() })];
    let back = Asked::Seek { queue: "q".into(), topics: BTreeSet::new(), positions: back };
    let mut world = World::keeping_dead();
    world.exchange(take(1, 12, 0..12));
    for asked in [
        rejects(2..4),
        rejects(6..8),
        rejects(4..6),
        retries(3..5),
        rejects(0..12),
        retries(7..9),
        back,
    ] {
        let mut outcome = Outcome::default();
        let request = Request::Queue(Box::new(asked));
        world.coordinator.take(
            world.now,
            &world.state,
            request,
            Waiting(0, Rc::default()),
            &mut outcome,
        );
        world.coordinator.finish(world.now, &mut outcome);
        assert!(!outcome.changes.is_empty());
        for change in outcome.changes {
            world.keep(Outcome { changes: vec![change], ..Outcome::default() });
            let [dead, ready] = found(&world.state, world.now);
            assert!(
                dead.is_disjoint(&ready) && dead.len() + ready.len() == 12,
                "{dead:?} {ready:?}"
            );
        }
    }
    assert_eq!(found(&world.state, world.now)[0], [0].into());
}
