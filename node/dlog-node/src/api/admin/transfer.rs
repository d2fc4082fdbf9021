//! Transfers the leadership of a partition to the node that an operator chooses.
//!
//! The catalogue stores the choice as the partition's preferred replica. So the choice remains
//! after a failure of the present leader, and any node can handle the request. The present leader's
//! node transfers the leadership as soon as it has applied the command (see
//! [`crate::cluster::leadership`]).

use super::{dry_run, execute, invalid_argument, leaders, rejection, request_id, unexpected};
use crate::api::lookup;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{PartitionIndex, ReplicaId};
use dlog_node_runtime::auth::Caller;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{NodeReportRequest, TransferLeadershipRequest, TransferLeadershipResponse};
use dlog_replication::catalogue::PartitionInfo;
use dlog_replication::command::PreferLeader;
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, leadership};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Transfers the leadership. With `dry_run`, only returns the planned transfer.
///
/// # Errors
/// The topic, the partition or the node doesn't exist; the node has no replica, isn't in sync,
/// has a fault or is in a rack that isn't preferred; the partition has no leader; those of group 0.
pub async fn transfer(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: TransferLeadershipRequest,
) -> Result<TransferLeadershipResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let topic = lookup::topic(&catalogue, &TopicRef::try_from(request.topic)?)?;
    let info = lookup::partition(&catalogue, topic, PartitionIndex(request.partition))?;
    let partition_name = format!("{}/{}", topic.name, info.index);
    let target = target(&catalogue, info, &partition_name, &request.to)?;
    check_rack(&catalogue, info, &partition_name, target)?;
    let asked = NodeReportRequest { logs: vec![info.log.0], ..NodeReportRequest::default() };
    let view = ClusterView::new(report::gather(context, &asked).await, &catalogue);
    let from = check_in_sync(&catalogue, info, &view, &partition_name, target)?;
    let candidate = BTreeMap::from([(info.log, target.node())]);
    let refusals = leaders::ask(context, from.node(), &candidate, false).await;
    if let Some(fault) = refusals.get(&info.log) {
        let text = format!(
            "node {} can't lead {partition_name}: {fault}; see `dlog cluster health`",
            request.to
        );
        return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    }
    let prefer =
        PreferLeader { topic: topic.topic.0, partition: info.index.0, node: target.node().0 };
    let body = CommandBody::PreferLeader(prefer);
    let outcome = if request.dry_run {
        dry_run(&catalogue, body).0
    } else {
        let outcome = execute(context, caller, id, body).await?;
        // The catalogue doesn't change if the target was chosen before, and only waits to return.
        leaders::ask(context, from.node(), &candidate, true).await;
        outcome
    };
    match outcome {
        CommandOutcome::LeaderPreferred { .. } => Ok(TransferLeadershipResponse {
            from: catalogue.node_name(from.node()),
            to: request.to,
        }),
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

/// The partition's replica on the node of this name.
fn target(
    catalogue: &Catalogue,
    info: &PartitionInfo,
    partition_name: &str,
    name: &str,
) -> Result<ReplicaId, ErrorDetail> {
    let node = lookup::node(catalogue, name)?;
    let target = info.replica_on(node.node).ok_or_else(|| {
        let mut holders: Vec<String> =
            info.intended.iter().map(|replica| catalogue.node_name(replica.node())).collect();
        holders.sort_unstable();
        let holders = holders.join(", ");
        invalid_argument(format!(
            "node {name} holds no replica of {partition_name}; its replicas are on {holders}"
        ))
    })?;
    if node.may_lead() {
        Ok(target)
    } else {
        let text = format!("node {name} can't be a leader: it is {}", node.state);
        Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text))
    }
}

/// Refuses a target from which `leader.racks` would take the leadership again.
fn check_rack(
    catalogue: &Catalogue,
    info: &PartitionInfo,
    partition_name: &str,
    target: ReplicaId,
) -> Result<(), ErrorDetail> {
    let racks = LeaderRacks::of(catalogue, info);
    let preferred = leadership::preferred(catalogue, info).node();
    if racks.place(target.node()) <= racks.place(preferred) {
        return Ok(());
    }
    let name = catalogue.node_name(target.node());
    let better = catalogue.node_name(preferred);
    Err(invalid_argument(format!(
        "node {name} can't lead {partition_name}: leader.racks={} prefers {better}; give the topic \
         other racks, or none, with `dlog topic alter`",
        racks.as_str()
    )))
}

/// Checks that the target is in sync, and returns the present leader.
fn check_in_sync(
    catalogue: &Catalogue,
    info: &PartitionInfo,
    view: &ClusterView,
    partition_name: &str,
    target: ReplicaId,
) -> Result<ReplicaId, ErrorDetail> {
    let Some(leader) = view.leader(info.log) else {
        let text = format!(
            "{partition_name} has no leader at the moment, so its leadership can't be transferred"
        );
        return Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text)
            .with_retry_after_ms(200));
    };
    if !leader.in_sync.contains(&target.0) {
        let in_sync: Vec<String> = leader
            .in_sync
            .iter()
            .map(|replica| catalogue.node_name(ReplicaId(*replica).node()))
            .collect();
        let text = format!(
            "the replica of {partition_name} on node {} is not in sync: as the leader it would \
             block writes until it has caught up; the in-sync replicas are on {}",
            catalogue.node_name(target.node()),
            in_sync.join(", ")
        );
        return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    }
    let troubles = view.node(target.node()).map_or(&[][..], |report| report.troubles.as_slice());
    if let Some(issue) = troubles.iter().find(|issue| {
        dlog_node_runtime::shard::disk_health::ISSUE_CODES.contains(&issue.code.as_str())
    }) {
        let node = catalogue.node_name(target.node());
        let text =
            format!("node {node} can't lead {partition_name}: {}; {}", issue.detail, issue.next);
        return Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text));
    }
    Ok(ReplicaId(leader.replica))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::NodeId;
    use dlog_protocol::v1::{NodeReportResponse, ReplicaReport};

    fn partition(catalogue: &Catalogue) -> PartitionInfo {
        let topic = catalogue.topic_by_name("a").expect("made").topic;
        catalogue.partition(topic, PartitionIndex(0)).expect("made").clone()
    }

    #[test]
    fn the_target_must_hold_a_replica() {
        let catalogue = catalogue();
        let mut info = partition(&catalogue);
        assert_eq!(target(&catalogue, &info, "a/0", "n2").expect("a replica").node(), NodeId(2));
        let error = target(&catalogue, &info, "a/0", "n9").expect_err("no such node");
        assert_eq!(error.code, ErrorCode::UnknownNode);
        assert!(error.message.contains("n1, n2, n3"), "{error}");
        info.intended.retain(|replica| replica.node() != NodeId(2));
        let error = target(&catalogue, &info, "a/0", "n2").expect_err("no replica");
        assert_eq!(error.code, ErrorCode::InvalidArgument);
        assert!(error.message.contains("n1, n3"), "{error}");
    }

    #[test]
    fn the_target_must_be_in_sync() {
        let catalogue = catalogue();
        let info = partition(&catalogue);
        let on = |node| info.replica_on(NodeId(node)).expect("a replica");
        let view = |in_sync: &[ReplicaId]| {
            let report = ReplicaReport {
                log: info.log.0,
                replica: on(1).0,
                term: 3,
                leader: Some(on(1).0),
                in_sync: in_sync.iter().map(|replica| replica.0).collect(),
                ..ReplicaReport::default()
            };
            let report =
                NodeReportResponse { replicas: vec![report], ..NodeReportResponse::default() };
            ClusterView::new(BTreeMap::from([(NodeId(1), Some(report))]), &catalogue)
        };
        let check = |view: ClusterView| check_in_sync(&catalogue, &info, &view, "a/0", on(2));
        assert_eq!(check(view(&[on(1), on(2)])), Ok(on(1)));
        let error = check(view(&[on(1), on(3)])).expect_err("not in sync");
        assert_eq!(error.code, ErrorCode::UnsafeRefused);
        assert!(error.message.contains("n1, n3"), "{error}");
        assert_eq!(
            check(ClusterView::default()).expect_err("nobody leads").code,
            ErrorCode::NoLeader
        );
    }
}
