//! OffsetFetch and OffsetDelete: the committed offsets of groups. Kafka names topics, but dlog
//! stores their ids. So a topic that is created again under an old name has no committed offsets.

use super::ask;
use crate::Broker;
use crate::partitions::partition_of;
use dlog_core::TopicId;
use dlog_groups::request::{CommittedOffset, Partition};
use dlog_groups::{Answer, Request};
use dlog_node_coordinator::api::groups::finding::catalogue_for;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    ApiKey, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// From this version on, a request can name several groups.
const SEVERAL_SINCE: i16 = 8;
/// From this version on, there is an error for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;

/// Checks the permission on a topic that a kind of request needs.
fn check_topic(broker: &Broker, key: ApiKey, topic: &str) -> Result<(), ResponseError> {
    let operation = if key == ApiKey::OffsetFetch { Operation::Describe } else { Operation::Read };
    let allowed = broker
        .may(Permission::topic(operation, topic))
        .map_err(|_| ResponseError::TopicAuthorizationFailed);
    allowed.inspect_err(|error| broker.count_error(key, error.code()))
}

/// Finds partitions of a topic whose committed offsets the caller wants to change.
pub(super) fn resolve(
    broker: &Broker,
    key: ApiKey,
    catalogue: &Catalogue,
    topic: &str,
    indexes: impl Iterator<Item = i32>,
) -> Vec<Result<Partition, ResponseError>> {
    let allowed = check_topic(broker, key, topic);
    let find =
        |index| partition_of(catalogue, topic, index).ok_or(ResponseError::UnknownTopicOrPartition);
    indexes.map(|index| allowed.and_then(|()| find(index))).collect()
}

/// The requested partitions by topic; `None` means all with a committed offset.
type Wanted = Option<Vec<(TopicName, Vec<i32>)>>;

/// A partition's committed offset, if it has one.
type Position = Result<Option<CommittedOffset>, ResponseError>;

/// What was found of one topic.
struct TopicOffsets {
    topic: TopicName,
    partitions: Vec<(i32, Position)>,
}

impl TopicOffsets {
    fn refused((topic, indexes): (TopicName, Vec<i32>), error: ResponseError) -> TopicOffsets {
        TopicOffsets {
            topic,
            partitions: indexes.into_iter().map(|index| (index, Err(error))).collect(),
        }
    }
}

pub async fn fetch(
    broker: &Broker,
    request: OffsetFetchRequest,
    version: i16,
) -> OffsetFetchResponse {
    if version < SEVERAL_SINCE {
        let wanted: Wanted = request.topics.map(|all| {
            all.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
        });
        let named = wanted.clone();
        let (found, error) =
            match find(broker, &request.group_id, wanted, request.require_stable).await {
                Ok(found) => (found, 0),
                // Older versions have an error for each partition only.
                Err(error) if version < GROUP_ERROR_SINCE => (
                    named
                        .into_iter()
                        .flatten()
                        .map(|topic| TopicOffsets::refused(topic, error))
                        .collect(),
                    error.code(),
                ),
                Err(error) => (Vec::new(), error.code()),
            };
        let topics = found.into_iter().map(old_topic_response).collect();
        return OffsetFetchResponse::default().with_topics(topics).with_error_code(error);
    }
    let mut groups = Vec::new();
    for group in request.groups {
        let wanted = group.topics.map(|all| {
            all.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
        });
        let response = OffsetFetchResponseGroup::default();
        let response = match find(broker, &group.group_id, wanted, request.require_stable).await {
            Ok(found) => response.with_topics(found.into_iter().map(topic_response).collect()),
            Err(error) => response.with_error_code(error.code()),
        };
        groups.push(response.with_group_id(group.group_id));
    }
    OffsetFetchResponse::default().with_groups(groups)
}

fn old_topic_response(
    TopicOffsets { topic, partitions }: TopicOffsets,
) -> OffsetFetchResponseTopic {
    let partitions = partitions.into_iter().map(|(index, position)| {
        let (error, offset, epoch, metadata) = to_kafka(position);
        OffsetFetchResponsePartition::default()
            .with_error_code(error)
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(Some(metadata))
    });
    OffsetFetchResponseTopic::default().with_partitions(partitions.collect()).with_name(topic)
}

fn topic_response(TopicOffsets { topic, partitions }: TopicOffsets) -> OffsetFetchResponseTopics {
    let partitions = partitions.into_iter().map(|(index, position)| {
        let (error, offset, epoch, metadata) = to_kafka(position);
        OffsetFetchResponsePartitions::default()
            .with_error_code(error)
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(Some(metadata))
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect()).with_name(topic)
}

/// Converts a position to Kafka's error code, offset, epoch and metadata. If there is no committed
/// offset, the offset and the epoch are -1.
fn to_kafka(position: Position) -> (i16, i64, i32, StrBytes) {
    let error = position.as_ref().err().map_or(0, ResponseError::code);
    let none = || CommittedOffset { offset: -1, epoch: -1, ..CommittedOffset::default() };
    let CommittedOffset { offset, epoch, metadata, .. } =
        position.ok().flatten().unwrap_or_else(none);
    (error, offset, epoch, StrBytes::from_string(metadata))
}

/// Like [`catalogue_for`], with Kafka's error code. It first checks the permission on the group.
pub(super) async fn catalogue(
    broker: &Broker,
    key: ApiKey,
    group: &str,
    is_enough: impl FnOnce(&Catalogue) -> bool,
) -> Result<Arc<Catalogue>, ResponseError> {
    super::check_permission(broker, key, group)
        .inspect_err(|error| broker.count_error(key, error.code()))?;
    let found = catalogue_for(&broker.coordinators, &broker.metadata, group, is_enough).await;
    found
        .map_err(|error| super::not_here(&error))
        .inspect_err(|error| broker.count_error(key, error.code()))
}

/// With `only_stable`, a partition gets an error while a transaction may still change its offset.
async fn find(
    broker: &Broker,
    group: &str,
    wanted: Wanted,
    only_stable: bool,
) -> Result<Vec<TopicOffsets>, ResponseError> {
    let catalogue = catalogue(broker, ApiKey::OffsetFetch, group, |_| true).await?;
    let partitions = wanted.as_ref().map(|topics| {
        let known = |(topic, indexes): &(TopicName, Vec<i32>)| {
            indexes
                .iter()
                .filter_map(|index| partition_of(&catalogue, topic, *index))
                .collect::<Vec<_>>()
        };
        topics.iter().flat_map(known).collect()
    });
    let request = if only_stable {
        Request::StableOffsets { group: group.to_owned(), partitions }
    } else {
        Request::Offsets { group: group.to_owned(), partitions }
    };
    let (offsets, unstable) = match ask(broker, ApiKey::OffsetFetch, group, request).await? {
        Answer::Offsets(offsets) => (offsets, Vec::new()),
        Answer::StableOffsets { offsets, unstable } => (offsets, unstable),
        _ => return Err(ResponseError::UnknownServerError),
    };
    let offsets = offsets.into_iter().map(|(partition, offset)| (partition, Ok(Some(offset))));
    if !unstable.is_empty() {
        broker.count_error(ApiKey::OffsetFetch, ResponseError::UnstableOffsetCommit.code());
    }
    let unstable =
        unstable.into_iter().map(|partition| (partition, Err(ResponseError::UnstableOffsetCommit)));
    let known: BTreeMap<Partition, Position> = offsets.chain(unstable).collect();
    let Some(wanted) = wanted else {
        return Ok(by_topic(&catalogue, known)
            .into_iter()
            .filter(|found| broker.caller.sees_topic(&found.topic))
            .collect());
    };
    let find = |(topic, indexes): (TopicName, Vec<i32>)| {
        if let Err(error) = check_topic(broker, ApiKey::OffsetFetch, &topic) {
            return TopicOffsets::refused((topic, indexes), error);
        }
        let position = |index: i32| known.get(&partition_of(&catalogue, &topic, index)?).cloned();
        let partitions =
            indexes.into_iter().map(|index| (index, position(index).unwrap_or(Ok(None)))).collect();
        TopicOffsets { topic, partitions }
    };
    Ok(wanted.into_iter().map(find).collect())
}

fn by_topic(catalogue: &Catalogue, known: BTreeMap<Partition, Position>) -> Vec<TopicOffsets> {
    let mut topics: BTreeMap<TopicId, Vec<(i32, Position)>> = BTreeMap::new();
    for ((topic, index), position) in known {
        topics.entry(topic).or_default().push((index.0 as i32, position));
    }
    // Committed offsets of deleted topics are left out.
    let named = topics.into_iter().filter_map(|(topic, partitions)| {
        let name = catalogue.topic(topic)?.name.to_string();
        Some(TopicOffsets { topic: StrBytes::from_string(name).into(), partitions })
    });
    named.collect()
}

/// Deletes committed offsets, except in topics that a member reads.
pub async fn delete(broker: &Broker, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let refused =
        |error: ResponseError| OffsetDeleteResponse::default().with_error_code(error.code());
    let group = request.group_id.to_string();
    let catalogue = match catalogue(broker, ApiKey::OffsetDelete, &group, |_| true).await {
        Ok(catalogue) => catalogue,
        Err(error) => return refused(error),
    };
    let known = request.topics.iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|requested| requested.partition_index);
        resolve(broker, ApiKey::OffsetDelete, &catalogue, &topic.name, indexes)
    });
    let known: Vec<Vec<Result<Partition, ResponseError>>> = known.collect();
    let topics = request.topics.iter().zip(&known);
    let topics = topics
        .map(|(topic, known)| (topic.name.to_string(), known.iter().flatten().copied().collect()));
    let wish = Request::DeleteUnusedOffsets { group: group.clone(), topics: topics.collect() };
    let results = match ask(broker, ApiKey::OffsetDelete, &group, wish).await {
        Ok(Answer::Deleted(results)) => results,
        Ok(_) => return refused(ResponseError::UnknownServerError),
        Err(error) => return refused(error),
    };
    let topics =
        request.topics.into_iter().zip(known).zip(results).map(|((topic, known), result)| {
            let partitions = topic.partitions.iter().zip(known).map(|(requested, known)| {
                let error = known.err().or_else(|| result.as_ref().err().map(super::number));
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(requested.partition_index)
                    .with_error_code(error.map_or(0, |error| error.code()))
            });
            OffsetDeleteResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
