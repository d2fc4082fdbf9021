//! Collects a list from all coordinators of the cluster.

use super::GroupApi;
use crate::state::context::CoordinatorContext;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COORDINATORS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// The longest wait until all coordinators have answered. It is enough for several elections.
const LIST_WITHIN: Duration = Duration::from_secs(5);
/// The longest wait for one node, which may have many groups.
const PART_WITHIN: Duration = Duration::from_secs(4);
/// After this time, the nodes that have answered are asked again.
const ROUND_MAX: Duration = Duration::from_secs(1);
const ASK_EVERY: Duration = Duration::from_millis(50);

/// One node's part of a list.
pub(crate) struct Part<T> {
    pub items: Vec<T>,
    /// The coordinators that the items are from.
    pub coordinators: Vec<u32>,
}

/// The number of coordinators that no part is from.
fn missing<T>(parts: &BTreeMap<NodeId, Part<T>>) -> usize {
    let answered = BTreeSet::from_iter(parts.values().flat_map(|part| &part.coordinators));
    (COORDINATORS as usize).saturating_sub(answered.len())
}

impl GroupApi {
    /// Asks every node with `list`, until each coordinator has answered. The items of a coordinator
    /// that moves meanwhile may be there twice.
    ///
    /// # Errors
    /// `no_leader` if a coordinator has no leader.
    pub(crate) async fn gather<T, F>(
        &self,
        list: impl Fn(Arc<CoordinatorContext>, NodeId) -> F,
    ) -> Result<Vec<T>, ErrorDetail>
    where
        T: Send + 'static,
        F: Future<Output = Option<Part<T>>> + Send + 'static,
    {
        let deadline = Instant::now() + LIST_WITHIN;
        // A node is asked again only once it has answered, so a silent one delays no other.
        let mut asked = JoinSet::new();
        let mut busy = BTreeSet::new();
        let mut parts = BTreeMap::<NodeId, Part<T>>::new();
        while !self.is_unused().await? {
            for node in self.context.node.catalogue().nodes().map(|info| info.node) {
                if busy.insert(node) {
                    let part = list(Arc::clone(&self.context), node);
                    asked.spawn(async move { (node, timeout(PART_WITHIN, part).await) });
                }
            }
            let round_ends = Instant::now() + ROUND_MAX;
            while let Ok(Some(Ok((node, part)))) = timeout_at(round_ends, asked.join_next()).await {
                busy.remove(&node);
                parts.remove(&node);
                parts.extend(part.ok().flatten().map(|part| (node, part)));
                if missing(&parts) == 0 {
                    return Ok(parts.into_values().flat_map(|part| part.items).collect());
                }
            }
            let missing = missing(&parts);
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
