//! Notes on copies, and the producer ids that tell one cluster from another.

use super::*;
use crate::command::{CopyLoss, CopyNote, NoteCopies};

fn alter(catalogue: &mut Catalogue, pairs: &[&str]) {
    let settings = TopicSettings::parse(pairs).ok();
    apply(
        catalogue,
        CommandBody::AlterTopic(AlterTopic { name: "t".into(), settings, ..AlterTopic::default() }),
    );
}

fn mirror(catalogue: &mut Catalogue) {
    create_topic(catalogue, "t", 2, 1);
    alter(catalogue, &["mirror.source=a/b"]);
}

fn note(catalogue: &mut Catalogue, now_ms: i64, note: CopyNote) -> CopyInfo {
    let topic = catalogue.topic_by_name("t").expect("a topic").topic.0;
    apply(
        catalogue,
        CommandBody::NoteCopies(NoteCopies { now_ms, notes: vec![CopyNote { topic, ..note }] }),
    );
    assert_eq!(Catalogue::load(catalogue.applied(), catalogue.entries()).as_ref(), Ok(&*catalogue));
    catalogue.copies().next().expect("notes").1.clone()
}

fn refuses(catalogue: &Catalogue, id: i64) -> bool {
    catalogue.is_ambiguous(ProducerId(id), catalogue.topic_by_name("t").expect("a topic"))
}

#[test]
fn clusters_give_different_producer_ids_that_javascript_keeps() {
    let first_id = |catalogue: &mut Catalogue| match apply(
        catalogue,
        CommandBody::AllocateProducerIds(AllocateProducerIds { count: 7 }),
    ) {
        CommandOutcome::ProducerIds { first, .. } => first.0,
        other => panic!("{other:?}"),
    };
    let mut clusters = [1, 2, 3].map(founded);
    let ids = clusters.each_mut().map(first_id);
    assert!(
        ids.iter().all(|id| ProducerId::RANDOM.contains(id)) && BTreeSet::from(ids).len() == 3,
        "{ids:?}"
    );
    assert_eq!(first_id(&mut clusters[0]), ids[0] + 7);
}

#[test]
fn only_a_copy_that_ends_at_level_6_refuses_counted_producers() {
    for (level, is_refused) in [(5, false), (6, true)] {
        let mut catalogue = cluster(&[""]);
        apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level }));
        mirror(&mut catalogue);
        alter(&mut catalogue, &["mirror.promoted=true"]);
        apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level: LEVEL }));
        alter(&mut catalogue, &["retention.ms=5"]);
        assert_eq!(
            [0, ProducerId::RANDOM.start].map(|id| refuses(&catalogue, id)),
            [is_refused, false]
        );
    }
}

#[test]
fn a_promoted_name_is_remembered_until_it_is_mirrored_again() {
    let mut catalogue = founded(1);
    mirror(&mut catalogue);
    alter(&mut catalogue, &["mirror.promoted=true"]);
    for _ in 0..2 {
        apply(&mut catalogue, CommandBody::DeleteTopic(delete("t")));
        create_topic(&mut catalogue, "t", 1, 1);
        assert!(!refuses(&catalogue, 0));
        assert_eq!(note(&mut catalogue, 1, CopyNote::default()).promoted_from, "a/b");
    }
    alter(&mut catalogue, &["mirror.source=a/b"]);
    assert_eq!(note(&mut catalogue, 1, CopyNote::default()).promoted_from, "");
    apply(&mut catalogue, CommandBody::DeleteTopic(delete("t")));
    assert_eq!(catalogue.copies().count(), 0);
}

#[test]
fn notes_add_up_until_the_promotion() {
    let mut catalogue = founded(1);
    mirror(&mut catalogue);
    let loss = |from, to, is_skipped| CopyLoss { partition: 1, from, to, is_skipped };
    let first = CopyNote {
        current_ms: 90,
        losses: vec![loss(0, 5, false), loss(7, 8, true)],
        ..CopyNote::default()
    };
    note(&mut catalogue, 100, first);
    let late = CopyNote {
        current_ms: 80,
        losses: vec![loss(3, 6, false)],
        ends: vec![4, 9],
        ..CopyNote::default()
    };
    let info = note(&mut catalogue, 500, late);
    assert_eq!((info.current_ms, info.longest_wait_ms), (90, 410));
    assert_eq!(info.losses, [loss(0, 6, false), loss(7, 8, true)]);
    let info = note(
        &mut catalogue,
        600,
        CopyNote { forgotten: vec![loss(0, 6, false)], ..CopyNote::default() },
    );
    assert_eq!(info.losses, [loss(7, 8, true)]);
    let many = Vec::from_iter((10..400).map(|at| loss(2 * at, 2 * at + 1, true)));
    assert_eq!(
        note(&mut catalogue, 700, CopyNote { losses: many, ..CopyNote::default() }).losses,
        [loss(7, 799, true)]
    );
    alter(&mut catalogue, &["mirror.promoted=true"]);
    assert_eq!(
        note(&mut catalogue, 800, CopyNote { ends: vec![5, 10], ..CopyNote::default() }).ends,
        [4, 9]
    );
}
