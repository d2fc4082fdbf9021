//! The session timeout of a group of the new protocol: its own, or else the node's.

use super::{dry_run, execute, rejection};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_groups::request::SESSION_MAX;
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_replication::command::SetGroupSession;
use dlog_replication::{CommandBody, CommandOutcome};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A member survives two lost heartbeats.
fn shortest(context: &NodeContext) -> Duration {
    3 * context.config().kafka_members.heartbeat_interval
}

/// How long a member of this group may be silent.
pub fn timeout(context: &NodeContext, group: &str) -> Duration {
    // This node's heartbeats may be rarer than those of the node that accepted the value.
    let own = context.catalogue().group_session(group).map(|own| own.max(shortest(context)));
    own.unwrap_or(context.config().kafka_members.session_timeout)
}

/// Sets a group's timeout, or restores the default. The caller has checked the name and the
/// permission.
///
/// # Errors
/// `invalid_argument` for a timeout out of range, and those of group 0.
pub async fn set(
    context: &Arc<NodeContext>,
    caller: &Caller,
    group: &str,
    timeout: Option<Duration>,
    is_dry: bool,
) -> Result<(), ErrorDetail> {
    if timeout.is_some_and(|timeout| !(shortest(context)..=SESSION_MAX).contains(&timeout)) {
        let least = shortest(context).as_millis();
        let most = SESSION_MAX.as_millis();
        return Err(invalid_argument(format!("a group's session timeout is {least} to {most} ms")));
    }
    let session_ms = timeout.map_or(0, |timeout| timeout.as_millis() as u32);
    let body =
        CommandBody::SetGroupSession(SetGroupSession { group: group.to_owned(), session_ms });
    let outcome = if is_dry {
        dry_run(&context.confirmed_catalogue(Instant::now()).await?, body).0
    } else {
        execute(context, caller, None, body).await?
    };
    match outcome {
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        _ => Ok(()),
    }
}
