//! Asks a partition's leader for a compaction pass now.

use super::COMMAND_TIMEOUT;
use crate::api::lookup;
use crate::cluster::{audit, report};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_core::{PartitionIndex, text};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{CompactPartitionRequest, CompactPartitionResponse};
use dlog_replication::catalogue::TopicInfo;
use tokio::time::Instant;

/// Requests a pass over the partition that a request names, and doesn't wait for it.
///
/// # Errors
/// If the partition is unknown or isn't led here; `invalid_argument` if its policy doesn't compact.
pub async fn compact_partition(
    context: &NodeContext,
    caller: &Caller,
    request: CompactPartitionRequest,
) -> Result<CompactPartitionResponse, ErrorDetail> {
    let wanted = TopicRef::try_from(request.topic)?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let topic = lookup::topic_for(caller, Operation::Delete, &catalogue, &wanted)?;
    check(topic)?;
    let partition = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?;
    let (replica, _) = context.leading_replica(partition.log)?;
    let deadline = Instant::now() + COMMAND_TIMEOUT;
    // The term is read before the request, so a caller notices every change that can lose it.
    let progress = replica.leader_progress(deadline).await?;
    if !request.dry_run {
        // A pass is planned from the segments, and an ack doesn't wait for them.
        replica.in_segments(progress.high_watermark, deadline).await?;
        context.replicas.request_compaction(&replica);
        let what = format!(
            "compact {}/{} to offset {}",
            topic.name, partition.index, progress.high_watermark
        );
        audit::Line::begin(caller, what).answered(true);
    }
    Ok(CompactPartitionResponse {
        compaction: Some(report::compaction(&replica)),
        term: progress.term.0,
        high_watermark: progress.high_watermark.0,
    })
}

fn check(topic: &TopicInfo) -> Result<(), ErrorDetail> {
    let policy = topic.settings.cleanup_policy();
    if !policy.compacts() {
        let alter = text::command(
            "dlog topic alter",
            &[topic.name.as_str()],
            "--config cleanup.policy=compact",
        );
        return Err(invalid_argument(format!(
            "topic {} has cleanup.policy={policy}, which doesn't compact; to keep only the newest \
             record of each key, run `{alter}`",
            topic.name
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PlayedNode, apply, catalogue};
    use dlog_core::{Offset, TopicId};
    use dlog_replication::CommandBody;
    use dlog_replication::command::AlterTopic;
    use std::sync::Arc;
    use std::task::{Context, Waker};

    #[tokio::test]
    async fn a_pass_is_requested_only_when_the_acked_records_are_in_the_segments() {
        let dir = tempfile::tempdir().expect("a folder");
        let (node, mut known) = (PlayedNode::start(dir.path()), catalogue());
        let settings = dlog_replication::TopicSettings::parse(["cleanup.policy=compact"]).ok();
        apply(
            &mut known,
            CommandBody::AlterTopic(AlterTopic {
                name: "a".into(),
                settings,
                ..AlterTopic::default()
            }),
        );
        node.catalogue.send_replace(Arc::new(known));
        node.change(|progress| progress.high_watermark = Offset(10));

        let (caller, topic) =
            (Caller::anonymous(node.context.auth()), Some((&TopicRef::Id(TopicId(2))).into()));
        let request = CompactPartitionRequest { topic, ..CompactPartitionRequest::default() };
        let mut answer = std::pin::pin!(compact_partition(&node.context, &caller, request));
        assert!(answer.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(!node.context.replicas.all().last().expect("the partition").cleaning().requested);
        node.change(|progress| progress.read_bound = Offset(10));
        assert!(
            answer
                .await
                .expect("requested")
                .compaction
                .is_some_and(|compaction| compaction.running)
        );
    }
}
