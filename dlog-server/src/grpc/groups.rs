//! The services `Groups`, `Members` and `GroupMembers`, for clients and for nodes that forward
//! their requests.

use super::callers::caller;
use super::status::{respond, to_status};
use dlog_node::api::groups::GroupApi;
use dlog_node::base::errors::invalid_argument;
use dlog_protocol::v1;
use dlog_protocol::v1::group_members_server::GroupMembers;
use dlog_protocol::v1::groups_server::Groups;
use dlog_protocol::v1::members_server::Members;
use std::sync::Arc;
use tokio_stream::StreamExt;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub struct GroupsService(pub GroupApi);

#[tonic::async_trait]
impl Groups for GroupsService {
    type JoinGroupStream = BoxStream<v1::JoinGroupResponse>;

    async fn join_group(
        &self,
        request: Request<Streaming<v1::JoinGroupRequest>>,
    ) -> Result<Response<Self::JoinGroupStream>, Status> {
        let caller = caller(&request);
        let mut requests = request.into_inner();
        let joined = match requests.message().await? {
            Some(first) => self.0.join(caller, first, requests.map_while(Result::ok)).await,
            None => Err(invalid_argument("the call ended before it named a group")),
        };
        let context = Arc::clone(self.0.context());
        let answers = joined.map_err(|error| to_status(&context, error))?;
        Ok(Response::new(Box::pin(
            answers.map(move |answer| answer.map_err(|error| to_status(&context, error))),
        )))
    }

    async fn commit_positions(
        &self,
        request: Request<v1::CommitPositionsRequest>,
    ) -> Result<Response<v1::CommitPositionsResponse>, Status> {
        respond(self.0.context(), self.0.commit(&caller(&request), request.into_inner()).await)
    }

    async fn commit_copied(
        &self,
        request: Request<v1::CommitPositionsRequest>,
    ) -> Result<Response<v1::CommitPositionsResponse>, Status> {
        respond(
            self.0.context(),
            self.0.commit_copied(&caller(&request), request.into_inner()).await,
        )
    }

    async fn describe_copied(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeCopiedResponse>, Status> {
        respond(
            self.0.context(),
            self.0.describe_copied(&caller(&request), request.into_inner()).await,
        )
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        respond(self.0.context(), self.0.list(&caller(&request), request.into_inner()).await)
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        respond(self.0.context(), self.0.describe(&caller(&request), request.into_inner()).await)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        respond(self.0.context(), self.0.delete(&caller(&request), request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl Members for GroupsService {
    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        respond(self.0.context(), self.0.heartbeat(&caller(&request), request.into_inner()).await)
    }

    async fn fetch_positions(
        &self,
        request: Request<v1::FetchPositionsRequest>,
    ) -> Result<Response<v1::FetchPositionsResponse>, Status> {
        respond(
            self.0.context(),
            self.0.fetch_positions(&caller(&request), request.into_inner()).await,
        )
    }
}

#[tonic::async_trait]
impl GroupMembers for GroupsService {
    async fn list_waiting(
        &self,
        request: Request<v1::ListWaitingRequest>,
    ) -> Result<Response<v1::ListWaitingResponse>, Status> {
        respond(
            self.0.context(),
            self.0.list_waiting(&caller(&request), request.into_inner()).await,
        )
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        respond(
            self.0.context(),
            self.0.remove_member(&caller(&request), request.into_inner()).await,
        )
    }
}
