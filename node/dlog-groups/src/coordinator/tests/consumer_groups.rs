//! Groups of the new protocol.

use super::*;
use crate::consumer_group::{Assignment, Beat, JOINS, LEAVES, PAUSES, Subscription};
use dlog_core::LogIndex;

pub(super) const TOPIC: TopicId = TopicId(1);

/// A member is its next heartbeat.
pub(super) fn member(id: &str, partitions: u32) -> Beat {
    let mut member = Beat {
        group: "g".into(),
        member: id.into(),
        session: Duration::from_secs(10),
        rebalance: Some(Duration::from_secs(30)),
        sequence: Some(0),
        owned: Some(BTreeSet::new()),
        ..Beat::default()
    };
    subscribe(&mut member, partitions);
    member
}

/// The more partitions, the newer the catalogue.
fn subscribe(member: &mut Beat, partitions: u32) {
    let (names, topics) = (["t".into()].into(), [(TOPIC, partitions)].into());
    member.subscription = Some(Subscription { names, topics, ..Subscription::default() });
    member.as_of = LogIndex(partitions.into());
}

pub(super) fn next(member: &mut Beat) -> Request {
    member.sequence = member.sequence.map(|last| last + 1);
    Request::Beat(Box::new(member.clone()))
}

impl World {
    pub(super) fn call(&mut self, request: Request) -> Result<Answer, GroupError> {
        let request = self.send(request);
        self.answer(request)
    }

    /// Sends a heartbeat, and obeys the answer. Returns the member's partitions.
    pub(super) fn beat(&mut self, member: &mut Beat) -> Vec<u32> {
        let answer = self.call(next(member));
        let Ok(Answer::Shared(Assignment { epoch, partitions, .. })) = answer else {
            panic!("{answer:?}")
        };
        (member.epoch, member.owned) = (epoch, Some(partitions.iter().copied().collect()));
        partitions.iter().map(|(_, index)| index.0).collect()
    }

    fn commit_as(
        &mut self,
        member: &Beat,
        generation: i32,
        partition: u32,
    ) -> Result<(), GroupError> {
        let from = Membership { generation, member: member.member.clone(), ..outside("g") };
        let positions = vec![((TOPIC, PartitionIndex(partition)), CommittedOffset::default())];
        self.call(Request::Commit(Commit { from, positions })).map(drop)
    }
}

#[test]
fn a_partition_moves_after_its_release_and_only_its_owner_commits_with_an_old_epoch() {
    let (mut world, mut a, mut b) = (World::new(), member("a", 4), member("b", 4));
    assert_eq!(world.beat(&mut a), [0, 1, 2, 3]);
    let first = a.epoch;
    assert_eq!(world.beat(&mut b), []);
    assert_eq!(world.beat(&mut a), [0, 1]);
    assert_eq!(world.beat(&mut b), [], "a hasn't reported the release");
    assert_eq!(world.commit_as(&a, first, 3), Ok(()));
    world.fail_over();
    assert_eq!([world.beat(&mut a), world.beat(&mut b)], [[0, 1], [2, 3]]);
    assert_eq!(world.commit_as(&a, first, 0), Ok(()));
    assert_eq!(world.commit_as(&a, first, 3), Err(GroupError::OldEpoch));
    assert_eq!(world.commit_as(&a, a.epoch + 1, 0), Err(GroupError::OldEpoch));

    let stored = world.state.0.clone();
    world.beat(&mut a);
    assert_eq!(world.state.0, stored, "a heartbeat that changes nothing writes nothing");
    b.epoch = LEAVES;
    assert_eq!(world.call(next(&mut b)), Ok(Answer::Done));
    assert_eq!(world.beat(&mut a), [0, 1, 2, 3]);
    assert_eq!(world.commit_as(&a, first, 3), Err(GroupError::OldEpoch), "b has had it since");
    assert_eq!(world.commit_as(&b, a.epoch, 3), Err(GroupError::UnknownMember));
}

#[test]
fn a_member_is_removed_if_it_is_silent_or_releases_nothing() {
    for (is_silent, seconds) in [(true, 10), (false, 30)] {
        let (mut world, mut a, mut b) = (World::new(), member("a", 2), member("b", 2));
        world.beat(&mut a);
        for _ in 0..seconds {
            assert_eq!(world.beat(&mut b), []);
            assert!(is_silent || world.call(next(&mut a)).is_ok());
            world.pass(1000);
        }
        assert_eq!(world.beat(&mut b), [0, 1]);
        assert_eq!(world.call(next(&mut a)), Err(GroupError::UnknownMember));
    }
}

#[test]
fn a_member_that_restarts_between_two_heartbeats_of_the_others_moves_nothing() {
    let mut world = World::new();
    let mut members = ["a", "b", "c"].map(|id| member(id, 6));
    for _ in 0..4 {
        members.iter_mut().for_each(|member| _ = world.beat(member));
    }
    for (place, id) in ["d", "e", "f"].into_iter().enumerate() {
        let before = members.each_mut().map(|member| world.beat(member));
        members[place].epoch = LEAVES;
        assert_eq!(world.call(next(&mut members[place])), Ok(Answer::Done));
        members[place] = member(id, 6);
        assert_eq!(world.beat(&mut members[place]), before[place]);
    }
}

#[test]
fn topics_follow_the_newest_catalogue() {
    let (mut world, mut a) = (World::new(), member("a", 1));
    for (partitions, expected) in [(1, 1), (3, 3), (2, 3)] {
        subscribe(&mut a, partitions);
        assert_eq!(world.beat(&mut a).len(), expected);
    }
    subscribe(&mut a, 4);
    a.subscription.as_mut().expect("it has one").topics.clear();
    assert_eq!(world.beat(&mut a), []);
}

#[test]
fn below_level_10_a_group_has_one_protocol_at_a_time_and_keeps_its_offsets() {
    let (mut world, mut a) = (World::new(), member("a", 1));
    let classic =
        || Request::Join(Join { group: "g".into(), names_id_first: false, ..joins("c", "") });
    world.beat(&mut a);
    assert_eq!(world.commit_as(&a, a.epoch, 0), Ok(()));
    assert_eq!(world.call(classic()), Err(GroupError::NewProtocol));
    assert_eq!(world.commit_as(&member("", 1), -1, 0), Err(GroupError::UnknownMember));
    assert_eq!(
        world.call(Request::Delete { group: "g".into(), keeps_settings: false }),
        Err(GroupError::HasMembers)
    );
    let delete = Request::DeleteOffsets {
        group: "g".into(),
        partitions: Vec::new(),
        topics: vec!["t".into()],
    };
    assert_eq!(world.call(delete), Err(GroupError::Subscribed));
    world.pass(10_000);
    world.fail_over();
    assert!(
        world.coordinator.groups["g"].empty_since_ms() > Some(1_009_000),
        "offsets expire from the last leave"
    );
    world.send(classic());
    assert_eq!(world.call(next(&mut member("b", 1))), Err(GroupError::ClassicProtocol));
    let offsets = world.call(Request::Offsets { group: "g".into(), partitions: None });
    assert!(matches!(offsets, Ok(Answer::Offsets(offsets)) if offsets.len() == 1));
}

#[test]
fn members_and_groups_have_a_size_limit() {
    let mut world = World::new();
    let mut join = |id: usize, bytes| {
        world
            .call(next(&mut Beat { client: "c".repeat(bytes), ..member(&id.to_string(), 1) }))
            .err()
    };
    assert_eq!(join(0, 600_000), Some(GroupError::Full));
    assert_eq!((0..20).position(|id| join(id, 500_000).is_some()), Some(16));
}

/// The node has found so many topics for the member's pattern.
fn match_topics(member: &mut Beat, count: u64) {
    let matches = (1..=count).map(|number| format!("shop.{number:026}")).collect();
    let topics = (1..=count).map(|number| (TopicId(number), 1)).collect();
    let pattern = r"shop\..*".to_owned();
    member.subscription = Some(Subscription { pattern, matches, topics, ..Default::default() });
    member.as_of = LogIndex(count);
}

#[test]
fn a_patterns_matches_count_once_and_new_topics_expel_nobody() {
    let mut world = World::new();
    let mut members = Vec::from_iter((0..150).map(|id| member(&id.to_string(), 1)));
    // The last count is too large even for one member.
    for count in [1000, 1200, 9000] {
        for member in &mut members {
            match_topics(member, count);
            world.beat(member);
        }
    }
    let described = world.coordinator.consumer_groups["g"].describe();
    assert_eq!((described.members.len(), described.topics().len()), (150, 1200));
    assert!(described.members.iter().flat_map(|it| &it.new_protocol).all(|it| it.is_outgrown));
}

fn of_kafka(id: &str, instance: &str) -> Beat {
    Beat { sequence: None, instance: Some(instance.into()), ..member(id, 4) }
}

#[test]
fn a_static_member_gets_its_partitions_back_from_another_coordinator() {
    let (mut world, mut a, mut b, mut c) =
        (World::new(), of_kafka("a", "1"), of_kafka("b", "2"), of_kafka("c", "1"));
    for _ in 0..3 {
        world.beat(&mut a);
        world.beat(&mut b);
    }
    assert_eq!(world.call(next(&mut c)), Err(GroupError::InstanceInUse));
    assert_eq!(world.call(next(&mut Beat { epoch: PAUSES, ..a.clone() })), Ok(Answer::Done));
    world.fail_over();
    assert_eq!(
        [world.beat(&mut b), world.beat(&mut c), world.beat(&mut b)],
        [[2, 3], [0, 1], [2, 3]]
    );
    assert_eq!(world.call(next(&mut a)), Err(GroupError::Fenced));
}

#[test]
fn a_member_that_sends_only_changes_may_miss_answers() {
    let (mut world, mut a, mut b) = (World::new(), of_kafka("a", "1"), of_kafka("b", "2"));
    world.beat(&mut a);
    let mut short = Beat { subscription: None, owned: None, ..a.clone() };
    let is_known = |answer| matches!(answer, Ok(Answer::Shared(Assignment { is_known: true, .. })));
    assert!(!is_known(world.call(next(&mut short))), "it is told until it reports its partitions");
    world.beat(&mut a);
    assert!(is_known(world.call(next(&mut short))));
    short.as_of = LogIndex(8);
    assert_eq!(world.call(next(&mut short)).ok(), a.subscription.clone().map(Answer::Outdated));
    subscribe(&mut a, 8);
    world.call(next(&mut a)).expect("the grant of four more, which is lost");
    world.beat(&mut b);
    assert_eq!([world.beat(&mut a), world.beat(&mut b)], [[0, 1, 2, 3], [4, 5, 6, 7]]);
}

/// Members on a network that delays, repeats and loses calls, with coordinators that die within a
/// step.
struct Storm {
    world: World,
    random: fastrand::Rng,
    members: Vec<Beat>,
    calls: Vec<Beat>,
}

impl Storm {
    fn send(&mut self) {
        let member = &mut self.members[self.random.usize(..4)];
        match self.random.u8(..30) {
            0 => (member.epoch, member.owned) = (JOINS, Some(BTreeSet::new())),
            1 => subscribe(member, self.random.u32(6..=9)),
            2 | 3 => {
                self.calls.push(Beat { epoch: LEAVES, ..member.clone() });
                *member = self::member(&self.random.u64(..).to_string(), 6);
            }
            _ => {}
        }
        next(member);
        self.calls.push(member.clone());
    }

    fn step(&mut self) {
        let (world, mut outcome, mut taken) = (&mut self.world, Outcome::default(), Vec::new());
        for number in 0..self.random.u64(1..4) {
            let age = if self.random.u8(..4) == 0 { 30 } else { 2 };
            let call = self.calls
                [self.random.usize(self.calls.len().saturating_sub(age)..self.calls.len())]
            .clone();
            // Time stands still here, so a member that a late call brings back would stay for ever.
            let is_ghost = self.members.iter().all(|member| member.member != call.member);
            let call = if is_ghost { Beat { epoch: LEAVES, ..call } } else { call };
            let (request, caller) =
                (Request::Beat(Box::new(call.clone())), Waiting(number, Rc::default()));
            world.coordinator.take(world.now, &world.state, request, caller, &mut outcome);
            taken.push(call);
        }
        world.coordinator.finish(world.now, &mut outcome);
        let answers = std::mem::take(&mut outcome.answers);
        if self.random.u8(..8) == 0 {
            outcome.changes.truncate(self.random.usize(..=outcome.changes.len()));
            world.keep(outcome);
            return world.fail_over();
        }
        world.keep(outcome);
        for (Waiting(number, _), answer) in answers {
            let call = &taken[number as usize];
            let awaits = |member: &&mut Beat| {
                (&member.member, member.sequence) == (&call.member, call.sequence)
            };
            let Some(member) =
                self.members.iter_mut().find(awaits).filter(|_| self.random.u8(..4) > 0)
            else {
                continue;
            };
            let Ok(Answer::Shared(given)) = answer else { panic!("{call:?} gets {answer:?}") };
            // A member takes its time to release.
            let owned = member.owned.get_or_insert_default();
            owned.retain(|_| self.random.u8(..3) == 0);
            owned.extend(given.partitions);
            member.epoch = given.epoch;
            next(member);
        }
    }

    fn assert_single_owners(&self, seed: u64) {
        let stored = self
            .world
            .coordinator
            .consumer_groups
            .values()
            .flat_map(|group| group.describe().members);
        let stored =
            stored.flat_map(|member| member.new_protocol.expect("it is shared").owned).collect();
        for owned in [
            stored,
            Vec::from_iter(self.members.iter().flat_map(|member| member.owned.clone()).flatten()),
        ] {
            assert_eq!(BTreeSet::from_iter(&owned).len(), owned.len(), "seed {seed}: {owned:?}");
        }
    }
}

#[test]
fn no_partition_ever_has_two_owners_and_each_has_one_in_the_end() {
    for seed in 0..150 {
        let (members, random) =
            (["a", "b", "c", "d"].map(|id| member(id, 6)).into(), fastrand::Rng::with_seed(seed));
        let mut storm = Storm { world: World::new(), random, members, calls: Vec::new() };
        for _ in 0..300 {
            storm.send();
            storm.step();
            storm.assert_single_owners(seed);
        }
        let mut counts = Vec::new();
        subscribe(&mut storm.members[0], 12);
        for _ in 0..16 {
            counts =
                storm.members.iter_mut().map(|member| storm.world.beat(member).len()).collect();
            storm.world.pass(1000);
        }
        assert_eq!(counts, [3; 4], "seed {seed}");
    }
}
