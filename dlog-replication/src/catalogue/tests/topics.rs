//! How topics are created, changed and deleted.

use super::*;

#[test]
fn a_topic_gets_its_partitions() {
    let mut catalogue = cluster(&["", "", ""]);
    let made_at = create_topic(&mut catalogue, "events", 4, 0);
    let topic = catalogue.topic_by_name("events").expect("made").clone();
    assert_eq!((topic.topic, topic.partitions, topic.replicas), (TopicId(1), 4, 3));
    assert_eq!((topic.created_at, topic.first_log), (made_at, LogId(1)));
    let partitions: Vec<&PartitionInfo> = catalogue.partitions_of(topic.topic).collect();
    assert_eq!(partitions.len(), 4);
    for (number, partition) in (0u32..).zip(partitions) {
        assert_eq!((partition.index.0, partition.log.0), (number, u64::from(number) + 1));
        assert_eq!(partition.intended.len(), 3);
        assert_eq!(partition.preferred, partition.intended[0]);
        assert_eq!(
            (&partition.creation, &partition.confirmed),
            (&partition.intended, &partition.intended)
        );
        assert_eq!((partition.intent, partition.confirmed_intent), (made_at, made_at));
        assert_eq!(catalogue.partition_of_log(partition.log), Some(partition));
        assert_eq!(partition.replica_on(NodeId(9)), None);
    }
    assert_eq!(catalogue.replicas_on(NodeId(2)).count(), 4);
    let numbers: Vec<u32> =
        catalogue.replicas_on(NodeId(2)).map(|(replica, _)| replica.number()).collect();
    assert_eq!(numbers, [2, 3, 4, 5], "1 is the replica of group 0");
}

#[test]
fn impossible_topics_are_refused() {
    let mut catalogue = cluster(&["", ""]);
    create_topic(&mut catalogue, "events", 1, 2);
    let mut refused =
        |create: CreateTopic| rejection(&mut catalogue, CommandBody::CreateTopic(create));
    assert_eq!(refused(create("events", 1, 1)), RejectionCode::TopicExists);
    assert_eq!(refused(create("", 1, 1)), RejectionCode::InvalidTopicName);
    assert_eq!(refused(create("a/b", 1, 1)), RejectionCode::InvalidTopicName);
    assert_eq!(
        refused(create("__mine", 1, 1)),
        RejectionCode::InvalidTopicName,
        "older nodes refuse it"
    );
    assert_eq!(refused(create("a", 1, 3)), RejectionCode::NotEnoughNodes);
    assert_eq!(refused(create("a", 1, 1000)), RejectionCode::InvalidArgument);
    assert_eq!(
        refused(create("a", PARTITIONS_PER_TOPIC_MAX + 1, 1)),
        RejectionCode::InvalidArgument
    );
    assert_eq!(refused(create("a", u32::MAX, 1)), RejectionCode::InvalidArgument);
    let elsewhere = CreateTopic { namespace: "other".to_owned(), ..create("a", 1, 1) };
    assert_eq!(refused(elsewhere), RejectionCode::InvalidArgument);
    // A value that only a command made by other means could hold: `segment.bytes` 1.
    let settings = TopicSettings::decode(&[0x08, 0x01][..]).expect("the form is right");
    let settings = CreateTopic { settings: Some(settings), ..create("a", 1, 1) };
    assert_eq!(refused(settings), RejectionCode::InvalidSetting);
    assert_eq!(
        rejection(&mut Catalogue::new(), CommandBody::CreateTopic(create("a", 1, 0))),
        RejectionCode::NotEnoughNodes
    );
}

#[test]
fn if_not_exists_finds_the_topic() {
    let mut catalogue = cluster(&[""]);
    create_topic(&mut catalogue, "events", 3, 1);
    let again = CreateTopic { if_not_exists: true, ..create("events", 7, 1) };
    let outcome = apply(&mut catalogue, CommandBody::CreateTopic(again));
    assert_eq!(
        outcome,
        CommandOutcome::TopicCreated { topic: TopicId(1), partitions: 3, created: false }
    );
}

#[test]
fn only_the_names_of_dlogs_own_topics_are_reserved() {
    let mut catalogue = cluster(&[""]);
    apply(&mut catalogue, CommandBody::RaiseLevel(RaiseLevel { level: LEVEL }));
    for name in RESERVED_NAMES {
        let refused = rejection(&mut catalogue, CommandBody::CreateTopic(create(name, 1, 1)));
        assert_eq!(refused, RejectionCode::InvalidTopicName);
    }
    create_topic(&mut catalogue, "__debezium-heartbeat.orders", 1, 1);
}

#[test]
fn a_deleted_topic_leaves_its_mark_and_its_ids_are_not_given_again() {
    let mut catalogue = cluster(&[""]);
    create_topic(&mut catalogue, "a", 2, 1);
    create_topic(&mut catalogue, "b", 1, 1);
    assert!(!catalogue.was_deleted(LogId(1)));
    assert_eq!(
        apply(&mut catalogue, CommandBody::DeleteTopic(delete("a"))),
        CommandOutcome::TopicDeleted { topic: TopicId(1) }
    );
    let deleted_at = catalogue.applied();
    assert_eq!(catalogue.deleted_at(LogId(1)), Some(deleted_at));
    assert_eq!(catalogue.deleted_at(LogId(2)), Some(deleted_at));
    assert!(!catalogue.was_deleted(LogId(3)), "b's");
    assert!(!catalogue.was_deleted(LogId(4)), "nobody's so far");
    assert!(!catalogue.was_deleted(LogId::GROUP_ZERO));
    assert!(catalogue.topic_by_name("a").is_none());
    assert!(catalogue.partition_of_log(LogId(1)).is_none());
    create_topic(&mut catalogue, "a", 1, 1);
    let again = catalogue.topic_by_name("a").expect("made again");
    assert_eq!((again.topic, again.first_log), (TopicId(3), LogId(4)));
    let replica = catalogue.partition(TopicId(3), PartitionIndex(0)).expect("made").preferred;
    assert_eq!(replica.number(), 5, "2, 3 and 4 were given before");
    let late = DeleteTopic { topic: 1, ..delete("a") };
    assert_eq!(
        rejection(&mut catalogue, CommandBody::DeleteTopic(late)),
        RejectionCode::UnknownTopic
    );
    assert_eq!(
        rejection(&mut catalogue, CommandBody::DeleteTopic(delete("zz"))),
        RejectionCode::UnknownTopic
    );
}

#[test]
fn a_topic_that_is_made_anew_begins_above_the_terms_of_the_old_one() {
    let mut catalogue = cluster(&[""]);
    let first_term = |catalogue: &mut Catalogue, name: &str| {
        create_topic(catalogue, name, 2, 1);
        let topic = catalogue.topic_by_name(name).expect("made").topic;
        let terms: BTreeSet<Term> =
            catalogue.partitions_of(topic).map(|info| info.first_term).collect();
        assert_eq!(terms.len(), 1);
        terms.first().expect("one").0
    };
    let gone = |catalogue: &mut Catalogue, name: &str, greatest_term| {
        let body = CommandBody::DeleteTopic(DeleteTopic { greatest_term, ..delete(name) });
        apply(catalogue, body);
        let entries = catalogue.entries();
        assert_eq!(Catalogue::load(catalogue.applied(), entries), Ok(catalogue.clone()));
    };
    assert_eq!(first_term(&mut catalogue, "a"), 0);
    assert_eq!(first_term(&mut catalogue, "b"), 0);
    gone(&mut catalogue, "a", 7);
    assert_eq!(first_term(&mut catalogue, "a"), 71);
    gone(&mut catalogue, "b", 2);
    assert_eq!(first_term(&mut catalogue, "b"), 71, "it never falls");
    gone(&mut catalogue, "b", 0);
    assert_eq!(first_term(&mut catalogue, "b"), 71, "nobody told a term");
    gone(&mut catalogue, "a", u64::MAX);
    assert_eq!(first_term(&mut catalogue, "a"), 1 << 30, "clients of Kafka know no greater ones");
}

#[test]
fn settings_are_altered_one_by_one() {
    let mut catalogue = cluster(&[""]);
    create_topic(&mut catalogue, "a", 1, 1);
    let mut alter = |name: &str, pairs: &[&str], defaults: &[&str], topic: u64| {
        let settings = Some(TopicSettings::parse(pairs).expect("valid"));
        let defaults = defaults.iter().map(|name| (*name).to_owned()).collect();
        let alter = AlterTopic {
            name: name.to_owned(),
            settings,
            defaults,
            topic,
            ..AlterTopic::default()
        };
        apply(&mut catalogue, CommandBody::AlterTopic(alter))
    };
    let altered = CommandOutcome::TopicAltered { topic: TopicId(1) };
    assert_eq!(alter("a", &["segment.bytes=1MiB", "retention.ms=7d"], &[], 0), altered);
    assert_eq!(alter("a", &["timestamp.type=append"], &["retention.ms"], 1), altered);
    assert_eq!(code(alter("a", &[], &[], 0)), RejectionCode::InvalidArgument);
    assert_eq!(code(alter("a", &[], &["retention"], 0)), RejectionCode::InvalidSetting);
    assert_eq!(
        code(alter("a", &["segment.bytes=2MiB"], &["segment.bytes"], 0)),
        RejectionCode::InvalidSetting
    );
    assert_eq!(
        code(alter("a", &["segment.bytes=2MiB"], &[], 2)),
        RejectionCode::UnknownTopic,
        "another one"
    );
    assert_eq!(code(alter("b", &["segment.bytes=1MiB"], &[], 0)), RejectionCode::UnknownTopic);
    let expected =
        TopicSettings::parse(["segment.bytes=1MiB", "timestamp.type=append"]).expect("valid");
    assert_eq!(catalogue.topic_by_name("a").expect("made").settings, expected);
}

#[test]
fn a_leader_is_chosen_among_the_replicas() {
    let mut catalogue = cluster(&["", "", "", ""]);
    create_topic(&mut catalogue, "a", 2, 3);
    let place = |catalogue: &Catalogue| {
        catalogue.partition(TopicId(1), PartitionIndex(1)).expect("made").clone()
    };
    let before = place(&catalogue);
    let prefer = |topic, partition, node: u32| {
        CommandBody::PreferLeader(PreferLeader { topic, partition, node })
    };
    let chosen = before.intended[2];
    let outcome = apply(&mut catalogue, prefer(1, 1, chosen.node().0));
    assert_eq!(outcome, CommandOutcome::LeaderPreferred { replica: chosen });
    let expected = PartitionInfo { preferred: chosen, chosen: true, ..before.clone() };
    assert_eq!(place(&catalogue), expected, "and nothing else");
    let outcome = apply(&mut catalogue, prefer(1, 1, chosen.node().0));
    assert_eq!(outcome, CommandOutcome::LeaderPreferred { replica: chosen }, "twice is fine");
    let elsewhere = (1..=4)
        .find(|node| before.replica_on(NodeId(*node)).is_none())
        .expect("four nodes, three replicas");
    assert_eq!(rejection(&mut catalogue, prefer(1, 1, elsewhere)), RejectionCode::InvalidArgument);
    assert_eq!(rejection(&mut catalogue, prefer(1, 2, 1)), RejectionCode::UnknownTopic);
    assert_eq!(rejection(&mut catalogue, prefer(7, 0, 1)), RejectionCode::UnknownTopic);
}
