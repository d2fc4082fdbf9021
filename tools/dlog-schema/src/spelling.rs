//! Whether two texts are one schema. Each client and registry spells a schema in its own way.

use crate::error::{Error, Result};
use crate::{Kind, Schema, avro, limits, nesting, numbers, protobuf};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::borrow::Cow;

/// It is hashed with a text that some client can't parse, so that this never stands for one that
/// all can.
pub(crate) const UNPARSABLE: &str = "\0unparsable";

/// It is equal for all spellings of a schema. Another version of dlog may compute another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub content: [u64; 2],
    /// In Protobuf, the entries of maps may be declared before other nested messages. That changes
    /// the indexes by which Java's records name those. It is 0 if no index changes.
    pub indexes: u64,
}

impl Schema {
    /// Spaces, comments and the order of JSON's keys don't count, nor does the way in which a type
    /// is named. Avro's references count by their content, and the others not at all.
    ///
    /// # Errors
    /// If the text can't be parsed.
    pub fn fingerprint(&self) -> Result<Fingerprint> {
        limits::check_schema(self.bytes(), self.references.len())?;
        let (text, indexes) = match self.kind {
            Kind::Avro => {
                let found = avro::judge(self, false).map_err(invalid)?;
                let mark = if found.unparsable.or(found.standard_text).is_some() {
                    UNPARSABLE
                } else {
                    ""
                };
                (canonical_json(avro::canonical(self).map_err(invalid)?) + mark, None)
            }
            Kind::Json => {
                (canonical_json(nesting::parse_schema(&self.text).map_err(invalid)?), None)
            }
            Kind::Protobuf => protobuf::canonical(self).map_err(invalid)?,
        };
        let indexes = indexes.map_or(0, |indexes| self.hash(&indexes)[0]);
        Ok(Fingerprint { content: self.hash(&text), indexes })
    }

    fn hash(&self, text: &str) -> [u64; 2] {
        let digest = Sha256::new().chain_update(self.kind.name()).chain_update(text).finalize();
        let (words, _) = digest.as_chunks();
        [words[0], words[1]].map(u64::from_be_bytes)
    }

    /// The text in a form that every client reads: a `.proto` file in place of a descriptor, and
    /// Avro without comments.
    ///
    /// # Errors
    /// If a descriptor is invalid.
    pub fn portable_text(&self) -> Result<Cow<'_, str>> {
        Ok(match self.kind {
            Kind::Avro => avro::without_comments(&self.text),
            Kind::Json => Cow::Borrowed(&self.text),
            Kind::Protobuf => protobuf::as_text(self).map_err(invalid)?,
        })
    }

    /// The same Avro for all clients, if only Java parses this text. Its registry respells it so
    /// too.
    ///
    /// # Errors
    /// If the text is no JSON.
    pub fn standard_text(&self) -> Result<Option<String>> {
        if self.kind != Kind::Avro {
            return Ok(None);
        }
        let found = avro::judge(self, false).map_err(invalid)?;
        Ok(if found.unparsable.is_none() { found.standard_text } else { None })
    }

    /// The imports of a `.proto` file that are neither its references nor built in.
    pub fn missing_imports(&self) -> Vec<String> {
        if self.kind == Kind::Protobuf { protobuf::missing_imports(self) } else { Vec::new() }
    }

    /// The descriptor of a `.proto` file in base64. Other schemas stay as they are.
    ///
    /// # Errors
    /// If the file can't be parsed.
    pub fn serialized(&self) -> Result<Cow<'_, str>> {
        match self.kind {
            Kind::Protobuf => protobuf::as_descriptor(self).map(Cow::Owned).map_err(invalid),
            Kind::Avro | Kind::Json => Ok(Cow::Borrowed(&self.text)),
        }
    }
}

pub(crate) fn invalid(why: impl ToString) -> Error {
    Error::new(format!("the schema is invalid: {:.500}", why.to_string()))
}

fn canonical_json(mut json: Value) -> String {
    respell_numbers(&mut json);
    json.sort_all_objects();
    json.to_string()
}

/// Java writes 0.00001 back as 1.0E-5.
fn respell_numbers(json: &mut Value) {
    match json {
        // As a default, this is not 0.0.
        Value::Number(number) if number.as_str() == "-0.0" => {}
        Value::Number(number) => {
            if let Some(canonical) =
                numbers::canonical(number.as_str()).and_then(|text| text.parse().ok())
            {
                *number = canonical;
            }
        }
        Value::Array(items) => items.iter_mut().for_each(respell_numbers),
        Value::Object(members) => members.values_mut().for_each(respell_numbers),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
