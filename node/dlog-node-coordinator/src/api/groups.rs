//! Consumer groups for dlog's own clients. A node that doesn't coordinate a group forwards the
//! request to the node that does, which handles it with the same functions.

mod assignment;
mod committed_offsets;
pub mod finding;
pub(crate) mod gathering;
pub mod members;
mod membership;
mod owners;
mod queue_changes;
mod reader;
mod show;

pub use crate::state::partition_of;
pub use assignment::{add_classic_format, by_topic};
pub(super) use committed_offsets::topic_name;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_core::limits::COORDINATOR_TOPIC;
use dlog_core::transaction::ProducerEpoch;
use dlog_groups::{Answer, GroupError};
use dlog_protocol::status::from_status;
use dlog_protocol::v1;
use dlog_protocol::v1::groups_client::GroupsClient;
pub(super) use queue_changes::{Named, allow_preset};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::state::context::CoordinatorContext;
use dlog_node::api::cluster::metadata::Metadata;
use dlog_node::api::coordinators::audit;
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_node_runtime::base::errors::shutting_down;

/// The calls about consumer groups. Clones share the node.
#[derive(Clone)]
pub struct GroupApi {
    context: Arc<CoordinatorContext>,
    metadata: Arc<Metadata>,
    /// Cancelled when the listener closes, so that long streams end.
    closing: CancellationToken,
    /// Whether requests for groups that another node coordinates are forwarded to it.
    passes_on: bool,
}

impl GroupApi {
    /// For clients, with all groups of the cluster.
    pub fn for_clients(
        context: Arc<CoordinatorContext>,
        metadata: Arc<Metadata>,
        closing: CancellationToken,
    ) -> GroupApi {
        GroupApi { context, metadata, closing, passes_on: true }
    }

    /// For other nodes, with only the groups that this node coordinates.
    pub fn for_peers(context: Arc<CoordinatorContext>) -> GroupApi {
        let metadata = Arc::new(Metadata::new(Arc::clone(&context.node)));
        GroupApi { context, metadata, closing: CancellationToken::new(), passes_on: false }
    }

    /// The same with all groups of the cluster, for this node's own requests.
    pub(super) fn forwarding(&self) -> GroupApi {
        GroupApi { passes_on: true, ..self.clone() }
    }

    pub fn context(&self) -> &Arc<CoordinatorContext> {
        &self.context
    }

    pub(super) fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    pub(super) fn closing(&self) -> &CancellationToken {
        &self.closing
    }

    pub(super) fn passes_on(&self) -> bool {
        self.passes_on
    }

    /// The node to which requests about a group or a transactional id are forwarded; `None` if this
    /// node handles them.
    pub(super) async fn other_node(&self, name: &str) -> Result<Option<NodeId>, ErrorDetail> {
        let number = partition_of(name).0;
        if !self.passes_on
            || self.context.node.leading_replica(crate::state::log_of(number)).is_ok()
        {
            return Ok(None);
        }
        let node = finding::node_of(&self.context, &self.metadata, number).await?;
        Ok(Some(node).filter(|node| *node != self.context.node.node_id()))
    }

    /// A client of the node that coordinates a group; `None` if that is this node.
    async fn coordinator(&self, group: &str) -> Result<Option<GroupsClient<Channel>>, ErrorDetail> {
        self.other_node(group).await?.map(|node| self.context.node.peers().groups(node)).transpose()
    }

    /// Adds offsets to a transaction, at their group's coordinator on this node.
    pub(super) async fn stage(
        &self,
        producer: ProducerEpoch,
        request: v1::AddPositionsRequest,
    ) -> Result<(), ErrorDetail> {
        committed_offsets::stage(self, producer, request).await
    }

    /// Sends a request to a group's coordinator on this node.
    async fn ask(&self, group: &str, request: dlog_groups::Request) -> Result<Answer, ErrorDetail> {
        self.context.ask_group(group, request).await?.map_err(|error| refusal(&error))
    }

    /// Whether no consumer group was ever used. A list of groups is then empty, and needn't create
    /// the coordinators.
    pub(super) async fn is_unused(&self) -> Result<bool, ErrorDetail> {
        let has_none = || self.context.node.catalogue().topic_by_name(COORDINATOR_TOPIC).is_none();
        if has_none() {
            // This node may be behind, and a backup would then lack all committed offsets.
            self.metadata.catch_up(tokio::time::Instant::now()).await?;
        }
        Ok(has_none())
    }

    /// Checks a permission on a group, and the permission to read each of these topics.
    pub(super) fn check<'a>(
        &self,
        caller: &Caller,
        operation: Operation,
        group: &str,
        topics: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), ErrorDetail> {
        let of_topics = topics.into_iter().map(|topic| Permission::topic(Operation::Read, topic));
        let mut permissions = [Permission::group(operation, group)].into_iter().chain(of_topics);
        permissions.try_for_each(|permission| caller.may(permission))
    }
}

/// Converts a coordinator's error to the error for a client.
pub(super) fn refusal(error: &GroupError) -> ErrorDetail {
    let code = match error {
        GroupError::Transaction(error) => return super::transactions::service::refusal(error),
        GroupError::NotAQueue => {
            let error =
                ErrorDetail::rejected(ErrorCode::GroupInUse, Stage::Service, error.to_string());
            return error.with_reason(ErrorReason::NotAQueue);
        }
        GroupError::UnknownGroup => ErrorCode::UnknownGroup,
        GroupError::Setting(_) => ErrorCode::InvalidArgument,
        GroupError::NoRoom(_) => ErrorCode::UnsafeRefused,
        GroupError::InvalidName | GroupError::Metadata | GroupError::Session | GroupError::Full => {
            ErrorCode::InvalidArgument
        }
        GroupError::UnknownMember
        | GroupError::IdRequired(_)
        | GroupError::Fenced
        | GroupError::OldGeneration
        | GroupError::OldEpoch
        | GroupError::NotOwner
        | GroupError::InstanceInUse
        | GroupError::Rebalancing
        | GroupError::Protocol
        | GroupError::HasMembers
        | GroupError::Subscribed
        | GroupError::InTransaction
        | GroupError::NewProtocol
        | GroupError::ClassicProtocol
        | GroupError::Queue
        | GroupError::QueueExists
        | GroupError::HasLocks(_)
        | GroupError::Crowded
        | GroupError::InUse(_) => ErrorCode::GroupInUse,
    };
    ErrorDetail::rejected(code, Stage::Service, error.to_string())
}

pub(super) fn unexpected() -> ErrorDetail {
    ErrorDetail::unknown(
        ErrorCode::Internal,
        Stage::Service,
        "unexpected response from the group coordinator; this is a bug in dlog",
    )
}

fn unknown_group(group: &str) -> ErrorDetail {
    ErrorDetail::rejected(
        ErrorCode::UnknownGroup,
        Stage::Service,
        format!("there is no group {group}"),
    )
}

/// Converts another node's answer.
pub(super) fn forwarded<T>(answer: Result<Response<T>, Status>) -> Result<T, ErrorDetail> {
    answer.map(Response::into_inner).map_err(|status| from_status(&status))
}

/// The answers to a reader that has joined a group.
pub type Joined = ReceiverStream<Result<v1::JoinGroupResponse, ErrorDetail>>;

impl GroupApi {
    /// Makes the caller the only member of a group, until `rest` ends or the result is dropped.
    ///
    /// # Errors
    /// `permission_denied`, `group_in_use`, and those of the coordinator.
    pub async fn join(
        &self,
        caller: Caller,
        mut first: v1::JoinGroupRequest,
        rest: impl Stream<Item = v1::JoinGroupRequest> + Send + Unpin + 'static,
    ) -> Result<Joined, ErrorDetail> {
        let group = first.group.clone();
        self.check(
            &caller,
            Operation::Read,
            &group,
            first.topics.iter().chain(first.topic_ids.keys()),
        )?;
        if self.passes_on {
            first.host = caller.address().map(|address| address.to_string()).unwrap_or_default();
        }
        let Some(mut coordinator) = self.coordinator(&group).await? else {
            return Ok(self.pass_back(caller, group, reader::join(self, first, rest).await?));
        };
        let requests = self.context.node.peers().request(tokio_stream::once(first).chain(rest));
        let answers = forwarded(coordinator.join_group(requests).await)?;
        Ok(self.pass_back(
            caller,
            group,
            answers.map(|answer| answer.map_err(|status| from_status(&status))),
        ))
    }

    /// Commits offsets.
    ///
    /// # Errors
    /// `permission_denied`, `unknown_topic`, and those of the coordinator.
    pub async fn commit(
        &self,
        caller: &Caller,
        request: v1::CommitPositionsRequest,
    ) -> Result<v1::CommitPositionsResponse, ErrorDetail> {
        let topics = request
            .positions
            .iter()
            .map(|position| &position.topic)
            .chain(request.topic_ids.keys());
        self.check(caller, Operation::Read, &request.group, topics)?;
        let what = self.allow_commit(caller, &request, false).await?;
        let commit = async {
            match self.coordinator(&request.group).await? {
                Some(mut node) => forwarded(
                    node.commit_positions(self.context.node.peers().request(request)).await,
                ),
                None => committed_offsets::commit(self, request).await,
            }
        };
        audit::record(&self.context.node, caller, what, commit, |_| true).await
    }

    /// Checks a commit that may be a queue's seek. A member's commit never is.
    async fn allow_commit(
        &self,
        caller: &Caller,
        request: &v1::CommitPositionsRequest,
        is_copied: bool,
    ) -> Result<Option<String>, ErrorDetail> {
        if request.membership.as_ref().is_some_and(|member| member.generation >= 0) {
            return Ok(None);
        }
        let topics = request.positions.iter().map(|position| position.topic.clone()).collect();
        self.allow_seek(caller, &request.group, topics, is_copied).await
    }

    /// Commits offsets for a mirror.
    ///
    /// # Errors
    /// Those of [`GroupApi::commit`].
    pub async fn commit_copied(
        &self,
        caller: &Caller,
        request: v1::CommitPositionsRequest,
    ) -> Result<v1::CommitPositionsResponse, ErrorDetail> {
        let topics = request
            .positions
            .iter()
            .map(|position| &position.topic)
            .chain(request.topic_ids.keys());
        self.check(caller, Operation::Read, &request.group, topics)?;
        let what = self.allow_commit(caller, &request, true).await?;
        let commit = async {
            match self.coordinator(&request.group).await? {
                Some(mut node) => {
                    forwarded(node.commit_copied(self.context.node.peers().request(request)).await)
                }
                None => committed_offsets::commit_copied(self, request).await,
            }
        };
        audit::record(&self.context.node, caller, what, commit, |_| true).await
    }

    /// Describes a group for a mirror, without the topics that the caller may not see.
    ///
    /// # Errors
    /// Those of [`GroupApi::describe`].
    pub async fn describe_copied(
        &self,
        caller: &Caller,
        request: v1::DescribeGroupRequest,
    ) -> Result<v1::DescribeCopiedResponse, ErrorDetail> {
        self.check(caller, Operation::Describe, &request.group, [])?;
        if self.is_unused().await? {
            return Err(unknown_group(&request.group));
        }
        let mut described = match self.coordinator(&request.group).await? {
            Some(mut node) => {
                forwarded(node.describe_copied(self.context.node.peers().request(request)).await)?
            }
            None => committed_offsets::describe_copied(self, &request.group).await?,
        };
        described
            .positions
            .retain(|one| one.position.as_ref().is_some_and(|at| caller.sees_topic(&at.topic)));
        Ok(described)
    }

    /// Lists the groups that the caller may see.
    ///
    /// # Errors
    /// `permission_denied` for the request's topic; `no_leader` if a coordinator has no leader.
    pub async fn list(
        &self,
        caller: &Caller,
        request: v1::ListGroupsRequest,
    ) -> Result<v1::ListGroupsResponse, ErrorDetail> {
        let topic = request.topic.as_str();
        if !topic.is_empty() {
            caller.may(Permission::topic(Operation::Describe, topic))?;
        }
        let mut listed = if self.passes_on {
            show::list_all(self, &request).await?
        } else {
            show::list_here(self, &request).await
        };
        listed.groups.retain(|summary| caller.sees_group(&summary.group));
        Ok(listed)
    }

    /// Describes a group, without the topics that the caller may not see.
    ///
    /// # Errors
    /// `permission_denied`, `unknown_group`, and those of the coordinator.
    pub async fn describe(
        &self,
        caller: &Caller,
        request: v1::DescribeGroupRequest,
    ) -> Result<v1::DescribeGroupResponse, ErrorDetail> {
        self.check(caller, Operation::Describe, &request.group, [])?;
        if self.is_unused().await? {
            return Err(unknown_group(&request.group));
        }
        let mut described = match self.coordinator(&request.group).await? {
            Some(mut node) => {
                forwarded(node.describe_group(self.context.node.peers().request(request)).await)?
            }
            None => show::describe(self, request).await?,
        };
        let is_seen = |lag: &v1::GroupLag| {
            lag.position.as_ref().is_some_and(|at| caller.sees_topic(&at.topic))
        };
        described.positions.retain(is_seen);
        described.unstarted.retain(is_seen);
        for topics in described
            .members
            .iter_mut()
            .flat_map(|member| [&mut member.assignments, &mut member.target])
        {
            topics.retain(|one| caller.sees_topic(&one.topic));
        }
        Ok(described)
    }

    /// Deletes a group, or its committed offsets in some topics.
    ///
    /// # Errors
    /// `permission_denied`, `unknown_group`, and those of the coordinator.
    pub async fn delete(
        &self,
        caller: &Caller,
        request: v1::DeleteGroupRequest,
    ) -> Result<v1::DeleteGroupResponse, ErrorDetail> {
        self.check(caller, Operation::Delete, &request.group, &request.topics)?;
        self.check_change(caller, Operation::Delete, &request.group).await?;
        if self.is_unused().await? {
            return Err(unknown_group(&request.group));
        }
        let what = self.deletion_entry(&request.group, &request.topics).await?;
        let delete = async {
            match self.coordinator(&request.group).await? {
                Some(mut node) => {
                    forwarded(node.delete_group(self.context.node.peers().request(request)).await)
                }
                None => committed_offsets::delete(self, request).await,
            }
        };
        audit::record(&self.context.node, caller, what, delete, |_| true).await
    }

    /// Passes the coordinator's answers to a reader. If the reader disconnects or loses its
    /// permission, the coordinator sees the stream end.
    fn pass_back(
        &self,
        caller: Caller,
        group: String,
        mut answers: impl Stream<Item = Result<v1::JoinGroupResponse, ErrorDetail>>
        + Send
        + Unpin
        + 'static,
    ) -> Joined {
        let (reader, receiver) = mpsc::channel(1);
        let closing = self.closing.clone();
        tokio::spawn(async move {
            let passing = async {
                while let Some(answer) = answers.next().await {
                    let _ = reader.send(answer).await;
                }
            };
            let error = tokio::select! {
                () = reader.closed() => return,
                () = passing => return,
                () = closing.cancelled() => shutting_down(),
                error = caller.loses(Some(Permission::group(Operation::Read, &group))) => error,
            };
            let _ = reader.send(Err(error)).await;
        });
        ReceiverStream::new(receiver)
    }
}
