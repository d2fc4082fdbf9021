//! Converts the messages of tables.

use crate::v1::append_if_request::Condition as Message;
use crate::v1::{Header, KeyEntry};
use bytes::Bytes;
use dlog_core::Offset;
use dlog_core::batch::OffsetRecord;
use dlog_core::table::Condition;

impl KeyEntry {
    /// The entry that a record puts. That of a tombstone has an empty value.
    pub fn of_record(key: Bytes, OffsetRecord { offset, record }: OffsetRecord) -> KeyEntry {
        let headers = record
            .headers
            .into_iter()
            .map(|header| Header { key: header.key, value: header.value })
            .collect();
        KeyEntry {
            key,
            value: record.value.unwrap_or_default(),
            revision: offset.0,
            timestamp_ms: record.timestamp.0,
            headers,
        }
    }
}

impl From<Condition> for Message {
    fn from(condition: Condition) -> Message {
        match condition {
            Condition::End(end) => Message::End(end.0),
            Condition::Revision(revision) => Message::Revision(revision.0),
            Condition::Absent => Message::Exists(false),
            Condition::Exists => Message::Exists(true),
        }
    }
}

impl From<Message> for Condition {
    fn from(message: Message) -> Condition {
        match message {
            Message::End(end) => Condition::End(Offset(end)),
            Message::Revision(revision) => Condition::Revision(Offset(revision)),
            Message::Exists(false) => Condition::Absent,
            Message::Exists(true) => Condition::Exists,
        }
    }
}
