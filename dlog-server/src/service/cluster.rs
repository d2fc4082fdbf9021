//! The service `dlog.v1.Cluster`: metadata, health and statistics, from this node's catalogue and
//! the reports of all nodes.

pub mod metadata;
mod placement;
mod stats;
mod status;

use super::errors::to_status;
use super::{caller, look, reach};
use crate::context::NodeContext;
use dlog_protocol::v1;
use dlog_protocol::v1::cluster_server::Cluster;
use metadata::Metadata;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service. Clones share the node and the last reports.
#[derive(Clone)]
pub struct ClusterService {
    context: Arc<NodeContext>,
    metadata: Arc<Metadata>,
}

impl ClusterService {
    /// A service of this node.
    pub fn new(context: Arc<NodeContext>, metadata: Arc<Metadata>) -> ClusterService {
        ClusterService { context, metadata }
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn metadata(&self, request: Request<v1::MetadataRequest>) -> Result<Response<v1::MetadataResponse>, Status> {
        let answer = self.metadata.answer(&caller(&request), request.into_inner()).await;
        answer.map(Response::new).map_err(|error| to_status(&self.context, error))
    }

    async fn health(&self, request: Request<v1::HealthRequest>) -> Result<Response<v1::HealthResponse>, Status> {
        let look = look::take(&self.context, request.get_ref().max_age_ms);
        let (look, unreachable) = tokio::join!(look, reach::unreachable(&self.context));
        let (view, mut health) = (&look.view, look.health().clone());
        // Nodes that don't send reports either are already reported as down, so leave out their
        // warnings.
        health.warnings.extend(unreachable.into_iter().filter_map(|(node, why)| view.node(node).map(|_| why)));
        for node in &mut health.nodes {
            node.address = self.context.client_address(node.node).unwrap_or_default();
        }
        Ok(Response::new(status::health(&health)))
    }

    async fn status(&self, request: Request<v1::StatusRequest>) -> Result<Response<v1::StatusResponse>, Status> {
        let look = look::take(&self.context, request.get_ref().max_age_ms).await;
        Ok(Response::new(status::status(&self.context, &look)))
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let look = look::take(&self.context, request.get_ref().max_age_ms).await;
        let nodes = status::nodes(&look.catalogue, look.health(), &look.view, self.context.listener);
        Ok(Response::new(v1::ListNodesResponse { nodes }))
    }

    async fn placement(&self, _: Request<v1::PlacementRequest>) -> Result<Response<v1::PlacementResponse>, Status> {
        Ok(Response::new(placement::placement(&self.context.catalogue())))
    }

    async fn node_stats(
        &self,
        request: Request<v1::NodeStatsRequest>,
    ) -> Result<Response<v1::NodeStatsResponse>, Status> {
        Ok(Response::new(stats::node_stats(&self.context, request.get_ref())))
    }
}
