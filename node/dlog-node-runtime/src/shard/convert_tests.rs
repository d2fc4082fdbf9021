//! The types that are generated from `peer.proto` judge what is written and read here. Nodes of
//! version 0.7 use them.

use super::*;
use dlog_protocol::v1::RaftMessageKind;
use proptest::collection::vec;
use proptest::prelude::*;

type Read = Result<PeerMessage, (LogId, Unreadable)>;

fn generated(message: &PeerMessage) -> v1::RaftMessage {
    let entry = |entry: &WireEntry| v1::RaftEntry {
        term: entry.term.0,
        index: entry.index.0,
        kind: entry.kind as u32,
        payload: entry.payload.clone(),
        base_offset: BatchHeader::raw_base_offset(&entry.payload)
            .filter(|_| entry.kind == FrameKind::Records),
    };
    let snapshot = |it: &WireSnapshot| v1::RaftSnapshot {
        index: it.index.0,
        term: it.term.0,
        membership: it.membership.clone(),
        data: it.data.clone(),
    };
    v1::RaftMessage {
        log: message.log.0,
        from: message.from.0,
        to: message.to.0,
        kind: message.kind.number().into(),
        term: message.term.0,
        log_term: message.log_term.0,
        index: message.index.0,
        commit: message.commit.0,
        commit_term: message.commit_term.0,
        entries: message.entries.iter().map(entry).collect(),
        reject: message.reject,
        reject_hint: message.reject_hint.0,
        context: message.context.clone().into(),
        priority: message.priority.into(),
        snapshot: message.snapshot.as_deref().map(snapshot).map(Box::new),
    }
}

fn written(messages: &[PeerMessage]) -> Bytes {
    let mut fields = Fields::default();
    messages.iter().for_each(|message| write(message.clone(), &mut fields));
    fields.slices(&[]).iter().flat_map(|slice| slice.iter().copied()).collect()
}

fn read_all(bundle: &Bytes) -> Result<(Vec<Read>, v1::PeerBundle), Malformed> {
    let mut messages = Vec::new();
    read_bundle(bundle, |message| messages.push(message)).map(|others| (messages, others))
}

fn read_one(message: v1::RaftMessage) -> Result<PeerMessage, Unreadable> {
    let bundle = v1::PeerBundle { messages: vec![message], ..Default::default() };
    read_all(&bundle.encode_to_vec().into()).expect("a bundle").0.remove(0).map_err(|(_, why)| why)
}

fn append(entries: impl IntoIterator<Item = (FrameKind, Bytes)>) -> PeerMessage {
    let entry = |(kind, payload)| WireEntry { term: Term(1), index: LogIndex(2), kind, payload };
    let blank = PeerMessage::blank(
        MessageKind::Append,
        (LogId(1), ReplicaId(2), ReplicaId(3)),
        Term(1),
        LogIndex(1),
    );
    PeerMessage { entries: entries.into_iter().map(entry).collect(), ..blank }
}

fn number() -> impl Strategy<Value = u64> {
    (any::<u64>(), 0..=64u32).prop_map(|(bits, shift)| bits.unbounded_shr(shift))
}

fn bytes() -> impl Strategy<Value = Bytes> {
    let length = prop_oneof![0..3usize, 0..300usize, SHARED_BYTES_MIN - 1..5 * SHARED_BYTES_MIN];
    (length, 0..3u8)
        .prop_map(|(length, step)| (0..length).map(|at| (at as u8).wrapping_mul(step)).collect())
}

prop_compose! {
    fn entry()(term in number(), index in number(), kind in 1..5u8, payload in bytes()) -> WireEntry {
        WireEntry { term: Term(term), index: LogIndex(index), kind: FrameKind::from_number(kind).expect("known"), payload }
    }
}

prop_compose! {
    fn message()(
        kind in proptest::sample::select(&MessageKind::ALL[..]),
        numbers in vec(number(), 12),
        (entries, context) in (vec(entry(), 0..3), bytes()),
        (reject, is_negative) in any::<(bool, bool)>(),
        snapshot in proptest::option::of((bytes(), bytes())),
    ) -> PeerMessage {
        let snapshot = snapshot.map(|(membership, data)| {
            Box::new(WireSnapshot { index: LogIndex(numbers[9]), term: Term(numbers[10]), membership, data })
        });
        let parties = (LogId(numbers[0]), ReplicaId(numbers[1]), ReplicaId(numbers[2]));
        PeerMessage {
            log_term: Term(numbers[5]),
            commit: LogIndex(numbers[6]),
            commit_term: Term(numbers[7]),
            reject_hint: LogIndex(numbers[8]),
            priority: if is_negative { !numbers[11] } else { numbers[11] } as i32,
            entries,
            context: context.into(),
            reject,
            snapshot,
            ..PeerMessage::blank(kind, parties, Term(numbers[3]), LogIndex(numbers[4]))
        }
    }
}

proptest! {
    #[test]
    fn both_encodings_give_both_readers_the_same_messages(messages in vec(message(), 0..4), group in number()) {
        let others = v1::PeerBundle { synced: vec![v1::SyncedGroup { shard: 1, group }], ..Default::default() };
        let whole = v1::PeerBundle { messages: messages.iter().map(generated).collect(), ..others.clone() };
        let own = [written(&messages), others.encode_to_vec().into()].concat();
        prop_assert_eq!(v1::PeerBundle::decode(&own[..]), Ok(whole.clone()));
        for bytes in [own, whole.encode_to_vec()] {
            let expected = (messages.iter().cloned().map(Ok).collect(), others.clone());
            prop_assert_eq!(read_all(&bytes.into()), Ok(expected));
        }
    }

    #[test]
    fn damaged_bytes_are_read_or_refused(message in message(), damage in vec((0..90usize, any::<u8>()), 1..4)) {
        let mut bytes = written(&[message]).to_vec();
        let length = bytes.len();
        damage.into_iter().for_each(|(at, byte)| bytes[at % length] = byte);
        if let (Ok(judged), Ok((read, _))) = (v1::PeerBundle::decode(&bytes[..]), read_all(&bytes.into())) {
            prop_assert_eq!(read.len(), judged.messages.len());
            for (read, judged) in read.into_iter().zip(judged.messages) {
                prop_assert!(read.ok().is_none_or(|read| (read.log.0, read.index.0) == (judged.log, judged.index)));
            }
        }
    }
}

#[test]
fn every_kind_has_its_published_number() {
    for kind in MessageKind::ALL {
        let published =
            RaftMessageKind::try_from(i32::from(kind.number())).expect("a number of peer.proto");
        assert_eq!(format!("{kind:?}"), format!("{published:?}"));
    }
}

#[test]
fn only_large_batches_stay_in_their_bundle_until_they_are_copied() {
    let of = |bytes| Bytes::from(vec![1; bytes]);
    let (large, small) = (of(SHARED_BYTES_MIN), of(SHARED_BYTES_MIN - 1));
    let sent = append([
        (FrameKind::Records, large.clone()),
        (FrameKind::Records, small),
        (FrameKind::Command, large),
    ]);
    let bundle = written(std::slice::from_ref(&sent));
    let mut read = [read_all(&bundle).expect("a bundle").0.remove(0).expect("a message")];
    let is_inside = |entry: &WireEntry| bundle.as_ptr_range().contains(&entry.payload.as_ptr());
    assert_eq!(Vec::from_iter(read[0].entries.iter().map(is_inside)), [true, false, false]);
    copy_batches(&mut read);
    assert!(bundle.is_unique() && read == [sent]);
}

#[test]
fn a_damaged_base_offset_is_no_gap() {
    let at = |end| dlog_core::copy::closing_marker(dlog_core::Offset(end));
    let message = append([(FrameKind::Records, at(3))]);
    let (mut damaged, mut of_old_node) = (generated(&message), generated(&message));
    damaged.entries[0].payload = at(77);
    assert_eq!(read_one(damaged), Err(Unreadable::BaseOffset(LogIndex(2))));
    of_old_node.entries[0].base_offset = None;
    assert_eq!(read_one(of_old_node), Ok(message));
}

#[test]
fn unknown_kinds_are_refused_and_unknown_fields_skipped() {
    for kind in [-1, 0, 99, 257] {
        assert_eq!(
            read_one(v1::RaftMessage { kind, ..Default::default() }),
            Err(Unreadable::MessageKind(kind as u64))
        );
    }
    let entries = vec![v1::RaftEntry { kind: 99, ..Default::default() }];
    assert_eq!(
        read_one(v1::RaftMessage { entries, ..generated(&append([])) }),
        Err(Unreadable::EntryKind(99))
    );
    // The tags 16 to 19, with a varint, eight bytes, a length and four bytes.
    let newer = [&[0x80, 1, 5, 0x89, 1][..], &[0; 8], &[0x92, 1, 1, 0, 0x9d, 1], &[0; 4]].concat();
    let fields = [generated(&append([])).encode_to_vec(), newer].concat();
    let bundle = [vec![(MESSAGES as u8) << 3 | 2, fields.len() as u8], fields].concat();
    assert_eq!(read_all(&bundle.into()).expect("a bundle").0, [Ok(append([]))]);
}
