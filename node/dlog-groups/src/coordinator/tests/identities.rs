//! What a member says of itself must be what it joined with.

use super::*;

#[test]
fn a_member_cannot_claim_an_instance_id_later() {
    let mut world = World::new();
    let member = world.group_of(1).remove(0);
    let instance = Some("other".to_owned());
    let claimed = Membership { instance: instance.clone(), ..of(&member) };
    assert_eq!(world.commit(claimed.clone(), 1), Err(GroupError::UnknownMember));
    let join = Join { instance: instance.clone(), ..joins("new", &member.member) };
    for request in [Request::Heartbeat(claimed), Request::Join(join)] {
        let request = world.send(request);
        assert_eq!(world.answer(request), Err(GroupError::UnknownMember));
    }
    let members = vec![Leaver { member: member.member.clone(), instance }];
    let request = world.send(Request::Leave { group: "g".to_owned(), members });
    assert_eq!(world.answer(request), Ok(Answer::Left(vec![Err(GroupError::UnknownMember)])));
    assert_eq!(world.heartbeat(&member), Ok(Answer::Done));
}

#[test]
fn the_only_member_cannot_change_the_protocol_type() {
    let mut world = World::new();
    let member = world.group_of(1).remove(0);
    let request = world
        .send(Request::Join(Join { kind: "connect".to_owned(), ..joins("new", &member.member) }));
    assert_eq!(world.answer(request), Err(GroupError::Protocol));
}

#[test]
fn an_invited_client_is_no_member_and_does_not_keep_its_group() {
    let mut world = World::new();
    let request = world.send(Request::Join(Join { names_id_first: true, ..joins("a", "") }));
    assert_eq!(world.answer(request), Err(GroupError::IdRequired("a".to_owned())));
    let request = world.send(Request::Delete { group: "g".to_owned(), keeps_settings: false });
    assert_eq!(world.answer(request), Ok(Answer::Done));
    let request = world.join("new", "a");
    assert_eq!(world.answer(request), Err(GroupError::UnknownMember));
}
