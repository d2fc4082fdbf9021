//! Settings that belong to a name.

use super::*;

fn preset(settings: &[(&str, &str)]) -> Asked {
    Asked::Preset(Configure { topics: BTreeSet::new(), ..configure(false, settings) })
}

fn deliveries(world: &mut World, asked: Asked) -> u32 {
    match world.tell(asked) {
        Ok(Told::Defined(definition)) => definition.settings.deliveries,
        other => panic!("{other:?}"),
    }
}

#[test]
fn make_no_queue_and_outlive_one_unless_they_are_deleted_with_it() {
    let mut world = World::new();
    assert_eq!(deliveries(&mut world, preset(&[(DELIVERIES, "9")])), 9);
    assert_eq!(world.tell(Asked::Define { queue: "q".into() }), Err(GroupError::UnknownGroup));
    for (keeps_settings, left) in [(true, 9), (false, 5)] {
        world.fail_over();
        assert_eq!(deliveries(&mut world, Asked::Configure(configure(false, &[]))), 9);
        assert_eq!(world.tell(preset(&[(DELIVERIES, "2")])), Err(GroupError::QueueExists));
        world.answer_to(Request::Delete { group: "q".into(), keeps_settings }).expect("it is idle");
        assert_eq!(deliveries(&mut world, preset(&[])), left);
    }
    assert!(world.state.0.is_empty(), "{:?}", world.state.0);
}
