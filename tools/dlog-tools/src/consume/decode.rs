//! [`Decoder`]: turns the keys and values of `dlog consume --decode` into JSON, and then filters.

use super::conditions::{Conditions, Typed};
use anyhow::Context;
use bytes::Bytes;
use dlog_client::{ConsumedRecord, Filter, Record};
use dlog_format::out;
use dlog_format::records::framing::{Part, SchemaJson, UsedSchemas};
use dlog_format::schemas::evolution::Resolved;
use dlog_format::schemas::settings::DecodeArgs;
use dlog_format::schemas::undecodable::Undecodable;
use dlog_format::schemas::{Answer, Compiled, Registry, Schemas, file};
use dlog_schema::{Decoded, Forms, Frame};
use std::path::Path;
use std::sync::Arc;

pub struct Decoder {
    schemas: Schemas,
    /// The parts that are decoded by the registry.
    parts: Vec<Part>,
    file: Option<FileSchema>,
    forms: Forms,
    conditions: Conditions,
    undecodable: Undecodable,
}

/// The schema of values that name none.
pub struct FileSchema {
    compiled: Arc<Compiled>,
    message: Option<String>,
}

impl FileSchema {
    /// Without `--proto-path`, imports are looked for beside the file.
    pub fn read(
        path: &Path,
        message: Option<String>,
        registry: &Registry,
    ) -> anyhow::Result<FileSchema> {
        let imports =
            registry.proto_path.clone().or_else(|| Some(Path::new(".").join(path.parent()?)));
        anyhow::ensure!(
            path == "-" || !matches!(path.try_exists(), Ok(false)),
            "there is no file {}\n\
             next: --schema takes the file of a schema here; `--decode` finds schemas in the \
             registry",
            path.display()
        );
        let compiled =
            Compiled::new(None, &file::read(path, None)?, imports).map_err(anyhow::Error::msg);
        let compiled = compiled.with_context(|| format!("can't use {}", path.display()))?;
        compiled.codec.path(message.as_deref())?;
        compiled.resolved.get_or_init(|| Resolved { codec: compiled.codec.clone(), newest: None });
        Ok(FileSchema { compiled: Arc::new(compiled), message })
    }
}

/// A key or value that was decoded.
struct Read {
    decoded: Decoded,
    schema: SchemaJson,
    compiled: Arc<Compiled>,
    /// The JSON that the conditions see, unless that is the printed one.
    compared: Option<Bytes>,
}

impl Decoder {
    pub fn new(
        args: &DecodeArgs,
        schemas: Schemas,
        file: Option<FileSchema>,
        filter: &Filter,
    ) -> Decoder {
        Decoder {
            schemas,
            parts: args.parts(),
            file,
            forms: Forms { is_typed: args.typed, ..Forms::default() },
            conditions: Conditions::new(filter),
            undecodable: Undecodable::new(args.on_undecodable),
        }
    }

    /// Replaces the framed parts by their JSON. It waits only for a schema that is new. Returns
    /// `None` if the record doesn't meet the conditions.
    ///
    /// # Errors
    /// If the registry gives no answer, or the record can't be decoded.
    pub async fn decode(
        &mut self,
        topic: &str,
        found: &mut ConsumedRecord,
    ) -> anyhow::Result<Option<UsedSchemas>> {
        let mut used = UsedSchemas::default();
        let mut value = None;
        for part in Part::BOTH {
            if !self.parts.contains(&part) && (part == Part::Key || self.file.is_none()) {
                continue;
            }
            match self.read(topic, part, &found.record).await? {
                Ok(Some(Read { decoded, schema, compiled, compared })) => {
                    warn(self.undecodable.meet_decoded((topic, found), part, &decoded));
                    *part.of_mut(&mut found.record) = Some(decoded.json.into());
                    *used.of_mut(part) = Some(schema);
                    if part == Part::Value {
                        value = Some((compiled, compared));
                    }
                }
                Ok(None) => warn(self.undecodable.meet_unframed((topic, found), part)),
                Err(why) => warn(
                    self.undecodable.meet((topic, found), part, why).map_err(anyhow::Error::msg)?,
                ),
            }
        }
        let typed = value.as_ref().and_then(|(compiled, compared)| {
            Some(Typed {
                resolved: compiled.resolved.get()?,
                message: used.value.as_ref()?.message.as_deref(),
                json: compared.as_ref().or(found.record.value.as_ref())?.clone(),
            })
        });
        Ok(self.conditions.hold(&found.record, used.key.is_some(), typed.as_ref()).then_some(used))
    }

    /// `None` if the part has no schema.
    async fn read(&self, topic: &str, part: Part, record: &Record) -> Answer<Option<Read>> {
        // Data without a frame can begin with a zero too, so the file comes first.
        if let (Part::Value, Some(file), Some(data)) = (part, &self.file, part.readable(record)) {
            match self
                .read_by(Arc::clone(&file.compiled), &Frame::bare(data, file.message.as_deref()))
            {
                Err(why) if part.frame(record).is_some() => {
                    if !self.parts.contains(&part) {
                        return Ok(Err(format!(
                            "--schema doesn't fit it ({why}); --decode looks its id up"
                        )));
                    }
                }
                read => return Ok(read.map(Some)),
            }
        }
        let Some(frame) = part.frame(record) else { return Ok(Ok(None)) };
        let compiled = self.schemas.codec(topic, part, frame.id).await?;
        if let Ok(compiled) = &compiled
            && part == Part::Value
            && self.conditions.has_fields()
        {
            self.schemas.resolve((topic, part), compiled, Forms::TYPED).await?;
        }
        Ok(compiled.and_then(|compiled| self.read_by(compiled, &frame)).map(Some))
    }

    fn read_by(&self, compiled: Arc<Compiled>, frame: &Frame<'_>) -> Result<Read, String> {
        let (decoded, schema) = compiled.decode(frame, self.forms)?;
        let mut compared = None;
        if let Some(resolved) = compiled.resolved.get()
            && (resolved.newest.is_some()
                || self.conditions.needs_types(&resolved.codec, schema.message.as_deref()))
        {
            compared =
                Some(compiled.decode_by(&resolved.codec, frame, Forms::TYPED)?.0.json.into());
        }
        Ok(Read { decoded, schema, compiled, compared })
    }

    pub fn print_summary(&self) {
        warn(self.undecodable.summary());
    }
}

fn warn(text: Option<String>) {
    if let Some(text) = text {
        out::note(format!("warning: {text}"));
    }
}
