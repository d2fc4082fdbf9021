//! Turns an error of `object_store` into a short text without secrets.
//!
//! A server's answer may echo access key ids, signatures and tokens. So only its status and its
//! error code are kept.

use crate::cloud::variables::Variables;
use crate::location::Bucket;
use dlog_core::object_store::StoreError;
use std::error::Error;

/// How `object_store` begins the text for an HTTP status. The type of that error isn't public.
const STATUS: &str = "Server returned non-2xx status code: ";
/// The same for a deletion on Azure, whose status is inside of a successful answer. The text ends
/// with `(code: STATUS)`.
const AZURE_DELETION: &str = "Bulk delete request failed for key ";
const TEXT_CHARS_MAX: usize = 200;

pub(crate) fn explain(error: &object_store::Error, variables: &Variables) -> StoreError {
    let Some(answer) = Answer::of(error) else {
        return StoreError::Failed(format!(
            "{}; check the endpoint and the network",
            cause(error, variables)
        ));
    };
    let text =
        variables.hide(format!("the store answered {} {}", answer.status, answer.code).trim_end());
    let (kind, advice): (fn(String) -> StoreError, _) = match (answer.status, answer.code.as_str())
    {
        (_, "NoSuchBucket" | "ContainerNotFound") => {
            (StoreError::Failed, "create the bucket, or correct the URL")
        }
        (404, _) if matches!(error, object_store::Error::NotFound { .. }) => {
            return StoreError::NotFound(text);
        }
        (_, "RequestTimeTooSkewed") => (StoreError::Failed, "correct this machine's clock"),
        (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => (
            StoreError::Refused,
            "the object is in an archive class: restore it, and remove the rule that moved it",
        ),
        (_, code)
            if code.starts_with("KMS") && !code.contains("Throttling") && answer.status < 500 =>
        {
            (
                StoreError::Refused,
                "check that the KMS key is enabled, and that the credentials may use it",
            )
        }
        (409 | 412, _) if answer.is_of_deletion => {
            (StoreError::Refused, "the object is under a hold or a lease")
        }
        (401 | 403, _) => (
            StoreError::Refused,
            "check the credentials, and that they may read, write, list and delete there",
        ),
        (408 | 429 | 500.., _) => (StoreError::Busy, "it is overloaded or down"),
        _ => (StoreError::Failed, "check the URL, the endpoint and the region"),
    };
    kind(format!("{text}; {advice}"))
}

/// Explains the failure of the service that gives tokens for the store.
pub(crate) fn without_token(error: &object_store::Error, bucket: &Bucket) -> StoreError {
    let (service, advice) = bucket.variables.token_service(bucket.provider, bucket.credentials);
    let answer = Answer::of(error);
    let why = match &answer {
        Some(answer) => bucket
            .variables
            .hide(format!("it answered {} {}", answer.status, answer.code).trim_end()),
        None => cause(error, &bucket.variables),
    };
    let text = format!("no token for the store could be obtained from {service}: {why}");
    if answer.is_some_and(|answer| matches!(answer.status, 408 | 429 | 500..)) {
        return StoreError::Busy(format!("{text}; it is overloaded or down"));
    }
    StoreError::Failed(format!("{text}; {advice}"))
}

/// Whether a range was refused because it begins behind the object's end.
pub(crate) fn is_behind_the_end(error: &object_store::Error) -> bool {
    Answer::of(error).is_some_and(|answer| answer.status == 416)
}

/// The innermost cause, up to where it begins to quote a document or a query.
pub(crate) fn cause(error: &object_store::Error, variables: &Variables) -> String {
    let text = variables.hide(&innermost(error));
    let plain = text.chars().take_while(|c| !c.is_control() && !"\"<{?".contains(*c));
    plain.take(TEXT_CHARS_MAX).collect::<String>().trim_end().to_owned()
}

fn innermost(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}

struct Answer {
    status: u16,
    /// As `NoSuchKey`; empty if the body has none.
    code: String,
    is_of_deletion: bool,
}

impl Answer {
    fn of(error: &object_store::Error) -> Option<Answer> {
        let text = innermost(error);
        if text.starts_with(AZURE_DELETION) {
            let status = text.strip_suffix(')')?.rsplit_once("(code: ")?.1.parse().ok()?;
            return Some(Answer { status, code: String::new(), is_of_deletion: true });
        }
        let status = text.strip_prefix(STATUS)?.get(..3)?.parse().ok()?;
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"))
            .map(|(code, _)| code);
        let code = code.filter(|code| {
            code.len() <= TEXT_CHARS_MAX
                && code.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
        });
        Some(Answer { status, code: code.unwrap_or_default().to_owned(), is_of_deletion: false })
    }
}
