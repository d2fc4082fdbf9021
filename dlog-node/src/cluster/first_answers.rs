//! Holds clients' requests while a node that has just started may still know only the past. A
//! producer that learns an old number of partitions sends its keys to the wrong ones.
//!
//! The node knows the present once its own registration has come back through the catalogue.
//! Without a majority that never happens, so after some seconds it answers with what it has.

use crate::state::context::{FIRST_MOMENTS, NodeContext};
use dlog_core::LogId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use tokio::time::{Instant, timeout_at};

impl NodeContext {
    /// Whether [`NodeContext::until_informed`] would return at once, and without an error.
    pub fn may_answer(&self) -> bool {
        *self.registered.borrow() || (self.running_since.elapsed() >= FIRST_MOMENTS && !self.hears_of_leader())
    }

    /// Waits until the node may answer a client, for five seconds at most.
    ///
    /// # Errors
    /// `unavailable` if there is a majority, and this node hasn't caught up with it by then.
    pub async fn until_informed(&self) -> Result<(), ErrorDetail> {
        let (deadline, mut registered) = (Instant::now() + FIRST_MOMENTS, self.registered.clone());
        for until in [Instant::from_std(self.running_since + FIRST_MOMENTS), deadline] {
            let _ = timeout_at(until, registered.wait_for(|registered| *registered)).await;
            if self.may_answer() {
                return Ok(());
            }
        }
        let text = "this node has just started, and is still catching up with the cluster; try again, or use another";
        Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text))
    }

    /// Whether another node leads group 0. A leader itself can't be behind, even if its disk is too
    /// full for its registration.
    fn hears_of_leader(&self) -> bool {
        let leader = self.replicas.get(LogId::GROUP_ZERO).and_then(|replica| replica.progress().leader);
        leader.is_some_and(|leader| leader.node() != self.node_id())
    }
}
