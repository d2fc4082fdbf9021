//! The service `dlog.v1.Cluster`: metadata, health and statistics.

use super::callers::caller;
use super::status::respond;
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node::api::diagnostics::Diagnostics;
use dlog_node::api::{NodeContext, cluster};
use dlog_protocol::v1;
use dlog_protocol::v1::cluster_server::Cluster;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct ClusterService {
    context: Arc<NodeContext>,
    metadata: Arc<Metadata>,
    diagnostics: Arc<Diagnostics>,
}

impl ClusterService {
    pub fn new(
        context: Arc<NodeContext>,
        metadata: Arc<Metadata>,
        diagnostics: Arc<Diagnostics>,
    ) -> ClusterService {
        ClusterService { context, metadata, diagnostics }
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn metadata(
        &self,
        request: Request<v1::MetadataRequest>,
    ) -> Result<Response<v1::MetadataResponse>, Status> {
        respond(&self.context, self.metadata.answer(&caller(&request), request.into_inner()).await)
    }

    async fn health(
        &self,
        request: Request<v1::HealthRequest>,
    ) -> Result<Response<v1::HealthResponse>, Status> {
        respond(
            &self.context,
            Ok(cluster::health(&self.context, request.get_ref().max_age_ms).await),
        )
    }

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        respond(
            &self.context,
            Ok(cluster::status(&self.context, request.get_ref().max_age_ms).await),
        )
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        respond(
            &self.context,
            Ok(cluster::list_nodes(&self.context, request.get_ref().max_age_ms).await),
        )
    }

    async fn placement(
        &self,
        _: Request<v1::PlacementRequest>,
    ) -> Result<Response<v1::PlacementResponse>, Status> {
        respond(&self.context, Ok(cluster::placement(&self.context.catalogue())))
    }

    async fn node_stats(
        &self,
        request: Request<v1::NodeStatsRequest>,
    ) -> Result<Response<v1::NodeStatsResponse>, Status> {
        respond(&self.context, Ok(cluster::node_stats(&self.context, request.get_ref())))
    }

    async fn diagnose(
        &self,
        _: Request<v1::DiagnoseRequest>,
    ) -> Result<Response<v1::DiagnoseResponse>, Status> {
        respond(&self.context, Ok(self.diagnostics.answer(&self.context)))
    }

    async fn local_topics(
        &self,
        request: Request<v1::LocalTopicsRequest>,
    ) -> Result<Response<v1::LocalTopicsResponse>, Status> {
        respond(
            &self.context,
            cluster::local::topics(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn local_positions(
        &self,
        request: Request<v1::LocalPositionsRequest>,
    ) -> Result<Response<v1::LocalPositionsResponse>, Status> {
        respond(
            &self.context,
            cluster::local::positions(&self.context, &caller(&request), request.into_inner()).await,
        )
    }
}
