//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets: a queue's starts.

use super::{ask, invalid, refusal};
use crate::errors::KafkaError;
use crate::{Broker, groups, topic_ids};
use dlog_core::PartitionIndex;
use dlog_core::error::ErrorCode;
use dlog_groups::queue::{Answer, Request};
use dlog_groups::request::CommittedOffset;
use dlog_memory::ELEMENT_BYTES;
use dlog_node_coordinator::api::groups::finding::catalogue_for;
use dlog_node_coordinator::api::queues::QueueApi;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::v1::{DescribeQueueRequest, QueuePartition};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ApiKey,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// A partition's index, start, lag and error code.
type Row = (i32, i64, i64, i16);

fn uuid(broker: &Broker, topic: Option<&TopicInfo>) -> Uuid {
    topic
        .map_or(Uuid::nil(), |topic| topic_ids::uuid_of(broker.context().cluster_id(), topic.topic))
}

pub async fn describe(
    broker: &Broker,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    for group in request.groups {
        let (topics, code) = match rows(broker, &group).await {
            Ok(topics) => (topics, 0),
            Err((code, _)) => (BTreeMap::new(), code),
        };
        broker.count_error(ApiKey::DescribeShareGroupOffsets, code);
        let topics = topics.into_iter().map(|(name, rows)| describe_topic(broker, name, rows));
        groups.push(
            DescribeShareGroupOffsetsResponseGroup::default()
                .with_group_id(group.group_id)
                .with_topics(topics.collect())
                .with_error_code(code),
        );
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

fn describe_topic(
    broker: &Broker,
    name: String,
    rows: Vec<Row>,
) -> DescribeShareGroupOffsetsResponseTopic {
    let catalogue = broker.context().catalogue();
    let topic = if broker.caller.sees_topic(&name) { catalogue.topic_by_name(&name) } else { None };
    let partitions = rows.into_iter().map(|(index, start, lag, code)| {
        broker.count_error(ApiKey::DescribeShareGroupOffsets, code);
        DescribeShareGroupOffsetsResponsePartition::default()
            .with_partition_index(index)
            .with_start_offset(start)
            .with_lag(lag)
            .with_error_code(code)
    });
    DescribeShareGroupOffsetsResponseTopic::default()
        .with_topic_id(uuid(broker, topic))
        .with_topic_name(StrBytes::from_string(name).into())
        .with_partitions(partitions.collect())
}

async fn rows(
    broker: &Broker,
    group: &DescribeShareGroupOffsetsRequestGroup,
) -> Result<BTreeMap<String, Vec<Row>>, KafkaError> {
    broker.may(Permission::group(Operation::Describe, &group.group_id))?;
    let request =
        DescribeQueueRequest { queue: group.group_id.to_string(), definition_only: false };
    let known = match broker.queues.describe(&broker.caller, request).await {
        Err(error) if matches!(error.code, ErrorCode::UnknownGroup | ErrorCode::GroupInUse) => {
            Vec::new()
        }
        described => described.map_err(refusal)?.partitions,
    };
    let counted = broker.budget.add(known.len() * ELEMENT_BYTES).await;
    counted.map_err(|error| (ResponseError::CoordinatorNotAvailable.code(), error.to_string()))?;
    let row = |one: &QueuePartition| {
        let lag = one.jobs.and_then(|jobs| Some((jobs.ready? + jobs.locked + jobs.delayed) as i64));
        (one.partition as i32, one.start as i64, lag.unwrap_or(-1), 0)
    };
    let mut topics = BTreeMap::<String, Vec<Row>>::new();
    let Some(asked) = &group.topics else {
        known.iter().for_each(|one| topics.entry(one.topic.clone()).or_default().push(row(one)));
        return Ok(topics);
    };
    let known = BTreeMap::from_iter(
        known.iter().map(|one| ((one.topic.as_str(), one.partition as i32), row(one))),
    );
    for topic in asked {
        let name = topic.topic_name.as_str();
        let code = broker
            .may(Permission::topic(Operation::Describe, name))
            .err()
            .map_or(0, |(code, _)| code);
        let rows = topic
            .partitions
            .iter()
            .map(|index| known.get(&(name, *index)).copied().unwrap_or((*index, -1, -1, code)));
        topics.entry(name.to_owned()).or_default().extend(rows);
    }
    Ok(topics)
}

/// Checks a request that changes a queue, and returns a current catalogue.
async fn prepare(
    broker: &Broker,
    operation: Operation,
    queue: &str,
) -> Result<Arc<Catalogue>, KafkaError> {
    broker.may(Permission::group(operation, queue))?;
    if queue.is_empty() {
        return Err((ResponseError::InvalidGroupId.code(), "the group has no name".to_owned()));
    }
    QueueApi::check_name(queue).map_err(refusal)?;
    catalogue_for(&broker.coordinators, &broker.metadata, queue, |_| false).await.map_err(refusal)
}

fn readable<'a>(
    broker: &Broker,
    catalogue: &'a Catalogue,
    name: &str,
) -> Result<&'a TopicInfo, KafkaError> {
    broker.may(Permission::topic(Operation::Read, name))?;
    catalogue.topic_by_name(name).filter(|topic| !topic.name.is_reserved()).ok_or_else(unknown)
}

fn unknown() -> KafkaError {
    (
        ResponseError::UnknownTopicOrPartition.code(),
        "the queue has no such topic or partition".to_owned(),
    )
}

pub async fn alter(
    broker: &Broker,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match try_alter(broker, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => {
            let (code, text) = broker.code_and_text(ApiKey::AlterShareGroupOffsets, Err(error));
            response.with_error_code(code).with_error_message(text)
        }
    }
}

async fn try_alter(
    broker: &Broker,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, KafkaError> {
    let catalogue = prepare(broker, Operation::Read, &request.group_id).await?;
    let mut topics = BTreeSet::new();
    let mut positions = BTreeMap::new();
    let mut responses = Vec::new();
    for topic in request.topics {
        let found = readable(broker, &catalogue, &topic.topic_name);
        let partitions = topic.partitions.iter().map(|part| {
            let checked = found.clone().and_then(|info| {
                let index = u32::try_from(part.partition_index)
                    .ok()
                    .filter(|index| *index < info.partitions)
                    .ok_or_else(unknown)?;
                if part.start_offset < 0 {
                    return Err(invalid("a start is not negative"));
                }
                topics.insert(info.name.to_string());
                positions.insert(
                    (info.topic, PartitionIndex(index)),
                    CommittedOffset { offset: part.start_offset, ..Default::default() },
                );
                Ok(())
            });
            let (code, text) = broker.code_and_text(ApiKey::AlterShareGroupOffsets, checked);
            let response = AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(part.partition_index);
            response.with_error_code(code).with_error_message(text)
        });
        let response =
            AlterShareGroupOffsetsResponseTopic::default().with_partitions(partitions.collect());
        responses.push(
            response.with_topic_id(uuid(broker, found.ok())).with_topic_name(topic.topic_name),
        );
    }
    let creates = !positions.is_empty();
    // In a new topic's other partitions the group begins by its setting, as in Kafka.
    for (partition, start) in
        broker.queues.starts_in_new(&request.group_id, &topics).await.map_err(refusal)?
    {
        positions
            .entry(partition)
            .or_insert(CommittedOffset { offset: start as i64, ..Default::default() });
    }
    let seek = Request::Seek {
        queue: request.group_id.to_string(),
        topics,
        positions: positions.into_iter().collect(),
    };
    if creates {
        ask(broker, seek, true).await?;
    }
    Ok(responses)
}

pub async fn delete(
    broker: &Broker,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match try_delete(broker, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => {
            let (code, text) = broker.code_and_text(ApiKey::DeleteShareGroupOffsets, Err(error));
            response.with_error_code(code).with_error_message(text)
        }
    }
}

async fn try_delete(
    broker: &Broker,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, KafkaError> {
    let key = ApiKey::DeleteShareGroupOffsets;
    let queue = request.group_id.to_string();
    let catalogue = prepare(broker, Operation::Delete, &queue).await?;
    let own = match ask(broker, Request::Define { queue: queue.clone() }, false).await? {
        Answer::Defined(definition) => definition.topics,
        _ => BTreeSet::new(),
    };
    let mut chosen = BTreeMap::new();
    let mut responses = Vec::new();
    for topic in request.topics {
        let found = readable(broker, &catalogue, &topic.topic_name);
        let found = found.and_then(|info| {
            if own.contains(info.name.as_str()) { Ok(info) } else { Err(unknown()) }
        });
        chosen.extend(
            found.iter().map(|info| (info.name.to_string(), (info.topic, PartitionIndex(0)))),
        );
        let response = DeleteShareGroupOffsetsResponseTopic::default()
            .with_topic_id(uuid(broker, found.clone().ok()));
        let (code, text) = broker.code_and_text(key, found.map(drop));
        responses.push(
            response
                .with_topic_name(topic.topic_name)
                .with_error_code(code)
                .with_error_message(text),
        );
    }
    // A queue forgets the whole topic of each partition.
    let (topics, partitions) = chosen.into_iter().unzip();
    let deleted = groups::ask(
        broker,
        key,
        &queue,
        dlog_groups::Request::DeleteOffsets { group: queue.clone(), partitions, topics },
    )
    .await;
    deleted.map(|_| responses).map_err(|error| (error.code(), error.to_string()))
}
