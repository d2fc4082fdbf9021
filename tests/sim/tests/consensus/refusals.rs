//! Damaged and misdirected messages to a member of a cluster: which rule refuses them, and that
//! nothing committed is replaced.

use crate::cluster::{others, start};
use bytes::Bytes;
use dlog_consensus::{
    Acks, Input, Membership, MessageKind, Output, PeerMessage, Refusal, ReplicaOptions, WireEntry,
    WireSnapshot,
};
use dlog_core::{
    FrameKind, LogId, LogIndex, NodeId, Offset, ProducerId, ProducerSequence, ReplicaId, Term,
    batch,
};
use dlog_sim::harness::cluster::{Checks, Cluster, named, replica};
use proptest::prelude::*;

/// Numbers near what the cluster has, and extreme ones.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0u64..8, 1 => any::<u64>(), 1 => Just(u64::MAX), 1 => Just(dlog_consensus::NUMBER_MAX)]
}

fn entry() -> impl Strategy<Value = WireEntry> {
    let kind = prop::sample::select(vec![1u8, 1, 2, 3, 4, 5, 6]);
    let payload = prop_oneof![
        Just(Bytes::new()),
        proptest::collection::vec(any::<u8>(), 0..80).prop_map(Bytes::from),
        Just(named("forged", None)),
    ];
    (number(), number(), kind, payload).prop_map(|(term, index, kind, payload)| WireEntry {
        term: Term(term),
        index: LogIndex(index),
        kind: FrameKind::from_number(kind).expect("a kind"),
        payload,
    })
}

fn sender() -> impl Strategy<Value = ReplicaId> {
    prop_oneof![4 => (1u32..=3).prop_map(replica), 1 => Just(ReplicaId(0)), 1 => any::<u64>().prop_map(ReplicaId)]
}

fn message() -> impl Strategy<Value = PeerMessage> {
    let kind = prop::sample::select(MessageKind::ALL.to_vec());
    let context = prop_oneof![
        3 => Just(Bytes::new()),
        1 => Just(Bytes::from_static(b"CampaignTransfer")),
        1 => proptest::collection::vec(any::<u8>(), 0..80).prop_map(Bytes::from)
    ];
    let numbers = proptest::array::uniform6(number());
    let contiguous = any::<bool>();
    (
        kind,
        sender(),
        numbers,
        proptest::collection::vec(entry(), 0..4),
        any::<bool>(),
        context,
        contiguous,
        prop_oneof![4 => Just(0), 1 => any::<i32>()],
    )
        .prop_map(
            |(
                kind,
                from,
                [term, log_term, index, commit, commit_term, hint],
                mut entries,
                reject,
                context,
                contiguous,
                priority,
            )| {
                if contiguous {
                    // Past the first checks, to the deeper ones.
                    for (at, entry) in entries.iter_mut().enumerate() {
                        (entry.index, entry.term) =
                            (LogIndex(index.saturating_add(at as u64 + 1)), Term(term));
                    }
                }
                PeerMessage {
                    log: LogId(5),
                    from,
                    to: replica(1),
                    kind,
                    term: Term(term),
                    log_term: Term(log_term),
                    index: LogIndex(index),
                    commit: LogIndex(commit),
                    commit_term: Term(commit_term),
                    entries: if kind == MessageKind::Append || !contiguous {
                        entries
                    } else {
                        Vec::new()
                    },
                    reject,
                    reject_hint: LogIndex(hint),
                    context: context.into(),
                    priority,
                    snapshot: (kind == MessageKind::Snapshot)
                        .then(|| Box::new(forged_snapshot([term, log_term, index, commit, hint]))),
                }
            },
        )
}

/// An empty producer table: its version alone.
const NO_PRODUCERS: &[u8] = &[8, 1];

/// A snapshot's data, as `docs/developers/format.md` has it.
#[derive(prost::Message)]
struct SnapshotData {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    as_of: u64,
    #[prost(uint64, tag = "3")]
    log_start: u64,
    #[prost(uint64, tag = "4")]
    next_offset: u64,
    #[prost(fixed32, tag = "5")]
    crc: u32,
    #[prost(bytes = "vec", tag = "6")]
    producers: Vec<u8>,
}

/// A snapshot that may well be taken: its numbers are near what the cluster has. `as_of` also
/// chooses how many voters it names: all three if it is 59 or 62.
fn forged_snapshot([term, log_term, index, as_of, offset]: [u64; 5]) -> WireSnapshot {
    let data = SnapshotData {
        version: 1,
        as_of: index.max(as_of),
        log_start: offset,
        next_offset: offset,
        crc: 7,
        producers: NO_PRODUCERS.to_vec(),
    };
    WireSnapshot {
        index: LogIndex(index),
        term: Term(log_term.min(term)),
        membership: Membership::of_voters((1..=1 + (as_of % 3) as u32).map(replica)).encode(),
        data: prost::Message::encode_to_vec(&data).into(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    /// Whatever is sent, in whatever role and state: no panic, no hole, nothing committed is
    /// replaced.
    #[test]
    fn no_message_panics(seed in 0u64..6, members in prop::sample::select(vec![1u32, 3]), messages in proptest::collection::vec((message(), 0u8..4), 1..30)) {
        let mut cluster = start(seed, LogId(5), members, 0, ReplicaOptions::default());
        if seed % 2 == 0 {
            let leader = cluster.elect_and_settle();
            for text in ["a", "b"] {
                cluster.propose(leader, named(text, None), Acks::Quorum);
            }
            if seed % 3 == 0 {
                cluster.settle();
            }
        }
        cluster.network.clear();
        let committed = cluster.ledger.clone();
        let id = replica(1);
        cluster.checks = Checks::Local;
        for (message, then) in messages {
            cluster.step(id, Input::Peer(message));
            match then {
                0 => cluster.commit(id, usize::MAX),
                1 => cluster.tick(id),
                2 => cluster.write_out(id),
                _ => {}
            }
            cluster.tell(id, usize::MAX);
        }
        cluster.crash_with(id, usize::MAX);
        cluster.start(id);
        let node = cluster.node(id);
        for frame in committed.iter().filter(|frame| frame.index > node.durable.start.index) {
            prop_assert_eq!(node.durable.frame(frame.index), Some(frame), "a committed frame was replaced");
        }
    }
}

struct Scene {
    cluster: Cluster,
    follower: ReplicaId,
    good: PeerMessage,
}

/// A follower with two records, and the append that a leader would send it next.
fn scene() -> Scene {
    let mut cluster = start(3, LogId(5), 3, 0, ReplicaOptions::default());
    let leader = cluster.elect_and_settle();
    for text in ["a", "b"] {
        cluster.propose(leader, named(text, None), Acks::Quorum);
    }
    cluster.settle();
    cluster.propose(leader, named("c", None), Acks::Quorum);
    let follower = others(leader)[0];
    let is_it =
        |message: &&PeerMessage| message.to == follower && message.kind == MessageKind::Append;
    let good = cluster
        .network
        .iter()
        .map(|bundle| &bundle.message)
        .find(is_it)
        .expect("an append")
        .clone();
    cluster.network.clear();
    assert_eq!(good.entries.len(), 1);
    Scene { cluster, follower, good }
}

/// What the follower says to a changed append; anything but a refusal is shown.
fn refusal_of(change: impl FnOnce(&mut PeerMessage)) -> Option<Refusal> {
    let mut scene = scene();
    change(&mut scene.good);
    let before = scene.cluster.machine(scene.follower).status();
    let out = scene.cluster.step_alone(scene.follower, Input::Peer(scene.good));
    let refusal = out.iter().find_map(|output| match output {
        Output::Refused { refusal, .. } => Some(refusal.clone()),
        _ => None,
    });
    if refusal.is_some() {
        assert_eq!(out.len(), 1, "a refusal is all: {out:?}");
        assert_eq!(
            scene.cluster.machine(scene.follower).status(),
            before,
            "a refusal changes nothing"
        );
    }
    refusal
}

#[test]
fn a_good_append_is_taken() {
    assert_eq!(refusal_of(|_| {}), None);
}

/// A peer that claims more than the log has would be counted for entries that don't exist yet.
#[test]
fn an_ack_beyond_the_log_is_refused() {
    let mut cluster = start(3, LogId(5), 3, 0, ReplicaOptions::default());
    let leader = cluster.elect_and_settle();
    let last = cluster.node(leader).durable.last();
    let follower = others(leader)[0];
    let ack = PeerMessage::blank(
        MessageKind::AppendResponse,
        (LogId(5), follower, leader),
        last.term,
        last.index.next(),
    );
    cluster.step(leader, Input::Peer(ack.clone()));
    assert_eq!(cluster.refusals.len(), 1);
    cluster.step(
        leader,
        Input::Peer(PeerMessage {
            reject: true,
            reject_hint: LogIndex(99),
            index: last.index,
            ..ack
        }),
    );
    assert_eq!(cluster.refusals.len(), 2);
}

/// The raft crate panics when it is to answer with term 0.
#[test]
fn a_replica_of_term_zero_is_not_asked_to_reject_a_vote() {
    let mut cluster = start(1, LogId(5), 3, 0, ReplicaOptions::default());
    let blank = PeerMessage::blank(
        MessageKind::RequestPreVote,
        (LogId(5), replica(2), replica(1)),
        Term(1),
        LogIndex(0),
    );
    cluster.step(replica(1), Input::Peer(PeerMessage { priority: -1, ..blank.clone() }));
    assert_eq!(cluster.refusals.len(), 1);
    cluster.step(replica(1), Input::Peer(blank));
    assert_eq!(cluster.refusals.len(), 1);
}

/// A new leader may have applied less than the one before: with its older table the batches in
/// between would be forgotten.
#[test]
fn a_snapshot_never_takes_the_state_back() {
    let Scene { mut cluster, follower, good } = scene();
    let snapshot = |numbers: [u64; 5]| {
        let (kind, snapshot) = (MessageKind::Snapshot, Some(Box::new(forged_snapshot(numbers))));
        Input::Peer(PeerMessage { kind, entries: Vec::new(), snapshot, ..good.clone() })
    };
    let mut step = |input| cluster.step_alone(follower, input);
    let refused =
        |out: &[Output]| out.iter().any(|output| matches!(output, Output::Refused { .. }));
    let taken = step(snapshot([1, 1, 50, 62, 70]));
    let write = taken.iter().find_map(|output| match output {
        Output::Write { id, .. } => Some(*id),
        _ => None,
    });
    assert!(refused(&step(snapshot([1, 1, 55, 59, 75]))), "the first one isn't durable yet");
    step(Input::Persisted { write: write.expect("it is to be made durable") });
    assert!(refused(&step(snapshot([1, 1, 55, 59, 75]))));
    assert!(!refused(&step(snapshot([1, 1, 55, 62, 75]))), "the same state at a later place");
}

#[test]
fn only_a_batch_that_may_be_a_copy_can_leave_a_gap() {
    let producer = Some(ProducerSequence { id: ProducerId(1), epoch: 0, base_sequence: 0 });
    for (base, producer, is_refused) in [
        (2, producer, false),
        (77, producer, true),
        (77, None, false),
        (1, None, true),
        (1 << 40, None, true),
    ] {
        let refusal = refusal_of(|m| {
            let moved = batch::stamp(&m.entries[0].payload, Offset(base), m.entries[0].term, None);
            m.entries[0].payload =
                producer.map_or(moved.clone(), |producer| batch::stamp_producer(&moved, producer));
        });
        assert_eq!(
            refusal.map(|it| matches!(it, Refusal::BaseOffset { .. })),
            is_refused.then_some(true),
            "{base}"
        );
    }
}

#[test]
fn each_rule_refuses() {
    assert!(matches!(refusal_of(|m| m.to = replica(9)), Some(Refusal::NotForUs(_))));
    assert!(matches!(refusal_of(|m| m.log = LogId(8)), Some(Refusal::AnotherLog(_))));
    assert!(matches!(refusal_of(|m| m.from = ReplicaId(5)), Some(Refusal::Sender(_))));
    assert!(matches!(refusal_of(|m| m.from = m.to), Some(Refusal::Sender(_))));
    assert!(matches!(refusal_of(|m| m.term = Term(0)), Some(Refusal::Field("term"))));
    assert!(matches!(refusal_of(|m| m.term = Term(u64::MAX)), Some(Refusal::Field("term"))));
    assert!(matches!(
        refusal_of(|m| m.kind = MessageKind::Snapshot),
        Some(Refusal::Field("snapshot"))
    ));
    assert!(matches!(
        refusal_of(|m| m.snapshot = Some(Box::new(forged_snapshot([1; 5])))),
        Some(Refusal::Field("snapshot"))
    ));
    let snapshot = |numbers: [u64; 5]| {
        move |m: &mut PeerMessage| {
            (m.kind, m.entries, m.snapshot) =
                (MessageKind::Snapshot, Vec::new(), Some(Box::new(forged_snapshot(numbers))));
        }
    };
    assert_eq!(refusal_of(snapshot([1, 1, 50, 62, 70])), None, "a good one");
    assert!(matches!(refusal_of(snapshot([1, 1, 0, 62, 70])), Some(Refusal::Snapshot(_))));
    assert!(
        matches!(refusal_of(snapshot([1, 1, 50, 62, 1])), Some(Refusal::Snapshot(_))),
        "offsets go back"
    );
    assert!(matches!(refusal_of(snapshot([1, 1, 50, 62, u64::MAX])), Some(Refusal::Snapshot(_))));
    let newer = |m: &mut PeerMessage| {
        snapshot([1, 1, 50, 62, 70])(m);
        m.snapshot.as_mut().expect("just put there").term = Term(m.term.0 + 1);
    };
    assert_eq!(refusal_of(newer), Some(Refusal::Field("snapshot")));
    let kind = |kind: FrameKind, payload: &'static [u8]| {
        move |m: &mut PeerMessage| {
            (m.entries[0].kind, m.entries[0].payload) = (kind, Bytes::from_static(payload))
        }
    };
    assert_eq!(refusal_of(kind(FrameKind::LogStart, &[8, 2])), None, "the log start moves to 2");
    assert!(
        matches!(refusal_of(kind(FrameKind::LogStart, &[8, 99])), Some(Refusal::Entry { .. })),
        "behind the end"
    );
    assert!(matches!(refusal_of(kind(FrameKind::LogStart, &[9])), Some(Refusal::Entry { .. })));
    assert!(matches!(
        refusal_of(kind(FrameKind::ProducerExpiry, &[])),
        Some(Refusal::Entry { .. })
    ));
    assert!(matches!(refusal_of(|m| m.log_term = Term(0)), Some(Refusal::Field("log_term"))));
    assert!(matches!(
        refusal_of(|m| m.entries[0].index = LogIndex(99)),
        Some(Refusal::Sequence(_))
    ));
    assert!(matches!(
        refusal_of(|m| m.entries[0].kind = FrameKind::Configuration),
        Some(Refusal::Entry { .. })
    ));
    assert_eq!(
        refusal_of(kind(FrameKind::Configuration, &[])),
        None,
        "a joint state is left, if there is one"
    );
    let voter: &[u8] = &[0x12, 0x06, 0x10, 0x81, 0x80, 0x80, 0x80, 0x10];
    assert!(
        matches!(refusal_of(kind(FrameKind::Configuration, voter)), Some(Refusal::Entry { .. })),
        "no joint state"
    );
    assert!(matches!(
        refusal_of(|m| m.entries[0].kind = FrameKind::Command),
        Some(Refusal::Entry { .. })
    ));
    let damaged = |m: &mut PeerMessage| {
        let mut bytes = m.entries[0].payload.to_vec();
        *bytes.last_mut().expect("bytes") ^= 1;
        m.entries[0].payload = Bytes::from(bytes);
    };
    assert!(
        matches!(refusal_of(damaged), Some(Refusal::Entry { .. })),
        "a damaged batch is never appended"
    );
    let heartbeat = |commit: u64| {
        move |m: &mut PeerMessage| {
            (m.kind, m.entries, m.commit) = (MessageKind::Heartbeat, Vec::new(), LogIndex(commit));
        }
    };
    assert!(
        matches!(refusal_of(heartbeat(1000)), Some(Refusal::Beyond { .. })),
        "the crate would panic"
    );
    assert_eq!(refusal_of(heartbeat(2)), None);
    let answer =
        |m: &mut PeerMessage| (m.kind, m.entries) = (MessageKind::ReadIndexResponse, Vec::new());
    assert!(refusal_of(answer).is_some());
    let response = |m: &mut PeerMessage| {
        (m.kind, m.entries, m.from) =
            (MessageKind::AppendResponse, Vec::new(), ReplicaId::new(NodeId(44), 1));
    };
    assert!(matches!(refusal_of(response), Some(Refusal::NotAMember(_))));
}
