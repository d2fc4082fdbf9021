//! The table of all calls, and [`Call`]: what each of them gets.

use super::answer::{Answer, Answered, JSON};
use super::body::Upload;
use super::callers::Caller;
use super::problem::Problem;
use super::query::{Query, segment};
use super::{Gateway, cluster, read, recent, session, topics, write};
use crate::format::units;
use dlog_client::{Admin, Error, Outcome};
use dlog_core::error::ErrorCode;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Method, StatusCode};

/// The OpenAPI description of all calls.
const OPENAPI: &str = include_str!("openapi.json");
/// How old the nodes' reports behind an answer about the cluster may be.
const REPORTS_AGE: Duration = Duration::from_secs(2);
/// How long a caller's requests share such an answer.
const ANSWER_AGE: Duration = Duration::from_secs(1);
/// `?timeout` if there is none. It is longer than the client's own, whose error says more.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// How old the client's knowledge of a topic may be. It lives as long as the node.
pub const TOPIC_AGE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Changes nothing.
    Read,
    /// Changes nothing, and may rest on reports that are [`REPORTS_AGE`] old.
    List,
    /// As `List`, and the whole answer is shared.
    Look,
    /// Changes the cluster.
    Change,
    /// Appends records. It keeps the timeout itself, to say what became of each record.
    Write,
}

#[derive(Debug)]
pub struct Route {
    method: &'static str,
    /// Below `/v1/`.
    path: &'static str,
    kind: Kind,
    handler: fn(Call) -> Pin<Box<dyn Future<Output = Answered> + Send>>,
}

macro_rules! routes {
    ($($method:ident $path:literal $kind:ident $handler:path;)+) => {
        const ROUTES: &[Route] = &[$(Route {
            method: stringify!($method),
            path: $path,
            kind: Kind::$kind,
            handler: |call| Box::pin($handler(call)),
        }),+];
    };
}

routes! {
    GET    "openapi.json"                                      Read   openapi;
    GET    "session"                                           Look   session::show;
    POST   "session"                                           Read   session::begin;
    DELETE "session"                                           Read   session::end;
    GET    "health"                                            Look   cluster::health;
    GET    "status"                                            Look   cluster::status;
    GET    "recent"                                            Look   recent::show;
    GET    "moves"                                             Look   cluster::moves;
    GET    "nodes"                                             Look   cluster::nodes;
    GET    "nodes/{node}"                                      Read   cluster::node;
    POST   "nodes/{node}/drain"                                Change cluster::drain;
    POST   "nodes/{node}/undrain"                              Change cluster::undrain;
    GET    "groups"                                            List   cluster::groups;
    GET    "groups/{group}"                                    Read   cluster::group;
    GET    "partitions"                                        List   topics::partitions;
    POST   "producers"                                         Change write::producer;
    GET    "topics"                                            List   topics::list;
    POST   "topics"                                            Change topics::create;
    GET    "topics/{topic}"                                    Read   topics::describe;
    PATCH  "topics/{topic}"                                    Change topics::alter;
    DELETE "topics/{topic}"                                    Change topics::delete;
    GET    "topics/{topic}/partitions"                         List   topics::partitions;
    GET    "topics/{topic}/offsets"                            Read   topics::offsets;
    GET    "topics/{topic}/records"                            Read   read::records;
    POST   "topics/{topic}/records"                            Write  write::records;
    GET    "topics/{topic}/records/{partition}/{offset}"       Read   read::record;
    GET    "topics/{topic}/records/{partition}/{offset}/value" Read   read::value;
}

async fn openapi(call: Call) -> Answered {
    call.query.end()?;
    Ok(Answer::new(JSON, OPENAPI))
}

/// One request of a known caller.
pub struct Call {
    pub gateway: Arc<Gateway>,
    pub caller: Arc<Caller>,
    /// Whether requests need no token.
    pub is_open: bool,
    /// What stands in the path for the route's `{…}`.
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
        caller: Arc<Caller>,
        is_open: bool,
        names: Vec<String>,
        head: &Parts,
        body: Body,
    ) -> Result<Call, Problem> {
        let mut query = Query::parse(head.uri.query())?;
        let timeout = query.read("timeout", units::duration)?.unwrap_or(TIMEOUT_DEFAULT).min(TIMEOUT_DEFAULT);
        if timeout.is_zero() {
            return Err(Problem::wrong("timeout is 0; write it like 5s"));
        }
        let body = Upload::new(head, body, &gateway.memory.uploads)?;
        let (headers, target) = (head.headers.clone(), head.uri.to_string());
        Ok(Call { gateway, caller, is_open, names, query, headers, body, timeout, target, reports_age: Duration::ZERO })
    }

    pub fn admin(&self) -> Admin {
        self.caller.client.admin().with_max_age(self.reports_age)
    }

    /// The topic, node or group that the path names.
    pub fn name(&self) -> &str {
        &self.names[0]
    }

    /// Does something with the path's topic, and once more if the client's knowledge was old: the
    /// topic may have been made anew, or got more partitions.
    pub async fn with_topic<T, F: Future<Output = Result<T, Error>>>(&self, act: impl Fn() -> F) -> Result<T, Error> {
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

/// Whether newer knowledge of the topic may help against this error.
pub fn is_outdated(error: &Error) -> bool {
    error.outcome() == Outcome::Rejected
        && matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::UnknownPartition)
}

impl Route {
    pub async fn run(&self, mut call: Call) -> Answered {
        let may_be_old = matches!(self.kind, Kind::List | Kind::Look) && !call.query.switch("fresh")?;
        if may_be_old {
            call.reports_age = REPORTS_AGE;
        }
        // A list with the last minutes asks every node, as a look does.
        let is_shared = may_be_old && (self.kind == Kind::Look || call.query.has("recent"));
        let (caller, target, timeout) = (Arc::clone(&call.caller), call.target.clone(), call.timeout);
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
                let shared = caller.answers.get(&target, ANSWER_AGE, make);
                within(timeout, Outcome::Rejected, shared).await.map(|(headers, bytes)| Answer::whole(headers, bytes))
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
    tokio::time::timeout(timeout, work).await.map_err(|_| Problem::late(outcome))?.map_err(Into::into)
}

/// Finds the route of a request, and the names in its path. `HEAD` is handled like `GET`.
///
/// # Errors
/// 404 if the path is unknown, 405 if it has other methods only.
pub fn find(method: &Method, path: &str) -> Result<(&'static Route, Vec<String>), Problem> {
    let parts: Vec<&str> = path.strip_prefix("/v1/").unwrap_or_default().split('/').collect();
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let mut allowed = Vec::new();
    for route in ROUTES {
        let pairs = route.path.split('/').zip(&parts);
        let fits = |(own, given): (&str, &&str)| own == *given || (own.starts_with('{') && !given.is_empty());
        if !pairs.clone().all(fits) || route.path.split('/').count() != parts.len() {
            continue;
        }
        if route.method == method {
            let names = pairs.filter(|(own, _)| own.starts_with('{')).map(|(_, given)| segment(given));
            return Ok((route, names.collect::<Result<_, _>>()?));
        }
        allowed.push(route.method);
    }
    if allowed.is_empty() {
        let text = format!("there is nothing at {path}; /v1/openapi.json lists all calls");
        return Err(Problem::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported, text));
    }
    let allowed = allowed.join(", ");
    let text = format!("{path} takes {allowed}, not {method}");
    Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::InvalidArgument, text).with("allow", allowed.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::BTreeSet;

    #[test]
    fn every_call_is_described_and_every_description_is_a_call() {
        let published: Value = serde_json::from_str(OPENAPI).expect("JSON");
        let mut described = BTreeSet::new();
        for (path, methods) in published["paths"].as_object().expect("paths") {
            let names = methods.as_object().expect("methods").keys();
            described.extend(names.map(|name| format!("{} {path}", name.to_uppercase())));
        }
        assert_eq!(described, ROUTES.iter().map(|route| format!("{} /v1/{}", route.method, route.path)).collect());
    }

    #[test]
    fn what_is_no_call_says_what_would_be() {
        let refused = |method: Method, path: &str| find(&method, path).expect_err("none").into_answer();
        for path in ["/", "/health", "/v1/topics/", "/v1/health/more"] {
            assert_eq!(refused(Method::GET, path).status, 404, "{path}");
        }
        let answer = refused(Method::PUT, "/v1/topics/t");
        assert_eq!(answer.status, 405);
        assert_eq!(answer.headers["allow"], "GET, PATCH, DELETE");
        assert_eq!(find(&Method::HEAD, "/v1/groups/a%2Fb").expect("a call").1, ["a/b"]);
    }
}
