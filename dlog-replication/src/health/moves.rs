//! Reasons about changes of membership that are running, or that wait for a replica that can't
//! follow.

use super::partitions::names;
use super::{NodeReport, Reason, ReplicaReport};
use crate::catalogue::Catalogue;
use dlog_core::{NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Problems whose code has this prefix prevent a node from taking a replica.
const HINDRANCES: &str = "disk_";

/// The reason for a log whose membership changes. `report` is its leader's report, and `detail`
/// describes the change.
pub(super) fn reason(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    report: &ReplicaReport,
    subject: String,
    detail: String,
) -> Reason {
    let waits_for: BTreeSet<ReplicaId> = report.waits_for.iter().copied().collect();
    if waits_for.is_empty() {
        return Reason::new(
            "move_under_way",
            subject,
            detail,
            "wait until it is done (dlog cluster health --wait)",
        );
    }
    let stuck =
        waits_for.iter().find_map(|replica| Some((*replica, hindrance(reports, replica.node())?)));
    let Some((replica, why)) = stuck else {
        let detail = format!("{detail}; it waits for {}", names(catalogue, &waits_for));
        return Reason::new(
            "move_under_way",
            subject,
            detail,
            "wait until it is done (dlog cluster health --wait)",
        );
    };
    let node = catalogue.node_name(replica.node());
    let next = format!(
        "fix node {node}; if it doesn't answer for a minute, another node replaces it, if there is \
         one; `dlog partition move` chooses one at once"
    );
    Reason::new("move_stuck", subject, format!("{detail}; it waits for {node}, which {why}"), next)
}

/// The problem that prevents a node from taking a replica, if there is one.
fn hindrance(reports: &BTreeMap<NodeId, NodeReport>, node: NodeId) -> Option<String> {
    let Some(report) = reports.get(&node).filter(|report| report.alive) else {
        return Some("does not answer".to_owned());
    };
    let problem = report.problems.iter().find(|problem| problem.code.starts_with(HINDRANCES))?;
    Some(format!("says {}: {}", problem.code, problem.detail))
}
