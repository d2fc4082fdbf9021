//! Changes the state of a node in the cluster, and forecasts the consequences. The planner and the
//! leaders then move replicas and leaderships.

use super::node_risks::{check_dead, check_destinations, check_links, check_stop};
use super::{dry_run, execute, invalid_argument, rejection, request_id, unexpected};
use crate::api::lookup;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::ErrorDetail;
use dlog_core::{ReplicaId, text};
use dlog_node_runtime::auth::Caller;
use dlog_protocol::v1::{
    ChangeNodeRequest, ChangeNodeResponse, NodeChange, NodeChangeStep, NodeReportRequest,
};
use dlog_replication::catalogue::{NodeInfo, PartitionInfo};
use dlog_replication::leadership::Conditions;
use dlog_replication::planner::{Forecast, forecast};
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, NodeState, SetNodeState};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// Changes a node's state. With `dry_run`, only returns the consequences.
///
/// # Errors
/// `unknown_node`; `unsafe_refused` with the reason; `invalid_argument` if the node's state doesn't
/// allow the change; those of group 0.
pub async fn change(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ChangeNodeRequest,
) -> Result<ChangeNodeResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    if let Some(CommandOutcome::NodeStateSet { state, .. }) =
        id.and_then(|id| catalogue.outcome(id))
    {
        // The request was sent again. The node may be removed by now, so it can't be looked up by
        // its name.
        let state = state.name().to_owned();
        return Ok(ChangeNodeResponse { before: state.clone(), state, steps: Vec::new() });
    }
    let node = lookup::node(&catalogue, &request.node)?;
    let change = request.change();
    let state = target(node, change)?;
    let view =
        ClusterView::new(report::gather(context, &NodeReportRequest::default()).await, &catalogue);
    match (change, node.state == state) {
        (NodeChange::Drain, false) => check_stop(&catalogue, &view, node)?,
        (NodeChange::Remove, _) => check_dead(&catalogue, &view, node)?,
        _ => {}
    }
    if matches!(change, NodeChange::Drain | NodeChange::Decommission) && node.state != state {
        check_links(context, &view, node).await?;
    }
    let body = CommandBody::SetNodeState(SetNodeState {
        node: node.node.0,
        state: state.number(),
        from: Some(node.state.number()),
        lost: change == NodeChange::Remove,
    });
    let (planned, after) = dry_run(&catalogue, body.clone());
    if let CommandOutcome::Rejected(why) = planned {
        return Err(rejection(&why));
    }
    let to_come = forecast(after.clone(), &view.seen(BTreeSet::new()));
    if change == NodeChange::Decommission && node.state != state {
        check_destinations(&catalogue, &to_come, node)?;
        let own = || to_come.moves.iter().filter(|it| it.from == node.node);
        let added = |to| own().filter(|it| it.to == Some(to)).count() as u64;
        super::room::Rooms::of(view.reports()).check(&catalogue, added)?;
    }
    if !request.dry_run {
        match execute(context, caller, id, body).await? {
            CommandOutcome::NodeStateSet { .. } => {}
            CommandOutcome::Rejected(why) => return Err(rejection(&why)),
            other => return Err(unexpected(&other)),
        }
    }
    let mut steps = replicas(&catalogue, &to_come, node);
    if matches!(change, NodeChange::Drain | NodeChange::Undrain) {
        let conditions = context.lasting_conditions();
        steps.extend(
            catalogue.partitions().filter_map(|info| {
                leadership(&catalogue, (&after, &conditions), &view, info, node)
            }),
        );
    }
    Ok(ChangeNodeResponse {
        before: node.state.name().to_owned(),
        state: state.name().to_owned(),
        steps,
    })
}

/// The node's new state.
fn target(node: &NodeInfo, change: NodeChange) -> Result<NodeState, ErrorDetail> {
    let name = &node.name;
    let now = node.state;
    match (change, now) {
        (NodeChange::Unspecified, _) => {
            Err(invalid_argument("the request does not specify a change for the node"))
        }
        (NodeChange::Drain, _) => Ok(NodeState::Draining),
        (NodeChange::Undrain, NodeState::Decommissioning) => Err(invalid_argument(format!(
            "node {name} is not drained but being decommissioned; `{}` cancels that",
            text::command("dlog node recommission", &[name], "")
        ))),
        (NodeChange::Recommission, NodeState::Draining) => Err(invalid_argument(format!(
            "node {name} is not being decommissioned but drained; `{}` lets it lead again",
            text::command("dlog node undrain", &[name], "")
        ))),
        (NodeChange::Undrain | NodeChange::Recommission, _) => Ok(NodeState::Active),
        (NodeChange::Decommission, _) => Ok(NodeState::Decommissioning),
        (NodeChange::Remove, _) => Ok(NodeState::Removed),
    }
}

/// The moves of a node's replicas.
fn replicas(catalogue: &Catalogue, to_come: &Forecast, node: &NodeInfo) -> Vec<NodeChangeStep> {
    let step = |planned: &dlog_replication::planner::Move| NodeChangeStep {
        topic: catalogue
            .topic(planned.topic)
            .map(|topic| topic.name.to_string())
            .unwrap_or_default(),
        partition: planned.partition.0,
        from: node.name.clone(),
        to: planned.to.map(|to| catalogue.node_name(to)).unwrap_or_default(),
        leadership: false,
        bytes: planned.bytes,
    };
    to_come.moves.iter().filter(|planned| planned.from == node.node).map(step).collect()
}

/// The move of a partition's leadership, if it is to or from `node`.
fn leadership(
    catalogue: &Catalogue,
    (after, conditions): (&Catalogue, &Conditions),
    view: &ClusterView,
    info: &PartitionInfo,
    node: &NodeInfo,
) -> Option<NodeChangeStep> {
    let leads = view.leader(info.log).map(|leader| ReplicaId(leader.replica).node())?;
    let should = view.transfer(after, conditions, info.log).map_or(leads, |it| it.to.node());
    let is_drained = after.node_state(node.node) == NodeState::Draining;
    let goes = leads == node.node && is_drained;
    let comes = should == node.node && leads != node.node && !is_drained;
    (goes || comes).then(|| NodeChangeStep {
        topic: catalogue.topic(info.topic).map(|topic| topic.name.to_string()).unwrap_or_default(),
        partition: info.index.0,
        from: catalogue.node_name(leads),
        // No other node can lead it, so the leadership stays.
        to: if should == leads { String::new() } else { catalogue.node_name(should) },
        leadership: true,
        bytes: 0,
    })
}

#[cfg(test)]
#[path = "change_node_tests.rs"]
mod tests;
