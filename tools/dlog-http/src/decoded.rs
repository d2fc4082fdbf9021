//! The call that returns records with their keys and values decoded. The gateway reads the records
//! and the texts of their schemas, and a [`child`] process does the rest.

pub mod child;

use super::cursor::ReadOptions;
use super::page::{Page, Ranges, left};
use super::problem::Problem;
use super::response::{HttpResponse, HttpResult, JSON};
use super::routes::Call;
use super::span::Span;
use super::{TIMEOUT, page};
use child::{Job, Stored};
use dlog_core::error::ErrorCode;
use dlog_core::limits::MIB;
use dlog_format::records::format::RecordJson;
use dlog_format::records::framing::Part;
use dlog_format::records::range::From;
use dlog_format::schemas::{Cause, Name, RegistryError};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tonic::codegen::http::StatusCode;
use utoipa::ToSchema;

pub const PLACES_MAX: usize = 100;
/// The most bytes of a request's records, and of its schemas.
const BYTES_MAX: usize = 16 * MIB;

#[derive(Serialize, ToSchema)]
#[schema(as = Decoded)]
pub struct DecodedJson<'a> {
    /// In the order of `at`; null for a record that is gone
    records: Vec<Option<RecordJson<'a>>>,
}

/// A partition and an offset.
type Place = (u32, u64);

fn places(text: &str) -> Result<Vec<Place>, String> {
    let place = |text: &str| {
        text.split_once(':').and_then(|(partition, at)| partition.parse().ok().zip(at.parse().ok()))
    };
    let all = text.split(',').take(PLACES_MAX + 1).map(place).collect::<Option<Vec<_>>>();
    let wrong =
        || format!("write up to {PLACES_MAX} partitions with an offset each, like 0:17,1:5");
    all.filter(|all| all.len() <= PLACES_MAX).ok_or_else(wrong)
}

pub async fn records(mut call: Call) -> HttpResult {
    let places = call
        .query
        .read("at", places)?
        .ok_or_else(|| Problem::invalid("at is missing; write it like 0:17,1:5"))?;
    let value_max = call.query.number("value_max", 0..=usize::MAX)?;
    call.query.end()?;
    let _turn = page::wait_for(&call.gateway.decodings, "requests that decode").await?;
    let found = read(&call, &BTreeSet::from_iter(places.iter().copied())).await?;
    let records = Vec::from_iter(places.iter().filter_map(|place| found.get(place).cloned()));
    if records.iter().map(Stored::bytes).sum::<usize>() > BYTES_MAX {
        return Err(too_large());
    }
    let schemas = schemas(&call, &records).await?;
    let proto_path = call.gateway.registry.proto_path.clone();
    let job = Job { topic: call.name().to_owned(), value_max, proto_path, schemas, records };
    let mut answers = child::run(&call.gateway, job).await?.into_iter();
    let answer =
        |place| found.get(place).and_then(|_| answers.next()).unwrap_or_else(|| b"null".to_vec());
    let answers = Vec::from_iter(places.iter().map(answer)).join(&b',');
    Ok(HttpResponse::new(JSON, [b"{\"records\":[", &answers[..], b"]}\n"].concat()))
}

fn too_large() -> Problem {
    Problem::too_large(&format!(
        "these records have more than {} MiB; ask for fewer",
        BYTES_MAX / MIB
    ))
}

/// The records that are still there. Neighbours are read together, since they often share a batch.
async fn read(call: &Call, places: &BTreeSet<Place>) -> Result<BTreeMap<Place, Stored>, Problem> {
    let partitions =
        Vec::from_iter(BTreeSet::from_iter(places.iter().map(|(partition, _)| *partition)));
    let (starts, ends) = Default::default();
    let span =
        Span { partitions, from: From::Earliest, to: None, starts, ends, is_linearizable: false };
    let (source, present) = span.find(call, PLACES_MAX).await?;
    let mut runs: Vec<(u32, Range<u64>)> = Vec::new();
    for &(partition, offset) in
        places.iter().filter(|(partition, offset)| present[partition].contains(offset))
    {
        match runs.last_mut() {
            Some((last, run)) if (*last, run.end) == (partition, offset) => run.end += 1,
            _ => runs.push((partition, offset..offset + 1)),
        }
    }
    let options = Arc::new(ReadOptions { topic: call.name().to_owned(), ..ReadOptions::default() });
    let mut found = BTreeMap::new();
    let mut bytes = 0;
    while !runs.is_empty() {
        // A page takes one run of each partition.
        let mut ranges = Ranges::new();
        runs.retain(|(partition, run)| {
            *ranges.entry(*partition).or_insert_with(|| run.clone()) != *run
        });
        while left(&ranges) > 0 {
            let page = source
                .confirm(call, Page::read(call, &options, &mut ranges, PLACES_MAX).await)
                .await?;
            for record in page.records {
                let stored: Stored =
                    serde_json::from_slice(&record.text).expect("a page has the JSON of records");
                bytes += stored.bytes();
                found.insert((stored.partition, stored.offset), stored);
            }
            if bytes > BYTES_MAX {
                return Err(too_large());
            }
        }
    }
    Ok(found)
}

/// The texts of the records' schemas by their ids, or why one can't be had.
async fn schemas(call: &Call, records: &[Stored]) -> Result<child::Texts, Problem> {
    let registry =
        call.gateway.registry.open(call.caller.client.clone(), Some(TIMEOUT / 2), Box::new(drop));
    let ids = |stored: &Stored| {
        Part::BOTH.map(|part| part.frame(&stored.record()).map(|frame| (part, frame.id)))
    };
    let mut texts = child::Texts::new();
    let mut bytes = 0;
    for (part, id) in BTreeSet::from_iter(records.iter().flat_map(ids).flatten()) {
        let found = match registry.schema(&Name::in_topic(call.name(), part, id)).await {
            // Other bytes begin with a zero too, so a cluster without a registry isn't at fault.
            Err(RegistryError { cause: Cause::MissingTopic, message }) => {
                Err(message.replace("\nnext:", ";"))
            }
            answer => answer?.map(|found| (found.id, found.schema)),
        };
        bytes += found.as_ref().map_or(0, |(_, schema)| schema.bytes());
        if bytes > BYTES_MAX {
            return Err(too_large());
        }
        texts.insert(child::label(part, id), found);
    }
    Ok(texts)
}

impl std::convert::From<RegistryError> for Problem {
    fn from(RegistryError { cause, message }: RegistryError) -> Problem {
        let text = message.replace("\nnext:", ";");
        match cause {
            Cause::Forbidden => {
                Problem::new(StatusCode::FORBIDDEN, ErrorCode::PermissionDenied, text)
            }
            _ => Problem::unavailable(&text).without_next_step(),
        }
    }
}
