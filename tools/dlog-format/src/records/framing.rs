//! Keys and values that name a schema of a registry.

use bytes::Bytes;
use dlog_client::Record;
use dlog_client::encryption::is_sealed;
use dlog_schema::{Frame, Kind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What of a record may have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

    /// The subject under which serializers register its schemas by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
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

    /// `None` if this part is null or encrypted.
    pub fn readable(self, record: &Record) -> Option<&[u8]> {
        match self {
            Part::Key => record.key.as_deref(),
            Part::Value if is_sealed(record) => None,
            Part::Value => record.value.as_deref(),
        }
    }

    /// `None` if this part is null, encrypted, or names no schema.
    pub fn frame(self, record: &Record) -> Option<Frame<'_>> {
        let header = record.headers.iter().rfind(|header| header.key == self.header());
        Frame::of(self.readable(record)?, header.and_then(|header| header.value.as_deref()))
    }

    /// What a part without a frame seems to have instead, unless it is text.
    pub fn other_framing(self, record: &Record) -> Option<&'static str> {
        let bytes = self.readable(record)?;
        let is_apicurio = |name: &str| {
            name.strip_prefix("apicurio.").is_some_and(|it| it.starts_with(self.name()))
        };
        // Logs have white space and the escapes of colours.
        let is_control =
            |byte: &u8| matches!(byte, 0..=0x08 | 0x0b..=0x0c | 0x0e..=0x1a | 0x1c..=0x1f);
        match bytes {
            [b'{', .., b'}'] => None,
            _ if record.headers.iter().any(|header| is_apicurio(&header.key)) => {
                Some("its id in Apicurio's header")
            }
            [3, 0 | 5, ..] if bytes.len() >= 18 => Some("the prefix of AWS Glue's registry"),
            [0xc3, 1, ..] if bytes.len() >= 10 => Some("Avro's single-object encoding"),
            _ if bytes.iter().any(is_control) || str::from_utf8(bytes).is_err() => {
                Some("binary data without an id")
            }
            _ => None,
        }
    }
}

/// What a key or value seems to be, if only decoding makes it readable.
pub fn binary_format(frame: &Frame<'_>) -> Option<String> {
    frame
        .looks_binary()
        .then(|| format!("Avro or Protobuf with the id {} of a schema registry", frame.id))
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
