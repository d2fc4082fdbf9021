//! Reads a request. As in Confluent's registry, unknown parameters and members are ignored.

use crate::error::{Code, Result, unsupported};
use crate::settings::Config;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{Options, SchemaRegistry};
use dlog_client::Client;
use dlog_core::limits::KIB;
use dlog_format::schemas::topic::View;
use dlog_format::schemas::{Reference, Registered};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most bytes of a config, of metadata and of rules. Parsed JSON takes many times its text.
const TREE_BYTES_MAX: usize = 64 * KIB;

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub method: &'a str,
    /// With its query, and with the escapes of a URL.
    pub target: &'a str,
    pub body: &'a [u8],
}

pub struct Call<'a> {
    pub registry: &'a SchemaRegistry,
    pub client: &'a Client,
    /// Its segments after the context.
    pub path: Vec<String>,
    context: String,
    query: BTreeMap<String, String>,
    body: &'a [u8],
}

/// The body of a registration, a lookup or a check.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaBody<'a> {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    id: Option<i32>,
    version: Option<i32>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
    #[serde(borrow)]
    rule_set: Option<&'a RawValue>,
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
}

/// The members of a registration that are no part of its schema.
#[derive(Deserialize)]
struct OptionsBody {
    version: Option<i32>,
    guid: Option<String>,
    deleted: Option<bool>,
}

pub fn guid(text: &str) -> Option<u128> {
    uuid::Uuid::try_parse(text).ok().map(|guid| guid.as_u128())
}

fn decoded(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(String::from)
        .map_err(|_| Code::BadRequest.refusal(format!("{text:.200} isn't valid URL encoding")))
}

fn tree<T: for<'a> Deserialize<'a>>(json: &[u8]) -> Result<T> {
    if json.len() > TREE_BYTES_MAX {
        return Code::TooLarge.refuse(format!(
            "a config, metadata and rules have at most {} KiB",
            TREE_BYTES_MAX / KIB
        ));
    }
    serde_json::from_slice(json).map_err(malformed)
}

fn malformed(error: serde_json::Error) -> crate::Refusal {
    Code::BadRequest.refusal(format!(
        "the body isn't the JSON that this call takes: {:.300}",
        error.to_string()
    ))
}

/// `None` stands for the newest.
pub fn version(text: &str) -> Result<Option<u32>> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(Some(number.unsigned_abs())),
        Ok(-1) => Ok(None),
        _ if text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Code::InvalidVersion
            .refuse(format!("{text:.60} is no version; write a number from 1, or latest")),
    }
}

impl<'a> Call<'a> {
    pub fn new(
        registry: &'a SchemaRegistry,
        client: &'a Client,
        request: Request<'a>,
    ) -> Result<Call<'a>> {
        let (path, query) = request.target.split_once('?').unwrap_or((request.target, ""));
        let mut path =
            path.trim_matches('/').split('/').map(decoded).collect::<Result<Vec<_>>>()?;
        let mut context = DEFAULT_CONTEXT.to_owned();
        if path.len() > 2 && path[0] == "contexts" {
            context = format!(".{}", path[1].trim_matches(':').trim_start_matches('.'));
            path.drain(..2);
        }
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((name.to_owned(), decoded(&value.replace('+', " "))?))
        };
        let query = query.split('&').map(pair).collect::<Result<_>>()?;
        Ok(Call { registry, client, path, context, query, body: request.body })
    }

    pub async fn view(&self) -> Result<View> {
        Ok(self.registry.topic().catch_up(self.client).await?)
    }

    /// The name under which it is stored.
    pub fn subject(&self, name: &str) -> String {
        subject::qualified(&self.context, name)
    }

    /// The subject of a config or a mode, unless that is the global one.
    pub fn scope(&self) -> Option<String> {
        Some(self.subject(self.path.get(1).map_or("", String::as_str)))
            .filter(|subject| !subject.is_empty())
    }

    pub fn has_context(&self) -> bool {
        self.context != DEFAULT_CONTEXT
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// Python writes `True`.
    pub fn switch(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The items that `offset` and `limit` select. A negative limit is none.
    pub fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Result<impl Iterator<Item = T>> {
        let number = |name: &str| match self
            .parameter(name)
            .filter(|text| !text.is_empty())
            .map(str::parse::<i64>)
        {
            Some(Err(_)) => Code::BadRequest.refuse(format!("{name} is a number")),
            number => Ok(number.and_then(|number| usize::try_from(number.ok()?).ok())),
        };
        Ok(items
            .into_iter()
            .skip(number("offset")?.unwrap_or(0))
            .take(number("limit")?.unwrap_or(usize::MAX)))
    }

    pub fn object(&self) -> Result<Config> {
        tree(self.body)
    }

    pub fn options(&self) -> Result<Options> {
        let body: OptionsBody = serde_json::from_slice(self.body).map_err(malformed)?;
        Ok(Options {
            is_loose: self.switch("normalize"),
            must_be_newest: body.version == Some(-1),
            guid: body.guid.as_deref().and_then(guid),
            is_deleted: body.deleted == Some(true),
            ..Options::default()
        })
    }

    pub fn schema(&self) -> Result<Registered> {
        let body: SchemaBody<'_> = serde_json::from_slice(self.body).map_err(malformed)?;
        if [&body.schema_tags_to_add, &body.schema_tags_to_remove]
            .into_iter()
            .flatten()
            .any(|tags| !tags.is_empty())
        {
            return unsupported("tags");
        }
        let references = body.references.unwrap_or_default();
        if let Some(wrong) = references
            .iter()
            .find(|it| it.version != -1 && !(1..=i32::MAX.into()).contains(&it.version))
        {
            return Code::InvalidSchema
                .refuse(format!("the reference {:.200} has no valid version", wrong.name));
        }
        let [metadata, rules] = [body.metadata, body.rule_set]
            .map(|it| it.map(|raw| tree::<Value>(raw.get().as_bytes())));
        // Java sends the id -1 and the version 0 for none.
        let [id, version] =
            [body.id, body.version].map(|number| number.filter(|number| *number > 0));
        let members = json!({
            "id": id,
            "version": version,
            "schema": "",
            "schemaType": body.schema_type.map(|kind| kind.to_ascii_uppercase()),
            "metadata": metadata.transpose()?,
            "ruleSet": rules.transpose()?,
        });
        let mut schema =
            Registered::deserialize(members).map_err(malformed)?.with_references(references);
        schema.schema = body.schema.unwrap_or_default();
        Ok(schema)
    }
}
