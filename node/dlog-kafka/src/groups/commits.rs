//! OffsetCommit, and TxnOffsetCommit, whose offsets count once their transaction commits.

use super::ask;
use super::committed_offsets::{catalogue, resolve};
use crate::partitions::partition_of;
use crate::{Broker, transactions};
use dlog_core::Term;
use dlog_core::transaction::InTransaction;
use dlog_groups::request::{Commit, CommittedOffset, Membership, Partition};
use dlog_groups::{Answer, GroupError, Request};
use dlog_node_runtime::auth::Operation;
use dlog_replication::Catalogue;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

/// From this version on, TxnOffsetCommit adds its group to the transaction.
const REGISTERS_SINCE: i16 = 5;

/// The offsets of a request, by topic and partition.
type Offsets<'a> = Vec<(&'a str, Vec<(i32, CommittedOffset)>)>;

/// The [`Offsets`] of either request. Their types differ, but have the same fields.
macro_rules! offsets {
    ($request:ident, $retention_ms:expr) => {
        Vec::from_iter($request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let metadata =
                    one.committed_metadata.as_ref().map(StrBytes::to_string).unwrap_or_default();
                let offset = one.committed_offset;
                let epoch = one.committed_leader_epoch;
                let retention_ms = $retention_ms;
                (
                    one.partition_index,
                    CommittedOffset { offset, epoch, metadata, retention_ms, ..Default::default() },
                )
            });
            (topic.name.as_str(), partitions.collect())
        }))
    };
}

pub async fn commit(broker: &Broker, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let from = Membership {
        group: request.group_id.to_string(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(StrBytes::to_string),
    };
    // Only versions 2 to 4 have the field. A client that has left it at 0 doesn't want its offsets
    // deleted.
    let offsets =
        offsets!(request, u64::try_from(request.retention_time_ms).ok().filter(|ms| *ms > 0));
    let mut results =
        store(broker, ApiKey::OffsetCommit, from, offsets, Request::Commit).await.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(requested, result)| {
            let response = OffsetCommitResponsePartition::default()
                .with_partition_index(requested.partition_index);
            response.with_error_code(result.err().map_or(0, |error| error.code()))
        });
        OffsetCommitResponseTopic::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

pub async fn stage(
    broker: &Broker,
    request: TxnOffsetCommitRequest,
    version: i16,
) -> TxnOffsetCommitResponse {
    let key = ApiKey::TxnOffsetCommit;
    let id = request.transactional_id.as_str();
    let from = Membership {
        group: request.group_id.to_string(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.as_ref().map(StrBytes::to_string),
    };
    let stage = |commit| Request::Stage {
        commit,
        transaction: InTransaction { id: id.into(), registers: version >= REGISTERS_SINCE },
        producer: transactions::producer(request.producer_id, request.producer_epoch),
        connected: (version < REGISTERS_SINCE).then(|| broker.age.accepted(broker.context())),
    };
    let results = match transactions::check_id(broker, Operation::Write, id).await {
        Ok(()) => store(broker, key, from, offsets!(request, None), stage).await,
        Err(error) => {
            broker.count_error(key, error.code());
            vec![Err(error); request.topics.iter().map(|topic| topic.partitions.len()).sum()]
        }
    };
    let mut results = results.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(requested, result)| {
            let error = result
                .err()
                .map_or(0, |error| transactions::in_version(key, version, error).code());
            let response = TxnOffsetCommitResponsePartition::default()
                .with_partition_index(requested.partition_index);
            response.with_error_code(error)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// Refuses an offset that was read in an earlier topic of this name. It would skip records of this
/// one.
fn check_epoch(
    catalogue: &Catalogue,
    partition: Partition,
    committed: &CommittedOffset,
) -> Result<Partition, ResponseError> {
    // Sarama sends epoch 0 with every commit. Offset 0 skips nothing, and Java commits it with the
    // old epoch after it has noticed the new topic, until it reads a record.
    if committed.epoch <= 0 || committed.offset == 0 {
        return Ok(partition);
    }
    let term = Term(committed.epoch.unsigned_abs().into());
    match catalogue.partition(partition.0, partition.1) {
        Some(info) if !catalogue.is_of_earlier_topic(info, term) => Ok(partition),
        _ => Err(ResponseError::UnknownTopicOrPartition),
    }
}

/// Sends the offsets of known partitions to the coordinator. Returns a result for every offset.
async fn store(
    broker: &Broker,
    key: ApiKey,
    from: Membership,
    offsets: Offsets<'_>,
    request: impl FnOnce(Commit) -> Request,
) -> Vec<Result<(), ResponseError>> {
    let group = from.group.clone();
    let knows_all = |catalogue: &Catalogue| {
        let mut topics = offsets.iter();
        topics.all(|(topic, all)| {
            all.iter().all(|(index, _)| partition_of(catalogue, topic, *index).is_some())
        })
    };
    let catalogue = catalogue(broker, key, &group, knows_all).await;
    let mut known: Vec<Result<Partition, ResponseError>> = Vec::new();
    for (topic, all) in &offsets {
        match &catalogue {
            Ok(catalogue) => {
                let partitions =
                    resolve(broker, key, catalogue, topic, all.iter().map(|(index, _)| *index));
                let offsets = partitions.into_iter().zip(all);
                known
                    .extend(offsets.map(|(partition, (_, offset))| {
                        check_epoch(catalogue, partition?, offset)
                    }));
            }
            Err(error) => known.extend(vec![Err(*error); all.len()]),
        }
    }
    let requested = offsets.into_iter().flat_map(|(_, all)| all).zip(&known);
    let positions: Vec<_> =
        requested.filter_map(|((_, offset), partition)| Some((partition.ok()?, offset))).collect();
    // Even an empty commit would create the group.
    let answer = if positions.is_empty() {
        Ok(Answer::Committed(Vec::new()))
    } else {
        ask(broker, key, &group, request(Commit { from, positions })).await
    };
    let mut results = match &answer {
        Ok(Answer::Committed(results)) => results.iter(),
        _ => [].iter(),
    };
    let result = |partition: Result<Partition, ResponseError>| match (&partition, &answer) {
        (Err(error), _) | (_, Err(error)) => Err(*error),
        (Ok(_), Ok(_)) => match results.next() {
            // The partition has moved, and its new owner commits it. Any error would make the
            // client give up its other partitions too.
            Some(Err(GroupError::NotOwner)) => Ok(()),
            Some(result) => result.as_ref().copied().map_err(super::number),
            None => Err(ResponseError::UnknownServerError),
        },
    };
    known.into_iter().map(result).collect()
}
