//! Transactional ids from their producers' side. The greatest epoch is 5.

use super::*;
use crate::message::Message;
use crate::transactions::TransactionError::{
    self, Ending, Fenced, InvalidState, Late, NotRegistered,
};
use crate::transactions::{
    self, Answer as Said, PARTITIONS_MAX, Protocol, Request as Ask, Target, TransactionState,
};
use dlog_core::ProducerId;
use dlog_core::transaction::{Check, Marker, ProducerEpoch};

const TIMEOUT_MS: u64 = 60_000;
const NEW: Protocol = Protocol::New;

fn at(epoch: i16) -> ProducerEpoch {
    ProducerEpoch { id: ProducerId(7), epoch }
}

fn old(connected: u64) -> Protocol {
    Protocol::Old { connected: MonotonicTime(connected) }
}

fn target(index: u32) -> Target {
    Target::Partition((TopicId(1), PartitionIndex(index)))
}

fn init(producer: Option<ProducerEpoch>, spare: i64) -> Ask {
    let (timeout, connected) = (Duration::from_millis(TIMEOUT_MS), Some(MonotonicTime(1)));
    Ask::Init { id: "t".into(), timeout, producer, connected, spare: Some(ProducerId(spare)) }
}

fn register(epoch: i16, index: u32, protocol: Protocol) -> Ask {
    Ask::Register { id: "t".into(), producer: at(epoch), targets: vec![target(index)], protocol }
}

fn check(epoch: i16, index: u32, registers: bool) -> Ask {
    Ask::Check {
        check: Check { transactional_id: "t".into(), producer: at(epoch), registers },
        target: target(index),
        replaces: None,
    }
}

fn end(epoch: i16, commits: bool, protocol: Protocol) -> Ask {
    Ask::End {
        id: "t".into(),
        producer: at(epoch),
        commits,
        protocol,
        awaits_markers: false,
        spare: Some(ProducerId(8)),
    }
}

impl World {
    fn with_producer() -> World {
        let mut world = World::new();
        assert_eq!(world.ask(init(None, 7)), Ok(Said::Producer(at(0))));
        world
    }

    fn said(&mut self, request: u64) -> Result<Said, TransactionError> {
        match self.answer(request) {
            Ok(Answer::Transaction(answer)) => Ok(answer),
            Err(GroupError::Transaction(error)) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    fn ask(&mut self, request: Ask) -> Result<Said, TransactionError> {
        let request = self.send(Request::Transaction(request));
        self.said(request)
    }

    /// The epoch that follows an end.
    fn ended(&mut self, request: Ask) -> Result<ProducerEpoch, TransactionError> {
        self.ask(request)
            .map(|said| if let Said::Ended { next, .. } = said { next } else { panic!("{said:?}") })
    }

    fn state(&mut self) -> TransactionState {
        let Ok(Said::Described(id)) = self.ask(Ask::Describe { id: "t".into() }) else {
            panic!("not described")
        };
        id.state
    }

    /// Answers the markers that were sent, and returns them.
    fn mark(&mut self, is_acknowledged: bool) -> Vec<(Marker, Target)> {
        let mut sent = Vec::new();
        for message in std::mem::take(&mut self.messages) {
            if let Message::Marker { id, marker, target } = message {
                sent.push((marker, target.clone()));
                self.send(Request::Transaction(Ask::Marked {
                    id,
                    marker,
                    target,
                    is_acknowledged,
                }));
            }
        }
        sent
    }
}

#[test]
fn the_next_transaction_is_registered_at_once_and_answered_after_the_markers() {
    let mut world = World::with_producer();
    assert_eq!(
        [check(0, 0, true), check(0, 1, true)].map(|ask| world.ask(ask)),
        [Ok(Said::Open(1)), Ok(Said::Open(1))]
    );
    assert_eq!(world.ask(end(0, true, NEW)), Ok(Said::Ended { next: at(1), is_complete: false }));
    let next = world.send(Request::Transaction(check(1, 0, true)));
    assert_eq!((world.state(), world.answers.len()), (TransactionState::Committing, 0));
    let marker = Marker { producer: at(1), number: 1, commits: true };
    assert_eq!(world.mark(true), [(marker, target(0)), (marker, target(1))]);
    assert_eq!((world.said(next), world.state()), (Ok(Said::Open(2)), TransactionState::Open));
    assert_eq!(world.ask(check(0, 0, true)), Err(Fenced), "a late batch");
}

#[test]
fn markers_are_repeated_also_by_a_new_coordinator_and_callers_wait_a_second() {
    let mut world = World::with_producer();
    assert_eq!(world.ask(check(0, 0, true)), Ok(Said::Open(1)));
    assert_eq!(world.ended(end(0, false, NEW)), Ok(at(1)));
    let sent = world.mark(false);
    world.pass(10);
    assert_eq!(world.mark(false), sent);
    let waiting =
        [check(1, 0, true), end(1, false, NEW)].map(|ask| world.send(Request::Transaction(ask)));
    world.pass(1000);
    assert_eq!(waiting.map(|request| world.said(request)), [Err(Ending), Err(Ending)]);
    world.messages.clear();
    world.fail_over();
    world.pass(1);
    assert_eq!((world.mark(true), world.state()), (sent, TransactionState::Open));
}

#[test]
fn an_end_can_be_repeated_in_either_protocol_but_not_reversed() {
    for protocol in [old(1), NEW] {
        let mut world = World::with_producer();
        assert_eq!(world.ended(end(0, true, protocol)), Err(InvalidState), "nothing is open");
        assert_eq!(world.ask(register(0, 0, protocol)), Ok(Said::Open(1)));
        let next = world.ended(end(0, true, protocol));
        world.mark(true);
        world.pass(1000);
        world.fail_over();
        assert!(transactions::busy(&world.state).is_empty());
        let connected = world.now.monotonic.0;
        assert_eq!(
            (world.ended(end(0, true, NEW)), world.ended(end(0, true, old(connected)))),
            (next, Ok(at(0)))
        );
        assert_eq!(
            (world.ended(end(0, false, old(connected))), world.state()),
            (Err(InvalidState), TransactionState::Committed)
        );
    }
}

#[test]
fn a_new_instance_aborts_and_fences_the_old_one() {
    let mut world = World::with_producer();
    assert_eq!(world.ask(check(0, 0, false)), Err(NotRegistered));
    assert_eq!(world.ask(register(0, 0, old(1))), Ok(Said::Open(1)));
    assert_eq!(
        [check(0, 0, false), check(0, 1, false)].map(|ask| world.ask(ask)),
        [Ok(Said::Open(1)), Err(NotRegistered)]
    );
    let second = world.send(Request::Transaction(init(None, 9)));
    assert_eq!(
        world.mark(true),
        [(Marker { producer: at(1), number: 1, commits: false }, target(0))]
    );
    assert_eq!(world.said(second), Ok(Said::Producer(at(1))));
    for zombie in
        [end(0, true, old(1)), end(0, false, NEW), register(0, 0, old(1)), init(Some(at(0)), 9)]
    {
        assert_eq!(world.ask(zombie), Err(Fenced));
    }
}

#[test]
fn the_wait_for_markers_does_not_count_against_the_next_transaction() {
    let mut world = World::with_producer();
    assert_eq!(world.ask(check(0, 0, true)), Ok(Said::Open(1)));
    assert_eq!(world.ended(end(0, true, NEW)), Ok(at(1)));
    let waiting = world.send(Request::Transaction(check(1, 0, true)));
    world.pass(2 * TIMEOUT_MS);
    assert_eq!(world.said(waiting), Err(Ending));
    world.mark(true);
    world.pass(TIMEOUT_MS - 1);
    assert_eq!(world.ask(check(1, 0, true)), Ok(Said::Open(2)));
    world.pass(1);
    assert_eq!(world.state(), TransactionState::Aborting);
}

#[test]
fn after_a_timeout_the_producer_can_go_on_but_not_commit() {
    let mut world = World::with_producer();
    assert_eq!(world.ask(register(0, 0, old(1))), Ok(Said::Open(1)));
    world.pass(TIMEOUT_MS - 1);
    world.fail_over();
    world.pass(9_999);
    assert_eq!(
        world.state(),
        TransactionState::Open,
        "the producer gets time to find the new coordinator"
    );
    world.pass(2);
    assert_eq!((world.mark(true).len(), world.state()), (1, TransactionState::Aborted));
    assert_eq!(
        (world.ended(end(0, true, NEW)), world.ended(end(0, false, NEW))),
        (Err(Fenced), Ok(at(1)))
    );
    assert_eq!(
        [0, 0, 1, 1].map(|epoch| world.ask(init(Some(at(epoch)), 9))),
        [1, 1, 2, 2].map(|e| Ok(Said::Producer(at(e))))
    );
}

#[test]
fn after_the_greatest_epoch_comes_a_new_producer_id() {
    let mut world = World::with_producer();
    (0..5).for_each(|epoch| assert_eq!(world.ended(end(epoch, false, NEW)), Ok(at(epoch + 1))));
    assert_eq!(world.ask(check(5, 0, true)), Ok(Said::Open(1)));
    let without = Ask::End {
        id: "t".into(),
        producer: at(5),
        commits: true,
        protocol: NEW,
        awaits_markers: false,
        spare: None,
    };
    assert_eq!(world.ask(without.clone()), Err(TransactionError::NeedsProducerId));
    assert_eq!(world.ask(check(6, 0, true)), Err(Fenced), "no producer has this epoch");
    let next = Ok(ProducerEpoch { id: ProducerId(8), epoch: 0 });
    assert_eq!((world.ended(end(5, true, NEW)), world.ended(without)), (next.clone(), next));
    assert_eq!(
        world.mark(true),
        [(Marker { producer: at(6), number: 1, commits: true }, target(0))]
    );
}

#[test]
fn a_request_on_an_older_connection_is_late() {
    let mut world = World::with_producer();
    assert_eq!(world.ask(register(0, 0, old(1))), Ok(Said::Open(1)));
    assert_eq!(world.ended(end(0, true, old(2))), Ok(at(0)));
    world.mark(true);
    assert_eq!(world.ask(register(0, 0, old(2))), Ok(Said::Open(2)));
    assert_eq!(
        (world.ended(end(0, true, old(1))), world.state()),
        (Err(Late), TransactionState::Open)
    );
    world.pass(5);
    world.fail_over();
    assert_eq!(
        world.ended(end(0, true, old(2))),
        Err(Late),
        "the producer may have left it for another coordinator"
    );
    assert_eq!(world.ended(end(0, true, old(world.now.monotonic.0))), Ok(at(0)));
}

#[test]
fn a_transaction_is_limited_and_the_largest_fits_into_an_entry() {
    let mut world = World::with_producer();
    let groups =
        (0..transactions::GROUPS_MAX).map(|number| Target::Group(format!("{number:01024}")));
    let targets = (0..PARTITIONS_MAX as u32).map(target).chain(groups).collect();
    assert_eq!(
        world.ask(Ask::Register { id: "t".into(), producer: at(0), targets, protocol: NEW }),
        Ok(Said::Open(1))
    );
    for target in [target(u32::MAX), Target::Group("g".into())] {
        let more =
            Ask::Register { id: "t".into(), producer: at(0), targets: vec![target], protocol: NEW };
        assert_eq!(world.ask(more), Err(TransactionError::TooLarge));
    }
}

#[test]
fn an_idle_id_expires_unless_it_is_used_meanwhile() {
    let mut world = World::with_producer();
    let week_later = world.now.wall_ms() + transactions::IDLE_KEPT.as_millis() as i64;
    assert_eq!(transactions::expired(&world.state, week_later - 1), []);
    assert_eq!(
        transactions::expired(&world.state, world.now.wall_ms() - 1),
        [],
        "it was used during the search"
    );
    let expired = transactions::expired(&world.state, week_later);
    world.pass(1);
    assert_eq!(world.ask(init(None, 9)), Ok(Said::Producer(at(1))));
    world.send(Request::Transaction(Ask::Forget(expired)));
    assert_eq!(transactions::idle(&world.state).len(), 1);
    world.send(Request::Transaction(Ask::Forget(transactions::expired(
        &world.state,
        week_later + 1,
    ))));
    assert_eq!(world.ask(check(1, 0, true)), Err(TransactionError::UnknownId));
    assert!(world.state.0.is_empty());
}

#[test]
fn an_id_that_was_used_by_a_wrong_clock_counts_from_the_next_agreement() {
    let mut world = World::new();
    world.now.wall = wall(world.now.wall_ms(), false);
    assert_eq!(world.ask(init(None, 7)).map(drop), Ok(()));
    let kept_ms = transactions::IDLE_KEPT.as_millis() as i64;
    for (wall_ms, ids) in [(5 * kept_ms, 1), (6 * kept_ms - 1, 1), (6 * kept_ms, 0)] {
        world.now = Now { wall: wall(wall_ms, true), ..world.now };
        world.send(Request::Transaction(Ask::Forget(transactions::expired(&world.state, wall_ms))));
        assert_eq!(transactions::idle(&world.state).len(), ids, "at {wall_ms}");
    }
}

#[test]
fn a_timeout_goes_on_at_each_new_coordinator_but_not_by_a_wrong_clock() {
    let mut world = World::with_producer();
    world.ask(register(0, 0, NEW)).expect("it is open");
    let right = world.now;
    world.now = Now { wall: wall(right.wall_ms() + 1_000_000, false), ..right };
    world.fail_over();
    world.pass(20_000);
    world.now = Now { wall: wall(right.wall_ms() + 20_000, true), ..world.now };
    for (ms, state) in [
        (15_000, TransactionState::Open),
        (14_000, TransactionState::Open),
        (12_000, TransactionState::Aborting),
    ] {
        world.fail_over();
        world.pass(ms);
        assert_eq!(world.state(), state, "after {ms} ms more");
    }
}

fn hold(topic: u64) -> Request {
    let scope = transactions::Scope { topics: [TopicId(topic)].into(), has_groups: false };
    Request::Transaction(Ask::Hold { hold: 1, scope: scope.into(), within: Duration::MAX })
}

impl World {
    fn with_open_transaction() -> World {
        let mut world = World::with_producer();
        assert!(world.ask(register(0, 0, NEW)).is_ok());
        world
    }

    fn released(&mut self) -> (bool, bool) {
        match self.ask(Ask::Release { hold: 1 }) {
            Ok(Said::Released { has_lasted, has_put_off }) => (has_lasted, has_put_off),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_hold_waits_for_the_markers_of_a_commit() {
    let mut world = World::with_open_transaction();
    assert_eq!(world.ended(end(0, true, NEW)), Ok(at(1)));
    let held = world.send(hold(1));
    assert!(!world.answers.contains_key(&held));
    world.mark(true);
    assert_eq!(world.said(held), Ok(Said::Held));
    assert_eq!(world.released(), (true, false));
}

#[test]
fn a_commit_waits_for_the_release_and_no_abort_overtakes_it() {
    let mut world = World::with_open_transaction();
    world.send(hold(1));
    let commit = world.send(Request::Transaction(end(0, true, NEW)));
    let abort = world.send(Request::Transaction(end(0, false, NEW)));
    assert_eq!(world.state(), TransactionState::Open);
    assert_eq!(world.released(), (true, true));
    assert!(world.said(commit).is_ok());
    assert_eq!(world.said(abort), Err(InvalidState));
}

#[test]
fn a_hold_puts_off_neither_other_topics_nor_aborts() {
    for (topic, commits) in [(2, true), (1, false)] {
        let mut world = World::with_open_transaction();
        world.send(hold(topic));
        assert_eq!(world.ended(end(0, commits, NEW)), Ok(at(1)));
        assert_eq!(world.released(), (true, false));
    }
}

#[test]
fn a_hold_ends_by_itself_and_before_the_transaction_times_out() {
    for (age_ms, wait_ms) in [(0, 2_000), (TIMEOUT_MS - 100, 100)] {
        let mut world = World::with_open_transaction();
        world.pass(age_ms);
        world.send(hold(1));
        let commit = world.send(Request::Transaction(end(0, true, NEW)));
        world.pass(wait_ms);
        assert!(world.said(commit).is_ok());
        assert_eq!(world.released(), (false, true));
    }
}

#[test]
fn a_hold_that_has_ended_still_counts_if_nothing_has_committed() {
    let mut world = World::with_open_transaction();
    world.send(hold(1));
    world.pass(10_000);
    assert_eq!(world.released(), (true, false));
    assert_eq!(world.released(), (false, false), "a new coordinator doesn't know it either");
}
