//! Takes a [`ClusterSnapshot`]. Callers that accept an older snapshot share one, so a thousand
//! viewers cost one round of reports. Snapshots are taken only on demand.

use super::report;
use crate::state::context::NodeContext;
use crate::state::snapshot::ClusterSnapshot;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogIndex, TopicId};
use dlog_protocol::v1::NodeReportRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A snapshot whose reports are at most `max_age_ms` old. Its catalogue is never older than the
/// call, so a change shows at once.
pub async fn take(context: &Arc<NodeContext>, max_age_ms: u32) -> Arc<ClusterSnapshot> {
    if max_age_ms == 0 {
        return Arc::new(gather(context, &NodeReportRequest::default()).await);
    }
    let asked_at = Instant::now();
    let applied = context.catalogue().applied();
    let mut shared = context.shared_snapshot.0.lock().await;
    if let Some((at, snapshot)) = &*shared
        && asked_at.saturating_duration_since(*at) <= Duration::from_millis(max_age_ms.into())
        && snapshot.catalogue.applied() >= applied
    {
        return Arc::clone(snapshot);
    }
    let snapshot = Arc::new(gather(context, &NodeReportRequest::default()).await);
    tracing::debug!(took = ?asked_at.elapsed(), "gathered a shared look");
    *shared = Some((Instant::now(), Arc::clone(&snapshot)));
    snapshot
}

/// As [`take`], for a list of topics or partitions: the snapshot has every change of the catalogue
/// that a node has reported.
///
/// # Errors
/// `not_yet_available` if this node doesn't catch up in time. The client then asks another one.
pub async fn for_list(
    context: &Arc<NodeContext>,
    max_age_ms: u32,
) -> Result<Arc<ClusterSnapshot>, ErrorDetail> {
    let snapshot = take(context, max_age_ms).await;
    if snapshot.catalogue.applied() >= snapshot.reported {
        return Ok(snapshot);
    }
    catch_up(context, snapshot.reported).await?;
    Ok(take(context, max_age_ms).await)
}

async fn catch_up(context: &NodeContext, index: LogIndex) -> Result<(), ErrorDetail> {
    let mut catalogue = context.catalogue.clone();
    let caught_up = catalogue.wait_for(|catalogue| catalogue.applied() >= index);
    if matches!(tokio::time::timeout(report::REPORT_TIMEOUT, caught_up).await, Ok(Ok(_))) {
        return Ok(());
    }
    let text = "this node's cluster metadata is out of date, so its list may be incomplete; ask \
                another node";
    Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text))
}

/// A new snapshot that has only the reports about one topic.
pub async fn at_topic(context: &Arc<NodeContext>, topic: TopicId) -> ClusterSnapshot {
    let logs = context.catalogue().partitions_of(topic).map(|partition| partition.log.0).collect();
    gather(context, &report::of_logs(logs)).await
}

async fn gather(context: &Arc<NodeContext>, request: &NodeReportRequest) -> ClusterSnapshot {
    let reports = report::gather(context, request).await;
    ClusterSnapshot::new(context.catalogue(), reports)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PlayedNode, apply};
    use dlog_replication::command::{CommandBody, CreateTopic};

    #[tokio::test]
    async fn callers_that_allow_an_age_share_one_round() {
        let dir = tempfile::tempdir().expect("a folder");
        let node = PlayedNode::start(dir.path());
        let (first, second) =
            tokio::join!(take(&node.context, u32::MAX), take(&node.context, u32::MAX));
        assert!(Arc::ptr_eq(&first, &second));
        assert!(!Arc::ptr_eq(&first, &take(&node.context, 0).await));
    }

    #[tokio::test]
    async fn a_node_that_is_behind_another_gives_no_list() {
        let dir = tempfile::tempdir().expect("a folder");
        let node = PlayedNode::start(dir.path());
        let mut snapshot = gather(&node.context, &NodeReportRequest::default()).await;
        snapshot.reported = snapshot.catalogue.applied().next();
        *node.context.shared_snapshot.0.lock().await = Some((Instant::now(), Arc::new(snapshot)));
        let refused = for_list(&node.context, u32::MAX).await.err().expect("it is behind");
        assert_eq!(refused.code, ErrorCode::NotYetAvailable);

        let create = CreateTopic { name: "new".into(), partitions: 1, ..CreateTopic::default() };
        let learn = async {
            tokio::task::yield_now().await;
            node.catalogue
                .send_modify(|known| apply(Arc::make_mut(known), CommandBody::CreateTopic(create)));
        };
        let (snapshot, ()) = tokio::join!(for_list(&node.context, u32::MAX), learn);
        assert!(snapshot.expect("it has caught up").topics().contains_key("new"));
    }
}
