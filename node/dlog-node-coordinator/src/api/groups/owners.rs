//! What a user's name alone allows. It may join the groups that are named after it, and commit. But
//! such a group may be older than the user, and somebody else's. So to change or delete it, the user
//! must be able to read all its topics.

use super::GroupApi;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::text;
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_protocol::v1::DescribeGroupRequest;

impl GroupApi {
    /// Checks the permission to delete, alter or seek a group or a queue.
    ///
    /// # Errors
    /// `permission_denied`, and those of the coordinator.
    pub(in crate::api) async fn check_change(
        &self,
        caller: &Caller,
        operation: Operation,
        group: &str,
    ) -> Result<(), ErrorDetail> {
        let permission = Permission::group(operation, group);
        caller.may(permission)?;
        if !caller.has_only_by_name(permission) {
            return Ok(());
        }
        let node = Caller::node(self.context.node.auth());
        let request = DescribeGroupRequest { group: group.to_owned() };
        let described = match self.describe(&node, request).await {
            Err(error) if error.code == ErrorCode::UnknownGroup => return Ok(()),
            described => described?,
        };
        let lags = described.positions.iter().chain(&described.unstarted);
        let mut topics = lags.filter_map(|lag| lag.position.as_ref()).map(|at| &at.topic);
        let readable = topics.try_for_each(|it| caller.may(Permission::topic(Operation::Read, it)));
        // The refusal of the topic would name it.
        readable.map_err(|_| {
            let grant = text::command("dlog user grant", &[caller.name()], &text::flag("--group-admin", group));
            let text = format!(
                "group {group:?} has a topic that {} may not read, so its name alone doesn't let it \
                 change the group; an admin can allow that with `{grant}`",
                caller.name()
            );
            ErrorDetail::rejected(ErrorCode::PermissionDenied, Stage::Service, text)
        })
    }
}
