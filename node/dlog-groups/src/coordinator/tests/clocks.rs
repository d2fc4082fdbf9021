//! Offsets expire neither early nor much too late, also if a coordinator had a wrong wall clock.

use super::*;
use crate::message::Message;
use std::cell::Cell;

const RIGHT_MS: i64 = 1_800_000_000_000;

/// Checks for expiry at a time that all nodes agree on. Returns the number of stored keys.
fn keys_left_at(world: &mut World, wall_ms: i64) -> usize {
    world.now = Now { wall: wall(wall_ms, true), ..world.now };
    let mut outcome = Outcome::default();
    world.coordinator.expire(world.now, &Node { state: &world.state, exists: true }, &mut outcome);
    world.coordinator.finish(world.now, &mut outcome);
    world.keep(outcome);
    world.state.0.len()
}

#[test]
fn an_offset_counts_from_the_next_agreement() {
    for (wrong_by_ms, is_wall_trusted) in
        [(-5 * KEPT_MS, false), (5 * KEPT_MS, false), (5 * KEPT_MS, true)]
    {
        let mut world = World::new();
        world.now = Now { wall: wall(RIGHT_MS + wrong_by_ms, is_wall_trusted), ..world.now };
        let mut outcome = step_with_commit(&mut world);
        world.coordinator.finish(world.now, &mut outcome);
        world.keep(outcome);
        for (later_ms, keys) in [(0, 2), (KEPT_MS - 1, 2), (KEPT_MS, 0)] {
            world.fail_over();
            assert_eq!(
                keys_left_at(&mut world, RIGHT_MS + later_ms),
                keys,
                "{wrong_by_ms} off, after {later_ms}"
            );
        }
    }
}

/// A group with an offset in each of the topics 1 and 2.
fn with_offsets(retentions_ms: [Option<u64>; 2]) -> World {
    let mut world = World::new();
    world.now.wall = wall(RIGHT_MS, true);
    let offset = |(topic, retention_ms)| {
        (
            (TopicId(topic), PartitionIndex(0)),
            CommittedOffset { retention_ms, ..Default::default() },
        )
    };
    world.send(Request::Commit(Commit {
        from: outside("g"),
        positions: (1..).zip(retentions_ms).map(offset).collect(),
    }));
    world
}

#[test]
fn offsets_and_their_group_stay_until_the_node_allows_their_expiry() {
    struct Doubting<'a>(&'a Map, Cell<Option<i64>>);
    impl Environment for Doubting<'_> {
        fn offsets_retention(&self) -> Option<Duration> {
            Some(Duration::from_hours(7 * 24))
        }

        fn state(&self) -> &impl StateView {
            self.0
        }

        fn topic_exists(&self, _: TopicId) -> bool {
            true
        }

        fn may_expire(&self, expires_ms: i64) -> bool {
            self.1.set(Some(expires_ms));
            false
        }
    }
    let mut world = with_offsets([None, None]);
    for (later_ms, asked) in [(KEPT_MS - 1, None), (KEPT_MS + 1, Some(RIGHT_MS + KEPT_MS))] {
        let (node, mut outcome) = (Doubting(&world.state, Cell::default()), Outcome::default());
        world.coordinator.expire(
            Now { wall: wall(RIGHT_MS + later_ms, true), ..world.now },
            &node,
            &mut outcome,
        );
        assert_eq!((node.1.get(), outcome.changes), (asked, Vec::new()));
    }
    assert_eq!(keys_left_at(&mut world, RIGHT_MS + KEPT_MS + 1), 0);
}

fn expired(topic: &str) -> Message {
    Message::Expired { group: "g".into(), topics: vec![topic.into()] }
}

#[test]
fn the_retention_of_a_commit_counts() {
    let mut world = with_offsets([Some(3 * KEPT_MS as u64), Some(1000)]);
    for (later_ms, keys) in [(999, 3), (1000, 2), (3 * KEPT_MS - 1, 2), (3 * KEPT_MS, 0)] {
        assert_eq!(keys_left_at(&mut world, RIGHT_MS + later_ms), keys, "after {later_ms}");
    }
    assert_eq!(world.messages, [expired("2"), expired("1")]);
}

#[test]
fn a_topic_that_the_members_have_left_expires_from_then_on() {
    let mut world = with_offsets([None, None]);
    let mut join = joins("m0", "");
    join.protocols
        .iter_mut()
        .for_each(|(_, metadata)| *metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x011"));
    let request = world.send(Request::Join(join));
    world.pass(300);
    let member = world.joined(request);
    world.share(std::slice::from_ref(&member));
    for (later_ms, keys) in
        [(2 * KEPT_MS, 3), (3 * KEPT_MS - 1, 3), (3 * KEPT_MS, 2), (9 * KEPT_MS, 2)]
    {
        world.fail_over();
        assert_eq!(keys_left_at(&mut world, RIGHT_MS + later_ms), keys, "after {later_ms}");
    }
    assert_eq!(world.messages, [expired("2")]);
}
