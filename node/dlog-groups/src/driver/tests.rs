//! Tests the driver's protocol with a small key-value machine. The tests play the replica.

use super::*;
use crate::machine::StateView;
use dlog_core::TopicId;
use dlog_core::error::Stage;
use std::collections::BTreeMap;

const OPTIONS: DriverOptions =
    DriverOptions { entry_bytes: 100, expire_every: Duration::from_secs(60) };
/// How long [`Store`] holds a [`Request::Hold`].
const HOLD: Duration = Duration::from_secs(5);
/// A key that [`Store`] refuses to load.
const UNREADABLE: u8 = 255;

enum Request {
    /// Sets the keys to a value. Each change counts as 40 bytes, so that two fit into an entry.
    Set(Vec<u8>, u8),
    Get(u8),
    /// Is answered from memory.
    Ping,
    /// Is answered after [`HOLD`].
    Hold,
}

/// Callers are numbers, and a key also stands for the topic with that id.
struct Store {
    held: Vec<(MonotonicTime, u32)>,
}

type StoreOutcome = Outcome<u32, Option<u8>>;

fn change(key: u8, value: u8) -> Change {
    (vec![key], Some(vec![value; 23]))
}

impl Machine for Store {
    type Request = Request;
    type Caller = u32;
    type Answer = Option<u8>;

    fn load(_: MonotonicTime, state: &impl StateView) -> Result<Store, String> {
        state
            .get(&[UNREADABLE])
            .map_or(Ok(Store { held: Vec::new() }), |_| Err("too new".to_owned()))
    }

    fn take(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: Request,
        caller: u32,
        outcome: &mut StoreOutcome,
    ) {
        let mut answer = None;
        match request {
            Request::Set(keys, value) => {
                outcome.changes.extend(keys.into_iter().map(|key| change(key, value)))
            }
            Request::Get(key) => {
                (answer, outcome.reads) = (state.get(&[key]).map(|value| value[0]), true)
            }
            Request::Ping => {}
            Request::Hold => return self.held.push((now.monotonic.plus(HOLD), caller)),
        }
        outcome.answers.push((caller, answer));
    }

    fn expire(&mut self, _: Now, node: &impl Environment, outcome: &mut StoreOutcome) {
        let gone = node
            .state()
            .scan(b"")
            .into_iter()
            .filter(|(key, _)| !node.topic_exists(TopicId(key[0].into())));
        outcome.changes.extend(gone.map(|(key, _)| (key.to_vec(), None)));
    }

    fn finish(&mut self, now: Now, outcome: &mut StoreOutcome) {
        let due = self.held.extract_if(.., |(until, _)| *until <= now.monotonic);
        outcome.answers.extend(due.map(|(_, caller)| (caller, None)));
    }

    fn next_step(&self) -> Option<MonotonicTime> {
        self.held.iter().map(|(until, _)| *until).min()
    }

    fn into_callers(self) -> impl Iterator<Item = u32> {
        self.held.into_iter().map(|(_, caller)| caller)
    }
}

#[derive(Default)]
struct Node {
    state: BTreeMap<Vec<u8>, Vec<u8>>,
    distrusts_wall_clock: bool,
    deleted: Option<TopicId>,
}

impl StateView for Node {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.state.get(key).cloned().map(Bytes::from)
    }

    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        let found = self.state.clone().into_iter().filter(|(key, _)| key.starts_with(prefix));
        found.map(|(key, value)| (key.into(), value.into())).collect()
    }
}

impl Environment for Node {
    fn state(&self) -> &impl StateView {
        self
    }

    fn topic_exists(&self, topic: TopicId) -> bool {
        self.deleted != Some(topic)
    }
}

struct World {
    driver: Driver<Store>,
    node: Node,
    now: MonotonicTime,
    leads: Option<Term>,
    /// The committed entries. The first has index 1.
    log: Vec<Vec<Change>>,
    applied: usize,
}

impl World {
    fn follower() -> World {
        let (driver, node) = (Driver::new(OPTIONS), Node::default());
        World { driver, node, now: MonotonicTime(1), leads: None, log: Vec::new(), applied: 0 }
    }

    /// The leader of term 1, with its machine loaded.
    fn leader() -> World {
        let mut world = World { leads: Some(Term(1)), ..World::follower() };
        world.begin_term();
        assert_eq!(world.poll(), world.waits_for(OPTIONS.expire_every));
        world
    }

    fn poll(&mut self) -> ActionOf<Store> {
        let replica = ReplicaStatus { leads: self.leads, applied: LogIndex(self.applied as u64) };
        let time = dlog_core::TimestampMs(0);
        let wall = if self.node.distrusts_wall_clock {
            crate::WallClock::Own(time)
        } else {
            crate::WallClock::Settled(dlog_core::AgreedTime::of_majority(time))
        };
        let now = Now { monotonic: self.now, wall };
        self.driver.poll(now, replica, &self.node)
    }

    /// Expects a proposal for the current term, and returns its changes.
    #[track_caller]
    fn proposal(&mut self) -> Vec<Change> {
        match self.poll() {
            Action::Propose { term, command } if Some(term) == self.leads => {
                changes::decode(&command).expect("valid")
            }
            other => panic!("no proposal for {:?}: {other:?}", self.leads),
        }
    }

    /// Expects a proposal of these changes, and commits it.
    #[track_caller]
    fn commit(&mut self, changes: &[Change]) {
        assert_eq!(self.proposal(), changes);
        self.log.push(changes.to_vec());
        self.driver.proposed(Ok(LogIndex(self.log.len() as u64)));
    }

    fn apply(&mut self) {
        for (key, value) in self.log[self.applied..].concat() {
            match value {
                Some(value) => self.node.state.insert(key, value),
                None => self.node.state.remove(&key),
            };
        }
        self.applied = self.log.len();
    }

    #[track_caller]
    fn begin_term(&mut self) {
        self.commit(&[]);
        self.apply();
    }

    fn waits_for(&self, time: Duration) -> ActionOf<Store> {
        Action::Wait(Some(Wake::At(self.now.plus(time))))
    }

    #[track_caller]
    fn wait_out(&mut self, time: Duration) {
        assert_eq!(self.poll(), self.waits_for(time));
        self.now = self.now.plus(time);
    }
}

fn error(code: ErrorCode) -> ErrorDetail {
    ErrorDetail::rejected(code, Stage::Replication, "refused")
}

fn redirect(callers: &[u32], cause: Cause) -> ActionOf<Store> {
    Action::Redirect { callers: callers.to_vec(), cause }
}

#[test]
fn a_follower_redirects_its_callers() {
    let mut world = World::follower();
    assert_eq!(world.poll(), Action::Wait(None));
    world.driver.request(Request::Ping, 1);
    world.driver.request(Request::Get(1), 2);
    assert_eq!(world.poll(), redirect(&[1, 2], Cause::NotLeader));
    assert_eq!(world.poll(), Action::Wait(None));
}

#[test]
fn a_new_leader_reads_only_after_the_entries_of_earlier_leaders_are_applied() {
    let mut world =
        World { leads: Some(Term(2)), log: vec![vec![change(1, 7)]], ..World::follower() };
    world.driver.request(Request::Get(1), 1);
    world.commit(&[]);
    assert_eq!(world.poll(), Action::Wait(Some(Wake::Applied(LogIndex(2)))));
    world.apply();
    assert_eq!(world.poll(), Action::ReadIndex);
    assert_eq!(world.poll(), Action::Wait(None));
    world.driver.confirmed(Ok(()));
    assert_eq!(world.poll(), Action::Answer(vec![(1, Some(7))]));
}

#[test]
fn waiting_requests_share_an_entry_and_are_answered_after_its_commit() {
    let mut world = World::leader();
    world.driver.request(Request::Set(vec![1], 7), 1);
    world.driver.request(Request::Get(3), 2);
    world.driver.request(Request::Set(vec![2], 8), 3);
    assert_eq!(world.proposal(), [change(1, 7), change(2, 8)]);
    world.driver.request(Request::Ping, 4);
    assert_eq!(world.poll(), Action::Wait(None));
    assert!(world.driver.decided_callers().eq(&[1, 2, 3]));
    world.driver.proposed(Ok(LogIndex(2)));
    assert_eq!(
        world.poll(),
        Action::Answer(vec![(1, None), (2, None), (3, None)]),
        "the read needs no read index"
    );
}

#[test]
fn the_next_step_sees_the_changes_of_the_last() {
    let mut world = World::leader();
    world.driver.request(Request::Set(vec![1], 7), 1);
    world.commit(&[change(1, 7)]);
    assert_eq!(world.poll(), Action::Answer(vec![(1, None)]));
    world.driver.request(Request::Get(1), 2);
    assert_eq!(world.poll(), Action::Wait(Some(Wake::Applied(LogIndex(2)))));
    world.apply();
    assert_eq!(world.poll(), Action::ReadIndex);
    world.driver.confirmed(Ok(()));
    assert_eq!(world.poll(), Action::Answer(vec![(2, Some(7))]));
}

#[test]
fn a_step_that_neither_changes_nor_reads_is_answered_at_once() {
    let mut world = World::leader();
    world.driver.request(Request::Ping, 1);
    assert_eq!(world.poll(), Action::Answer(vec![(1, None)]));
}

#[test]
fn a_large_request_takes_several_entries_and_ends_the_step() {
    let mut world = World::leader();
    world.driver.request(Request::Set(vec![1, 2, 3], 7), 1);
    world.driver.request(Request::Set(vec![4], 8), 2);
    world.commit(&[change(1, 7), change(2, 7)]);
    world.commit(&[change(3, 7)]);
    assert_eq!(world.poll(), Action::Answer(vec![(1, None)]));
    assert_eq!(world.poll(), Action::Wait(Some(Wake::Applied(LogIndex(3)))));
    world.apply();
    world.commit(&[change(4, 8)]);
}

#[test]
fn a_change_that_is_larger_than_an_entry_gets_its_own() {
    let large = (vec![2], Some(vec![0; 2 * OPTIONS.entry_bytes]));
    let changes = [large.clone(), change(1, 7), large];
    assert_eq!(split(changes.to_vec(), OPTIONS.entry_bytes), changes.map(|change| vec![change]));
}

#[test]
fn an_overloaded_shard_gets_the_same_entry_after_a_pause() {
    let mut world = World::leader();
    world.driver.request(Request::Set(vec![1], 7), 1);
    world.proposal();
    world.driver.proposed(Err(error(ErrorCode::Overloaded)));
    world.wait_out(RETRY_PAUSE);
    world.commit(&[change(1, 7)]);
    assert_eq!(world.poll(), Action::Answer(vec![(1, None)]));
}

#[test]
fn changes_are_proposed_for_the_term_in_which_they_were_decided() {
    let mut world = World::leader();
    world.driver.request(Request::Set(vec![1, 2, 3], 7), 1);
    world.commit(&[change(1, 7), change(2, 7)]);
    world.leads = Some(Term(3));
    assert!(matches!(world.poll(), Action::Propose { term: Term(1), .. }));
}

#[test]
fn a_failed_proposal_drops_the_machine_and_keeps_the_queue() {
    let mut world = World::leader();
    world.driver.request(Request::Hold, 1);
    world.driver.request(Request::Set(vec![1], 7), 2);
    world.proposal();
    world.driver.request(Request::Ping, 3);
    world.driver.proposed(Err(error(ErrorCode::NotLeader)));
    assert_eq!(
        world.poll(),
        redirect(&[2, 1], Cause::Failed(Box::new(error(ErrorCode::NotLeader))))
    );
    world.wait_out(RETRY_PAUSE);
    world.begin_term();
    assert_eq!(world.poll(), Action::Answer(vec![(3, None)]));
}

#[test]
fn a_failed_read_index_answers_nothing() {
    for code in [ErrorCode::Timeout, ErrorCode::Overloaded] {
        let mut world = World::leader();
        world.driver.request(Request::Get(1), 1);
        assert_eq!(world.poll(), Action::ReadIndex);
        world.driver.confirmed(Err(error(code)));
        assert_eq!(world.poll(), redirect(&[1], Cause::Failed(Box::new(error(code)))));
        world.wait_out(RETRY_PAUSE);
    }
}

#[test]
fn a_read_index_counts_only_in_the_term_of_the_read() {
    for leads in [None, Some(Term(3))] {
        let mut world = World::leader();
        world.driver.request(Request::Get(1), 1);
        assert_eq!(world.poll(), Action::ReadIndex);
        world.leads = leads;
        world.driver.confirmed(Ok(()));
        assert_eq!(world.poll(), redirect(&[1], Cause::NotLeader));
    }
}

#[test]
fn a_deposed_leader_still_answers_what_was_committed() {
    let mut world = World::leader();
    world.driver.request(Request::Hold, 1);
    world.driver.request(Request::Set(vec![1], 7), 2);
    world.proposal();
    world.leads = None;
    assert_eq!(world.poll(), Action::Wait(None));
    world.driver.proposed(Ok(LogIndex(2)));
    assert_eq!(world.poll(), Action::Answer(vec![(2, None)]));
    assert_eq!(world.poll(), redirect(&[1], Cause::NotLeader));
}

#[test]
fn a_leader_that_wins_again_loads_again() {
    let mut world = World::leader();
    world.driver.request(Request::Hold, 1);
    assert_eq!(world.poll(), world.waits_for(HOLD));
    world.leads = Some(Term(3));
    world.driver.request(Request::Ping, 2);
    assert_eq!(world.poll(), redirect(&[1], Cause::NotLeader));
    world.begin_term();
    assert_eq!(world.poll(), Action::Answer(vec![(2, None)]));
    assert_eq!(world.poll(), world.waits_for(OPTIONS.expire_every));
}

#[test]
fn an_unreadable_state_is_reported_and_tried_again() {
    let mut world =
        World { leads: Some(Term(2)), log: vec![vec![change(UNREADABLE, 0)]], ..World::follower() };
    world.driver.request(Request::Ping, 1);
    for _ in 0..2 {
        world.begin_term();
        assert_eq!(world.poll(), redirect(&[], Cause::Unreadable("too new".to_owned())));
        world.wait_out(RETRY_PAUSE);
    }
}

#[test]
fn a_timeout_gets_a_step_without_a_request() {
    let mut world = World::leader();
    world.driver.request(Request::Hold, 1);
    world.wait_out(HOLD);
    assert_eq!(world.poll(), Action::Answer(vec![(1, None)]));
}

#[test]
fn nothing_expires_while_the_wall_clock_is_not_trusted() {
    let mut world = World::leader();
    world.log.push(vec![change(1, 7), change(2, 7)]);
    world.apply();
    (world.node.deleted, world.node.distrusts_wall_clock) = (Some(TopicId(2)), true);
    world.wait_out(OPTIONS.expire_every);
    world.wait_out(OPTIONS.expire_every);
    world.node.distrusts_wall_clock = false;
    world.commit(&[(vec![2], None)]);
}

#[test]
fn an_ended_driver_returns_every_caller_without_an_answer() {
    let mut world = World::leader();
    world.driver.request(Request::Hold, 1);
    world.driver.request(Request::Get(1), 2);
    assert_eq!(world.poll(), Action::ReadIndex);
    world.driver.request(Request::Ping, 3);
    assert_eq!(world.driver.into_callers().collect::<Vec<_>>(), [2, 1, 3]);
}
