//! The dead jobs that have letters, and the reasons of deaths.

use super::*;
use crate::queue::exchange::LettersFound;
use crate::queue::{JobState, LetterChange, LetterPage, LetterRange};
use dlog_core::queue::settings::REMEMBERS;

/// Letters, and their first job.
type Waits = (Range<u64>, Option<u64>);

fn letters(offsets: Range<u64>) -> Span {
    Span { topic: 77, index: 0, first: offsets.start, end: offsets.end }
}

fn change(change: LetterChange, offsets: Range<u64>) -> Asked {
    Asked::ChangeLetters {
        queue: "q".into(),
        change,
        ranges: vec![LetterRange::new(letters(offsets), None)],
    }
}

/// A node has read these offsets, and found the queue's letters at some of them.
fn count(read: Range<u64>, own: &[Range<u64>]) -> Asked {
    let found = LettersFound {
        read: letters(read),
        letters: own.iter().cloned().map(letters).collect(),
        topic: "failed".into(),
        is_at_end: true,
    };
    Asked::CountLetters { queue: "q".into(), found }
}

impl World {
    /// The coordinators that would follow each prefix of a request's changes.
    fn after_each_prefix(&mut self, asked: Asked) -> Vec<World> {
        let (mut outcome, caller) = (Outcome::default(), Waiting(0, Rc::default()));
        self.coordinator.take(
            self.now,
            &self.state,
            Request::Queue(Box::new(asked)),
            caller,
            &mut outcome,
        );
        self.coordinator.finish(self.now, &mut outcome);
        assert!(!outcome.changes.is_empty());
        let successor = |change| {
            self.keep(Outcome { changes: vec![change], ..Outcome::default() });
            let mut next =
                World { state: Map(self.state.0.clone()), now: self.now, ..World::new() };
            next.fail_over();
            next
        };
        outcome.changes.into_iter().map(successor).collect()
    }

    fn letter_status(&mut self) -> crate::queue::Status {
        let Ok(Told::Status(status)) = self.tell(Asked::Status { queue: "q".into() }) else {
            panic!("no status")
        };
        status
    }

    fn counted(&mut self) -> u64 {
        self.letter_status().counted
    }

    fn with_letters(remembers: &str) -> World {
        World::with_queue(&[(DEAD_LETTER, "failed"), (REMEMBERS, remembers), (MAX_LOCKED, "10000")])
    }

    /// Rejects jobs, and returns the result that puts their letters at this offset.
    fn reject_into(&mut self, jobs: Range<u64>, first: u64) -> Asked {
        self.pass(1);
        self.exchange(settle(1, jobs.clone(), Verdict::Reject));
        let Some(Message::Bury(burial)) = self.messages.pop() else { panic!("no burial") };
        let copied = jobs.end - jobs.start;
        let buried = Buried {
            below: jobs.end,
            copied,
            log_start: 0,
            letters: Some(letters(first..first + copied)),
            jobs: vec![span(jobs)],
        };
        Asked::Buried { queue: "q".into(), partition: PARTITION, id: burial.id, result: Ok(buried) }
    }

    fn bury_at(&mut self, jobs: Range<u64>, first: u64) {
        let result = self.reject_into(jobs, first);
        self.tell(result).expect("it exists");
    }

    fn page(&mut self) -> LetterPage {
        let Ok(Told::Letters(page)) = self.tell(Asked::Letters { queue: "q".into(), from: None })
        else {
            panic!("no page")
        };
        page
    }

    /// The ranges, and the tail.
    fn waiting(&mut self) -> (Vec<Waits>, u64) {
        let page = self.page();
        let ranges = page
            .ranges
            .iter()
            .map(|it| (it.letters.offsets(), it.jobs.map(|jobs| jobs.first)))
            .collect();
        (ranges, page.tails.values().sum())
    }

    fn changed(&mut self, asked: Asked) -> u64 {
        let Ok(Told::ChangedLetters(parts)) = self.tell(asked) else { panic!("no answer") };
        parts.iter().map(|it| it.letters.end - it.letters.first).sum()
    }

    fn without_letters(&mut self) -> Vec<u64> {
        let asked = Asked::Jobs { queue: "q".into(), state: JobState::Dead, from: (PARTITION, 0) };
        let Ok(Told::Jobs(page)) = self.tell(asked) else { panic!("no page") };
        page.jobs.iter().flat_map(|jobs| jobs.span.offsets()).collect()
    }
}

#[test]
fn are_retried_in_place_once_and_are_kept_without_their_letters() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 9, 0..9));
    world.bury_at(0..3, 10);
    world.bury_at(5..7, 20);
    world.exchange(settle(1, 0..9, Verdict::Accept));
    assert_eq!(world.waiting(), (vec![(0..10, None), (10..13, Some(0)), (20..22, Some(5))], 22));
    assert_eq!((world.without_letters(), world.progress().start), (vec![], 9));

    assert_eq!([0; 2].map(|_| world.changed(change(LetterChange::Retry, 11..21))), [3, 0]);
    assert_eq!(locks(&world.exchange(take(2, 9, 0..9))), [(1..3, 1), (5..6, 1)]);
    world.changed(change(LetterChange::Expire, 0..11));
    world.fail_over();
    assert_eq!((world.waiting().0, world.without_letters()), (vec![(21..22, Some(6))], vec![0]));

    world.exchange(settle(2, 0..9, Verdict::Accept));
    let back = vec![(PARTITION, CommittedOffset { offset: 6, ..CommittedOffset::default() })];
    world
        .tell(Asked::Seek { queue: "q".into(), topics: BTreeSet::new(), positions: back })
        .expect("it is idle");
    assert_eq!(world.waiting(), (vec![], 22));
    world
        .answer_to(Request::Delete { group: "q".into(), keeps_settings: false })
        .expect("nothing is locked");
    assert!(world.state.0.is_empty(), "{:?}", world.state.0);
}

#[test]
fn that_are_not_remembered_wait_until_one_claim_has_settled_them() {
    let mut world = World::with_letters("false");
    world.exchange(take(1, 9, 0..9));
    world.bury_at(0..3, 0);
    assert_eq!(world.waiting(), (vec![], 0));
    assert_eq!([0; 2].map(|_| world.changed(change(LetterChange::Claim, 1..2))), [1, 0]);
    world.changed(change(LetterChange::Release, 0..3));
    assert_eq!(world.changed(change(LetterChange::Claim, 1..2)), 1);
    world.changed(change(LetterChange::Settle, 1..2));
    assert_eq!(
        (world.waiting(), world.changed(change(LetterChange::Claim, 1..2))),
        ((vec![(0..1, None)], 2), 0)
    );
}

#[test]
fn only_the_newest_thousand_keep_their_reasons() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 1_000, 0..2_000));
    world.exchange(take(1, 1_000, 0..2_000));
    let reject = |at| Settlement {
        reason: format!("job {at}"),
        ..Settlement::new(span(at..at + 1), 1, Verdict::Reject)
    };
    world.exchange(Exchange {
        queue: "q".into(),
        settlements: (0..1_500).map(reject).collect(),
        ..Exchange::default()
    });
    world.fail_over();
    let deaths = world.page().deaths;
    assert_eq!(
        (deaths.len(), deaths[0].reason.as_str(), deaths[999].jobs.first, deaths[0].deliveries),
        (1_000, "job 1499", 500, 1)
    );
}

#[test]
fn no_prefix_of_a_step_loses_one_or_has_it_twice() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 8, 0..8));
    let buried = world.reject_into(0..8, 4);
    for asked in [
        buried,
        change(LetterChange::Retry, 6..8),
        change(LetterChange::Expire, 0..5),
        change(LetterChange::Retry, 0..11),
    ] {
        for mut next in world.after_each_prefix(asked) {
            let mut jobs = Vec::from_iter(
                next.page().ranges.iter().flat_map(|it| it.jobs).flat_map(|it| it.offsets()),
            );
            jobs.extend(next.without_letters());
            jobs.extend(next.bury_all());
            jobs.extend(
                locks(&next.exchange(take(9, 99, 0..8)))
                    .into_iter()
                    .flat_map(|(offsets, _)| offsets),
            );
            jobs.sort_unstable();
            assert_eq!(jobs, Vec::from_iter(0..8));
        }
    }
}

#[test]
fn that_were_counted_are_dropped_with_their_letters_unless_remembering_is_off() {
    for (remembers, counted, dropped) in [("true", 5, 3), ("false", 0, 0)] {
        let mut world = World::with_letters(remembers);
        world.exchange(take(1, 1, 0..1));
        assert_eq!(world.tell(count(0..9, &[0..2, 5..8])), Ok(Told::Uncounted(9..u64::MAX)));
        world.fail_over();
        assert_eq!(
            (world.counted(), world.waiting()),
            (counted, (vec![(0..2, None), (5..8, None)], 9))
        );
        world.changed(change(LetterChange::Expire, 0..6));
        assert_eq!(
            (world.counted(), world.letter_status().dropped.count),
            (counted - dropped, dropped)
        );
        assert!(
            world.page().topics_with_history.is_empty(),
            "a restore can still tell it which letters wait"
        );
    }
}

#[test]
fn a_late_count_changes_no_letter_that_was_settled_or_remembered() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 9, 0..9));
    world.changed(change(LetterChange::Settle, 1..2));
    world.bury_at(0..2, 4);
    // The last two letters are copies that a failover has repeated.
    assert_eq!(world.tell(count(0..8, &[0..3, 4..8])), Ok(Told::Uncounted(6..6)));
    assert_eq!(
        (world.counted(), world.waiting()),
        (2, (vec![(0..1, None), (2..3, None), (4..6, Some(0))], 6))
    );
}

#[test]
fn a_letter_that_was_read_before_its_job_was_remembered_is_not_sent() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 1, 0..1));
    let ranges = vec![LetterRange::new(letters(2..3), Some(span(0..1)))];
    let claim = Asked::ChangeLetters { queue: "q".into(), change: LetterChange::Claim, ranges };
    let buried = world.reject_into(0..1, 2);
    world.tell(count(0..3, &[0..1, 2..3])).expect("it has room");
    assert_eq!(world.changed(claim.clone()), 0);
    world.tell(buried).expect("it exists");
    assert_eq!((world.changed(claim), world.counted()), (0, 1));
}

#[test]
fn no_prefix_of_a_step_loses_a_counted_letter_without_a_warning() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 1, 0..1));
    world.changed(change(LetterChange::Settle, 12..13));
    let own = [0..2, 4..5, 7..10, 15..17];
    for asked in [count(0..8, &own), count(8..20, &own), change(LetterChange::Expire, 0..8)] {
        let is_count = matches!(asked, Asked::CountLetters { .. });
        for mut next in world.after_each_prefix(asked) {
            next.tell(count(0..20, &own)).expect("it has room");
            let known = next.counted() + next.letter_status().dropped.count;
            assert!(known == 8 || (known > 8 && !is_count), "{:?}", next.waiting());
        }
    }
}

#[test]
fn counted_letters_leave_room_for_jobs_that_die_later() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 1, 0..1));
    let own = Vec::from_iter((0..125_000).map(|at| 2 * at..2 * at + 1));
    world.tell(count(0..250_000, &own)).expect("it has room");
    assert_eq!(
        world.tell(count(250_000..250_009, &[250_001..250_002, 250_004..250_005])),
        Err(GroupError::Full)
    );
    world.bury_at(0..1, 250_009);
    assert_eq!(world.changed(change(LetterChange::Retry, 250_000..250_010)), 1);
}

#[test]
fn a_former_topic_is_read_only_up_to_its_end() {
    let mut world = World::with_letters("true");
    let change = Configure {
        former_dead_letter: Some(TopicId(77)),
        ..configure(true, &[(DEAD_LETTER, "later")])
    };
    world.tell(Asked::Configure(change)).expect("it is valid");
    world.fail_over();
    assert_eq!(world.letter_status().uncounted[&letters(0..0).partition()], 0..u64::MAX);
    assert_eq!(world.tell(count(0..9, &[])), Ok(Told::Uncounted(9..9)));
}

#[test]
fn the_dead_jobs_of_deleted_topics_stay_counted_as_dropped() {
    let mut world = World::with_letters("true");
    world.exchange(take(1, 5, 0..5));
    world.bury_at(0..5, 0);
    world.changed(change(LetterChange::Expire, 0..2));
    let mut outcome = Outcome::default();
    world.coordinator.drop_deleted_topics(world.now, |_| false, &mut outcome);
    world.keep(outcome);
    world.fail_over();
    assert_eq!(world.letter_status().dropped.count, 5);
    world
        .answer_to(Request::Delete { group: "q".into(), keeps_settings: false })
        .expect("nothing is locked");
    assert!(world.state.0.is_empty(), "{:?}", world.state.0);
}
