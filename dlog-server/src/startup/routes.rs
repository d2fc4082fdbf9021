//! Routes the requests of clients to their services. First checks the caller's login, that the
//! node runs, and that the request has this cluster's id or none.

use super::authenticator::{self, NodeAuthenticator};
use crate::grpc::calls::{self, Services};
use crate::grpc::handler::Call;
use crate::grpc::health::HealthService;
use crate::grpc::log::LogService;
use crate::grpc::methods::{self, Entry, Method, service_of};
use crate::grpc::responses;
use crate::grpc::status::{ResponseFuture, refuse};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_http::Gateway;
use dlog_http::authenticator::Authenticator;
use dlog_http::settings::HttpConfig;
use dlog_kafka::Broker;
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::Readiness;
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node::api::diagnostics::Diagnostics;
use dlog_node_coordinator::{CoordinatorContext, Groups};
use dlog_node_runtime::auth::{Auth, Caller};
use dlog_protocol::ClusterId;
use dlog_protocol::bearer::Bearer;
use dlog_protocol::cluster_id::CLUSTER_ID_HEADER;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, header};
use tonic::codegen::{BoxFuture, Service};
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic_health::pb::health_server::HealthServer;

/// The services of the listener for clients. `R` is the reflection service, `A` the same under its
/// earlier name.
#[derive(Clone)]
pub(super) struct Routes<R, A> {
    pub(super) client_services: Arc<ClientServices>,
    pub(super) health: HealthServer<HealthService>,
    pub(super) reflection: R,
    pub(super) reflection_v1alpha: A,
}

/// What a running node has for the clients of one listener.
struct Listener {
    broker: Broker,
    services: Arc<Services>,
}

/// The services for clients, which are available once the node runs.
pub(super) struct ClientServices {
    readiness: Arc<Readiness>,
    groups: Arc<Groups>,
    auth: Arc<Auth>,
    http: HttpConfig,
    closing: CancellationToken,
    /// By the number of the listener.
    listeners: OnceLock<Vec<Listener>>,
    gateway: OnceLock<Arc<Gateway>>,
}

impl ClientServices {
    /// The services of a node that may not run yet. Long streams end once `closing` is cancelled.
    pub(super) fn new(
        readiness: Arc<Readiness>,
        groups: Arc<Groups>,
        auth: Arc<Auth>,
        http: HttpConfig,
        closing: CancellationToken,
    ) -> ClientServices {
        ClientServices {
            readiness,
            groups,
            auth,
            http,
            closing,
            listeners: OnceLock::new(),
            gateway: OnceLock::new(),
        }
    }

    /// The services of a listener, once the node runs.
    fn running(&self, listener: usize) -> Option<&Listener> {
        let context = self.readiness.context()?;
        let all = self.listeners.get_or_init(|| {
            let node = LogService::new(Arc::clone(context), self.closing.clone());
            let diagnostics =
                Arc::new(Diagnostics::new(Arc::clone(&self.readiness), self.http.listed()));
            let of_listener = |listener| {
                let context = Arc::new(context.at_listener(listener));
                let log = LogService { context: Arc::clone(&context), ..node.clone() };
                let metadata = Arc::new(Metadata::new(Arc::clone(&context)));
                let context = CoordinatorContext::new(context, Arc::clone(&self.groups));
                let broker =
                    Broker::new(Arc::clone(&context), Arc::clone(&metadata), self.closing.clone());
                Listener {
                    broker,
                    services: Arc::new(Services::new(
                        log,
                        context,
                        metadata,
                        Arc::clone(&diagnostics),
                    )),
                }
            };
            (0..context.config().clients.len()).map(of_listener).collect()
        });
        all.get(listener)
    }

    /// The handler for Kafka clients of a listener; `None` until the node runs.
    pub(super) fn broker(&self, listener: usize) -> Option<Broker> {
        self.running(listener).map(|listener| listener.broker.clone())
    }

    /// What answers HTTP requests now.
    pub(super) fn gateway(&self) -> dlog_http::Phase {
        let Some(context) = self.readiness.context() else {
            return dlog_http::Phase::Starting(self.http.clone());
        };
        let new = || Arc::new(authenticator::gateway(context, &self.http, self.closing.clone()));
        dlog_http::Phase::Running(Arc::clone(self.gateway.get_or_init(new)))
    }

    /// Authenticates the HTTP requests of a connection.
    pub(super) fn authenticator(&self, connection: ConnectionInfo) -> Arc<dyn Authenticator> {
        Arc::new(NodeAuthenticator { auth: Arc::clone(&self.auth), connection })
    }

    /// The services for a call, if the node runs and the cluster id is right.
    fn services(&self, request: &Request<Body>) -> Result<&Arc<Services>, ErrorDetail> {
        let listener = request
            .extensions()
            .get::<ConnectionInfo>()
            .map_or(0, |connection| connection.listener);
        let Some(Listener { services, .. }) = self.running(listener) else {
            let why = self.readiness.check().err().unwrap_or_default();
            let text = format!("this node can't answer yet: {why}");
            return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text));
        };
        let headers = request.headers();
        if headers.contains_key(CLUSTER_ID_HEADER) {
            ClusterId(services.context().cluster_id().0)
                .check(&MetadataMap::from_headers(headers.clone()))?;
        }
        Ok(services)
    }
}

pub(super) const HEALTH: &str = <HealthServer<HealthService> as NamedService>::NAME;

/// Whether a request is for the services. All others over HTTP/2 are for the gateway.
fn is_grpc(request: &Request<Body>) -> bool {
    request
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Checks a call by its headers. Returns the caller, and what the method needs if there is one.
fn admit(
    auth: &Arc<Auth>,
    connection: &ConnectionInfo,
    request: &Request<Body>,
) -> Result<(Caller, Option<Entry>), ErrorDetail> {
    let token = request
        .headers()
        .get(header::AUTHORIZATION)
        .map(|value| Bearer::from_call(value.as_bytes()));
    let entry = methods::entry(request.uri().path());
    let log_in = if entry == Some(Entry::KnownLogin) { Auth::log_in_for_ids } else { Auth::log_in };
    let caller = log_in(auth, &connection.transport, connection.address(), token)?;
    connection.settle();
    entry.and_then(Entry::permission).map_or(Ok(()), |permission| caller.may(permission))?;
    Ok((caller, entry))
}

/// Drops a call when its caller loses the login or the role. Else a caller could send the headers
/// now, and the request after a revocation.
fn while_allowed(caller: Caller, entry: Entry, answer: ResponseFuture) -> ResponseFuture {
    Box::pin(async move {
        tokio::select! {
            biased;
            error = caller.loses(entry.permission()), if entry != Entry::ChangesLogins => {
                refuse(&ErrorDetail { outcome: Outcome::Unknown, ..error }).await
            }
            answer = answer => answer,
        }
    })
}

/// A reflection service.
pub(super) trait Reflection:
    Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
    + NamedService
    + Clone
    + Send
    + 'static
{
}

impl<S> Reflection for S where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + NamedService
        + Clone
        + Send
        + 'static
{
}

impl<R: Reflection, A: Reflection> Service<Request<Body>> for Routes<R, A> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Every generated service is always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The gateway's requests are held too, since it makes calls of its own.
        let context = self.client_services.readiness.context();
        let uninformed =
            context.zip(Method::of_clients(request.uri().path()).and_then(|it| it.audience));
        let Some((context, audience)) = uninformed.filter(|(it, whom)| !it.may_answer(*whom))
        else {
            return self.route(request);
        };
        let context = context.clone();
        let mut routes = self.clone();
        Box::pin(async move {
            match context.until_informed(audience).await {
                Ok(()) => routes.route(request).await,
                Err(error) => refuse(&error).await,
            }
        })
    }
}

impl<R: Reflection, A: Reflection> Routes<R, A> {
    fn route(&mut self, request: Request<Body>) -> ResponseFuture {
        let connection = ConnectionInfo::of(request.extensions());
        if !is_grpc(&request) {
            let answer = dlog_http::answer(
                self.client_services.gateway(),
                self.client_services.authenticator(connection),
                request,
            );
            return Box::pin(async move { Ok(answer.await) });
        }
        if let Some(why) = connection.refused.as_deref() {
            return refuse(&ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, why));
        }
        if service_of(request.uri().path()) == HEALTH {
            // Probes need no login. But if authentication is on, their connections stay pending and
            // may be closed for newer ones.
            if self.client_services.auth.is_open() {
                connection.settle();
            }
            return self.health.call(request);
        }
        let (caller, entry) = match admit(&self.client_services.auth, &connection, &request) {
            Ok((caller, Some(entry))) => (caller, entry),
            Ok((_, None)) => {
                let text = "no such service or method here; clients use dlog.v1.Log, Admin, \
                            Cluster, Groups, Transactions, Ids, Kv, Queues and Security";
                return Box::pin(std::future::ready(Ok(Status::unimplemented(text).into_http())));
            }
            Err(error) => return refuse(&error),
        };
        let services = self.client_services.services(&request).cloned();
        let reflected: ResponseFuture = match service_of(request.uri().path()) {
            service if service == R::NAME => Box::pin(self.reflection.call(request)),
            service if service == A::NAME => Box::pin(self.reflection_v1alpha.call(request)),
            _ => {
                let call = match services {
                    Ok(api) => Call { api, caller: caller.clone(), connection },
                    Err(error) => return refuse(&error),
                };
                let method = Method::of_clients(request.uri().path()).expect("it has an entry");
                let answer = calls::answer(method, call, request.into_body());
                let answer = async move { Ok(answer.await.unwrap_or_else(Status::into_http)) };
                return while_allowed(caller, entry, Box::pin(answer));
            }
        };
        // Reflection is also available before the node runs and has memory to count in.
        let Ok(services) = services else { return reflected };
        Box::pin(async move {
            reflected.await.map(|response| responses::counted(services.context(), response))
        })
    }
}
