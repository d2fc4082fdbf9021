//! Converts consensus messages to and from protobuf. Their content is validated by
//! `dlog-consensus`.

use dlog_consensus::{MessageKind, PeerMessage, WireEntry, WireSnapshot};
use dlog_core::{BatchHeader, FrameKind, LogId, LogIndex, ReplicaId, Term};
use dlog_protocol::v1;

/// Converts a message to protobuf.
pub fn to_wire(message: PeerMessage) -> v1::RaftMessage {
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
        entries: message.entries.into_iter().map(entry_to_wire).collect(),
        reject: message.reject,
        reject_hint: message.reject_hint.0,
        context: message.context,
        priority: message.priority,
        snapshot: message.snapshot.map(|snapshot| Box::new(snapshot_to_wire(*snapshot))),
    }
}

fn snapshot_to_wire(snapshot: WireSnapshot) -> v1::RaftSnapshot {
    v1::RaftSnapshot {
        index: snapshot.index.0,
        term: snapshot.term.0,
        membership: snapshot.membership,
        data: snapshot.data,
    }
}

fn entry_to_wire(entry: WireEntry) -> v1::RaftEntry {
    v1::RaftEntry {
        term: entry.term.0,
        index: entry.index.0,
        kind: u32::from(entry.kind as u8),
        base_offset: BatchHeader::raw_base_offset(&entry.payload).filter(|_| entry.kind == FrameKind::Records),
        payload: entry.payload,
    }
}

/// Converts a message from protobuf.
///
/// # Errors
/// If a field has an unknown kind, or a batch's base offset is damaged.
pub fn from_wire(message: v1::RaftMessage) -> Result<PeerMessage, String> {
    let kind = u8::try_from(message.kind).ok().and_then(MessageKind::from_number);
    Ok(PeerMessage {
        log: LogId(message.log),
        from: ReplicaId(message.from),
        to: ReplicaId(message.to),
        kind: kind.ok_or_else(|| format!("message kind {} is not known", message.kind))?,
        term: Term(message.term),
        log_term: Term(message.log_term),
        index: LogIndex(message.index),
        commit: LogIndex(message.commit),
        commit_term: Term(message.commit_term),
        entries: message.entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>()?,
        reject: message.reject,
        reject_hint: LogIndex(message.reject_hint),
        context: message.context,
        priority: message.priority,
        snapshot: message.snapshot.map(|snapshot| Box::new(snapshot_from_wire(*snapshot))),
    })
}

fn snapshot_from_wire(snapshot: v1::RaftSnapshot) -> WireSnapshot {
    WireSnapshot {
        index: LogIndex(snapshot.index),
        term: Term(snapshot.term),
        membership: snapshot.membership,
        data: snapshot.data,
    }
}

fn entry_from_wire(entry: v1::RaftEntry) -> Result<WireEntry, String> {
    if entry.base_offset.is_some() && entry.base_offset != BatchHeader::raw_base_offset(&entry.payload) {
        return Err(format!("the base offset of entry {} was damaged on its way", entry.index));
    }
    let kind = u8::try_from(entry.kind).ok().and_then(FrameKind::from_number);
    Ok(WireEntry {
        term: Term(entry.term),
        index: LogIndex(entry.index),
        kind: kind.ok_or_else(|| format!("entry kind {} is not known", entry.kind))?,
        // A slice of the transport's buffer would keep all of it in memory for as long as one entry
        // is cached.
        payload: bytes::Bytes::copy_from_slice(&entry.payload),
    })
}

/// The size of a message in a queue: its payloads and a fixed overhead.
pub fn weight(message: &PeerMessage) -> usize {
    128 + message.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes())
        + message.entries.iter().map(|e| 64 + e.payload.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use dlog_protocol::v1::RaftMessageKind;

    #[test]
    fn every_kind_has_its_published_number() {
        for kind in MessageKind::ALL {
            let published = RaftMessageKind::try_from(i32::from(kind.number())).expect("a number of peer.proto");
            assert_eq!(format!("{kind:?}"), format!("{published:?}"));
        }
    }

    #[test]
    fn every_kind_survives_the_wire() {
        for kind in MessageKind::ALL {
            let message = PeerMessage {
                log: LogId(1),
                from: ReplicaId(2),
                to: ReplicaId(3),
                kind,
                term: Term(4),
                log_term: Term(5),
                index: LogIndex(6),
                commit: LogIndex(7),
                commit_term: Term(8),
                entries: vec![WireEntry {
                    term: Term(9),
                    index: LogIndex(10),
                    kind: FrameKind::Records,
                    payload: Bytes::from_static(b"x"),
                }],
                reject: true,
                reject_hint: LogIndex(11),
                context: Bytes::from_static(b"c"),
                priority: -12,
                snapshot: (kind == MessageKind::Snapshot).then(|| {
                    Box::new(WireSnapshot {
                        index: LogIndex(13),
                        term: Term(14),
                        membership: Bytes::from_static(b"m"),
                        data: Bytes::from_static(b"d"),
                    })
                }),
            };
            assert_eq!(from_wire(to_wire(message.clone())), Ok(message));
        }
    }

    #[test]
    fn a_damaged_base_offset_is_no_gap() {
        let at = |end| dlog_core::copy::closing_marker(dlog_core::Offset(end));
        let entry = WireEntry { term: Term(1), index: LogIndex(2), kind: FrameKind::Records, payload: at(3) };
        let sent = entry_to_wire(entry.clone());
        assert!(entry_from_wire(v1::RaftEntry { payload: at(77), ..sent.clone() }).is_err());
        let of_old_node = v1::RaftEntry { base_offset: None, ..sent.clone() };
        assert_eq!([sent, of_old_node].map(entry_from_wire), [Ok(entry.clone()), Ok(entry)]);
    }

    #[test]
    fn unknown_kinds_are_refused() {
        for kind in [-1, 0, 99, 257] {
            assert!(from_wire(v1::RaftMessage { kind, ..Default::default() }).is_err(), "{kind}");
        }
        let entries = vec![v1::RaftEntry { kind: 99, ..Default::default() }];
        let kind = RaftMessageKind::Append.into();
        assert!(from_wire(v1::RaftMessage { kind, entries, ..Default::default() }).is_err());
    }
}
