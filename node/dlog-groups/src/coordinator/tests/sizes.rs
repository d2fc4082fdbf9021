//! No request makes a change that is too large for an entry. [`World::keep`] checks each change.

use super::*;
use dlog_core::limits::{KIB, MIB};

fn assign(world: &mut World, leader: &Joined, bytes: usize) -> Result<Answer, GroupError> {
    let request = world.sync(leader, vec![(leader.member.clone(), vec![0; bytes].into())]);
    world.answer(request)
}

#[test]
fn an_oversized_assignment_is_refused_and_changes_nothing() {
    let mut world = World::new();
    let requests = ["m0", "m1"].map(|name| world.join(name, ""));
    world.pass(300);
    let [leader, follower] = requests.map(|request| world.joined(request));
    let (waiting, before) = (world.sync(&follower, Vec::new()), world.state.0.clone());
    assert_eq!(assign(&mut world, &leader, 2 * MIB), Err(GroupError::Full));
    assert!(world.state.0 == before && !world.answers.contains_key(&waiting));
    assign(&mut world, &leader, 3 * MIB / 2).expect("this one fits");
    world.answer(waiting).expect("an assignment");
    let request = world.join("m1", "m1");
    assert_eq!(world.joined(request).generation, 1, "a stored assignment keeps no member out");
}

#[test]
fn the_largest_group_fits_into_an_entry() {
    let mut world = World::new();
    let long = |text: &str| text.to_owned() + &"x".repeat(i16::MAX as usize - text.len());
    let join = |number: usize| Join {
        instance: Some(long(&number.to_string())),
        kind: long("kind"),
        protocols: vec![(long("protocol"), Bytes::new())],
        ..joins(&long(&number.to_string()), "")
    };
    let requests: Vec<u64> =
        (0..40).map(|number| world.send(Request::Join(join(number)))).collect();
    world.pass(300);
    let leader = world.joined(requests[0]);
    assert_eq!(leader.members.len(), 11, "ids count");
    assert_eq!(world.answer(requests[11]), Err(GroupError::Full));
    let mut sizes = (0..=2 * MIB).rev().step_by(4 * KIB);
    assert!(sizes.any(|bytes| assign(&mut world, &leader, bytes).is_ok()));
    let request = world.send(Request::Join(Join {
        instance: None,
        client: "x".repeat(20 * KIB),
        ..join(12)
    }));
    assert_eq!(world.answer(request), Err(GroupError::Full), "the assignment counts too");
}

/// Kafka stores 1 MiB of a group by default: the metadata of the chosen protocol, and assignments.
#[test]
fn a_group_of_kafkas_size_fits_whatever_protocols_its_members_offer() {
    for names in [&["range", "cooperative-sticky"][..], &["a", "b", "c", "d"]] {
        let mut world = World::new();
        // 200 topics whose names have 50 bytes.
        let protocols = Vec::from_iter(
            names.iter().map(|name| ((*name).to_owned(), Bytes::from(vec![7; 200 * 52]))),
        );
        let join = |number: usize, member: &str| {
            Request::Join(Join {
                protocols: protocols.clone(),
                ..joins(&format!("m{number:03}"), member)
            })
        };
        let requests = Vec::from_iter((0..100).map(|number| world.send(join(number, ""))));
        world.pass(300);
        let members = Vec::from_iter(requests.into_iter().map(|request| world.joined(request)));
        world.share(&members);
        world.fail_over();
        assert_eq!(world.heartbeat(&members[99]), Ok(Answer::Done));

        let requests = Vec::from_iter(
            (0..100).map(|number| world.send(join(number, &members[number].member))),
        );
        let leader = world.joined(requests[0]);
        assert_eq!(
            (leader.generation, leader.protocol.as_str(), leader.members.len()),
            (2, names[0], 100)
        );
        assert!(leader.members.iter().all(|member| member.metadata == protocols[0].1));
    }
}

#[test]
fn the_protocols_that_are_not_stored_are_limited_too() {
    let mut world = World::new();
    let protocols =
        Vec::from_iter((0..9).map(|name| (name.to_string(), Bytes::from(vec![7; MIB]))));
    let request = world.send(Request::Join(Join { protocols, ..joins("m", "") }));
    assert_eq!(world.answer(request), Err(GroupError::Full));
}

#[test]
fn a_large_group_that_changes_its_protocol_stores_one_that_all_have() {
    let mut world = World::new();
    let join = |name, member, offered: &[&str]| {
        let protocols = offered
            .iter()
            .map(|name| ((*name).to_owned(), Bytes::from(vec![7; 700 * KIB])))
            .collect();
        Request::Join(Join { protocols, ..joins(name, member) })
    };
    let request = world.send(join("m0", "", &["old", "new"]));
    world.pass(300);
    assert_eq!(world.joined(request).protocol, "old");
    world.send(join("m1", "", &["new"]));
    world.fail_over();
    let requests = [join("m1", "m1", &["new"]), join("m0", "m0", &["old", "new"])]
        .map(|join| world.send(join));
    assert_eq!(requests.map(|request| world.joined(request).protocol), ["new", "new"]);
}

#[test]
fn oversized_names_are_refused() {
    let huge = || "x".repeat(MIB / 2);
    for join in [
        Join { kind: huge(), ..joins("m", "") },
        Join { client: huge(), ..joins("m", "") },
        Join { instance: Some(huge()), ..joins("m", "") },
        Join { protocols: vec![(huge(), Bytes::new())], ..joins("m", "") },
    ] {
        let mut world = World::new();
        let request = world.send(Request::Join(join));
        assert_eq!(world.answer(request), Err(GroupError::Full));
    }
}

#[test]
fn the_oldest_invitations_make_way_for_new_ones() {
    let mut world = World::new();
    let id = |number: usize| format!("{number:032000}");
    let join = |number, member: &str| {
        Request::Join(Join { names_id_first: true, ..joins(&id(number), member) })
    };
    for number in 0..100 {
        let request = world.send(join(number, ""));
        assert_eq!(world.answer(request), Err(GroupError::IdRequired(id(number))));
    }
    let request = world.send(join(0, &id(0)));
    assert_eq!(world.answer(request), Err(GroupError::UnknownMember));
    let request = world.send(join(99, &id(99)));
    world.pass(1_000);
    assert!(
        world.coordinator.next_step() > Some(world.now.monotonic),
        "open invitations keep the coordinator busy"
    );
    world.pass(10_000);
    assert_eq!(world.joined(request).member, id(99));
}

#[test]
fn a_repeated_partition_counts_once() {
    let mut world = World::new();
    world.commit(outside("g"), 0).expect("committed");
    let positions = (0..100)
        .map(|offset| (PARTITION, CommittedOffset { offset, ..CommittedOffset::default() }))
        .collect();
    let (group, partitions) = ("g".to_owned(), vec![PARTITION; 100]);
    let read = Request::Offsets { group: group.clone(), partitions: Some(partitions.clone()) };
    let commit = Request::Commit(Commit { from: outside("g"), positions });
    for (request, left) in
        [(commit, vec![99]), (Request::DeleteOffsets { group, partitions, topics: vec![] }, vec![])]
    {
        let mut outcome = Outcome::default();
        world.coordinator.take(
            world.now,
            &world.state,
            request,
            Waiting(0, Rc::default()),
            &mut outcome,
        );
        assert_eq!(outcome.changes.len(), 1);
        world.keep(Outcome { answers: Vec::new(), ..outcome });
        let request = world.send(read.clone());
        let Ok(Answer::Offsets(known)) = world.answer(request) else { panic!("no positions") };
        assert_eq!(known.iter().map(|(_, position)| position.offset).collect::<Vec<_>>(), left);
    }
}
