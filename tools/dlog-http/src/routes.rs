//! The table of all calls, and [`Call`]: what each of them gets.

use super::body::Upload;
use super::callers::HttpCaller;
use super::openapi::{self, Operation, operations};
use super::problem::{Extension, Problem};
use super::query::{Query, segment};
use super::response::{HttpResponse, HttpResult};
use super::{
    Gateway, cluster, decoded, ids, jobs, keys, queues, read, recent, session, topics, users, write,
};
use dlog_client::{Admin, Error, Outcome};
use dlog_core::error::ErrorCode;
use dlog_format::units;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Method, StatusCode};

/// The maximum age of the nodes' reports in a response about the cluster.
const REPORTS_AGE: Duration = Duration::from_secs(2);
/// How long such a response is cached for its caller.
const RESPONSE_AGE: Duration = Duration::from_secs(1);
/// `?timeout` if there is none. It is longer than the client's own, whose error says more.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The maximum age of a topic's cached metadata. The client lives as long as the node.
pub const TOPIC_AGE: Duration = Duration::from_secs(5);

/// The path parameter that may have any bytes, and so stays percent-encoded.
const KEY: &str = "{key}";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Changes nothing.
    Read,
    /// Changes nothing, and may be based on reports that are [`REPORTS_AGE`] old.
    List,
    /// As `List`, and the whole response is cached.
    Overview,
    /// Changes the cluster.
    Change,
    /// Appends records, or takes or settles jobs. It keeps the timeout itself, to report what it
    /// knows.
    Write,
}

#[derive(Debug)]
pub struct Route {
    pub method: &'static str,
    /// Below `/v1/`.
    pub path: &'static str,
    kind: Kind,
    handler: fn(Call) -> Pin<Box<dyn Future<Output = HttpResult> + Send>>,
    pub operation_id: &'static str,
    /// Describes the call in `openapi.json`.
    pub describe: fn(Operation) -> Operation,
}

macro_rules! routes {
    ($($method:ident $path:literal $kind:ident $handler:path, $operation:ident;)+) => {
        pub const ROUTES: &[Route] = &[$(Route {
            method: stringify!($method),
            path: $path,
            kind: Kind::$kind,
            handler: |call| Box::pin($handler(call)),
            operation_id: stringify!($operation),
            describe: operations::$operation,
        }),+];
    };
}

routes! {
    GET    "openapi.json"                                      Read   openapi::show,      get_openapi;
    GET    "session"                                           Overview   session::show,      get_session;
    POST   "session"                                           Read   session::begin,     log_in;
    DELETE "session"                                           Read   session::end,       log_out;
    GET    "health"                                            Overview   cluster::health,    get_health;
    GET    "status"                                            Overview   cluster::status,    get_status;
    GET    "recent"                                            Overview   recent::show,       get_recent;
    GET    "moves"                                             Overview   cluster::moves,     get_moves;
    GET    "racks"                                             Overview   cluster::racks,     get_racks;
    GET    "nodes"                                             Overview   cluster::nodes,     list_nodes;
    GET    "nodes/{node}"                                      Read   cluster::node,      describe_node;
    POST   "nodes/{node}/drain"                                Change cluster::drain,     drain_node;
    POST   "nodes/{node}/undrain"                              Change cluster::undrain,   undrain_node;
    GET    "users"                                             Read   users::list,        list_users;
    GET    "groups"                                            List   cluster::groups,    list_groups;
    GET    "groups/{group}"                                    Read   cluster::group,     describe_group;
    DELETE "groups/{group}"                                    Change cluster::delete_group, delete_group;
    DELETE "group"                                             Change cluster::delete_group, delete_group_by_query;
    GET    "group"                                             Read   cluster::group,     describe_group_by_query;
    POST   "group/seek"                                        Change super::seek::seek,  seek_group;
    GET    "queue"                                             Read   queues::describe,   describe_queue_by_query;
    PUT    "queue"                                             Change queues::put,        put_queue_by_query;
    GET    "queue/jobs"                                        Read   jobs::list,         list_jobs_by_query;
    POST   "queue/retry"                                       Change jobs::retry,        retry_jobs_by_query;
    POST   "queue/discard"                                     Change jobs::discard,      discard_jobs_by_query;
    GET    "queues"                                            List   queues::list,       list_queues;
    GET    "queues/{queue}/jobs"                               Read   jobs::list,         list_jobs;
    POST   "queues/{queue}/retry"                              Change jobs::retry,        retry_jobs;
    POST   "queues/{queue}/discard"                            Change jobs::discard,      discard_jobs;
    GET    "queues/{queue}"                                    Read   queues::describe,   describe_queue;
    PUT    "queues/{queue}"                                    Change queues::put,        put_queue;
    POST   "queues/{queue}/take"                               Write  queues::take,       take_jobs;
    POST   "queues/{queue}/accept"                             Write  queues::accept,     accept_jobs;
    POST   "queues/{queue}/release"                            Write  queues::release,    release_jobs;
    POST   "queues/{queue}/reject"                             Write  queues::reject,     reject_jobs;
    POST   "queues/{queue}/renew"                              Write  queues::renew,      renew_jobs;
    GET    "partitions"                                        List   topics::partitions, list_all_partitions;
    POST   "producers"                                         Change write::producer,    create_producer;
    POST   "ids"                                               Read   ids::next,          create_ids;
    GET    "topics"                                            List   topics::list,       list_topics;
    POST   "topics"                                            Change topics::create,     create_topic;
    GET    "topics/{topic}"                                    Read   topics::describe,   describe_topic;
    PATCH  "topics/{topic}"                                    Change topics::alter,      alter_topic;
    DELETE "topics/{topic}"                                    Change topics::delete,     delete_topic;
    GET    "topics/{topic}/partitions"                         List   topics::partitions, list_partitions;
    GET    "topics/{topic}/offsets"                            Read   topics::offsets,    list_offsets;
    GET    "topics/{topic}/tier"                               Read   topics::tier,       describe_tier;
    GET    "topics/{topic}/records"                            Read   read::records,      read_records;
    POST   "topics/{topic}/records"                            Write  write::records,     write_records;
    GET    "topics/{topic}/records/{partition}/{offset}"       Read   read::record,       read_record;
    GET    "topics/{topic}/records/{partition}/{offset}/value" Read   read::value,        read_value;
    GET    "topics/{topic}/decoded"                            Read   decoded::records,   read_decoded;
    GET    "topics/{topic}/keys"                               Read   keys::list,         list_keys;
    GET    "topics/{topic}/keys/{key}"                         Read   keys::get,          get_key;
    PUT    "topics/{topic}/keys/{key}"                         Write  keys::put,          put_key;
    DELETE "topics/{topic}/keys/{key}"                         Write  keys::delete,       delete_key;
}

/// One request of a known caller.
pub struct Call {
    pub gateway: Arc<Gateway>,
    pub caller: Arc<HttpCaller>,
    /// Whether requests need no token.
    pub is_open: bool,
    /// The values of the route's path parameters.
    pub names: Vec<String>,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: Upload,
    pub timeout: Duration,
    target: String,
    reports_age: Duration,
}

impl Call {
    pub fn new(
        gateway: Arc<Gateway>,
        caller: Arc<HttpCaller>,
        is_open: bool,
        names: Vec<String>,
        head: &Parts,
        body: Body,
    ) -> Result<Call, Problem> {
        let mut query = Query::parse(head.uri.query())?;
        let timeout =
            query.read("timeout", units::duration)?.unwrap_or(TIMEOUT_DEFAULT).min(TIMEOUT_DEFAULT);
        if timeout.is_zero() {
            return Err(Problem::invalid("timeout is 0; write it like 5s"));
        }
        let body = Upload::new(head, body, &gateway.memory.uploads)?;
        let headers = head.headers.clone();
        let target = head.uri.to_string();
        Ok(Call {
            gateway,
            caller,
            is_open,
            names,
            query,
            headers,
            body,
            timeout,
            target,
            reports_age: Duration::ZERO,
        })
    }

    pub fn admin(&self) -> Admin {
        self.caller.client.admin().with_max_age(self.reports_age)
    }

    /// The topic, node or group that the path names.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// The name of a group or a queue. Some don't survive in a path: proxies decode `%2F`, and
    /// clients drop `..`. So each such call has a second route, with `?name`.
    pub fn name_in_path_or_query(&mut self, route: &str) -> Result<String, Problem> {
        if let Some(name) = self.names.first() {
            return Ok(name.clone());
        }
        let name = self.query.one("name")?.filter(|name| !name.is_empty());
        name.ok_or_else(|| Problem::invalid(format!("name is missing; write {route}?name=billing")))
    }

    /// Ends the parameters of a call that has no body. A `dry_run` there must not be ignored.
    /// `example` shows how to write them.
    pub async fn end_without_body(&mut self, example: &str) -> Result<(), Problem> {
        self.query.end()?;
        if !matches!(self.body.whole().await?.trim_ascii(), b"" | b"{}") {
            return Err(Problem::invalid(format!("this call has no body; write {example}")));
        }
        Ok(())
    }

    /// Runs `act` for the path's topic, and retries once if the cached metadata was stale: the
    /// topic may have been recreated, or have more partitions.
    pub async fn with_topic<T, F: Future<Output = Result<T, Error>>>(
        &self,
        act: impl Fn() -> F,
    ) -> Result<T, Error> {
        // A missing topic is for `act` to report, or to create.
        match self.admin().refresh_topic(self.name(), TOPIC_AGE).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => return act().await,
            known => known?,
        };
        match act().await {
            Err(error) if is_outdated(&error) => {
                let _ = self.admin().refresh_topic(self.name(), Duration::ZERO).await;
                act().await
            }
            done => done,
        }
    }
}

/// Whether refreshing the topic's metadata may fix this error.
pub fn is_outdated(error: &Error) -> bool {
    error.outcome() == Outcome::Rejected
        && matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::UnknownPartition)
}

impl Route {
    /// Whether the response may be a few seconds old, unless the request has `?fresh`.
    pub fn is_cached(&self) -> bool {
        matches!(self.kind, Kind::List | Kind::Overview)
    }

    pub async fn run(&self, mut call: Call) -> HttpResult {
        let may_be_old = self.is_cached() && !call.query.switch("fresh")?;
        if may_be_old {
            call.reports_age = REPORTS_AGE;
        }
        // A list with the last minutes asks every node, as an overview does.
        let is_shared = may_be_old && (self.kind == Kind::Overview || call.query.has("recent"));
        let caller = Arc::clone(&call.caller);
        let target = call.target.clone();
        let timeout = call.timeout;
        let answering = (self.handler)(call);
        match self.kind {
            Kind::Write => answering.await,
            Kind::Change => {
                let answered = within(timeout, Outcome::Unknown, answering).await;
                caller.answers.clear();
                answered
            }
            _ if is_shared => {
                let make = async { answering.await.map(|answer| (answer.headers, answer.bytes)) };
                let shared = caller.answers.get(&target, RESPONSE_AGE, make);
                within(timeout, Outcome::Rejected, shared)
                    .await
                    .map(|(headers, bytes)| HttpResponse::whole(headers, bytes))
            }
            _ => within(timeout, Outcome::Rejected, answering).await,
        }
    }
}

/// Gives up after `timeout`, with this outcome.
pub async fn within<T, E: Into<Problem>>(
    timeout: Duration,
    outcome: Outcome,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Problem> {
    tokio::time::timeout(timeout, work)
        .await
        .map_err(|_| Problem::timed_out(outcome))?
        .map_err(Into::into)
}

/// Finds the route of a request, and the names in its path. `HEAD` is handled like `GET`.
///
/// # Errors
/// 404 if the path is unknown, 405 if it has other methods only.
pub fn find(method: &Method, path: &str) -> Result<(&'static Route, Vec<String>), Problem> {
    let rest = path.strip_prefix("/v1/").unwrap_or_default();
    // A key is the rest of the path, with its slashes.
    let parts = Vec::from_iter(
        rest.splitn(if rest.split('/').nth(2) == Some("keys") { 4 } else { usize::MAX }, '/'),
    );
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let mut allowed = Vec::new();
    for route in ROUTES {
        let pairs = route.path.split('/').zip(&parts);
        let fits = |(own, given): (&str, &&str)| {
            own == *given || own == KEY || (own.starts_with('{') && !given.is_empty())
        };
        if !pairs.clone().all(fits) || route.path.split('/').count() != parts.len() {
            continue;
        }
        if route.method == method {
            let names = pairs.filter(|(own, _)| own.starts_with('{'));
            let names =
                names.map(
                    |(own, given)| {
                        if own == KEY { Ok((*given).to_owned()) } else { segment(given) }
                    },
                );
            return Ok((route, names.collect::<Result<_, _>>()?));
        }
        allowed.push(if route.method == "GET" { "GET, HEAD" } else { route.method });
    }
    if allowed.is_empty() {
        let text = format!("there is nothing at {path}; /v1/openapi.json lists all calls");
        return Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported, text));
    }
    let allowed = allowed.join(", ");
    // Proxies repeat a PUT, so it can't stand for a POST.
    let hint = if method == "PUT" && allowed.contains("POST") {
        "; with `curl -T`, add `-X POST`"
    } else {
        ""
    };
    let text = format!("{path} supports {allowed}, not {method}{hint}");
    Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::InvalidArgument, text)
        .with(Extension::Allow(allowed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_paths_and_methods_are_refused() {
        let refused =
            |method: Method, path: &str| find(&method, path).expect_err("none").into_response();
        for path in ["/", "/health", "/v1/topics/", "/v1/health/more"] {
            assert_eq!(refused(Method::GET, path).status, 404, "{path}");
        }
        let answer = refused(Method::PUT, "/v1/topics/t");
        assert_eq!(answer.status, 405);
        assert_eq!(answer.headers["allow"], "GET, HEAD, PATCH, DELETE");
        assert_eq!(find(&Method::HEAD, "/v1/groups/a%2Fb").expect("a call").1, ["a/b"]);
    }
}
