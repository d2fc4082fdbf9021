//! HTTP on the port for clients. It serves `curl`, browsers ([`console`]) and programs without a
//! client library. [`guard`] checks a request, an [`Authenticator`] finds who sent it, and
//! [`routes`] finds its call. The answer comes from a dlog client of the caller, so the gateway can
//! do nothing that the caller can't.

mod accept;
pub mod authenticator;
mod body;
mod callers;
mod child;
mod cluster;
mod connection;
mod console;
mod cursor;
mod decoded;
mod ends;
mod follow;
mod guard;
mod ids;
mod input;
mod jobs;
mod keys;
mod lines;
mod openapi;
mod outage;
mod page;
mod problem;
mod query;
mod queues;
mod read;
mod recent;
mod reconnect;
mod recoveries;
mod registry;
mod response;
mod routes;
mod search;
mod seek;
mod session;
pub mod settings;
mod shared;
mod span;
mod topics;
mod users;
mod write;

pub use connection::{begins_request, serve};
pub use decoded::child::decode_piped;
pub use registry::parser::parse_piped;

use crate::settings::{HttpConfig, HttpMode};
use accept::names;
use authenticator::Authenticator;
use bytes::Bytes;
use callers::Callers;
use dlog_client::{Client, ClientOptions, ClusterId, Error};
use dlog_core::error::ErrorCode;
use dlog_core::limits::LOGIN_REFUSAL_DELAY;
use dlog_core::{AgreedTime, ErrorDetail};
use dlog_format::schemas::Registry;
use dlog_format::schemas::settings::RegistryConfig;
use dlog_memory::Memory;
use dlog_memory::budget::CHILD_BYTES_MAX;
use dlog_protocol::bearer::Bearer;
use dlog_protocol::token::NotAToken;
use dlog_registry::SchemaRegistry;
use guard::Guard;
use problem::Problem;
use registry::parser::ChildParser;
use response::{HttpResponse, HttpResult};
use routes::Call;
use session::Cookie;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Request, Response, StatusCode, Uri};

/// The limit of concurrent record streams.
const FOLLOWERS_MAX: usize = 256;
/// The limit of pages that are assembled concurrently.
const READERS_MAX: usize = 6;
/// How many more may be assembled if they have only a few small records.
const LIGHT_READERS_MAX: usize = 2;
/// How many pages may be searches, which take long.
const SEARCHES_MAX: usize = 2;
/// The most batches that are decompressed at once. Each may take 64 MiB.
const UNPACKERS_MAX: usize = 2;
/// The most requests that hold records to be decoded. One of them has a child process.
const DECODINGS_MAX: usize = 3;
/// The longest time for one request to the cluster.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// Gives the time on which the nodes agree, or the error for a node without it.
pub type Clock = Box<
    dyn Fn() -> Pin<Box<dyn Future<Output = Result<AgreedTime, ErrorDetail>> + Send>> + Send + Sync,
>;

/// The node in which a gateway runs.
pub struct Host {
    /// Where the gateway's clients reach it.
    pub address: String,
    /// Where they reach the nodes, whatever those advertise.
    pub router: dlog_client::Router,
    /// The addresses under which browsers know it.
    pub advertised: Vec<String>,
    pub cluster: ClusterId,
    pub cluster_name: String,
    pub clock: Clock,
    pub memory: Arc<Memory>,
    /// The bytes that each child process may use.
    pub child_memory: u64,
    /// Ends the gateway's streams when it is cancelled.
    pub closing: CancellationToken,
}

/// Answers the HTTP requests of all connections.
pub struct Gateway {
    mode: HttpMode,
    guard: Guard,
    callers: Callers,
    /// The gateway of `dlog console` has none: like every client, it uses its machine's clock.
    clock: Option<Clock>,
    cookie: Cookie,
    cluster_name: String,
    closing: CancellationToken,
    memory: Arc<Memory>,
    followers: Arc<Semaphore>,
    /// A permit for each partition that a consumer watches for event streams.
    watched: Semaphore,
    /// Pages of keys have their own permits, since they may wait for a transaction.
    key_lists: Arc<Semaphore>,
    /// A permit for each partition of each watch of a table.
    key_watches: Arc<Semaphore>,
    /// A permit for each page or large response that watches hold.
    watch_turns: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    light_readers: Arc<Semaphore>,
    searches: Arc<Semaphore>,
    unpackers: Arc<Semaphore>,
    registry: Arc<Registry>,
    /// It is served unless the schemas are at the URL of another registry.
    schemas: Option<SchemaRegistry>,
    decodings: Arc<Semaphore>,
    decoders: Arc<Semaphore>,
    child_memory: u64,
}

impl Gateway {
    /// Creates the gateway of a running node.
    pub fn of_node(host: Host, HttpConfig { mode, origins, registry }: &HttpConfig) -> Gateway {
        let Host {
            address,
            router,
            advertised,
            cluster,
            cluster_name,
            clock,
            memory,
            child_memory,
            closing,
        } = host;
        let mut options = ClientOptions::new([address]).with_timeout(TIMEOUT);
        options.cluster_id = Some(cluster);
        let own =
            Client::routed(options.clone(), None, Some(router.clone())).expect("it has a server");
        let callers = Callers::new(own, Some((options, router)));
        let guard = Guard::new(origins, &Vec::from_iter(advertised.iter().map(String::as_str)));
        let gateway = Gateway::new(
            callers,
            Cookie::of_cluster(cluster),
            cluster_name,
            registry.clone(),
            child_memory,
        );
        Gateway { mode: *mode, guard, clock: Some(clock), closing, memory, ..gateway }
    }

    /// Creates the gateway of `dlog console` at this port, which acts as `client`.
    ///
    /// # Errors
    /// If the cluster doesn't answer.
    pub async fn of_client(
        client: Client,
        port: u16,
        registry: RegistryConfig,
    ) -> Result<Gateway, Error> {
        let name = client.admin().metadata(&[], false).await?.cluster_name;
        Ok(Gateway::new(
            Callers::new(client, None),
            Cookie::of_console(port),
            name,
            registry,
            CHILD_BYTES_MAX,
        ))
    }

    fn new(
        callers: Callers,
        cookie: Cookie,
        cluster_name: String,
        registry: RegistryConfig,
        child_memory: u64,
    ) -> Gateway {
        let limit = |most| Arc::new(Semaphore::new(most));
        let parser = Arc::new(ChildParser::new(child_memory));
        let (registry, schemas) =
            SchemaRegistry::new(registry, parser, dlog_registry::Host::Gateway, 2 * TIMEOUT);
        Gateway {
            mode: HttpMode::On,
            guard: Guard::default(),
            callers,
            clock: None,
            cookie,
            cluster_name,
            closing: CancellationToken::new(),
            memory: Arc::new(Memory::new(1)),
            followers: limit(FOLLOWERS_MAX),
            watched: Semaphore::new(ends::PARTITIONS_MAX),
            key_lists: limit(READERS_MAX),
            key_watches: limit(keys::WATCHED_PARTITIONS_MAX as usize),
            watch_turns: limit(keys::WATCH_TURNS),
            readers: limit(READERS_MAX),
            light_readers: limit(LIGHT_READERS_MAX),
            searches: limit(SEARCHES_MAX),
            unpackers: limit(UNPACKERS_MAX),
            registry,
            schemas,
            decodings: limit(DECODINGS_MAX),
            decoders: limit(1),
            child_memory,
        }
    }

    async fn handle(
        self: &Arc<Gateway>,
        authenticator: &dyn Authenticator,
        head: &Parts,
        body: Body,
    ) -> HttpResult {
        let is_open = authenticator.is_open();
        if is_open {
            authenticator.admitted();
        }
        let switched_off =
            |text| Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported, text));
        let is_registry = registry::is_asked(head);
        let file = if is_registry {
            None
        } else {
            console::answer(&head.method, head.uri.path(), &head.headers)
        };
        match (self.mode, file) {
            (HttpMode::Off, _) => {
                return switched_off("this node has HTTP switched off (--http off)");
            }
            (HttpMode::Api, Some(_)) => {
                return switched_off("this node has its console switched off (--http api)");
            }
            (HttpMode::On, Some(file)) => return Ok(file),
            (_, None) => {}
        }
        if let Some(allowed) = self.guard.preflight(head) {
            return Ok(allowed);
        }
        self.guard.check_site(head)?;
        let route =
            (!is_registry).then(|| routes::find(&head.method, head.uri.path())).transpose()?;
        let mut credentials = session::credentials(head);
        // A page under a foreign host name has no cookie, so the name matters only without
        // authentication.
        if is_open {
            self.guard.check_host(head)?;
        } else if matches!(
            credentials.token,
            None | Some(Err(NotAToken::Other) | Ok(Bearer::Jwt(_)))
        ) {
            // A proxy may have a login of its own in that header.
            credentials.token = self.cookie.read(head).or(credentials.token);
        }
        let identity = match route.as_ref().map(|(route, _)| route.path) {
            Some("ids") => authenticator.authenticate_for_ids(credentials),
            Some(_) => authenticator.authenticate(credentials),
            None => authenticator.authenticate_reader(credentials, registry::topic(self)?),
        };
        let found = identity.map_err(Error::new).and_then(|who| self.callers.find(who));
        if found.is_err() {
            tokio::time::sleep(LOGIN_REFUSAL_DELAY).await;
        }
        let caller = found?;
        authenticator.admitted();
        match route {
            Some((route, names)) => {
                route.run(Call::new(Arc::clone(self), caller, is_open, names, head, body)?).await
            }
            None => {
                registry::answer(
                    self,
                    caller,
                    head,
                    body::Upload::new(head, body, &self.memory.uploads)?,
                )
                .await
            }
        }
    }
}

/// What answers a request.
#[derive(Clone)]
pub enum Phase {
    /// The node doesn't run yet, and has only its settings.
    Starting(HttpConfig),
    Running(Arc<Gateway>),
}

/// Answers one request of any HTTP version.
pub async fn answer<B>(
    phase: Phase,
    authenticator: Arc<dyn Authenticator>,
    request: Request<B>,
) -> Response<Body>
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    let (mut head, body) = request.map(Body::new).into_parts();
    drop_doubled_slash(&mut head.uri);
    let gateway = match phase {
        Phase::Running(gateway) => gateway,
        Phase::Starting(config) => {
            // An allowed page must be able to read this too, or its event streams give up.
            let guard = Guard::new(&config.origins, &[]);
            let problem = Problem::unavailable(
                authenticator.refusal().unwrap_or("the node is still starting"),
            );
            let answer = guard.preflight(&head).unwrap_or_else(|| refusal(&head, problem));
            return guard.share(&head, answer).into_http(&head, None).await;
        }
    };
    let answered = match authenticator.refusal() {
        Some(why) => Err(Problem::unavailable(why)),
        None => gateway.handle(&*authenticator, &head, body).await,
    };
    let mut answer = answered.unwrap_or_else(|problem| refusal(&head, problem));
    answer = if head.method.is_safe() {
        answer
            .try_counted(&gateway.memory.answers)
            .unwrap_or_else(|error| refusal(&head, error.into()))
    } else {
        answer.counted(&gateway.memory.answers).await
    };
    gateway.guard.share(&head, answer).into_http(&head, Some(&gateway.memory)).await
}

/// An error in the form that the request's client expects.
fn refusal(head: &Parts, problem: Problem) -> HttpResponse {
    if head.uri.path().starts_with("/v1/") {
        reconnect::response_to(head, problem)
    } else {
        registry::response_to(head, problem)
    }
}

/// A proxy that replaces `/dlog` by `/` turns `/dlog/app.js` into `//app.js`.
fn drop_doubled_slash(uri: &mut Uri) {
    let Some(rest) = uri.path_and_query().and_then(|target| target.as_str().strip_prefix("//"))
    else {
        return;
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("/{rest}").parse().ok();
    if let Ok(shorter) = Uri::from_parts(parts) {
        *uri = shorter;
    }
}

/// A header's value, if it is there and is text.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
