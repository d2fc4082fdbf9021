//! Collects a list from all coordinators of the cluster.

use super::GroupApi;
use crate::cluster::report::REPORT_TIMEOUT;
use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COORDINATORS;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The longest wait until all coordinators have answered. It is enough for several elections.
const LIST_WITHIN: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(50);

/// One node's part of a list.
pub(crate) struct Part<T> {
    pub items: Vec<T>,
    /// The coordinators that the items are from.
    pub coordinators: Vec<u32>,
}

impl GroupApi {
    /// Asks every node with `list`, until each coordinator has answered. The items of a coordinator
    /// that moves meanwhile may be there twice.
    ///
    /// # Errors
    /// `no_leader` if a coordinator has no leader.
    pub(crate) async fn gather<T, F>(
        &self,
        list: impl Fn(Arc<NodeContext>, NodeId) -> F,
    ) -> Result<Vec<T>, ErrorDetail>
    where
        T: Send + 'static,
        F: Future<Output = Option<Part<T>>> + Send + 'static,
    {
        let deadline = Instant::now() + LIST_WITHIN;
        while !self.is_unused().await? {
            let mut asked = JoinSet::new();
            for node in self.context.catalogue().nodes().map(|info| info.node) {
                let is_own = node == self.context.node_id();
                let part = list(Arc::clone(&self.context), node);
                asked.spawn(async move {
                    if is_own {
                        part.await
                    } else {
                        tokio::time::timeout(REPORT_TIMEOUT, part).await.ok()?
                    }
                });
            }
            let mut items = Vec::new();
            let mut coordinators = BTreeSet::new();
            for part in asked.join_all().await.into_iter().flatten() {
                items.extend(part.items);
                coordinators.extend(part.coordinators);
            }
            let missing = (COORDINATORS as usize).saturating_sub(coordinators.len());
            if missing == 0 {
                return Ok(items);
            }
            if Instant::now() >= deadline {
                let text = format!(
                    "{missing} of the {COORDINATORS} coordinators have no leader at the moment"
                );
                return Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text));
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
        Ok(Vec::new())
    }
}
