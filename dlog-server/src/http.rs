//! HTTP on the port for clients. It serves `curl`, browsers ([`console`]) and programs without a
//! client library. [`guard`] checks a request, [`callers`] finds who sent it, and [`routes`] finds
//! its call. The answer comes from a dlog client of the caller, so the gateway can do nothing that
//! the caller can't.

mod answer;
mod body;
mod callers;
mod cluster;
mod connection;
mod console;
mod cursor;
mod follow;
mod guard;
mod input;
mod lines;
mod page;
mod problem;
mod query;
mod read;
mod recent;
mod routes;
mod search;
mod session;
mod shared;
mod span;
mod topics;
mod write;

pub use connection::{begins_request, serve};

use crate::config::{HttpConfig, HttpMode};
use crate::context::NodeContext;
use crate::memory::Memory;
use crate::service::listener::ConnectionInfo;
use answer::Answered;
use bytes::Bytes;
use callers::{Caller, Callers};
use dlog_client::{Client, ClusterId, Error, Token};
use dlog_core::error::ErrorCode;
use dlog_protocol::token::NotAToken;
use guard::Guard;
use problem::Problem;
use routes::Call;
use session::Cookie;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Request, Response, StatusCode};

/// The most streams of records.
const FOLLOWERS_MAX: usize = 256;
/// The most pages that are put together at once.
const READERS_MAX: usize = 6;
/// How many more may be put together if they have only a few small records.
const LIGHT_READERS_MAX: usize = 2;
/// How many pages may be searches, which take long.
const SEARCHES_MAX: usize = 2;
/// The most batches that are decompressed at once. Each may take 64 MiB.
const UNPACKERS_MAX: usize = 2;
/// The longest time for one request to the cluster.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Answers the HTTP requests of all connections.
pub struct Gateway {
    mode: HttpMode,
    guard: Guard,
    callers: Callers,
    cookie: Cookie,
    cluster_name: String,
    closing: CancellationToken,
    memory: Arc<Memory>,
    followers: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    light_readers: Arc<Semaphore>,
    searches: Arc<Semaphore>,
    unpackers: Arc<Semaphore>,
}

impl Gateway {
    /// Creates the gateway of a running node. Its streams end once `closing` is cancelled.
    pub fn of_node(context: &NodeContext, closing: CancellationToken) -> Gateway {
        let names: Vec<&str> = context.config.clients.iter().map(|listener| &*listener.advertise).collect();
        let HttpConfig { mode, origins } = &context.config.http;
        let cookie = Cookie::of_cluster(ClusterId(context.identity.cluster.0));
        let gateway = Gateway::new(Callers::of_node(context), cookie, context.config.cluster_name.clone());
        Gateway {
            mode: *mode,
            guard: Guard::new(origins, &names),
            closing,
            memory: Arc::clone(&context.memory),
            ..gateway
        }
    }

    /// Creates the gateway of `dlog console` at this port. It acts as `client` for whoever knows
    /// `secret`.
    ///
    /// # Errors
    /// If the cluster doesn't answer.
    pub async fn of_client(client: Client, port: u16, secret: &Token) -> Result<Gateway, Error> {
        let name = client.admin().metadata(&[], false).await?.cluster_name;
        Ok(Gateway::new(Callers::Console(secret.hash(), Caller::new(client)), Cookie::of_console(port), name))
    }

    fn new(callers: Callers, cookie: Cookie, cluster_name: String) -> Gateway {
        let bound = |most| Arc::new(Semaphore::new(most));
        Gateway {
            mode: HttpMode::On,
            guard: Guard::default(),
            callers,
            cookie,
            cluster_name,
            closing: CancellationToken::new(),
            memory: Arc::new(Memory::new(1)),
            followers: bound(FOLLOWERS_MAX),
            readers: bound(READERS_MAX),
            light_readers: bound(LIGHT_READERS_MAX),
            searches: bound(SEARCHES_MAX),
            unpackers: bound(UNPACKERS_MAX),
        }
    }

    async fn handle(self: &Arc<Gateway>, connection: &ConnectionInfo, head: &Parts, body: Body) -> Answered {
        let is_open = self.callers.are_open();
        if is_open {
            connection.settle();
        }
        let switched_off = |text| Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported, text));
        match (self.mode, console::answer(&head.method, head.uri.path(), &head.headers)) {
            (HttpMode::Off, _) => return switched_off("this node has HTTP switched off (--http off)"),
            (HttpMode::Api, Some(_)) => return switched_off("this node has its console switched off (--http api)"),
            (HttpMode::On, Some(file)) => return Ok(file),
            (_, None) => {}
        }
        if let Some(allowed) = self.guard.preflight(head) {
            return Ok(allowed);
        }
        self.guard.check_site(head)?;
        let (route, names) = routes::find(&head.method, head.uri.path())?;
        let mut token = session::bearer(&head.headers);
        // A page under a stranger's name has no cookie, so its name matters only without logins.
        if is_open {
            self.guard.check_host(head)?;
        } else if matches!(token, None | Some(Err(NotAToken::Other))) {
            // A proxy may have a login of its own in that header.
            token = self.cookie.read(head).or(token);
        }
        let caller = self.callers.find(connection, token).await?;
        connection.settle();
        route.run(Call::new(Arc::clone(self), caller, names, head, body)?).await
    }
}

/// Answers one request of any HTTP version. `gateway` is `None` until the node runs.
pub async fn answer<B>(gateway: Option<Arc<Gateway>>, connection: ConnectionInfo, request: Request<B>) -> Response<Body>
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    let (head, body) = request.map(Body::new).into_parts();
    let answered = match (connection.refused.as_deref(), &gateway) {
        (Some(why), _) => Err(Problem::unavailable(why)),
        (None, None) => Err(Problem::unavailable("the node is still starting")),
        (None, Some(gateway)) => gateway.handle(&connection, &head, body).await,
    };
    let mut answer = answered.unwrap_or_else(Problem::into_answer);
    let Some(gateway) = gateway else { return answer.into_response(&head, None).await };
    answer = match head.method.is_safe() {
        true => answer.try_counted(&gateway.memory.answers).unwrap_or_else(|error| Problem::from(error).into_answer()),
        false => answer.counted(&gateway.memory.answers).await,
    };
    gateway.guard.share(&head, answer).into_response(&head, Some(&gateway.memory)).await
}

/// A header's value, if it is there and is text.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Whether a header such as `Accept` or `Content-Type` names `wanted`, and not with weight 0.
fn names(headers: &HeaderMap, name: &str, wanted: &str) -> bool {
    header(headers, name).unwrap_or_default().split(',').any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|first| first.eq_ignore_ascii_case(wanted))
            && !parts.any(|part| part.strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0)))
    })
}
