//! The keys of a table. An entity tag is `"REVISION@TOPIC"`, so it matches in no later table of the
//! name.

mod events;

pub use events::{WATCH_TURNS, WATCHED_PARTITIONS_MAX};

use super::problem::{Extension, Problem};
use super::query::percent_decoded_bytes;
use super::response::{BYTES, EVENTS, HttpResponse, HttpResult};
use super::routes::{Call, within};
use super::{accept, header};
use bytes::Bytes;
use dlog_client::table::{If, ListOptions, Table};
use dlog_client::{Error, ErrorCode, ErrorReason, Offset, Outcome, ReadLevel};
use dlog_core::TopicId;
use dlog_core::limits::MIB;
use dlog_core::table::{PAGE_ENTRIES_MAX, check_key};
use dlog_format::records::envelope::Field;
use dlog_format::show::kv::{EntryJson, KeyWrittenJson, conflict_text};
use serde::Serialize;
use tonic::codegen::http::{HeaderMap, StatusCode};
use utoipa::ToSchema;

/// The values of `?read`.
pub const READ_LEVELS: &[&str] = &["linearizable", "committed"];
const LIMIT_DEFAULT: u32 = 100;
/// A page ends once its entries have this size.
const PAGE_BYTES: usize = MIB;

#[derive(Default, Serialize, ToSchema)]
#[schema(as = Keys)]
pub struct KeysJson {
    entries: Vec<EntryJson>,
    /// `after` for the next page; absent on the last one
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next: Option<Field>,
    /// The id of the table's topic. An entry's ETag is "REVISION@TOPIC_ID"
    topic_id: u64,
    /// How many keys were left out, because they are in the wrong partition; absent if none
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    misplaced: Option<u64>,
}

/// A revision, and its table if the tag names one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Tag(Offset, Option<TopicId>);

impl Tag {
    fn parse(text: &str) -> Option<Tag> {
        let inner =
            text.strip_prefix('"')?.strip_suffix('"').filter(|inner| !inner.contains('+'))?;
        let (revision, topic) = inner
            .split_once('@')
            .map_or((inner, None), |(revision, topic)| (revision, Some(topic)));
        Some(Tag(
            Offset(revision.parse().ok()?),
            topic.map(str::parse).transpose().ok()?.map(TopicId),
        ))
    }

    fn text(table: &Table, revision: Offset) -> String {
        format!("\"{revision}@{}\"", table.topic_id().0)
    }
}

/// Runs `act` on the path's table, and again if the cached metadata was stale.
async fn with_table<T, F: Future<Output = Result<T, Error>>>(
    call: &Call,
    act: impl Fn(Table) -> F,
) -> Result<(Table, T), Error> {
    call.with_topic(|| async {
        let table =
            call.caller.client.table_over(call.caller.producer.clone(), call.name()).await?;
        Ok((table.clone(), act(table).await?))
    })
    .await
}

fn key(call: &Call) -> Result<Bytes, Problem> {
    call.query.end()?;
    let key = percent_decoded_bytes(&call.names[1])
        .ok_or_else(|| Problem::invalid("the key isn't valid URL encoding"))?;
    check_key(&key).map(|()| key.into()).map_err(Problem::invalid)
}

fn level(call: &mut Call) -> Result<ReadLevel, Problem> {
    Ok(if call.query.choice("read", READ_LEVELS)? == "committed" {
        ReadLevel::Committed
    } else {
        ReadLevel::Linearizable
    })
}

pub async fn get(mut call: Call) -> HttpResult {
    let level = level(&mut call)?;
    let key = &key(&call)?;
    let (table, entry) =
        with_table(&call, |table| async move { table.with_read(level).get(key.clone()).await })
            .await?;
    let absent = || format!("table {} does not have this key", call.name());
    let entry = entry.ok_or_else(|| {
        Problem::of_reason(ErrorCode::InvalidArgument, ErrorReason::KeyNotFound, absent())
    })?;
    let current = [None, Some(table.topic_id())].map(|topic| Some(Tag(entry.revision, topic)));
    let is_current =
        |tag: &str| tag == "*" || current.contains(&Tag::parse(tag.trim_start_matches("W/")));
    let answer = if header(&call.headers, "if-none-match")
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .any(is_current)
    {
        HttpResponse::empty().with_status(StatusCode::NOT_MODIFIED)
    } else {
        HttpResponse::new(BYTES, entry.value).with("content-disposition", "attachment")
    };
    let answer = answer.with("etag", Tag::text(&table, entry.revision));
    Ok(answer.with("dlog-partition", entry.partition).with("dlog-timestamp", entry.timestamp.0))
}

pub async fn put(call: Call) -> HttpResult {
    write(call, true).await
}

pub async fn delete(call: Call) -> HttpResult {
    write(call, false).await
}

async fn write(mut call: Call, is_put: bool) -> HttpResult {
    let key = &key(&call)?;
    let (condition, topic) = condition(&call.headers, is_put)?;
    if is_put && call.headers.contains_key("content-range") {
        return Err(Problem::invalid(
            "a put replaces the whole value, so it takes no Content-Range",
        ));
    }
    let value = &if is_put { Some(call.body.whole().await?) } else { None };
    call.body.reserve_decoded(value.as_ref().map_or(0, Bytes::len)).await?;
    let change = with_table(&call, |table| async move {
        if topic.is_some_and(|topic| topic != table.topic_id()) {
            return Ok(Err(table.get(key.clone()).await?.map(|entry| entry.revision)));
        }
        Ok(table
            .change(key.clone(), value.clone(), condition)
            .await?
            .map_err(|conflict| conflict.revision))
    });
    let (table, result) = within(call.timeout, Outcome::Unknown, change).await?;
    let revision = result.map_err(|found| {
        Problem::condition_failed(conflict_text(found), Extension::Revision(found))
    })?;
    let answer = HttpResponse::json(&KeyWrittenJson::new(&table, key.clone(), revision));
    Ok(if is_put { answer.with("etag", Tag::text(&table, revision)) } else { answer })
}

/// The condition of a write. Any other form is refused, since to ignore it could overwrite a value.
fn condition(headers: &HeaderMap, is_put: bool) -> Result<(Option<If>, Option<TopicId>), Problem> {
    let all = |name| {
        Vec::from_iter(headers.get_all(name).iter().map(|value| value.to_str().unwrap_or_default()))
    };
    let condition = match (&all("if-match")[..], &all("if-none-match")[..]) {
        ([], []) => Some((None, None)),
        (["*"], []) => Some((Some(If::Exists), None)),
        ([tag], []) => {
            Tag::parse(tag).map(|Tag(revision, topic)| (Some(If::Revision(revision)), topic))
        }
        ([], ["*"]) if is_put => Some((Some(If::Absent), None)),
        _ => None,
    };
    let forms = "a write takes one condition: If-Match with an ETag, a revision in quotes or *, or \
                 for PUT If-None-Match: *";
    condition.ok_or_else(|| Problem::invalid(forms))
}

pub async fn list(mut call: Call) -> HttpResult {
    let mut options = ListOptions::default();
    options.prefix = call.query.bytes("prefix")?.unwrap_or_default().into();
    if accept::preferred(&call.headers) == EVENTS {
        return events::watch(call, options.prefix).await;
    }
    let limit = call.query.number("limit", 1..=PAGE_ENTRIES_MAX)?.unwrap_or(LIMIT_DEFAULT);
    options.after = call.query.bytes("after")?.unwrap_or_default().into();
    // One more entry shows whether this page is the last.
    (options.limit, options.values) = (Some(u64::from(limit) + 1), call.query.switch("values")?);
    let level = level(&mut call)?;
    call.query.end()?;
    let _permit = call.gateway.key_lists.acquire().await;
    let (_, page) =
        with_table(&call, |table| page(table.with_read(level), &options, limit as usize)).await?;
    Ok(HttpResponse::json(&page))
}

async fn page(table: Table, options: &ListOptions, limit: usize) -> Result<KeysJson, Error> {
    let mut listing = table.list(options.clone());
    let mut page = KeysJson::default();
    let mut last = None;
    let mut bytes = 0;
    while let Some(entry) = listing.next().await? {
        if page.entries.len() == limit || bytes >= PAGE_BYTES {
            page.next = Some(Field(last));
            break;
        }
        let headers = entry
            .headers
            .iter()
            .map(|header| header.key.len() + header.value.as_ref().map_or(0, Bytes::len));
        (last, bytes) = (
            Some(entry.key.clone()),
            bytes + entry.key.len() + entry.value.len() + headers.sum::<usize>(),
        );
        page.entries.push(EntryJson::new(entry, options.values));
    }
    Ok(KeysJson {
        topic_id: table.topic_id().0,
        misplaced: Some(listing.misplaced()).filter(|count| *count > 0),
        ..page
    })
}
