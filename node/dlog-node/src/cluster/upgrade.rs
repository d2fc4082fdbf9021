//! Feature levels. The cluster uses only what the previous version supports until an operator
//! finishes the upgrade. After that, older versions are refused.

use crate::cluster::report;
use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_node_runtime::base::version;
use dlog_node_runtime::peer::hello::HelloCheck;
use dlog_protocol::v1::NodeReportResponse;
use dlog_replication::migration::{self, Levels};
use dlog_replication::{Catalogue, LEVEL_BEFORE};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long to wait for the founders' levels. All founders answered a moment ago, and start at the
/// same time as this node.
const FOUNDERS_ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// The interval between two attempts.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Enforces the cluster's feature level on this node and its peers, until the node stops.
pub async fn keep_level(context: Arc<NodeContext>, hello: Arc<HelloCheck>) {
    let mut changes = context.catalogue.clone();
    loop {
        let level = changes.borrow_and_update().level();
        if let Some(why) = version::too_old(level) {
            hello.end(why);
            return;
        }
        hello.require(level);
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Asks all nodes for their feature levels.
pub async fn levels(context: &Arc<NodeContext>) -> Levels {
    levels_of(&report::gather(context, &report::of_node()).await)
}

/// The feature level of a new cluster: the lowest among its founders. A founder that doesn't answer
/// is assumed to run the previous version.
pub async fn founding_level(
    context: &Arc<NodeContext>,
    founders: impl Iterator<Item = NodeId>,
) -> u32 {
    let founders: Vec<NodeId> = founders.collect();
    let asked = Instant::now();
    loop {
        let levels = levels_of(
            &report::gather_of(context, founders.iter().copied(), &report::of_node()).await,
        );
        if let Some(all) = levels.into_values().collect::<Option<Vec<u32>>>() {
            return all.into_iter().min().unwrap_or_default().max(LEVEL_BEFORE);
        }
        let is_founded = context.catalogue().cluster().is_some();
        if is_founded || context.is_stopping() || asked.elapsed() > FOUNDERS_ANSWER_WITHIN {
            return LEVEL_BEFORE;
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

fn levels_of(reports: &BTreeMap<NodeId, Option<NodeReportResponse>>) -> Levels {
    reports
        .iter()
        .map(|(node, report)| (*node, report.as_ref().map(|report| report.level)))
        .collect()
}

/// The feature level after the upgrade is finished; the current one if there is nothing to finish.
/// A migration is a step of its own, so that the release before can still come back after it.
///
/// # Errors
/// `unsafe_refused`: a node is older than others, or doesn't answer and may be.
pub fn finished_level(catalogue: &Catalogue, levels: &Levels) -> Result<u32, ErrorDetail> {
    let newest = levels.values().flatten().copied().max().unwrap_or_default();
    let level = if catalogue.needs_migration() { LEVEL_BEFORE } else { newest };
    if level <= catalogue.level() {
        return Ok(catalogue.level());
    }
    migration::check_members(catalogue, levels, level).map(|()| level).map_err(|obstacle| {
        ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, obstacle.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn an_upgrade_is_finished_once_every_node_says_that_it_has_it() {
        let catalogue = catalogue();
        let finish = |levels: [Option<u32>; 3]| {
            finished_level(&catalogue, &(1..).map(NodeId).zip(levels).collect())
                .map_err(|error| error.message)
        };
        let reached = catalogue.level();
        let [now, more, most] = [0, 1, 2].map(|by| Some(reached + by));
        assert_eq!(finish([most; 3]), Ok(reached + 2));
        assert_eq!(finish([now, None, now]), Ok(reached), "nobody knows more");
        assert!(
            finish([most, more, most]).expect_err("one is older").contains("node n2 runs dlog")
        );
        assert!(
            finish([most, most, None])
                .expect_err("one is silent")
                .contains("node n3 doesn't answer")
        );
    }
}
