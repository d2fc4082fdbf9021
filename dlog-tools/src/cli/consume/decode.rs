//! [`Decoder`]: turns the keys and values of `dlog consume --decode` into JSON, and then filters.

use super::conditions::{Conditions, Typed};
use crate::format::out;
use crate::format::records::framing::{Part, SchemaJson, UsedSchemas};
use crate::schemas::settings::DecodeArgs;
use crate::schemas::undecodable::Undecodable;
use crate::schemas::{Answer, Compiled, Schemas};
use bytes::Bytes;
use dlog_client::{ConsumedRecord, Filter, Record};
use dlog_schema::{Decoded, Forms, Frame};
use std::sync::Arc;

pub struct Decoder {
    schemas: Schemas,
    parts: Vec<Part>,
    forms: Forms,
    conditions: Conditions,
    undecodable: Undecodable,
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
    pub fn new(args: &DecodeArgs, schemas: Schemas, filter: &Filter) -> Decoder {
        Decoder {
            schemas,
            parts: args.parts(),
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
    pub async fn decode(&mut self, topic: &str, found: &mut ConsumedRecord) -> anyhow::Result<Option<UsedSchemas>> {
        let mut used = UsedSchemas::default();
        let mut value = None;
        for &part in &self.parts {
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
                Err(why) => warn(self.undecodable.meet((topic, found), part, why).map_err(anyhow::Error::msg)?),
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
            && (resolved.newest.is_some() || self.conditions.needs_types(&resolved.codec, schema.message.as_deref()))
        {
            compared = Some(compiled.decode_by(&resolved.codec, frame, Forms::TYPED)?.0.json.into());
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
