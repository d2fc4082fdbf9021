//! Runs a [`ConditionalWrite`] on a partition's leader.

use super::{entry_of, find, look, registry_audit, rejected};
use crate::api::admission::Origin;
use crate::api::append::{Acked, Submission, check, hand_over};
use crate::cluster::audit;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::table::{Condition, ConditionalWrite, Seen, changes};
use dlog_core::{BatchHeader, Codec, Offset};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Appends a batch if the condition holds, and otherwise returns what is there instead. No proposal
/// is made after `decide_by`, so that a write that has only waited is known to be rejected.
///
/// # Errors
/// Those of any append, and for a key those of [`get`](super::get).
pub async fn append_if(
    context: &Arc<NodeContext>,
    caller: &Caller,
    submission: Submission,
    (condition, is_retry): (Condition, bool),
    decide_by: Instant,
) -> Result<Result<Acked, Seen>, ErrorDetail> {
    let what = matches!(condition, Condition::End(_))
        .then(|| registry_audit::describe(&submission.batch))
        .flatten();
    let append = check_and_append(context, caller, submission, (condition, is_retry), decide_by);
    audit::record(context, caller, what, append, Result::is_ok).await
}

async fn check_and_append(
    context: &NodeContext,
    caller: &Caller,
    mut submission: Submission,
    (condition, is_retry): (Condition, bool),
    decide_by: Instant,
) -> Result<Result<Acked, Seen>, ErrorDetail> {
    let is_on_key = !matches!(condition, Condition::End(_));
    if is_on_key {
        find(context, caller, &submission.topic, |_| submission.partition.0).await?;
    }
    let (mut checked, header) =
        check(context, caller, &submission).map_err(|refusal| refusal.error)?;
    checked.origin = Origin::Producer;
    let admitted = checked.admit(context, header, submission.batch.clone(), decide_by).await?;
    let key = is_on_key.then(|| only_key(&submission.batch)).transpose()?;
    submission.batch = admitted;
    let mut write = ConditionalWrite::new(condition, key.as_deref(), is_retry);
    let (replica, progress) = context.leading_replica(checked.log)?;
    // The first lookup may use an index that lags: the replica refuses the write if this key has
    // changed since. Only an open transaction makes it wait.
    let looks_at_once = is_on_key && progress.open_from.is_none();
    let mut end = if looks_at_once { Offset::ZERO } else { progress.high_watermark };
    let mut changes = replica.watch();
    loop {
        let seen = tokio::select! {
            biased;
            seen = see(context, &replica, key.clone(), end, decide_by) => seen?,
            // What this leader has appended may never be committed.
            _ = changes.wait_for(|now| (now.term, now.role) != (progress.term, progress.role)) => {
                return Err(ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Replication, "the leader has changed"));
            }
        };
        let Some(guard) = write.guard(seen) else {
            end = replica.read_index(decide_by).await.map_err(rejected)?;
            continue;
        };
        checked.guard = Some(guard);
        match hand_over(context, submission.clone(), checked.clone(), None, None)?.decided().await?
        {
            Ok(acked) => return Ok(Ok(acked)),
            Err(_) if !guard.holds => return write.conflict(seen).map(Err),
            Err(_) if Instant::now() >= decide_by => return Err(undecided()),
            Err(look_to) => end = look_to,
        }
    }
}

fn only_key(batch: &Bytes) -> Result<Bytes, ErrorDetail> {
    let is_single = BatchHeader::decode(batch)
        .is_ok_and(|it| it.record_count == 1 && it.codec() == Codec::None);
    let change = is_single.then(|| changes(batch, Offset::ZERO).next()).flatten();
    Ok(change
        .ok_or_else(|| {
            invalid_argument("a condition on a key needs one record, without compression")
        })?
        .0)
}

/// Looks at a key, or at the log's end, once the records below `end` are committed.
async fn see(
    context: &NodeContext,
    replica: &ReplicaHandle,
    key: Option<Bytes>,
    end: Offset,
    deadline: Instant,
) -> Result<Seen, ErrorDetail> {
    if let Some(key) = key {
        let (entry, end) =
            look(context, replica, end, deadline, move |view| entry_of(view, &key)).await?;
        return Ok(Seen { revision: entry.map(|entry| Offset(entry.revision)), end });
    }
    match timeout_at(deadline, replica.watch().wait_for(|now| now.high_watermark >= end)).await {
        Ok(Ok(now)) => Ok(Seen { revision: None, end: now.high_watermark }),
        _ => Err(undecided()),
    }
}

fn undecided() -> ErrorDetail {
    let text = "the condition depends on other writes that were not committed in time; try again";
    ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Replication, text)
}
