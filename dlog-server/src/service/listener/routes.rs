//! Routes the requests of clients to their services. First checks that the node runs, and that the
//! request has this cluster's id or none.

use super::ConnectionInfo;
use crate::http::Gateway;
use crate::kafka::Broker;
use crate::readiness::{Readiness, Running};
use crate::service::admin::AdminService;
use crate::service::cluster::ClusterService;
use crate::service::cluster::metadata::Metadata;
use crate::service::groups::GroupsService;
use crate::service::health::HealthService;
use crate::service::log::LogService;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits;
use dlog_protocol::cluster_id::CLUSTER_ID_HEADER;
use dlog_protocol::status;
use dlog_protocol::v1::admin_server::AdminServer;
use dlog_protocol::v1::cluster_server::ClusterServer;
use dlog_protocol::v1::groups_server::GroupsServer;
use dlog_protocol::v1::log_server::LogServer;
use dlog_protocol::{ClusterId, services};
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic_health::pb::health_server::HealthServer;

/// The services of the listener for clients. `R` is the reflection service, `A` the same under its
/// earlier name.
#[derive(Clone)]
pub(super) struct Routes<R, A> {
    pub(super) own: Arc<Own>,
    pub(super) health: HealthServer<HealthService>,
    pub(super) reflection: R,
    pub(super) reflection_v1alpha: A,
}

/// The services of a running node for clients of one listener.
struct Services {
    of: ClusterId,
    broker: Broker,
    log: LogServer<LogService>,
    admin: AdminServer<AdminService>,
    cluster: ClusterServer<ClusterService>,
    groups: GroupsServer<GroupsService>,
}

/// dlog's own services, which are available once the node runs.
pub(super) struct Own {
    readiness: Arc<Readiness>,
    closing: CancellationToken,
    /// The services by the number of the listener.
    services: OnceLock<Vec<Services>>,
    gateway: OnceLock<Arc<Gateway>>,
}

impl Own {
    /// The services of a node that may not run yet. Long streams end once `closing` is cancelled.
    pub(super) fn new(readiness: Arc<Readiness>, closing: CancellationToken) -> Own {
        Own { readiness, closing, services: OnceLock::new(), gateway: OnceLock::new() }
    }

    /// The services of a listener, once the node runs.
    fn running(&self, listener: usize) -> Option<&Services> {
        let Running { context, .. } = self.readiness.running()?;
        let all = self.services.get_or_init(|| {
            let node = LogService::new(Arc::clone(context), self.closing.clone());
            let answers = Arc::new(Semaphore::new(limits::KAFKA_ANSWERS_BYTES_MAX));
            let of_listener = |listener| {
                let context = Arc::new(context.at_listener(listener));
                let log = LogService { context: Arc::clone(&context), ..node.clone() };
                let metadata = Arc::new(Metadata::new(Arc::clone(&context)));
                Services {
                    of: ClusterId(context.identity.cluster.0),
                    broker: Broker::new(log.clone(), Arc::clone(&metadata), Arc::clone(&answers)),
                    log: services::log_server(log),
                    admin: services::admin_server(AdminService::new(Arc::clone(&context))),
                    groups: services::groups_server(GroupsService::for_clients(
                        Arc::clone(&context),
                        Arc::clone(&metadata),
                        self.closing.clone(),
                    )),
                    cluster: services::cluster_server(ClusterService::new(context, metadata)),
                }
            };
            (0..context.config.clients.len()).map(of_listener).collect()
        });
        all.get(listener)
    }

    /// The handler for Kafka clients of a listener; `None` until the node runs.
    pub(super) fn broker(&self, listener: usize) -> Option<Broker> {
        self.running(listener).map(|services| services.broker.clone())
    }

    /// The handler for HTTP requests; `None` until the node runs.
    pub(super) fn gateway(&self) -> Option<Arc<Gateway>> {
        let Running { context, .. } = self.readiness.running()?;
        Some(Arc::clone(self.gateway.get_or_init(|| Arc::new(Gateway::of_node(context, self.closing.clone())))))
    }

    /// The services for a call, if the node runs and the cluster id is right.
    fn services(&self, request: &Request<Body>) -> Result<&Services, Status> {
        let refused = |error: ErrorDetail| status::to_status(&error);
        let listener = request.extensions().get::<ConnectionInfo>().map_or(0, |connection| connection.listener);
        let Some(services) = self.running(listener) else {
            let why = self.readiness.check().err().unwrap_or_default();
            let text = format!("this node can't answer yet: {why}");
            return Err(refused(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text)));
        };
        let headers = request.headers();
        if headers.contains_key(CLUSTER_ID_HEADER) {
            services.of.check(&MetadataMap::from_headers(headers.clone())).map_err(refused)?;
        }
        Ok(services)
    }
}

/// The names under which the services report their health.
pub const SERVICES: [&str; 4] = [
    <LogServer<LogService> as NamedService>::NAME,
    <AdminServer<AdminService> as NamedService>::NAME,
    <ClusterServer<ClusterService> as NamedService>::NAME,
    <GroupsServer<GroupsService> as NamedService>::NAME,
];

/// The name of the health service.
pub(super) const HEALTH: &str = <HealthServer<HealthService> as NamedService>::NAME;

/// The service in a path `/package.Service/Method`.
pub(super) fn service_of(path: &str) -> &str {
    path.strip_prefix('/').and_then(|rest| rest.split_once('/')).map_or("", |(service, _)| service)
}

/// All requests of a refused connection get the reason as their error.
fn check_place(request: &Request<Body>) -> Result<(), Status> {
    let connection = request.extensions().get::<ConnectionInfo>();
    let Some(why) = connection.and_then(|connection| connection.refused.as_deref()) else { return Ok(()) };
    Err(status::to_status(&ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, why)))
}

impl<R, A> Service<Request<Body>> for Routes<R, A>
where
    R: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + NamedService,
    R::Future: Send + 'static,
    A: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + NamedService,
    A::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Every generated service is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if let Err(status) = check_place(&request) {
            return Box::pin(std::future::ready(Ok(status.into_http())));
        }
        let service = service_of(request.uri().path());
        if SERVICES.contains(&service) {
            match self.own.services(&request) {
                Err(status) => Box::pin(std::future::ready(Ok(status.into_http()))),
                Ok(own) if service == <LogServer<LogService> as NamedService>::NAME => own.log.clone().call(request),
                Ok(own) if service == <AdminServer<AdminService> as NamedService>::NAME => {
                    own.admin.clone().call(request)
                }
                Ok(own) if service == <GroupsServer<GroupsService> as NamedService>::NAME => {
                    own.groups.clone().call(request)
                }
                Ok(own) => own.cluster.clone().call(request),
            }
        } else if service == HEALTH {
            self.health.call(request)
        } else if service == R::NAME {
            Box::pin(self.reflection.call(request))
        } else if service == A::NAME {
            Box::pin(self.reflection_v1alpha.call(request))
        } else {
            let status =
                Status::unimplemented("no such service here; clients use dlog.v1.Log, Admin, Cluster and Groups");
            Box::pin(std::future::ready(Ok(status.into_http())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_a_service() {
        assert_eq!(service_of("/dlog.v1.Log/Produce"), "dlog.v1.Log");
        assert_eq!(SERVICES, ["dlog.v1.Log", "dlog.v1.Admin", "dlog.v1.Cluster", "dlog.v1.Groups"]);
        for odd in ["", "/", "dlog.v1.Log/Produce", "/dlog.v1.Log", "//"] {
            assert!(!SERVICES.contains(&service_of(odd)), "{odd:?}");
        }
    }
}
