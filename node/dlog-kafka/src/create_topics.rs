//! CreateTopics.

use super::errors::KafkaError;
use super::topic_list::{each_once, node_set, refused};
use super::{Broker, configs, topic_ids};
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason};
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use dlog_node::api::admin::create::{Created, NewTopic, create_all};
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::v1::CreateTopicRequest;
use dlog_replication::Catalogue;
use dlog_replication::command::NodeSet;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

/// From this version on, the answer has the topic's details.
const DETAILS_SINCE: i16 = 5;
/// From this version on, the answer has the topic's id.
const IDS_SINCE: i16 = 7;

/// Creates all topics at once. If one fails, the others are still created.
pub async fn answer(
    broker: &Broker,
    request: CreateTopicsRequest,
    version: i16,
) -> CreateTopicsResponse {
    let catalogue = broker.context().catalogue();
    let check = |topic: &CreatableTopic| {
        broker.may(Permission::topic(Operation::Create, &topic.name))?;
        // As in Kafka, this error comes first: programs that create their topics at each start
        // ignore it.
        translate(broker, &catalogue, topic).map_err(|error| {
            match catalogue.topic_by_name(&topic.name) {
                Some(info) => (
                    ResponseError::TopicAlreadyExists.code(),
                    format!("the topic {} exists already", info.name),
                ),
                None => error,
            }
        })
    };
    let create =
        |topics| create_all(broker.context(), &broker.caller, topics, request.validate_only);
    let result =
        |(topic, done): (CreatableTopic, Result<Result<Created, ErrorDetail>, KafkaError>)| {
            let done = done.and_then(|done| done.map_err(|error| to_kafka(broker, error)));
            let (error, text) = broker
                .code_and_text(ApiKey::CreateTopics, done.as_ref().map(drop).map_err(Clone::clone));
            let result = CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(error);
            match done {
                Ok(created) if version >= DETAILS_SINCE => {
                    details(broker, &topic, created, result, version)
                }
                _ => result,
            }
            .with_error_message(text)
        };
    let results = each_once(request.topics, |topic| topic.name.clone(), check, create).await;
    CreateTopicsResponse::default().with_topics(results.into_iter().map(result).collect())
}

/// Logs that a client counts on a topic being created on first use, which this node doesn't do.
/// Such a client may wait without a word.
pub fn warn_not_created(broker: &Broker, client: &str, topic: &str) {
    if let Some(times) = broker.context().warns(&format!("{client} asks for topics to be created"))
    {
        tracing::warn!(
            client,
            topic,
            times,
            "a Kafka client asked for a missing topic to be created; create it with `dlog topic \
             create`, or start the nodes with --auto-create-topics"
        );
    }
}

fn translate(
    broker: &Broker,
    catalogue: &Catalogue,
    topic: &CreatableTopic,
) -> Result<NewTopic, KafkaError> {
    let mut config = BTreeMap::new();
    for setting in &topic.configs {
        let Some(value) = &setting.value else {
            return refused(
                ResponseError::InvalidConfig,
                format!("no value was given for {}", setting.name),
            );
        };
        config.insert(setting.name.to_string(), configs::to_dlog(&setting.name, value)?);
    }
    let assignment = assignment(catalogue, topic)?;
    let (partitions, replicas) = match assignment.first() {
        Some(first) => (assignment.len() as u32, first.nodes.len() as u32),
        None => counts(broker, catalogue, topic)?,
    };
    let request = CreateTopicRequest {
        name: topic.name.to_string(),
        partitions,
        replicas,
        config,
        ..Default::default()
    };
    Ok(NewTopic { request, assignment })
}

/// The numbers of partitions and of replicas; 0 is the catalogue's default.
fn counts(
    broker: &Broker,
    catalogue: &Catalogue,
    topic: &CreatableTopic,
) -> Result<(u32, u32), KafkaError> {
    let nodes = catalogue.nodes().filter(|info| info.takes_replicas()).count() as u32;
    let most = nodes.min(REPLICAS_PER_PARTITION_MAX);
    let replicas = match topic.replication_factor {
        -1 => 0,
        many @ 1.. if many as u32 <= most => many as u32,
        other => {
            let text = format!(
                "there are {nodes} nodes, so a partition has 1 to {most} replicas, not {other}"
            );
            return refused(ResponseError::InvalidReplicationFactor, text);
        }
    };
    match topic.num_partitions {
        -1 => Ok((broker.context().config().auto_create_topics.unwrap_or_default(), replicas)),
        many @ 1.. if many as u32 <= PARTITIONS_PER_TOPIC_MAX => Ok((many as u32, replicas)),
        other => {
            let text =
                format!("a topic has 1 to {PARTITIONS_PER_TOPIC_MAX} partitions, not {other}");
            refused(ResponseError::InvalidPartitions, text)
        }
    }
}

/// The client's own assignment, in the order of the partitions.
fn assignment(catalogue: &Catalogue, topic: &CreatableTopic) -> Result<Vec<NodeSet>, KafkaError> {
    let mut assigned = Vec::from_iter(&topic.assignments);
    let Some(replicas) = assigned.first().map(|first| first.broker_ids.len() as u32) else {
        return Ok(Vec::new());
    };
    if (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        let text =
            "with an assignment, the number of partitions and the replication factor must be -1";
        return refused(ResponseError::InvalidRequest, text);
    }
    assigned.sort_by_key(|partition| partition.partition_index);
    if (0..).zip(&assigned).any(|(number, partition)| partition.partition_index != number) {
        let text = "the assignment must name each partition once, numbered from 0 without a gap";
        return refused(ResponseError::InvalidReplicaAssignment, text);
    }
    let sets = Vec::from_iter(assigned.iter().map(|partition| node_set(&partition.broker_ids)));
    match catalogue.check_assignment(&sets, sets.len() as u32, replicas) {
        Ok(()) => Ok(sets),
        Err(why) => refused(ResponseError::InvalidReplicaAssignment, why.message),
    }
}

fn to_kafka(broker: &Broker, error: ErrorDetail) -> KafkaError {
    let number = broker.number(&error);
    let number = match error.code {
        _ if error.reason == Some(ErrorReason::InvalidSetting) => {
            ResponseError::InvalidConfig.code()
        }
        // Clients would take UNSUPPORTED_VERSION to be about the request's version.
        ErrorCode::Unsupported => ResponseError::InvalidReplicaAssignment.code(),
        _ => number,
    };
    (number, error.message)
}

fn details(
    broker: &Broker,
    topic: &CreatableTopic,
    created: Created,
    result: CreatableTopicResult,
    version: i16,
) -> CreatableTopicResult {
    let Some(info) = created.info else { return result };
    let config = |config: configs::Config| {
        // Kafka repeats the given text here, and normalises it only in DescribeConfigs.
        let given = topic.configs.iter().rfind(|given| given.name.as_str() == config.name);
        let given = if config.source == configs::Source::Topic {
            given.and_then(|given| given.value.clone())
        } else {
            None
        };
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(config.name))
            .with_value(Some(given.unwrap_or_else(|| StrBytes::from_string(config.value))))
            .with_read_only(config.fixed)
            .with_config_source(config.source as i8)
    };
    let result = result
        .with_num_partitions(info.partitions as i32)
        .with_replication_factor(info.replicas as i16)
        .with_configs(Some(
            configs::of_topic(&broker.context().catalogue(), &info)
                .into_iter()
                .map(config)
                .collect(),
        ));
    // With `validate_only` the topic gets no id.
    if version >= IDS_SINCE && created.response.created {
        result.with_topic_id(topic_ids::uuid_of(broker.context().cluster_id(), info.topic))
    } else {
        result
    }
}
