//! The service `dlog.v1.Ids`.

use super::callers::caller;
use super::status::respond;
use dlog_node::api::{NodeContext, ids};
use dlog_protocol::v1::ids_server::Ids;
use dlog_protocol::v1::{NextIdsRequest, NextIdsResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct IdsService(pub Arc<NodeContext>);

#[tonic::async_trait]
impl Ids for IdsService {
    async fn next(
        &self,
        request: Request<NextIdsRequest>,
    ) -> Result<Response<NextIdsResponse>, Status> {
        let ids = ids::next(&self.0, &caller(&request), request.get_ref().count).await;
        respond(&self.0, ids.map(|ids| NextIdsResponse { ids }))
    }
}
