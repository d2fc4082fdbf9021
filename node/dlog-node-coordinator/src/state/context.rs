//! The state that the calls and tasks of groups, queues and transactions share.

use super::{Groups, deleted_topics, room, waiting};
use dlog_core::MonotonicTime;
use dlog_core::error::ErrorDetail;
use dlog_groups::{Answer, GroupError, Request, coordinator_of};
use dlog_node::api::NodeContext;
use std::sync::Arc;

/// The coordinators on a node, and that node.
pub struct CoordinatorContext {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) groups: Arc<Groups>,
}

impl CoordinatorContext {
    /// `groups` must be those with which the node was started.
    pub fn new(node: Arc<NodeContext>, groups: Arc<Groups>) -> Arc<CoordinatorContext> {
        Arc::new(CoordinatorContext { node, groups })
    }

    pub fn node(&self) -> &Arc<NodeContext> {
        &self.node
    }

    /// Returns once a coordinator on this node has taken over from another after `time`.
    pub async fn coordinator_takes_over(&self, time: MonotonicTime) {
        // The sender lives as long as `self`.
        let _ = self.groups.took_over.subscribe().wait_for(|at| *at > time).await;
    }

    /// Sends a request to a group's coordinator, if that is on this node.
    ///
    /// # Errors
    /// `not_leader` with a hint if another node coordinates the group, `no_leader` while no node
    /// does. The request can be repeated in both cases. The inner result is the coordinator's
    /// answer.
    pub async fn ask_group(
        &self,
        group: &str,
        request: Request,
    ) -> Result<Result<Answer, GroupError>, ErrorDetail> {
        if let Some(refusal) = room::refusal(self, group, &request).await? {
            return Ok(Err(refusal));
        }
        let before = self.node.catalogue();
        let mut topics = deleted_topics::stored_by(&request);
        let joiner = waiting::Joiner::of(&request);
        let answer = self.groups.ask_number(&self.node, coordinator_of(group), request).await?;
        if let Some(joiner) = joiner {
            let waits =
                matches!(answer, Err(GroupError::NewProtocol | GroupError::ClassicProtocol));
            self.groups.waiting.note(joiner, waits, self.node.clock().now());
        }
        if let Ok(answer) = &answer {
            topics.extend(deleted_topics::read_by(answer));
            deleted_topics::check(self, &before, &topics).await?;
        }
        Ok(answer)
    }
}
