//! Reasons about nodes that are drained, are leaving, or were lost with replicas that aren't
//! rebuilt yet.

use super::{NodeReport, Reason, Reasons};
use crate::catalogue::{Catalogue, NodeInfo, PartitionInfo};
use crate::node_state::NodeState;
use dlog_core::NodeId;
use dlog_core::text;
use std::collections::BTreeMap;

/// Adds reasons for nodes that still hold replicas, although they are being decommissioned or were
/// removed.
pub(super) fn check(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    reasons: &mut Reasons,
) {
    let leaving = catalogue.nodes().filter(|info| info.state == NodeState::Decommissioning);
    for info in leaving {
        let held: Vec<&PartitionInfo> =
            catalogue.replicas_on(info.node).map(|(_, partition)| partition).collect();
        let detail = match held.len() {
            0 => "it is being decommissioned and holds only the cluster's metadata".to_owned(),
            count => format!(
                "it is being decommissioned and still holds {count} replicas{}",
                stuck(catalogue, reports, &held)
            ),
        };
        let keep = text::command("dlog node recommission", &[&info.name], "");
        let next = format!("wait until it is removed; `{keep}` cancels the decommissioning");
        reasons.add(Reason::new("node_decommissioning", info.name.as_str(), detail, next));
    }
    for info in catalogue.removed_nodes() {
        let held: Vec<&PartitionInfo> =
            catalogue.replicas_on(info.node).map(|(_, partition)| partition).collect();
        if !held.is_empty() {
            let detail = format!(
                "it was removed, and {} of its replicas aren't rebuilt yet{}",
                held.len(),
                stuck(catalogue, reports, &held)
            );
            let next = "wait until they are rebuilt (dlog cluster health --wait); if no node can \
                        take them, start a new one";
            reasons.add(Reason::new("node_removed", info.name.as_str(), detail, next));
        }
    }
}

/// A text with the number of partitions whose replica can't move, because every node that answers
/// and accepts replicas already has one. Empty if there are none.
fn stuck(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    held: &[&PartitionInfo],
) -> String {
    let takes = |info: &&NodeInfo| {
        info.takes_replicas() && reports.get(&info.node).is_some_and(|report| report.alive)
    };
    let has_place = |partition: &&&PartitionInfo| {
        !partition.is_confirmed()
            || catalogue.nodes().filter(takes).any(|info| partition.replica_on(info.node).is_none())
    };
    match held.len() - held.iter().filter(has_place).count() {
        0 => String::new(),
        count => format!("; no available node can take {count} of them"),
    }
}

/// Drained nodes work normally. They are listed so that the operator remembers to undrain them.
pub(super) fn drained(catalogue: &Catalogue) -> Vec<Reason> {
    let drained = catalogue.nodes().filter(|info| info.state == NodeState::Draining);
    let warning = |info: &NodeInfo| {
        let next = format!(
            "when the maintenance is over: {}",
            text::command("dlog node undrain", &[&info.name], "")
        );
        Reason::new(
            "node_drained",
            info.name.as_str(),
            "it is drained: it should not lead any partitions",
            next,
        )
    };
    drained.map(warning).collect()
}
