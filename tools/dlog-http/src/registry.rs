//! Serves the schema registry's API, whose errors have their own form.

pub mod parser;

use crate::body::Upload;
use crate::callers::HttpCaller;
use crate::problem::Problem;
use crate::response::{HttpResponse, HttpResult, JSON};
use crate::{Gateway, names};
use dlog_memory::heavy;
use dlog_registry::api::{self, Body, MEDIA_TYPE, Request};
use dlog_registry::{Code, Refusal};
use std::sync::Arc;
use std::time::Duration;
use tonic::codegen::http::StatusCode;
use tonic::codegen::http::request::Parts;

/// The longest time for a request. It covers the longest run of the parser.
const TIME_MAX: Duration = Duration::from_secs(25);
/// How many copies of a schema a request holds.
const COPIES: usize = 4;

/// Whether the request is for the registry. Programs ask for `/` to see that it is up, and browsers
/// for the console.
pub fn is_asked(head: &Parts) -> bool {
    let accepts = |kind| names(&head.headers, "accept", kind);
    let wants_json = (accepts(JSON) || accepts(MEDIA_TYPE)) && !accepts("text/html");
    api::has_path(head.uri.path()) || (head.uri.path() == "/" && wants_json)
}

/// The topic that the caller must be allowed to read.
///
/// # Errors
/// If the gateway serves no registry.
pub fn topic(gateway: &Gateway) -> Result<&str, Problem> {
    let text = "this node serves no schema registry, since its --schema-registry names another one";
    let off = || Problem::new(StatusCode::NOT_FOUND, dlog_client::ErrorCode::Unsupported, text);
    Ok(gateway.schemas.as_ref().ok_or_else(off)?.topic().name())
}

pub async fn answer(
    gateway: &Arc<Gateway>,
    caller: Arc<HttpCaller>,
    head: &Parts,
    mut upload: Upload,
) -> HttpResult {
    let body = upload.whole().await?;
    upload.reserve_decoded(COPIES * body.len()).await?;
    let gateway = Arc::clone(gateway);
    let method = head.method.clone();
    let uri = head.uri.clone();
    // Reading the topic and writing a long list would delay the acks of the thread that has the
    // sockets.
    let work = heavy::run_if(true, async move {
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        let registry = gateway.schemas.as_ref().expect("it has a topic");
        match registry
            .answer(&caller.client, Request { method: method.as_str(), target, body: &body })
            .await?
        {
            Body::Json(json) => Ok(json.to_string()),
            Body::Text(text) => Ok(text),
        }
    });
    let late = |_| {
        Err(Code::Unavailable
            .refusal("the cluster didn't answer in time; a change may still be made"))
    };
    Ok(match tokio::time::timeout(TIME_MAX, work).await.unwrap_or_else(late) {
        Ok(text) => HttpResponse::new(media_type(head), text),
        Err(error) => refusal(head, &error),
    })
}

fn media_type(head: &Parts) -> &'static str {
    let accepts = |kind| names(&head.headers, "accept", kind);
    if accepts(JSON) && !accepts(MEDIA_TYPE) { JSON } else { MEDIA_TYPE }
}

fn refusal(head: &Parts, refusal: &Refusal) -> HttpResponse {
    let status = StatusCode::from_u16(refusal.status()).expect("each code begins with one");
    HttpResponse::new(media_type(head), refusal.to_json().to_string())
        .with_status(status)
        .with_advice()
}

/// The answer to a request outside of `/v1` that the gateway itself refuses.
pub fn response_to(head: &Parts, problem: Problem) -> HttpResponse {
    if is_asked(head) {
        return refusal(head, &problem.into());
    }
    // It may be a call of a newer client of registries, or a mistake in a call of the gateway.
    let mut json = dlog_format::show::to_value(problem.to_json());
    (json["error_code"], json["message"]) = (json["status"].clone(), json["detail"].clone());
    let mut answer = problem.into_response();
    answer.bytes = crate::response::json_line(&json).into();
    answer
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Refusal {
        let code = match problem.status {
            StatusCode::UNAUTHORIZED => Code::Unauthenticated,
            StatusCode::FORBIDDEN => Code::Forbidden,
            StatusCode::NOT_FOUND => Code::NoSuchPath,
            StatusCode::PAYLOAD_TOO_LARGE => Code::TooLarge,
            StatusCode::BAD_REQUEST | StatusCode::UNSUPPORTED_MEDIA_TYPE => Code::BadRequest,
            _ => Code::Unavailable,
        };
        code.refusal(problem.text())
    }
}
