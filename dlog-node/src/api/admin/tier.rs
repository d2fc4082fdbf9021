//! Checks and chooses the object store, and describes tiered partitions.

pub(super) mod first_store;
mod status;

pub use status::describe;
pub(crate) use status::report;

use super::barrier;
use crate::cluster::tier_check;
use crate::state::context::NodeContext;
use dlog_protocol::v1::CheckTierResponse;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for the list of nodes. Without a majority, the known ones are checked.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks the store on every node. The caller's role is checked by the protocol.
pub async fn check(context: &Arc<NodeContext>) -> CheckTierResponse {
    let _ = barrier(context, CATCH_UP_TIMEOUT).await;
    CheckTierResponse { nodes: tier_check::run(context).await.nodes }
}
