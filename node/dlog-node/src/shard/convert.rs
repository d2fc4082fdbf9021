//! Writes and reads consensus messages as the `RaftMessage`s of `peer.proto`, whose tags these are.
//! Their content is validated by `dlog-consensus`.

use bytes::Bytes;
use dlog_consensus::{MessageKind, PeerMessage, WireEntry, WireSnapshot};
use dlog_core::{BatchHeader, FrameKind, LogId, LogIndex, ReplicaId, Term};
use dlog_protocol::peer_stream::fields::{Fields, Malformed, SHARED_BYTES_MIN, Value, take_field};
use dlog_protocol::v1;
use prost::Message;

/// The tag of a bundle's `messages`.
const MESSAGES: u8 = 2;

/// Why one message of a bundle can't be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("message kind {0} is not known")]
    MessageKind(u64),
    #[error("entry kind {0} is not known")]
    EntryKind(u64),
    #[error("the base offset of entry {0} was damaged on its way")]
    BaseOffset(LogIndex),
}

/// Adds a message to the fields of a bundle.
pub fn write(message: PeerMessage, bundle: &mut Fields) {
    bundle.nested(MESSAGES, |fields| {
        fields.number(1, message.log.0);
        fields.number(2, message.from.0);
        fields.number(3, message.to.0);
        fields.number(4, message.kind.number().into());
        fields.number(5, message.term.0);
        fields.number(6, message.log_term.0);
        fields.number(7, message.index.0);
        fields.number(8, message.commit.0);
        fields.number(9, message.commit_term.0);
        for entry in message.entries {
            fields.nested(10, |fields| write_entry(entry, fields));
        }
        fields.number(11, message.reject.into());
        fields.number(12, message.reject_hint.0);
        if !message.context.is_empty() {
            fields.bytes(13, message.context.into());
        }
        // An `sint64` has its sign in the lowest bit.
        fields.number(14, u64::from(((message.priority << 1) ^ (message.priority >> 31)) as u32));
        if let Some(snapshot) = message.snapshot {
            let WireSnapshot { index, term, membership, data } = *snapshot;
            let snapshot = v1::RaftSnapshot { index: index.0, term: term.0, membership, data };
            fields.bytes(15, snapshot.encode_to_vec().into());
        }
    });
}

fn write_entry(entry: WireEntry, fields: &mut Fields) {
    let base_offset = if entry.kind == FrameKind::Records {
        BatchHeader::raw_base_offset(&entry.payload)
    } else {
        None
    };
    fields.number(1, entry.term.0);
    fields.number(2, entry.index.0);
    fields.number(3, entry.kind as u64);
    fields.bytes(4, entry.payload);
    fields.optional_number(5, base_offset);
}

/// Passes each message of a bundle to `take`, or else its log and why it can't be read. Returns the
/// bundle's other fields. Large batches stay slices of `bundle`; see [`copy_batches`].
///
/// # Errors
/// If the bytes are no bundle.
pub fn read_bundle(
    bundle: &Bytes,
    mut take: impl FnMut(Result<PeerMessage, (LogId, Unreadable)>),
) -> Result<v1::StreamBundle, Malformed> {
    let mut rest = &bundle[..];
    let mut others = v1::StreamBundle::default();
    while !rest.is_empty() {
        let before = rest;
        match take_field(&mut rest)? {
            (tag, Value::Bytes(fields)) if tag == u64::from(MESSAGES) => {
                let nobody = (LogId(0), ReplicaId(0), ReplicaId(0));
                let mut message =
                    PeerMessage::blank(MessageKind::Append, nobody, Term::ZERO, LogIndex::ZERO);
                match read(fields, bundle, &mut message) {
                    Ok(()) => take(Ok(message)),
                    Err(why) => take(Err((message.log, why))),
                }
            }
            _ => others.merge(&before[..before.len() - rest.len()]).map_err(|_| Malformed)?,
        }
    }
    Ok(others)
}

fn read(mut rest: &[u8], bundle: &Bytes, message: &mut PeerMessage) -> Result<(), Unreadable> {
    let mut kind = 0;
    while !rest.is_empty() {
        match take_field(&mut rest)? {
            (1, Value::Number(log)) => message.log = LogId(log),
            (2, Value::Number(from)) => message.from = ReplicaId(from),
            (3, Value::Number(to)) => message.to = ReplicaId(to),
            (4, Value::Number(number)) => kind = number,
            (5, Value::Number(term)) => message.term = Term(term),
            (6, Value::Number(term)) => message.log_term = Term(term),
            (7, Value::Number(index)) => message.index = LogIndex(index),
            (8, Value::Number(index)) => message.commit = LogIndex(index),
            (9, Value::Number(term)) => message.commit_term = Term(term),
            (10, Value::Bytes(fields)) => message.entries.push(read_entry(fields, bundle)?),
            (11, Value::Number(reject)) => message.reject = reject != 0,
            (12, Value::Number(index)) => message.reject_hint = LogIndex(index),
            (13, Value::Bytes(context)) => message.context = Bytes::copy_from_slice(context).into(),
            (14, Value::Number(signed)) => {
                message.priority =
                    i32::try_from(signed >> 1).map_err(|_| Malformed)? ^ -((signed & 1) as i32);
            }
            (15, Value::Bytes(fields)) => message.snapshot = Some(read_snapshot(fields)?),
            (0..=15, _) => return Err(Malformed.into()),
            _ => {}
        }
    }
    message.kind = u8::try_from(kind)
        .ok()
        .and_then(MessageKind::from_number)
        .ok_or(Unreadable::MessageKind(kind))?;
    Ok(())
}

fn read_snapshot(fields: &[u8]) -> Result<Box<WireSnapshot>, Malformed> {
    let v1::RaftSnapshot { index, term, membership, data } =
        Message::decode(fields).map_err(|_| Malformed)?;
    Ok(Box::new(WireSnapshot { index: LogIndex(index), term: Term(term), membership, data }))
}

fn read_entry(mut rest: &[u8], bundle: &Bytes) -> Result<WireEntry, Unreadable> {
    let (mut term, mut index, mut kind, mut payload, mut base_offset) = Default::default();
    while !rest.is_empty() {
        match take_field(&mut rest)? {
            (1, Value::Number(number)) => term = Term(number),
            (2, Value::Number(number)) => index = LogIndex(number),
            (3, Value::Number(number)) => kind = number,
            (4, Value::Bytes(bytes)) => payload = bytes,
            (5, Value::Number(number)) => base_offset = Some(number),
            (0..=5, _) => return Err(Malformed.into()),
            _ => {}
        }
    }
    if base_offset.is_some() && base_offset != BatchHeader::raw_base_offset(payload) {
        return Err(Unreadable::BaseOffset(index));
    }
    let kind = u8::try_from(kind)
        .ok()
        .and_then(FrameKind::from_number)
        .ok_or(Unreadable::EntryKind(kind))?;
    let payload = if is_shared(kind, payload) {
        bundle.slice_ref(payload)
    } else {
        Bytes::copy_from_slice(payload)
    };
    Ok(WireEntry { term, index, kind, payload })
}

/// Other entries may be kept for long, and a slice keeps its whole bundle in memory.
fn is_shared(kind: FrameKind, payload: &[u8]) -> bool {
    kind == FrameKind::Records && payload.len() >= SHARED_BYTES_MIN
}

/// Gives each batch of these messages a buffer of its own, so that their bundle can be freed.
pub fn copy_batches(messages: &mut [PeerMessage]) {
    let entries = messages.iter_mut().flat_map(|message| &mut message.entries);
    for entry in entries.filter(|entry| is_shared(entry.kind, &entry.payload)) {
        entry.payload = Bytes::copy_from_slice(&entry.payload);
    }
}

/// The size of a message in a queue: its payloads and a fixed overhead.
pub fn weight(message: &PeerMessage) -> usize {
    128 + message.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes())
        + message.entries.iter().map(|e| 64 + e.payload.len()).sum::<usize>()
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
