//! The catalogue as a state machine: it applies a command once, and equals what it stores.

mod copies;
mod histories;
mod nodes;
mod tiering;
mod topics;

use super::*;
use crate::bootstrap::BootstrapSet;
use crate::command::{
    AllocateProducerIds, AlterTopic, CommandId, ConfirmReplicas, CreateTopic, DeleteTopic,
    PreferLeader, RaiseLevel, Rearrange, RegisterNode, SetMetadataVoters, SetNodeState,
    SetReplicas, SetTierStore,
};
use crate::settings::TopicSettings;
use crate::support_tests::{admit, apply, cluster, create, create_topic, delete, register};
use crate::{Intent, LEVEL};
use dlog_core::ProducerId;
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use dlog_core::topic_name::RESERVED_NAMES;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

type Store = BTreeMap<Vec<u8>, Vec<u8>>;

fn write(store: &mut Store, changes: Vec<StateChange>) {
    for change in changes {
        match change.value {
            Some(value) => store.insert(change.key, value),
            None => store.remove(&change.key),
        };
    }
}

fn code(outcome: CommandOutcome) -> RejectionCode {
    match outcome {
        CommandOutcome::Rejected(rejection) => rejection.code,
        done => panic!("{done:?} is no rejection"),
    }
}

fn rejection(catalogue: &mut Catalogue, body: CommandBody) -> RejectionCode {
    let before =
        Catalogue { applied: LogIndex::ZERO, requests: Requests::default(), ..catalogue.clone() };
    let code = code(apply(catalogue, body));
    let after =
        Catalogue { applied: LogIndex::ZERO, requests: Requests::default(), ..catalogue.clone() };
    assert_eq!(before, after, "a rejected command changes nothing");
    code
}

fn boots(node: u32, boot: u64) -> CommandBody {
    CommandBody::RegisterNode(RegisterNode { boot, ..register(node, "") })
}

/// A cluster of `nodes` nodes that was founded, and whose nodes have registered.
fn founded(nodes: u8) -> Catalogue {
    let set =
        BootstrapSet::new((1..=nodes).map(|node| (format!("n{node}"), [node; 16]))).expect("valid");
    let mut catalogue = Catalogue::new();
    apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
    (1..=u32::from(nodes)).for_each(|node| drop(apply(&mut catalogue, boots(node, 1))));
    catalogue
}

#[test]
fn producer_ids_come_in_blocks() {
    let mut catalogue = Catalogue::new();
    let mut allocate = |count| {
        apply(&mut catalogue, CommandBody::AllocateProducerIds(AllocateProducerIds { count }))
    };
    assert_eq!(allocate(10), CommandOutcome::ProducerIds { first: ProducerId(0), count: 10 });
    assert_eq!(allocate(1), CommandOutcome::ProducerIds { first: ProducerId(10), count: 1 });
    assert_eq!(code(allocate(0)), RejectionCode::InvalidArgument);
    assert_eq!(code(allocate(PRODUCER_IDS_MAX + 1)), RejectionCode::InvalidArgument);
    assert_eq!(
        allocate(PRODUCER_IDS_MAX),
        CommandOutcome::ProducerIds { first: ProducerId(11), count: PRODUCER_IDS_MAX }
    );
}

#[test]
fn a_retry_is_told_what_the_first_was() {
    let mut catalogue = cluster(&[""]);
    let allocate = CommandBody::AllocateProducerIds(AllocateProducerIds { count: 10 });
    let command = Command::new(CommandId(77 << 64), allocate).encode();
    let first = catalogue.apply(LogIndex(10), &command);
    let retry = catalogue.apply(LogIndex(11), &command);
    assert_eq!(retry.outcome, first.outcome);
    assert!(retry.changes.is_empty());
    assert_eq!(catalogue.applied(), LogIndex(11));
    let refused = Command::new(CommandId(78), CommandBody::DeleteTopic(delete("later"))).encode();
    let first = catalogue.apply(LogIndex(12), &refused);
    create_topic(&mut catalogue, "later", 1, 1);
    assert_eq!(
        catalogue.apply(LogIndex(14), &refused).outcome,
        first.outcome,
        "a late retry does no harm"
    );
    assert!(catalogue.topic_by_name("later").is_some());
}

#[test]
fn the_table_of_recent_commands_is_bounded() {
    let mut catalogue = Catalogue::new();
    let mut store = Store::new();
    let allocate = || CommandBody::AllocateProducerIds(AllocateProducerIds { count: 1 });
    let commands = REQUESTS_MAX as u64 + 10;
    for index in 1..=commands {
        let command = Command::new(CommandId(u128::from(index)), allocate());
        write(&mut store, catalogue.apply(LogIndex(index), &command.encode()).changes);
    }
    assert_eq!(store.len(), REQUESTS_MAX + 1, "and the ids");
    assert_eq!(Catalogue::load(LogIndex(commands), &store), Ok(catalogue.clone()));
    let forgotten = Command::new(CommandId(10), allocate()).encode();
    let kept = Command::new(CommandId(11), allocate()).encode();
    assert!(catalogue.apply(LogIndex(commands + 1), &kept).changes.is_empty());
    assert!(!catalogue.apply(LogIndex(commands + 2), &forgotten).changes.is_empty());
}

#[test]
fn an_index_is_applied_once() {
    let mut catalogue = cluster(&["", ""]);
    let before = catalogue.clone();
    let command = Command::new(CommandId(9), CommandBody::CreateTopic(create("a", 1, 1))).encode();
    let applied = catalogue.apply(LogIndex(2), &command);
    assert_eq!(code(applied.outcome), RejectionCode::AlreadyApplied);
    assert!(applied.changes.is_empty());
    catalogue.skip(LogIndex(1));
    assert_eq!(catalogue, before);
    catalogue.skip(LogIndex(7));
    assert_eq!(catalogue.applied(), LogIndex(7));
}

#[test]
fn damaged_stores_are_refused() {
    let mut catalogue = cluster(&["", ""]);
    create_topic(&mut catalogue, "a", 2, 2);
    let applied = catalogue.applied();
    let store: Store = catalogue.entries().into_iter().collect();
    assert_eq!(Catalogue::load(applied, &store), Ok(catalogue));
    for lost in [
        &b"ids"[..],
        b"node/\0\0\0\x01",
        b"topic/\0\0\0\0\0\0\0\x01",
        b"partition/\0\0\0\0\0\0\0\x01\0\0\0\x01",
    ] {
        let mut store = store.clone();
        assert!(store.remove(lost).is_some(), "{}", lost.escape_ascii());
        let error = Catalogue::load(applied, &store).expect_err("something is missing");
        assert!(matches!(error, LoadError::Inconsistent { .. }), "{error}");
    }
    let with = |key: &[u8], value: &[u8]| {
        let mut store = store.clone();
        store.insert(key.to_vec(), value.to_vec());
        Catalogue::load(applied, &store).expect_err("damaged")
    };
    assert!(matches!(with(b"later/thing", b""), LoadError::Key { .. }));
    assert!(matches!(with(b"ids", b"\xff"), LoadError::Value { .. }));
    assert!(matches!(with(b"cluster", b""), LoadError::Value { .. }));
    assert!(matches!(
        with(b"deleted/\0\0\0\0\0\0\0\x01", b"\x08\x02"),
        LoadError::Inconsistent { .. }
    ));
    assert!(
        matches!(Catalogue::load(LogIndex(1), &store), Err(LoadError::Inconsistent { .. })),
        "too early"
    );
}

/// The values of version 1 (their keys: see `state`): a change here makes every state store
/// unreadable.
#[test]
fn golden_state() {
    let mut catalogue = Catalogue::new();
    let register = RegisterNode { rack: "r".to_owned(), ..register(1, "") };
    apply(&mut catalogue, CommandBody::RegisterNode(register));
    let settings = Some(TopicSettings::parse(["segment.bytes=65536"]).expect("valid"));
    let create = CreateTopic { settings, requested_at_ms: 1000, ..create("t", 1, 1) };
    apply(&mut catalogue, CommandBody::CreateTopic(create));
    create_topic(&mut catalogue, "u", 1, 1);
    apply(&mut catalogue, CommandBody::DeleteTopic(delete("u")));
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let lines: Vec<String> = catalogue
        .entries()
        .iter()
        .map(|(key, value)| format!("{} = {}", key.escape_ascii(), hex(value)))
        .collect();
    assert_eq!(lines.join("\n"), include_str!("golden_state.txt").trim_end());
}

/// What a snapshot of 100,000 partitions holds, as `limits::STATE_BYTES_MAX` says it.
#[test]
fn a_hundred_thousand_partitions_are_nine_mebibytes() {
    let mut catalogue = cluster(&["a", "b", "c", "d", "e"]);
    for topic in 0..10 {
        create_topic(&mut catalogue, &format!("topic-{topic}"), PARTITIONS_PER_TOPIC_MAX, 3);
    }
    let entries = catalogue.entries();
    let bytes: usize = entries.iter().map(|(key, value)| key.len() + value.len() + 8).sum();
    assert!((8 << 20..11 << 20).contains(&bytes), "{bytes}");
    println!("{} entries, {bytes} bytes", entries.len());
    let loaded = Catalogue::load(catalogue.applied(), entries).expect("its own entries");
    assert_eq!(loaded, catalogue);
}

#[test]
fn the_level_only_rises_and_is_kept() {
    let mut catalogue = Catalogue::new();
    let raise = |level| CommandBody::RaiseLevel(RaiseLevel { level });
    assert_eq!(catalogue.level(), 0, "as builds before levels left it");
    assert_eq!(apply(&mut catalogue, raise(3)), CommandOutcome::LevelRaised { level: 3 });
    assert_eq!(apply(&mut catalogue, raise(2)), CommandOutcome::LevelRaised { level: 3 });
    let again = Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
    assert_eq!(again.level(), 3);
    assert_eq!(founded(2).level(), LEVEL, "a new cluster has no older nodes");
}
