//! CreateTopics.

use super::errors::{self, KafkaError};
use super::{Broker, configs, topic_ids};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{TopicId, limits};
use dlog_node::api::admin::create;
use dlog_protocol::v1::CreateTopicRequest;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

/// From this version on, the answer has the topic's details.
const DETAILS_SINCE: i16 = 5;
/// From this version on, the answer has the topic's id.
const IDS_SINCE: i16 = 7;

/// Creates topics one by one. If one fails, the others are still created.
pub async fn answer(broker: &Broker, request: CreateTopicsRequest, version: i16) -> CreateTopicsResponse {
    let mut results = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let result = CreatableTopicResult::default().with_name(topic.name.clone());
        results.push(match make(broker, &topic, request.validate_only).await {
            Ok(()) if version >= DETAILS_SINCE => details(broker, &topic, result, version),
            Ok(()) => result,
            Err((error, text)) => {
                broker.count_error(ApiKey::CreateTopics, error);
                result.with_error_code(error).with_error_message(Some(StrBytes::from_string(text)))
            }
        });
    }
    CreateTopicsResponse::default().with_topics(results)
}

async fn make(broker: &Broker, topic: &CreatableTopic, validate_only: bool) -> Result<(), KafkaError> {
    let context = broker.context();
    let refused = |error: ResponseError, text: String| Err((error.code(), text));
    if !topic.assignments.is_empty() {
        return refused(
            ResponseError::InvalidReplicaAssignment,
            "manual replica assignment is not supported: dlog chooses the nodes itself".into(),
        );
    }
    let partitions = match topic.num_partitions {
        -1 => 0,
        many @ 1.. if many as u32 <= limits::PARTITIONS_PER_TOPIC_MAX => many as u32,
        other => {
            let max = limits::PARTITIONS_PER_TOPIC_MAX;
            return refused(
                ResponseError::InvalidPartitions,
                format!("a topic has 1 to {max} partitions, not {other}"),
            );
        }
    };
    let nodes = context.catalogue().nodes().len();
    let replicas = match topic.replication_factor {
        -1 => 0,
        many @ 1.. if many as usize <= nodes => many as u32,
        other => {
            let text = format!("there are {nodes} nodes, so a partition has 1 to {nodes} replicas, not {other}");
            return refused(ResponseError::InvalidReplicationFactor, text);
        }
    };
    let mut config = BTreeMap::new();
    for setting in &topic.configs {
        let Some(value) = &setting.value else { continue };
        let copies = if replicas > 0 { replicas } else { configs::replicas_default(nodes) };
        match configs::to_dlog(&setting.name, value, copies) {
            Ok(ours) => config.extend(ours.map(|(key, value)| (key.to_string(), value))),
            Err(text) => return refused(ResponseError::InvalidConfig, text),
        }
    }
    let has_config = !config.is_empty();
    let request = CreateTopicRequest {
        name: topic.name.to_string(),
        partitions,
        replicas,
        config: config.into_iter().collect(),
        dry_run: validate_only,
        ..CreateTopicRequest::default()
    };
    let to_kafka = |error: ErrorDetail| {
        context.metrics().error(error.code);
        let number = match error.code {
            ErrorCode::InvalidArgument if has_config => ResponseError::InvalidConfig.code(),
            _ => errors::number(&error),
        };
        (number, error.message)
    };
    create(context, &broker.caller, request).await.map(drop).map_err(to_kafka)
}

fn details(
    broker: &Broker,
    topic: &CreatableTopic,
    result: CreatableTopicResult,
    version: i16,
) -> CreatableTopicResult {
    let catalogue = broker.context().catalogue();
    // With `validate_only` the topic doesn't exist.
    let Some(info) = catalogue.topic_by_name(&topic.name) else { return result };
    let config = |config: configs::Config| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(config.name))
            .with_value(Some(StrBytes::from_string(config.value)))
            .with_read_only(config.fixed)
            .with_config_source(config.source as i8)
    };
    let id = |topic: TopicId| topic_ids::uuid_of(broker.context().cluster_id(), topic);
    let result = result
        .with_num_partitions(info.partitions as i32)
        .with_replication_factor(info.replicas as i16)
        .with_configs(Some(configs::of_topic(info).into_iter().map(config).collect()));
    if version >= IDS_SINCE { result.with_topic_id(id(info.topic)) } else { result }
}
