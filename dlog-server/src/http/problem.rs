//! [`Problem`]: an error in the form of RFC 9457, with all details that dlog has.

use super::text;
use crate::cli::problem::next_command;
use dlog_client::{Error, Outcome};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use serde_json::{Value, json};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Response, StatusCode, header};

/// How long a client should wait before it asks a busy node again.
const RETRY_AFTER_SECONDS: &str = "1";

#[derive(Debug, Clone)]
pub struct Problem {
    pub status: StatusCode,
    detail: Box<ErrorDetail>,
    /// One more field of the answer, such as the results of the records that were appended.
    more: Option<Box<(&'static str, Value)>>,
}

/// The HTTP status of an error. It is never 503 if something may have been written, because proxies
/// repeat a request after 503.
fn status(code: ErrorCode, outcome: Outcome) -> StatusCode {
    match code {
        _ if outcome == Outcome::Unknown => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::UnknownTopic | ErrorCode::UnknownPartition | ErrorCode::UnknownNode | ErrorCode::UnknownGroup => {
            StatusCode::NOT_FOUND
        }
        ErrorCode::TopicExists
        | ErrorCode::GroupInUse
        | ErrorCode::UnsafeRefused
        | ErrorCode::OutOfOrderSequence
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::UnknownProducerId => StatusCode::CONFLICT,
        ErrorCode::InvalidTopicName
        | ErrorCode::InvalidArgument
        | ErrorCode::InvalidBatch
        | ErrorCode::WrongCluster => StatusCode::BAD_REQUEST,
        ErrorCode::BatchTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::OffsetOutOfRange => StatusCode::RANGE_NOT_SATISFIABLE,
        ErrorCode::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        ErrorCode::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::SingleNotAllowed | ErrorCode::PermissionDenied => StatusCode::FORBIDDEN,
        ErrorCode::NotLeader
        | ErrorCode::NoLeader
        | ErrorCode::NotYetAvailable
        | ErrorCode::Unavailable
        | ErrorCode::ShuttingDown
        | ErrorCode::NotInSync => StatusCode::SERVICE_UNAVAILABLE,
        ErrorCode::Timeout => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::Unsupported => StatusCode::NOT_IMPLEMENTED,
        ErrorCode::CorruptData | ErrorCode::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        Problem { status: status(error.code(), error.outcome()), detail: error.detail().clone().into(), more: None }
    }
}

impl Problem {
    /// An invalid request.
    pub fn wrong(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, ErrorCode::InvalidArgument, text)
    }

    /// An error with a given status.
    pub fn new(status: StatusCode, code: ErrorCode, text: impl Into<String>) -> Problem {
        Problem { status, detail: ErrorDetail::rejected(code, Stage::Service, text).into(), more: None }
    }

    pub fn too_large(bytes_max: usize) -> Problem {
        let text = format!("a request has at most {bytes_max} bytes; send several smaller ones, or use `dlog produce`");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::BatchTooLarge, text)
    }

    /// An error for a client that has to wait because a limit is reached.
    pub fn busy(what: &str) -> Problem {
        let text = format!("this node has reached its limit of {what}; try again in a moment, or ask another node");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Overloaded, text)
    }

    pub fn unavailable(why: &str) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unavailable, why)
    }

    /// Adds a field to the answer.
    pub fn with(mut self, name: &'static str, value: Value) -> Problem {
        self.more = Some(Box::new((name, value)));
        self
    }

    pub fn to_json(&self) -> Value {
        let ErrorDetail { code, stage, outcome, message, node, .. } = &*self.detail;
        let mut value = json!({
            "title": code.name().replace('_', " "),
            "status": self.status.as_u16(),
            "detail": message,
            "code": code.name(),
            "stage": stage.name(),
            "outcome": outcome.name(),
            "next": next_command(*code),
            "node": node,
        });
        if let Some((name, more)) = self.more.as_deref() {
            value[*name] = more.clone();
        }
        value
    }

    pub fn into_response(self) -> Response<Body> {
        let mut response = text(self.status, "application/problem+json", format!("{}\n", self.to_json()));
        if [StatusCode::SERVICE_UNAVAILABLE, StatusCode::TOO_MANY_REQUESTS].contains(&self.status) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_SECONDS));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_have_been_written_is_never_tried_again_by_a_proxy() {
        for &code in ErrorCode::ALL {
            assert_eq!(status(code, Outcome::Unknown), StatusCode::GATEWAY_TIMEOUT);
            assert!(status(code, Outcome::Rejected).as_u16() >= 400);
        }
        let problem = Problem::from(Error::from(ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Client, "none")));
        let json = problem.with("results", json!([1])).to_json();
        assert_eq!(
            (&json["status"], &json["code"], &json["results"]),
            (&json!(404), &json!("unknown_topic"), &json!([1]))
        );
        assert!(json["next"].as_str().is_some_and(|next| next.contains("dlog topic list")));
    }
}
