//! Writes and reads the catalogue's notes on copied topics.

use crate::api::admin;
use crate::api::cluster::metadata::Metadata;
use crate::state::context::NodeContext;
use dlog_core::TopicId;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::COMMAND_BYTES_MAX;
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1;
use dlog_replication::catalogue::CopyInfo;
use dlog_replication::command::{CopyLoss, CopyNote, NoteCopies};
use dlog_replication::{Catalogue, CommandBody};
use std::sync::Arc;
use tokio::time::Instant;

/// Stores notes. They come every few seconds, so they stay out of the audit log.
///
/// # Errors
/// `permission_denied` for a topic, after the others were noted.
pub async fn note(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: v1::NoteCopiesRequest,
) -> Result<v1::NoteCopiesResponse, ErrorDetail> {
    // An age counts back from the request's arrival, not from the end of the waits below.
    let now_ms = wall_clock().0;
    if request.notes.iter().any(|note| context.catalogue().topic(TopicId(note.topic_id)).is_none())
    {
        Metadata::new(Arc::clone(context)).catch_up(Instant::now()).await?;
    }
    let catalogue = context.catalogue();
    let mut notes = Vec::new();
    let mut result = Ok(v1::NoteCopiesResponse {});
    for note in request.notes {
        let is_there = catalogue
            .topic(TopicId(note.topic_id))
            .is_some_and(|topic| topic.name.as_str() == note.topic);
        match caller.may(Permission::topic(Operation::AlterConfigs, &note.topic)) {
            Ok(()) => notes.extend(is_there.then(|| stored(note, now_ms))),
            Err(error) => result = Err(error),
        }
    }
    if !notes.is_empty() {
        let body = CommandBody::NoteCopies(NoteCopies { now_ms, notes });
        if body.encoded_len() > COMMAND_BYTES_MAX / 2 {
            return Err(invalid_argument("the notes are larger than 1 MiB; send fewer at once"));
        }
        admin::execute_unaudited(context, body).await?;
    }
    result
}

/// The notes on the topics that the caller may see.
///
/// # Errors
/// Those of group 0.
pub async fn describe(
    context: &Arc<NodeContext>,
    caller: &Caller,
) -> Result<v1::DescribeCopiesResponse, ErrorDetail> {
    Metadata::new(Arc::clone(context)).catch_up(Instant::now()).await?;
    let catalogue = context.catalogue();
    let seen = catalogue.copies().filter(|(name, _)| caller.sees_topic(name));
    Ok(v1::DescribeCopiesResponse {
        copies: seen.map(|(name, info)| described(&catalogue, name, info)).collect(),
        now_ms: wall_clock().0,
    })
}

fn stored(note: v1::CopyNote, now_ms: i64) -> CopyNote {
    let loss = |v1::CopyLoss { partition, from, to, is_skipped }| CopyLoss {
        partition,
        from,
        to,
        is_skipped,
    };
    CopyNote {
        topic: note.topic_id,
        current_ms: note.age_ms.map_or(0, |age| now_ms.saturating_sub_unsigned(age).max(1)),
        ends: note.ends,
        losses: note.losses.into_iter().map(loss).collect(),
        forgotten: note.forgotten.into_iter().map(loss).collect(),
        is_restored: note.is_restored,
    }
}

fn described(catalogue: &Catalogue, name: &str, info: &CopyInfo) -> v1::CopyDescription {
    let loss = |&CopyLoss { partition, from, to, is_skipped }| v1::CopyLoss {
        partition,
        from,
        to,
        is_skipped,
    };
    v1::CopyDescription {
        topic: name.to_owned(),
        topic_id: info.topic,
        created_ms: catalogue.topic(TopicId(info.topic)).map_or(0, |topic| topic.requested_at.0),
        current_ms: info.current_ms,
        longest_wait_ms: info.longest_wait_ms,
        ends: info.ends.clone(),
        losses: info.losses.iter().map(loss).collect(),
        promoted_from: info.promoted_from.clone(),
    }
}
