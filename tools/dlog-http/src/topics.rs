//! Topics over HTTP.

use super::problem::Problem;
use super::query::Query;
use super::recent::{History, LIST_SAMPLES};
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use dlog_client::v1::{ListPartitionsRequest, ListTopicsRequest, NodeStatsRequest};
use dlog_client::{NewTopic, OffsetsQuery, TimestampMs};
use dlog_format::deletion::DeletionJson;
use dlog_format::show::tier::TierJson;
use dlog_format::show::topic::{
    OffsetsJson, PartitionJson, SettingsJson, TopicJson, TopicSummaryJson,
};
use dlog_format::units;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tonic::codegen::http::StatusCode;
use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// The header with the length of the whole list of which the answer is a page.
pub const TOTAL: &str = "x-total-count";
/// The values of `?sort`.
pub const TOPIC_ORDERS: &[&str] = &["name", "size", "rate"];

/// The part of a list of topics or groups that a request wants.
pub struct Listing {
    pub prefix: String,
    /// A part of the name, in lower case.
    part: String,
    pub after: String,
    pub sort: &'static str,
    pub limit: u32,
    /// Whether each row gets its last minutes.
    pub recent: bool,
}

impl Listing {
    /// Takes all parameters of a request. The first of `orders` is that by name.
    pub fn take(query: &mut Query, orders: &[&'static str]) -> Result<Listing, Problem> {
        let listing = Listing {
            prefix: query.one("prefix")?.unwrap_or_default(),
            part: query.one("contains")?.unwrap_or_default().to_lowercase(),
            after: query.one("after")?.unwrap_or_default(),
            sort: query.choice("sort", orders)?,
            limit: query.number("limit", 1..=u32::MAX)?.unwrap_or(u32::MAX),
            recent: query.switch("recent")?,
        };
        if listing.sort != orders[0] && !listing.after.is_empty() {
            return Err(Problem::invalid(
                "only a list sorted by name can be paged: leave out `sort` or `after`",
            ));
        }
        query.end().map(|()| listing)
    }

    /// Keeps the rows whose names fit and come after `after`. Returns the number of those that fit.
    pub fn select<T>(&self, rows: &mut Vec<T>, name: impl Fn(&T) -> &str) -> usize {
        rows.retain(|row| {
            name(row).starts_with(&self.prefix) && name(row).to_lowercase().contains(&self.part)
        });
        let total = rows.len();
        rows.retain(|row| self.after.is_empty() || name(row) > self.after.as_str());
        total
    }
}

#[derive(Deserialize, ToSchema)]
#[schema(as = NewTopic)]
#[serde(
    deny_unknown_fields,
    expecting = "a topic: {\"name\":…,\"partitions\":…,\"replicas\":…,\"config\":{…}}"
)]
pub struct NewTopicJson {
    #[schema(pattern = "^[A-Za-z0-9._-]{1,249}$")]
    name: String,
    #[serde(default)]
    #[schema(maximum = 10000)]
    partitions: u32,
    #[serde(default)]
    #[schema(maximum = 9)]
    replicas: u32,
    #[serde(default)]
    config: NewSettingsJson,
}

#[derive(Default, Deserialize)]
#[serde(transparent)]
pub struct NewSettingsJson(BTreeMap<String, Value>);

impl PartialSchema for NewSettingsJson {
    fn schema() -> RefOr<Schema> {
        let types = SchemaType::from_iter([Type::String, Type::Number, Type::Boolean, Type::Null]);
        let value = ObjectBuilder::new().schema_type(types);
        ObjectBuilder::new()
            .description(Some("null restores the default"))
            .additional_properties(Some(value))
            .into()
    }
}

impl ToSchema for NewSettingsJson {
    fn name() -> Cow<'static, str> {
        "NewSettings".into()
    }
}

#[derive(Serialize, ToSchema)]
#[schema(as = TopicChange)]
pub struct TopicChangeJson<'a> {
    name: &'a str,
    id: u64,
    partitions: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    created: Option<bool>,
    dry_run: bool,
}

#[derive(Serialize, ToSchema)]
pub struct AlteredTopicJson<'a> {
    name: &'a str,
    config: SettingsJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    replicas: Option<u32>,
    dry_run: bool,
    /// Only in a dry run of a change that deletes records.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, inline)]
    would_delete: Option<DeletionJson>,
}

/// Converts settings to text: `"7d"` and `604800000` are both valid.
fn settings(NewSettingsJson(config): NewSettingsJson) -> Result<BTreeMap<String, String>, Problem> {
    let plain = |(key, setting): (String, Value)| {
        let text = match setting {
            Value::String(text) => text,
            Value::Null => String::new(),
            Value::Number(_) | Value::Bool(_) => setting.to_string(),
            other => {
                return Err(Problem::invalid(format!(
                    "{key} is {other}; a setting is text, a number or a boolean"
                )));
            }
        };
        let text = units::setting(&key, &text);
        Ok((key, text))
    };
    config.into_iter().map(plain).collect()
}

async fn parsed<T: DeserializeOwned>(call: &mut Call) -> Result<T, Problem> {
    parsed_within(call, 64 * 1024).await
}

/// The body of a call whose query is read.
pub async fn parsed_within<T: DeserializeOwned>(
    call: &mut Call,
    bytes_max: usize,
) -> Result<T, Problem> {
    call.query.end()?;
    let body = call.body.whole().await?;
    let body = super::input::json_text(&body)?;
    // Parsed JSON takes many times the memory of its text.
    if body.len() > bytes_max || !body.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid(format!(
            "the body must be a JSON object of at most {} KiB",
            bytes_max / 1024
        )));
    }
    serde_json::from_slice(body).map_err(|error| Problem::invalid(error.to_string()))
}

pub async fn list(mut call: Call) -> HttpResult {
    let listing = Listing::take(&mut call.query, TOPIC_ORDERS)?;
    let Listing { sort, limit, recent, .. } = listing;
    let admin = call.admin();
    let by_size = sort == "size";
    let by_rate = sort == "rate";
    // No single node knows the rates, and nodes select only by prefix, so the rest is done here.
    let is_search = !listing.part.is_empty();
    let wanted = ListTopicsRequest {
        prefix: listing.prefix.clone(),
        after: if is_search { String::new() } else { listing.after.clone() },
        by_size,
        limit: if by_rate || is_search { 0 } else { limit },
        ..ListTopicsRequest::default()
    };
    let mut found = admin.list_topics(wanted).await?;
    if is_search {
        found.total = listing.select(&mut found.topics, |topic| &topic.name) as u32;
    }
    if !by_rate {
        found.topics.truncate(limit as usize);
    }
    let mut history = None;
    if recent || by_rate {
        let topics = if by_rate {
            vec!["*".to_owned()]
        } else {
            found.topics.iter().map(|topic| topic.name.clone()).collect()
        };
        history = Some(
            History::gather(
                &admin,
                NodeStatsRequest { topics, groups: Vec::new(), samples_max: LIST_SAMPLES },
            )
            .await?,
        );
    }
    let written = |name: &str| {
        history.as_ref().map_or_else(Vec::new, |history| history.topic(name, |one| &one.records_in))
    };
    if by_rate {
        // The last minute counts, so that rows don't change places with each sample.
        found.topics.sort_by_cached_key(|topic| {
            Reverse(written(&topic.name).iter().rev().take(6).sum::<u64>())
        });
        found.topics.truncate(limit as usize);
    }
    let rows = found
        .topics
        .iter()
        .map(|topic| TopicSummaryJson::with_health(topic, recent.then(|| written(&topic.name))));
    let list = Vec::from_iter(rows);
    Ok(HttpResponse::json(&list).with(TOTAL, found.total))
}

pub async fn create(mut call: Call) -> HttpResult {
    let dry_run = call.query.switch("dry_run")?;
    let if_not_exists = call.query.switch("if_not_exists")?;
    let NewTopicJson { name, partitions, replicas, config } = parsed(&mut call).await?;
    let topic = NewTopic {
        name: name.clone(),
        partitions,
        replicas,
        config: settings(config)?,
        if_not_exists,
        dry_run,
    };
    let made = call.admin().create_topic(topic).await?;
    let answer = HttpResponse::json(&TopicChangeJson {
        name: &name,
        id: made.topic_id,
        partitions: made.placements.len(),
        created: Some(made.created),
        dry_run,
    });
    Ok(answer.with_status(if made.created && !dry_run {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    }))
}

pub async fn describe(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::json(&TopicJson::with_defaults(
        &call.admin().describe_topic(call.name()).await?,
    )))
}

pub async fn alter(mut call: Call) -> HttpResult {
    let dry_run = call.query.switch("dry_run")?;
    let admin = admin_for_id(&mut call)?;
    let mut wanted = settings(parsed(&mut call).await?)?;
    let number = |text: String| {
        text.parse().map_err(|_| Problem::invalid("replicas must be a number, such as 3"))
    };
    let replicas: Option<u32> = wanted.remove("replicas").map(number).transpose()?;
    let would_delete =
        if dry_run { DeletionJson::of(&admin, call.name(), &wanted).await } else { None };
    let config = match replicas {
        Some(replicas) => {
            admin.change_replicas(call.name(), replicas, wanted, dry_run).await?.config
        }
        None => admin.alter_topic(call.name(), wanted, dry_run).await?,
    };
    Ok(HttpResponse::json(&AlteredTopicJson {
        name: call.name(),
        config: SettingsJson(config),
        replicas,
        dry_run,
        would_delete,
    }))
}

/// With the parameter `id`, it changes no newer topic of the same name.
fn admin_for_id(call: &mut Call) -> Result<dlog_client::Admin, Problem> {
    Ok(match call.query.number("id", 1..=u64::MAX)? {
        Some(id) => call.admin().only_topic(dlog_core::TopicId(id)),
        None => call.admin(),
    })
}

pub async fn delete(mut call: Call) -> HttpResult {
    let dry_run = call.query.switch("dry_run")?;
    let admin = admin_for_id(&mut call)?;
    call.query.end()?;
    let deleted = admin.delete_topic(call.name(), dry_run).await?;
    let id = deleted.topic_id;
    let partitions = deleted.partitions as usize;
    Ok(HttpResponse::json(&TopicChangeJson {
        name: call.name(),
        id,
        partitions,
        created: None,
        dry_run,
    }))
}

/// The partitions of the path's topic, or of all topics.
pub async fn partitions(mut call: Call) -> HttpResult {
    let wanted = ListPartitionsRequest {
        troubled: call.query.switch("troubled")?,
        skip: call.query.number("skip", 0..=u32::MAX)?.unwrap_or(0),
        limit: call.query.number("limit", 1..=u32::MAX)?.unwrap_or(0),
        ..ListPartitionsRequest::default()
    };
    call.query.end()?;
    let found =
        call.admin().list_partitions(call.names.first().map(String::as_str), wanted).await?;
    Ok(HttpResponse::json(&PartitionJson::list(&found.topics)).with(TOTAL, found.total))
}

pub async fn offsets(mut call: Call) -> HttpResult {
    let at = call.query.read("at", |text| units::moment_ms(text, units::now_ms()))?;
    call.query.end()?;
    let wanted = OffsetsQuery { at: at.map(TimestampMs), ..OffsetsQuery::default() };
    let found = call.admin().offsets(call.name(), &[], wanted).await?;
    Ok(HttpResponse::json(&Vec::from_iter(found.iter().map(OffsetsJson::new))))
}

pub async fn tier(call: Call) -> HttpResult {
    call.query.end()?;
    let found = call.admin().describe_tier(Some(call.name())).await?;
    Ok(HttpResponse::json(&Vec::from_iter(found.iter().map(TierJson::new))))
}
