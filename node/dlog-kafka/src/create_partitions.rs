//! CreatePartitions: adds partitions to existing topics.

use super::Broker;
use super::errors::KafkaError;
use super::request::Fault;
use super::topic_list::{each_once, node_set, refused};
use dlog_core::TopicName;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node::api::admin::add_partitions::{NewPartitions, add_to_all};
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{AddPartitionsRequest, AddPartitionsResponse};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{ApiKey, CreatePartitionsRequest, CreatePartitionsResponse};

/// Extends all topics at once. If one fails, the others still get their partitions.
pub async fn answer(
    broker: &Broker,
    request: CreatePartitionsRequest,
) -> Result<CreatePartitionsResponse, Fault> {
    let add = |wanted| add_to_all(broker.context(), &broker.caller, wanted, request.validate_only);
    let results = each_once(
        request.topics,
        |topic| topic.name.clone(),
        |topic| translate(broker, topic),
        add,
    )
    .await;
    let result = |(topic, done): (CreatePartitionsTopic, Result<_, KafkaError>)| {
        let done = done.and_then(|added| to_kafka(broker, &topic, added));
        let (error, text) = broker.code_and_text(ApiKey::CreatePartitions, done);
        CreatePartitionsTopicResult::default()
            .with_name(topic.name)
            .with_error_code(error)
            .with_error_message(text)
    };
    Ok(CreatePartitionsResponse::default().with_results(results.into_iter().map(result).collect()))
}

fn translate(broker: &Broker, topic: &CreatePartitionsTopic) -> Result<NewPartitions, KafkaError> {
    broker.may(Permission::topic(Operation::Alter, &topic.name))?;
    let Ok(name) = topic.name.parse::<TopicName>() else {
        return refused(ResponseError::UnknownTopicOrPartition, "the topic name is not valid");
    };
    let Ok(partitions @ 1..) = u32::try_from(topic.count) else {
        let text = format!("{} is not a valid number of partitions", topic.count);
        return refused(ResponseError::InvalidPartitions, text);
    };
    let assignment =
        Vec::from_iter(topic.assignments.iter().flatten().map(|new| node_set(&new.broker_ids)));
    // Group 0 checks this too, but its error has no code of its own.
    let catalogue = broker.context().catalogue();
    if let Some(info) =
        catalogue.topic_by_name(&topic.name).filter(|info| info.partitions < partitions)
        && !assignment.is_empty()
        && let Err(why) =
            catalogue.check_assignment(&assignment, partitions - info.partitions, info.replicas)
    {
        return refused(ResponseError::InvalidReplicaAssignment, why.message);
    }
    let request = AddPartitionsRequest {
        topic: Some((&TopicRef::Name(name)).into()),
        partitions,
        ..Default::default()
    };
    Ok(NewPartitions { request, assignment })
}

fn to_kafka(
    broker: &Broker,
    topic: &CreatePartitionsTopic,
    added: Result<AddPartitionsResponse, ErrorDetail>,
) -> Result<(), KafkaError> {
    let error = match added {
        Ok(added) if i64::from(added.before) < i64::from(topic.count) => return Ok(()),
        Ok(added) => {
            let text = format!("the topic has {} partitions already", added.before);
            return refused(ResponseError::InvalidPartitions, text);
        }
        Err(error) => error,
    };
    let number = broker.number(&error);
    match error.code {
        ErrorCode::InvalidArgument => refused(ResponseError::InvalidPartitions, error.message),
        // Only an assignment needs a finished upgrade.
        ErrorCode::Unsupported => refused(ResponseError::InvalidReplicaAssignment, error.message),
        _ => Err((number, error.message)),
    }
}
