//! Moves a group's committed offsets, as `dlog group seek` does.

use super::problem::Problem;
use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use super::topics::parsed_within;
use dlog_core::limits::MIB;
use dlog_format::records::range::From;
use dlog_format::records::seeking::{self, Move};
use dlog_format::units;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A change of a group's committed offsets in one topic
#[derive(Serialize, ToSchema)]
#[schema(as = GroupSeek)]
pub struct SeekJson {
    group: String,
    topic: String,
    partitions: Vec<MoveJson>,
    dry_run: bool,
}

/// The change in one partition
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = OffsetChange)]
struct MoveJson {
    partition: u32,
    /// The committed offset before; null if there was none
    #[schema(required)]
    from: Option<u64>,
    to: u64,
    /// For a queue: the most finished jobs that it delivers again; left out if there are none
    #[serde(skip_serializing_if = "Option::is_none")]
    redelivered: Option<u64>,
}

/// What a seek with `planned` reads of a dry run's answer.
#[derive(Deserialize)]
struct PlanJson {
    partitions: Vec<MoveJson>,
}

pub async fn seek(mut call: Call) -> HttpResult {
    let missing = || Problem::invalid("write group/seek?name=billing&topic=orders&to=earliest");
    let group = call.query.one("name")?.filter(|name| !name.is_empty()).ok_or_else(missing)?;
    let topic = call.query.one("topic")?.ok_or_else(missing)?;
    let to =
        call.query.read("to", |text| From::parse(text, units::now_ms()))?.ok_or_else(missing)?;
    let partition = call.query.number("partition", 0..=u32::MAX)?;
    let dry_run = call.query.switch("dry_run")?;
    let mut planned = None;
    if call.query.switch("planned")? {
        let body: PlanJson = parsed_within(&mut call, MIB).await?;
        planned =
            Some(BTreeMap::from_iter(body.partitions.iter().map(|one| (one.partition, one.to))));
    }
    call.query.end()?;
    let mut moves = seeking::plan(&call.admin(), &group, &topic, partition.as_slice(), to).await?;
    if let Some(offsets) = planned {
        // `latest`, `-N` and a time may mean other offsets by now.
        moves.retain(|one| offsets.contains_key(&one.after.partition));
        moves.iter_mut().for_each(|one| one.move_to(offsets[&one.after.partition]));
    }
    let shown = |Move { before, after, redelivered, .. }: &Move| MoveJson {
        partition: after.partition,
        from: *before,
        to: after.offset,
        redelivered: Some(*redelivered).filter(|count| *count > 0),
    };
    let partitions = moves.iter().map(shown).collect();
    if !dry_run {
        call.admin()
            .set_positions(&group, moves.into_iter().map(|one| one.after).collect())
            .await?;
    }
    Ok(HttpResponse::json(&SeekJson { group, topic, partitions, dry_run }))
}
