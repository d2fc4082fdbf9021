//! The calls that return records.

use super::answer::{Answer, Answered, BYTES, EVENTS, JSON, LINES};
use super::cursor::{Shape, Wish};
use super::page::{self, Page, left};
use super::problem::Problem;
use super::query::Query;
use super::routes::Call;
use super::search::Filter;
use super::span::{Bookmark, POSITIONS_MAX, Span};
use super::{follow, names};
use crate::format::records::range::{From, To};
use dlog_core::error::ErrorCode;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use serde_json::json;
use std::sync::Arc;
use tonic::codegen::http::StatusCode;

/// Records in a page if the request gives no number.
const COUNT_DEFAULT: usize = 100;
const COUNT_MAX: usize = 1000;

fn shape(query: &mut Query) -> Result<Shape, Problem> {
    Ok(query.number("value_max", 0..=usize::MAX)?.map_or(Shape::Json, Shape::Cut))
}

/// Returns a page of records, or a stream if the request accepts one.
pub async fn records(mut call: Call) -> Answered {
    let (filter, shape) = (Filter::take(&mut call.query)?, shape(&mut call.query)?);
    let wish = Wish { topic: call.name().to_owned(), filter, shape, newest_first: false };
    if names(&call.headers, "accept", EVENTS) {
        return follow::events(call, wish).await;
    }
    if names(&call.headers, "accept", LINES) {
        return follow::lines(call, wish).await;
    }
    let newest = call.query.number("newest", 1..=COUNT_MAX)?;
    let count = call.query.number("count", 1..=COUNT_MAX)?.into_iter().chain(newest).min().unwrap_or(COUNT_DEFAULT);
    let span = Span::take(&mut call.query, From::Earliest)?;
    call.query.end()?;
    let wish = Arc::new(Wish { newest_first: newest.is_some(), ..wish });
    let partitions_max = if wish.newest_first { page::PARTITIONS_MAX } else { POSITIONS_MAX };
    let (source, all) = span.find(&call, partitions_max).await?;
    let mut rest = all.clone();
    let page = source.confirm(&call, Page::read(&call, &wish, &mut rest, count).await).await?;
    let end_of = |ranges| source.bookmark(&call, ranges, |range| range.end);
    let mut more = match wish.newest_first {
        true => json!({"next": end_of(&rest), "end": end_of(&all)}),
        false => json!({"next": source.bookmark(&call, &rest, |range| range.start)}),
    };
    if left(&rest) > 0 {
        more["left"] = left(&rest).into();
    }
    if wish.filter.is_some() {
        more["searched"] =
            json!({"records": left(&all) - left(&rest), "until": page.reached, "complete": left(&rest) == 0});
    }
    let after = format!("],{}\n", &more.to_string()[1..]);
    Ok(Answer::of_text(JSON, page.join(&call, ["{\"records\":[", ",", &after]).await?))
}

/// Returns the record that the path names, with its time in the headers.
async fn one(call: Call, shape: Shape, kind: &'static str, after: &str) -> Answered {
    call.query.end()?;
    let (Ok(partition), Ok(offset)) = (call.names[1].parse(), call.names[2].parse::<u64>()) else {
        return Err(Problem::wrong("a record's path ends with its partition and its offset, like records/0/17"));
    };
    let (from, to) = (From::Offset(offset), Some(To::Offset(offset.saturating_add(1))));
    let span = Span { partitions: vec![partition], from, to, starts: Bookmark::default(), ends: Bookmark::default() };
    let wish = Arc::new(Wish { topic: call.name().to_owned(), shape, ..Wish::default() });
    let (source, mut ranges) = span.find(&call, 1).await?;
    let page = source.confirm(&call, Page::read(&call, &wish, &mut ranges, 1).await).await?;
    let Some(ms) = page.records.first().map(|found| found.timestamp) else {
        let text = format!("{}/{partition} has no record at offset {offset}", call.name());
        return Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::OffsetOutOfRange, text));
    };
    let answer = Answer::of_text(kind, page.join(&call, ["", "", after]).await?).with("dlog-timestamp", ms);
    Ok(
        match Timestamp::from_millisecond(ms).and_then(|time| DateTimePrinter::new().timestamp_to_rfc9110_string(&time))
        {
            Ok(date) if ms >= 0 => answer.with("last-modified", date),
            _ => answer,
        },
    )
}

pub async fn record(mut call: Call) -> Answered {
    let shape = shape(&mut call.query)?;
    one(call, shape, JSON, "\n").await
}

/// Returns the value of one record without changes. A browser saves it, and never shows it.
pub async fn value(call: Call) -> Answered {
    Ok(one(call, Shape::Value, BYTES, "").await?.with("content-disposition", "attachment"))
}
