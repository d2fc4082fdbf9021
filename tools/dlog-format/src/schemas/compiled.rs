//! [`Compiled`]: a schema that is ready for records, and what its registry says of it.

use super::Rule;
use super::evolution::Resolved;
use crate::records::framing::SchemaJson;
use dlog_schema::{Codec, Decoded, Forms, Frame, Schema, limits};
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;

pub struct Compiled {
    /// `None` if the registry has told none.
    pub id: Option<u32>,
    pub codec: Codec,
    pub rules: Vec<Rule>,
    /// One of the subjects that have it, if the registry has told any.
    pub(super) subject: Option<String>,
    /// [`Schemas::resolve`](super::Schemas::resolve) sets it.
    pub resolved: OnceLock<Resolved>,
}

impl Compiled {
    pub fn new(
        id: Option<u32>,
        schema: &Schema,
        proto_path: Option<PathBuf>,
    ) -> Result<Compiled, String> {
        let codec = Codec::new(schema, |name| import(proto_path.as_deref()?, name))
            .map_err(|error| error.to_string())?;
        Ok(Compiled { id, codec, rules: Vec::new(), subject: None, resolved: OnceLock::new() })
    }

    /// The JSON of a key or value as it was written.
    pub fn decode(&self, frame: &Frame<'_>, forms: Forms) -> Result<(Decoded, SchemaJson), String> {
        self.decode_by(&self.codec, frame, forms)
    }

    /// The same by a codec that was made from its own.
    pub fn decode_by(
        &self,
        codec: &Codec,
        frame: &Frame<'_>,
        forms: Forms,
    ) -> Result<(Decoded, SchemaJson), String> {
        let mut decoded = codec.decode(frame, forms).map_err(|error| error.to_string())?;
        let schema =
            SchemaJson { id: self.id, kind: Some(codec.kind()), message: decoded.message.take() };
        Ok((decoded, schema))
    }
}

/// Reads a file of `--proto-path`. Its name comes from a client, and must not leave the folder.
pub fn import(folder: &Path, name: &str) -> Option<String> {
    let is_plain = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
    let path = folder.join(name).canonicalize().ok().filter(|path| is_plain && path.is_file())?;
    let file = std::fs::File::open(&path).ok()?;
    if !folder.canonicalize().is_ok_and(|it| path.starts_with(it)) {
        return None;
    }
    std::io::read_to_string(std::io::Read::take(file, limits::SCHEMA_BYTES_MAX as u64 + 1)).ok()
}
