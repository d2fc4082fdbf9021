//! CreatePartitions: adds partitions to existing topics.

use super::Broker;
use super::errors::{self, KafkaError};
use dlog_core::TopicName;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node::api::admin::add_partitions;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::AddPartitionsRequest;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{ApiKey, CreatePartitionsRequest, CreatePartitionsResponse};
use kafka_protocol::protocol::StrBytes;

/// Handles the topics one by one. If one fails, the others still get their partitions.
pub async fn answer(broker: &Broker, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut results = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let added = add(broker, &topic, request.validate_only).await;
        let result = CreatePartitionsTopicResult::default().with_name(topic.name);
        results.push(match added {
            Ok(()) => result,
            Err((error, text)) => {
                broker.count_error(ApiKey::CreatePartitions, error);
                result.with_error_code(error).with_error_message(Some(StrBytes::from_string(text)))
            }
        });
    }
    CreatePartitionsResponse::default().with_results(results)
}

async fn add(broker: &Broker, topic: &CreatePartitionsTopic, validate_only: bool) -> Result<(), KafkaError> {
    let context = broker.context();
    let refused = |error: ResponseError, text: String| Err((error.code(), text));
    if topic.assignments.as_ref().is_some_and(|assignments| !assignments.is_empty()) {
        return refused(
            ResponseError::InvalidReplicaAssignment,
            "manual replica assignment is not supported: dlog chooses the nodes itself".into(),
        );
    }
    let Ok(name) = topic.name.parse::<TopicName>() else {
        return refused(ResponseError::UnknownTopicOrPartition, "the topic name is not valid".into());
    };
    let Ok(partitions @ 1..) = u32::try_from(topic.count) else {
        return refused(
            ResponseError::InvalidPartitions,
            format!("{} is not a valid number of partitions", topic.count),
        );
    };
    let topic = Some((&TopicRef::Name(name)).into());
    let request = AddPartitionsRequest { topic, partitions, dry_run: validate_only, ..AddPartitionsRequest::default() };
    let to_kafka = |error: ErrorDetail| {
        context.metrics().error(error.code);
        let number = match error.code {
            ErrorCode::InvalidArgument => ResponseError::InvalidPartitions.code(),
            _ => errors::number(&error),
        };
        (number, error.message)
    };
    match add_partitions(context, &broker.caller, request).await.map_err(to_kafka)?.before {
        before if before == partitions => {
            refused(ResponseError::InvalidPartitions, format!("the topic has {partitions} partitions already"))
        }
        _ => Ok(()),
    }
}
