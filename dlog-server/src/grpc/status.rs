//! Converts errors to the statuses of gRPC.

use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::limits::LOGIN_REFUSAL_DELAY;
use dlog_node::api::NodeContext;
use dlog_protocol::status;
use std::convert::Infallible;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::codegen::http::Response;

/// The future response to a call.
pub type ResponseFuture = BoxFuture<Response<Body>, Infallible>;

/// Counts the error of a failed call, and converts it.
pub fn to_status(context: &NodeContext, error: ErrorDetail) -> Status {
    status::to_status(&context.error_for_client(error))
}

/// Answers a call with an error, without reading its request.
pub fn refuse(error: &ErrorDetail) -> ResponseFuture {
    let response = status::to_status(error).into_http();
    let is_of_login = error.code == ErrorCode::Unauthenticated;
    Box::pin(async move {
        if is_of_login {
            tokio::time::sleep(LOGIN_REFUSAL_DELAY).await;
        }
        Ok(response)
    })
}
