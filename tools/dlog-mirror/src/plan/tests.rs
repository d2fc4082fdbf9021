//! The plan against a model of both sides, and cases that the model doesn't have.

mod model;

use super::*;
use crate::facts::{History, Topic};
use crate::kafka::{Origin, Setting};
use model::{Event, Faults, Model};
use proptest::prelude::*;

fn event() -> impl Strategy<Value = Event> {
    let partition = || 0..3usize;
    let faults = prop::array::uniform6(prop::bool::weighted(0.1)).prop_map(Faults);
    prop_oneof![
        6 => (partition(), 1..5usize).prop_map(|(partition, count)| Event::Write(partition, count)),
        1 => partition().prop_map(Event::Begin),
        3 => (partition(), any::<bool>()).prop_map(|(partition, commits)| Event::End(partition, commits)),
        2 => (partition(), 0..12u64).prop_map(|(partition, to)| Event::Trim(partition, to)),
        1 => (partition(), 0..12u64).prop_map(|(partition, to)| Event::LoseTail(partition, to)),
        2 => prop::sample::select(vec!["-1", "5000", "9000"]).prop_map(Event::Retention),
        1 => Just(Event::AddPartition),
        1 => Just(Event::Recreate),
        4 => (partition(), 0..14u64).prop_map(|(partition, offset)| Event::Commit(partition, offset)),
        1 => (partition(), 0..14u64).prop_map(|(partition, offset)| Event::CommitInDlog(partition, offset)),
        1 => any::<bool>().prop_map(Event::MembersInDlog),
        1 => (partition(), 0..12u64).prop_map(|(partition, to)| Event::TrimInDlog(partition, to)),
        1 => Just(Event::KeepForeverInDlog),
        1 => Just(Event::DeleteInDlog),
        12 => (faults, 0..20u64).prop_map(|(faults, most)| Event::Round(faults, most)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    /// The model asserts both rules in every round.
    #[test]
    fn no_step_deletes_and_no_promotion_loses(events in prop::collection::vec(event(), 0..60)) {
        let mut model = Model::default();
        events.into_iter().for_each(|event| model.apply(event));

        // The verdict is no use if it refuses for ever, so a new copy of a quiet source must pass.
        [Event::MembersInDlog(false), Event::DeleteInDlog].into_iter().for_each(|event| model.apply(event));
        (0..3).for_each(|partition| model.apply(Event::End(partition, true)));
        (0..3).for_each(|_| model.apply(Event::Round(Faults::default(), u64::MAX)));
        let verdict = plan(&model.facts(Faults::default()), &promoting()).verdict;
        prop_assert_eq!(verdict.obstacles(false).next(), None);
    }
}

fn promoting() -> Options {
    Options { purpose: Purpose::Promote, ..Options::default() }
}

/// The facts of a complete copy of ten records.
fn copied() -> Facts {
    let mut model = Model::default();
    model.apply(Event::Write(0, 10));
    model.apply(Event::Commit(0, 2));
    (0..3).for_each(|_| model.apply(Event::Round(Faults::default(), u64::MAX)));
    model.facts(Faults::default())
}

fn set_at_source(topic: &mut Topic, name: &str, value: &str, origin: Origin) {
    let settings =
        topic.source.as_mut().and_then(|source| source.settings.as_mut().ok()).expect("settings");
    settings.retain(|setting| setting.name != name);
    settings.push(Setting { name: name.into(), value: value.into(), origin });
}

fn set_on_both(topic: &mut Topic, name: &str, value: &str) {
    set_at_source(topic, name, value, Origin::Topic);
    topic.copy.as_mut().expect("a copy").config.insert(name.into(), value.into());
}

fn obstacles(facts: &Facts) -> Vec<&'static str> {
    plan(facts, &promoting()).verdict.obstacles(false).map(|finding| finding.code).collect()
}

#[test]
fn whatever_is_unknown_keeps_a_promotion_from_going_on() {
    type Change = fn(&mut Facts);
    let cases: [(Change, &str); 16] = [
        (|facts| facts.cluster = None, "source_unknown"),
        (|facts| facts.topics[0].partitions[0].source = None, "unchecked"),
        (|facts| facts.topics[0].partitions[0].copy = None, "unchecked"),
        (|facts| facts.topics[0].partitions[0].task.history = History::Unchecked, "unchecked"),
        (|facts| facts.topics[0].partitions[0].task.failure = Some("no".into()), "failed"),
        (|facts| facts.topics[0].partitions[0].earlier_end = Some(9), "growing"),
        (|facts| facts.topics[0].attempts.failure = Some("no".into()), "failed"),
        (|facts| facts.topics[0].attempts.differences = Some(Err("no".into())), "unchecked"),
        (|facts| facts.hidden.named.push("pay*".into()), "topics_hidden"),
        (|facts| facts.hidden.is_unproven = true, "topics_hidden"),
        (|facts| facts.groups.failures.push("no".into()), "groups_unknown"),
        (|facts| facts.groups.hidden.push("*".into()), "groups_hidden"),
        (|facts| facts.groups.unmatched.push("typo".into()), "group_unmatched"),
        (|facts| facts.groups.all[0].source = Err("no".into()), "group_failed"),
        (|facts| facts.groups.all[0].copy = Err("no".into()), "group_failed"),
        (|facts| facts.groups.all[0].failure = Some("no".into()), "group_failed"),
    ];
    assert_eq!(obstacles(&copied()), [""; 0]);
    for (change, code) in cases {
        let mut facts = copied();
        change(&mut facts);
        assert_eq!(obstacles(&facts), [code]);
    }
}

#[test]
fn a_group_that_began_in_dlog_without_its_offset_is_told() {
    let mut facts = copied();
    for at in facts
        .groups
        .all
        .iter_mut()
        .flat_map(|group| &mut group.copy)
        .flat_map(|copy| copy.positions.values_mut())
    {
        (at.offset, at.copied) = (at.offset + 1, None);
    }
    let findings =
        plan(&facts, &Options { purpose: Purpose::Watch, ..Options::default() }).verdict.findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.code)), ["group_uncopied"]);
}

#[test]
fn retention_that_is_about_to_delete_unread_records_is_an_obstacle() {
    let mut facts = copied();
    set_on_both(&mut facts.topics[0], "retention.bytes", "4096");
    for (bytes, wanted) in [(4096, &[][..]), (10_000, &["expiring"])] {
        facts.topics[0].partitions[0].bytes = bytes;
        assert_eq!(obstacles(&facts), wanted);
    }
    facts.groups.all.clear();
    assert_eq!(obstacles(&facts), [""; 0]);
}

#[test]
fn a_compacted_topic_is_compared_if_a_tombstone_may_have_expired() {
    let mut facts = copied();
    set_on_both(&mut facts.topics[0], "cleanup.policy", "compact");
    assert_eq!(obstacles(&facts), [""; 0]);
    facts.topics[0].notes.as_mut().expect("notes").longest_wait_ms = 86_400_000;
    assert_eq!(obstacles(&facts), ["tombstones_unknown"]);
    facts.topics[0].attempts.differences = Some(Ok(Vec::new()));
    assert_eq!(obstacles(&facts), [""; 0]);
}

#[test]
fn redpandas_default_is_taken_and_a_refused_setting_names_the_flag() {
    let mut facts = copied();
    set_at_source(&mut facts.topics[0], "delete.retention.ms", "-1", Origin::Default);
    let steps = plan(&facts, &Options::default()).steps;
    assert!(
        matches!(&steps[..], [Step::Alter { config, .. }] if config["delete.retention.ms"] == i64::MAX.to_string())
    );
    set_at_source(&mut facts.topics[0], "segment.ms", "-5", Origin::Topic);
    let verdict = plan(&facts, &Options::default()).verdict;
    assert!(
        verdict.states == [crate::facts::MirrorState::Failed]
            && verdict.findings[0].next.contains("--config segment.ms="),
        "{verdict:?}"
    );
}

#[test]
fn a_copy_that_doesnt_record_its_own_settings_keeps_them_and_its_records() {
    let mut facts = copied();
    let topic = &mut facts.topics[0];
    set_at_source(topic, "retention.ms", "5000", Origin::Topic);
    topic.copy.as_mut().expect("a copy").config.remove("mirror.own");
    topic.partitions[0].source.as_mut().expect("bounds").log_start = 1;
    assert_eq!(
        (plan(&facts, &promoting()).steps, obstacles(&facts)),
        (Vec::new(), vec!["settings_differ"])
    );
}
