//! Appends batches at their own offsets, for a mirror or a restore. See [`dlog_core::copy`].

pub mod notes;

use super::admission::Origin;
use super::append::{Checked, Submission, check_leader, hand_over};
use super::cluster::metadata::Metadata;
use super::lookup;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_core::copy::{BATCHES_MAX, GAP_MAX, closing_marker, end_after};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{Acks, BatchLimits, Offset, PartitionIndex, batch};
use dlog_node_runtime::auth::{Caller, Direction, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{CopyRequest, CopyResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Appends the batches of a request, or the first of them.
///
/// # Errors
/// `invalid_argument` if any batch is wrong; the error of the first batch if that isn't appended.
pub async fn append(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: CopyRequest,
) -> Result<CopyResponse, ErrorDetail> {
    let topic = TopicRef::try_from(request.topic.clone())?;
    let partition = PartitionIndex(request.partition);
    let deadline = Instant::now() + TIMEOUT;
    let find = || find(context, caller, &topic, &request);
    let mut checked = match find() {
        // The caller has just made the change that this node may lack.
        Err(error)
            if matches!(
                error.code,
                ErrorCode::UnknownTopic
                    | ErrorCode::UnknownPartition
                    | ErrorCode::Unsupported
                    | ErrorCode::UnsafeRefused
            ) =>
        {
            Metadata::new(Arc::clone(context)).catch_up(Instant::now()).await?;
            find()?
        }
        found => found?,
    };
    caller.check_quota(Direction::Produce)?;
    caller.charge(Direction::Produce, request.batches.iter().map(Bytes::len).sum());
    let mut batches = place(&request)?;
    for (_, batch) in &mut batches {
        if batch.len() > checked.class.batch_bytes_max() {
            let text = "a batch above 8 MiB needs a max.batch.bytes above that, set after the \
                        upgrade to 0.6";
            return Err(ErrorDetail::rejected(ErrorCode::BatchTooLarge, Stage::Admission, text));
        }
        let header = batch::BatchHeader::decode(batch).expect("`place` has validated it");
        *batch = checked.admit(context, header, batch.clone(), deadline).await?;
    }
    // All are queued before the first wait, so that they share a sync.
    let submitted = Vec::from_iter(batches.into_iter().map(|(after, batch)| {
        let submission = Submission {
            topic: topic.clone(),
            partition,
            batch,
            acks: Acks::Quorum,
            transaction: None,
            deadline,
        };
        checked.after = Some(after);
        hand_over(context, submission, checked.clone(), None, None)
    }));
    let mut end = request.after;
    for one in submitted {
        match async { one?.acked().await }.await {
            Ok(acked) => end = acked.last_offset.0 + 1,
            Err(error) if end == request.after => return Err(error),
            Err(_) => break,
        }
    }
    Ok(CopyResponse { end })
}

fn find(
    context: &NodeContext,
    caller: &Caller,
    topic: &TopicRef,
    request: &CopyRequest,
) -> Result<Checked, ErrorDetail> {
    let catalogue = context.catalogue();
    lookup::check_permission(caller, Operation::Write, &catalogue, topic)?;
    let topic = lookup::topic_for(caller, Operation::AlterConfigs, &catalogue, topic)?;
    let log = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?.log;
    check_leader(context, &catalogue, log)?;
    let text = match topic.settings.mirrors().unwrap_or_default() {
        source if source == request.source => {
            return Ok(Checked::new(&catalogue, topic, log, Origin::Backup));
        }
        "" => format!("{} is promoted, or is no mirror", topic.name),
        source => format!("{} is a mirror of {source}", topic.name),
    };
    Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Admission, text))
}

/// Each batch with the end that it expects, and last the marker if one is needed.
fn place(request: &CopyRequest) -> Result<Vec<(Offset, Bytes)>, ErrorDetail> {
    if request.batches.len() > BATCHES_MAX {
        return Err(invalid_argument(format!(
            "a copy has at most {BATCHES_MAX} batches in one call"
        )));
    }
    let mut placed = Vec::new();
    let mut end = Offset(request.after);
    for batch in &request.batches {
        let wrong = move |why: &str| {
            invalid_argument(format!("the batch after offset {end} can't be copied: {why}"))
        };
        let header =
            batch::validate(batch, BatchLimits::HARD).map_err(|error| wrong(&error.to_string()))?;
        if header.producer().is_some() || header.is_control() || header.attributes.delete_horizon {
            return Err(wrong("it has a producer or a delete horizon, or is a marker"));
        }
        placed.push((end, batch.clone()));
        end = end_after(end, &header)
            .ok_or_else(|| wrong("it begins earlier, or more than 2^31 offsets later"))?;
    }
    match request.end.checked_sub(end.0) {
        Some(0) => {}
        Some(..=GAP_MAX) if request.end <= Offset::MAX.0 => {
            placed.push((end, closing_marker(Offset(request.end))))
        }
        _ => {
            return Err(invalid_argument(format!(
                "`end` must be {end}, or at most 2^31 offsets later"
            )));
        }
    }
    Ok(placed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch_of;
    use dlog_core::Term;

    fn expected_ends(after: u64, batches: Vec<Bytes>, end: u64) -> Option<Vec<u64>> {
        let placed = place(&CopyRequest { after, batches, end, ..CopyRequest::default() }).ok()?;
        Some(placed.iter().map(|(after, _)| after.0).collect())
    }

    #[test]
    fn batches_must_rise_within_the_longest_gap() {
        let at = |offset| batch::stamp(&batch_of(1, 1), Offset(offset), Term::ZERO, None);
        assert_eq!(expected_ends(3, vec![at(3), at(9)], 10), Some(vec![3, 4]));
        assert_eq!(expected_ends(3, vec![at(9)], 20), Some(vec![3, 10]));
        for (after, batches, end) in [
            (3, vec![at(2)], 3),
            (0, vec![at(5), at(5)], 6),
            (0, vec![at(5)], 5),
            (0, vec![at(GAP_MAX + 1)], GAP_MAX + 2),
            (0, vec![], GAP_MAX + 1),
            (u64::MAX - 1, vec![], u64::MAX),
            (Offset::MAX.0, vec![at(Offset::MAX.0)], Offset::MAX.0 + 1),
            (0, vec![closing_marker(Offset(1))], 1),
        ] {
            assert_eq!(expected_ends(after, batches, end), None, "from {after} to {end}");
        }
    }
}
