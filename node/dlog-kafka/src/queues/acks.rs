//! The acknowledgements in a ShareFetch or a ShareAcknowledge. A partition's apply whole or not at
//! all.

use super::sessions::Named;
use crate::{Broker, topic_ids};
use dlog_core::PartitionIndex;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_groups::queue::exchange::{Exchanged, Settlement, Span, Verdict};
use dlog_groups::request::Partition;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use kafka_protocol::ResponseError;
use std::collections::BTreeMap;

/// The first and the last offset, and one type for all or one for each.
pub type Batch<'a> = (i64, i64, &'a [i8]);

/// The partition that a request names, if the caller may read it.
pub fn find<'a>(
    broker: &Broker,
    catalogue: &'a Catalogue,
    (topic, index): Named,
) -> Result<(&'a TopicInfo, &'a PartitionInfo), ResponseError> {
    let topic = topic_ids::topic_of(broker.context().cluster_id(), topic)
        .and_then(|id| catalogue.topic(id));
    let topic =
        topic.filter(|topic| !topic.name.is_reserved()).ok_or(ResponseError::UnknownTopicId)?;
    let allowed = broker.caller.may(Permission::topic(Operation::Read, topic.name.as_str()));
    allowed.map_err(|_| ResponseError::TopicAuthorizationFailed)?;
    let partition = u32::try_from(index)
        .ok()
        .and_then(|index| catalogue.partition(topic.topic, PartitionIndex(index)));
    Ok((topic, partition.ok_or(ResponseError::UnknownTopicOrPartition)?))
}

/// The acknowledgements of one request, by partition.
pub struct Acks(BTreeMap<Named, Result<Vec<Settlement>, ResponseError>>);

impl Acks {
    pub fn new<'a>(
        broker: &Broker,
        holder: u64,
        may_renew: bool,
        all: impl Iterator<Item = (Named, Batch<'a>)>,
    ) -> Acks {
        let mut by_partition = BTreeMap::<Named, Vec<Batch<'_>>>::new();
        all.for_each(|(named, batch)| by_partition.entry(named).or_default().push(batch));
        let catalogue = broker.context().catalogue();
        let convert = |(named, batches): (Named, Vec<Batch<'_>>)| {
            let partition =
                find(broker, &catalogue, named).map(|(_, info)| (info.topic, info.index));
            let settlements = |partition| settlements(partition, holder, may_renew, &batches);
            (
                named,
                partition.and_then(|partition| {
                    settlements(partition).ok_or(ResponseError::InvalidRequest)
                }),
            )
        };
        Acks(by_partition.into_iter().map(convert).collect())
    }

    pub fn settlements(&self) -> Vec<Settlement> {
        self.0.values().flatten().flatten().cloned().collect()
    }

    /// The error code of each partition, given the coordinator's answer.
    pub fn results(self, answer: Result<&Exchanged, &ErrorDetail>) -> BTreeMap<Named, i16> {
        let result = |settlements: Vec<Settlement>| match answer {
            Ok(answer) => {
                let partition = settlements.first().map(|first| first.span.partition());
                let is_refused = answer
                    .refused
                    .iter()
                    .any(|refused| Some(refused.span.partition()) == partition);
                is_refused.then_some(ResponseError::InvalidRecordState)
            }
            Err(error) if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::GroupInUse) => {
                Some(ResponseError::InvalidRecordState)
            }
            // Java's client throws at the errors of a coordinator.
            Err(_) => Some(ResponseError::RequestTimedOut),
        };
        let results =
            self.0.into_iter().map(|(named, acks)| (named, acks.map_or_else(Some, result)));
        results.map(|(named, error)| (named, error.map_or(0, |error| error.code()))).collect()
    }
}

/// `None` if the batches are unordered, overlap, or have wrong types. A range is never expanded.
fn settlements(
    partition: Partition,
    holder: u64,
    may_renew: bool,
    batches: &[Batch<'_>],
) -> Option<Vec<Settlement>> {
    let mut all = Vec::<Settlement>::new();
    for (first, last, types) in batches {
        let mut first = u64::try_from(*first)
            .ok()
            .filter(|first| all.last().is_none_or(|before| before.span.end <= *first))?;
        let count = u64::try_from(*last).ok()?.checked_sub(first)? + 1;
        let each = match types.len() {
            1 => count,
            length => (length as u64 == count).then_some(1)?,
        };
        for same in types.chunk_by(|one, next| one == next) {
            let verdict = match same[0] {
                // A gap is an offset without a record.
                0 | 1 => Verdict::Accept,
                2 => Verdict::Release,
                3 => Verdict::Reject,
                4 if may_renew => Verdict::Renew,
                _ => return None,
            };
            let end = first + each * same.len() as u64;
            match all
                .last_mut()
                .filter(|before| before.span.end == first && before.verdict() == verdict)
            {
                Some(before) => before.span.end = end,
                None => {
                    all.push(Settlement::new(Span::new(partition, first..end), holder, verdict))
                }
            }
            first = end;
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spans(batches: &[Batch<'_>]) -> Option<Vec<(u64, u64, Verdict)>> {
        let all = settlements((dlog_core::TopicId(1), PartitionIndex(0)), 7, false, batches)?;
        Some(all.iter().map(|one| (one.span.first, one.span.end, one.verdict())).collect())
    }

    #[test]
    fn ranges_are_joined_and_never_expanded() {
        let expected =
            vec![(0, 3, Verdict::Accept), (3, 4, Verdict::Reject), (9, 1 << 63, Verdict::Release)];
        assert_eq!(spans(&[(0, 0, &[1]), (1, 3, &[1, 0, 3]), (9, i64::MAX, &[2])]), Some(expected));
    }

    #[test]
    fn malformed_batches_are_refused() {
        let wrong: [&[Batch<'_>]; 7] = [
            &[(1, 0, &[1])],
            &[(-1, 0, &[1])],
            &[(0, 2, &[1, 1])],
            &[(0, 0, &[])],
            &[(0, 0, &[4])],
            &[(0, 2, &[1]), (2, 3, &[1])],
            &[(5, 5, &[1]), (2, 3, &[1])],
        ];
        assert!(wrong.iter().all(|batches| spans(batches).is_none()));
    }
}
