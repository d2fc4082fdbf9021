//! The entries, writes and events of a table as JSON.

use crate::out;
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

#[derive(Serialize)]
#[serde(untagged)]
pub enum EventJson {
    Reset {
        op: &'static str,
        partition: u32,
    },
    Other {
        op: &'static str,
        #[serde(flatten)]
        entry: Option<EntryJson>,
        cursor: Option<String>,
    },
}

pub fn event_json(event: Event, cursor: Option<&Cursor>) -> EventJson {
    let (op, entry) = match event {
        Event::Put(entry) => ("put", Some(EntryJson::new(entry, true))),
        Event::Delete(entry) => {
            ("delete", Some(EntryJson { value: Some(Field(None)), ..EntryJson::new(entry, true) }))
        }
        Event::Synced => ("synced", None),
        Event::Reset(partition) => return EventJson::Reset { op: "reset", partition },
        _ => ("unknown", None),
    };
    EventJson::Other { op, entry, cursor: cursor.map(Cursor::to_string) }
}

/// Prints an event as a [row](out::row).
///
/// # Errors
/// See [`out::check`].
pub fn print_event(event: Event, cursor: Option<&Cursor>) -> anyhow::Result<()> {
    out::json_row(&event_json(event, cursor))
}

/// Prints the entries of a list as [rows](out::row).
pub struct EntryPrinter {
    is_json: bool,
    with_value: bool,
    line: String,
}

impl EntryPrinter {
    pub fn new(is_json: bool, with_value: bool) -> EntryPrinter {
        EntryPrinter { is_json, with_value, line: String::new() }
    }

    /// # Errors
    /// See [`out::check`].
    pub fn print(&mut self, entry: Entry) -> anyhow::Result<()> {
        if self.is_json {
            return out::json_row(&EntryJson::new(entry, self.with_value));
        }
        self.line.clear();
        push_cell(&mut self.line, &entry.key);
        if self.with_value {
            self.line.push('\t');
            push_cell(&mut self.line, &entry.value);
        }
        self.line.push('\n');
        out::row(&self.line)
    }
}

/// Bytes as text for one cell of a line. Different bytes give different text.
pub fn cell(bytes: &[u8]) -> String {
    let mut text = String::new();
    push_cell(&mut text, bytes);
    text
}

fn push_cell(line: &mut String, bytes: &[u8]) {
    // Without an early end, the compiler checks many bytes at once.
    let is_plain = |all, byte: &u8| all & matches!(byte, b' '..=b'~') & (*byte != b'\\');
    if bytes.iter().fold(true, is_plain) {
        return line.push_str(str::from_utf8(bytes).expect("it is ASCII"));
    }
    for chunk in bytes.utf8_chunks() {
        line.push_str(&dlog_core::text::escape(&chunk.valid().replace('\\', r"\\")));
        line.extend(chunk.invalid().escape_ascii().map(char::from));
    }
}
