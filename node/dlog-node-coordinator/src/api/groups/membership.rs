//! What an operator asks about a group's members: who waits to join, and to remove one.

use super::{GroupApi, forwarded, refusal, unexpected};
use dlog_core::error::ErrorDetail;
use dlog_groups::request::Leaver;
use dlog_groups::{Answer, GroupError, Request};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1;

impl GroupApi {
    /// Lists the clients that wait to join a group.
    ///
    /// # Errors
    /// `permission_denied`, and `no_leader` if the group has no coordinator.
    pub async fn list_waiting(
        &self,
        caller: &Caller,
        request: v1::ListWaitingRequest,
    ) -> Result<v1::ListWaitingResponse, ErrorDetail> {
        self.check(caller, Operation::Describe, &request.group, [])?;
        let mut response = v1::ListWaitingResponse::default();
        if self.is_unused().await? {
            return Ok(response);
        }
        let context = &self.context;
        if let Some(node) = self.other_node(&request.group).await? {
            let mut node = context.node.peers().group_members(node)?;
            return forwarded(node.list_waiting(context.node.peers().request(request)).await);
        }
        for (joiner, waited) in context.groups.waiting.all(context.node.clock().now()) {
            if joiner.group == request.group {
                response.members.push(dlog_protocol::message!(WaitingMember {
                    protocol: joiner.protocol().to_owned(),
                    reason: joiner.reason().to_owned(),
                    client: joiner.client,
                    host: joiner.host,
                    waited_ms: waited.as_millis() as u64
                }));
            }
        }
        Ok(response)
    }

    /// Removes a static member. It needs the same permission as Kafka's LeaveGroup.
    ///
    /// # Errors
    /// `permission_denied`, and those of the coordinator.
    pub async fn remove_member(
        &self,
        caller: &Caller,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::RemoveMemberResponse, ErrorDetail> {
        self.check_change(caller, Operation::Read, &request.group).await?;
        if request.instance.is_empty() {
            return Err(invalid_argument("`instance` is missing"));
        }
        let answer =
            |removed| Ok(dlog_protocol::message!(RemoveMemberResponse { removed: removed }));
        if self.is_unused().await? {
            return answer(false);
        }
        if let Some(node) = self.other_node(&request.group).await? {
            let mut node = self.context.node.peers().group_members(node)?;
            return forwarded(node.remove_member(self.context.node.peers().request(request)).await);
        }
        let members = vec![Leaver { member: String::new(), instance: Some(request.instance) }];
        let leave = Request::Leave { group: request.group.clone(), members };
        let Answer::Left(results) = self.ask(&request.group, leave).await? else {
            return Err(unexpected());
        };
        match &results[..] {
            [Ok(())] => answer(true),
            [Err(GroupError::UnknownMember)] => answer(false),
            [Err(error)] => Err(refusal(error)),
            _ => Err(unexpected()),
        }
    }
}
