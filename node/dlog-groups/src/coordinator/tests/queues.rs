//! Queues, from the side of the nodes that serve their workers.

mod dead;
mod hurried;
mod letters;
mod model;
mod ordered;
mod pace;
mod presets;
mod saved;
mod sizes;

use super::*;
use crate::message::{Fate, Message};
use crate::queue::exchange::{Buried, Exchange, Exchanged, Offer, Settlement, Span, Verdict};
use crate::queue::{Answer as Told, Beat, Configure, DelayedChange, Progress, Request as Asked};
use dlog_core::queue::settings::{DEAD_LETTER, DELIVERIES, LOCK, MAX_LOCKED, RETRY_DELAY};
use std::ops::Range;

const PARTITION: Partition = (TopicId(7), PartitionIndex(0));

fn span(offsets: Range<u64>) -> Span {
    Span::new(PARTITION, offsets)
}

fn configure(exists: bool, settings: &[(&str, &str)]) -> Configure {
    let settings = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned())))
        .collect();
    Configure {
        queue: "q".into(),
        exists,
        adopts: true,
        topics: ["t".to_owned()].into(),
        settings,
        ..Configure::default()
    }
}

/// A take from a log with these offsets.
fn take(holder: u64, count: u32, log: Range<u64>) -> Exchange {
    let offers = vec![Offer { name: "t".into(), stable_end: log.end, span: span(log), hidden: 0 }];
    Exchange { queue: "q".into(), holder, count, offers, ..Exchange::default() }
}

fn settle(holder: u64, offsets: Range<u64>, verdict: Verdict) -> Exchange {
    Exchange {
        queue: "q".into(),
        settlements: vec![Settlement::new(span(offsets), holder, verdict)],
        ..Exchange::default()
    }
}

fn locks(answer: &Exchanged) -> Vec<(Range<u64>, u32)> {
    answer.locks.iter().map(|lock| (lock.span.offsets(), lock.delivery)).collect()
}

fn told(answer: Result<Answer, GroupError>) -> Result<Told, GroupError> {
    answer.map(|answer| if let Answer::Queue(told) = answer { *told } else { Told::Done })
}

impl World {
    fn with_queue(settings: &[(&str, &str)]) -> World {
        let mut world = World::new();
        world.tell(Asked::Configure(configure(false, settings))).expect("it is created");
        world
    }

    /// Gives back locked jobs of holder 1 whose times have not come.
    fn withhold(&mut self, offsets: Range<u64>, delay_ms: u64) {
        let mut back = settle(1, offsets, Verdict::GiveBack);
        back.settlements[0].delay_ms = Some(delay_ms);
        assert_eq!(self.exchange(back).refused, []);
    }

    fn hurry(&mut self, offsets: Range<u64>) -> u64 {
        let asked = Asked::ChangeDelayed {
            queue: "q".into(),
            change: DelayedChange::Hurry,
            spans: vec![span(offsets)],
            new_in: [].into(),
        };
        match self.tell(asked) {
            Ok(Told::Changed(count)) => count,
            other => panic!("{other:?}"),
        }
    }

    fn answer_to(&mut self, request: Request) -> Result<Told, GroupError> {
        let number = self.send(request);
        told(self.answers.remove(&number).expect("it is answered in its step"))
    }

    fn tell(&mut self, asked: Asked) -> Result<Told, GroupError> {
        self.answer_to(Request::Queue(Box::new(asked)))
    }

    fn exchange(&mut self, exchange: Exchange) -> Exchanged {
        match self.tell(Asked::Exchange(exchange)) {
            Ok(Told::Exchanged(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }

    fn progress(&mut self) -> Progress {
        match self.tell(Asked::Status { queue: "q".into() }) {
            Ok(Told::Status(mut status)) => {
                status.partitions.remove(&PARTITION).unwrap_or_default()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Answers the burials so far, and returns their offsets.
    fn bury_all(&mut self) -> Vec<u64> {
        let mut offsets = Vec::new();
        while let Some(message) = self.messages.pop() {
            let Message::Bury(burial) = message else { continue };
            let copied = Vec::from_iter(burial.runs.iter().flat_map(|run| run.span.offsets()));
            let result =
                Ok(Buried { below: u64::MAX, copied: copied.len() as u64, ..Buried::default() });
            self.tell(Asked::Buried {
                queue: "q".into(),
                partition: PARTITION,
                id: burial.id,
                result,
            })
            .expect("it exists");
            offsets.extend(copied);
        }
        offsets
    }
}

#[test]
fn an_empty_take_and_a_renewal_write_nothing() {
    let mut world = World::with_queue(&[(LOCK, "1000")]);
    world.exchange(take(1, 5, 0..5));
    let before = world.state.0.clone();
    for _ in 0..5 {
        world.pass(900);
        assert_eq!(world.exchange(settle(1, 0..5, Verdict::Renew)).refused, []);
        assert_eq!(locks(&world.exchange(take(2, 5, 0..5))), []);
    }
    assert!(world.state.0 == before);
}

#[test]
fn a_repeated_take_gives_back_only_what_its_earlier_attempts_got() {
    let mut world = World::with_queue(&[]);
    world.exchange(Exchange { round: 100, ..take(1, 2, 0..9) });
    world.exchange(Exchange { round: 2, ..take(1, 3, 0..9) });
    world.fail_over();
    let again = world.exchange(Exchange { round: 4, unanswered: 2, ..take(1, 3, 0..9) });
    assert_eq!((locks(&again), world.progress().locked), (vec![(2..5, 1)], 5));
    let late = world.exchange(Exchange { round: 3, unanswered: 1, ..take(1, 3, 0..9) });
    assert_eq!(locks(&late), [(5..8, 1)]);
}

#[test]
fn a_delay_survives_a_failover_and_a_clock_that_was_ahead() {
    for ahead_ms in [0, 1_000_000_000] {
        let mut world = World::with_queue(&[(RETRY_DELAY, "10000")]);
        world.now.wall = moved(world.now, ahead_ms);
        world.exchange(take(1, 1, 0..1));
        world.exchange(settle(1, 0..1, Verdict::Release));
        world.now.wall = moved(world.now, -ahead_ms);
        world.fail_over();
        world.pass(9_000);
        assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), []);
        world.pass(1_001);
        assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), [(0..1, 2)]);
    }
}

/// A job is released for 100 s. Each life of a coordinator is the error of its clock, which is
/// agreed only at 0, and the seconds that it lasts.
#[test]
fn a_wrong_clock_never_shortens_a_delay_and_the_agreed_time_ends_it() {
    const HOUR: i64 = 3_600_000;
    // The last column says whether the coordinators fail over, or one corrects its clock.
    for (lives, due_after_s, fails_over) in [
        (&[(0, 30), (0, 0)][..], 70, true),
        (&[(-HOUR, 30), (0, 0)], 100, true),
        (&[(HOUR, 30), (0, 0)], 100, true),
        (&[(0, 30), (HOUR, 0)], 100, true),
        (&[(0, 30), (-HOUR, 0)], 100, true),
        (&[(0, 30), (HOUR, 10), (0, 0)], 60, true),
        (&[(-HOUR, 30), (0, 10), (0, 10), (0, 0)], 80, true),
        (&[(-HOUR, 30), (0, 0)], 70, false),
    ] {
        let mut world = World::with_queue(&[(RETRY_DELAY, "100000")]);
        let mut right_ms = world.now.wall_ms();
        for (life, (wrong_by_ms, lasts_s)) in lives.iter().enumerate() {
            world.now.wall = wall(right_ms + wrong_by_ms, *wrong_by_ms == 0);
            if life == 0 {
                world.exchange(take(1, 1, 0..1));
                world.exchange(settle(1, 0..1, Verdict::Release));
            } else if fails_over {
                world.fail_over();
            }
            assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), [], "{lives:?}");
            world.pass(lasts_s * 1_000);
            right_ms += *lasts_s as i64 * 1_000;
        }
        world.pass(due_after_s * 1_000 - 1_000);
        assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), [], "{lives:?}");
        world.pass(1_100);
        assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), [(0..1, 2)], "{lives:?}");
    }
}

#[test]
fn a_coordinator_that_gets_the_agreed_time_after_its_start_ends_a_delay_on_time() {
    let mut world = World::with_queue(&[(RETRY_DELAY, "100000")]);
    world.exchange(take(1, 1, 0..1));
    world.exchange(settle(1, 0..1, Verdict::Release));
    world.pass(90_000);
    world.now.wall = wall(world.now.wall_ms(), false);
    world.fail_over();
    assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), []);
    // The clock need not have settled, as it must for what expires.
    world.now.wall =
        WallClock::Confirmed(AgreedTime::of_majority(TimestampMs(world.now.wall_ms())));
    assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), []);
    world.pass(10_001);
    assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), [(0..1, 2)]);
}

#[test]
fn waiting_for_its_time_costs_a_job_no_delivery() {
    let mut world = World::with_queue(&[(DELIVERIES, "2")]);
    for _ in 0..5 {
        assert_eq!(locks(&world.exchange(take(1, 1, 0..1))), [(0..1, 1)]);
        let mut back = settle(1, 0..1, Verdict::GiveBack);
        back.settlements[0].delay_ms = Some(5_000);
        world.exchange(back);
        world.fail_over();
        world.pass(4_000);
        assert_eq!(
            (locks(&world.exchange(take(1, 1, 0..1))), world.progress().delayed),
            (vec![], 1)
        );
        world.pass(1_001);
    }
}

#[test]
fn a_new_job_is_discarded_only_on_request_and_takes_no_other_along() {
    let mut world = World::with_queue(&[]);
    world.exchange(take(1, 1, 0..9));
    for (topic, count) in [("other", 0), ("t", 2), ("t", 0)] {
        let (spans, new_in) =
            (vec![span(5..6), span(0..1), span(3..4)], [(PARTITION.0, topic.to_owned())].into());
        assert_eq!(
            world.tell(Asked::ChangeDelayed {
                queue: "q".into(),
                change: DelayedChange::Discard,
                spans,
                new_in
            }),
            Ok(Told::Changed(count))
        );
    }
    world.fail_over();
    assert_eq!(locks(&world.exchange(take(2, 9, 0..9))), [(1..3, 1), (4..5, 1), (6..9, 1)]);
}

#[test]
fn deleted_jobs_are_lost_unless_they_are_locked_or_were_no_jobs() {
    let mut world = World::with_queue(&[]);
    world.exchange(take(1, 4, 0..20));
    world.exchange(settle(1, 1..2, Verdict::Accept));
    world.exchange(settle(1, 2..4, Verdict::Release));
    let mut after_trim = take(2, 1, 10..20);
    after_trim.offers[0].hidden = 3;
    assert_eq!(locks(&world.exchange(after_trim)), [(10..11, 1)]);
    let given_up = world.messages.iter().filter_map(|it| match it {
        Message::GivenUp { span, fate: Fate::Lost, .. } => Some(span.offsets()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(given_up), [2..4, 4..7]);
    assert_eq!(world.exchange(settle(1, 0..1, Verdict::Accept)).refused, []);
    let progress = world.progress();
    assert_eq!((progress.lost, progress.start), (5, 10));
}

#[test]
fn kafkas_acknowledgements_of_a_partition_apply_whole_or_not_at_all() {
    let mut world = World::with_queue(&[]);
    world.exchange(take(1, 2, 0..9));
    world.exchange(take(2, 2, 0..9));
    let refused =
        world.exchange(Exchange { is_kafka: true, ..settle(1, 0..3, Verdict::Accept) }).refused;
    assert_eq!((refused.len(), world.progress().locked), (1, 4));
    let refused = world.exchange(settle(1, 0..u64::MAX, Verdict::Accept)).refused;
    assert_eq!(Vec::from_iter(refused.iter().map(|it| it.span.offsets())), [2..4, 4..u64::MAX]);
    assert_eq!(world.progress().locked, 2);
}

#[test]
fn a_failed_burial_is_repeated_until_its_topic_is_taken_away() {
    let mut world = World::with_queue(&[(DEAD_LETTER, "failed")]);
    world.exchange(take(1, 3, 0..3));
    world.exchange(settle(1, 0..3, Verdict::Reject));
    let Some(Message::Bury(burial)) = world.messages.pop() else { panic!("no burial") };
    let result = Err("it is full".to_owned());
    world
        .tell(Asked::Buried { queue: "q".into(), partition: PARTITION, id: burial.id, result })
        .expect("it exists");
    assert_eq!(
        (world.progress().trouble.as_deref(), world.messages.len()),
        (Some("it is full"), 0)
    );
    world.pass(1_001);
    assert_eq!((world.messages.len(), world.progress().dying), (1, 3));
    world.tell(Asked::Configure(configure(true, &[(DEAD_LETTER, "")]))).expect("it is altered");
    let progress = world.progress();
    assert_eq!((progress.dying, progress.dead, progress.start), (0, 3, 3));
}

#[test]
fn a_queue_adopts_a_group_keeps_consumers_out_and_leaves_nothing() {
    let mut world = World::new();
    let position = CommittedOffset { offset: 5, ..CommittedOffset::default() };
    let commit = || {
        Request::Commit(Commit {
            from: outside("q"),
            positions: vec![(PARTITION, position.clone())],
        })
    };
    world.answer_to(commit()).expect("a group");
    assert_eq!(world.tell(Asked::Define { queue: "q".into() }), Err(GroupError::NotAQueue));
    assert_eq!(
        world.tell(Asked::Configure(Configure { adopts: false, ..configure(false, &[]) })),
        Err(GroupError::NotAQueue)
    );
    world
        .tell(Asked::Configure(Configure { starts: vec![(PARTITION, 0)], ..configure(false, &[]) }))
        .expect("a queue");
    world.fail_over();
    assert_eq!(world.answer_to(commit()), Err(GroupError::Queue));
    assert_eq!(locks(&world.exchange(take(1, 2, 0..9))), [(5..7, 1)]);

    let delete = || Request::Delete { group: "q".into(), keeps_settings: false };
    let seek = || Asked::Seek {
        queue: "q".into(),
        topics: BTreeSet::new(),
        positions: vec![(PARTITION, position.clone())],
    };
    assert_eq!(
        [world.answer_to(delete()), world.tell(seek())],
        [const { Err(GroupError::HasLocks(2)) }; 2]
    );
    world.exchange(settle(1, 5..7, Verdict::Release));
    world.tell(seek()).expect("nothing is locked");
    assert_eq!(locks(&world.exchange(take(1, 1, 0..9))), [(5..6, 1)]);
    world.exchange(settle(1, 5..6, Verdict::Release));
    world.answer_to(delete()).expect("nothing is locked");
    assert!(world.state.0.is_empty(), "{:?}", world.state.0);
}

#[test]
fn a_start_that_moves_forward_keeps_what_is_finished_or_delayed() {
    let mut world = World::with_queue(&[(RETRY_DELAY, "60000")]);
    world.exchange(take(1, 9, 0..12));
    for (offsets, verdict) in
        [(0..2, Verdict::Release), (2..5, Verdict::Accept), (5..6, Verdict::Release)]
    {
        world.exchange(settle(1, offsets, verdict));
    }
    world.exchange(settle(1, 6..9, Verdict::Accept));
    // Each seek, and then the start, the next new job and the number of delayed ones.
    for (offset, wanted) in
        [(1, (1, 9, 2)), (2, (5, 9, 1)), (7, (9, 9, 0)), (11, (11, 11, 0)), (3, (3, 3, 0))]
    {
        let positions = vec![(PARTITION, CommittedOffset { offset, ..CommittedOffset::default() })];
        world
            .tell(Asked::Seek { queue: "q".into(), topics: BTreeSet::new(), positions })
            .expect("nothing is locked");
        world.fail_over();
        let progress = world.progress();
        assert_eq!((progress.start, progress.next, progress.delayed), wanted, "after {offset}");
    }
}

#[test]
fn every_member_gets_a_partition_and_every_partition_a_member() {
    for (members, partitions) in [(1, 3), (2, 5), (3, 3), (7, 2)] {
        let mut world = World::with_queue(&[]);
        for member in 0..members {
            let topics = Some(["t".to_owned()].into());
            world
                .tell(Asked::Beat(Beat {
                    queue: "q".into(),
                    member: member.to_string(),
                    topics,
                    ..Beat::default()
                }))
                .expect("it joins");
        }
        let given = (0..members).map(|member: u32| {
            let topics = [("t".to_owned(), (PARTITION.0, partitions))].into();
            match world.tell(Asked::Assign {
                queue: "q".into(),
                member: member.to_string(),
                topics,
            }) {
                Ok(Told::Assigned { partitions: Some(partitions), .. })
                    if !partitions.is_empty() =>
                {
                    partitions
                }
                other => panic!("{other:?}"),
            }
        });
        let given = Vec::from_iter(given.flatten());
        assert_eq!(
            [given.len(), BTreeSet::from_iter(&given).len()],
            [members.max(partitions) as usize, partitions as usize]
        );
        assert_eq!(
            world.answer_to(Request::Delete { group: "q".into(), keeps_settings: false }),
            Err(GroupError::HasMembers)
        );
        world.pass(45_001);
        assert_eq!(
            world.answer_to(Request::Delete { group: "q".into(), keeps_settings: false }),
            Ok(Told::Done)
        );
    }
}

#[test]
fn a_long_lock_goes_on_at_each_new_coordinator_from_its_last_renewal() {
    let mut world = World::with_queue(&[(LOCK, "1200000"), (RETRY_DELAY, "0")]);
    let after_minutes = |world: &mut World, minutes: u64, request: Exchange| {
        world.fail_over();
        world.pass(minutes * 60_000);
        locks(&world.exchange(request))
    };
    assert_eq!(after_minutes(&mut world, 1, take(1, 2, 0..2)), [(0..2, 1)]);
    after_minutes(&mut world, 10, settle(1, 1..2, Verdict::Renew));
    assert_eq!(after_minutes(&mut world, 9, take(2, 2, 0..2)), []);
    assert_eq!(after_minutes(&mut world, 2, take(3, 2, 0..2)), [(0..1, 2)]);
    assert_eq!(after_minutes(&mut world, 10, take(4, 2, 0..2)), [(1..2, 2)]);
}

/// The coordinator moves after each `life_s` seconds. Job 0's worker is dead, and job 1's renews at
/// a third of its lock. Returns the seconds until job 0 is redelivered, up to three locks.
fn redelivered_after_s(lock_s: u64, life_s: u64) -> Option<u64> {
    let mut world = World::with_queue(&[(LOCK, &format!("{lock_s}000")), (RETRY_DELAY, "0")]);
    world.exchange(take(1, 2, 0..2));
    for second in 1..=3 * lock_s {
        world.pass(1_000);
        if second % life_s == 0 {
            world.fail_over();
        }
        if second % (lock_s / 3) == 0 {
            world.exchange(settle(1, 1..2, Verdict::Renew));
        }
        let taken = locks(&world.exchange(take(2, 2, 0..2)));
        if !taken.is_empty() {
            assert_eq!(taken, [(0..1, 2)], "a worker that renews keeps its lock");
            return Some(second);
        }
    }
    None
}

#[test]
fn a_dead_workers_lock_ends_although_its_coordinator_keeps_moving() {
    for (lock_s, life_s) in [(30, 2), (30, 3), (30, 7), (30, 20), (600, 15), (900, 5)] {
        let after_s = redelivered_after_s(lock_s, life_s);
        assert!(
            after_s >= Some(lock_s),
            "{after_s:?} for a lock of {lock_s} s, lives of {life_s} s"
        );
    }
}

#[test]
fn a_renewal_outlasts_the_rest_that_was_stored_before_it_and_an_outage() {
    let mut world = World::with_queue(&[(LOCK, "30000"), (RETRY_DELAY, "0")]);
    world.exchange(take(1, 1, 0..1));
    for _ in 0..3 {
        world.now.wall = moved(world.now, 3_600_000);
        world.fail_over();
        world.pass(29_000);
        assert_eq!(locks(&world.exchange(take(2, 1, 0..1))), []);
        world.exchange(settle(1, 0..1, Verdict::Renew));
    }
}
