//! Kafka's share groups (KIP-932), which are dlog's queues.

mod acks;
pub mod admin;
pub mod apis;
pub mod fetch;
pub mod heartbeat;
pub mod offsets;
pub mod sessions;

use super::Broker;
use super::errors::KafkaError;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason};
use dlog_groups::GroupError;
use dlog_groups::queue::{Answer, Request};
use dlog_protocol::v1::ConfigureQueueRequest;
use kafka_protocol::ResponseError;

/// Kafka's error for a request to a queue's coordinator.
fn refusal(error: ErrorDetail) -> KafkaError {
    let code = match error.code {
        _ if error.reason == Some(ErrorReason::NotAQueue) => ResponseError::GroupIdNotFound,
        ErrorCode::UnknownGroup => ResponseError::GroupIdNotFound,
        ErrorCode::PermissionDenied => ResponseError::GroupAuthorizationFailed,
        ErrorCode::GroupInUse => ResponseError::NonEmptyGroup,
        ErrorCode::InvalidArgument | ErrorCode::InvalidTopicName => ResponseError::InvalidRequest,
        _ => super::groups::not_here(&error),
    };
    (code.code(), error.message)
}

/// A change that creates the queue if need be, as Kafka would create a share group.
pub fn change(queue: &str) -> ConfigureQueueRequest {
    ConfigureQueueRequest {
        queue: queue.to_owned(),
        kafka_defaults: true,
        keeps_group: true,
        ..Default::default()
    }
}

/// Sends a request to a queue's coordinator on this node. With `creates`, it makes the queue first
/// if there is none.
async fn ask(broker: &Broker, request: Request, creates: bool) -> Result<Answer, KafkaError> {
    let queue = request.queue().to_owned();
    let mut answer =
        broker.queues.ask_for(&broker.caller, request.clone()).await.map_err(refusal)?;
    if creates && answer == Err(GroupError::UnknownGroup) {
        let subscribed = match &request {
            Request::Beat(beat) => beat.topics.iter().flatten().cloned().collect(),
            Request::Seek { topics, .. } => topics.iter().cloned().collect(),
            _ => Vec::new(),
        };
        let creation = ConfigureQueueRequest { subscribed, ..change(&queue) };
        broker.queues.apply(&broker.caller, creation).await.map_err(refusal)?;
        answer = broker.queues.ask_for(&broker.caller, request).await.map_err(refusal)?;
    }
    answer.map_err(|error| (super::groups::number(&error).code(), error.to_string()))
}

fn invalid(text: &str) -> KafkaError {
    (ResponseError::InvalidRequest.code(), text.to_owned())
}
