//! OffsetCommit, OffsetFetch and OffsetDelete: the committed offsets of groups. Kafka names topics,
//! but dlog stores their ids. So a topic that is created again under an old name has no committed
//! offsets.

use super::ask;
use crate::kafka::Broker;
use dlog_core::{PartitionIndex, TopicId};
use dlog_groups::request::{Commit, CommittedOffset, Membership, Partition};
use dlog_groups::{Answer, Request};
use dlog_node::api::groups::finding::catalogue_for;
use dlog_node::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    ApiKey, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// From this version on, a request can name several groups.
const SEVERAL_SINCE: i16 = 8;
/// From this version on, there is an error for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;

/// Finds a partition by the topic's name and its number.
fn partition_of(catalogue: &Catalogue, topic: &str, index: i32) -> Option<Partition> {
    let info = catalogue.topic_by_name(topic)?;
    let index = u32::try_from(index).ok().filter(|index| *index < info.partitions)?;
    Some((info.topic, PartitionIndex(index)))
}

pub async fn commit(broker: &Broker, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let group = request.group_id.to_string();
    let from = Membership {
        group: group.clone(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.map(|id| id.to_string()),
    };
    let knows_all = |catalogue: &Catalogue| {
        let mut topics = request.topics.iter();
        topics.all(|topic| {
            topic.partitions.iter().all(|p| partition_of(catalogue, &topic.name, p.partition_index).is_some())
        })
    };
    let names = request.topics.iter().map(|topic| &topic.name).collect();
    let catalogue = catalogue(broker, ApiKey::OffsetCommit, &group, names, knows_all).await;
    let known: Vec<Vec<Option<Partition>>> = request
        .topics
        .iter()
        .map(|topic| {
            topic
                .partitions
                .iter()
                .map(|p| partition_of(catalogue.as_ref().ok()?, &topic.name, p.partition_index))
                .collect()
        })
        .collect();
    let requested = request.topics.iter().flat_map(|topic| &topic.partitions).zip(known.iter().flatten());
    let positions = requested.filter_map(|(requested, partition)| Some(((*partition)?, position(requested)))).collect();
    let answer = match catalogue {
        Ok(_) => ask(broker, ApiKey::OffsetCommit, &group, Request::Commit(Commit { from, positions })).await,
        Err(error) => Err(error),
    };
    let mut results = match &answer {
        Ok(Answer::Committed(results)) => results.iter(),
        _ => [].iter(),
    };
    let mut code = |partition: Option<Partition>| match (&answer, partition) {
        (Err(error), _) => error.code(),
        (_, None) => ResponseError::UnknownTopicOrPartition.code(),
        (Ok(_), Some(_)) => match results.next() {
            Some(Ok(())) => 0,
            Some(Err(error)) => super::number(error).code(),
            None => ResponseError::UnknownServerError.code(),
        },
    };
    let topics = request.topics.into_iter().zip(known).map(|(topic, known)| {
        let partitions = topic.partitions.iter().zip(known).map(|(requested, known)| {
            let response = OffsetCommitResponsePartition::default().with_partition_index(requested.partition_index);
            response.with_error_code(code(known))
        });
        OffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn position(requested: &OffsetCommitRequestPartition) -> CommittedOffset {
    CommittedOffset {
        offset: requested.committed_offset,
        epoch: requested.committed_leader_epoch,
        metadata: requested.committed_metadata.as_ref().map(|text| text.to_string()).unwrap_or_default(),
        at_ms: 0,
    }
}

/// The requested partitions by topic; `None` means all with a committed offset.
type Wanted = Option<Vec<(TopicName, Vec<i32>)>>;
/// The committed offset of each partition by topic; `None` if there is none.
type Found = Vec<(TopicName, Vec<(i32, Option<CommittedOffset>)>)>;

pub async fn fetch(broker: &Broker, request: OffsetFetchRequest, version: i16) -> OffsetFetchResponse {
    if version < SEVERAL_SINCE {
        let wanted: Wanted =
            request.topics.map(|all| all.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect());
        let named = wanted.clone();
        let (found, error) = match find(broker, &request.group_id, wanted).await {
            Ok(found) => (found, 0),
            // Older versions have an error for each partition only.
            Err(error) if version < GROUP_ERROR_SINCE => {
                let none = |indexes: Vec<i32>| indexes.into_iter().map(|index| (index, None)).collect();
                (named.into_iter().flatten().map(|(topic, indexes)| (topic, none(indexes))).collect(), error.code())
            }
            Err(error) => (Vec::new(), error.code()),
        };
        let partition = |(index, position): (i32, Option<CommittedOffset>)| {
            let (offset, epoch, metadata) = to_kafka(position);
            OffsetFetchResponsePartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(epoch)
                .with_metadata(Some(metadata))
                .with_error_code(if version < GROUP_ERROR_SINCE { error } else { 0 })
        };
        let topics = found.into_iter().map(|(name, partitions)| {
            let partitions = partitions.into_iter().map(partition).collect();
            OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
        });
        return OffsetFetchResponse::default().with_topics(topics.collect()).with_error_code(error);
    }
    let mut groups = Vec::new();
    for group in request.groups {
        let wanted =
            group.topics.map(|all| all.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect());
        let response = OffsetFetchResponseGroup::default();
        let response = match find(broker, &group.group_id, wanted).await {
            Ok(found) => response.with_topics(found.into_iter().map(topic_response).collect()),
            Err(error) => response.with_error_code(error.code()),
        };
        groups.push(response.with_group_id(group.group_id));
    }
    OffsetFetchResponse::default().with_groups(groups)
}

fn topic_response((name, partitions): (TopicName, Vec<(i32, Option<CommittedOffset>)>)) -> OffsetFetchResponseTopics {
    let partitions = partitions.into_iter().map(|(index, position)| {
        let (offset, epoch, metadata) = to_kafka(position);
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(Some(metadata))
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect()).with_name(name)
}

/// Converts a committed offset to Kafka's offset, epoch and metadata. If there is none, the offset
/// and the epoch are -1.
fn to_kafka(position: Option<CommittedOffset>) -> (i64, i32, StrBytes) {
    let CommittedOffset { offset, epoch, metadata, .. } =
        position.unwrap_or_else(|| CommittedOffset { offset: -1, epoch: -1, ..CommittedOffset::default() });
    (offset, epoch, StrBytes::from_string(metadata))
}

/// Like [`catalogue_for`], with Kafka's error code. It first checks the permissions on the group
/// and on `topics`. One missing permission fails the whole request, so no client takes it for "no
/// committed offset".
async fn catalogue(
    broker: &Broker,
    key: ApiKey,
    group: &str,
    topics: Vec<&TopicName>,
    is_enough: impl FnOnce(&Catalogue) -> bool,
) -> Result<Arc<Catalogue>, ResponseError> {
    let operation = if key == ApiKey::OffsetFetch { Operation::Describe } else { Operation::Read };
    let may_use = |topic: &TopicName| {
        broker.may(Permission::topic(operation, topic)).map_err(|_| ResponseError::TopicAuthorizationFailed)
    };
    let allowed = super::check_permission(broker, key, group).and_then(|()| topics.into_iter().try_for_each(may_use));
    allowed.inspect_err(|error| broker.count_error(key, error.code()))?;
    let found = catalogue_for(broker.context(), &broker.metadata, group, is_enough).await;
    found.map_err(|error| super::not_here(&error)).inspect_err(|error| broker.count_error(key, error.code()))
}

async fn find(broker: &Broker, group: &str, wanted: Wanted) -> Result<Found, ResponseError> {
    let names = wanted.iter().flatten().map(|(name, _)| name).collect();
    let catalogue = catalogue(broker, ApiKey::OffsetFetch, group, names, |_| true).await?;
    let partitions = wanted.as_ref().map(|topics| {
        let known = |(topic, indexes): &(TopicName, Vec<i32>)| {
            indexes.iter().filter_map(|index| partition_of(&catalogue, topic, *index)).collect::<Vec<_>>()
        };
        topics.iter().flat_map(known).collect()
    });
    let request = Request::Offsets { group: group.to_owned(), partitions };
    let Answer::Offsets(known) = ask(broker, ApiKey::OffsetFetch, group, request).await? else {
        return Err(ResponseError::UnknownServerError);
    };
    let Some(wanted) = wanted else {
        return Ok(by_topic(&catalogue, known)
            .into_iter()
            .filter(|(name, _)| broker.caller.sees_topic(name))
            .collect());
    };
    let known: BTreeMap<Partition, CommittedOffset> = known.into_iter().collect();
    let find = |(topic, indexes): (TopicName, Vec<i32>)| {
        let position = |index: i32| known.get(&partition_of(&catalogue, &topic, index)?).cloned();
        let found = indexes.into_iter().map(|index| (index, position(index))).collect();
        (topic, found)
    };
    Ok(wanted.into_iter().map(find).collect())
}

fn by_topic(catalogue: &Catalogue, known: Vec<(Partition, CommittedOffset)>) -> Found {
    let mut topics: BTreeMap<TopicId, Vec<(i32, Option<CommittedOffset>)>> = BTreeMap::new();
    for ((topic, index), position) in known {
        topics.entry(topic).or_default().push((index.0 as i32, Some(position)));
    }
    // Committed offsets of deleted topics are left out.
    let named = topics.into_iter().filter_map(|(topic, partitions)| {
        let name = catalogue.topic(topic)?.name.to_string();
        Some((StrBytes::from_string(name).into(), partitions))
    });
    named.collect()
}

pub async fn delete(broker: &Broker, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let group = request.group_id.to_string();
    let names = request.topics.iter().map(|topic| &topic.name).collect();
    let catalogue = match catalogue(broker, ApiKey::OffsetDelete, &group, names, |_| true).await {
        Ok(catalogue) => catalogue,
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
    };
    let known = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|requested| partition_of(&catalogue, &topic.name, requested.partition_index))
    });
    let topics = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    let wish = Request::DeleteOffsets { group: group.clone(), partitions: known.collect(), topics };
    // Kafka has an error for each partition if a member reads its topic, and one for the whole
    // group in all other cases.
    let (of_group, of_partitions) = match ask(broker, ApiKey::OffsetDelete, &group, wish).await {
        Ok(_) => (0, 0),
        Err(error @ ResponseError::GroupSubscribedToTopic) => (0, error.code()),
        Err(error) => (error.code(), 0),
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(requested.partition_index)
                .with_error_code(of_partitions)
        });
        OffsetDeleteResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    OffsetDeleteResponse::default().with_error_code(of_group).with_topics(topics.collect())
}
