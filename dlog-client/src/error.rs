//! [`Error`]: the error type of this crate.

use crate::encryption::Unverified;
use dlog_core::{ErrorCode, ErrorDetail, ErrorReason, NodeId, Outcome, Stage};
use std::fmt;
use std::sync::Arc;

/// The error of a request: the kind of error ([`code`](Error::code)), where it occurred
/// ([`stage`](Error::stage)), whether the request may have been applied anyway
/// ([`outcome`](Error::outcome)), and what to do next ([`hint`](Error::hint)). Cheap to clone.
///
/// A program should decide by the outcome. [`Outcome::Rejected`]: the request was not applied and
/// never will be, so the program can safely repeat it. [`Outcome::Unknown`]: the request may have
/// been applied or may still be, so repeating it may apply it twice. Failed reads always have
/// outcome rejected. The client has already retried every error that allows it, on other nodes too,
/// until the deadline. The [`source`](std::error::Error::source) of a `timeout` is the error of the
/// last attempt. If that reached no node, it is the refusal of a node that was asked just before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    detail: Arc<ErrorDetail>,
    cause: Option<Arc<Error>>,
    unverified: Option<Arc<Unverified>>,
    /// Whether this is the last attempt of a timeout, which says where it failed and what was
    /// applied.
    is_cause: bool,
}

impl Error {
    /// Wraps the details of an error, such as one that a node returned to a direct gRPC call.
    pub fn new(detail: ErrorDetail) -> Error {
        Error { detail: Arc::new(detail), cause: None, unverified: None, is_cause: false }
    }

    /// An error that the client itself found. The request was not applied.
    pub(crate) fn rejected(code: ErrorCode, message: impl Into<String>) -> Error {
        Error::new(ErrorDetail::rejected(code, Stage::Client, message))
    }

    /// The error after a deadline has passed; `last` is the error of the latest attempt.
    pub(crate) fn timeout(outcome: Outcome, what: &str, last: Option<Error>) -> Error {
        let message = match outcome {
            Outcome::Rejected => format!("{what} was not possible within the timeout"),
            Outcome::Unknown => format!("{what} was not confirmed within the timeout"),
        };
        let stage = last.as_ref().map_or(Stage::Client, Error::stage);
        let mut detail = ErrorDetail::new(ErrorCode::Timeout, stage, outcome, message);
        detail.node = last.as_ref().and_then(|last| last.detail.node.clone());
        Error {
            cause: last.map(|last| Arc::new(Error { is_cause: true, ..last })),
            ..Error::new(detail)
        }
    }

    /// This timeout of `what`, given that an attempt before it may have been applied.
    pub(crate) fn unconfirmed(self, what: &str) -> Error {
        Error::timeout(Outcome::Unknown, what, self.cause.as_deref().cloned())
    }

    /// The kind of error. Match on this rather than on the message, which may change.
    pub fn code(&self) -> ErrorCode {
        self.detail.code
    }

    /// The exact kind of error, if the [`code`](Error::code) is only the nearest one.
    pub fn reason(&self) -> Option<ErrorReason> {
        self.detail.reason
    }

    /// The record that a reader couldn't verify, and why, if the reason is
    /// [`ErrorReason::Unverified`].
    pub fn unverified(&self) -> Option<&Unverified> {
        self.unverified.as_deref()
    }

    /// The stage of the request at which the error occurred.
    pub fn stage(&self) -> Stage {
        self.detail.stage
    }

    /// Whether the request may have been applied. For reads always [`Outcome::Rejected`].
    pub fn outcome(&self) -> Outcome {
        self.detail.outcome
    }

    /// The name of the node that reported or caused the error, if known.
    pub fn node(&self) -> Option<&str> {
        self.detail.node.as_deref()
    }

    /// The leader that the error names.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.detail.leader
    }

    /// The message and further fields that a node sent, such as the current leader or how long to
    /// wait before a retry.
    pub fn detail(&self) -> &ErrorDetail {
        &self.detail
    }

    /// Whether the same request may succeed later or elsewhere. This crate has already tried until
    /// the deadline. Check [`outcome`](Error::outcome) before you try again.
    pub fn is_retryable(&self) -> bool {
        is_retryable(&self.detail)
    }

    /// A suggestion for the user, if there is one for the error's code or that of its cause. It is
    /// a clause without a full stop.
    pub fn hint(&self) -> Option<&'static str> {
        if let Some(unverified) = self.unverified() {
            return Some(unverified.cause.hint());
        }
        Some(match self.cause.as_deref().map_or(self.code(), Error::code) {
            ErrorCode::UnknownTopic => "see `dlog topic list`, or make it with `dlog topic create`",
            ErrorCode::UnknownPartition => "see `dlog topic describe`",
            ErrorCode::UnknownNode => "see `dlog node list`",
            ErrorCode::UnknownGroup => "see `dlog group list`",
            ErrorCode::GroupInUse => "see `dlog group describe --members`",
            ErrorCode::NoLeader | ErrorCode::NotInSync | ErrorCode::DiskFull => {
                "see `dlog cluster health`"
            }
            ErrorCode::Unavailable if self.stage() == Stage::Connection => {
                "check --server, and that the node runs"
            }
            ErrorCode::OffsetOutOfRange => "see `dlog offsets` for what can be read",
            ErrorCode::WrongCluster => "check --server: it names a node of another cluster",
            ErrorCode::Overloaded => "send more slowly, or raise the timeout",
            _ => return None,
        })
    }

    /// The same error with outcome rejected, for a request that changes nothing.
    pub(crate) fn of_read(self) -> Error {
        self.with_outcome(Outcome::Rejected)
    }

    /// The same error with another outcome.
    pub(crate) fn with_outcome(mut self, outcome: Outcome) -> Error {
        if self.detail.outcome != outcome {
            Arc::make_mut(&mut self.detail).outcome = outcome;
        }
        self
    }
}

/// Whether another attempt may succeed. That depends on the code, and is also true for every error
/// that a broken connection caused.
pub(crate) fn is_retryable(detail: &ErrorDetail) -> bool {
    let by_connection =
        matches!(detail.code, ErrorCode::Unavailable | ErrorCode::Timeout | ErrorCode::Overloaded);
    detail.is_retryable() || (detail.stage == Stage::Connection && by_connection)
}

impl From<ErrorDetail> for Error {
    fn from(detail: ErrorDetail) -> Error {
        Error::new(detail)
    }
}

impl From<Unverified> for Error {
    fn from(unverified: Unverified) -> Error {
        let detail =
            ErrorDetail::rejected(ErrorCode::CorruptData, Stage::Client, unverified.to_string());
        Error {
            unverified: Some(Arc::new(unverified)),
            ..Error::new(detail.with_reason(ErrorReason::Unverified))
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_cause {
            return write!(f, "{} ({})", self.detail.message, self.detail.name());
        }
        fmt::Display::fmt(&self.detail, f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.cause.as_deref().map(|cause| cause as &(dyn std::error::Error + 'static))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::error::Error as _;

    #[test]
    fn a_timeout_keeps_what_it_met_last() {
        let last = Error::new(
            ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, "no leader")
                .with_node("n2"),
        );
        let error = Error::timeout(Outcome::Unknown, "the append", Some(last));
        assert_eq!(
            (error.code(), error.outcome(), error.stage()),
            (ErrorCode::Timeout, Outcome::Unknown, Stage::Replication)
        );
        assert_eq!(error.node(), Some("n2"));
        assert_eq!(
            error.source().expect("a cause").to_string(),
            "no leader (no_leader)",
            "one outcome is told"
        );
        assert_eq!(error.hint(), Some("see `dlog cluster health`"));
        assert_eq!(error.of_read().outcome(), Outcome::Rejected);
    }
}
