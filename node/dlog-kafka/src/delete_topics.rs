//! DeleteTopics.

use super::errors::KafkaError;
use super::topic_list::{each_once, refused};
use super::{Broker, topic_ids};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node::api::admin::delete_all;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::DeleteTopicResponse;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;

/// From this version on, the answer has a text for each error.
const TEXTS_SINCE: i16 = 5;
/// From this version on, request and answer have ids.
const IDS_SINCE: i16 = 6;
const UNKNOWN_ID: &str = "this cluster has no topic with this id";

/// Deletes all topics at once. If one fails, the others are still deleted.
pub async fn answer(
    broker: &Broker,
    request: DeleteTopicsRequest,
    version: i16,
) -> DeleteTopicsResponse {
    let by_name = request
        .topic_names
        .into_iter()
        .map(|name| DeleteTopicState::default().with_name(Some(name)));
    let topics = request.topics.into_iter().chain(by_name).collect();
    let key = |topic: &DeleteTopicState| (topic.name.clone(), topic.topic_id);
    let delete = |topics| delete_all(broker.context(), &broker.caller, topics);
    let result = |(topic, done): (
        DeleteTopicState,
        Result<Result<DeleteTopicResponse, ErrorDetail>, KafkaError>,
    )| {
        let done = done.and_then(|done| done.map_err(|error| to_kafka(broker, &topic, error)));
        let mut result =
            DeletableTopicResult::default().with_name(topic.name).with_topic_id(topic.topic_id);
        if let Ok(deleted) = &done
            && version >= IDS_SINCE
        {
            result.name = Some(StrBytes::from_string(deleted.name.clone()).into());
            result.topic_id = topic_ids::uuid_of(
                broker.context().cluster_id(),
                dlog_core::TopicId(deleted.topic_id),
            );
        }
        let (error, text) = broker.code_and_text(ApiKey::DeleteTopics, done.map(drop));
        result.with_error_code(error).with_error_message(if version >= TEXTS_SINCE {
            text
        } else {
            None
        })
    };
    let results = each_once(topics, key, |topic| translate(broker, topic), delete).await;
    DeleteTopicsResponse::default().with_responses(results.into_iter().map(result).collect())
}

fn translate(broker: &Broker, topic: &DeleteTopicState) -> Result<TopicRef, KafkaError> {
    match (&topic.name, topic.topic_id.is_nil()) {
        (Some(name), true) => match name.parse() {
            Ok(name) => Ok(TopicRef::Name(name)),
            Err(_) => {
                refused(ResponseError::UnknownTopicOrPartition, "the topic name is not valid")
            }
        },
        (None, false) => match topic_ids::topic_of(broker.context().cluster_id(), topic.topic_id) {
            Some(id) => Ok(TopicRef::Id(id)),
            None => refused(ResponseError::UnknownTopicId, UNKNOWN_ID),
        },
        _ => refused(ResponseError::InvalidRequest, "give either a topic's name or its id"),
    }
}

fn to_kafka(broker: &Broker, topic: &DeleteTopicState, error: ErrorDetail) -> KafkaError {
    let number = broker.number(&error);
    match error.code {
        // The second is the error for an id that no topic has had yet.
        ErrorCode::UnknownTopic | ErrorCode::NotLeader if topic.name.is_none() => {
            (ResponseError::UnknownTopicId.code(), UNKNOWN_ID.to_owned())
        }
        _ => (number, error.message),
    }
}
