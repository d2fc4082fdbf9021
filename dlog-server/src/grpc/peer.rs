//! The services `Peer`, `RecoveryPeer`, `RelayPeer` and `LeaderPeer`, which other nodes call.

use dlog_core::error::ErrorDetail;
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::peers::PeerApi;
use dlog_node::auth::Transport;
use dlog_protocol::status::to_status;
use dlog_protocol::v1;
use dlog_protocol::v1::leader_peer_server::LeaderPeer;
use dlog_protocol::v1::peer_server::Peer;
use dlog_protocol::v1::recovery_peer_server::RecoveryPeer;
use dlog_protocol::v1::relay_peer_server::RelayPeer;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct PeerService(pub PeerApi);

fn transport<T>(request: &Request<T>) -> Transport {
    ConnectionInfo::of(request.extensions()).transport
}

fn respond<T>(result: Result<T, ErrorDetail>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| to_status(&error))
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn bootstrap(
        &self,
        request: Request<v1::BootstrapRequest>,
    ) -> Result<Response<v1::BootstrapResponse>, Status> {
        respond(Ok(self.0.bootstrap(request.get_ref())))
    }

    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        respond(self.0.join(&transport(&request), request.into_inner()).await)
    }

    async fn forward(
        &self,
        request: Request<v1::ForwardRequest>,
    ) -> Result<Response<v1::ForwardResponse>, Status> {
        respond(self.0.forward(&transport(&request), request.into_inner()).await)
    }

    async fn digests(
        &self,
        request: Request<v1::DigestsRequest>,
    ) -> Result<Response<v1::DigestsResponse>, Status> {
        respond(self.0.digests(request.into_inner()).await)
    }

    async fn unread(
        &self,
        request: Request<v1::UnreadRequest>,
    ) -> Result<Response<v1::UnreadResponse>, Status> {
        respond(self.0.unread(request.into_inner()).await)
    }

    async fn ages(
        &self,
        request: Request<v1::AgesRequest>,
    ) -> Result<Response<v1::AgesResponse>, Status> {
        respond(self.0.ages(request.get_ref()))
    }

    async fn echo(
        &self,
        request: Request<v1::EchoRequest>,
    ) -> Result<Response<v1::EchoResponse>, Status> {
        respond(self.0.echo(request.into_inner()))
    }

    async fn access_report(
        &self,
        request: Request<v1::AccessReportRequest>,
    ) -> Result<Response<v1::AccessReportResponse>, Status> {
        respond(self.0.access_report(request.get_ref()))
    }

    async fn check_transaction(
        &self,
        request: Request<v1::CheckTransactionRequest>,
    ) -> Result<Response<v1::CheckTransactionResponse>, Status> {
        respond(self.0.check_transaction(request.into_inner()).await)
    }

    async fn write_marker(
        &self,
        request: Request<v1::WriteMarkerRequest>,
    ) -> Result<Response<v1::WriteMarkerResponse>, Status> {
        respond(self.0.write_marker(request.into_inner()).await)
    }

    async fn cut_step(
        &self,
        request: Request<v1::CutStepRequest>,
    ) -> Result<Response<v1::CutStepResponse>, Status> {
        respond(self.0.cut_step(request.into_inner()).await)
    }

    async fn probe_tier(
        &self,
        request: Request<v1::ProbeTierRequest>,
    ) -> Result<Response<v1::ProbeTierResponse>, Status> {
        respond(self.0.probe_tier(request.get_ref()).await)
    }

    async fn tier_report(
        &self,
        request: Request<v1::TierReportRequest>,
    ) -> Result<Response<v1::TierReportResponse>, Status> {
        respond(self.0.tier_report(request.into_inner()).await)
    }

    async fn node_report(
        &self,
        request: Request<v1::NodeReportRequest>,
    ) -> Result<Response<v1::NodeReportResponse>, Status> {
        respond(self.0.node_report(request.get_ref()).await)
    }
}

#[tonic::async_trait]
impl RecoveryPeer for PeerService {
    async fn probe(
        &self,
        request: Request<v1::NodeHistory>,
    ) -> Result<Response<v1::NodeHistory>, Status> {
        respond(self.0.probe_history(request.get_ref()))
    }
}

#[tonic::async_trait]
impl RelayPeer for PeerService {
    async fn report(
        &self,
        request: Request<v1::RelayReportRequest>,
    ) -> Result<Response<v1::NodeReportResponse>, Status> {
        respond(self.0.relay_report(request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl LeaderPeer for PeerService {
    async fn judge(
        &self,
        request: Request<v1::JudgeRequest>,
    ) -> Result<Response<v1::JudgeResponse>, Status> {
        respond(self.0.judge(request.get_ref()))
    }
}
