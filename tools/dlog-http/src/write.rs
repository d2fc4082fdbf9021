//! Appends records, with a result for each in the request's order.

mod layout;

use super::input::{self, NewRecord};
use super::lines;
use super::problem::{Extension, Problem, ResultJson};
use super::response::{HttpResponse, HttpResult};
use super::routes::{Call, is_outdated, within};
use bytes::Bytes;
use dlog_client::v1::ProduceOnceResponse;
use dlog_client::{Codec, Delivered, Error, Offset, Outcome, Record, Stage, TimestampMs};
use dlog_core::batch::BatchError;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{BatchBuilder, ProducerId, ProducerSequence, TopicId};
use dlog_format::records::schedule::{self, Schedule};
use dlog_format::show::kv::end_conflict_text;
use dlog_format::units;
use dlog_memory::heavy;
use layout::Layout;
use serde::Serialize;
use std::time::Duration;
use tonic::codegen::http::StatusCode;
use tonic::codegen::http::header::{IF_MATCH, IF_NONE_MATCH};
use utoipa::ToSchema;

/// The result of each record.
pub type Results = Vec<Result<Delivered, Problem>>;

/// What the parameters say of all records, whatever the layout.
#[derive(Clone, Copy)]
pub struct Common {
    partition: Option<u32>,
    schedule: Option<Schedule>,
}

impl Common {
    /// Turns a delay into a point in time, for the records that are appended next.
    pub async fn timed(self, call: &Call) -> Result<Common, Problem> {
        let (Some(Schedule::After(delay)), Some(clock)) = (self.schedule, &call.gateway.clock)
        else {
            return Ok(self);
        };
        let now = clock().await.map_err(Error::new)?;
        Ok(Common { schedule: Some(Schedule::At(now.plus(delay))), ..self })
    }

    /// Returns a warning if a record's time looks like a mistake.
    pub fn apply(self, given: &mut [NewRecord]) -> Option<String> {
        for (partition, record) in given.iter_mut() {
            *partition = self.partition.or(*partition);
            if let Some(schedule) = self.schedule {
                schedule.apply(record);
            }
        }
        given.iter().find_map(|(_, record)| schedule::warning_of(record))
    }
}

#[derive(Serialize, ToSchema)]
pub struct ProducerJson {
    producer: i64,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Written)]
pub struct WrittenJson {
    results: Vec<ResultJson>,
    /// Whether an earlier request had this producer and sequence. The results are then that
    /// request's, and nothing was written
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    duplicate: bool,
    /// What looks like a mistake, although the records were written
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warning: Option<String>,
}

/// Returns a new producer id.
pub async fn producer(call: Call) -> HttpResult {
    call.query.end()?;
    let (id, _) = call.admin().allocate_producer_ids(1).await?;
    Ok(HttpResponse::json(&ProducerJson { producer: id.0 }).with_status(StatusCode::CREATED))
}

/// Appends records. It succeeds only if all of them are on the disks of a majority.
pub async fn records(mut call: Call) -> HttpResult {
    if [IF_MATCH, IF_NONE_MATCH].iter().any(|name| call.headers.contains_key(name)) {
        return Err(Problem::invalid(
            "an append takes no If-Match or If-None-Match: give the parameter if_end, or write a \
             table's key with PUT /v1/topics/TOPIC/keys/KEY",
        ));
    }
    let layout = Layout::from_request(&call.headers, &mut call.query)?;
    let query = &mut call.query;
    let partition = query.number("partition", 0..=u32::MAX)?;
    let sequence = match (
        partition,
        query.number("producer", 0..=i64::MAX)?,
        query.number("sequence", 0..=i32::MAX)?,
    ) {
        (_, None, None) => None,
        (Some(partition), Some(id), Some(base_sequence)) => {
            Some((partition, ProducerSequence { id: ProducerId(id), epoch: 0, base_sequence }))
        }
        _ => {
            return Err(Problem::invalid(
                "producer, sequence and partition must be given together; POST /v1/producers gives \
                 an id",
            ));
        }
    };
    let if_end = call.query.number("if_end", 0..=Offset::MAX.0)?.map(Offset);
    let if_end = if_end.map(|end| {
        partition.zip(Some(end)).ok_or_else(|| Problem::invalid("if_end needs partition"))
    });
    let if_end = if_end.transpose()?;
    let schedule = match (
        call.query.read("delay", Schedule::after)?,
        call.query.read("deliver_at", Schedule::at)?,
    ) {
        (Some(_), Some(_)) => return Err(Problem::invalid("give either delay or deliver_at")),
        (after, at) => after.or(at),
    };
    call.query.end()?;
    let (body, decoded) = match layout {
        Layout::Lines(format) if sequence.is_none() && if_end.is_none() => {
            return lines::records(call, format, Common { partition, schedule }).await;
        }
        Layout::Lines(ref format) => {
            let text = lines::whole(&mut call.body).await?;
            let decoded = format.decoded_bytes(&text);
            (text, decoded)
        }
        Layout::Document(_) | Layout::Value(_) => {
            let body = call.body.whole().await?;
            let is_value = matches!(layout, Layout::Value(_));
            let decoded =
                if is_value { body.len() } else { input::decoded_bytes(&body, input::RECORDS_MAX) };
            (body, decoded)
        }
    };
    call.body.reserve_decoded(decoded).await?;
    let is_heavy = !matches!(layout, Layout::Value(_)) && heavy::is_heavy(decoded);
    // An error has a result for each record as well, so it is encoded there too.
    let work = async move {
        let answered =
            append_body(&call, body, layout, Common { partition, schedule }, sequence, if_end)
                .await;
        // The call's reservation covers the results until they have their own.
        answered.unwrap_or_else(Problem::into_response).counted(&call.gateway.memory.answers).await
    };
    Ok(heavy::run_if(is_heavy, work).await)
}

/// Appends the records of a whole body.
async fn append_body(
    call: &Call,
    body: Bytes,
    layout: Layout,
    common: Common,
    sequence: Option<(u32, ProducerSequence)>,
    if_end: Option<(u32, Offset)>,
) -> HttpResult {
    let mut given = match layout {
        Layout::Value(template) => vec![(None, Record { value: Some(body), ..template })],
        Layout::Document(unit) => input::document(&body, unit)?,
        Layout::Lines(format) => format.records(&body)?,
    };
    let warning = common.timed(call).await?.apply(&mut given);
    if let Some(place) = if_end {
        let sequence = sequence.map(|(_, sequence)| sequence);
        let (results, is_duplicate) = append_if(call, given, place, sequence).await?;
        return answer(&results, is_duplicate, warning);
    }
    let mut is_duplicate = false;
    let results = match sequence {
        Some((partition, sequence)) if !given.is_empty() => {
            let count = given.len() as u64;
            let appended = append_once(call, given, partition, sequence).await;
            is_duplicate = appended.as_ref().is_ok_and(|it| it.duplicate);
            let first = appended.map(|it| it.base_offset);
            (0..count)
                .map(|number| {
                    first
                        .clone()
                        .map(|first| Delivered { partition, offset: Offset(first + number) })
                })
                .collect()
        }
        _ => append(call, &given).await,
    };
    answer(&results, is_duplicate, warning)
}

/// Appends records through the caller's producer, whose own retries create no duplicates.
pub async fn append(call: &Call, given: &[NewRecord]) -> Results {
    let send = || async {
        let sent_to = call.admin().topic_id(call.name()).await.ok();
        let results = call.caller.producer.send_all(call.name(), given.to_vec()).await?.await;
        let Some(Err(first)) = results.first() else { return Ok(results) };
        let all_have =
            |test: fn(&Error) -> bool| results.iter().all(|one| one.as_ref().is_err_and(test));
        // The outcome of batches in flight is unknown, but whatever they wrote went with their
        // topic.
        if all_have(is_outdated)
            || (all_have(|error| error.code() == ErrorCode::UnknownTopic)
                && is_replaced(call, sent_to).await)
        {
            return Err(Error::new(ErrorDetail {
                outcome: Outcome::Rejected,
                ..first.detail().clone()
            }));
        }
        Ok(results)
    };
    match within(call.timeout, Outcome::Unknown, call.with_topic(send)).await {
        Ok(results) => results.into_iter().map(|result| result.map_err(Problem::from)).collect(),
        Err(problem) => vec![Err(problem); given.len()],
    }
}

/// Whether the topic with this id was deleted, and a newer one has its name.
async fn is_replaced(call: &Call, old: Option<TopicId>) -> bool {
    let admin = call.admin();
    admin.refresh_topic(call.name(), Duration::ZERO).await.is_ok()
        && admin.topic_id(call.name()).await.is_ok_and(|new| old.is_some_and(|old| new.0 > old.0))
}

/// Appends records as one batch that the leader deduplicates.
async fn append_once(
    call: &Call,
    given: Vec<NewRecord>,
    partition: u32,
    sequence: ProducerSequence,
) -> Result<ProduceOnceResponse, Problem> {
    let batch = batch_of(given, sequence)?;
    let admin = call.admin();
    let append = call.with_topic(|| admin.append_batch(call.name(), partition, batch.clone()));
    within(call.timeout, Outcome::Unknown, append).await
}

/// Appends the records as one batch, if the partition ends at this offset. Also returns whether an
/// earlier request has done so.
async fn append_if(
    call: &Call,
    given: Vec<NewRecord>,
    (partition, end): (u32, Offset),
    sequence: Option<ProducerSequence>,
) -> Result<(Results, bool), Problem> {
    if given.is_empty() {
        return Err(Problem::invalid("if_end needs at least one record"));
    }
    let admin = call.admin();
    let records = || given.iter().map(|(_, record)| record.clone()).collect();
    let append = call.with_topic(|| async {
        match sequence {
            Some(own) => {
                let batch = batch_of(given.clone(), own)?;
                let decided = admin.append_batch_if(call.name(), partition, end, batch).await?;
                Ok(decided.map(|appended| (Offset(appended.base_offset), appended.duplicate)))
            }
            None => {
                let decided = admin.append_if(call.name(), partition, end, records()).await?;
                Ok(decided.map(|first| (first, false)))
            }
        }
    });
    match within(call.timeout, Outcome::Unknown, append).await? {
        Ok((first, is_duplicate)) => {
            let delivered = |at| Ok(Delivered { partition, offset: first.plus(at) });
            Ok(((0..given.len() as u64).map(delivered).collect(), is_duplicate))
        }
        Err(conflict) => Err(Problem::condition_failed(
            end_conflict_text(conflict.end),
            Extension::End(conflict.end),
        )),
    }
}

fn batch_of(given: Vec<NewRecord>, sequence: ProducerSequence) -> Result<Bytes, Error> {
    let refused = |error: BatchError| Error::new(error.to_detail(Stage::Service));
    let mut builder = BatchBuilder::new(Codec::None);
    let now = TimestampMs(units::now_ms());
    builder.set_producer(Some(sequence));
    for (_, mut record) in given {
        if record.timestamp == TimestampMs::NONE {
            record.timestamp = now;
        }
        builder.push(&record).map_err(refused)?;
    }
    builder.build().map_err(refused)
}

/// Whether a record is in the log, or may be.
pub fn may_be_written(result: &Result<Delivered, Problem>) -> bool {
    !result.as_ref().is_err_and(|problem| problem.outcome() == Outcome::Rejected)
}

fn answer(results: &Results, duplicate: bool, warning: Option<String>) -> HttpResult {
    let list = results.iter().map(ResultJson::new).collect();
    match Problem::of_request(results.iter().filter_map(|result| result.as_ref().err())) {
        None => Ok(HttpResponse::json(&WrittenJson { results: list, duplicate, warning })),
        Some(problem) => Err(problem
            .after_writing(results.iter().any(may_be_written))
            .with(Extension::Results(list))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_503_only_if_no_record_was_written() {
        let (acked, refused) =
            (Ok(Delivered { partition: 0, offset: Offset(0) }), Err(Problem::unavailable("no")));
        let status = |results: [&Result<Delivered, Problem>; 2]| {
            answer(&results.map(Clone::clone).into(), false, None)
                .unwrap_or_else(Problem::into_response)
                .status
        };
        assert_eq!(status([&acked, &acked]), 200);
        assert_eq!(status([&refused, &refused]), 503);
        assert_eq!(status([&refused, &acked]), 504);
        assert_eq!(status([&refused, &Err(Problem::timed_out(Outcome::Unknown))]), 504);
    }
}
