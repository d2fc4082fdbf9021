//! Tiered topics, compacted topics, and the store's id.

use super::*;
use crate::command::CreateCoordinators;
use dlog_core::limits::COORDINATOR_TOPIC;
use proptest::prelude::*;

const ON: &str = "remote.storage.enable=true";
const OFF: &str = "remote.storage.enable=false";
const COMPACT: &str = "cleanup.policy=compact";
const DELETE: &str = "cleanup.policy=delete";

fn make(name: &str, pairs: &[&str]) -> CommandBody {
    let settings = Some(TopicSettings::parse(pairs).expect("valid"));
    CommandBody::CreateTopic(CreateTopic { settings, ..create(name, 1, 1) })
}

fn alter(name: &str, pairs: &[&str]) -> CommandBody {
    let settings = Some(TopicSettings::parse(pairs).expect("valid"));
    CommandBody::AlterTopic(AlterTopic { name: name.to_owned(), settings, ..AlterTopic::default() })
}

fn store(id: u128) -> CommandBody {
    CommandBody::SetTierStore(SetTierStore::new(id))
}

fn raise(level: u32) -> CommandBody {
    CommandBody::RaiseLevel(RaiseLevel { level })
}

/// One node, after commands that must all be accepted.
fn after(commands: impl IntoIterator<Item = CommandBody>) -> Catalogue {
    let mut catalogue = cluster(&[""]);
    for body in commands {
        let outcome = apply(&mut catalogue, body);
        assert!(!matches!(outcome, CommandOutcome::Rejected(_)), "{outcome:?}");
    }
    catalogue
}

#[test]
fn tiering_needs_a_store_which_needs_the_level() {
    let mut catalogue = after([raise(3), make("a", &[])]);
    assert_eq!(rejection(&mut catalogue, store(7)).error_code(), dlog_core::ErrorCode::Unsupported);
    apply(&mut catalogue, raise(LEVEL));
    assert_eq!(rejection(&mut catalogue, make("b", &[ON])), RejectionCode::Unsafe);
    assert_eq!(rejection(&mut catalogue, alter("a", &[ON])), RejectionCode::Unsafe);
    assert_eq!(rejection(&mut catalogue, make("b", &[ON, COMPACT])), RejectionCode::InvalidSetting);
}

#[test]
fn the_store_stays_while_a_topic_that_was_tiered_exists() {
    let mut catalogue =
        after([raise(LEVEL), store(7), store(8), make("a", &[ON]), alter("a", &[OFF])]);
    assert_eq!(rejection(&mut catalogue, store(9)), RejectionCode::Unsafe);
    assert_eq!((catalogue.tier_store(), catalogue.has_tiered_topics()), (Some(8), true));
    apply(&mut catalogue, CommandBody::DeleteTopic(delete("a")));
    assert_eq!(apply(&mut catalogue, store(9)), CommandOutcome::TierStoreSet);
}

#[test]
fn the_coordinators_topic_is_never_tiered() {
    let mut catalogue =
        after([raise(LEVEL), store(7), CommandBody::CreateCoordinators(CreateCoordinators {})]);
    assert_eq!(
        rejection(&mut catalogue, alter(COORDINATOR_TOPIC, &[ON])),
        RejectionCode::InvalidSetting
    );
}

#[test]
fn a_policy_counts_only_if_it_outlived_the_upgrade() {
    let before =
        [raise(3), make("left", &[COMPACT]), make("kept", &[COMPACT]), alter("left", &[DELETE])];
    let mut catalogue =
        after(before.into_iter().chain([raise(LEVEL), store(7), alter("left", &[ON])]));
    assert_eq!(rejection(&mut catalogue, alter("kept", &[ON])), RejectionCode::InvalidSetting);
    assert_eq!(
        rejection(&mut catalogue, alter("kept", &[ON, DELETE])),
        RejectionCode::InvalidSetting
    );
}

#[test]
fn only_the_objects_of_a_deleted_topic_that_was_tiered_may_go() {
    let gone = |name| CommandBody::DeleteTopic(delete(name));
    let before = [raise(4), store(7), make("old", &[]), gone("old")];
    assert_eq!(after(before.clone()).deleted_objects(LogId(1)), Some(DeletedObjects::All));
    let later = [
        raise(5),
        make("plain", &[]),
        make("tiered", &[ON]),
        make("kept", &[ON]),
        gone("plain"),
        gone("tiered"),
    ];
    let catalogue = after(before.into_iter().chain(later));
    let loaded =
        Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
    assert_eq!(loaded, catalogue);
    let wanted =
        [Some(DeletedObjects::All), None, Some(DeletedObjects::Of(TopicId(3), "tiered")), None];
    assert_eq!([1, 2, 3, 4].map(|log| loaded.deleted_objects(LogId(log))), wanted);
}

#[test]
fn golden_values() {
    let topics = [make("t", &[ON]), make("c", &[COMPACT]), alter("c", &[DELETE])];
    let catalogue = after([raise(LEVEL), store((1 << 64) + 2)].into_iter().chain(topics));
    let entries = Store::from_iter(catalogue.entries());
    assert_eq!(
        entries[&b"object-store"[..]],
        [9, 1, 0, 0, 0, 0, 0, 0, 0, 0x11, 2, 0, 0, 0, 0, 0, 0, 0]
    );
    assert!(entries[&b"topic/\0\0\0\0\0\0\0\x01"[..]].ends_with(&[0x48, 1]));
    assert!(entries[&b"topic/\0\0\0\0\0\0\0\x02"[..]].ends_with(&[0x50, 1]));
    let without_store = entries.iter().filter(|(key, _)| *key != b"object-store");
    assert!(matches!(
        Catalogue::load(catalogue.applied(), without_store),
        Err(LoadError::Inconsistent { .. })
    ));
}

proptest! {
    /// A change is refused exactly if the topic would then have been both, also after a restart.
    #[test]
    fn no_topic_is_ever_both_tiered_and_compacted(steps in prop::collection::vec(any::<(bool, bool)>(), 1..8)) {
        let mut catalogue = after([raise(LEVEL), store(7), make("a", &[])]);
        let mut ever = (false, false);
        for (tiered, compacted) in steps {
            let pairs = [if tiered { ON } else { OFF }, if compacted { COMPACT } else { DELETE }];
            let is_refused = matches!(apply(&mut catalogue, alter("a", &pairs)), CommandOutcome::Rejected(_));
            let wanted = (ever.0 || tiered, ever.1 || compacted);
            prop_assert_eq!(is_refused, wanted == (true, true));
            if !is_refused {
                ever = wanted;
            }
            catalogue = Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
            prop_assert_eq!(catalogue.has_tiered_topics(), ever.0);
        }
    }
}
