//! Finds the next leader for a refused producer. If a partition has no leader, the refusal waits a
//! short time until a new one is known. A transfer of leadership takes only some milliseconds. With
//! the new leader's name, the producer can continue at once and needn't search for it.

use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_core::error::{ErrorCode, ErrorDetail};
use std::time::Duration;

/// The longest wait for the new leader. An election after a failure takes longer, and a node that
/// is cut off from the others never learns its result. In these cases the producer should ask
/// another node.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_millis(250);

/// Waits for the next leader of `log`, and adds it to the refusal of a batch if it becomes known in
/// time.
pub async fn named(context: &NodeContext, log: LogId, error: ErrorDetail) -> ErrorDetail {
    if !is_leaderless(&error) {
        return error;
    }
    let Ok(handle) = context.replica(log) else { return error };
    let own = context.node_id();
    let mut progress = handle.watch();
    let known = progress.wait_for(|progress| progress.other_leader(own).is_some());
    match tokio::time::timeout(SUCCESSOR_TIMEOUT, known).await {
        Ok(Ok(progress)) => error.with_leader(progress.other_leader(own), None),
        _ => error,
    }
}

/// Whether the error means that another replica must lead, without naming it.
pub fn is_leaderless(error: &ErrorDetail) -> bool {
    matches!(error.code, ErrorCode::NotLeader | ErrorCode::NoLeader) && error.leader.is_none()
}
