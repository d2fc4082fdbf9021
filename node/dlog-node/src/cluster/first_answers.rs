//! Holds clients' requests while a node that has just started may still know only the past. A
//! producer that learns an old number of partitions sends its keys to the wrong ones.
//!
//! The node knows the present once its own registration has come back through the catalogue.
//! Without a majority that never happens, so after some seconds it answers with what it has.
//! But below the level of the release before, it answers only operators (`super::migration`).

use crate::state::context::{FIRST_MOMENTS, NodeContext};
use dlog_core::LogId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_replication::LEVEL_BEFORE;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Nodes that are started together listen within this time of each other.
const TOGETHER: Duration = Duration::from_secs(1);

/// Whom a request serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Clients,
    /// It helps an operator to get a cluster through its migration.
    Operators,
}

impl NodeContext {
    /// Whether [`NodeContext::until_informed`] would return at once, and without an error.
    pub fn may_answer(&self, audience: Audience) -> bool {
        if *self.registered.borrow() {
            return true;
        }
        let catalogue = self.catalogue();
        if catalogue.level() < LEVEL_BEFORE {
            if audience == Audience::Clients {
                return false;
            }
            if catalogue.node(self.node_id()).is_some_and(|it| it.boot == self.identity.boot.number)
            {
                return true;
            }
        }
        let patience = if self.majority_has_ended() { TOGETHER } else { FIRST_MOMENTS };
        self.running_since.elapsed() >= patience && !self.hears_of_leader()
    }

    /// Waits until the node may answer, for five seconds at most.
    ///
    /// # Errors
    /// `unavailable` if there is a majority, and this node hasn't caught up with it by then; or if
    /// the cluster waits for its migration.
    pub async fn until_informed(&self, audience: Audience) -> Result<(), ErrorDetail> {
        let start = Instant::from_std(self.running_since);
        // A migration that hasn't happened by then waits for an operator.
        let from = if self.catalogue().needs_migration() { start } else { Instant::now() };
        let mut registered = self.registered.clone();
        for until in [start + TOGETHER, start + FIRST_MOMENTS, from + FIRST_MOMENTS] {
            let _ = timeout_at(until, registered.wait_for(|registered| *registered)).await;
            if self.may_answer(audience) {
                return Ok(());
            }
        }
        let text = if self.catalogue().needs_migration() {
            "this node serves no client until the cluster's data is migrated; `dlog cluster \
             health` says what it waits for"
        } else {
            "this node has just started, and is still catching up with the cluster; try again, or \
             use another"
        };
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
