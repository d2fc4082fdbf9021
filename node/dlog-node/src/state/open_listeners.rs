//! Compares which listeners the nodes open by `--plain-without-tls` and `--anonymous-listener`. A
//! difference would otherwise show only when a failover sends clients to the stricter node.

use dlog_core::NodeId;
use dlog_protocol::v1::NodeReportResponse;
use dlog_replication::Catalogue;
use dlog_replication::health::Reason;
use std::collections::{BTreeMap, BTreeSet};

/// Health's codes for such listeners. Their subjects come from [`subject`].
pub const PLAIN_WITHOUT_TLS: &str = "plain_without_tls";
pub const ANONYMOUS_LISTENER: &str = "anonymous_listener";

const FLAGS: [(&str, &str); 2] =
    [(PLAIN_WITHOUT_TLS, "--plain-without-tls"), (ANONYMOUS_LISTENER, "--anonymous-listener")];
/// Listeners correspond by their positions, of which a node has at most this many.
const POSITIONS: usize = dlog_replication::catalogue::CLIENT_LISTENERS_MAX;

/// Names the listener at a position in `--listen`, from 0.
pub fn subject(position: usize, node: &str) -> String {
    format!("listener {} on {node}", position + 1)
}

/// The flags that a node's report shows, each with its listener's position.
fn opened(report: &NodeReportResponse, node: &str) -> BTreeSet<(&'static str, usize)> {
    let mut opened = BTreeSet::new();
    for trouble in &report.troubles {
        if let Some((_, flag)) = FLAGS.iter().find(|(code, _)| *code == trouble.code) {
            let position =
                (0..POSITIONS).find(|position| subject(*position, node) == trouble.subject);
            opened.extend(position.map(|position| (*flag, position)));
        }
    }
    opened
}

/// A warning for each node that answered, and lacks a flag that another has.
pub fn differences(
    reports: &BTreeMap<NodeId, Option<NodeReportResponse>>,
    catalogue: &Catalogue,
) -> Vec<(NodeId, Reason)> {
    let mut by_node = BTreeMap::new();
    for (node, report) in reports {
        if let Some(report) = report {
            by_node.insert(*node, opened(report, &catalogue.node_name(*node)));
        }
    }
    let mut warnings = Vec::new();
    for (node, own) in &by_node {
        let lacking = by_node
            .iter()
            .find_map(|(other, theirs)| Some((other, theirs.difference(own).next()?)));
        if let Some((other, (flag, position))) = lacking {
            let other = catalogue.node_name(*other);
            let number = position + 1;
            let detail = format!(
                "its listener {number} lacks the {flag} of {other}, so it refuses those clients"
            );
            let next = "give every node the same flag, for the same position in --listen";
            warnings.push((
                *node,
                Reason::new("logins_differ", catalogue.node_name(*node), &detail, next),
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_protocol::v1::NodeTrouble;

    /// The nodes that are warned of, if each has these anonymous listeners. `None` doesn't answer.
    fn warned(positions: [Option<&[usize]>; 3]) -> Vec<u32> {
        let catalogue = catalogue();
        let mut reports = BTreeMap::new();
        for (node, positions) in (1..).map(NodeId).zip(positions) {
            let trouble = |position: &usize| NodeTrouble {
                code: ANONYMOUS_LISTENER.into(),
                subject: subject(*position, &catalogue.node_name(node)),
                ..NodeTrouble::default()
            };
            let troubles = positions.map(|positions| positions.iter().map(trouble).collect());
            reports.insert(
                node,
                troubles.map(|troubles| NodeReportResponse { troubles, ..Default::default() }),
            );
        }
        differences(&reports, &catalogue).into_iter().map(|(node, _)| node.0).collect()
    }

    #[test]
    fn a_node_is_named_if_it_lacks_a_listener_that_another_opens() {
        assert_eq!(warned([Some(&[1]), Some(&[1]), None]), [0; 0]);
        assert_eq!(warned([Some(&[1]), Some(&[]), Some(&[1])]), [2]);
        assert_eq!(warned([Some(&[0]), Some(&[1]), Some(&[0, 1])]), [1, 2]);
    }
}
