//! [`Problem`]: an error in the form of RFC 9457, with all details that dlog has.

use super::response::{HttpResponse, PROBLEM, json_line};
use dlog_client::{Delivered, Error, Offset, Outcome};
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_format::records::report::Report;
use dlog_format::show::problem::next_step;
use serde::Serialize;
use std::error::Error as _;
use std::sync::Arc;
use tonic::codegen::http::StatusCode;
use utoipa::ToSchema;

/// How long a client should wait before it asks a busy node again.
const RETRY_AFTER_SECONDS: &str = "1";

#[derive(Debug, Clone)]
pub struct Problem {
    pub status: StatusCode,
    detail: Box<ErrorDetail>,
    /// Whether other records of the request were, or may have been, written.
    is_partial: bool,
    /// The step that its code suggests, unless that is known not to help.
    next: Option<&'static str>,
    extension: Option<Arc<Extension>>,
}

/// An additional field of an error response.
#[derive(Debug)]
pub enum Extension {
    Results(Vec<ResultJson>),
    Report(Report),
    /// The methods that the path supports.
    Allow(String),
    /// After a failed condition: the key's revision, or the partition's end.
    Revision(Option<Offset>),
    End(Offset),
}

#[derive(Serialize, ToSchema)]
#[schema(as = Problem)]
pub struct ProblemJson<'a> {
    title: String,
    status: u16,
    detail: &'a str,
    code: &'static str,
    stage: &'static str,
    outcome: OutcomeJson,
    #[schema(required)]
    next: Option<&'static str>,
    #[schema(required)]
    node: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    results: Option<&'a [ResultJson]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    report: Option<&'a Report>,
    /// With status 405: the methods that the path supports
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    allow: Option<&'a str>,
    /// With status 412 for a key: its revision, or null if it doesn't exist
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    revision: Option<Option<u64>>,
    /// With status 412 for if_end: where the partition ends
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    end: Option<u64>,
}

/// unknown: some of the request was or may have been applied; partial: the same, and the request
/// itself is invalid
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Outcome)]
enum OutcomeJson {
    Rejected,
    Unknown,
    Partial,
}

/// A record's partition and offset, or its error
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Result)]
pub struct ResultJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    partition: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline, nullable = false)]
    error: Option<RecordErrorJson>,
}

#[derive(Debug, Serialize, ToSchema)]
struct RecordErrorJson {
    code: &'static str,
    outcome: OutcomeJson,
    detail: String,
}

impl From<Outcome> for OutcomeJson {
    fn from(outcome: Outcome) -> Self {
        if outcome == Outcome::Rejected { OutcomeJson::Rejected } else { OutcomeJson::Unknown }
    }
}

impl ResultJson {
    pub fn new(result: &Result<Delivered, Problem>) -> Self {
        match result {
            Ok(at) => {
                ResultJson { partition: Some(at.partition), offset: Some(at.offset.0), error: None }
            }
            Err(Problem { detail, .. }) => {
                let code = detail.name();
                let outcome = detail.outcome.into();
                let error = RecordErrorJson { code, outcome, detail: detail.message.clone() };
                ResultJson { partition: None, offset: None, error: Some(error) }
            }
        }
    }
}

/// The HTTP status of an error. It is never 503 if something may have been written, because proxies
/// repeat a request after 503.
fn status(code: ErrorCode, outcome: Outcome) -> StatusCode {
    match code {
        _ if outcome == Outcome::Unknown => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::UnknownTopic
        | ErrorCode::UnknownPartition
        | ErrorCode::UnknownNode
        | ErrorCode::UnknownGroup => StatusCode::NOT_FOUND,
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
        | ErrorCode::Timeout
        | ErrorCode::NotInSync => StatusCode::SERVICE_UNAVAILABLE,
        ErrorCode::Unsupported => StatusCode::NOT_IMPLEMENTED,
        ErrorCode::CorruptData | ErrorCode::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let mut detail = Box::new(error.detail().clone());
        // A timeout alone doesn't name its cause.
        if let Some(cause) = error.source().and_then(|cause| cause.downcast_ref::<Error>()) {
            detail.message = format!("{}: {}", detail.message, cause.detail().message);
        }
        let status = match (error.reason(), error.outcome()) {
            (Some(ErrorReason::TopicFull), Outcome::Rejected) => StatusCode::INSUFFICIENT_STORAGE,
            (Some(ErrorReason::NotATable | ErrorReason::MirrorTopic), Outcome::Rejected) => {
                StatusCode::CONFLICT
            }
            (Some(ErrorReason::KeyNotFound), _) => StatusCode::NOT_FOUND,
            (Some(ErrorReason::ConditionFailed), _) => StatusCode::PRECONDITION_FAILED,
            (_, outcome) => status(error.code(), outcome),
        };
        Problem::with_detail(status, detail)
    }
}

impl Problem {
    pub fn invalid(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, ErrorCode::InvalidArgument, text)
    }

    pub fn new(status: StatusCode, code: ErrorCode, text: impl Into<String>) -> Problem {
        Problem::with_detail(status, ErrorDetail::rejected(code, Stage::Service, text).into())
    }

    fn with_detail(status: StatusCode, detail: Box<ErrorDetail>) -> Problem {
        Problem { status, next: next_step(&detail), detail, is_partial: false, extension: None }
    }

    pub fn of_reason(code: ErrorCode, reason: ErrorReason, text: String) -> Problem {
        Error::new(ErrorDetail::rejected(code, Stage::Service, text).with_reason(reason)).into()
    }

    pub fn condition_failed(text: String, found: Extension) -> Problem {
        Problem::of_reason(ErrorCode::UnsafeRefused, ErrorReason::ConditionFailed, text).with(found)
    }

    /// The error at a limit of the gateway, which no setting of a topic raises.
    pub fn too_large(text: &str) -> Problem {
        Problem {
            next: None,
            ..Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::BatchTooLarge, text)
        }
    }

    /// The error for a body whose type or encoding can't be read.
    pub fn unsupported_body(text: &str) -> Problem {
        Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::Unsupported, text)
    }

    /// An error for a client that has to wait because a limit is reached.
    pub fn busy(what: &str) -> Problem {
        let text = format!(
            "this node has reached its limit of {what}; try again in a moment, or ask another node"
        );
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Overloaded, text)
    }

    pub fn unavailable(why: &str) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unavailable, why)
    }

    /// For an error whose code would suggest a command that doesn't help.
    pub fn without_next_step(self) -> Problem {
        Problem { next: None, ..self }
    }

    /// The error after the request's timeout.
    pub fn timed_out(outcome: Outcome) -> Problem {
        let text = "the cluster didn't answer within the timeout";
        Error::new(ErrorDetail::new(ErrorCode::Timeout, Stage::Service, outcome, text)).into()
    }

    /// Its message and its next step.
    pub fn text(&self) -> String {
        self.next.map_or_else(
            || self.detail.message.clone(),
            |next| format!("{}; {next}", self.detail.message),
        )
    }

    pub fn outcome(&self) -> Outcome {
        self.detail.outcome
    }

    /// Whether the sender has to change its request: the same one would fail again.
    fn is_senders_mistake(&self) -> bool {
        self.status.is_client_error() && self.status != StatusCode::TOO_MANY_REQUESTS
    }

    /// Chooses a request's error from those of its records: the sender's first mistake, otherwise
    /// the first error.
    pub fn of_request<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> Option<Problem> {
        problems.into_iter().min_by_key(|problem| !problem.is_senders_mistake()).cloned()
    }

    /// Makes the error of one record that of its request. If others were or may have been written,
    /// the status must not invite a retry. The sender's own mistake stays a 4xx, because senders
    /// repeat a 5xx, and would store the records before the mistake each time.
    pub fn after_writing(mut self, has_written: bool) -> Problem {
        if has_written && self.is_senders_mistake() {
            self.is_partial = true;
            // Clients and browsers retry after 408.
            if self.status == StatusCode::REQUEST_TIMEOUT {
                self.status = StatusCode::BAD_REQUEST;
            }
        } else if has_written && self.detail.reason == Some(ErrorReason::TopicFull) {
            // The status stays, since a retry fails until somebody makes room.
            self.detail.outcome = Outcome::Unknown;
        } else if has_written {
            (self.status, self.detail.outcome) = (StatusCode::GATEWAY_TIMEOUT, Outcome::Unknown);
        }
        self
    }

    pub fn with(self, extension: Extension) -> Problem {
        Problem { extension: Some(Arc::new(extension)), ..self }
    }

    pub fn to_json(&self) -> ProblemJson<'_> {
        let ErrorDetail { stage, outcome, message, node, .. } = &*self.detail;
        let mut json = ProblemJson {
            title: self.detail.name().replace('_', " "),
            status: self.status.as_u16(),
            detail: message,
            code: self.detail.name(),
            stage: stage.name(),
            outcome: if self.is_partial { OutcomeJson::Partial } else { (*outcome).into() },
            next: self.next,
            node: node.as_deref(),
            results: None,
            report: None,
            allow: None,
            revision: None,
            end: None,
        };
        match self.extension.as_deref() {
            Some(Extension::Results(results)) => json.results = Some(results),
            Some(Extension::Report(report)) => json.report = Some(report),
            Some(Extension::Allow(methods)) => json.allow = Some(methods),
            Some(Extension::Revision(revision)) => {
                json.revision = Some(revision.map(|revision| revision.0))
            }
            Some(Extension::End(end)) => json.end = Some(end.0),
            None => {}
        }
        json
    }

    pub fn into_response(self) -> HttpResponse {
        let json = self.to_json();
        let answer = HttpResponse::new(PROBLEM, json_line(&json)).with_status(self.status);
        match self.status {
            StatusCode::METHOD_NOT_ALLOWED => answer.with("allow", json.allow.unwrap_or_default()),
            _ => answer.with_advice(),
        }
    }
}

impl HttpResponse {
    /// Adds the headers that say what to do after its status.
    pub fn with_advice(self) -> HttpResponse {
        match self.status {
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                self.with("retry-after", RETRY_AFTER_SECONDS)
            }
            // Basic is accepted too, but offering it would make browsers ask for a password.
            StatusCode::UNAUTHORIZED => self.with("www-authenticate", "Bearer"),
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::Offset;
    use dlog_format::show::problem::next_command;
    use dlog_format::show::to_value;

    #[test]
    fn what_may_have_been_written_is_never_tried_again_by_a_proxy() {
        for &code in ErrorCode::ALL {
            assert_eq!(status(code, Outcome::Unknown), StatusCode::GATEWAY_TIMEOUT);
            assert!(status(code, Outcome::Rejected).as_u16() >= 400);
        }
    }

    #[test]
    fn the_keys_of_an_error_with_results_are_the_contract() {
        let problem = rejected(ErrorCode::UnknownTopic);
        let results = [Ok(Delivered { partition: 1, offset: Offset(7) }), Err(problem.clone())];
        let answer = problem
            .with(Extension::Results(results.iter().map(ResultJson::new).collect()))
            .into_response();
        let next = next_command(ErrorCode::UnknownTopic).expect("a hint");
        let expected = [
            r#"{"title":"unknown topic","status":404,"detail":"no","code":"unknown_topic","stage":"service","#,
            &format!(
                r#""outcome":"rejected","next":"{next}","node":null,"results":[{{"partition":1,"offset":7}},"#
            ),
            r#"{"error":{"code":"unknown_topic","outcome":"rejected","detail":"no"}}]}"#,
            "\n",
        ];
        assert_eq!(answer.bytes, expected.concat());
        assert!(next.contains("dlog topic list"));
    }

    fn rejected(code: ErrorCode) -> Problem {
        Error::from(ErrorDetail::rejected(code, Stage::Service, "no")).into()
    }

    #[test]
    fn after_a_partial_write_only_the_senders_mistakes_are_4xx() {
        let after = |problem: Problem| {
            let json = to_value(problem.after_writing(true).to_json());
            format!("{} {}", json["status"], json["outcome"].as_str().expect("text"))
        };
        for (code, answer) in [
            (ErrorCode::InvalidArgument, "400 partial"),
            (ErrorCode::Unauthenticated, "401 partial"),
            (ErrorCode::PermissionDenied, "403 partial"),
            (ErrorCode::UnknownTopic, "404 partial"),
            (ErrorCode::UnknownPartition, "404 partial"),
            (ErrorCode::BatchTooLarge, "413 partial"),
        ] {
            assert_eq!(after(rejected(code)), answer);
        }
        assert_eq!(
            after(Problem::new(StatusCode::REQUEST_TIMEOUT, ErrorCode::InvalidArgument, "")),
            "400 partial"
        );
        for &code in ErrorCode::ALL.iter().filter(|code| code.is_retryable()) {
            assert_eq!(after(rejected(code)), "504 unknown", "{code}");
        }
        assert_eq!(
            to_value(rejected(ErrorCode::InvalidArgument).after_writing(false).to_json())["outcome"],
            "rejected"
        );
    }

    #[test]
    fn a_mistake_is_reported_before_a_temporary_error() {
        let problems = [ErrorCode::NoLeader, ErrorCode::BatchTooLarge, ErrorCode::InvalidArgument]
            .map(rejected);
        let status = |problems: &[Problem]| {
            Problem::of_request(problems).map(|problem| problem.status.as_u16())
        };
        assert_eq!(
            [status(&problems), status(&problems[..1]), status(&[])],
            [Some(413), Some(503), None]
        );
    }
}
