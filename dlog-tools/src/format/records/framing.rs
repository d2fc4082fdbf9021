//! Keys and values that name a schema of a registry.

use bytes::Bytes;
use dlog_client::Record;
use dlog_client::encryption::is_sealed;
use dlog_schema::{Frame, Kind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What of a record may have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub const BOTH: [Part; 2] = [Part::Key, Part::Value];

    pub fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }

    /// The header in which some serializers put the id, and not before the data.
    pub fn header(self) -> &'static str {
        match self {
            Part::Key => "__key_schema_id",
            Part::Value => "__value_schema_id",
        }
    }

    pub fn of_mut(self, record: &mut Record) -> &mut Option<Bytes> {
        match self {
            Part::Key => &mut record.key,
            Part::Value => &mut record.value,
        }
    }

    /// `None` if this part is null, encrypted, or names no schema.
    pub fn frame(self, record: &Record) -> Option<Frame<'_>> {
        let bytes = match self {
            Part::Key => record.key.as_deref()?,
            Part::Value => record.value.as_deref()?,
        };
        let header = record.headers.iter().rfind(|header| header.key == self.header());
        let frame = Frame::of(bytes, header.and_then(|header| header.value.as_deref()));
        frame.filter(|_| self == Part::Key || !is_sealed(record))
    }
}

/// What a key or value seems to be, if only decoding makes it readable.
pub fn binary_format(frame: &Frame<'_>) -> Option<String> {
    frame.looks_binary().then(|| format!("Avro or Protobuf with the id {} of a schema registry", frame.id))
}

/// The schema by which a key or value was decoded
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a schema as `dlog consume --decode -f json` prints it")]
#[schema(as = UsedSchema)]
pub struct SchemaJson {
    /// Null if the record has a GUID, and the registry tells no id for it
    #[schema(required)]
    pub id: Option<u32>,
    /// avro, protobuf or json
    #[serde(rename = "type")]
    #[schema(value_type = String)]
    pub kind: Option<Kind>,
    /// The full name of a Protobuf message
    #[schema(required)]
    pub message: Option<String>,
}

/// The schemas of those parts of a record that are JSON in place of their stored bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsedSchemas {
    pub key: Option<SchemaJson>,
    pub value: Option<SchemaJson>,
}

impl UsedSchemas {
    pub fn of_mut(&mut self, part: Part) -> &mut Option<SchemaJson> {
        match part {
            Part::Key => &mut self.key,
            Part::Value => &mut self.value,
        }
    }
}
