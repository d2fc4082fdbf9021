//! Handles the calls of other nodes: forwarded commands, reports, bootstrap and joining.

pub mod incoming;

pub use incoming::PeerConnection;

use super::admin::{leaders, tier};
use crate::cluster::bootstrap::BootstrapState;
use crate::cluster::{admission, compare, report, unread};
use crate::state::context::NodeContext;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::auth::{Auth, Transport};
use dlog_node_runtime::base::errors::shutting_down;
use dlog_node_runtime::peer::hello::HelloCheck;
use dlog_protocol::v1;
use dlog_protocol::wire::Wire;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Longest wait for a forwarded command, whatever timeout the caller requests.
const FORWARD_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Called with the id and the advertised address of each admitted peer.
pub type Greeter = Box<dyn Fn(NodeId, &str) + Send + Sync>;

/// The state that the peer service needs once the cluster is formed.
pub(crate) struct Formed {
    pub context: Arc<NodeContext>,
    /// Decides which peers are admitted.
    pub hello: Arc<HelloCheck>,
    /// Is informed of admitted peers.
    pub greet: Greeter,
}

impl Formed {
    /// The error until the cluster is formed.
    pub fn not_yet() -> ErrorDetail {
        let text = "the node is still starting: it is waiting for other nodes, or recovering its \
                    data directory";
        ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, text)
    }
}

/// The calls of other nodes. Before the cluster is formed, only those of the bootstrap succeed.
#[derive(Clone)]
pub struct PeerApi {
    bootstrap: Arc<BootstrapState>,
    formed: Arc<OnceLock<Formed>>,
    auth: Arc<Auth>,
}

impl PeerApi {
    /// Answers bootstrap calls, and everything once `formed` is set.
    pub(crate) fn new(
        bootstrap: Arc<BootstrapState>,
        formed: Arc<OnceLock<Formed>>,
        auth: Arc<Auth>,
    ) -> PeerApi {
        PeerApi { bootstrap, formed, auth }
    }

    /// The node.
    ///
    /// # Errors
    /// `unavailable` until the cluster is formed.
    pub fn running(&self) -> Result<&Arc<NodeContext>, ErrorDetail> {
        self.formed().map(|formed| &formed.context)
    }

    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// The node, if it runs and belongs to the caller's cluster.
    fn context(&self, cluster: &[u8]) -> Result<&Arc<NodeContext>, ErrorDetail> {
        let context = self.running()?;
        context.check_cluster(cluster).map(|()| context)
    }

    fn formed(&self) -> Result<&Formed, ErrorDetail> {
        self.formed.get().ok_or_else(Formed::not_yet)
    }

    /// Checks the sender of a command. A node that this one doesn't know yet retries.
    fn check_sender(
        &self,
        formed: &Formed,
        transport: &Transport,
        from: NodeId,
    ) -> Result<(), ErrorDetail> {
        if self.auth.is_open() {
            return Ok(());
        }
        let catalogue = formed.context.catalogue();
        let founder =
            || (1..).zip(&formed.context.identity.bootstrap).find(|(number, _)| *number == from.0);
        let name = catalogue.node(from).map(|info| &info.name).or_else(|| Some(&founder()?.1.name));
        let unknown = || {
            ErrorDetail::rejected(
                ErrorCode::Unavailable,
                Stage::Service,
                format!("node {from} is unknown or removed"),
            )
        };
        if catalogue.was_removed(from) {
            return Err(unknown());
        }
        self.auth.admit_node(transport, Some(name.ok_or_else(unknown)?))
    }
}

/// The calls. Each but the first two fails with `unavailable` until the cluster is formed, and with
/// `wrong_cluster` for a node of another cluster.
impl PeerApi {
    /// Receives a stream of Raft messages until either side ends it. `admitted` is called once the
    /// peer's certificate is accepted.
    pub async fn receive(self, stream: Wire, connection: PeerConnection, admitted: impl FnOnce()) {
        incoming::serve(&self.formed, stream, connection, admitted).await;
    }

    pub fn bootstrap(&self, request: &v1::BootstrapRequest) -> v1::BootstrapResponse {
        self.bootstrap.answer(request)
    }

    /// Adds a new node to the cluster.
    pub async fn join(
        &self,
        transport: &Transport,
        request: v1::JoinRequest,
    ) -> Result<v1::JoinResponse, ErrorDetail> {
        let context = &self.formed()?.context;
        self.auth.admit_node(transport, Some(&request.name))?;
        admission::admit(context, request).await.map_err(|error| context.complete_error(error))
    }

    /// Proposes another node's command to the metadata group.
    pub async fn forward(
        &self,
        transport: &Transport,
        request: v1::ForwardRequest,
    ) -> Result<v1::ForwardResponse, ErrorDetail> {
        self.check_sender(self.formed()?, transport, NodeId(request.from_node))?;
        let context = self.context(&request.cluster_id)?;
        let timeout = Duration::from_millis(u64::from(request.timeout_ms)).min(FORWARD_TIMEOUT_MAX);
        let (index, outcome) =
            tokio::time::timeout(timeout, context.group_zero.execute_here(request.command))
                .await
                .map_err(|_| {
                    let text = "the metadata group did not commit the command in time";
                    ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text)
                })?
                .map_err(|error| context.complete_error(error))?;
        Ok(v1::ForwardResponse { index: index.0, outcome: outcome.encode().into() })
    }

    /// Checksums of a log, for the leader that compares its replicas.
    pub async fn digests(
        &self,
        request: v1::DigestsRequest,
    ) -> Result<v1::DigestsResponse, ErrorDetail> {
        let Some(handle) = self.context(&request.cluster_id)?.replicas.get(LogId(request.log))
        else {
            return Ok(v1::DigestsResponse::default());
        };
        tokio::task::spawn_blocking(move || compare::answer(&handle, &request))
            .await
            .map_err(|_| shutting_down())
    }

    /// The records after some offsets, for the lag of consumer groups.
    pub async fn unread(
        &self,
        request: v1::UnreadRequest,
    ) -> Result<v1::UnreadResponse, ErrorDetail> {
        Ok(v1::UnreadResponse {
            places: unread::here(self.context(&request.cluster_id)?, request.places).await,
        })
    }

    pub fn ages(&self, request: &v1::AgesRequest) -> Result<v1::AgesResponse, ErrorDetail> {
        Ok(crate::cluster::ages::opinions(self.context(&request.cluster_id)?, &request.logs))
    }

    pub fn echo(&self, request: v1::EchoRequest) -> Result<v1::EchoResponse, ErrorDetail> {
        Ok(crate::cluster::links::echo(self.context(&request.cluster_id)?, request))
    }

    pub fn probe_history(&self, request: &v1::NodeHistory) -> Result<v1::NodeHistory, ErrorDetail> {
        Ok(crate::cluster::lost_nodes::answer(self.context(&request.cluster_id)?, request))
    }

    pub async fn probe_tier(
        &self,
        request: &v1::ProbeTierRequest,
    ) -> Result<v1::ProbeTierResponse, ErrorDetail> {
        Ok(crate::cluster::tier_check::probe(self.context(&request.cluster_id)?, request).await)
    }

    pub async fn tier_report(
        &self,
        request: v1::TierReportRequest,
    ) -> Result<v1::TierReportResponse, ErrorDetail> {
        Ok(v1::TierReportResponse {
            logs: tier::report(self.context(&request.cluster_id)?, request.logs).await,
        })
    }

    pub fn access_report(
        &self,
        request: &v1::AccessReportRequest,
    ) -> Result<v1::AccessReportResponse, ErrorDetail> {
        Ok(self.auth.report(self.context(&request.cluster_id)?.node_id().0, request.with_callers))
    }

    pub fn judge(&self, request: &v1::JudgeRequest) -> Result<v1::JudgeResponse, ErrorDetail> {
        Ok(leaders::judge(self.context(&request.cluster_id)?, request))
    }

    /// The report of a third node, for one whose link to it is cut.
    pub async fn relay_report(
        &self,
        relay: v1::RelayReportRequest,
    ) -> Result<v1::NodeReportResponse, ErrorDetail> {
        let request = relay.request.unwrap_or_default();
        let peers = &self.context(&request.cluster_id)?.peers;
        peers.report(NodeId(relay.node_id), request, report::REPORT_TIMEOUT).await
    }

    pub async fn node_report(
        &self,
        request: &v1::NodeReportRequest,
    ) -> Result<v1::NodeReportResponse, ErrorDetail> {
        Ok(report::local_report(self.context(&request.cluster_id)?, request).await)
    }
}
