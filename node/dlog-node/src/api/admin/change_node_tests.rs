//! What is refused of a node's change, and what is said to follow from it.

use super::*;
use crate::testing::{apply, catalogue};
use dlog_core::NodeId;
use dlog_core::error::ErrorCode;
use dlog_protocol::v1::{NodeReportResponse, ReplicaReport};
use std::collections::BTreeMap;

/// Three nodes, of which these answer; partitions are led by their preferred replicas, if those do
/// and a majority does.
fn view(catalogue: &Catalogue, alive: &[u32]) -> ClusterView {
    let report = |node: u32| {
        let led = catalogue
            .partitions()
            .filter(|info| info.preferred.node() == NodeId(node) && alive.len() > 1);
        let replicas = led.map(|info| ReplicaReport {
            log: info.log.0,
            replica: info.preferred.0,
            leader: Some(info.preferred.0),
            voters: info.intended.iter().map(|replica| replica.0).collect(),
            in_sync: info
                .intended
                .iter()
                .filter(|r| alive.contains(&r.node().0))
                .map(|r| r.0)
                .collect(),
            ..ReplicaReport::default()
        });
        NodeReportResponse { replicas: replicas.collect(), ..NodeReportResponse::default() }
    };
    let reports: BTreeMap<NodeId, Option<NodeReportResponse>> =
        (1..=3).map(|node| (NodeId(node), alive.contains(&node).then(|| report(node)))).collect();
    ClusterView::new(reports, catalogue)
}

fn leading(catalogue: &Catalogue) -> &NodeInfo {
    let leader = catalogue.partitions().next().expect("two").preferred.node();
    catalogue.node(leader).expect("a node")
}

#[test]
fn a_node_that_others_need_is_not_spared() {
    let catalogue = catalogue();
    let node = leading(&catalogue);
    assert!(check_stop(&catalogue, &view(&catalogue, &[1, 2, 3]), node).is_ok());
    let other = (1..=3).find(|other| *other != node.node.0).expect("another");
    let alive: Vec<u32> = (1..=3).filter(|one| *one != other).collect();
    let error = check_stop(&catalogue, &view(&catalogue, &alive), node)
        .expect_err("two of three are needed");
    assert!(error.code == ErrorCode::UnsafeRefused && error.message.contains("a/0"), "{error}");
}

#[test]
fn only_a_dead_node_that_nothing_needs_is_removed() {
    let catalogue = catalogue();
    let dead = catalogue
        .nodes()
        .find(|info| catalogue.partitions().all(|p| p.preferred.node() != info.node));
    let dead = dead.expect("two partitions, three nodes");
    let alive =
        check_dead(&catalogue, &view(&catalogue, &[1, 2, 3]), dead).expect_err("it is alive");
    assert!(alive.message.contains("decommission"), "{alive}");
    let others: Vec<u32> = (1..=3).filter(|node| *node != dead.node.0).collect();
    assert!(check_dead(&catalogue, &view(&catalogue, &others), dead).is_ok());
    let needed =
        check_dead(&catalogue, &view(&catalogue, &others[..1]), dead).expect_err("nobody leads");
    assert!(
        needed.code == ErrorCode::UnsafeRefused && needed.message.contains("a/0, a/1"),
        "{needed}"
    );
}

#[test]
fn a_drain_says_where_leadership_goes_and_comes_back() {
    let before = catalogue();
    let node = leading(&before);
    let mut drained = before.clone();
    let state = NodeState::Draining.number();
    apply(
        &mut drained,
        CommandBody::SetNodeState(SetNodeState {
            node: node.node.0,
            state,
            from: None,
            lost: false,
        }),
    );
    let view = view(&before, &[1, 2, 3]);
    let steps: Vec<NodeChangeStep> = before
        .partitions()
        .filter_map(|info| {
            leadership(&before, (&drained, &Conditions::well(&drained)), &view, info, node)
        })
        .collect();
    assert_eq!(steps.len(), 1);
    assert!(
        steps[0].leadership
            && steps[0].from == node.name
            && !steps[0].to.is_empty()
            && steps[0].to != node.name
    );
    let none = before
        .partitions()
        .filter_map(|info| {
            leadership(&before, (&before, &Conditions::well(&before)), &view, info, node)
        })
        .count();
    assert_eq!(none, 0, "all is where it should be");
}

#[test]
fn each_change_has_its_opposite() {
    let catalogue = catalogue();
    let mut node = catalogue.node(NodeId(1)).expect("a node").clone();
    assert_eq!(
        target(&node, NodeChange::Undrain),
        Ok(NodeState::Active),
        "it isn't drained, which is fine"
    );
    node.state = NodeState::Decommissioning;
    assert!(
        target(&node, NodeChange::Undrain)
            .expect_err("the other way")
            .message
            .contains("recommission")
    );
    assert_eq!(target(&node, NodeChange::Recommission), Ok(NodeState::Active));
    node.state = NodeState::Draining;
    assert!(
        target(&node, NodeChange::Recommission)
            .expect_err("the other way")
            .message
            .contains("undrain")
    );
    assert!(target(&node, NodeChange::Unspecified).is_err());
}
