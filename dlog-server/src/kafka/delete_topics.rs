//! DeleteTopics.

use super::errors::{self, KafkaError};
use super::{Broker, topic_ids};
use dlog_node::api::admin::delete;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::DeleteTopicRequest;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{ApiKey, DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;

/// From this version on, the answer has a text for each error.
const TEXTS_SINCE: i16 = 5;

/// Deletes topics one by one. If one fails, the others are still deleted.
pub async fn answer(broker: &Broker, request: DeleteTopicsRequest, version: i16) -> DeleteTopicsResponse {
    let by_name = request.topic_names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name)));
    let mut results = Vec::new();
    for topic in request.topics.into_iter().chain(by_name) {
        let done = remove(broker, &topic).await;
        let result = DeletableTopicResult::default().with_name(topic.name).with_topic_id(topic.topic_id);
        results.push(match done {
            Ok(()) => result,
            Err((error, text)) => {
                broker.count_error(ApiKey::DeleteTopics, error);
                let text = (version >= TEXTS_SINCE).then(|| StrBytes::from_string(text));
                result.with_error_code(error).with_error_message(text)
            }
        });
    }
    DeleteTopicsResponse::default().with_responses(results)
}

async fn remove(broker: &Broker, topic: &DeleteTopicState) -> Result<(), KafkaError> {
    let context = broker.context();
    let refused = |error: ResponseError, text: &str| (error.code(), text.to_string());
    let named = match &topic.name {
        Some(name) => name
            .parse()
            .map(TopicRef::Name)
            .map_err(|_| refused(ResponseError::UnknownTopicOrPartition, "the topic name is not valid")),
        None => topic_ids::topic_of(context.cluster_id(), topic.topic_id)
            .map(TopicRef::Id)
            .ok_or_else(|| refused(ResponseError::UnknownTopicId, "this cluster has no topic with this id")),
    }?;
    let request = DeleteTopicRequest { topic: Some((&named).into()), ..DeleteTopicRequest::default() };
    let deleted = delete(context, &broker.caller, request).await;
    deleted.map(drop).map_err(|error| {
        context.metrics().error(error.code);
        (errors::number(&error), error.message)
    })
}
