//! Routes the requests of other nodes to their services, once they are authenticated.

use super::methods::service_of;
use crate::grpc::groups::GroupsService;
use crate::grpc::peer::PeerService;
use crate::grpc::queues::QueuesService;
use crate::grpc::status::refuse;
use crate::grpc::transactions::TransactionsService;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::peers::PeerApi;
use dlog_node::api::transactions::service::TransactionApi;
use dlog_node::auth::Caller;
use dlog_protocol::services;
use dlog_protocol::v1::peer_server::PeerServer;
use dlog_protocol::v1::{
    dead_jobs_server, delayed_jobs_server, group_members_server, groups_server, job_peer_server,
    jobs_server, leader_peer_server, letter_peer_server, members_server, queue_peer_server,
    queues_server, recovery_peer_server, relay_peer_server, transactions_server,
    unfinished_jobs_server,
};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};

/// The services of the listener for other nodes.
#[derive(Clone)]
pub(crate) struct PeerRoutes {
    api: PeerApi,
    peer: PeerServer<PeerService>,
}

impl PeerRoutes {
    pub(crate) fn new(api: PeerApi) -> PeerRoutes {
        PeerRoutes { peer: services::peer_server(PeerService(api.clone())), api }
    }

    fn route(&mut self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let forwarded = match service_of(request.uri().path()) {
            members_server::SERVICE_NAME => self
                .api
                .groups()
                .map(|groups| services::members_server(GroupsService(groups)).call(request)),
            group_members_server::SERVICE_NAME => self
                .api
                .groups()
                .map(|groups| services::group_members_server(GroupsService(groups)).call(request)),
            groups_server::SERVICE_NAME => self
                .api
                .groups()
                .map(|groups| services::groups_server(GroupsService(groups)).call(request)),
            transactions_server::SERVICE_NAME => self.api.groups().map(|groups| {
                services::transactions_server(TransactionsService(TransactionApi::new(groups)))
                    .call(request)
            }),
            queues_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::queues_server(QueuesService(queues)).call(request)),
            jobs_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::jobs_server(QueuesService(queues)).call(request)),
            dead_jobs_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::dead_jobs_server(QueuesService(queues)).call(request)),
            delayed_jobs_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::delayed_jobs_server(QueuesService(queues)).call(request)),
            unfinished_jobs_server::SERVICE_NAME => self.api.queues().map(|queues| {
                services::unfinished_jobs_server(QueuesService(queues)).call(request)
            }),
            job_peer_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::job_peer_server(QueuesService(queues)).call(request)),
            queue_peer_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::queue_peer_server(QueuesService(queues)).call(request)),
            letter_peer_server::SERVICE_NAME => self
                .api
                .queues()
                .map(|queues| services::letter_peer_server(QueuesService(queues)).call(request)),
            recovery_peer_server::SERVICE_NAME => {
                return services::recovery_peer_server(PeerService(self.api.clone())).call(request);
            }
            relay_peer_server::SERVICE_NAME => {
                return services::relay_peer_server(PeerService(self.api.clone())).call(request);
            }
            leader_peer_server::SERVICE_NAME => {
                return services::leader_peer_server(PeerService(self.api.clone())).call(request);
            }
            _ => return self.peer.call(request),
        };
        forwarded.unwrap_or_else(|error| refuse(&error))
    }
}

impl Service<Request<Body>> for PeerRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Every generated service is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let connection = ConnectionInfo::of(request.extensions());
        let auth = Arc::clone(self.api.auth());
        if let Err(error) = auth.admit_node(&connection.transport, None) {
            return refuse(&error);
        }
        connection.settle();
        request.extensions_mut().insert(Caller::node(&auth));
        let answer = self.route(request);
        Box::pin(async move {
            tokio::select! {
                biased;
                error = auth.node_refused(&connection.transport) => {
                    refuse(&ErrorDetail { outcome: Outcome::Unknown, ..error }).await
                }
                answer = answer => answer,
            }
        })
    }
}
