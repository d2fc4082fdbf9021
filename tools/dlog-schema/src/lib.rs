//! Turns the data of Avro, Protobuf and JSON Schema into JSON text, and back.
//!
//! A [`Frame`] says which schema a key or value has. The caller gets that [`Schema`] from a
//! registry, and compiles it into a [`Codec`]. `docs/schemas.md` shows the JSON of each type.

mod avro;
mod compatibility;
mod error;
mod frame;
mod input;
mod json;
pub mod limits;
mod nesting;
mod numbers;
mod output;
mod protobuf;
mod spelling;
mod times;
mod types;
mod varint;

pub use avro::without_comments;
pub use compatibility::{JsonPolicy, Mismatch};
pub use error::Error;
pub use frame::{Frame, SchemaId};
pub use spelling::Fingerprint;
pub use times::Temporal;
pub use types::{FieldType, Forms, TopField};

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
#[derive(Clone)]
pub struct Codec(Compiled);

#[derive(Clone)]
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

    /// Why other programs may read its records differently.
    pub fn conflict(&self) -> Option<&str> {
        match &self.0 {
            Compiled::Avro(avro) => avro.conflict.as_deref(),
            Compiled::Protobuf(file) => file.conflict.as_deref(),
            Compiled::Json(_) => None,
        }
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
    pub fn decode(&self, frame: &Frame<'_>, forms: Forms) -> Result<Decoded> {
        match &self.0 {
            Compiled::Avro(avro) => avro::decode(avro, avro.root, frame.data, forms),
            Compiled::Protobuf(file) => file.decode(frame, forms),
            Compiled::Json(_) => json::decode(frame.data),
        }
    }

    /// The full name of its record, or of its first message.
    pub fn record_name(&self) -> Option<&str> {
        match &self.0 {
            Compiled::Avro(avro) => avro.record_name(),
            Compiled::Protobuf(file) => file.first_name(),
            Compiled::Json(_) => None,
        }
    }

    /// A codec that reads this one's data with the names and defaults of a newer version. It is
    /// only for decoding, in these `forms`. Fields that `reader` lacks stay. `None` if the two have
    /// no record or message in common.
    ///
    /// # Errors
    /// If the defaults are beyond the [`limits`].
    pub fn resolved(&self, reader: &Codec, forms: Forms) -> Result<Option<Codec>> {
        let resolved = match (&self.0, &reader.0) {
            (Compiled::Avro(own), Compiled::Avro(reader)) => {
                own.resolved(reader, forms)?.map(Arc::new).map(Compiled::Avro)
            }
            (Compiled::Protobuf(own), Compiled::Protobuf(reader)) => {
                own.resolved(reader)?.map(Arc::new).map(Compiled::Protobuf)
            }
            _ => None,
        };
        Ok(resolved.map(Codec))
    }

    /// Whether this schema reads all data of `writer`, by the rules of schema registries.
    ///
    /// # Errors
    /// The first difference that it finds.
    pub fn can_read(
        &self,
        writer: &Codec,
        policy: JsonPolicy,
    ) -> std::result::Result<(), Mismatch> {
        match (&self.0, &writer.0) {
            (Compiled::Avro(own), Compiled::Avro(writer)) => own.can_read(writer),
            (Compiled::Protobuf(own), Compiled::Protobuf(writer)) => own.can_read(writer),
            (Compiled::Json(own), Compiled::Json(writer)) => json::can_read(own, writer, policy),
            _ => {
                let [own, writer] = [self, writer].map(|codec| codec.kind().name());
                compatibility::incompatible(format!(
                    "a schema of type {own} can't read data of type {writer}"
                ))
            }
        }
    }

    /// The fields at the top level, if the schema fixes them. `message` is by default the first.
    pub fn fields(&self, message: Option<&str>, forms: Forms) -> Option<Vec<TopField>> {
        match &self.0 {
            Compiled::Avro(avro) => avro.fields(forms),
            Compiled::Protobuf(file) => file.fields(file.message(message).ok()?, forms),
            Compiled::Json(_) => None,
        }
    }

    /// The type of what these members and indexes lead to in the JSON, if the schema fixes it.
    pub fn type_at(
        &self,
        message: Option<&str>,
        path: &[String],
        forms: Forms,
    ) -> Option<FieldType> {
        match &self.0 {
            Compiled::Avro(avro) => avro.type_at(path, forms),
            Compiled::Protobuf(file) => file.type_at(file.message(message).ok()?, path, forms),
            Compiled::Json(_) => None,
        }
    }

    /// The bytes that name a Protobuf message, by default the first. Other schemas have none.
    ///
    /// # Errors
    /// If there is no such message.
    pub fn path(&self, message: Option<&str>) -> Result<Vec<u8>> {
        let mut path = Vec::new();
        match (&self.0, message) {
            (Compiled::Protobuf(file), _) => file.write_path(file.message(message)?, &mut path),
            (_, Some(_)) => return Err(Error::new("only a Protobuf schema has messages")),
            (_, None) => {}
        }
        Ok(path)
    }

    /// Checks what a registry asks of a new schema, although its records could be read without.
    /// `schema` is what this was compiled from.
    ///
    /// # Errors
    /// For what other clients can't parse, an invalid name, default or keyword, and a missing
    /// import.
    pub fn check_new(&self, schema: &Schema) -> Result<()> {
        let flaw = match &self.0 {
            Compiled::Avro(_) => {
                avro::judge(schema, true).map(|found| found.unparsable.or(found.invalid))?
            }
            Compiled::Protobuf(file) => match file.missing.first() {
                Some(name) => {
                    return Err(Error::new(format!(
                        "the schema imports {name:.200}, which is none of its references"
                    )));
                }
                None => file.unparsable.clone(),
            },
            Compiled::Json(_) => return json::Validator::new(schema).map(drop),
        };
        flaw.map_or(Ok(()), |why| Err(spelling::invalid(why)))
    }

    /// Writes records with this id. `message` is by default the first.
    ///
    /// # Errors
    /// If there is no such message, or a JSON Schema is invalid.
    pub fn encoder(&self, id: u32, message: Option<&str>) -> Result<Encoder> {
        let prefix = [frame::prefix(id), self.path(message)?].concat();
        let format = match &self.0 {
            Compiled::Protobuf(file) => Format::Protobuf(Arc::clone(file), file.message(message)?),
            Compiled::Avro(avro) => Format::Avro(Arc::clone(avro)),
            Compiled::Json(schema) => Format::Json(json::Validator::new(schema)?),
        };
        Ok(Encoder { prefix, format, takes_avro_json: false })
    }
}

/// Turns JSON into framed data.
pub struct Encoder {
    prefix: Vec<u8>,
    format: Format,
    /// Whether lines for an Avro schema are in the JSON encoding of its specification.
    pub takes_avro_json: bool,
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
            Format::Avro(avro) => avro::encode(avro, value, self.takes_avro_json, &mut out)?,
            Format::Protobuf(file, message) => file.encode(*message, value, 0, &mut out)?,
            Format::Json(validator) => {
                validator.check(value, text)?;
                out.extend_from_slice(text);
            }
        }
        Ok(out)
    }
}

/// A type's name without its namespace or package.
fn short_name(full: &str) -> &str {
    full.rsplit_once('.').map_or(full, |(_, short)| short)
}
