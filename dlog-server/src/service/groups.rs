//! The service `dlog.v1.Groups`: consumer groups for clients of dlog. A node that doesn't
//! coordinate a group forwards the request to the node that does, with the same service on that
//! node's listener for other nodes.

mod assignment;
mod positions;
mod reader;
mod show;

use super::caller;
use super::cluster::metadata::Metadata;
use super::errors::{shutting_down, to_status};
use crate::context::NodeContext;
use crate::gate::{Caller, Need, Operation};
use crate::groups::{finding, partition_of};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COORDINATOR_TOPIC;
use dlog_groups::{Answer, GroupError};
use dlog_protocol::status::from_status;
use dlog_protocol::v1;
use dlog_protocol::v1::groups_client::GroupsClient;
use dlog_protocol::v1::groups_server::Groups;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

/// The service. Clones share the node.
#[derive(Clone)]
pub struct GroupsService {
    context: Arc<NodeContext>,
    metadata: Arc<Metadata>,
    /// Cancelled when the listener closes, so that long streams end.
    closing: CancellationToken,
    /// Whether requests for groups that another node coordinates are forwarded to it.
    passes_on: bool,
}

impl GroupsService {
    /// The service for clients, with all groups of the cluster.
    pub fn for_clients(
        context: Arc<NodeContext>,
        metadata: Arc<Metadata>,
        closing: CancellationToken,
    ) -> GroupsService {
        GroupsService { context, metadata, closing, passes_on: true }
    }

    /// The service for other nodes, with only the groups that this node coordinates.
    pub fn for_peers(context: Arc<NodeContext>) -> GroupsService {
        let metadata = Arc::new(Metadata::new(Arc::clone(&context)));
        GroupsService { context, metadata, closing: CancellationToken::new(), passes_on: false }
    }

    /// A client of the node that coordinates a group; `None` if that is this node.
    async fn coordinator(&self, group: &str) -> Result<Option<GroupsClient<Channel>>, ErrorDetail> {
        if !self.passes_on {
            return Ok(None);
        }
        let node = finding::node_of(&self.context, &self.metadata, partition_of(group).0).await?;
        if node == self.context.node_id() { Ok(None) } else { self.context.peers.groups(node).map(Some) }
    }

    /// Sends a request to a group's coordinator on this node.
    async fn ask(&self, group: &str, request: dlog_groups::Request) -> Result<Answer, ErrorDetail> {
        self.context.groups.ask(&self.context, group, request).await?.map_err(|error| refusal(&error))
    }

    /// Whether no consumer group was ever used. A list of groups is then empty, and needn't create
    /// the coordinators.
    async fn is_unused(&self) -> Result<bool, ErrorDetail> {
        let has_none = || self.context.catalogue().topic_by_name(COORDINATOR_TOPIC).is_none();
        if has_none() {
            // This node may be behind, and a backup would then lack all positions.
            self.metadata.catch_up(tokio::time::Instant::now()).await?;
        }
        Ok(has_none())
    }

    /// Checks a right on a group, and the right to read each of these topics.
    fn check<'a>(
        &self,
        caller: &Caller,
        operation: Operation,
        group: &str,
        topics: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), Status> {
        let of_topics = topics.into_iter().map(|topic| Need::topic(Operation::Read, topic));
        let mut needs = [Need::group(operation, group)].into_iter().chain(of_topics);
        needs.try_for_each(|need| caller.may(need)).map_err(|error| self.status(error))
    }

    fn status(&self, error: ErrorDetail) -> Status {
        to_status(&self.context, error)
    }

    /// Converts another node's answer to an answer of this node.
    fn passed<T>(&self, answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
        answer.map(|answer| Response::new(answer.into_inner())).map_err(|status| self.status(from_status(&status)))
    }
}

/// Converts a coordinator's error to the error for a client.
fn refusal(error: &GroupError) -> ErrorDetail {
    let code = match error {
        GroupError::UnknownGroup => ErrorCode::UnknownGroup,
        GroupError::InvalidName | GroupError::Metadata | GroupError::Session | GroupError::Full => {
            ErrorCode::InvalidArgument
        }
        GroupError::UnknownMember
        | GroupError::IdRequired(_)
        | GroupError::Fenced
        | GroupError::OldGeneration
        | GroupError::Rebalancing
        | GroupError::Protocol
        | GroupError::HasMembers
        | GroupError::Subscribed
        | GroupError::InUse(_) => ErrorCode::GroupInUse,
    };
    ErrorDetail::rejected(code, Stage::Service, error.to_string())
}

/// The error for an answer that doesn't match the request.
fn unexpected() -> ErrorDetail {
    ErrorDetail::unknown(
        ErrorCode::Internal,
        Stage::Service,
        "the coordinator answered something else; a fault in dlog",
    )
}

/// The error for an unknown group.
fn unknown_group(group: &str) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::UnknownGroup, Stage::Service, format!("there is no group {group}"))
}

type Joined = ReceiverStream<Result<v1::JoinGroupResponse, Status>>;

#[tonic::async_trait]
impl Groups for GroupsService {
    type JoinGroupStream = Joined;

    async fn join_group(&self, request: Request<Streaming<v1::JoinGroupRequest>>) -> Result<Response<Joined>, Status> {
        let caller = caller(&request);
        let mut requests = request.into_inner();
        let Some(mut first) = requests.message().await? else {
            return Err(self.status(super::errors::invalid_argument("the call ended before it named a group")));
        };
        let group = first.group.clone();
        self.check(&caller, Operation::Read, &group, first.topics.iter().chain(first.topic_ids.keys()))?;
        if self.passes_on {
            first.host = caller.address().map(|address| address.to_string()).unwrap_or_default();
        }
        let coordinator = self.coordinator(&first.group).await.map_err(|error| self.status(error))?;
        let Some(mut coordinator) = coordinator else {
            let joined = reader::join(self, first, requests).await;
            return joined.map(|answers| self.pass_back(caller, group, answers)).map_err(|error| self.status(error));
        };
        let requests = tokio_stream::once(first).chain(requests.map_while(Result::ok));
        let answers = coordinator.join_group(self.context.peers.request(requests)).await;
        Ok(self.pass_back(caller, group, self.passed(answers)?.into_inner()))
    }

    async fn commit_positions(
        &self,
        request: Request<v1::CommitPositionsRequest>,
    ) -> Result<Response<v1::CommitPositionsResponse>, Status> {
        let (caller, request) = (caller(&request), request.into_inner());
        let topics = request.positions.iter().map(|position| &position.topic).chain(request.topic_ids.keys());
        self.check(&caller, Operation::Read, &request.group, topics)?;
        match self.coordinator(&request.group).await.map_err(|error| self.status(error))? {
            Some(mut node) => self.passed(node.commit_positions(self.context.peers.request(request)).await),
            None => positions::commit(self, request).await.map(Response::new).map_err(|error| self.status(error)),
        }
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let listed = if self.passes_on { show::list_all(self).await } else { Ok(show::list_here(self).await) };
        let (caller, mut listed) = (caller(&request), listed.map_err(|error| self.status(error))?);
        listed.groups.retain(|summary| caller.sees_group(&summary.group));
        Ok(Response::new(listed))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        let (caller, request) = (caller(&request), request.into_inner());
        self.check(&caller, Operation::Describe, &request.group, [])?;
        if self.is_unused().await.map_err(|error| self.status(error))? {
            return Err(self.status(unknown_group(&request.group)));
        }
        let mut described = match self.coordinator(&request.group).await.map_err(|error| self.status(error))? {
            Some(mut node) => self.passed(node.describe_group(self.context.peers.request(request)).await),
            None => show::describe(self, request).await.map(Response::new).map_err(|error| self.status(error)),
        }?;
        let is_seen = |lag: &v1::GroupLag| lag.position.as_ref().is_some_and(|at| caller.sees_topic(&at.topic));
        described.get_mut().positions.retain(is_seen);
        described.get_mut().unstarted.retain(is_seen);
        Ok(described)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let (caller, request) = (caller(&request), request.into_inner());
        self.check(&caller, Operation::Delete, &request.group, &request.topics)?;
        if self.is_unused().await.map_err(|error| self.status(error))? {
            return Err(self.status(unknown_group(&request.group)));
        }
        match self.coordinator(&request.group).await.map_err(|error| self.status(error))? {
            Some(mut node) => self.passed(node.delete_group(self.context.peers.request(request)).await),
            None => positions::delete(self, request).await.map(Response::new).map_err(|error| self.status(error)),
        }
    }
}

impl GroupsService {
    /// Passes the coordinator's answers to a reader. If the reader disconnects or loses its right,
    /// the coordinator sees the stream end.
    fn pass_back(
        &self,
        caller: Caller,
        group: String,
        mut answers: impl Stream<Item = Result<v1::JoinGroupResponse, Status>> + Send + Unpin + 'static,
    ) -> Response<Joined> {
        let ((reader, receiver), service) = (mpsc::channel(1), self.clone());
        tokio::spawn(async move {
            let passing = async {
                while let Some(answer) = answers.next().await {
                    let _ = reader.send(answer.map_err(|status| service.status(from_status(&status)))).await;
                }
            };
            let error = tokio::select! {
                () = reader.closed() => return,
                () = passing => return,
                () = service.closing.cancelled() => shutting_down(),
                error = caller.loses(Some(Need::group(Operation::Read, &group))) => error,
            };
            let _ = reader.send(Err(service.status(error))).await;
        });
        Response::new(ReceiverStream::new(receiver))
    }
}
