//! Tests groups from their members' side. The stored state is a map.

mod clocks;
mod consumer_groups;
mod deletion;
mod identities;
mod mixing;
mod queues;
mod sizes;
mod staging;
mod timeouts;
mod transactions;

use super::*;
use crate::WallClock;
use crate::request::{Commit, CommittedOffset, Joined, Leaver, Sync};
use bytes::Bytes;
use dlog_core::{AgreedTime, TimestampMs};
use dlog_core::{PartitionIndex, TopicId};
use std::cell::RefCell;
use std::rc::Rc;

#[derive(Default)]
struct Map(BTreeMap<Vec<u8>, Vec<u8>>);

impl StateView for Map {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).map(|value| Bytes::from(value.clone()))
    }

    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        let from = self.0.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        from.map(|(key, value)| (Bytes::from(key.clone()), Bytes::from(value.clone()))).collect()
    }
}

const KEPT_MS: i64 = 7 * 86_400_000;

/// Its topics are named by their ids.
struct Node<'a> {
    state: &'a Map,
    exists: bool,
}

impl Environment for Node<'_> {
    fn offsets_retention(&self) -> Option<Duration> {
        Some(Duration::from_hours(7 * 24))
    }

    fn state(&self) -> &impl StateView {
        self.state
    }

    fn topic_exists(&self, _: TopicId) -> bool {
        self.exists
    }

    fn topic_name(&self, topic: TopicId) -> Option<String> {
        Some(topic.0.to_string())
    }
}

/// A request by its number. The set has the requests whose clients have disconnected.
#[derive(Clone)]
struct Waiting(u64, Rc<RefCell<BTreeSet<u64>>>);

impl Caller for Waiting {
    fn is_gone(&self) -> bool {
        self.1.borrow().contains(&self.0)
    }
}

/// A coordinator whose changes are committed at once.
struct World {
    state: Map,
    coordinator: Coordinator<Waiting, 5>,
    now: Now,
    requests: u64,
    gone: Rc<RefCell<BTreeSet<u64>>>,
    answers: BTreeMap<u64, Result<Answer, GroupError>>,
    messages: Vec<crate::message::Message>,
}

fn wall(ms: i64, is_agreed: bool) -> WallClock {
    let time = TimestampMs(ms);
    if is_agreed { WallClock::Settled(AgreedTime::of_majority(time)) } else { WallClock::Own(time) }
}

fn moved(now: Now, by_ms: i64) -> WallClock {
    let time = TimestampMs(now.wall_ms() + by_ms);
    match now.wall {
        WallClock::Own(_) => WallClock::Own(time),
        WallClock::Confirmed(_) => WallClock::Confirmed(AgreedTime::of_majority(time)),
        WallClock::Settled(_) => WallClock::Settled(AgreedTime::of_majority(time)),
    }
}

impl World {
    fn new() -> World {
        let now = Now { monotonic: MonotonicTime(1), wall: wall(1_000_000, true) };
        let coordinator = Coordinator::load(now.monotonic, &Map::default()).expect("empty");
        let (gone, answers) = Default::default();
        World {
            state: Map::default(),
            coordinator,
            now,
            requests: 0,
            gone,
            answers,
            messages: Vec::new(),
        }
    }

    fn keep(&mut self, outcome: Outcome<Waiting>) {
        self.messages.extend(outcome.messages);
        for (key, value) in outcome.changes {
            let entry = crate::changes::encode(vec![(key.clone(), value.clone())]);
            assert!(
                entry.len() <= dlog_core::limits::COMMAND_BYTES_MAX,
                "a change has {} bytes",
                entry.len()
            );
            match value {
                Some(value) => self.state.0.insert(key, value),
                None => self.state.0.remove(&key),
            };
        }
        for (caller, answer) in outcome.answers {
            assert!(
                self.answers.insert(caller.0, answer).is_none(),
                "request {} is answered twice",
                caller.0
            );
        }
    }

    /// Sends a request, and returns its number.
    fn send(&mut self, request: Request) -> u64 {
        self.requests += 1;
        let caller = Waiting(self.requests, Rc::clone(&self.gone));
        let mut outcome = Outcome::default();
        self.coordinator.take(self.now, &self.state, request, caller, &mut outcome);
        self.coordinator.finish(self.now, &mut outcome);
        self.keep(outcome);
        self.requests
    }

    /// Lets time pass, with all steps that the coordinator asks for.
    fn pass(&mut self, ms: u64) {
        let end = self.now.monotonic.plus(Duration::from_millis(ms));
        loop {
            let next = self
                .coordinator
                .next_step()
                .unwrap_or(end)
                .max(MonotonicTime(self.now.monotonic.0 + 1))
                .min(end);
            self.now.wall = moved(self.now, next.since(self.now.monotonic).as_millis() as i64);
            self.now.monotonic = next;
            let mut outcome = Outcome::default();
            self.coordinator.finish(self.now, &mut outcome);
            self.keep(outcome);
            if next == end {
                return;
            }
        }
    }

    /// Replaces the coordinator, as if another node led the log.
    fn fail_over(&mut self) {
        let next = Coordinator::load(self.now.monotonic, &self.state)
            .expect("what was written can be read");
        let before = std::mem::replace(&mut self.coordinator, next);
        for caller in before.into_callers() {
            self.answers.insert(caller.0, Err(GroupError::UnknownGroup));
        }
    }

    fn answer(&mut self, request: u64) -> Result<Answer, GroupError> {
        self.answers.remove(&request).expect("it is answered")
    }

    fn join(&mut self, name: &str, member: &str) -> u64 {
        self.send(Request::Join(joins(name, member)))
    }

    fn joined(&mut self, request: u64) -> Joined {
        match self.answer(request) {
            Ok(Answer::Joined(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn sync(&mut self, joined: &Joined, assignments: Vec<(String, Bytes)>) -> u64 {
        self.send(Request::Sync(Sync { from: of(joined), protocol: (None, None), assignments }))
    }

    fn heartbeat(&mut self, joined: &Joined) -> Result<Answer, GroupError> {
        let request = self.send(Request::Heartbeat(of(joined)));
        self.answer(request)
    }

    /// Assigns each new member its own id, in place of partitions.
    fn share(&mut self, members: &[Joined]) {
        let leader =
            members.iter().find(|joined| joined.leader == joined.member).expect("one leads");
        let parts = leader
            .members
            .iter()
            .map(|known| (known.member.clone(), Bytes::from(known.member.clone())));
        let parts: Vec<_> = parts.collect();
        let asked: Vec<u64> = members
            .iter()
            .map(|joined| {
                self.sync(
                    joined,
                    if joined.member == leader.member { parts.clone() } else { Vec::new() },
                )
            })
            .collect();
        for (joined, request) in members.iter().zip(asked) {
            let Ok(Answer::Assigned { assignment, .. }) = self.answer(request) else {
                panic!("no assignment")
            };
            assert_eq!(assignment, joined.member.as_bytes());
        }
    }

    /// Creates a group of `count` members with assignments.
    fn group_of(&mut self, count: usize) -> Vec<Joined> {
        let requests: Vec<u64> =
            (0..count).map(|number| self.join(&format!("m{number}"), "")).collect();
        self.pass(300);
        let members: Vec<Joined> =
            requests.into_iter().map(|request| self.joined(request)).collect();
        self.share(&members);
        members
    }

    fn commit(&mut self, from: Membership, offset: i64) -> Result<Answer, GroupError> {
        let position = CommittedOffset { offset, ..CommittedOffset::default() };
        let request =
            self.send(Request::Commit(Commit { from, positions: vec![(PARTITION, position)] }));
        self.answer(request)
    }

    fn position(&mut self) -> Option<i64> {
        let request = self.send(Request::Offsets { group: "g".to_owned(), partitions: None });
        let Ok(Answer::Offsets(known)) = self.answer(request) else { panic!("no positions") };
        known.first().map(|(_, position)| position.offset)
    }
}

const PARTITION: Partition = (TopicId(3), PartitionIndex(1));

fn joins(name: &str, member: &str) -> Join {
    Join {
        group: "g".to_owned(),
        member: member.to_owned(),
        instance: None,
        client: name.to_owned(),
        host: "here".to_owned(),
        session: Duration::from_secs(10),
        rebalance: Duration::from_secs(30),
        kind: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t"))],
        names_id_first: false,
        fresh_id: name.to_owned(),
        forbidden: BTreeSet::new(),
    }
}

fn of(joined: &Joined) -> Membership {
    Membership {
        group: "g".to_owned(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
    }
}

#[test]
fn members_share_and_share_anew_when_one_comes_or_goes() {
    let mut world = World::new();
    let members = world.group_of(3);
    assert!(
        members.iter().all(|joined| joined.generation == 1 && joined.leader == members[0].leader)
    );
    assert_eq!(
        members.iter().map(|joined| joined.members.len()).sum::<usize>(),
        3,
        "the leader alone sees them"
    );
    // A new member joins. The others learn of it from their next heartbeat.
    let fourth = world.join("m3", "");
    assert_eq!(world.heartbeat(&members[1]), Err(GroupError::Rebalancing));
    let again: Vec<u64> =
        members.iter().map(|joined| world.join(&joined.member, &joined.member)).collect();
    let mut four: Vec<Joined> =
        again.into_iter().chain([fourth]).map(|request| world.joined(request)).collect();
    world.share(&four);
    // One member leaves, and another one dies.
    let left = four.pop().expect("four");
    let leaver = Leaver { member: left.member, instance: None };
    let request = world.send(Request::Leave { group: "g".to_owned(), members: vec![leaver] });
    assert_eq!(world.answer(request), Ok(Answer::Left(vec![Ok(())])));
    let dead = four.pop().expect("three");
    let again: Vec<u64> =
        four.iter().map(|joined| world.join(&joined.member, &joined.member)).collect();
    world.pass(9_000);
    assert!(!world.answers.contains_key(&again[0]), "the third one's session has yet to end");
    world.pass(2_000);
    let two: Vec<Joined> = again.into_iter().map(|request| world.joined(request)).collect();
    world.share(&two);
    assert_eq!(world.heartbeat(&dead), Err(GroupError::UnknownMember));
}

#[test]
fn a_first_member_does_not_wait_long() {
    let mut world = World::new();
    let first = world.join("m0", "");
    world.pass(200);
    assert!(world.answers.is_empty(), "others may come");
    world.pass(60);
    assert_eq!(world.joined(first).generation, 1);
}

#[test]
fn a_new_member_comes_again_with_its_id_if_its_client_knows_how() {
    let mut world = World::new();
    let join = Join { names_id_first: true, ..joins("m0", "") };
    let request = world.send(Request::Join(join.clone()));
    assert_eq!(world.answer(request), Err(GroupError::IdRequired("m0".to_owned())));
    let request = world.send(Request::Join(Join { member: "m0".to_owned(), ..join.clone() }));
    world.pass(300);
    assert_eq!(world.joined(request).member, "m0");
    let request = world.send(Request::Join(Join { member: "other".to_owned(), ..join }));
    assert_eq!(world.answer(request), Err(GroupError::UnknownMember));
}

/// The next coordinator loads everything but the sessions, which start again.
#[test]
fn nobody_has_to_join_again_because_a_coordinator_died() {
    let mut world = World::new();
    let members = world.group_of(2);
    world.pass(8_000);
    world.fail_over();
    world.pass(8_000);
    assert_eq!(world.heartbeat(&members[0]), Ok(Answer::Done));
    assert_eq!(world.commit(of(&members[0]), 5), Ok(Answer::Committed(vec![Ok(())])));
    // This also holds before the leader has sent the assignments: a follower that joins again gets
    // the same answer.
    let third = world.join("m2", "");
    let again: Vec<u64> =
        members.iter().map(|joined| world.join(&joined.member, &joined.member)).collect();
    let three: Vec<Joined> =
        again.into_iter().chain([third]).map(|request| world.joined(request)).collect();
    world.fail_over();
    let follower = three.iter().find(|joined| joined.leader != joined.member).expect("two follow");
    let request = world.join(&follower.member, &follower.member);
    assert_eq!(world.joined(request).generation, follower.generation);
    world.share(&three);
}

/// Only the leader can assign partitions, and it doesn't know yet that a member has joined.
#[test]
fn a_rebalance_that_a_dead_coordinator_began_goes_on() {
    let mut world = World::new();
    let [first]: [Joined; 1] = world.group_of(1).try_into().expect("one");
    let lost = world.join("m1", "");
    world.fail_over();
    assert!(world.answer(lost).is_err());
    assert_eq!(world.heartbeat(&first), Err(GroupError::Rebalancing));
    let requests = ["m0", "m1"].map(|member| world.join(member, member));
    let both = requests.map(|request| world.joined(request));
    world.share(&both);
    assert_eq!(world.heartbeat(&both[0]), Ok(Answer::Done));
}

/// While the process is paused, it can't receive heartbeats. So no member may be removed for that.
#[test]
fn a_pause_of_the_coordinator_ends_no_session() {
    let mut world = World::new();
    let members = world.group_of(2);
    world.now.monotonic = world.now.monotonic.plus(Duration::from_secs(60));
    let mut outcome = Outcome::default();
    world.coordinator.finish(world.now, &mut outcome);
    world.keep(outcome);
    assert_eq!(world.heartbeat(&members[0]), Ok(Answer::Done));
    assert_eq!(world.heartbeat(&members[1]), Ok(Answer::Done));
}

#[test]
fn a_member_that_waits_keeps_its_session_unless_its_client_is_gone() {
    let mut world = World::new();
    let members = world.group_of(1);
    let stays = world.join("m1", "");
    let dies = world.join("m2", "");
    world.gone.borrow_mut().insert(dies);
    world.pass(9_000);
    let first = world.join(&members[0].member, &members[0].member);
    world.pass(2_000);
    let (stays, first) = (world.joined(stays), world.joined(first));
    assert_eq!(stays.members.len() + first.members.len(), 2);
}

#[test]
fn positions_go_by_generation_and_member() {
    let mut world = World::new();
    assert_eq!(
        world.commit(outside("g"), 3),
        Ok(Answer::Committed(vec![Ok(())])),
        "nobody is in it"
    );
    assert_eq!(world.position(), Some(3));
    let members = world.group_of(1);
    assert_eq!(world.commit(outside("g"), 4), Err(GroupError::UnknownMember));
    let old = Membership { generation: 0, ..of(&members[0]) };
    assert_eq!(world.commit(old, 4), Err(GroupError::OldGeneration));
    assert_eq!(world.commit(of(&members[0]), 9), Ok(Answer::Committed(vec![Ok(())])));
    world.fail_over();
    assert_eq!(world.position(), Some(9));
    let request = world.send(Request::Delete { group: "g".to_owned(), keeps_settings: false });
    assert_eq!(world.answer(request), Err(GroupError::HasMembers));
    let (partitions, topics) = (vec![PARTITION], vec!["t".to_owned()]);
    let delete = Request::DeleteOffsets { group: "g".to_owned(), partitions, topics };
    let request = world.send(delete.clone());
    assert_eq!(world.answer(request), Err(GroupError::Subscribed));
    world.pass(11_000);
    let request = world.send(delete);
    assert_eq!(world.answer(request), Ok(Answer::Done));
    assert_eq!(world.position(), None);
    let request = world.send(Request::Delete { group: "g".to_owned(), keeps_settings: false });
    assert_eq!(world.answer(request), Ok(Answer::Done));
    assert!(world.state.0.is_empty());
}

#[test]
fn an_instance_that_starts_again_goes_on_where_it_was() {
    let mut world = World::new();
    let join = |fresh: &str| Join { instance: Some("i".to_owned()), ..joins(fresh, "") };
    let (first, other) = (world.send(Request::Join(join("a"))), world.join("b", ""));
    world.pass(300);
    let members = [world.joined(first), world.joined(other)];
    world.share(&members);
    // Consumers also send the partitions that they own. After a restart there are none.
    let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01x");
    let again = world
        .send(Request::Join(Join { protocols: vec![("range".to_owned(), metadata)], ..join("c") }));
    let again = world.joined(again);
    assert_eq!((again.member.as_str(), again.generation), ("c", 1), "no rebalance");
    assert!(again.skips_assignment || again.leader != "c");
    let request = world.sync(&again, Vec::new());
    assert!(
        matches!(world.answer(request), Ok(Answer::Assigned { assignment, .. }) if assignment == "a")
    );
    let late = Membership { instance: Some("i".to_owned()), ..of(&members[0]) };
    let request = world.send(Request::Heartbeat(late));
    assert_eq!(world.answer(request), Err(GroupError::Fenced));
    // A consumer with another topic needs other partitions.
    let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01u");
    world
        .send(Request::Join(Join { protocols: vec![("range".to_owned(), metadata)], ..join("d") }));
    assert_eq!(world.heartbeat(&members[1]), Err(GroupError::Rebalancing));
}

#[test]
fn a_reader_that_takes_all_shares_with_nobody() {
    let mut world = World::new();
    let join = |name: &str| Join { kind: SOLE_READER.to_owned(), ..joins(name, "") };
    let first = world.send(Request::Join(join("m0")));
    let second = world.send(Request::Join(join("m1")));
    assert_eq!(world.answer(second), Err(GroupError::InUse("m0 at here".to_owned())));
    world.pass(300);
    world.joined(first);
    let third = world.join("m2", "");
    assert_eq!(world.answer(third), Err(GroupError::Protocol), "nor with Kafka's consumers");

    let mut world = World::new();
    world.join("m3", "");
    let alone = world.send(Request::Join(join("m4")));
    assert_eq!(
        world.answer(alone),
        Err(GroupError::InUse("m3 at here".to_owned())),
        "it is told who reads"
    );
}

#[test]
fn what_nobody_reads_any_more_is_forgotten() {
    let mut world = World::new();
    world.commit(outside("g"), 1).expect("kept");
    let day = 24 * 3600 * 1000;
    for (days, exists, left) in [(6, true, 2), (1, true, 0)] {
        world.now.wall = moved(world.now, days * day);
        let mut outcome = Outcome::default();
        world.coordinator.expire(world.now, &Node { state: &world.state, exists }, &mut outcome);
        world.keep(outcome);
        assert_eq!(world.state.0.len(), left);
    }
    world.commit(outside("g"), 1).expect("kept");
    let mut outcome = Outcome::default();
    world.coordinator.expire(world.now, &Node { state: &world.state, exists: false }, &mut outcome);
    world.keep(outcome);
    assert_eq!(world.state.0.len(), 1, "the topic is gone, and its position");
}

/// Begins a step with a commit, which the stored state doesn't have until the step ends.
fn step_with_commit(world: &mut World) -> Outcome<Waiting> {
    let positions = vec![((TopicId(9), PartitionIndex(0)), CommittedOffset::default())];
    let commit = Request::Commit(Commit { from: outside("g"), positions });
    let mut outcome = Outcome::default();
    world.requests += 1;
    world.coordinator.take(
        world.now,
        &world.state,
        commit,
        Waiting(world.requests, Rc::default()),
        &mut outcome,
    );
    outcome
}

#[test]
fn a_position_does_not_expire_in_the_step_that_commits_it() {
    let mut world = World::new();
    for _ in 0..2 {
        let mut outcome = step_with_commit(&mut world);
        world.coordinator.expire(
            world.now,
            &Node { state: &world.state, exists: true },
            &mut outcome,
        );
        world.coordinator.finish(world.now, &mut outcome);
        world.keep(outcome);
        assert_eq!(world.state.0.len(), 2, "the group and its position");
        world.now.wall = moved(world.now, KEPT_MS);
    }
}

#[test]
fn a_deleted_group_leaves_no_position_of_the_same_step() {
    let mut world = World::new();
    let mut outcome = step_with_commit(&mut world);
    let delete = Request::Delete { group: "g".to_owned(), keeps_settings: false };
    world.coordinator.take(
        world.now,
        &world.state,
        delete,
        Waiting(0, Rc::default()),
        &mut outcome,
    );
    world.coordinator.finish(world.now, &mut outcome);
    world.keep(outcome);
    assert_eq!(world.state.0.len(), 0);
}

/// Members join, leave, hang and restart while coordinators die. In the end all members must be in
/// one generation, and the group must be stable.
#[test]
fn random_histories_end_in_a_group_that_reads() {
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = World::new();
        // Each member's last answer, or the request that it waits for.
        let mut clients: Vec<(String, Option<u64>, Option<Joined>)> =
            (0..4).map(|number| (format!("m{number}"), None, None)).collect();
        for step in 0..600 {
            let calm = step > 300;
            world.pass(random.u64(0..if calm { 300 } else { 1500 }));
            if !calm && random.u32(0..20) == 0 {
                world.fail_over();
            }
            let client = random.usize(0..clients.len());
            let (name, waiting, joined) = &mut clients[client];
            if let Some(request) = *waiting {
                match world.answers.remove(&request) {
                    None => continue,
                    Some(Ok(Answer::Joined(now))) => {
                        let parts = now
                            .members
                            .iter()
                            .map(|known| (known.member.clone(), Bytes::new()))
                            .collect();
                        *waiting = Some(world.sync(&now, parts));
                        *joined = Some(now);
                        continue;
                    }
                    Some(Ok(_)) => *waiting = None,
                    Some(Err(GroupError::UnknownMember)) => (*waiting, *joined) = (None, None),
                    Some(Err(_)) => {
                        let member =
                            joined.as_ref().map(|joined| joined.member.clone()).unwrap_or_default();
                        *waiting = Some(world.join(name, &member));
                    }
                }
                continue;
            }
            if !calm && random.u32(0..15) == 0 {
                // The member dies without leaving, and joins under another name.
                *name = format!("{name}'");
                *joined = None;
            }
            let result = joined.as_ref().map(|joined| world.heartbeat(joined));
            match result {
                Some(Ok(_)) => {}
                Some(Err(GroupError::Rebalancing | GroupError::OldGeneration)) => {
                    let member =
                        joined.as_ref().map(|joined| joined.member.clone()).unwrap_or_default();
                    *waiting = Some(world.join(name, &member));
                }
                _ => {
                    *joined = None;
                    *waiting = Some(world.join(name, ""));
                }
            }
        }
        let request = world.send(Request::Describe { group: "g".to_owned() });
        let Ok(Answer::Described(group)) = world.answer(request) else {
            panic!("seed {seed}: no group")
        };
        assert_eq!(
            (group.phase, group.members.len()),
            (PhaseName::Stable, 4),
            "seed {seed}: {group:?}"
        );
        let generations: BTreeSet<i32> =
            clients.iter().filter_map(|(.., joined)| Some(joined.as_ref()?.generation)).collect();
        assert_eq!(generations, [group.generation].into(), "seed {seed}");
    }
}
