//! The entries, writes and events of a table as JSON.

use super::to_value;
use crate::records::envelope::{Field, HeaderJson};
use bytes::Bytes;
use dlog_client::Offset;
use dlog_client::table::{Conflict, Cursor, Entry, Event, Table};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = Entry)]
pub struct EntryJson {
    key: Field,
    /// Absent in a list without values, as are the headers
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Field>,
    partition: u32,
    /// The offset of the key's record
    revision: u64,
    /// Milliseconds since 1970
    timestamp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    headers: Option<Vec<HeaderJson>>,
}

impl EntryJson {
    pub fn new(entry: Entry, with_value: bool) -> EntryJson {
        EntryJson {
            key: Field(Some(entry.key)),
            value: with_value.then_some(Field(Some(entry.value))),
            partition: entry.partition,
            revision: entry.revision.0,
            timestamp: entry.timestamp.0,
            headers: with_value.then(|| entry.headers.into_iter().map(HeaderJson::from).collect()),
        }
    }
}

#[derive(Serialize, ToSchema)]
#[schema(as = KeyWritten)]
pub struct KeyWrittenJson {
    key: Field,
    partition: u32,
    revision: u64,
}

impl KeyWrittenJson {
    pub fn new(table: &Table, key: Bytes, revision: Offset) -> KeyWrittenJson {
        KeyWrittenJson {
            partition: table.partition_of(&key),
            key: Field(Some(key)),
            revision: revision.0,
        }
    }
}

pub fn conflict_json(table: &Table, key: Bytes, conflict: Conflict) -> Value {
    let partition = table.partition_of(&key);
    let revision = conflict.revision.map(|revision| revision.0);
    json!({"key": Field(Some(key)), "partition": partition, "conflict": true, "revision": revision})
}

pub fn conflict_text(revision: Option<Offset>) -> String {
    let state =
        revision.map_or("does not exist".to_owned(), |revision| format!("has revision {revision}"));
    format!("the condition failed, and nothing was written: the key {state}")
}

pub fn end_conflict_text(end: Offset) -> String {
    format!("the condition failed, and nothing was written: the partition ends at offset {end}")
}

pub fn event_json(event: Event, cursor: Option<&Cursor>) -> Value {
    #[derive(Serialize)]
    struct EventJson {
        op: &'static str,
        #[serde(flatten)]
        entry: Option<EntryJson>,
        cursor: Option<String>,
    }
    let (op, entry) = match event {
        Event::Put(entry) => ("put", Some(EntryJson::new(entry, true))),
        Event::Delete(entry) => {
            ("delete", Some(EntryJson { value: Some(Field(None)), ..EntryJson::new(entry, true) }))
        }
        Event::Synced => ("synced", None),
        Event::Reset(partition) => return json!({"op": "reset", "partition": partition}),
        _ => ("unknown", None),
    };
    to_value(EventJson { op, entry, cursor: cursor.map(Cursor::to_string) })
}
