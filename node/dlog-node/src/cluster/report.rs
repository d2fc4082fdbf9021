//! Makes this node's report, and gathers the reports of all other nodes.

use crate::cluster::health_issues::{health_issues, space};
use crate::state::context::NodeContext;
use dlog_consensus::{Role, Standing, Status};
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::shard::replicas::{ReplicaHandle, ReplicaProgress};
use dlog_node_runtime::shard::shard_of;
use dlog_protocol::v1::{
    Compaction, NodeReportRequest, NodeReportResponse, ReplicaReport, ReplicaRole,
};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// A node that doesn't answer within this counts as down: about the longest election timeout.
pub const REPORT_TIMEOUT: Duration = Duration::from_millis(1000);
/// The timeout for a node that has no stream to this one. A command may need several rounds of
/// reports, and clients give it two seconds before they try another node.
const ABSENT_TIMEOUT: Duration = Duration::from_millis(200);

/// This node's own report. The caller must check the cluster id of `request`.
pub async fn local_report(
    context: &NodeContext,
    request: &NodeReportRequest,
) -> NodeReportResponse {
    let logs = BTreeSet::from_iter(request.logs.iter().copied().map(LogId));
    let named = || Vec::from_iter(logs.iter().filter_map(|log| context.replicas.get(*log)));
    let only = (request.replicas_only && !logs.is_empty())
        .then(|| Vec::from_iter(named().iter().map(|h| h.replica)));
    for shard in &context.shards {
        shard.refresh_status_of(only.clone()).await;
    }
    if request.lagging_only {
        let replicas = lagging(context);
        return NodeReportResponse {
            node_id: context.node_id().0,
            replicas,
            ..NodeReportResponse::default()
        };
    }
    let direct_address = if request.with_direct_address {
        super::reach::direct_address(&context.config).await
    } else {
        None
    };
    let catalogue = context.catalogue();
    let wanted = if request.totals_only {
        Vec::new()
    } else if logs.is_empty() {
        context.replicas.all()
    } else {
        named()
    };
    let replica = |handle: &Arc<ReplicaHandle>| {
        let shard = &context.shards[shard_of(handle.replica, context.shards.len())];
        let status =
            shard.status.lock().expect("no holder panics").get(&handle.replica).cloned()?;
        // Before the progress: a leader that is deposed in between must not report that its pass
        // has ended.
        let compaction = compacts(&catalogue, handle.log).then(|| compaction(handle));
        let report = replica_report(
            &status,
            &handle.progress(),
            handle.log_start().0,
            handle.stored_bytes(),
        );
        let is_in_all_lists = context.coordinators.is_in_all_lists(handle.log, context.clock.now());
        Some(ReplicaReport { compaction, is_in_all_lists, ..report })
    };
    NodeReportResponse {
        node_id: context.node_id().0,
        boot_number: context.identity.boot.number,
        applied_index: catalogue.applied().0,
        uptime_ms: context.clock.now().0 / 1_000_000,
        wall_clock_ms: Some(wall_clock().0),
        level: dlog_replication::LEVEL,
        direct_address,
        room_replicas: dlog_node_runtime::base::limits::room_for_replicas(&context.config.data_dir),
        memory_bytes: context.config.memory.bytes(),
        replicas_max: Some(context.config.memory.replicas_max()),
        replicas: wanted.iter().filter_map(replica).collect(),
        ..if request.replicas_only { NodeReportResponse::default() } else { totals(context) }
    }
}

/// Asks for the replicas of these logs alone. Its cost doesn't grow with a node's other replicas.
pub fn of_logs(logs: Vec<u64>) -> NodeReportRequest {
    NodeReportRequest { logs, replicas_only: true, ..NodeReportRequest::default() }
}

/// Asks for what a node says of itself, such as its level and its clock, and for its replica of the
/// metadata group.
pub fn of_node() -> NodeReportRequest {
    of_logs(vec![LogId::GROUP_ZERO.0])
}

/// The part of a report that takes a look at every replica.
fn totals(context: &NodeContext) -> NodeReportResponse {
    let mut report = NodeReportResponse {
        troubles: health_issues(context),
        room_bytes: space(context)
            .map(|space| space.free_bytes.saturating_sub(space.reserve_bytes)),
        ..NodeReportResponse::default()
    };
    for handle in context.replicas.all() {
        report.bytes += handle.stored_bytes();
        if handle.log != LogId::GROUP_ZERO {
            report.replica_count += 1;
            report.leader_count += u32::from(handle.progress().role == Role::Leader);
        }
    }
    report
}

/// The reports of the replicas that lead a log in which a voter isn't in sync, without their sizes.
fn lagging(context: &NodeContext) -> Vec<ReplicaReport> {
    let lags = |status: &&Status| {
        status.peers.iter().any(|peer| peer.standing == Standing::Voter && !peer.in_sync)
    };
    let mut reports = Vec::new();
    for shard in &context.shards {
        let statuses = shard.status.lock().expect("no holder panics");
        reports.extend(
            statuses
                .values()
                .filter(lags)
                .map(|status| replica_report(status, &status.progress, 0, 0)),
        );
    }
    reports
}

/// Whether the policy of a log's topic compacts.
pub fn compacts(catalogue: &Catalogue, log: LogId) -> bool {
    let topic =
        catalogue.partition_of_log(log).and_then(|partition| catalogue.topic(partition.topic));
    topic.is_some_and(|topic| topic.settings.cleanup_policy().compacts())
}

/// How far a replica is compacted.
pub fn compaction(replica: &ReplicaHandle) -> Compaction {
    let status = replica.compaction();
    Compaction {
        to: status.to.0,
        records: status.records,
        dirty_bytes: status.dirty_bytes,
        tombstones_below: status.tombstones_below.0,
        running: status.running,
        stalled: status.stalled,
    }
}

/// The report about one replica. Its members are from the last update of the status. Its offsets
/// are current, so that they include all acked records.
fn replica_report(
    status: &Status,
    progress: &ReplicaProgress,
    log_start: u64,
    bytes: u64,
) -> ReplicaReport {
    let membership = &status.membership;
    let role = match progress.role {
        Role::Leader => ReplicaRole::Leader,
        Role::Candidate => ReplicaRole::Candidate,
        Role::Follower if membership.learners.contains(&status.replica) => ReplicaRole::Learner,
        Role::Follower => ReplicaRole::Follower,
    };
    // If the status is from another term, its data about followers is out of date.
    let in_sync = match progress.role {
        Role::Leader if status.term == progress.term => {
            let voters = status.peers.iter().filter(|p| p.standing == Standing::Voter);
            voters.filter(|p| p.in_sync).map(|p| p.replica.0).collect()
        }
        _ => Vec::new(),
    };
    ReplicaReport {
        log: status.log.0,
        replica: status.replica.0,
        role: role.into(),
        term: progress.term.0,
        leader: progress.leader.map(|replica| replica.0),
        log_start,
        high_watermark: progress.high_watermark.0,
        log_end: progress.log_end.0,
        commit: progress.commit.0,
        bytes,
        in_sync,
        voters: membership.voters.iter().map(|replica| replica.0).collect(),
        learners: membership.learners.iter().map(|replica| replica.0).collect(),
        membership_index: 0,
        changing: !membership.voters_outgoing.is_empty(),
        compaction: None,
        is_in_all_lists: false,
        held_bytes: status.held_bytes,
        waits_for: status
            .change
            .iter()
            .flat_map(|change| &change.waits_for)
            .map(|replica| replica.0)
            .collect(),
    }
}

/// Requests the reports of all nodes of the catalogue in parallel. A node that doesn't answer in
/// time has `None`. This node's own report is always included.
pub async fn gather(
    context: &Arc<NodeContext>,
    request: &NodeReportRequest,
) -> BTreeMap<NodeId, Option<NodeReportResponse>> {
    let nodes: Vec<NodeId> = context.catalogue().nodes().map(|info| info.node).collect();
    gather_of(context, nodes, request).await
}

/// Asks another node for its report, through a peer if the link to it is cut.
///
/// # Errors
/// If it doesn't answer in time.
pub async fn ask(
    context: &NodeContext,
    node: NodeId,
    request: NodeReportRequest,
) -> Result<NodeReportResponse, ErrorDetail> {
    let is_cut = context.links.cut().contains(&node);
    match is_cut.then(|| context.connectivity().relay_to(node)).flatten() {
        Some(relay) => context.peers.report_through((relay, node), request, REPORT_TIMEOUT).await,
        None if context.may_be_up(node) => {
            context.peers.report(node, request, REPORT_TIMEOUT).await
        }
        None => context.peers.report(node, request, ABSENT_TIMEOUT).await,
    }
}

/// As [`gather`], but only for these nodes and this one.
pub async fn gather_of(
    context: &Arc<NodeContext>,
    nodes: impl IntoIterator<Item = NodeId>,
    request: &NodeReportRequest,
) -> BTreeMap<NodeId, Option<NodeReportResponse>> {
    let own = context.node_id();
    let mut tasks = JoinSet::new();
    let mut reports = BTreeMap::new();
    for node in nodes.into_iter().filter(|node| *node != own) {
        reports.insert(node, None);
        let context = Arc::clone(context);
        let request = request.clone();
        tasks.spawn(async move { (node, ask(&context, node, request).await) });
    }
    reports.insert(own, Some(local_report(context, request).await));
    while let Some(joined) = tasks.join_next().await {
        match joined {
            Ok((node, Ok(report))) if report.node_id == node.0 => {
                reports.insert(node, Some(report));
            }
            Ok((node, Ok(report))) => {
                let name = |node| context.replicas.names.of_node(node);
                let node = name(node);
                let answered = name(NodeId(report.node_id));
                if let Some(times) =
                    context.grouped_log.warns(&format!("{answered} answers for {node}"))
                {
                    tracing::warn!(
                        node,
                        answered,
                        times,
                        "a different node answers at a peer's address"
                    );
                }
            }
            Ok((node, Err(error))) => {
                tracing::debug!(
                    node = context.replicas.names.of_node(node),
                    error = error.message,
                    "no report"
                )
            }
            Err(error) => tracing::warn!(%error, "a request for a node report failed"),
        }
    }
    reports
}
