//! Keeps event streams alive through temporary errors. A browser's `EventSource` reconnects after a
//! stream has ended, but gives up for good after any status other than 200.

use super::problem::Problem;
use super::response::{EVENTS, HttpResponse, json_line};
use super::{accept, routes};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Method, StatusCode};

/// How long a browser waits before it reconnects.
const RETRY_SECONDS: u32 = 1;

/// The response to a request that has failed. For an event stream, a temporary error becomes a
/// stream that ends at once, with the error as a comment.
pub fn response_to(request: &Parts, problem: Problem) -> HttpResponse {
    let is_temporary =
        matches!(problem.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS);
    if !is_temporary || !wants_events(request) {
        return problem.into_response();
    }
    // A blank line would end an event without an id, at which a client may forget its last id.
    let text = format!(": {}retry: {}\n", json_line(&problem.to_json()), 1000 * RETRY_SECONDS);
    HttpResponse::new(EVENTS, text).with("retry-after", RETRY_SECONDS)
}

fn wants_events(request: &Parts) -> bool {
    request.method == Method::GET
        && accept::preferred(&request.headers) == EVENTS
        && routes::find(&request.method, request.uri.path())
            .is_ok_and(|(route, _)| ["read_records", "list_keys"].contains(&route.operation_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::codegen::http::Request;

    #[test]
    fn only_event_streams_with_temporary_errors_get_200() {
        let respond = |path, accept, problem| {
            let request = Request::get(path).header("accept", accept).body(()).expect("a request");
            response_to(&request.into_parts().0, problem)
        };
        let (records, starting) =
            ("/v1/topics/t/records", || Problem::unavailable("still\n\nstarting"));
        let response = respond(records, EVENTS, starting());
        let lines = Vec::from_iter(str::from_utf8(&response.bytes).expect("text").lines());
        assert!(
            matches!(lines[..], [comment, "retry: 1000"] if comment.starts_with(": {")),
            "{lines:?}"
        );
        assert_eq!(response.status, 200);
        assert_eq!(respond(records, "*/*", starting()).status, 503);
        assert_eq!(respond("/v1/health", EVENTS, starting()).status, 503);
        assert_eq!(respond(records, EVENTS, Problem::invalid("no")).status, 400);
    }
}
