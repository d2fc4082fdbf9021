//! Members get the time that they have asked for.

use super::*;

#[test]
fn a_session_starts_again_with_the_answer_to_a_sync() {
    for is_assigned in [true, false] {
        let mut world = World::new();
        let requests = ["m0", "m1"].map(|name| world.join(name, ""));
        world.pass(300);
        let [leader, follower] = requests.map(|request| world.joined(request));
        let waiting = world.sync(&follower, Vec::new());
        world.pass(9_000);
        let _ = if is_assigned { world.sync(&leader, Vec::new()) } else { world.join("m2", "") };
        assert_eq!(world.answer(waiting).is_ok(), is_assigned);
        world.pass(5_000);
        let expected = if is_assigned { Ok(Answer::Done) } else { Err(GroupError::Rebalancing) };
        assert_eq!(world.heartbeat(&follower), expected);
    }
}

#[test]
fn a_rebalance_waits_for_a_busy_member_as_long_as_it_has_asked() {
    let mut world = World::new();
    let patient =
        |name| Request::Join(Join { rebalance: Duration::from_secs(3600), ..joins(name, "") });
    let request = world.send(patient("m0"));
    world.pass(300);
    let busy = world.joined(request);
    world.share(std::slice::from_ref(&busy));
    world.fail_over();
    let waiting = world.join("m1", "");
    for _ in 0..3599 / 5 {
        world.pass(5_000);
        assert_eq!(world.heartbeat(&busy), Err(GroupError::Rebalancing));
    }
    world.pass(6_000);
    assert_eq!(world.joined(waiting).members.len(), 1);
}

#[test]
fn a_rebalance_timeout_may_be_shorter_than_the_session() {
    let mut world = World::new();
    let hasty = |name| Request::Join(Join { rebalance: Duration::from_secs(3), ..joins(name, "") });
    let request = world.send(hasty("m0"));
    world.pass(300);
    let busy = world.joined(request);
    world.share(std::slice::from_ref(&busy));
    let waiting = world.send(hasty("m1"));
    world.pass(3_100);
    assert_eq!(world.joined(waiting).members.len(), 1);
}
