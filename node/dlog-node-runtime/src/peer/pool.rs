//! Unary calls to other nodes' peer listeners, over connections that are kept.

use super::address_book::AddressBook;
use super::links::LinkWatch;
use crate::auth::Auth;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogIndex, NodeId, limits};
use dlog_protocol::services;
use dlog_protocol::status::from_status;
use dlog_protocol::tls::{Connector, TlsClient};
use dlog_protocol::v1::dead_jobs_client::DeadJobsClient;
use dlog_protocol::v1::delayed_jobs_client::DelayedJobsClient;
use dlog_protocol::v1::group_members_client::GroupMembersClient;
use dlog_protocol::v1::groups_client::GroupsClient;
use dlog_protocol::v1::job_peer_client::JobPeerClient;
use dlog_protocol::v1::jobs_client::JobsClient;
use dlog_protocol::v1::letter_peer_client::LetterPeerClient;
use dlog_protocol::v1::members_client::MembersClient;
use dlog_protocol::v1::peer_client::PeerClient;
use dlog_protocol::v1::queue_peer_client::QueuePeerClient;
use dlog_protocol::v1::queues_client::QueuesClient;
use dlog_protocol::v1::transactions_client::TransactionsClient;
use dlog_protocol::v1::unfinished_jobs_client::UnfinishedJobsClient;
use dlog_protocol::v1::{
    AccessReportRequest, AccessReportResponse, AgesRequest, AgesResponse, CheckTransactionRequest,
    CheckTransactionResponse, DigestsRequest, DigestsResponse, EchoRequest, EchoResponse,
    ForwardRequest, JudgeRequest, JudgeResponse, LogEnds, LogPlace, NodeReportRequest,
    NodeReportResponse, ProbeTierRequest, ProbeTierResponse, RelayReportRequest, TierReportRequest,
    TierReportResponse, UnreadRequest, UnreadResponse, WriteMarkerRequest,
};
use dlog_replication::CommandOutcome;
use dlog_storage::ClusterId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// The longest round trip between two nodes that dlog is made for.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);
/// A peer's host must accept a connection within this. It is short, so that calls to a host that is
/// gone fail soon.
pub const ACCEPT_TIMEOUT: Duration = ROUND_TRIP_MAX.saturating_add(Duration::from_millis(200));
/// The same with the handshake of TLS, which takes another round trip and the peer's processor.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// A call may need round trips for a connection, for its handshake, and for itself.
const ROUND_TRIPS_PER_CALL: u32 = 3;
/// A transfer asks twice, and clients give the whole request two seconds.
const JUDGE_TIMEOUT: Duration = Duration::from_millis(400);

/// Connections to all peers.
pub struct PeerPool {
    cluster: ClusterId,
    node: NodeId,
    book: Arc<AddressBook>,
    auth: Arc<Auth>,
    links: Arc<LinkWatch>,
    /// By address and lane.
    channels: Mutex<BTreeMap<(String, Lane), Kept>>,
}

/// A connection, and the TLS settings that it was made with.
type Kept = (Option<TlsClient>, Channel);

/// A connection to a peer. Each has a limit on its calls. Checks wait for markers, and both can be
/// many while a majority is missing, so neither may use up the limit of other calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Common,
    Checks,
    Markers,
    Probes,
    Queues,
}

/// How every connection between nodes is set up.
///
/// # Errors
/// If `address` is no `HOST:PORT`.
pub fn endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|e| format!("{address}: {}", chain(&e)))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .max_frame_size(limits::GRPC_FRAME_BYTES)
        .initial_stream_window_size(limits::GRPC_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::GRPC_CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true))
}

/// Opens the connections of an [`endpoint`].
pub fn connector(tls: Option<&TlsClient>) -> Connector {
    Connector::new(tls, ACCEPT_TIMEOUT)
}

/// A connection of its own, to a node that may not be a known peer.
///
/// # Errors
/// Says why there is none.
pub async fn connect(address: &str, tls: Option<&TlsClient>) -> Result<Channel, String> {
    endpoint(address)?.connect_with_connector(connector(tls)).await.map_err(|error| chain(&error))
}

impl PeerPool {
    pub fn new(
        cluster: ClusterId,
        node: NodeId,
        book: Arc<AddressBook>,
        auth: Arc<Auth>,
    ) -> PeerPool {
        PeerPool { cluster, node, book, auth, links: Arc::default(), channels: Mutex::default() }
    }

    /// What is known of the links that the calls take.
    pub fn links(&self) -> Arc<LinkWatch> {
        Arc::clone(&self.links)
    }

    /// Where the nodes are.
    pub fn book(&self) -> &AddressBook {
        &self.book
    }

    fn client(&self, node: NodeId) -> Result<PeerClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::peer_client)
    }

    /// The coordinators of consumer groups at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn groups(&self, node: NodeId) -> Result<GroupsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::groups_client)
    }

    /// The coordinators of groups of the new protocol at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn members(&self, node: NodeId) -> Result<MembersClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::members_client)
    }

    /// A client for an operator's calls about the members of the groups that a node coordinates.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn group_members(&self, node: NodeId) -> Result<GroupMembersClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::group_members_client)
    }

    /// The coordinators of transactions at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn transactions(&self, node: NodeId) -> Result<TransactionsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::transactions_client)
    }

    /// The coordinators of queues at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn queues(&self, node: NodeId) -> Result<QueuesClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::queues_client)
    }

    /// The calls about single jobs at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn jobs(&self, node: NodeId) -> Result<JobsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::jobs_client)
    }

    /// The calls about letters that another node forwards to `node`.
    pub fn dead_jobs(&self, node: NodeId) -> Result<DeadJobsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::dead_jobs_client)
    }

    /// The calls about delayed jobs that another node forwards to `node`.
    pub fn delayed_jobs(&self, node: NodeId) -> Result<DelayedJobsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::delayed_jobs_client)
    }

    /// The calls about unfinished jobs that another node forwards to `node`.
    pub fn unfinished_jobs(
        &self,
        node: NodeId,
    ) -> Result<UnfinishedJobsClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::unfinished_jobs_client)
    }

    /// The questions about jobs that the monitor of queues asks `node`.
    pub fn job_peer(&self, node: NodeId) -> Result<JobPeerClient<Channel>, ErrorDetail> {
        self.channel(node).map(services::job_peer_client)
    }

    /// The calls that takes and dead letters make at `node`.
    ///
    /// # Errors
    /// `unavailable` if its address is unknown.
    pub fn queue_peer(&self, node: NodeId) -> Result<QueuePeerClient<Channel>, ErrorDetail> {
        self.channel_of(node, Lane::Queues).map(services::queue_peer_client)
    }

    /// As [`PeerPool::queue_peer`].
    pub fn letter_peer(&self, node: NodeId) -> Result<LetterPeerClient<Channel>, ErrorDetail> {
        self.channel_of(node, Lane::Queues).map(services::letter_peer_client)
    }

    /// A call that only nodes of this cluster answer.
    pub fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        dlog_protocol::ClusterId(self.cluster.0).attach(request.metadata_mut());
        request
    }

    fn channel(&self, node: NodeId) -> Result<Channel, ErrorDetail> {
        self.channel_of(node, Lane::Common)
    }

    fn channel_of(&self, node: NodeId, lane: Lane) -> Result<Channel, ErrorDetail> {
        let unavailable =
            |text: String| ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, text);
        let address = self
            .book
            .get(node)
            .ok_or_else(|| unavailable(format!("node {node} has no known address")))?;
        let tls = self.auth.tls_to_peers();
        let mut channels = self.channels.lock().expect("no holder panics");
        let channel = match channels.get(&(address.clone(), lane)) {
            // A new certificate or a revocation needs a new handshake.
            Some((made_with, channel)) if *made_with == tls => channel.clone(),
            _ => {
                let channel = endpoint(&address)
                    .map_err(unavailable)?
                    .connect_with_connector_lazy(connector(tls.as_ref()));
                channels.insert((address, lane), (tls, channel.clone()));
                channel
            }
        };
        Ok(channel)
    }

    /// Passes an encoded catalogue command to `leader`; returns where it was applied and its
    /// outcome.
    ///
    /// # Errors
    /// The leader's own answer; outcome unknown if none came.
    pub async fn forward(
        &self,
        leader: NodeId,
        command: Bytes,
        timeout: Duration,
    ) -> Result<(LogIndex, CommandOutcome), ErrorDetail> {
        let mut client = self.client(leader)?;
        let mut request = tonic::Request::new(ForwardRequest {
            cluster_id: self.cluster.0.to_vec().into(),
            from_node: self.node.0,
            command,
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        });
        request.set_timeout(timeout);
        let answer =
            client.forward(request).await.map_err(|status| from_status(&status))?.into_inner();
        let outcome = CommandOutcome::decode(&answer.outcome).ok_or_else(|| {
            let text =
                "the metadata leader's answer can't be read: do all nodes run the same version?";
            ErrorDetail::unknown(ErrorCode::Internal, Stage::Connection, text)
        })?;
        Ok((LogIndex(answer.index), outcome))
    }

    /// Asks `node` for digests of a log.
    ///
    /// # Errors
    /// As [`PeerPool::report`].
    pub async fn digests(
        &self,
        node: NodeId,
        mut request: DigestsRequest,
        timeout: Duration,
    ) -> Result<DigestsResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let mut client = self.client(node)?;
        self.answered(node, timeout, client.digests(tonic::Request::new(request))).await
    }

    /// Asks `node` for the number of records after some offsets.
    ///
    /// # Errors
    /// As [`PeerPool::report`].
    pub async fn unread(
        &self,
        node: NodeId,
        places: Vec<LogPlace>,
        timeout: Duration,
    ) -> Result<UnreadResponse, ErrorDetail> {
        let request = UnreadRequest { cluster_id: self.cluster.0.to_vec().into(), places };
        let mut client = self.client(node)?;
        self.answered(node, timeout, client.unread(tonic::Request::new(request))).await
    }

    /// Asks `node` how old some records are.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn ages(
        &self,
        node: NodeId,
        logs: Vec<LogEnds>,
        timeout: Duration,
    ) -> Result<AgesResponse, ErrorDetail> {
        let request = AgesRequest { cluster_id: self.cluster.0.to_vec().into(), logs };
        self.answered(node, timeout, self.client(node)?.ages(request)).await
    }

    /// Sends `node` this many bytes, and gets them back.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn echo(
        &self,
        node: NodeId,
        bytes: usize,
        timeout: Duration,
    ) -> Result<EchoResponse, ErrorDetail> {
        let request = EchoRequest {
            cluster_id: self.cluster.0.to_vec().into(),
            padding: vec![0; bytes].into(),
        };
        self.answered(
            node,
            timeout,
            self.channel_of(node, Lane::Probes).map(services::peer_client)?.echo(request),
        )
        .await
    }

    /// Lets the next probe use a new connection. A lost packet holds up all behind it.
    pub fn forget_probes(&self, node: NodeId) {
        if let Some(address) = self.book.get(node) {
            self.channels.lock().expect("no holder panics").remove(&(address, Lane::Probes));
        }
    }

    /// Asks the coordinator on `node` about a transaction.
    ///
    /// # Errors
    /// As [`PeerPool::digests`], and if `node` isn't the coordinator.
    pub async fn check_transaction(
        &self,
        node: NodeId,
        mut request: CheckTransactionRequest,
        timeout: Duration,
    ) -> Result<CheckTransactionResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let mut client = self.channel_of(node, Lane::Checks).map(services::peer_client)?;
        self.answered(node, timeout, client.check_transaction(request)).await
    }

    /// Sends a marker to the leader on `node`, and waits for its acknowledgement.
    ///
    /// # Errors
    /// As [`PeerPool::digests`], and the leader's.
    pub async fn write_marker(
        &self,
        node: NodeId,
        mut request: WriteMarkerRequest,
        timeout: Duration,
    ) -> Result<(), ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let mut client = self.channel_of(node, Lane::Markers).map(services::peer_client)?;
        self.answered(node, timeout, client.write_marker(request)).await.map(drop)
    }

    /// Lets `node` run a step of a cut.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn cut_step(
        &self,
        node: NodeId,
        mut request: dlog_protocol::v1::CutStepRequest,
        timeout: Duration,
    ) -> Result<dlog_protocol::v1::CutStepResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        self.answered(node, timeout, self.client(node)?.cut_step(request)).await
    }

    /// Lets `node` run a step of a check of the object store.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn probe_tier(
        &self,
        node: NodeId,
        mut request: ProbeTierRequest,
        timeout: Duration,
    ) -> Result<ProbeTierResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        self.answered(node, timeout, self.client(node)?.probe_tier(request)).await
    }

    /// Asks `node` where the records of some tiered logs are.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn tier_report(
        &self,
        node: NodeId,
        logs: Vec<u64>,
        timeout: Duration,
    ) -> Result<TierReportResponse, ErrorDetail> {
        let request = TierReportRequest { cluster_id: self.cluster.0.to_vec().into(), logs };
        self.answered(node, timeout, self.client(node)?.tier_report(request)).await
    }

    /// Asks `node` for a report about logins.
    ///
    /// # Errors
    /// As [`PeerPool::digests`].
    pub async fn access_report(
        &self,
        node: NodeId,
        with_callers: bool,
        timeout: Duration,
    ) -> Result<AccessReportResponse, ErrorDetail> {
        let request =
            AccessReportRequest { cluster_id: self.cluster.0.to_vec().into(), with_callers };
        self.answered(node, timeout, self.client(node)?.access_report(request)).await
    }

    /// Asks `node` for a report about its replicas.
    ///
    /// # Errors
    /// If it can't be reached or doesn't answer within `timeout`.
    pub async fn report(
        &self,
        node: NodeId,
        mut request: NodeReportRequest,
        timeout: Duration,
    ) -> Result<NodeReportResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let mut client = self.client(node)?;
        let report =
            self.answered(node, timeout, client.node_report(tonic::Request::new(request))).await?;
        if report.node_id != node.0 {
            let text = format!("node {} has taken over the address of node {node}", report.node_id);
            return Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, text));
        }
        Ok(report)
    }

    /// As [`PeerPool::report`], but lets `relay` ask.
    ///
    /// # Errors
    /// As [`PeerPool::report`], for either node.
    pub async fn report_through(
        &self,
        (relay, node): (NodeId, NodeId),
        mut request: NodeReportRequest,
        timeout: Duration,
    ) -> Result<NodeReportResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let request = RelayReportRequest { node_id: node.0, request: Some(request) };
        self.answered(
            relay,
            timeout,
            self.channel(relay).map(services::relay_peer_client)?.report(request),
        )
        .await
    }

    /// Asks a leader about the nodes that should take over from it.
    ///
    /// # Errors
    /// If it doesn't answer in time.
    pub async fn judge(
        &self,
        node: NodeId,
        mut request: JudgeRequest,
    ) -> Result<JudgeResponse, ErrorDetail> {
        request.cluster_id = self.cluster.0.to_vec().into();
        let mut client = self.channel(node).map(services::leader_peer_client)?;
        self.answered(node, JUDGE_TIMEOUT, client.judge(request)).await
    }

    /// Awaits a call. Callers choose `timeout` for a near node, so the round trips to a far one are
    /// added.
    async fn answered<T>(
        &self,
        node: NodeId,
        timeout: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, ErrorDetail> {
        let timeout = timeout
            .saturating_add(ROUND_TRIPS_PER_CALL * self.links.round_trip(node).unwrap_or_default());
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(from_status(&status)),
            Err(_) => {
                let text = format!("node {node} did not answer within {timeout:.1?}");
                Err(ErrorDetail::rejected(ErrorCode::Timeout, Stage::Connection, text))
            }
        }
    }
}

/// An error with its causes, on one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
