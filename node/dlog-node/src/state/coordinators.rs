//! What a node needs from the coordinators of groups, queues and transactions, which are built on
//! top of it.

use super::context::NodeContext;
use dlog_core::{LogId, MonotonicTime};
use dlog_metrics::render::Samples;
use dlog_protocol::v1::NodeTrouble;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// The coordinators on one node.
pub trait Coordinators: Send + Sync {
    /// Starts their background tasks, which the node aborts when it stops.
    fn start(self: Arc<Self>, node: &Arc<NodeContext>) -> Vec<JoinHandle<()>>;

    /// Their part of the node's health.
    fn issues(&self, node: &NodeContext) -> Vec<NodeTrouble>;

    /// Their part of `/metrics`.
    fn add_metrics(&self, node: &NodeContext, samples: &mut Samples);

    /// The lag of each group in all its topics, for the console's charts.
    fn lag_by_group(&self) -> BTreeMap<String, i64>;

    /// Whether the groups of a coordinator's log are in every list that is still being made.
    fn is_in_all_lists(&self, log: LogId, now: MonotonicTime) -> bool;
}
