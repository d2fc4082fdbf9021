//! [`Decoder`]: the JSON of keys and values in Avro, Protobuf and JSON Schema, for `--decode`.

use super::warnings::Warnings;
use crate::error::{Error, Kind, Result};
use datafusion::common::runtime::SpawnedTask;
use dlog_client::{Client, ConsumedRecord};
use dlog_format::records::framing::{Part, SchemaJson};
use dlog_format::schemas::settings::{DecodeArgs, OnUndecodable};
use dlog_format::schemas::undecodable::Undecodable;
use dlog_format::schemas::{Compiled, Name, Registry, RegistryError, Schemas};
use dlog_schema::{Codec, FieldType, Forms, Frame};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;

/// The most JSON of one chunk of records.
const CHUNK_JSON_BYTES_MAX: usize = 256 << 20;

/// The column of a value that is no record, in an export. There `_value` has the stored bytes.
pub const VALUE: &str = "value";

/// What the flags of a process ask for.
#[derive(Clone)]
pub struct Decoding {
    registry: Arc<Registry>,
    parts: Vec<Part>,
    policy: OnUndecodable,
    timeout: Duration,
    forms: Forms,
    /// Whether a typed value that is no record becomes the field [`VALUE`].
    wraps_scalars: bool,
}

impl Decoding {
    /// `None` if nothing is to be decoded.
    pub fn of(args: &DecodeArgs, timeout: Duration) -> anyhow::Result<Option<Decoding>> {
        let parts = args.parts();
        let policy = args.on_undecodable;
        let config = (!parts.is_empty()).then(|| args.registry.read(timeout)).transpose()?;
        let forms = Forms { is_typed: args.typed, has_exact_floats: true };
        Ok(config.map(Registry::new).map(|registry| Decoding {
            registry,
            parts,
            policy,
            timeout,
            forms,
            wraps_scalars: false,
        }))
    }

    pub fn for_export(self) -> Decoding {
        Decoding { wraps_scalars: self.forms.is_typed, ..self }
    }

    /// The decoder of one statement, which asks the registry anew with this client's permissions.
    pub fn begin(&self, client: Client, runtime: Handle, warnings: &Warnings) -> Decoder {
        let of_registry = warnings.clone();
        let schemas = self.registry.open(
            client,
            Some(self.timeout),
            Box::new(move |text| of_registry.add(text)),
        );
        let undecodable = Mutex::new(Undecodable::new(self.policy));
        Decoder {
            schemas: schemas.into(),
            flags: self.clone(),
            undecodable,
            warnings: warnings.clone(),
            runtime,
        }
    }
}

pub struct Decoder {
    schemas: Arc<Schemas>,
    flags: Decoding,
    undecodable: Mutex<Undecodable>,
    warnings: Warnings,
    /// A statement's own threads have no sockets.
    runtime: Handle,
}

/// A decoded key or value.
pub struct Json {
    pub text: String,
    /// Whether the stored bytes have nothing else.
    pub is_complete: bool,
    pub schema: SchemaJson,
    pub codec: Arc<Compiled>,
}

/// What was decoded of some records, by their index.
#[derive(Default)]
pub struct Decoded {
    keys: Vec<Option<Json>>,
    values: Vec<Option<Json>>,
    /// The index of the first record that can't be decoded, and its error.
    pub failure: Option<(usize, Error)>,
}

impl Decoded {
    pub fn key(&self, index: usize) -> Option<&Json> {
        self.keys.get(index)?.as_ref()
    }

    pub fn value(&self, index: usize) -> Option<&Json> {
        self.values.get(index)?.as_ref()
    }
}

impl Decoder {
    pub fn decodes(&self, part: Part) -> bool {
        self.flags.parts.contains(&part)
    }

    pub fn forms(&self) -> Forms {
        self.flags.forms
    }

    pub fn wraps_scalars(&self) -> bool {
        self.flags.wraps_scalars
    }

    async fn ask<T: Send + 'static, F>(&self, request: impl FnOnce(Arc<Schemas>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, RegistryError>> + Send + 'static,
    {
        let task = {
            let _entered = self.runtime.enter();
            SpawnedTask::spawn(request(Arc::clone(&self.schemas)))
        };
        Ok(task.await??)
    }

    /// The newest schema of a topic's values, if it has one by the usual name.
    pub async fn newest(&self, topic: &str) -> Result<Option<Compiled>> {
        let name = Name::Subject(Part::Value.subject(topic), None);
        Ok(self.ask(async move |schemas| schemas.compile(&name).await).await?.ok())
    }

    /// `None` if this part isn't framed.
    pub async fn part(
        &self,
        topic: &str,
        part: Part,
        found: &ConsumedRecord,
    ) -> Result<Option<Result<Json, String>>> {
        let Some(frame @ Frame { id, .. }) = part.frame(&found.record) else { return Ok(None) };
        let codec = match self.schemas.cached(topic, part, id) {
            Some(known) => known,
            None => {
                let topic = topic.to_owned();
                self.ask(async move |schemas| schemas.codec(&topic, part, id).await).await?
            }
        };
        let forms = self.forms();
        if let Ok(codec) = &codec
            && codec.resolved.get().is_none()
            && part == Part::Value
        {
            let topic = topic.to_owned();
            let codec = Arc::clone(codec);
            let resolve = move |schemas: Arc<Schemas>| async move {
                schemas.resolve((&topic, part), &codec, forms).await.map(drop)
            };
            self.ask(resolve).await?;
        }
        Ok(Some(codec.and_then(|codec| {
            let reader = codec.resolved.get().map_or(&codec.codec, |resolved| &resolved.codec);
            let (decoded, schema) = codec.decode_by(reader, &frame, forms)?;
            if !decoded.is_complete || decoded.also_fits.is_some() {
                self.tell(|undecodable| {
                    Ok(undecodable.meet_decoded((topic, found), part, &decoded))
                })?;
            }
            let mut text = String::from_utf8(decoded.json).expect("JSON is text");
            if self.wraps_scalars() && scalar_type(reader).is_some() {
                text = format!("{{\"{VALUE}\":{text}}}");
            }
            Ok(Json { text, is_complete: decoded.is_complete, schema, codec })
        })))
    }

    /// Decodes those of these parts that the flags name, up to the first failure.
    pub async fn decode(
        &self,
        topic: &str,
        records: &[ConsumedRecord],
        parts: &[Part],
    ) -> Result<Decoded> {
        let mut decoded = Decoded::default();
        let mut bytes = 0;
        for (index, found) in records.iter().enumerate() {
            for &part in parts.iter().filter(|part| self.decodes(**part)) {
                let (json, passed) = match self.part(topic, part, found).await? {
                    Some(Ok(json)) => (Some(json), Ok(())),
                    Some(Err(why)) => (None, self.tell(|it| it.meet((topic, found), part, why))),
                    None if part.other_framing(&found.record).is_none() => (None, Ok(())),
                    None => (None, self.tell(|it| Ok(it.meet_unframed((topic, found), part)))),
                };
                if let Err(text) = passed {
                    return Ok(Decoded {
                        failure: Some((index, Kind::Data.error(text))),
                        ..decoded
                    });
                }
                bytes += json.as_ref().map_or(0, |json| json.text.len());
                if part == Part::Key { &mut decoded.keys } else { &mut decoded.values }.push(json);
            }
            if bytes > CHUNK_JSON_BYTES_MAX {
                let partition = found.partition;
                let offset = found.offset;
                let most = CHUNK_JSON_BYTES_MAX >> 20;
                let place = format!("up to offset {offset} in partition {partition} of {topic}");
                return Err(Kind::Memory
                    .error(format!("the records {place} stand for over {most} MiB of JSON")));
            }
        }
        Ok(decoded)
    }

    /// Adds the warning about a part, and renews the count of those that have passed unchanged.
    fn tell(
        &self,
        meet: impl FnOnce(&mut Undecodable) -> Result<Option<String>, String>,
    ) -> Result<(), String> {
        let mut undecodable = self.undecodable.lock().expect("no holder panics");
        meet(&mut undecodable)?.into_iter().for_each(|text| self.warnings.add(text));
        if let Some(summary) = undecodable.summary() {
            self.warnings.replace("undecodable".into(), || summary);
        }
        Ok(())
    }
}

/// The type of a schema that is a single value, such as `"long"`.
pub fn scalar_type(codec: &Codec) -> Option<FieldType> {
    codec.type_at(None, &[], Forms::TYPED).filter(|kind| *kind != FieldType::Other)
}
