//! Holds clients' requests while a node that has just started may still know only the past. A
//! producer that learns an old number of partitions sends its keys to the wrong ones.
//!
//! The node knows the present once its own registration has come back through the catalogue.
//! Without a majority that never happens, so after some seconds it answers with what it has.

use crate::state::context::{FIRST_MOMENTS, NodeContext};
use dlog_core::LogId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Nodes that are started together listen within this time of each other.
const TOGETHER: Duration = Duration::from_secs(1);

impl NodeContext {
    /// Whether [`NodeContext::until_informed`] would return at once, and without an error.
    pub fn may_answer(&self) -> bool {
        let patience = || if self.majority_has_ended() { TOGETHER } else { FIRST_MOMENTS };
        *self.registered.borrow()
            || (self.running_since.elapsed() >= patience() && !self.hears_of_leader())
    }

    /// Waits until the node may answer a client, for five seconds at most.
    ///
    /// # Errors
    /// `unavailable` if there is a majority, and this node hasn't caught up with it by then.
    pub async fn until_informed(&self) -> Result<(), ErrorDetail> {
        let deadline = Instant::now() + FIRST_MOMENTS;
        let mut registered = self.registered.clone();
        let start = Instant::from_std(self.running_since);
        for until in [start + TOGETHER, start + FIRST_MOMENTS, deadline] {
            let _ = timeout_at(until, registered.wait_for(|registered| *registered)).await;
            if self.may_answer() {
                return Ok(());
            }
        }
        let text = "this node has just started, and is still catching up with the cluster; try \
                    again, or use another";
        Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text))
    }

    /// Whether another node leads group 0. A leader itself can't be behind, even if its disk is too
    /// full for its registration. And nobody catches up with the other side of a fork.
    fn hears_of_leader(&self) -> bool {
        let replica = if self.has_forked() { None } else { self.replicas.get(LogId::GROUP_ZERO) };
        let leader = replica.and_then(|replica| replica.progress().leader);
        leader.is_some_and(|leader| leader.node() != self.node_id())
    }
}
