//! The fake's unique ids: each is its node's number.

use super::Node;
use dlog_protocol::v1;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl v1::ids_server::Ids for Node {
    async fn next(
        &self,
        request: Request<v1::NextIdsRequest>,
    ) -> Result<Response<v1::NextIdsResponse>, Status> {
        let ids = vec![i64::from(self.id); request.get_ref().count as usize];
        let refusal = self.fake.state().id_refusals.get(&self.id).cloned();
        refusal.map_or(Ok(Response::new(v1::NextIdsResponse { ids })), Err)
    }
}
