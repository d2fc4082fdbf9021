//! Random histories: the catalogue answers any input, and all its copies agree.

use super::*;
use proptest::prelude::*;

/// One step of a random history: valid, invalid and retried commands, nonsense, and entries that
/// are none.
#[derive(Clone, Debug)]
enum Step {
    Command(u128, CommandBody),
    Retry(usize),
    /// The leader of this log confirms what is intended.
    Confirm(u128, u64, u64),
    Bytes(Vec<u8>),
    Flip(u128, CommandBody, prop::sample::Index),
    Skip,
}

fn any_body() -> impl Strategy<Value = CommandBody> {
    let name =
        || prop::sample::select(vec!["a", "b", "c", "__x", "bad/name"]).prop_map(str::to_owned);
    let settings = || {
        prop::option::of((0u64..1 << 21, 0u64..1 << 21, 1u64..99)).prop_map(|values| {
            let (segment, batch, ms) = values?;
            let pairs = [format!("segment.bytes={segment}"), format!("max.batch.bytes={batch}")];
            let policy = if ms % 3 == 0 { "compact" } else { "delete" };
            let kind = [
                format!("cleanup.policy={policy}"),
                format!("remote.storage.enable={}", ms % 4 == 0),
            ];
            TopicSettings::parse(
                pairs.into_iter().chain(kind).chain([format!("retention.ms={ms}")]),
            )
            .ok()
        })
    };
    let found = (1u8..6).prop_map(|nodes| {
        let set = BootstrapSet::new((1..=nodes).map(|node| (format!("n{node}"), [node; 16])))
            .expect("valid");
        CommandBody::FoundCluster(set.found_command())
    });
    prop_oneof![
        3 => (0u32..6, 0u64..4, prop::sample::select(vec!["", "r1", "r2"])).prop_map(|(node, boot, rack)| {
            let further_client_addresses = vec!["localhost:1".to_owned(); boot as usize % 3];
            CommandBody::RegisterNode(RegisterNode { boot, further_client_addresses, ..register(node, rack) })
        }),
        4 => (name(), 0u32..6, 0u32..5, settings(), any::<bool>()).prop_map(|(name, partitions, replicas, settings, if_not_exists)| {
            CommandBody::CreateTopic(CreateTopic { settings, if_not_exists, ..create(&name, partitions, replicas) })
        }),
        3 => (name(), 0u64..4, 0u64..99).prop_map(|(name, topic, greatest_term)| {
            CommandBody::DeleteTopic(DeleteTopic { topic, greatest_term, ..delete(&name) })
        }),
        2 => (name(), settings(), 0u64..4, prop::option::of(0usize..4)).prop_map(|(name, settings, topic, default)| {
            let names = ["retention.ms", "segment.bytes", "timestamp.type", "x"];
            let defaults = default.map(|at| names[at].to_owned()).into_iter().collect();
            CommandBody::AlterTopic(AlterTopic { name, settings, topic, defaults, ..AlterTopic::default() })
        }),
        1 => (name(), 0u32..11).prop_map(|(name, replicas)| crate::support_tests::change_replicas(&name, replicas)),
        1 => (0u32..2000).prop_map(|count| CommandBody::AllocateProducerIds(AllocateProducerIds { count })),
        1 => (0u64..4, 0u32..4, 0u32..6).prop_map(|(topic, partition, node)| {
            CommandBody::PreferLeader(PreferLeader { topic, partition, node })
        }),
        3 => (0u64..4, 0u32..3, proptest::collection::vec(0u32..6, 0..5), 0u64..40).prop_map(|(topic, partition, nodes, intent)| {
            // Mostly of the newest intent, whichever that is.
            let intent = if intent < 30 { 0 } else { intent };
            CommandBody::SetReplicas(SetReplicas { topic, partition, nodes, intent })
        }),
        2 => (0u64..4, 0u32..3, proptest::collection::vec(0u32..6, 0..5)).prop_map(|(topic, partition, nodes)| {
            CommandBody::Rearrange(Rearrange { topic, partition, nodes, intent: 0 })
        }),
        2 => (0u32..6, 0u32..5, prop::option::of(0u32..4), any::<bool>()).prop_map(|(node, state, from, lost)| {
            CommandBody::SetNodeState(SetNodeState { node, state, from, lost })
        }),
        1 => (proptest::collection::vec(0u32..6, 0..4), 0u64..2).prop_map(|(nodes, intent)| {
            CommandBody::SetMetadataVoters(SetMetadataVoters { nodes, intent })
        }),
        1 => (0u64..4, 0u64..40, 0u64..5, proptest::collection::vec(0u64..6, 0..4)).prop_map(|(log, intent, membership, voters)| {
            CommandBody::ConfirmReplicas(ConfirmReplicas { log, intent, membership, voters })
        }),
        2 => (1u32..9).prop_map(|node| CommandBody::AdmitNode(admit(node))),
        1 => found,
        1 => (2u32..5).prop_map(|level| CommandBody::RaiseLevel(RaiseLevel { level })),
        1 => any::<u128>().prop_map(|id| CommandBody::SetTierStore(SetTierStore::new(id))),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (any::<u128>(), any_body()).prop_map(|(id, body)| Step::Command(id, body)),
        2 => (0usize..8).prop_map(Step::Retry),
        2 => (any::<u128>(), 0u64..4, 0u64..9).prop_map(|(id, log, membership)| Step::Confirm(id, log, membership)),
        1 => proptest::collection::vec(any::<u8>(), 0..60).prop_map(Step::Bytes),
        2 => (any::<u128>(), any_body(), any::<prop::sample::Index>()).prop_map(|(id, body, bit)| Step::Flip(id, body, bit)),
        1 => Just(Step::Skip),
    ]
}

fn bytes_of(step: &Step, catalogue: &Catalogue, sent: &[Vec<u8>]) -> Option<Vec<u8>> {
    match step {
        Step::Confirm(id, log, membership) => {
            let intent = crate::Intent::of(catalogue, LogId(*log))?;
            let voters = intent.voters.iter().map(|replica| replica.0).collect();
            let confirm = ConfirmReplicas {
                log: *log,
                intent: intent.version.0,
                membership: *membership,
                voters,
            };
            Some(
                Command::new(CommandId(*id), CommandBody::ConfirmReplicas(confirm))
                    .encode()
                    .to_vec(),
            )
        }
        Step::Command(id, body) => {
            Some(Command::new(CommandId(*id), body.clone()).encode().to_vec())
        }
        Step::Retry(back) => sent.len().checked_sub(back + 1).map(|at| sent[at].clone()),
        Step::Bytes(bytes) => Some(bytes.clone()),
        Step::Flip(id, body, bit) => {
            let mut bytes = Command::new(CommandId(*id), body.clone()).encode().to_vec();
            let bit = bit.index(bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            Some(bytes)
        }
        Step::Skip => None,
    }
}

proptest! {
    /// Whatever the history: two catalogues agree on every outcome and change, the invariants hold,
    /// and what was stored loads to the same catalogue.
    #[test]
    fn every_history_is_stored_and_agreed_on(steps in proptest::collection::vec(any_step(), 1..60)) {
        let (mut one, mut other) = (Catalogue::new(), Catalogue::new());
        let (mut store, mut sent) = (Store::new(), Vec::new());
        for (index, step) in (1u64..).zip(&steps) {
            let index = LogIndex(index);
            let Some(bytes) = bytes_of(step, &one, &sent) else {
                one.skip(index);
                other.skip(index);
                continue;
            };
            let applied = one.apply(index, &bytes);
            prop_assert_eq!(&applied, &other.apply(index, &bytes));
            if let Step::Retry(_) = step {
                let unanswered = matches!(&applied.outcome, CommandOutcome::Rejected(rejection)
                    if matches!(rejection.code, RejectionCode::Malformed | RejectionCode::UnknownCommand));
                prop_assert!(applied.changes.is_empty() || unanswered, "a retry changes nothing");
            }
            prop_assert!(applied.changes.is_sorted_by(|a, b| a.key < b.key));
            write(&mut store, applied.changes);
            one.assert_invariants();
            sent.push(bytes);
            // A node that starts here goes on from what it stored.
            if index.0.is_multiple_of(7) {
                other = Catalogue::load(index, &store).expect("own entries");
            }
        }
        prop_assert_eq!(&Catalogue::load(one.applied(), &store).expect("own entries"), &one);
        prop_assert_eq!(one.entries().into_iter().collect::<Store>(), store);
    }

    #[test]
    fn any_bytes_get_an_outcome(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let mut catalogue = cluster(&["", "a", "b"]);
        let index = catalogue.applied().next();
        let _ = catalogue.apply(index, &bytes);
        catalogue.assert_invariants();
        prop_assert_eq!(catalogue.applied(), index);
    }

    #[test]
    fn any_entries_load_or_are_refused(
        entries in proptest::collection::vec((0usize..6, any::<u32>(), proptest::collection::vec(any::<u8>(), 0..40)), 0..5)
    ) {
        let prefixes = [&b"ids"[..], b"node/", b"topic/\0\0\0\0", b"deleted/\0\0\0\0", b"request/\0\0\0\0", b"cluster"];
        let entries = entries.into_iter().map(|(prefix, id, value)| {
            let id = if prefixes[prefix].contains(&b'/') { id.to_be_bytes().to_vec() } else { Vec::new() };
            ([prefixes[prefix], &id].concat(), value)
        });
        if let Ok(catalogue) = Catalogue::load(LogIndex(5), entries) {
            catalogue.assert_invariants();
        }
    }
}
