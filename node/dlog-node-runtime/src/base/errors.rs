//! The errors that several parts of a node return.

use dlog_consensus::ReplicaProgress;
use dlog_core::NodeId;
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_storage::StorageError;

/// How long a client should wait during an election before it tries again: two heartbeats.
const ELECTION_RETRY_MS: u32 = 200;

/// Why a node can't start, where the binary has an exit code for the reason.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A restart doesn't help: an operator must look at the data directory.
    #[error("{0}")]
    NeedsOperator(String),
    /// The settings don't fit the data directory.
    #[error("{0}")]
    Settings(String),
}

impl StartError {
    pub fn needs_operator(message: impl Into<String>) -> anyhow::Error {
        StartError::NeedsOperator(message.into()).into()
    }
}

/// The error for an invalid request, which a retry doesn't help.
pub fn invalid_argument(message: impl Into<String>) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, message)
}

/// The error of a node that is shutting down. The client may send the same request to another node.
pub fn shutting_down() -> ErrorDetail {
    ErrorDetail::rejected(
        ErrorCode::ShuttingDown,
        Stage::Service,
        "the node is shutting down; retry at another node",
    )
}

/// The error for a request or an answer for which the node has no memory now.
pub fn no_memory() -> ErrorDetail {
    let text = "the node's memory for requests and responses is full; try again in a moment";
    ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, text).with_retry_after_ms(20)
}

/// The error for a client that has stopped in the middle of a request or an answer.
pub fn too_slow() -> ErrorDetail {
    let text = "the client sent its request or read the response too slowly, so the node cancelled \
                it; try again";
    ErrorDetail::unknown(ErrorCode::Unavailable, Stage::Connection, text)
}

/// The error of a replica that doesn't lead. The hint names the leader, if known. `own` is this
/// node, which is never named as the leader.
pub fn not_leader(own: NodeId, progress: &ReplicaProgress) -> ErrorDetail {
    match progress.other_leader(own) {
        Some(leader) => {
            let text = format!("this replica doesn't lead the partition; node {leader} does");
            ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
                .with_leader(Some(leader), None)
        }
        None => {
            let text = "the partition has no known leader at the moment; try again shortly";
            ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text)
                .with_retry_after_ms(ELECTION_RETRY_MS)
        }
    }
}

/// Converts an error of the storage engine to the error for a consumer.
pub fn from_storage(error: &StorageError) -> ErrorDetail {
    let code = match error {
        StorageError::Corrupt { .. } => ErrorCode::CorruptData,
        StorageError::Incomplete => ErrorCode::NotYetAvailable,
        StorageError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        StorageError::Io { .. } | StorageError::Poisoned { .. } | StorageError::Full { .. } => {
            ErrorCode::Unavailable
        }
        _ => ErrorCode::Internal,
    };
    ErrorDetail::rejected(code, Stage::Storage, error.to_string())
}

/// The error for an offset outside the log.
pub fn out_of_range(from: Offset, log_start: Offset, end: Offset) -> ErrorDetail {
    let text = format!(
        "offset {from} is out of range: the partition begins at {log_start} and ends before {end}; \
         start at one of these two"
    );
    ErrorDetail::rejected(ErrorCode::OffsetOutOfRange, Stage::Service, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_consensus::Role;
    use dlog_core::{LogIndex, Offset, ReplicaId, Term};

    fn progress(leader: Option<ReplicaId>) -> ReplicaProgress {
        ReplicaProgress {
            is_stopped: false,
            open_from: None,
            has_transactions: false,
            high_watermark: Offset::ZERO,
            is_end_unknown: false,
            commit: LogIndex::ZERO,
            read_bound: Offset::ZERO,
            durable_bound: Offset::ZERO,
            durable_bytes: 0,
            log_end: Offset::ZERO,
            log_start: Offset::ZERO,
            term: Term(3),
            role: Role::Follower,
            leader,
        }
    }

    #[test]
    fn a_hint_never_points_back_here() {
        let here = NodeId(1);
        let error = not_leader(here, &progress(Some(ReplicaId::new(NodeId(2), 9))));
        assert_eq!((error.code, error.leader), (ErrorCode::NotLeader, Some(NodeId(2))));
        for leader in [None, Some(ReplicaId::new(here, 9))] {
            let error = not_leader(here, &progress(leader));
            assert_eq!((error.code, error.leader), (ErrorCode::NoLeader, None));
            assert!(error.is_retryable() && error.retry_after_ms.is_some());
        }
    }

    #[test]
    fn damage_is_told_as_damage() {
        let error = from_storage(&StorageError::corrupt("logs/1/2/3.segment", 77, "bad checksum"));
        assert_eq!(error.code, ErrorCode::CorruptData);
        assert!(
            error.message.contains("3.segment") && error.message.contains("77"),
            "{}",
            error.message
        );
        let range = StorageError::OutOfRange { log_start: Offset(5), end: Offset(9) };
        assert_eq!(from_storage(&range).code, ErrorCode::OffsetOutOfRange);
    }
}
