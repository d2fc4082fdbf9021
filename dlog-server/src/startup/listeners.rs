//! The listeners for clients and for other nodes. Both use the same accept loop ([`incoming`]) and
//! [`ConnectionLimiter`].

use crate::grpc::health::HealthService;
use crate::grpc::methods;
use crate::grpc::peer_routes::PeerRoutes;
use crate::startup::routes;
use crate::startup::routes::{ClientServices, Routes};
use dlog_core::limits;
use dlog_http::settings::HttpConfig;
use dlog_metrics::connections::ConnectionStats;
use dlog_net::incoming;
use dlog_net::incoming::Connection;
use dlog_net::limiter::{ConnectionLimiter, ListenerLimits};
use dlog_node::api::Readiness;
use dlog_node::api::peers::{PeerApi, PeerConnection};
use dlog_node_coordinator::Groups;
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_protocol::tls::Callers;
use dlog_protocol::{FILE_DESCRIPTOR_SET, peer_stream};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic_health::pb::health_server::HealthServer;

/// How long a connection may be silent before it gets a ping. It is closed if it doesn't answer
/// within [`PING_TIMEOUT`].
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// See [`PING_INTERVAL`].
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of a request's headers. dlog's own clients need a tenth of this.
const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Bytes of a request for health or reflection, which only names a service or a file. tonic
/// allocates the announced length at once.
const NAME_BYTES_MAX: usize = 4 * 1024;
/// Streams that a client opened and reset before the server handled them. If there are more, the
/// connection is closed, as a protection against rapid reset attacks.
const PENDING_RESETS_MAX: usize = 20;
/// Streams that the server reset because of the client's errors. If there are more, the connection
/// is closed.
const LOCAL_ERROR_RESETS_MAX: usize = 1024;
/// Open calls on one connection between nodes.
const PEER_STREAMS_MAX: u32 = 256;
/// Connections from other nodes with the same address. All nodes of `dlog dev` have the same one.
const PEER_CONNECTIONS_PER_ADDRESS_MAX: usize = 512;
/// How long requests in flight may take when the listener closes. Then their connections are
/// closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
/// The same for connections of other nodes. It is short because their streams never end by
/// themselves, and lost messages are sent again.
const PEER_DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// A server with the limits that all listeners of a node have.
fn server(streams_max: u32) -> Server {
    Server::builder()
        .max_frame_size(limits::GRPC_FRAME_BYTES)
        .initial_stream_window_size(limits::GRPC_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::GRPC_CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(streams_max)
        .concurrency_limit_per_connection(streams_max as usize)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .http2_max_local_error_reset_streams(Some(LOCAL_ERROR_RESETS_MAX))
}

/// Serves clients until `shutdown`, on the bound sockets of each listener, in the listeners' order.
/// Then long streams end with a retryable error, and unary calls in flight finish. Calls that take
/// longer than [`DRAIN_TIMEOUT`] are cancelled. Until the node runs, only health and reflection are
/// available; all other calls get an error that says so.
///
/// # Errors
/// If the protocol's own description can't be read, or the server fails.
pub async fn serve(
    listeners: Vec<Vec<TcpListener>>,
    readiness: Arc<Readiness>,
    groups: Arc<Groups>,
    http: HttpConfig,
    limiter: Arc<ConnectionLimiter>,
    auth: Arc<Auth>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> anyhow::Result<()> {
    let closing = CancellationToken::new();
    // Older tools use the earlier name of the reflection service. Reflection lists only the
    // services of this listener.
    let described = || {
        let builder = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
        let names = methods::SERVICES.iter().map(String::as_str).chain([routes::HEALTH]);
        names.fold(builder, tonic_reflection::server::Builder::with_service_name)
    };
    let client_services = Arc::new(ClientServices::new(
        Arc::clone(&readiness),
        groups,
        Arc::clone(&auth),
        http,
        closing.clone(),
    ));
    let routes = Routes {
        health: HealthServer::new(HealthService::new(readiness, closing.clone()))
            .max_decoding_message_size(NAME_BYTES_MAX),
        client_services: Arc::clone(&client_services),
        reflection: described().build_v1()?.max_decoding_message_size(NAME_BYTES_MAX),
        reflection_v1alpha: described().build_v1alpha()?.max_decoding_message_size(NAME_BYTES_MAX),
    };
    // Each connection that tonic doesn't serve has a clone, so that the channel closes when the
    // last one ends.
    let (alive, mut all_ended) = mpsc::channel::<()>(1);
    let incoming =
        incoming::accept(listeners, limiter, Some((auth, Callers::Clients))).filter_map({
            let closing = closing.clone();
            move |accepted| match accepted {
                Ok(connection) if is_short_start(connection.first_bytes()) => {
                    let client_services = Arc::clone(&client_services);
                    let closing = closing.clone();
                    let alive = alive.clone();
                    tokio::spawn(async move {
                        serve_without_tonic(connection, &client_services, closing).await;
                        drop(alive);
                    });
                    None
                }
                http2 => Some(http2),
            }
        });
    let signal = {
        let closing = closing.clone();
        async move {
            shutdown.await;
            closing.cancel();
        }
    };
    let serving = server(limits::STREAMS_PER_CONNECTION_MAX)
        .serve_with_incoming_shutdown(routes, incoming, signal);
    let all_served = async {
        let served = serving.await;
        all_ended.recv().await;
        served
    };
    until_drained(all_served, closing, DRAIN_TIMEOUT).await
}

/// Whether a connection's first four bytes are those of Kafka's protocol or of HTTP/1.
fn is_short_start(first: &[u8]) -> bool {
    dlog_http::begins_request(first) || first.try_into().is_ok_and(dlog_kafka::begins_request)
}

/// Serves a connection for which [`is_short_start`] holds.
async fn serve_without_tonic(
    mut connection: Connection,
    client_services: &ClientServices,
    closing: CancellationToken,
) {
    match connection.first_bytes().try_into() {
        Ok(length) if !dlog_http::begins_request(connection.first_bytes()) => {
            let (stream, info, slot) = connection.into_bare();
            let listener = info.listener;
            dlog_kafka::Connection::new(stream, info, slot)
                .serve(length, &|| client_services.broker(listener), closing)
                .await;
        }
        _ => {
            let authenticator = client_services.authenticator(connection.info().clone());
            // In HTTP/1.0, which nginx speaks by default, a stream ends with its connection. Only a
            // reset tells that it was cut. It is set first so that it also follows a crash.
            connection.reset_on_close(true);
            if dlog_http::serve(
                authenticator,
                &mut connection,
                || client_services.gateway(),
                closing,
            )
            .await
            {
                connection.reset_on_close(false);
            }
        }
    }
}

/// The limiter for clients of a node with these settings.
///
/// # Errors
/// If the limit on file handles is too low for a node.
pub fn limiter_for_clients(
    config: &NodeConfig,
    stats: Arc<ConnectionStats>,
) -> anyhow::Result<Arc<ConnectionLimiter>> {
    let dlog_node_runtime::base::handles::Handles { clients: connections, kafka, .. } =
        config.handles()?;
    let few_handles = (connections < limits::CONNECTIONS_MAX).then_some(config.file_handles);
    Ok(ConnectionLimiter::new(
        ListenerLimits {
            connections,
            kafka,
            few_handles,
            sends_reason: true,
            is_short_start: Some(is_short_start),
            ..ListenerLimits::of_clients()
        },
        stats,
    ))
}

/// The limiter for up to `connections` connections of other nodes.
pub fn limiter_for_peers(
    connections: usize,
    stats: Arc<ConnectionStats>,
) -> Arc<ConnectionLimiter> {
    let per_address = PEER_CONNECTIONS_PER_ADDRESS_MAX;
    let silence_max = incoming::HANDSHAKE_TIMEOUT;
    ConnectionLimiter::new(
        ListenerLimits { connections, per_address, silence_max, ..ListenerLimits::of_clients() },
        stats,
    )
}

/// Serves other nodes on bound sockets until `shutdown`: their calls by gRPC, and their streams of
/// Raft messages.
///
/// # Errors
/// If the server fails.
pub async fn serve_peers(
    listeners: Vec<TcpListener>,
    api: PeerApi,
    groups: Arc<Groups>,
    limiter: Arc<ConnectionLimiter>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> anyhow::Result<()> {
    let closing = CancellationToken::new();
    // The streams end with the listener.
    let served = CancellationToken::new();
    let _end = served.clone().drop_guard();
    let tls = Some((Arc::clone(api.auth()), Callers::Nodes));
    let service = PeerRoutes::new(api.clone(), groups);
    let incoming =
        incoming::accept([listeners], limiter, tls).filter_map(move |accepted| match accepted {
            Ok(connection) if connection.first_bytes() == peer_stream::PREFACE => {
                let (stream, info, slot) = connection.into_bare();
                let peer =
                    PeerConnection { transport: info.transport.clone(), address: info.address() };
                let serving = api.clone().receive(stream, peer, move || info.settle());
                tokio::spawn(served.clone().run_until_cancelled_owned(async move {
                    slot.leave().run_until_cancelled(serving).await;
                }));
                None
            }
            http => Some(http),
        });
    let signal = {
        let closing = closing.clone();
        async move {
            shutdown.await;
            closing.cancel();
        }
    };
    let serving = server(PEER_STREAMS_MAX).serve_with_incoming_shutdown(service, incoming, signal);
    until_drained(serving, closing, PEER_DRAIN_TIMEOUT).await
}

async fn until_drained(
    serving: impl Future<Output = Result<(), tonic::transport::Error>>,
    closing: CancellationToken,
    at_most: Duration,
) -> anyhow::Result<()> {
    let too_long = async {
        closing.cancelled().await;
        tokio::time::sleep(at_most).await;
    };
    tokio::select! {
        served = serving => Ok(served?),
        () = too_long => Ok(()),
    }
}
