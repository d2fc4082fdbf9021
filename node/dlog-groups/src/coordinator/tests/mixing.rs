//! Groups with members of both protocols.

use super::consumer_groups::{TOPIC, member, next};
use super::*;
use crate::consumer_format::{self, Subscribed};
use crate::consumer_group::{Beat, LEAVES, PAUSES};
use crate::machine::Topics;
use dlog_core::LogIndex;
use std::sync::Arc;

/// The topic `t` with so many partitions. The more, the newer the catalogue.
struct OneTopic(u32);

impl Topics for OneTopic {
    fn as_of(&self) -> LogIndex {
        LogIndex(self.0.into())
    }

    fn find(&self, name: &str) -> Option<(TopicId, u32)> {
        (name == "t" && self.0 > 0).then_some((TOPIC, self.0))
    }

    fn name(&self, topic: TopicId) -> Option<String> {
        (topic == TOPIC && self.0 > 0).then(|| "t".to_owned())
    }
}

#[derive(Clone, Default)]
struct Classic {
    name: &'static str,
    instance: Option<String>,
    is_cooperative: bool,
    id: String,
    generation: i32,
    reads: Vec<u32>,
}

impl Classic {
    fn new(name: &'static str, is_cooperative: bool) -> Classic {
        Classic { name, is_cooperative, ..Classic::default() }
    }

    fn sender(&self) -> Membership {
        let instance = self.instance.clone();
        Membership {
            generation: self.generation,
            member: self.id.clone(),
            instance,
            ..outside("g")
        }
    }

    fn join(&mut self) -> Request {
        if !self.is_cooperative {
            self.reads.clear();
        }
        let metadata = consumer_format::encode_subscription(&Subscribed {
            topics: vec!["t".into()],
            owned: vec![("t".into(), self.reads.clone())],
            generation: self.generation,
        });
        let protocols = vec![("range".into(), metadata)];
        Request::Join(Join {
            protocols,
            instance: self.instance.clone(),
            ..joins(self.name, &self.id)
        })
    }

    fn joined(&mut self, answer: Result<Answer, GroupError>) -> Joined {
        let Ok(Answer::Joined(joined)) = answer else { panic!("{answer:?}") };
        (self.id, self.generation) = (joined.member.clone(), joined.generation);
        joined
    }

    fn sync(&mut self, world: &mut World, given: &[(&str, &[u32])]) -> Vec<u32> {
        let encode = |(id, indexes): &(&str, &[u32])| {
            (
                id.to_string(),
                consumer_format::encode_assignment(&vec![("t".into(), indexes.to_vec())]),
            )
        };
        let assignments = given.iter().map(encode).collect();
        let sync = Sync { from: self.sender(), protocol: (None, None), assignments };
        let answer = world.call(Request::Sync(sync));
        let Ok(Answer::Assigned { assignment, .. }) = answer else { panic!("{answer:?}") };
        let (named, _) = consumer_format::assignment(&assignment).expect("a consumer's");
        self.reads = named.into_iter().flat_map(|(_, indexes)| indexes).collect();
        self.reads.clone()
    }

    /// Joins a group of the new protocol, and returns its partitions.
    fn rejoin(&mut self, world: &mut World) -> Vec<u32> {
        let answer = world.call(self.join());
        assert_eq!(self.joined(answer).leader, "");
        self.sync(world, &[])
    }

    fn heartbeat(&self, world: &mut World) -> Result<(), GroupError> {
        world.call(Request::Heartbeat(self.sender())).map(drop)
    }

    fn offset_of(&self, partition: u32) -> Commit {
        let positions = vec![((TOPIC, PartitionIndex(partition)), CommittedOffset::default())];
        Commit { from: self.sender(), positions }
    }

    fn commit(&self, world: &mut World, partition: u32) -> Result<(), GroupError> {
        match world.call(Request::Commit(self.offset_of(partition)))? {
            Answer::Committed(mut results) => results.remove(0),
            answer => panic!("{answer:?}"),
        }
    }
}

impl World {
    fn know(&mut self, partitions: u32) {
        self.coordinator.set_topics(Arc::new(OneTopic(partitions)));
    }

    /// A classic group whose two members have three partitions each.
    fn of_two(a: &mut Classic, b: &mut Classic) -> World {
        let mut world = World::new();
        world.know(6);
        let requests = [world.send(a.join()), world.send(b.join())];
        world.pass(500);
        a.joined(world.answer(requests[0]));
        b.joined(world.answer(requests[1]));
        a.sync(&mut world, &[("a", &[0, 1, 2]), ("b", &[3, 4, 5])]);
        b.sync(&mut world, &[]);
        world
    }

    fn has_new_protocol(&self) -> bool {
        self.coordinator.consumer_groups.contains_key("g")
    }
}

fn newcomer(id: &str) -> Beat {
    Beat { sequence: None, converts: true, ..member(id, 6) }
}

#[test]
fn a_partition_moves_only_after_its_classic_owner_has_released_it() {
    for is_cooperative in [false, true] {
        let [mut a, mut b] = ["a", "b"].map(|name| Classic::new(name, is_cooperative));
        let (mut world, mut c) = (World::of_two(&mut a, &mut b), newcomer("c"));
        assert_eq!(world.beat(&mut c), []);
        assert_eq!(a.heartbeat(&mut world), Err(GroupError::Rebalancing));
        assert_eq!(world.beat(&mut c), []);
        assert_eq!(a.commit(&mut world, 2), Ok(()));
        let before = a.clone();
        assert_eq!(a.rejoin(&mut world), [0, 1]);
        if is_cooperative {
            world.fail_over();
            world.know(6);
            assert_eq!(world.beat(&mut c), []);
            assert_eq!(a.commit(&mut world, 2), Ok(()));
            assert_eq!(a.rejoin(&mut world), [0, 1]);
        }
        assert_eq!(world.beat(&mut c), [2]);
        assert_eq!(a.heartbeat(&mut world), Ok(()));
        for sender in [&a, &before] {
            assert_eq!(sender.commit(&mut world, 2), Err(GroupError::NotOwner));
            assert_eq!(sender.commit(&mut world, 0), Ok(()));
            assert_eq!(world.stage_of_member(sender.offset_of(2)), Err(GroupError::NotOwner));
            assert_eq!(world.stage_of_member(sender.offset_of(0)), Ok(()));
        }

        // The group is classic again once b has the generation of a.
        assert_eq!(world.call(next(&mut Beat { epoch: LEAVES, ..c })), Ok(Answer::Done));
        for member in [&mut a, &mut b] {
            assert!(world.has_new_protocol());
            let answer = world.call(member.join());
            member.joined(answer);
        }
        assert!(!world.has_new_protocol());
        assert_eq!(a.heartbeat(&mut world), Err(GroupError::Rebalancing));
        assert_eq!(b.commit(&mut world, 4), Ok(()));
    }
}

#[test]
fn a_static_member_takes_its_place_at_once_with_either_protocol() {
    let [mut a, mut b] =
        ["a", "b"].map(|name| Classic { instance: Some(name.into()), ..Classic::new(name, false) });
    let mut world = World::of_two(&mut a, &mut b);
    let mut again = Beat { instance: Some("b".into()), ..newcomer("b2") };
    assert_eq!(world.beat(&mut again), [3, 4, 5]);
    assert_eq!(b.commit(&mut world, 3), Err(GroupError::UnknownMember));
    assert_eq!(b.heartbeat(&mut world), Err(GroupError::Fenced));
    let mut twin = Beat { instance: Some("b".into()), ..newcomer("b3") };
    assert_eq!(world.call(next(&mut twin)), Err(GroupError::InstanceInUse));
    assert_eq!(a.heartbeat(&mut world), Ok(()), "the other member notices nothing");

    world.call(next(&mut Beat { epoch: PAUSES, ..again })).expect("it stops");
    let mut back = Classic { instance: Some("b".into()), ..Classic::new("b4", false) };
    let answer = world.call(back.join());
    let joined = back.joined(answer);
    assert!(joined.leader == "b4" && joined.skips_assignment && !world.has_new_protocol());
    assert_eq!(back.sync(&mut world, &[]), [3, 4, 5]);
    assert_eq!(a.heartbeat(&mut world), Ok(()), "nobody else pauses");
}

#[test]
fn a_static_member_restarts_unnoticed_unless_its_topics_change() {
    let named =
        |id, instance: &str| Classic { instance: Some(instance.into()), ..Classic::new(id, false) };
    let (mut a, mut b) = (named("a", "a"), named("b", "b"));
    let mut world = World::of_two(&mut a, &mut b);
    let mut c = Beat { instance: Some("b".into()), ..newcomer("c") };
    assert_eq!(world.beat(&mut c), [3, 4, 5]);
    let mut again = named("a2", "a");
    assert_eq!((again.rejoin(&mut world), again.generation), (vec![0, 1, 2], a.generation));

    world.call(next(&mut Beat { epoch: PAUSES, ..c })).expect("it stops");
    let mut wider = Beat { instance: Some("b".into()), sequence: None, ..member("d", 8) };
    world.beat(&mut wider);
    assert_eq!(again.heartbeat(&mut world), Err(GroupError::Rebalancing));
}

#[test]
fn a_late_commit_costs_a_classic_member_only_that_offset() {
    let [mut a, mut b] = ["a", "b"].map(|name| Classic::new(name, false));
    let (mut world, mut c) = (World::of_two(&mut a, &mut b), newcomer("c"));
    world.beat(&mut c);
    assert_eq!(a.rejoin(&mut world), [0, 1]);
    let mut commit = a.offset_of(0);
    commit.positions.extend(a.offset_of(2).positions);
    let results = vec![Ok(()), Err(GroupError::NotOwner)];
    assert_eq!(world.call(Request::Commit(commit)), Ok(Answer::Committed(results)));
    let stored = crate::committed_offsets::read(&world.state, "g", None);
    assert_eq!(Vec::from_iter(stored.iter().map(|((_, index), _)| index.0)), [0]);
}

#[test]
fn a_classic_member_gets_only_what_it_may_read() {
    let (mut world, mut a, mut c) = (World::new(), Classic::new("a", false), newcomer("c"));
    world.know(6);
    world.beat(&mut c);
    let Request::Join(join) = a.join() else { unreachable!("it is a join") };
    a.joined(world.call(Request::Join(Join { forbidden: ["t".into()].into(), ..join })));
    assert_eq!(a.sync(&mut world, &[]), []);
    assert_eq!(world.beat(&mut c).len(), 6);

    // Its node looks the rights up again once for each catalogue.
    let heartbeat = |world: &mut World| world.call(Request::Heartbeat(a.sender()));
    assert!(matches!(heartbeat(&mut world), Ok(Answer::Outdated(_))));
    let rights = |forbidden| {
        let (group, member) = ("g".into(), "a".into());
        Request::Rights(crate::request::Rights { group, member, forbidden, as_of: LogIndex(6) })
    };
    world.call(rights(["t".into()].into())).expect("noted");
    assert_eq!(heartbeat(&mut world), Ok(Answer::Done));
    world.call(rights(BTreeSet::new())).expect("noted");
    assert_eq!(world.beat(&mut c).len(), 3);
}

/// The topic `t` after it was deleted and created again.
struct Successor;
const SUCCESSOR: TopicId = TopicId(TOPIC.0 + 1);

impl Topics for Successor {
    fn as_of(&self) -> LogIndex {
        LogIndex(100)
    }

    fn find(&self, name: &str) -> Option<(TopicId, u32)> {
        (name == "t").then_some((SUCCESSOR, 6))
    }

    fn name(&self, topic: TopicId) -> Option<String> {
        (topic == SUCCESSOR).then(|| "t".to_owned())
    }
}

#[test]
fn a_member_that_is_older_than_its_topic_commits_only_after_a_rebalance() {
    let commit = |world: &mut World, member: &Classic, epoch| {
        let offset = CommittedOffset { offset: 150, epoch, ..CommittedOffset::default() };
        let positions = vec![((SUCCESSOR, PartitionIndex(0)), offset)];
        let answer = world.call(Request::Commit(Commit { from: member.sender(), positions }));
        let Ok(Answer::Committed(mut results)) = answer else { panic!("{answer:?}") };
        results.remove(0)
    };
    for is_mixed in [false, true] {
        let [mut a, mut b] = ["a", "b"].map(|name| Classic::new(name, false));
        let mut world = World::of_two(&mut a, &mut b);
        if is_mixed {
            world.beat(&mut newcomer("c"));
        }
        world.fail_over();
        world.coordinator.set_topics(Arc::new(Successor));
        if is_mixed {
            assert_eq!(commit(&mut world, &a, -1), Err(GroupError::NotOwner));
            continue;
        }
        assert_eq!(commit(&mut world, &a, 7), Ok(()), "the node has checked this epoch");
        assert_eq!(a.heartbeat(&mut world), Ok(()));
        for _ in 0..2 {
            assert_eq!(commit(&mut world, &a, -1), Err(GroupError::Rebalancing));
            assert_eq!(a.heartbeat(&mut world), Err(GroupError::Rebalancing));
        }
        let requests = [world.send(a.join()), world.send(b.join())];
        a.joined(world.answer(requests[0]));
        a.sync(&mut world, &[("a", &[0])]);
        assert_eq!(commit(&mut world, &a, -1), Ok(()));
    }
}

#[test]
fn a_classic_member_gets_added_partitions_and_must_join_in_time() {
    let (mut world, mut a, mut c) = (World::new(), Classic::new("a", true), newcomer("c"));
    world.know(6);
    world.beat(&mut c);
    assert_eq!(a.rejoin(&mut world), []);
    world.beat(&mut c);
    assert_eq!(a.heartbeat(&mut world), Ok(()), "c hasn't released anything");
    world.beat(&mut c);
    assert_eq!(a.heartbeat(&mut world), Err(GroupError::Rebalancing));
    assert_eq!(a.rejoin(&mut world).len(), 3);

    // A coordinator with an old catalogue would take its partitions for released.
    world.fail_over();
    world.know(0);
    assert_eq!(world.call(a.join()), Err(GroupError::NewProtocol));
    world.know(8);
    assert_eq!(a.rejoin(&mut world).len(), 4);

    world.know(10);
    a.heartbeat(&mut world).expect("the new target comes after it");
    for _ in 0..30 {
        assert_eq!(a.heartbeat(&mut world), Err(GroupError::Rebalancing));
        world.beat(&mut c);
        world.pass(1000);
    }
    assert_eq!(a.heartbeat(&mut world), Err(GroupError::UnknownMember));
}

#[test]
fn only_consumers_of_kafka_convert_a_group() {
    let [mut a, mut b] = ["a", "b"].map(|name| Classic::new(name, false));
    let mut world = World::of_two(&mut a, &mut b);
    assert_eq!(world.call(next(&mut member("own", 6))), Err(GroupError::ClassicProtocol));
    world.fail_over();
    assert_eq!(
        world.call(next(&mut newcomer("c"))),
        Err(GroupError::ClassicProtocol),
        "the new coordinator doesn't know the topics yet"
    );

    let Request::Join(plain) = Classic::new("x", false).join() else { unreachable!() };
    let streams = vec![("stream".into(), plain.protocols[0].1.clone())];
    for join in
        [Join { kind: "connect".into(), ..plain.clone() }, Join { protocols: streams, ..plain }]
    {
        let mut world = World::new();
        world.know(6);
        world.send(Request::Join(join.clone()));
        assert_eq!(world.call(next(&mut newcomer("c"))), Err(GroupError::ClassicProtocol));
        let mut world = World::new();
        world.know(6);
        world.beat(&mut newcomer("c"));
        assert_eq!(world.call(Request::Join(join)), Err(GroupError::NewProtocol));
    }
}

#[test]
fn only_the_user_data_that_librdkafka_echoes_allows_a_conversion() {
    for (protocol, converts) in [("cooperative-sticky", true), ("range", false)] {
        let mut world = World::new();
        world.know(6);
        let mut member = Classic::new("a", true);
        let Request::Join(mut join) = member.join() else { unreachable!("it is a join") };
        join.protocols[0].0 = protocol.into();
        let request = world.send(Request::Join(join));
        world.pass(500);
        member.joined(world.answer(request));
        let plain = consumer_format::encode_assignment(&vec![("t".into(), vec![0])]);
        let with_data = [&plain[..plain.len() - 4], b"\0\0\0\x01x"].concat();
        let assignments = [("a".to_owned(), with_data.into())].into();
        let sync = Sync { from: member.sender(), protocol: (None, None), assignments };
        world.call(Request::Sync(sync)).expect("assigned");
        let _ = world.call(next(&mut newcomer("n")));
        assert_eq!(world.has_new_protocol(), converts, "{protocol}");
    }
}

#[test]
fn each_prefix_of_a_conversion_keeps_every_owner() {
    for (goes_back, cut) in
        [false, true].into_iter().flat_map(|back| (0..8).map(move |cut| (back, cut)))
    {
        let [mut a, mut b] = ["a", "b"].map(|name| Classic::new(name, true));
        let (mut world, mut c) = (World::of_two(&mut a, &mut b), newcomer("c"));
        if goes_back {
            world.beat(&mut c);
            c.epoch = LEAVES;
        }
        let mut outcome = Outcome::default();
        let caller = Waiting(0, Rc::default());
        world.coordinator.take(world.now, &world.state, next(&mut c), caller, &mut outcome);
        world.coordinator.finish(world.now, &mut outcome);
        assert!(outcome.changes.len() < 8 && world.has_new_protocol() != goes_back);
        outcome.changes.truncate(cut);
        world.keep(outcome);
        world.fail_over();
        world.know(6);
        world.pass(100);
        let has_keys = !world.state.scan(b"member/").is_empty();
        assert_eq!(has_keys, world.has_new_protocol(), "keys that were left over are deleted");

        assert_eq!(world.beat(&mut newcomer("d")), [], "back: {goes_back}, {cut} changes");
        assert_eq!([a.commit(&mut world, 2), b.commit(&mut world, 5)], [Ok(()), Ok(())]);
    }
}
