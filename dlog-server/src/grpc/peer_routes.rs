//! Routes the requests of other nodes to their services, once they are authenticated.

use super::calls::Coordinators;
use super::handler::{Api, Call, Handler, Streamed};
use super::messages::{Messages, PREFIX_BYTES, prefix};
use super::methods::{Method, Target};
use super::status::refuse;
use bytes::Bytes;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::peers::PeerApi;
use dlog_node_coordinator::api::groups::GroupApi;
use dlog_node_coordinator::{CoordinatorContext, Groups};
use dlog_node_runtime::auth::Caller;
use dlog_protocol::ClusterId;
use http_body_util::{BodyExt, Limited};
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::metadata::MetadataMap;

/// The services of the listener for other nodes.
#[derive(Clone)]
pub(crate) struct PeerRoutes {
    pub node: PeerApi,
    groups: Arc<Groups>,
    /// Set by the first call for a coordinator once the node runs.
    coordinators: Arc<OnceLock<Coordinators>>,
}

impl PeerRoutes {
    pub fn new(node: PeerApi, groups: Arc<Groups>) -> PeerRoutes {
        PeerRoutes { node, groups, coordinators: Arc::default() }
    }

    /// The coordinators on this node, which forward nothing.
    pub fn coordinators(&self) -> Result<&Coordinators, ErrorDetail> {
        let node = self.node.running()?;
        let context = || CoordinatorContext::new(Arc::clone(node), Arc::clone(&self.groups));
        Ok(self.coordinators.get_or_init(|| Coordinators::new(GroupApi::for_peers(context()))))
    }
}

/// Answers a call of another node. That node has counted the request's memory and the answer's.
async fn route(call: Call<PeerRoutes>, request: Request<Body>) -> Streamed {
    let (head, body) = request.into_parts();
    let method = Method::at(head.uri.path()).filter(|method| method.is_for_nodes);
    match method.map(|method| &method.target) {
        Some(Target::Peers(Handler::Unary(answer, ..))) => {
            Ok(answer(call, only_message(body).await?).await?.uncounted())
        }
        Some(Target::Coordinators(handler)) => {
            let coordinators = call.api.coordinators().map_err(|it| call.api.status(it))?.clone();
            let context = Arc::clone(coordinators.groups.context().node());
            let call = call.to(coordinators);
            let headers = MetadataMap::from_headers(head.headers);
            ClusterId(context.cluster_id().0).check(&headers).map_err(|it| call.api.status(it))?;
            match handler {
                Handler::Stream(answer) => answer(call, Messages::new(context, body)).await,
                Handler::Unary(answer, ..) => {
                    Ok(answer(call, only_message(body).await?).await?.uncounted())
                }
            }
        }
        _ => Err(Status::unimplemented("the listener for nodes has no such method")),
    }
}

async fn only_message(body: Body) -> Result<Bytes, Status> {
    let whole = Limited::new(body, PREFIX_BYTES + GRPC_MESSAGE_BYTES_MAX).collect().await;
    let mut whole = whole.map_err(Status::from_error)?.to_bytes();
    let message = whole.split_off(whole.len().min(PREFIX_BYTES));
    if whole[..] != prefix(message.len()) {
        return Err(Status::internal("the request is not one uncompressed message"));
    }
    Ok(message)
}

impl Service<Request<Body>> for PeerRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let connection = ConnectionInfo::of(request.extensions());
        let auth = Arc::clone(self.node.auth());
        if let Err(error) = auth.admit_node(&connection.transport, None) {
            return refuse(&error);
        }
        connection.settle();
        let transport = connection.transport.clone();
        let call = Call { api: self.clone(), caller: Caller::node(&auth), connection };
        Box::pin(async move {
            tokio::select! {
                biased;
                error = auth.node_refused(&transport) => {
                    refuse(&ErrorDetail { outcome: Outcome::Unknown, ..error }).await
                }
                answer = route(call, request) => Ok(answer.unwrap_or_else(Status::into_http)),
            }
        })
    }
}
