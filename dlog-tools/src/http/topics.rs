//! Topics over HTTP.

use super::answer::{Answer, Answered};
use super::problem::Problem;
use super::query::Query;
use super::recent::{Hour, LIST_SAMPLES};
use super::routes::Call;
use crate::format::{show, units};
use dlog_client::v1::{ListPartitionsRequest, ListTopicsRequest, NodeStatsRequest};
use dlog_client::{NewTopic, OffsetsQuery, TimestampMs};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tonic::codegen::http::StatusCode;

/// The header with the length of the whole list of which the answer is a page.
pub const TOTAL: &str = "x-total-count";

/// The part of a list of topics or groups that a request wants.
pub struct Listing {
    pub prefix: String,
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
            after: query.one("after")?.unwrap_or_default(),
            sort: query.choice("sort", orders)?,
            limit: query.number("limit", 1..=u32::MAX)?.unwrap_or(u32::MAX),
            recent: query.switch("recent")?,
        };
        if listing.sort != orders[0] && !listing.after.is_empty() {
            return Err(Problem::wrong("only a list by name has further pages: leave out `sort` or `after`"));
        }
        query.end().map(|()| listing)
    }
}

/// The body of a request that creates a topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a topic: {\"name\":…,\"partitions\":…,\"replicas\":…,\"config\":{…}}")]
struct Wanted {
    name: String,
    #[serde(default)]
    partitions: u32,
    #[serde(default)]
    replicas: u32,
    #[serde(default)]
    config: BTreeMap<String, Value>,
}

/// Converts settings to text: `"7d"` and `604800000` are both valid.
fn settings(config: BTreeMap<String, Value>) -> Result<BTreeMap<String, String>, Problem> {
    let plain = |(key, setting): (String, Value)| {
        let text = match setting {
            Value::String(text) => text,
            Value::Null => String::new(),
            Value::Number(number) => number.to_string(),
            other => return Err(Problem::wrong(format!("{key} is {other}; a setting is text or a number"))),
        };
        let text = units::setting(&key, &text);
        Ok((key, text))
    };
    config.into_iter().map(plain).collect()
}

async fn parsed<T: DeserializeOwned>(call: &mut Call) -> Result<T, Problem> {
    call.query.end()?;
    let body = call.body.whole().await?;
    // Parsed JSON takes many times the memory of its text.
    if body.len() > 64 * 1024 || !body.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::wrong("the body is a JSON object of at most 64 KiB"));
    }
    serde_json::from_slice(&body).map_err(|error| Problem::wrong(error.to_string()))
}

pub async fn list(mut call: Call) -> Answered {
    let Listing { prefix, after, sort, limit, recent } = Listing::take(&mut call.query, &["name", "size", "rate"])?;
    let (admin, by_size, by_rate) = (call.admin(), sort == "size", sort == "rate");
    // No single node knows the rates, so that order is made here.
    let wanted = ListTopicsRequest {
        prefix,
        after,
        by_size,
        limit: if by_rate { 0 } else { limit },
        ..ListTopicsRequest::default()
    };
    let mut found = admin.page_of_topics(wanted).await?;
    let mut hour = None;
    if recent || by_rate {
        let topics =
            if by_rate { vec!["*".to_owned()] } else { found.topics.iter().map(|topic| topic.name.clone()).collect() };
        hour = Some(
            Hour::gather(&admin, NodeStatsRequest { topics, groups: Vec::new(), samples_max: LIST_SAMPLES }).await?,
        );
    }
    let written = |name: &str| hour.as_ref().map_or_else(Vec::new, |hour| hour.topic(name, |one| &one.records_in));
    if by_rate {
        // The last minute counts, so that rows don't change places with each sample.
        found.topics.sort_by_cached_key(|topic| Reverse(written(&topic.name).iter().rev().take(6).sum::<u64>()));
    }
    found.topics.truncate(limit as usize);
    let mut list = show::topic::list_json(&found.topics);
    for (at, topic) in found.topics.iter().enumerate() {
        list[at]["without_leader"] = topic.without_leader.into();
        list[at]["under_replicated"] = topic.under_replicated.into();
        if recent {
            list[at]["recent"] = written(&topic.name).into();
        }
    }
    Ok(Answer::json(&list).with(TOTAL, found.total))
}

pub async fn create(mut call: Call) -> Answered {
    let (dry_run, if_not_exists) = (call.query.switch("dry_run")?, call.query.switch("if_not_exists")?);
    let Wanted { name, partitions, replicas, config } = parsed(&mut call).await?;
    let topic =
        NewTopic { name: name.clone(), partitions, replicas, config: settings(config)?, if_not_exists, dry_run };
    let made = call.admin().create_topic(topic).await?;
    let answer = Answer::json(&json!({
        "name": name, "id": made.topic_id, "partitions": made.placements.len(), "created": made.created,
        "dry_run": dry_run,
    }));
    Ok(answer.with_status(if made.created && !dry_run { StatusCode::CREATED } else { StatusCode::OK }))
}

pub async fn describe(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::json(&show::topic::describe_json(&call.admin().describe_topic(call.name()).await?)))
}

pub async fn alter(mut call: Call) -> Answered {
    let dry_run = call.query.switch("dry_run")?;
    let wanted = settings(parsed(&mut call).await?)?;
    let config = call.admin().alter_topic(call.name(), wanted, dry_run).await?;
    Ok(Answer::json(&json!({"name": call.name(), "config": config, "dry_run": dry_run})))
}

pub async fn delete(mut call: Call) -> Answered {
    let dry_run = call.query.switch("dry_run")?;
    call.query.end()?;
    let deleted = call.admin().delete_topic(call.name(), dry_run).await?;
    Ok(Answer::json(&json!({
        "name": call.name(), "id": deleted.topic_id, "partitions": deleted.partitions, "dry_run": dry_run,
    })))
}

/// The partitions of the path's topic, or of all topics.
pub async fn partitions(mut call: Call) -> Answered {
    let wanted = ListPartitionsRequest {
        troubled: call.query.switch("troubled")?,
        skip: call.query.number("skip", 0..=u32::MAX)?.unwrap_or(0),
        limit: call.query.number("limit", 1..=u32::MAX)?.unwrap_or(0),
        ..ListPartitionsRequest::default()
    };
    call.query.end()?;
    let found = call.admin().page_of_partitions(call.names.first().map(String::as_str), wanted).await?;
    Ok(Answer::json(&show::topic::partitions_json(&found.topics)).with(TOTAL, found.total))
}

pub async fn offsets(mut call: Call) -> Answered {
    let at = call.query.read("at", |text| units::moment_ms(text, units::now_ms()))?;
    call.query.end()?;
    let wanted = OffsetsQuery { at: at.map(TimestampMs), ..OffsetsQuery::default() };
    let found = call.admin().offsets(call.name(), &[], wanted).await?;
    Ok(Answer::json(&found.iter().map(|one| show::topic::offsets_json(call.name(), one, false)).collect()))
}
