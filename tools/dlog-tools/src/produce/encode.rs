//! [`Encoding`]: turns the JSON of keys and values into Avro, Protobuf or JSON Schema's framing.

use crate::schema;
use anyhow::Context;
use dlog_client::{Client, Record};
use dlog_format::cli::ClientArgs;
use dlog_format::out;
use dlog_format::records::framing::{Part, SchemaJson, UsedSchemas};
use dlog_format::records::malformed;
use dlog_format::schemas::settings::RegistryArgs;
use dlog_format::schemas::{Cause, Compiled, Name, Registry, RegistryError, Schemas};
use dlog_schema::{Encoder, SchemaId};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;

/// The most encoders that are kept for the schemas that records name.
const ENCODERS_MAX: usize = 1_000;

#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("schemas").args(["schema", "key_schema"]).multiple(true)))]
pub struct EncodeArgs {
    /// Encode each line, which is JSON, with this schema of the registry: an id, SUBJECT for its
    /// newest version, or SUBJECT@VERSION
    #[arg(long, value_name = "SCHEMA")]
    schema: Option<Name>,
    /// The full name of the Protobuf message [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Encode each key with this schema. Unless that is a string, the key is JSON
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<Name>,
    /// As --message, for keys
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// Lines are in Avro's own JSON, as avro-tools and kafka-avro-console-consumer print it
    #[arg(long, requires = "schemas")]
    avro_json: bool,
    #[command(flatten)]
    registry: RegistryArgs,
}

impl EncodeArgs {
    pub fn has_key_schema(&self) -> bool {
        self.key_schema.is_some()
    }

    /// The registry, if a flag needs it or lines of `has_records` may.
    ///
    /// # Errors
    /// A usage error.
    pub fn registry(
        &self,
        has_records: bool,
        client: &ClientArgs,
    ) -> anyhow::Result<Option<Arc<Registry>>> {
        let is_needed = has_records || self.schema.is_some() || self.key_schema.is_some();
        is_needed.then(|| self.registry.read(client.timeout()).map(Registry::new)).transpose()
    }

    /// Finds the schemas that the flags name.
    pub async fn open(
        &self,
        registry: Option<&Arc<Registry>>,
        (client, topic): (&Client, &str),
        args: &ClientArgs,
    ) -> anyhow::Result<Option<Arc<Encoding>>> {
        let Some(registry) = registry else { return Ok(None) };
        let schemas = schema::open(registry, client, Some(args.timeout()));
        let find = async |flag: &str, part: Part, name: &Option<Name>, message: &Option<String>| {
            let name = match name {
                Some(Name::Id(id, _)) => &Name::in_topic(topic, part, *id),
                Some(subject) => subject,
                None => return Ok(None),
            };
            let compiled = schemas.compile(name).await;
            if let Name::Subject(file, None) = name
                && matches!(
                    compiled,
                    Ok(Err(_)) | Err(RegistryError { cause: Cause::MissingTopic, .. })
                )
                && std::path::Path::new(file).is_file()
            {
                let subject = part.subject(topic);
                let add = dlog_core::text::command("dlog schema add", &[&subject, file], "");
                anyhow::bail!(
                    "{flag} takes a subject, and {file} is a file\n\
                     next: run `{add}`, and give {flag} {subject}"
                );
            }
            let encoder = compiled?
                .and_then(|compiled| encoder(&compiled, message.as_deref(), self.avro_json));
            encoder
                .map(Some)
                .map_err(anyhow::Error::msg)
                .with_context(|| format!("can't use {flag}"))
        };
        let key = find("--key-schema", Part::Key, &self.key_schema, &self.key_message).await?;
        let value = find("--schema", Part::Value, &self.schema, &self.message).await?;
        Ok(Some(Arc::new(Encoding {
            topic: topic.to_owned(),
            schemas,
            runtime: Handle::current(),
            key,
            value,
            named: Mutex::default(),
        })))
    }
}

fn encoder(
    compiled: &Compiled,
    message: Option<&str>,
    takes_avro_json: bool,
) -> Result<Arc<Encoder>, String> {
    let id = compiled.id.ok_or("the registry tells no id of the schema")?;
    for rule in &compiled.rules {
        let name = dlog_core::text::escape(rule.name.as_deref().unwrap_or_default());
        if rule.encrypts() {
            return Err(format!(
                "the rule {name} of schema {id} encrypts data, which dlog would store in plain \
                 text; write with Confluent's serializers, or copy records without --decode"
            ));
        }
        out::note(format!("warning: the rule {name} of schema {id} is not applied"));
    }
    let mut encoder = compiled.codec.encoder(id, message).map_err(|error| error.to_string())?;
    encoder.takes_avro_json = takes_avro_json;
    Ok(Arc::new(encoder))
}

/// A part with its id, type and message.
type Naming = (Part, u32, Option<&'static str>, Option<String>);

pub struct Encoding {
    topic: String,
    schemas: Schemas,
    runtime: Handle,
    /// The encoders of the flags.
    key: Option<Arc<Encoder>>,
    value: Option<Arc<Encoder>>,
    /// The encoders of the schemas that records name.
    named: Mutex<BTreeMap<Naming, Arc<Encoder>>>,
}

impl fmt::Debug for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoding").finish_non_exhaustive()
    }
}

impl Encoding {
    /// Whether a flag makes each value JSON.
    pub fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// Whether a flag makes each key JSON, and not text.
    pub fn has_json_keys(&self) -> bool {
        self.key.as_ref().is_some_and(|key| !key.takes_string())
    }

    /// Encodes the parts that have a schema: that of their flag, or else the one that the record
    /// names. It may block, so it must not run on a thread of the runtime.
    pub fn encode(
        &self,
        record: &mut Record,
        mut used: UsedSchemas,
        has_quoted_key: bool,
    ) -> Result<(), String> {
        for (part, of_flag) in Part::BOTH.into_iter().zip([&self.key, &self.value]) {
            let Some(text) = part.of_mut(record).clone() else { continue };
            let named = used.of_mut(part).take();
            let encoder = match (of_flag, &named) {
                (Some(encoder), _) => Arc::clone(encoder),
                (None, Some(named)) => self
                    .named(part, named)
                    .map_err(|why| format!("{}_schema: {why}", part.name()))?,
                (None, None) => continue,
            };
            let encoded = match part {
                Part::Value => encode(&encoder, &text),
                Part::Key => encode_key(&encoder, &text, has_quoted_key || named.is_some())
                    .map_err(|why| format!("the key: {why}")),
            };
            *part.of_mut(record) = Some(encoded?.into());
            // Readers would prefer the header to the id before the data.
            record.headers.retain(|header| header.key != part.header());
        }
        Ok(())
    }

    fn named(
        &self,
        part: Part,
        SchemaJson { id, kind, message }: &SchemaJson,
    ) -> Result<Arc<Encoder>, String> {
        let id = id.ok_or("it has no id; name a schema with --schema or --key-schema")?;
        let naming = (part, id, kind.map(|kind| kind.name()), message.clone());
        let mut named = self.named.lock().expect("no holder panics");
        if let Some(known) = named.get(&naming) {
            return Ok(Arc::clone(known));
        }
        let compiled =
            self.runtime.block_on(self.schemas.codec(&self.topic, part, SchemaId::Number(id)));
        let compiled = compiled.map_err(|error| error.message.replace("\nnext:", ";"))??;
        let found = compiled.codec.kind();
        if kind.is_some_and(|kind| kind != found) {
            return Err(format!(
                "schema {id} has the type {} here, so the record is from another registry",
                found.name()
            ));
        }
        if named.len() >= ENCODERS_MAX {
            named.clear();
        }
        Ok(Arc::clone(named.entry(naming).or_insert(encoder(
            &compiled,
            message.as_deref(),
            false,
        )?)))
    }
}

fn encode(encoder: &Encoder, json: &[u8]) -> Result<Vec<u8>, String> {
    let value = serde_json::from_slice(json).map_err(|error| malformed::explain(&error, json))?;
    encoder
        .encode(&value, json)
        .map_err(|error| dlog_core::text::escape(&error.to_string()).into_owned())
}

/// A string is the key's own text, unless that `may_be_json`, as `--decode-key` prints it.
fn encode_key(encoder: &Encoder, text: &[u8], may_be_json: bool) -> Result<Vec<u8>, String> {
    let is_json = || serde_json::from_slice::<Option<String>>(text).is_ok();
    if !encoder.takes_string() || (may_be_json && is_json()) {
        return encode(encoder, text);
    }
    let text = str::from_utf8(text).map_err(|_| "it is not UTF-8")?;
    encode(encoder, Value::from(text).to_string().as_bytes())
}
