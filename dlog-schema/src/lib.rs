//! Turns the data of Avro, Protobuf and JSON Schema into JSON text, and back.
//!
//! A [`Frame`] says which schema a key or value has. The caller gets that [`Schema`] from a
//! registry, and compiles it into a [`Codec`]. `docs/schemas.md` shows the JSON of each type.

mod avro;
mod error;
mod frame;
mod input;
mod json;
pub mod limits;
mod nesting;
mod numbers;
mod output;
mod protobuf;
mod times;
mod varint;

pub use error::Error;
pub use frame::{Frame, SchemaId};

use avro::Avro;
use error::Result;
use protobuf::Protobuf;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Avro,
    Protobuf,
    Json,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Avro => "avro",
            Kind::Protobuf => "protobuf",
            Kind::Json => "json",
        }
    }

    /// Whether two texts differ only in their spaces, and in the order of the keys of JSON.
    pub fn is_same(self, one: &str, other: &str) -> bool {
        fn tokens(text: &str) -> impl Iterator<Item = &[u8]> {
            let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
            // The end of a line counts if it may end a comment.
            let ends_lines = text.contains("//");
            let all = text.trim().as_bytes().chunk_by(move |a, b| is_word(a) && is_word(b));
            all.filter(move |token| !token[0].is_ascii_whitespace() || (ends_lines && token[0] == b'\n'))
        }
        match self {
            _ if one == other => true,
            Kind::Protobuf => tokens(one).eq(tokens(other)),
            Kind::Avro | Kind::Json => {
                nesting::parse_schema(one).is_ok_and(|one| nesting::parse_schema(other) == Ok(one))
            }
        }
    }
}

/// The text of a schema, and of all that it refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    pub kind: Kind,
    pub text: String,
    /// The name and text of each reference. Each follows those that it refers to itself.
    pub references: Vec<(String, String)>,
}

impl Schema {
    pub fn bytes(&self) -> usize {
        self.text.len() + self.references.iter().map(|(_, text)| text.len()).sum::<usize>()
    }
}

/// What the JSON of a field can be, apart from null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    Boolean,
    /// An `i64` holds it.
    Integer,
    Decimal {
        precision: u32,
        scale: u32,
    },
    Float,
    Timestamp,
    /// A string, an object or an array.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// One line.
    pub json: Vec<u8>,
    /// The full name of its Protobuf message.
    pub message: Option<String>,
    /// Another message that the data fits, and that clients other than Java mean by its path.
    pub also_fits: Option<String>,
    /// False if the data has more than the JSON, such as fields that the schema doesn't know.
    pub is_complete: bool,
}

/// A compiled schema.
pub struct Codec(Compiled);

enum Compiled {
    Avro(Arc<Avro>),
    Protobuf(Arc<Protobuf>),
    Json(Schema),
}

impl Codec {
    /// `import` gives the text of a `.proto` file that is neither a reference nor built in.
    ///
    /// # Errors
    /// If the schema is invalid, or beyond the [`limits`].
    pub fn new(schema: &Schema, import: impl Fn(&str) -> Option<String>) -> Result<Codec> {
        limits::check_schema(schema.bytes(), schema.references.len())?;
        Ok(Codec(match schema.kind {
            Kind::Avro => Compiled::Avro(Arc::new(Avro::parse(schema)?)),
            Kind::Protobuf => Compiled::Protobuf(Arc::new(Protobuf::compile(schema, import)?)),
            Kind::Json => Compiled::Json(schema.clone()),
        }))
    }

    /// A type that the schema defines twice, differently, so that its readers may disagree.
    pub fn conflict(&self) -> Option<&str> {
        if let Compiled::Avro(avro) = &self.0 { avro.conflict.as_deref() } else { None }
    }

    pub fn kind(&self) -> Kind {
        match self.0 {
            Compiled::Avro(_) => Kind::Avro,
            Compiled::Protobuf(_) => Kind::Protobuf,
            Compiled::Json(_) => Kind::Json,
        }
    }

    /// # Errors
    /// If the data doesn't fit the schema, or is beyond the [`limits`].
    pub fn decode(&self, frame: &Frame<'_>) -> Result<Decoded> {
        match &self.0 {
            Compiled::Avro(avro) => avro::decode(avro, frame.data),
            Compiled::Protobuf(file) => file.decode(frame),
            Compiled::Json(_) => json::decode(frame.data),
        }
    }

    /// The fields at the top level, if the schema fixes them. `message` is by default the first.
    pub fn fields(&self, message: Option<&str>) -> Option<Vec<(String, FieldType)>> {
        match &self.0 {
            Compiled::Avro(avro) => avro.fields(),
            Compiled::Protobuf(file) => file.fields(file.message(message).ok()?),
            Compiled::Json(_) => None,
        }
    }

    /// Writes records with this id. `message` is by default the first.
    ///
    /// # Errors
    /// If there is no such message, or a JSON Schema is invalid.
    pub fn encoder(&self, id: u32, message: Option<&str>) -> Result<Encoder> {
        let mut prefix = frame::prefix(id);
        let format = match (&self.0, message) {
            (Compiled::Protobuf(file), _) => {
                let message = file.message(message)?;
                file.write_path(message, &mut prefix);
                Format::Protobuf(Arc::clone(file), message)
            }
            (_, Some(_)) => return Err(Error::new("only a Protobuf schema has messages")),
            (Compiled::Avro(avro), None) => Format::Avro(Arc::clone(avro)),
            (Compiled::Json(schema), None) => Format::Json(json::Validator::new(schema)?),
        };
        Ok(Encoder { prefix, format })
    }
}

/// Turns JSON into framed data.
pub struct Encoder {
    prefix: Vec<u8>,
    format: Format,
}

enum Format {
    Avro(Arc<Avro>),
    Protobuf(Arc<Protobuf>, protobuf::Id),
    Json(json::Validator),
}

impl Encoder {
    /// Whether the schema is that of a string.
    pub fn takes_string(&self) -> bool {
        match &self.format {
            Format::Avro(avro) => avro.is_string(),
            Format::Protobuf(..) => false,
            Format::Json(validator) => validator.is_string(),
        }
    }

    /// Encodes `value`, whose JSON is `text`.
    ///
    /// # Errors
    /// Names the field that doesn't fit.
    pub fn encode(&self, value: &serde_json::Value, text: &[u8]) -> Result<Vec<u8>> {
        let mut out = Vec::with_capacity(self.prefix.len() + text.len() / 2);
        out.extend_from_slice(&self.prefix);
        match &self.format {
            Format::Avro(avro) => avro::encode(avro, value, &mut out)?,
            Format::Protobuf(file, message) => file.encode(*message, value, 0, &mut out)?,
            Format::Json(validator) => {
                validator.check(value, text)?;
                out.extend_from_slice(text);
            }
        }
        Ok(out)
    }
}
