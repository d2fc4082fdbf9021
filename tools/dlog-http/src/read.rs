//! The calls that return records.

use super::cursor::{ReadOptions, Shape};
use super::page::{self, Page, left};
use super::problem::Problem;
use super::recoveries::Recoveries;
use super::response::{BYTES, EVENTS, HttpResponse, HttpResult, JSON, LINES, json_line};
use super::routes::Call;
use super::span::{BOOKMARK_PARTITIONS_MAX, Span};
use super::{accept, follow, search};
use dlog_client::{ConsumerOptions, Filter, Selection};
use dlog_core::error::ErrorCode;
use dlog_format::records::doubts;
use dlog_format::records::format::RecordJson;
use dlog_format::records::range::{From, To};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use serde::Serialize;
use std::sync::Arc;
use tonic::codegen::http::StatusCode;
use utoipa::ToSchema;

/// Records in a page if the request gives no number.
const COUNT_DEFAULT: usize = 100;
pub const COUNT_MAX: usize = 1000;

#[derive(Serialize, ToSchema)]
#[schema(as = Page)]
pub struct PageJson<'a> {
    records: Vec<RecordJson<'a>>,
    /// The `from` of the next page; with newest, its `to`. 410 once the topic was deleted and
    /// created again
    next: String,
    /// With newest: the `from` of records that come later
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    end: Option<String>,
    /// The number of records after this page, if there are any
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    left: Option<u64>,
    /// True if `left` is only an upper bound, because compaction or transactions may have left gaps
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    compacted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, nullable = false)]
    searched: Option<SearchedJson>,
    /// If a search has found nothing: why a condition may not match what was meant. Also if `from`
    /// is after records that a forced recovery has lost
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct SearchedJson {
    records: u64,
    /// Milliseconds since 1970
    #[schema(required)]
    until: Option<i64>,
    complete: bool,
}

/// The options of a read as JSON. Takes the parameters that say how much of each value is wanted.
fn json_options(call: &mut Call, filter: Filter) -> Result<ReadOptions, Problem> {
    let value_max = call.query.number("value_max", 0..=usize::MAX)?;
    let no_values = call.query.switch("no_values")?;
    if no_values && value_max.is_some() {
        return Err(Problem::invalid("no_values and value_max contradict each other; give one"));
    }
    let selection =
        if no_values { Selection::new(filter).without_values() } else { Selection::new(filter) };
    let shape = value_max.map_or(Shape::Json, Shape::Truncated);
    Ok(ReadOptions { topic: call.name().to_owned(), selection, shape, ..ReadOptions::default() })
}

/// Returns a page of records, or a stream if the request accepts one.
pub async fn records(mut call: Call) -> HttpResult {
    let filter = search::filter(&mut call.query)?;
    let options = json_options(&mut call, filter)?;
    match accept::preferred(&call.headers) {
        EVENTS => return follow::events(call, options).await,
        LINES => return follow::lines(call, options).await,
        _ => {}
    }
    let newest = call.query.number("newest", 1..=COUNT_MAX)?;
    let count = call
        .query
        .number("count", 1..=COUNT_MAX)?
        .into_iter()
        .chain(newest)
        .min()
        .unwrap_or(COUNT_DEFAULT);
    let span = Span::take(&mut call.query, From::Earliest)?;
    call.query.end()?;
    let partitions_max =
        if newest.is_some() { page::PARTITIONS_MAX } else { BOOKMARK_PARTITIONS_MAX };
    let (source, all) = span.find(&call, partitions_max).await?;
    let selects_here = options.is_search() && source.may_have_gaps(&all);
    let options = Arc::new(ReadOptions { newest_first: newest.is_some(), selects_here, ..options });
    let mut rest = all.clone();
    let page = source.confirm(&call, Page::read(&call, &options, &mut rest, count).await).await?;
    let mut warnings = Vec::new();
    if page.records.is_empty() && page.scanned > 0 {
        let filter = &options.selection.filter;
        let partitions =
            all.iter().filter(|(_, range)| !range.is_empty()).map(|(partition, _)| *partition);
        let reading = ConsumerOptions {
            partitions: partitions.take(1).collect(),
            ..ConsumerOptions::new(call.name())
        };
        warnings.extend(filter.conditions().iter().filter_map(doubts::of_spelling));
        warnings.extend(doubts::of_values(&call.caller.client, filter, reading).await);
    }
    let end_of = |ranges| source.bookmark(ranges, |range| range.end);
    let recoveries = Recoveries::find(&call, &all).await?;
    warnings.extend(recoveries.warnings(call.name(), &all));
    let remaining = left(&rest) - recoveries.skipped(&rest);
    let frame = json_line(&PageJson {
        records: Vec::new(),
        next: if options.newest_first {
            end_of(&rest)
        } else {
            source.bookmark(&rest, |range| range.start)
        },
        end: options.newest_first.then(|| end_of(&all)),
        left: (remaining > 0).then_some(remaining),
        compacted: source.may_have_gaps(&rest).then_some(true),
        searched: options.is_search().then_some(SearchedJson {
            records: page.scanned,
            until: page.reached,
            complete: remaining == 0,
        }),
        warnings,
    });
    // The records were encoded while they were read, so their text goes into the empty list.
    let (before, after) = frame.split_at(frame.find(']').expect("the first field is a list"));
    Ok(HttpResponse::of_text(JSON, page.join(&call, [before, ",", after]).await?))
}

/// Returns the record that the path names, with its time in the headers.
async fn one(call: Call, options: ReadOptions, kind: &'static str, after: &str) -> HttpResult {
    call.query.end()?;
    let (Ok(partition), Ok(offset)) = (call.names[1].parse(), call.names[2].parse::<u64>()) else {
        return Err(Problem::invalid(
            "a record's path ends with its partition and its offset, like records/0/17",
        ));
    };
    let from = From::Offset(offset);
    let to = Some(To::Offset(offset.saturating_add(1)));
    let (starts, ends) = Default::default();
    let span = Span { partitions: vec![partition], from, to, starts, ends, is_linearizable: false };
    let options = Arc::new(options);
    let (source, mut ranges) = span.find(&call, 1).await?;
    let page = source.confirm(&call, Page::read(&call, &options, &mut ranges, 1).await).await?;
    let Some(ms) = page.records.first().map(|found| found.timestamp) else {
        let text = format!("{}/{partition} has no record at offset {offset}", call.name());
        return Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::OffsetOutOfRange, text));
    };
    let answer = HttpResponse::of_text(kind, page.join(&call, ["", "", after]).await?)
        .with("dlog-timestamp", ms);
    Ok(
        match Timestamp::from_millisecond(ms)
            .and_then(|time| DateTimePrinter::new().timestamp_to_rfc9110_string(&time))
        {
            Ok(date) if ms >= 0 => answer.with("last-modified", date),
            _ => answer,
        },
    )
}

pub async fn record(mut call: Call) -> HttpResult {
    let options = json_options(&mut call, Filter::default())?;
    one(call, options, JSON, "\n").await
}

/// Returns the value of one record without changes. A browser saves it, and never shows it.
pub async fn value(call: Call) -> HttpResult {
    let options = ReadOptions {
        topic: call.name().to_owned(),
        shape: Shape::Value,
        ..ReadOptions::default()
    };
    Ok(one(call, options, BYTES, "").await?.with("content-disposition", "attachment"))
}
