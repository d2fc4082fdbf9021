//! The service that other nodes call: forwarded catalogue commands, reports, bootstrap and joining.

use super::hello::HelloCheck;
use crate::bootstrap::BootstrapState;
use crate::compare;
use crate::context::NodeContext;
use crate::gate::Gate;
use crate::groups::unread;
use crate::metadata::admission;
use crate::service::groups::GroupsService;
use crate::service::listener::ConnectionInfo;
use crate::service::report;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId};
use dlog_protocol::status::to_status;
use dlog_protocol::v1::groups_server::GroupsServer;
use dlog_protocol::v1::peer_server::Peer;
use dlog_protocol::{services, v1};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Longest wait for a forwarded command, whatever the caller says.
const FORWARD_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Called with every node that was let in, and where it says that it answers.
pub type Greeter = Box<dyn Fn(NodeId, &str) + Send + Sync>;

/// The state that the peer service needs once the cluster is formed.
pub struct Formed {
    /// The node.
    pub context: Arc<NodeContext>,
    /// Decides which peers are admitted.
    pub hello: Arc<HelloCheck>,
    /// Is informed of admitted peers.
    pub greet: Greeter,
    /// The consumer groups that this node coordinates.
    pub groups: GroupsServer<GroupsService>,
}

impl Formed {
    /// The state of a node that belongs to a cluster.
    pub fn new(context: Arc<NodeContext>, hello: Arc<HelloCheck>, greet: Greeter) -> Formed {
        let groups = services::groups_server(GroupsService::for_peers(Arc::clone(&context)));
        Formed { context, hello, greet, groups }
    }

    /// The error until the cluster is formed.
    pub fn not_yet() -> ErrorDetail {
        let text = "the node is still starting: it waits for others, or recovers what its disk holds";
        ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, text)
    }
}

/// The service. Before the cluster is formed it answers bootstrap calls alone.
#[derive(Clone)]
pub struct PeerService {
    bootstrap: Arc<BootstrapState>,
    formed: Arc<OnceLock<Formed>>,
    pub(crate) gate: Arc<Gate>,
}

impl PeerService {
    /// A service that answers bootstrap calls, and everything once `formed` is set.
    pub fn new(bootstrap: Arc<BootstrapState>, formed: Arc<OnceLock<Formed>>, gate: Arc<Gate>) -> PeerService {
        PeerService { bootstrap, formed, gate }
    }

    /// The groups that this node coordinates, for other nodes.
    pub(crate) fn groups(&self) -> Result<GroupsServer<GroupsService>, Status> {
        self.formed().map(|formed| formed.groups.clone())
    }

    fn formed(&self) -> Result<&Formed, Status> {
        self.formed.get().ok_or_else(|| to_status(&Formed::not_yet()))
    }

    /// Checks that a call comes from the node that it names.
    fn check_name<T>(&self, request: &Request<T>, name: &str) -> Result<(), Status> {
        let transport = ConnectionInfo::of(request.extensions()).transport;
        self.gate.admit_node(&transport, Some(name)).map_err(|error| to_status(&error))
    }

    /// Checks the sender of a command. A node that this one doesn't know yet asks again.
    fn check_sender(&self, formed: &Formed, request: &Request<v1::ForwardRequest>) -> Result<(), Status> {
        if self.gate.is_open() {
            return Ok(());
        }
        let (from, catalogue) = (NodeId(request.get_ref().from_node), formed.context.catalogue());
        let founder = || (1..).zip(&formed.context.identity.bootstrap).find(|(number, _)| *number == from.0);
        let name = catalogue.node(from).map(|info| &info.name).or_else(|| Some(&founder()?.1.name));
        let unknown = || {
            ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, format!("node {from} is unknown or removed"))
        };
        self.check_name(request, name.filter(|_| !catalogue.was_removed(from)).ok_or_else(|| to_status(&unknown()))?)
    }

    fn same_cluster(formed: &Formed, cluster: &[u8]) -> Result<(), Status> {
        if cluster == &formed.context.identity.cluster.0[..] {
            return Ok(());
        }
        let text = "the call comes from a node of another cluster";
        Err(to_status(&ErrorDetail::rejected(ErrorCode::WrongCluster, Stage::Connection, text)))
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn bootstrap(
        &self,
        request: Request<v1::BootstrapRequest>,
    ) -> Result<Response<v1::BootstrapResponse>, Status> {
        Ok(Response::new(self.bootstrap.answer(request.get_ref())))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        let formed = self.formed()?;
        self.check_name(&request, &request.get_ref().name)?;
        let answer = admission::admit(&formed.context, request.into_inner()).await;
        answer.map(Response::new).map_err(|error| to_status(&formed.context.complete_error(error)))
    }

    async fn forward(&self, request: Request<v1::ForwardRequest>) -> Result<Response<v1::ForwardResponse>, Status> {
        let formed = self.formed()?;
        self.check_sender(formed, &request)?;
        let request = request.into_inner();
        Self::same_cluster(formed, &request.cluster_id)?;
        let timeout = Duration::from_millis(u64::from(request.timeout_ms)).min(FORWARD_TIMEOUT_MAX);
        let work = formed.context.group_zero.execute_here(request.command);
        let (index, outcome) = tokio::time::timeout(timeout, work)
            .await
            .map_err(|_| {
                let text = "the metadata group did not commit the command in time";
                to_status(&ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text))
            })?
            .map_err(|error| to_status(&formed.context.complete_error(error)))?;
        Ok(Response::new(v1::ForwardResponse { index: index.0, outcome: outcome.encode().into() }))
    }

    async fn digests(&self, request: Request<v1::DigestsRequest>) -> Result<Response<v1::DigestsResponse>, Status> {
        let formed = self.formed()?;
        let request = request.into_inner();
        Self::same_cluster(formed, &request.cluster_id)?;
        let Some(handle) = formed.context.replicas.get(LogId(request.log)) else {
            return Ok(Response::new(v1::DigestsResponse::default()));
        };
        let answer = tokio::task::spawn_blocking(move || compare::answer(&handle, &request)).await;
        answer.map(Response::new).map_err(|_| Status::cancelled("the node goes down"))
    }

    async fn unread(&self, request: Request<v1::UnreadRequest>) -> Result<Response<v1::UnreadResponse>, Status> {
        let formed = self.formed()?;
        let request = request.into_inner();
        Self::same_cluster(formed, &request.cluster_id)?;
        let places = unread::here(&formed.context, request.places).await;
        Ok(Response::new(v1::UnreadResponse { places }))
    }

    async fn access_report(
        &self,
        request: Request<v1::AccessReportRequest>,
    ) -> Result<Response<v1::AccessReportResponse>, Status> {
        let formed = self.formed()?;
        Self::same_cluster(formed, &request.get_ref().cluster_id)?;
        Ok(Response::new(self.gate.report(formed.context.node_id().0, request.get_ref().with_callers)))
    }

    async fn node_report(
        &self,
        request: Request<v1::NodeReportRequest>,
    ) -> Result<Response<v1::NodeReportResponse>, Status> {
        let formed = self.formed()?;
        Self::same_cluster(formed, &request.get_ref().cluster_id)?;
        Ok(Response::new(report::local_report(&formed.context, request.get_ref()).await))
    }
}
