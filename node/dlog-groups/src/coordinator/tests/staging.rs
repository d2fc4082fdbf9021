//! Offsets in transactions, from the group's side.

use super::*;
use crate::message::Message;
use crate::transactions::TransactionError;
use dlog_core::ProducerId;
use dlog_core::transaction::{CheckId, InTransaction, Marker, ProducerEpoch};

fn producer(id: i64) -> ProducerEpoch {
    ProducerEpoch { id: ProducerId(id), epoch: 0 }
}

fn offsets(offset: i64) -> Commit {
    Commit {
        from: outside("g"),
        positions: vec![(PARTITION, CommittedOffset { offset, ..CommittedOffset::default() })],
    }
}

fn stage(id: i64, offset: i64, connected: Option<MonotonicTime>) -> Request {
    let transaction = InTransaction { id: "t".into(), registers: true };
    Request::Stage { commit: offsets(offset), transaction, producer: producer(id), connected }
}

fn marker(id: i64, number: u64, commits: bool) -> Request {
    Request::Marker {
        group: "g".into(),
        marker: Marker { producer: producer(id), number, commits },
    }
}

const READ: fn() -> Request = || Request::StableOffsets { group: "g".into(), partitions: None };

impl World {
    /// Sends offsets, which then wait for their check.
    fn hold(&mut self, id: i64, offset: i64) -> (u64, CheckId) {
        let request = self.send(stage(id, offset, Some(self.now.monotonic)));
        let Some(Message::Check { id, .. }) = self.messages.pop() else { panic!("no check") };
        (request, id)
    }

    fn checked(&mut self, (request, id): (u64, CheckId), number: u64) -> Result<(), GroupError> {
        self.send(Request::Checked { id, result: Ok(number) });
        self.answer(request).map(drop)
    }

    /// Sends a member's offsets in a transaction that passes its check.
    pub(super) fn stage_of_member(&mut self, commit: Commit) -> Result<(), GroupError> {
        let transaction = InTransaction { id: "t".into(), registers: true };
        let request = self.send(Request::Stage {
            commit,
            transaction,
            producer: producer(1),
            connected: None,
        });
        let Some(Message::Check { id, .. }) = self.messages.pop() else { panic!("no check") };
        self.checked((request, id), 1)
    }

    fn staged(&mut self, id: i64, number: u64, offset: i64) {
        let held = self.hold(id, offset);
        assert_eq!(self.checked(held, number), Ok(()));
    }

    /// The committed offset; `None` while it is unstable, and -1 if there is none.
    fn stable(&mut self) -> Option<i64> {
        let request = self.send(READ());
        let Ok(Answer::StableOffsets { offsets, unstable }) = self.answer(request) else {
            panic!("no offsets")
        };
        unstable.is_empty().then(|| offsets.first().map_or(-1, |(_, committed)| committed.offset))
    }
}

#[test]
fn a_marker_with_their_number_commits_or_deletes_staged_offsets() {
    let mut world = World::new();
    world.staged(7, 1, 10);
    world.fail_over();
    world.send(marker(7, 0, true));
    let delete = world.send(Request::Delete { group: "g".into(), keeps_settings: false });
    assert_eq!((world.stable(), world.answer(delete)), (None, Err(GroupError::InTransaction)));
    world.send(marker(7, 1, true));
    assert_eq!(world.stable(), Some(10));
    world.staged(7, 2, 20);
    world.send(marker(7, 2, false));
    world.fail_over();
    assert_eq!(world.stable(), Some(10));
}

#[test]
fn a_read_in_the_step_of_the_marker_does_not_get_the_old_offset() {
    let mut world = World::new();
    world.staged(7, 1, 10);
    let mut outcome = Outcome::default();
    for request in [marker(7, 1, true), READ()] {
        world.coordinator.take(
            world.now,
            &world.state,
            request,
            Waiting(0, Rc::default()),
            &mut outcome,
        );
    }
    assert_eq!(
        outcome.answers[1].1,
        Ok(Answer::StableOffsets { offsets: Vec::new(), unstable: vec![PARTITION] })
    );
}

#[test]
fn the_later_request_wins() {
    let mut world = World::new();
    world.staged(7, 1, 10);
    world.send(Request::Commit(offsets(15)));
    world.send(marker(7, 1, true));
    assert_eq!(world.stable(), Some(15));
    world.staged(7, 2, 20);
    world.staged(8, 1, 30);
    world.send(marker(8, 1, true));
    world.send(marker(7, 2, true));
    assert_eq!(world.stable(), Some(30));
    world.staged(7, 3, 40);
    world.send(Request::DeleteOffsets {
        group: "g".into(),
        partitions: vec![PARTITION],
        topics: Vec::new(),
    });
    world.send(marker(7, 3, true));
    assert_eq!(world.stable(), Some(-1));
}

#[test]
fn only_the_first_coordinator_takes_offsets_on_a_connection_that_is_older_than_itself() {
    let mut world = World::new();
    let refused = world.send(stage(7, 10, Some(MonotonicTime(0))));
    assert_eq!(world.answer(refused), Err(TransactionError::Late.into()));
    world.coordinator.note_first();
    world.send(stage(7, 10, Some(MonotonicTime(0))));
    assert!(matches!(world.messages[..], [Message::Check { .. }]));
}

#[test]
fn offsets_that_are_overtaken_or_late_are_refused() {
    let (mut world, again) = (World::new(), Err(TransactionError::Ending.into()));
    let held = world.hold(7, 10);
    world.send(marker(7, 1, false));
    assert_eq!((world.checked(held, 1), world.stable()), (again.clone(), Some(-1)));

    let (unanswered, _) = world.hold(7, 10);
    world.pass(2000);
    assert_eq!(world.answer(unanswered).map(drop), again);

    let earlier = world.hold(7, 10);
    world.staged(7, 2, 20);
    assert_eq!(world.checked(earlier, 2), again);
    let late = world.send(stage(7, 10, Some(MonotonicTime(1))));
    assert_eq!(world.answer(late), Err(TransactionError::Late.into()));
    world.send(marker(7, 2, true));
    assert_eq!(world.stable(), Some(20));
}
