//! Translates dlog's errors to Kafka's error codes.

use dlog_core::Term;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_replication::access::Resource;
use kafka_protocol::ResponseError;

/// Why a request is refused: Kafka's error code, and a text.
pub type KafkaError = (i16, String);

/// Returns Kafka's code for an error. A temporary error never becomes "unknown server error",
/// because that ends a transactional producer permanently.
pub fn number(error: &ErrorDetail) -> i16 {
    let kafka = match error.code {
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::ShuttingDown => {
            ResponseError::NotLeaderOrFollower
        }
        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition => {
            ResponseError::UnknownTopicOrPartition
        }
        ErrorCode::TopicExists => ResponseError::TopicAlreadyExists,
        ErrorCode::InvalidTopicName => ResponseError::InvalidTopicException,
        ErrorCode::InvalidBatch => ResponseError::InvalidRecord,
        ErrorCode::BatchTooLarge => ResponseError::MessageTooLarge,
        ErrorCode::OffsetOutOfRange => ResponseError::OffsetOutOfRange,
        ErrorCode::NotYetAvailable => ResponseError::OffsetNotAvailable,
        ErrorCode::OutOfOrderSequence => ResponseError::OutOfOrderSequenceNumber,
        ErrorCode::InvalidProducerEpoch => ResponseError::InvalidProducerEpoch,
        ErrorCode::UnknownProducerId => ResponseError::UnknownProducerId,
        ErrorCode::Timeout | ErrorCode::Overloaded => ResponseError::RequestTimedOut,
        ErrorCode::Unavailable | ErrorCode::NotInSync => ResponseError::NotEnoughReplicas,
        ErrorCode::DiskFull | ErrorCode::CorruptData => ResponseError::KafkaStorageError,
        ErrorCode::UnsafeRefused | ErrorCode::SingleNotAllowed => ResponseError::PolicyViolation,
        ErrorCode::Unsupported => ResponseError::UnsupportedVersion,
        ErrorCode::InvalidArgument | ErrorCode::UnknownNode | ErrorCode::WrongCluster => {
            ResponseError::InvalidRequest
        }
        ErrorCode::UnknownGroup => ResponseError::GroupIdNotFound,
        ErrorCode::GroupInUse => ResponseError::NonEmptyGroup,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => denied(Resource::Topic),
        ErrorCode::Internal => ResponseError::UnknownServerError,
    };
    kafka.code()
}

/// The error for a missing permission.
pub fn denied(resource: Resource) -> ResponseError {
    match resource {
        Resource::Topic => ResponseError::TopicAuthorizationFailed,
        Resource::Group => ResponseError::GroupAuthorizationFailed,
        Resource::TransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
        Resource::Cluster | Resource::Unspecified => ResponseError::ClusterAuthorizationFailed,
    }
}

/// Converts a term to Kafka's leader epoch, which has fewer bits.
pub fn epoch(term: Term) -> i32 {
    i32::try_from(term.0).unwrap_or(i32::MAX)
}
