//! The service `dlog.v1.Admin`: topics, partitions and nodes.

use super::callers::caller;
use super::status::respond;
use dlog_core::error::ErrorDetail;
use dlog_node::api::{NodeContext, admin};
use dlog_protocol::v1;
use dlog_protocol::v1::admin_server::Admin;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct AdminService {
    context: Arc<NodeContext>,
}

impl AdminService {
    pub fn new(context: Arc<NodeContext>) -> AdminService {
        AdminService { context }
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        respond(
            &self.context,
            admin::create(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        respond(
            &self.context,
            admin::delete(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        respond(
            &self.context,
            admin::list_topics(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn describe_topic(
        &self,
        request: Request<v1::DescribeTopicRequest>,
    ) -> Result<Response<v1::DescribeTopicResponse>, Status> {
        respond(
            &self.context,
            admin::describe(&self.context, &caller(&request), request.into_inner().topic).await,
        )
    }

    async fn alter_topic(
        &self,
        request: Request<v1::AlterTopicRequest>,
    ) -> Result<Response<v1::AlterTopicResponse>, Status> {
        respond(
            &self.context,
            admin::alter(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        respond(
            &self.context,
            admin::add_partitions(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn change_replicas(
        &self,
        request: Request<v1::ChangeReplicasRequest>,
    ) -> Result<Response<v1::ChangeReplicasResponse>, Status> {
        respond(
            &self.context,
            admin::change_replicas(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn trim_partition(
        &self,
        request: Request<v1::TrimPartitionRequest>,
    ) -> Result<Response<v1::TrimPartitionResponse>, Status> {
        respond(
            &self.context,
            admin::trim::trim_partition(&self.context, &caller(&request), request.into_inner())
                .await,
        )
    }

    async fn compact_partition(
        &self,
        request: Request<v1::CompactPartitionRequest>,
    ) -> Result<Response<v1::CompactPartitionResponse>, Status> {
        respond(
            &self.context,
            admin::compact_partition(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn list_partitions(
        &self,
        request: Request<v1::ListPartitionsRequest>,
    ) -> Result<Response<v1::ListPartitionsResponse>, Status> {
        respond(
            &self.context,
            admin::list_partitions(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::TransferLeadershipRequest>,
    ) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
        respond(
            &self.context,
            admin::transfer(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn move_partition(
        &self,
        request: Request<v1::MovePartitionRequest>,
    ) -> Result<Response<v1::MovePartitionResponse>, Status> {
        respond(
            &self.context,
            admin::relocate(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn change_node(
        &self,
        request: Request<v1::ChangeNodeRequest>,
    ) -> Result<Response<v1::ChangeNodeResponse>, Status> {
        respond(
            &self.context,
            admin::change_node(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn finish_upgrade(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> Result<Response<v1::FinishUpgradeResponse>, Status> {
        respond(
            &self.context,
            admin::finish_upgrade(&self.context, &caller(&request), request.into_inner()).await,
        )
    }

    async fn check_tier(
        &self,
        request: Request<v1::CheckTierRequest>,
    ) -> Result<Response<v1::CheckTierResponse>, Status> {
        respond(&self.context, admin::tier::check(&self.context, request.into_inner()).await)
    }

    async fn describe_tier(
        &self,
        request: Request<v1::DescribeTierRequest>,
    ) -> Result<Response<v1::DescribeTierResponse>, Status> {
        respond(
            &self.context,
            admin::tier::describe(&self.context, &caller(&request), request.into_inner().topic)
                .await,
        )
    }

    async fn allocate_producer_id(
        &self,
        request: Request<v1::AllocateProducerIdRequest>,
    ) -> Result<Response<v1::AllocateProducerIdResponse>, Status> {
        respond(&self.context, allocate(&self.context, request.get_ref().count).await)
    }
}

async fn allocate(
    context: &NodeContext,
    count: u32,
) -> Result<v1::AllocateProducerIdResponse, ErrorDetail> {
    let (first, count) = admin::allocate_producer_ids(context, count.max(1)).await?;
    Ok(v1::AllocateProducerIdResponse { first_producer_id: first.0, count })
}
