//! [`Client`]: the connections, the cached metadata, and the loops that repeat a request until its
//! deadline.

use crate::admin::Admin;
use crate::backoff::random_seed;
use crate::connection::{Connection, Connections};
use crate::consumer::{Consumer, ConsumerOptions};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::group::GroupConsumer;
use crate::login::Login;
use crate::metadata::{NodeInfo, Topic, View};
use crate::options::ClientOptions;
use crate::producer::{Producer, ProducerOptions};
pub(crate) use crate::retry::Retry;
use crate::retry::{Tries, more_telling};
use crate::security::Security;
use crate::table::Sequences;
use crate::tokens::{self, Tokens};
use dlog_core::{
    ErrorCode, ErrorDetail, NodeId, Offset, Outcome, PartitionIndex, Stage, TopicId, TopicName,
};
use dlog_protocol::bearer::{Bearer, Password};
use dlog_protocol::token::Token;
use dlog_protocol::{ClusterId, Isolation, TopicRef, status, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// The longest wait for one node's answer to a request that any node can answer.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);
/// Age at which a used topic's metadata is fetched again, since partitions may have been added.
pub(crate) const TOPIC_AGE: Duration = Duration::from_secs(10);
/// The longest wait for any answer; gRPC's header for it has eight digits.
pub(crate) const LONGEST_CALL: Duration = Duration::from_secs(3600);

/// A connection to a cluster. Cheap to clone; all clones share the connections and the cached
/// metadata.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    pub(crate) isolation: Isolation,
    pub(crate) selection: Arc<crate::Selection>,
    pub(crate) needs_confirmed: bool,
    pub(crate) has_strict_timeout: bool,
    pub(crate) waits_for_quota: bool,
    pub(crate) cut: Option<Arc<crate::Cut>>,
}

#[derive(Debug)]
struct Inner {
    options: ClientOptions,
    connections: Arc<Connections>,
    /// Invariant: with a token, all connections are encrypted.
    token: Option<Arc<Tokens>>,
    view: Mutex<View>,
    /// Allows one refresh of metadata at a time. When hundreds of partitions fail over together,
    /// the others use the result of the first.
    refreshing: tokio::sync::Mutex<()>,
    /// Counts the metadata requests. Each begins at another node, since one node's metadata may be
    /// old.
    turn: AtomicUsize,
    /// Whether a background task is refreshing a topic's metadata.
    renewing: AtomicBool,
    sequences: Sequences,
}

impl Client {
    /// Connects to the cluster, and returns once a node has answered. Must be called on a tokio
    /// runtime, which the client's connections need as long as they are used.
    ///
    /// # Errors
    /// Always with outcome rejected: `invalid_argument` if the options have no server or an invalid
    /// address, `wrong_cluster` if the cluster's id differs from [`ClientOptions::cluster_id`], or
    /// `timeout` with the last failure as its cause.
    pub async fn connect(options: ClientOptions) -> Result<Client, Error> {
        Client::lazy(options, None)?.found().await
    }

    /// As [`Client::connect`], but over TLS, and as the login's user or admin. If the options have
    /// no servers, the client uses those of the login.
    ///
    /// # Errors
    /// As [`Client::connect`], and `unauthenticated` if the cluster refuses the login. A node of
    /// another cluster counts as `unavailable`.
    pub async fn connect_with(options: ClientOptions, login: Login) -> Result<Client, Error> {
        Client::lazy(options, Some(login))?.found().await
    }

    /// Creates a client without contacting the cluster. A wrong address or login is reported by the
    /// first request.
    ///
    /// # Errors
    /// `invalid_argument` if neither the options nor the login have a server.
    pub fn lazy(options: ClientOptions, login: Option<Login>) -> Result<Client, Error> {
        Client::routed(options, login, None)
    }

    /// As [`Client::lazy`], for a client that reaches the nodes at other addresses than they
    /// advertise.
    #[doc(hidden)]
    pub fn routed(
        mut options: ClientOptions,
        login: Option<Login>,
        router: Option<crate::Router>,
    ) -> Result<Client, Error> {
        if options.servers.is_empty() {
            options.servers.extend(login.iter().flat_map(Login::servers).cloned());
        }
        if options.servers.is_empty() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "no server is given; give host:port of any node",
            ));
        }
        let (tls, token) = login.map(|login| (login.tls, login.token)).unzip();
        let connections = Arc::new(Connections::new(&options, tls, router));
        Ok(Client::over(
            connections,
            options,
            token.flatten().map(Bearer::Token).map(Tokens::fixed),
        ))
    }

    /// A client for another user, for use in a gateway. It shares this client's connections, but no
    /// metadata. Its calls have only the permissions of `token`.
    ///
    /// # Errors
    /// `invalid_argument` if this client has no login, and so would send the token in plain text.
    pub fn as_caller(&self, token: Token) -> Result<Client, Error> {
        self.as_bearer(token.reveal())
    }

    /// As [`Client::as_caller`], with the text of a token, or with a JWT of the cluster's identity
    /// provider. The client doesn't renew it; [`Client::with_tokens`] does.
    ///
    /// # Errors
    /// As [`Client::as_caller`], and `invalid_argument` if the text is neither.
    pub fn as_bearer(&self, token: &str) -> Result<Client, Error> {
        self.with_token(Tokens::fixed(tokens::parse(token)?))
    }

    /// As [`Client::as_caller`], with a user's password. Its calls fail once that is changed or
    /// deleted.
    ///
    /// # Errors
    /// As [`Client::as_caller`].
    pub fn as_user(&self, user: &str, password: &str) -> Result<Client, Error> {
        self.with_token(Tokens::fixed(Bearer::Password(Password::new(user, password))))
    }

    pub(crate) fn with_token(&self, token: Arc<Tokens>) -> Result<Client, Error> {
        if !self.connections().are_encrypted() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "a token is never sent without TLS",
            ));
        }
        let client = Client::over(
            Arc::clone(&self.inner.connections),
            self.inner.options.clone(),
            Some(token),
        );
        Ok(Client { isolation: self.isolation, selection: self.selection.clone(), ..client })
    }

    fn over(
        connections: Arc<Connections>,
        options: ClientOptions,
        token: Option<Arc<Tokens>>,
    ) -> Client {
        let inner = Inner {
            view: Mutex::new(View { cluster_id: options.cluster_id, ..View::default() }),
            connections,
            options,
            token,
            refreshing: tokio::sync::Mutex::default(),
            turn: AtomicUsize::new(0),
            renewing: AtomicBool::new(false),
            sequences: Sequences::default(),
        };
        Client {
            inner: Arc::new(inner),
            isolation: Isolation::Committed,
            selection: Arc::default(),
            needs_confirmed: false,
            has_strict_timeout: false,
            waits_for_quota: false,
            cut: None,
        }
    }

    /// The addresses of the nodes, as of the latest metadata. It isn't part of the stable interface.
    #[doc(hidden)]
    pub fn node_addresses(&self) -> Vec<String> {
        let view = self.view();
        let addresses = view.nodes.values().map(|node| node.address.clone());
        addresses.filter(|address| !address.is_empty()).collect()
    }

    /// Returns the client once a node has answered it.
    #[doc(hidden)]
    pub async fn found(self) -> Result<Client, Error> {
        self.metadata(v1::MetadataRequest::default(), self.deadline()).await?;
        Ok(self)
    }

    /// The id of the cluster that this client works with. `None` only for a [lazy](Client::lazy)
    /// client without [`ClientOptions::cluster_id`] that no node has answered yet.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.view().cluster_id
    }

    /// A handle for managing topics, partitions, consumer groups and nodes. It shares this client's
    /// connections, so it is cheap to create.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// A handle for managing users, tokens and grants. It shares this client's connections.
    pub fn security(&self) -> Security {
        Security { client: self.clone() }
    }

    /// Creates a producer. The producer sends nothing before the first record.
    ///
    /// # Errors
    /// `invalid_argument` if an option is out of range; the message says the allowed range.
    pub fn producer(&self, options: ProducerOptions) -> Result<Producer, Error> {
        Producer::new(self.clone(), options, false)
    }

    /// Creates a producer that stops at the first record that fails. No later record for the same
    /// partition is appended, and the producer sends no record to any partition that it hadn't sent
    /// before the failure. So the log has no gap, and a program that continues after the last
    /// acknowledged record keeps the order.
    ///
    /// If a record may have been appended when its timeout passes, the producer asks the leader for
    /// up to the same time again whether it was. If so, the record counts as acknowledged. The
    /// record's outcome is unknown only if no leader answers. Later records fail with the first
    /// error and outcome rejected. To continue, create another producer.
    ///
    /// # Errors
    /// As [`Client::producer`]; also `invalid_argument` if the options aren't
    /// [`idempotent`](ProducerOptions::idempotent).
    pub fn fail_stop_producer(&self, options: ProducerOptions) -> Result<Producer, Error> {
        Producer::new(self.clone(), options, true)
    }

    /// Makes producers that stop at a failure give up at their timeout, and not ask for an unknown
    /// outcome after it. It isn't part of the stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_strict_timeout(mut self) -> Client {
        self.has_strict_timeout = true;
        self
    }

    /// Creates a consumer of a topic. Returns once it is known where each partition's reading
    /// begins and ends; the consumer then reads ahead. Safe to cancel: no reader is left behind.
    ///
    /// # Errors
    /// Always with outcome rejected: `unknown_topic`, `unknown_partition`, `unknown_node`,
    /// `invalid_topic_name`; `invalid_argument` if options contradict each other or the node has no
    /// replica of a partition; `offset_out_of_range` where [`OnGap::Fail`](crate::OnGap::Fail)
    /// meets a gap; or `timeout` if no replica could say where the partitions begin and end; the
    /// cause says why.
    pub async fn consumer(&self, options: ConsumerOptions) -> Result<Consumer, Error> {
        Consumer::open(self.clone(), options, &BTreeMap::new()).await
    }

    /// As [`Client::consumer`], but the partitions in `positions` begin at the offsets given there,
    /// whatever the options say. This is for programs that store the result of
    /// [`Consumer::positions`] themselves. Offsets are valid only in their own topic: store
    /// [`Consumer::topic_id`] with them, and compare it with that of the new consumer. Partitions
    /// that were added since begin where the options say, by default at their first record.
    ///
    /// # Errors
    /// As [`Client::consumer`].
    pub async fn consumer_at(
        &self,
        options: ConsumerOptions,
        positions: &BTreeMap<u32, Offset>,
    ) -> Result<Consumer, Error> {
        Consumer::open(self.clone(), options, positions).await
    }

    /// Creates a consumer that continues at the group's committed offsets. Partitions without a
    /// committed offset begin where the options say. See [`GroupConsumer`].
    ///
    /// # Errors
    /// Those of [`Client::consumer`]; `group_in_use`, with the name of the other reader, while
    /// another reader has the group.
    pub async fn group_consumer(
        &self,
        group: impl Into<String>,
        options: ConsumerOptions,
    ) -> Result<GroupConsumer, Error> {
        GroupConsumer::open(self.clone(), group.into(), options).await
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.inner.options.timeout)
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.inner.options.timeout
    }

    pub(crate) fn sequences(&self) -> &Sequences {
        &self.inner.sequences
    }

    pub(crate) fn view(&self) -> MutexGuard<'_, View> {
        self.inner.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn connections(&self) -> &Connections {
        &self.inner.connections
    }

    /// A request with the cluster's id and the token in its headers.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(cluster_id) = self.cluster_id() {
            cluster_id.attach(request.metadata_mut());
        }
        if let Some(token) = &self.inner.token {
            token.current().attach(request.metadata_mut());
        }
        request
    }

    /// The error of a stream that a node had accepted.
    pub(crate) fn of_open_stream(&self, error: ErrorDetail) -> ErrorDetail {
        match &self.inner.token {
            Some(token) => token.of_open_stream(error),
            None => error,
        }
    }

    /// A unary request with the time for which the client waits for the answer.
    pub(crate) fn timed_request<T>(&self, message: T, within: Duration) -> Request<T> {
        let mut request = self.request(message);
        request.set_timeout(within);
        request
    }

    /// One call to one node.
    pub(crate) async fn call<T, F>(
        &self,
        address: &str,
        within: Duration,
        call: impl FnOnce(Connection) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let connection = self.connections().get(address, Deadline::after(within)).await?;
        self.call_on(&connection, address, within, call(connection.clone())).await
    }

    /// Makes one call on this connection, and drops the connection if it has failed.
    ///
    /// The call continues until the node has answered, even if the caller has stopped waiting. If
    /// many calls were cancelled early, the node would close the connection, and all other calls on
    /// it would fail.
    pub(crate) async fn call_on<T: Send + 'static>(
        &self,
        connection: &Connection,
        address: &str,
        within: Duration,
        call: impl Future<Output = Result<Response<T>, Status>> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, answer) = oneshot::channel();
        spawn_boxed(Box::pin(async move { drop(sender.send(call.await)) }));
        let answered =
            async { answer.await.unwrap_or_else(|_| Err(Status::cancelled("the runtime ends"))) };
        match tokio::time::timeout(within, answered).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => {
                let mut error = status::from_status(&status);
                if error.stage == Stage::Connection {
                    error.message = format!("{address}: {}", error.message);
                    self.connections().forget(connection).await;
                }
                Err(Error::new(error))
            }
            Err(_) => {
                self.connections().avoid(address);
                let message = format!("{address} gave no answer in time");
                Err(Error::new(ErrorDetail::unknown(
                    ErrorCode::Timeout,
                    Stage::Connection,
                    message,
                )))
            }
        }
    }

    /// Asks one node after the other until one answers or the deadline passes. Begins at index
    /// `first` in the list of known addresses.
    pub(crate) async fn any_node<T, F>(
        &self,
        first: usize,
        what: &str,
        deadline: Deadline,
        retry: Retry,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let mut tries = Tries::new(retry, random_seed());
        let mut named = None::<String>;
        let mut deadline = deadline;
        loop {
            let mut addresses = self.addresses(first);
            // A node that is behind names another, which a new client may not know yet.
            addresses.extend(named.take().filter(|named| !addresses.contains(named)));
            tries.set_elsewhere(addresses.len() > 1);
            let mut last = None;
            let mut strangers = 0;
            for address in &addresses {
                // A call that is slow, or must not be repeated, gets all of the remaining time.
                let bound = if retry == Retry::Always { ATTEMPT } else { LONGEST_CALL };
                let attempt = async {
                    if self.needs_confirmed {
                        self.confirm_at(address, deadline).await?;
                    }
                    let within = deadline.remaining(bound);
                    self.call(address, within, |connection| call(connection, within)).await
                };
                match attempt.await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => {
                        if error.code() == ErrorCode::Unavailable {
                            named = error.detail().leader_address.clone().or(named);
                        }
                        deadline = self.deadline_after(&error, deadline);
                        strangers += usize::from(error.code() == ErrorCode::WrongCluster);
                        self.view().is_replaced |= strangers == addresses.len();
                        last = Some(more_telling(last, tries.judge(error)?));
                    }
                }
                if tries.is_too_late(deadline) {
                    break;
                }
            }
            let none = || Error::rejected(ErrorCode::Unavailable, "no node's address is known");
            tries.pause(last.unwrap_or_else(none), false, what, deadline).await?;
        }
    }

    /// Fetches metadata from any node, and caches it.
    pub(crate) async fn metadata(
        &self,
        request: v1::MetadataRequest,
        deadline: Deadline,
    ) -> Result<v1::MetadataResponse, Error> {
        let asked_at = Instant::now();
        let first = self.inner.turn.fetch_add(1, Ordering::Relaxed);
        let ask = |connection, within| self.ask_metadata(connection, &request, within);
        let answer =
            self.any_node(first, "finding the cluster", deadline, Retry::Always, ask).await;
        let answer =
            self.unless_cut_off(answer.map_err(Error::of_read)?, &request, deadline).await.metadata;
        self.view().learn(&answer, asked_at)?;
        Ok(answer)
    }

    /// The topic of this name, from the cache or from a node.
    ///
    /// # Errors
    /// `unknown_topic` only if the metadata group says so; otherwise as [`Client::metadata`].
    pub(crate) async fn topic(
        &self,
        name: &TopicName,
        create: bool,
        deadline: Deadline,
    ) -> Result<Arc<Topic>, Error> {
        let known = self.view().topics.get(name).cloned();
        match known {
            Some(topic) => {
                self.renew(&topic);
                Ok(topic)
            }
            None => self.refresh(name, create, Instant::now(), deadline).await,
        }
    }

    /// Fetches a topic's metadata again if it is old. The caller uses the old metadata meanwhile.
    fn renew(&self, topic: &Topic) {
        if topic.asked_at.elapsed() < TOPIC_AGE || self.inner.renewing.swap(true, Ordering::Relaxed)
        {
            return;
        }
        let client = self.clone();
        let name = topic.name.clone();
        tokio::spawn(async move {
            let renewed = client.refresh(&name, false, Instant::now(), client.deadline()).await;
            // If no node answered, the next caller tries again.
            drop(renewed);
            client.inner.renewing.store(false, Ordering::Relaxed);
        });
    }

    /// The topic's metadata as of `since` or later.
    pub(crate) async fn refresh(
        &self,
        name: &TopicName,
        create: bool,
        since: Instant,
        deadline: Deadline,
    ) -> Result<Arc<Topic>, Error> {
        // The task that is refreshing now may wait longer than this caller does.
        let Some(_alone) = deadline.bound(self.inner.refreshing.lock()).await else {
            return Err(Error::timeout(Outcome::Rejected, "finding the topic", None));
        };
        let known =
            |view: &View| view.topics.get(name).filter(|topic| topic.asked_at >= since).cloned();
        if let Some(topic) = known(&self.view()) {
            return Ok(topic);
        }
        let topics = vec![v1::TopicSelector::from(&TopicRef::Name(name.clone()))];
        let request = v1::MetadataRequest {
            topics,
            create_missing: create,
            ..v1::MetadataRequest::default()
        };
        let answer = self.metadata(request.clone(), deadline).await?;
        if answer.topics.is_empty() {
            // This node may not know a new topic yet, so ask for fresh metadata.
            self.metadata(v1::MetadataRequest { fresh: true, ..request }, deadline).await?;
        }
        let mut view = self.view();
        if let Some(topic) = known(&view) {
            return Ok(topic);
        }
        view.forget_topic(name);
        Err(Error::rejected(ErrorCode::UnknownTopic, format!("there is no topic {name}")))
    }

    /// The node that leads a partition. With `stale_since`, metadata from before that moment
    /// doesn't count.
    pub(crate) async fn leader(
        &self,
        name: &TopicName,
        id: TopicId,
        partition: PartitionIndex,
        stale_since: Option<Instant>,
        deadline: Deadline,
    ) -> Result<NodeInfo, Error> {
        let topic = match stale_since {
            Some(since) => self.refresh(name, false, since, deadline).await?,
            None => self.topic(name, false, deadline).await?,
        };
        if topic.id != id {
            let message = format!("topic {name} was deleted and made again; open it anew");
            return Err(Error::rejected(ErrorCode::UnknownTopic, message));
        }
        let leader = topic.route(partition)?.leader;
        let node = leader.and_then(|leader| self.view().nodes.get(&leader).cloned());
        node.ok_or_else(|| {
            let message = format!("nobody leads {name}/{partition} just now");
            Error::new(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, message))
        })
    }

    /// Updates the cache from a node's error. Returns `true` if the error named a known leader.
    pub(crate) fn take_hint(
        &self,
        name: &TopicName,
        partition: PartitionIndex,
        error: &Error,
    ) -> bool {
        if error.code() == ErrorCode::UnknownTopic && error.stage() != Stage::Client {
            // The next request must find the topic that has the name now.
            self.view().forget_topic(name);
        }
        let Some(leader) = error.leader() else { return false };
        let mut view = self.view();
        if let Some(address) =
            error.detail().leader_address.as_ref().filter(|address| !address.is_empty())
        {
            let unknown = || NodeInfo {
                id: leader,
                name: format!("node {leader}"),
                address: String::new(),
                rack: String::new(),
            };
            // The leader may have moved, and the node that says this may be at its old address.
            view.nodes.entry(leader).or_insert_with(unknown).address.clone_from(address);
        }
        if !view.nodes.contains_key(&leader) {
            return false;
        }
        view.hint(name, partition, leader);
        true
    }

    /// Prefers the other nodes for metadata for a while. This node led a partition and failed to
    /// serve it, so it may be cut off from the others. It would then name itself as the leader, or
    /// wait for nodes that it can't reach.
    pub(crate) fn ask_others(&self, node: NodeId) {
        if let Some(info) = self.node_by_id(node) {
            self.connections().avoid(&info.address);
        }
    }

    /// The node of this name; asks the cluster if it isn't known, or may have moved.
    pub(crate) async fn node(&self, name: &str, deadline: Deadline) -> Result<NodeInfo, Error> {
        let known = self.view().node_by_name(name);
        if let Some(node) = known.filter(|node| !self.connections().has_failed(&node.address)) {
            return Ok(node);
        }
        self.metadata(v1::MetadataRequest::default(), deadline).await?;
        let node = self.view().node_by_name(name);
        node.ok_or_else(|| {
            Error::rejected(ErrorCode::UnknownNode, format!("there is no node {name:?}"))
        })
    }

    pub(crate) fn node_by_id(&self, id: NodeId) -> Option<NodeInfo> {
        self.view().nodes.get(&id).cloned()
    }

    /// Every known address once. The servers of the options come first, in their order, then the
    /// other nodes; the list is then rotated to begin at index `first`. Addresses that failed
    /// recently come last, the latest failure at the very end, and before them nodes that are cut
    /// off. So with `first` 0, a program that names one server gets that node's view of the
    /// cluster, as long as the node answers and is current.
    pub(crate) fn addresses(&self, first: usize) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let mut addresses: Vec<String> = {
            let view = self.view();
            let all = self
                .inner
                .options
                .servers
                .iter()
                .chain(view.nodes.values().map(|node| &node.address));
            all.filter(|address| !address.is_empty() && seen.insert((*address).clone()))
                .cloned()
                .collect()
        };
        let first = first % addresses.len().max(1);
        addresses.rotate_left(first);
        let cut_off = self.view().cut_off.clone();
        addresses.sort_by_key(|address| {
            (self.connections().avoided_since(address), cut_off.contains(address))
        });
        addresses
    }
}

/// Not generic: `tokio::spawn` would compile a task's machinery again for each method of the
/// protocol.
fn spawn_boxed(task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    tokio::spawn(task);
}
