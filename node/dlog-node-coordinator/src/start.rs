//! Connects the coordinators to their node: its tasks, its health and its metrics.

use crate::api::queues::monitor;
use crate::api::transactions::courier;
use crate::monitoring::{group_warnings, lag, metrics, queues, transactions};
use crate::state::Groups;
use crate::state::context::CoordinatorContext;
use dlog_core::{LogId, MonotonicTime};
use dlog_metrics::render::Samples;
use dlog_node::api::NodeContext;
use dlog_node::api::coordinators::Coordinators;
use dlog_protocol::v1::NodeTrouble;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinHandle;

impl Coordinators for Groups {
    fn start(self: Arc<Self>, node: &Arc<NodeContext>) -> Vec<JoinHandle<()>> {
        let context = CoordinatorContext::new(Arc::clone(node), self);
        vec![
            tokio::spawn(lag::keep_measuring(Arc::clone(&context))),
            tokio::spawn(monitor::run(Arc::clone(&context))),
            tokio::spawn(courier::run(Arc::clone(&context))),
            tokio::spawn(transactions::keep_watching(context)),
        ]
    }

    fn issues(&self, node: &NodeContext) -> Vec<NodeTrouble> {
        let mut issues = group_warnings::issues(node, self);
        issues.extend(queues::issues(self));
        issues.extend(transactions::stuck(self));
        issues
    }

    fn add_metrics(&self, node: &NodeContext, samples: &mut Samples) {
        metrics::add(samples, node, self);
    }

    fn lag_by_group(&self) -> BTreeMap<String, i64> {
        metrics::lags(&self.lags())
    }

    fn is_in_all_lists(&self, log: LogId, now: MonotonicTime) -> bool {
        Groups::is_in_all_lists(self, log, now)
    }
}
