//! Writes and reads consensus messages as the `RaftMessage`s of `peer.proto`.
//! Their content is validated by `dlog-consensus`.

use bytes::Bytes;
use dlog_consensus::{MessageKind, PeerMessage, WireEntry, WireSnapshot};
use dlog_core::{BatchHeader, FrameKind, LogId, LogIndex, ReplicaId, Term};
use dlog_protocol::peer_stream::fields::{Fields, Malformed, SHARED_BYTES_MIN, Value, take_field};
use dlog_protocol::v1;
use prost::Message;

/// The tag of a bundle's `messages`.
const MESSAGES: u64 = 2;

/// The tags of `RaftMessage`.
mod message_tag {
    pub const LOG: u64 = 1;
    pub const FROM: u64 = 2;
    pub const TO: u64 = 3;
    pub const KIND: u64 = 4;
    pub const TERM: u64 = 5;
    pub const LOG_TERM: u64 = 6;
    pub const INDEX: u64 = 7;
    pub const COMMIT: u64 = 8;
    pub const COMMIT_TERM: u64 = 9;
    pub const ENTRIES: u64 = 10;
    pub const REJECT: u64 = 11;
    pub const REJECT_HINT: u64 = 12;
    pub const CONTEXT: u64 = 13;
    pub const PRIORITY: u64 = 14;
    pub const SNAPSHOT: u64 = 15;
}

/// The tags of `RaftEntry`.
mod entry_tag {
    pub const TERM: u64 = 1;
    pub const INDEX: u64 = 2;
    pub const KIND: u64 = 3;
    pub const PAYLOAD: u64 = 4;
    pub const BASE_OFFSET: u64 = 5;
}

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
        fields.number(message_tag::LOG, message.log.0);
        fields.number(message_tag::FROM, message.from.0);
        fields.number(message_tag::TO, message.to.0);
        fields.number(message_tag::KIND, message.kind.number().into());
        fields.number(message_tag::TERM, message.term.0);
        fields.number(message_tag::LOG_TERM, message.log_term.0);
        fields.number(message_tag::INDEX, message.index.0);
        fields.number(message_tag::COMMIT, message.commit.0);
        fields.number(message_tag::COMMIT_TERM, message.commit_term.0);
        for entry in message.entries {
            fields.nested(message_tag::ENTRIES, |fields| write_entry(entry, fields));
        }
        fields.number(message_tag::REJECT, message.reject.into());
        fields.number(message_tag::REJECT_HINT, message.reject_hint.0);
        if !message.context.is_empty() {
            fields.bytes(message_tag::CONTEXT, message.context.into());
        }
        // An `sint64` has its sign in the lowest bit.
        fields.number(
            message_tag::PRIORITY,
            u64::from(((message.priority << 1) ^ (message.priority >> 31)) as u32),
        );
        if let Some(snapshot) = message.snapshot {
            let WireSnapshot { index, term, membership, data } = *snapshot;
            let snapshot = v1::RaftSnapshot { index: index.0, term: term.0, membership, data };
            fields.bytes(message_tag::SNAPSHOT, snapshot.encode_to_vec().into());
        }
    });
}

fn write_entry(entry: WireEntry, fields: &mut Fields) {
    let base_offset = if entry.kind == FrameKind::Records {
        BatchHeader::raw_base_offset(&entry.payload)
    } else {
        None
    };
    fields.number(entry_tag::TERM, entry.term.0);
    fields.number(entry_tag::INDEX, entry.index.0);
    fields.number(entry_tag::KIND, entry.kind as u64);
    fields.bytes(entry_tag::PAYLOAD, entry.payload);
    fields.optional_number(entry_tag::BASE_OFFSET, base_offset);
}

/// Passes each message of a bundle to `take`, or else its log and why it can't be read. Returns the
/// bundle's other fields. Large batches stay slices of `bundle`; see [`copy_batches`].
///
/// # Errors
/// If the bytes are no bundle.
pub fn read_bundle(
    bundle: &Bytes,
    mut take: impl FnMut(Result<PeerMessage, (LogId, Unreadable)>),
) -> Result<v1::PeerBundle, Malformed> {
    let mut rest = &bundle[..];
    let mut others = v1::PeerBundle::default();
    while !rest.is_empty() {
        let before = rest;
        match take_field(&mut rest)? {
            (MESSAGES, Value::Bytes(fields)) => {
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
            (message_tag::LOG, Value::Number(log)) => message.log = LogId(log),
            (message_tag::FROM, Value::Number(from)) => message.from = ReplicaId(from),
            (message_tag::TO, Value::Number(to)) => message.to = ReplicaId(to),
            (message_tag::KIND, Value::Number(number)) => kind = number,
            (message_tag::TERM, Value::Number(term)) => message.term = Term(term),
            (message_tag::LOG_TERM, Value::Number(term)) => message.log_term = Term(term),
            (message_tag::INDEX, Value::Number(index)) => message.index = LogIndex(index),
            (message_tag::COMMIT, Value::Number(index)) => message.commit = LogIndex(index),
            (message_tag::COMMIT_TERM, Value::Number(term)) => message.commit_term = Term(term),
            (message_tag::ENTRIES, Value::Bytes(fields)) => {
                message.entries.push(read_entry(fields, bundle)?)
            }
            (message_tag::REJECT, Value::Number(reject)) => message.reject = reject != 0,
            (message_tag::REJECT_HINT, Value::Number(index)) => {
                message.reject_hint = LogIndex(index)
            }
            (message_tag::CONTEXT, Value::Bytes(context)) => {
                message.context = Bytes::copy_from_slice(context).into()
            }
            (message_tag::PRIORITY, Value::Number(signed)) => {
                message.priority =
                    i32::try_from(signed >> 1).map_err(|_| Malformed)? ^ -((signed & 1) as i32);
            }
            (message_tag::SNAPSHOT, Value::Bytes(fields)) => {
                message.snapshot = Some(read_snapshot(fields)?)
            }
            (0..=message_tag::SNAPSHOT, _) => return Err(Malformed.into()),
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
            (entry_tag::TERM, Value::Number(number)) => term = Term(number),
            (entry_tag::INDEX, Value::Number(number)) => index = LogIndex(number),
            (entry_tag::KIND, Value::Number(number)) => kind = number,
            (entry_tag::PAYLOAD, Value::Bytes(bytes)) => payload = bytes,
            (entry_tag::BASE_OFFSET, Value::Number(number)) => base_offset = Some(number),
            (0..=entry_tag::BASE_OFFSET, _) => return Err(Malformed.into()),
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
