//! Chooses the voters of group 0.
//!
//! There are as many as [`voter_count`] gives for the number of nodes, with the best spread over
//! [racks](dlog_core::racks). A voter that is lost or being decommissioned is replaced by a node
//! that is in sync.
//!
//! There is one step at a time: the next follows when the log has reached the last one, or when the
//! chosen node is lost too. The number stays odd, since an even one tolerates no more failures.

use crate::catalogue::Catalogue;
use crate::command::SetMetadataVoters;
use dlog_core::NodeId;
use dlog_core::limits::voter_count;
use dlog_core::racks::Racks;
use std::collections::BTreeSet;

/// The state of the nodes' replicas, as the leader of group 0 knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// Nodes in sync, including the leader.
    pub fit: BTreeSet<NodeId>,
    /// Nodes that have been silent for too long and count as lost. None of them is fit.
    pub lost: BTreeSet<NodeId>,
}

/// The next command to improve the set of voters, if one is needed. It depends only on the
/// arguments. The command has the intent on which it is based, so the catalogue refuses a late one.
pub fn improve(catalogue: &Catalogue, observed: &Observed) -> Option<SetMetadataVoters> {
    let metadata = catalogue.metadata_voters();
    let stuck = metadata.intended.iter().any(|node| observed.lost.contains(node));
    if metadata.intended.is_empty() || !(metadata.is_confirmed() || stuck) {
        return None;
    }
    let now: BTreeSet<NodeId> = metadata.intended.iter().copied().collect();
    let stays = |node: &NodeId| catalogue.takes_replicas(*node);
    let count = catalogue.nodes().filter(|info| stays(&info.node)).count();
    // A node that has to leave counts as lost already, though it still works.
    let observed = Observed {
        fit: observed.fit.iter().copied().filter(stays).collect(),
        lost: observed
            .lost
            .iter()
            .copied()
            .chain(now.iter().copied().filter(|node| !stays(node)))
            .collect(),
    };
    let next = step(&now, voter_count(count), &observed, catalogue)?;
    Some(SetMetadataVoters {
        nodes: next.iter().map(|node| node.0).collect(),
        intent: metadata.intent.0,
    })
}

/// The voters after one step; `None` if no step is needed or possible.
fn step(
    now: &BTreeSet<NodeId>,
    count: usize,
    observed: &Observed,
    catalogue: &Catalogue,
) -> Option<BTreeSet<NodeId>> {
    let racks = catalogue.racks();
    let with = |add: NodeId| now.iter().copied().chain([add]).collect::<BTreeSet<NodeId>>();
    let without = |set: &BTreeSet<NodeId>, gone: NodeId| {
        set.iter().copied().filter(|node| *node != gone).collect()
    };
    if now.len() > count {
        let goes = now
            .iter()
            .copied()
            .max_by_key(|node| (observed.lost.contains(node), beside(&racks, *node, now), *node))?;
        return Some(without(now, goes));
    }
    // The best node to add to this set.
    let best_beside = |set: &BTreeSet<NodeId>| {
        let candidates =
            observed.fit.iter().copied().filter(|node| !now.contains(node) && !set.contains(node));
        candidates.min_by_key(|node| (beside(&racks, *node, set), *node))
    };
    let best = best_beside(now);
    if now.len() < count {
        let one_more = with(best?);
        if one_more.len() % 2 == 1 {
            return Some(one_more);
        }
        if let Some(second) = best_beside(&one_more) {
            return Some(one_more.into_iter().chain([second]).collect());
        }
    }
    if let Some(lost) = now.iter().copied().find(|node| observed.lost.contains(node)) {
        let best = best_beside(&without(now, lost))?;
        return Some(without(&with(best), lost));
    }
    // Spread the voters better, but only while all of them are in sync, because the cluster
    // tolerates fewer failures during a change.
    let best = best?;
    if !now.is_subset(&observed.fit) {
        return None;
    }
    let goes = now.iter().copied().max_by_key(|node| (beside(&racks, *node, now), *node))?;
    let is_better = beside(&racks, best, now) < beside(&racks, goes, now);
    is_better.then(|| without(&with(best), goes))
}

fn beside(racks: &Racks, node: NodeId, set: &BTreeSet<NodeId>) -> usize {
    racks.beside(node, &Vec::from_iter(set.iter().copied()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::BootstrapSet;
    use crate::command::{CommandBody, ConfirmReplicas, SetNodeState};
    use crate::node_state::NodeState;
    use crate::support_tests::{admit, apply, register};
    use proptest::prelude::*;

    fn nodes(ids: &[u32]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// A founded cluster whose nodes stand in these racks.
    fn founded(racks: &[&str]) -> Catalogue {
        let members = (1u8..).zip(racks).map(|(node, _)| (format!("n{node}"), [node; 16]));
        let set = BootstrapSet::new(members).expect("valid");
        let mut catalogue = Catalogue::new();
        apply(&mut catalogue, CommandBody::FoundCluster(set.found_command()));
        for (node, rack) in (1u32..).zip(racks) {
            apply(&mut catalogue, CommandBody::RegisterNode(register(node, rack)));
        }
        catalogue
    }

    fn confirm(catalogue: &mut Catalogue) {
        let metadata = catalogue.metadata_voters().clone();
        let voters = metadata.replicas().iter().map(|replica| replica.0).collect();
        let membership = metadata.confirmed_membership.0 + 1;
        let confirm = ConfirmReplicas { log: 0, intent: metadata.intent.0, membership, voters };
        apply(catalogue, CommandBody::ConfirmReplicas(confirm));
        assert_eq!(catalogue.metadata_voters().confirmed_intent, metadata.intent);
    }

    fn observed(fit: &[u32], lost: &[u32]) -> Observed {
        Observed { fit: nodes(fit), lost: nodes(lost) }
    }

    fn improved(catalogue: &Catalogue, fit: &[u32], lost: &[u32]) -> Option<Vec<u32>> {
        improve(catalogue, &observed(fit, lost)).map(|set| set.nodes)
    }

    #[test]
    fn a_healthy_set_is_left_alone() {
        let catalogue = founded(&["a", "b", "c", "a"]);
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), None);
        assert_eq!(improved(&catalogue, &[1, 2, 4], &[]), None, "silent for a moment is not lost");
        assert_eq!(improved(&Catalogue::new(), &[1], &[]), None);
    }

    #[test]
    fn a_cluster_that_grows_gets_its_voters_in_pairs() {
        let mut catalogue = founded(&["a"]);
        let join = |catalogue: &mut Catalogue, node: u32| {
            apply(catalogue, CommandBody::AdmitNode(admit(node)));
            apply(catalogue, CommandBody::RegisterNode(register(node, "")));
            confirm(catalogue);
        };
        join(&mut catalogue, 2);
        assert_eq!(improved(&catalogue, &[1, 2], &[]), None);
        join(&mut catalogue, 3);
        assert_eq!(improved(&catalogue, &[1, 2], &[]), None, "two would outlive no more than one");
        let set = improve(&catalogue, &observed(&[1, 2, 3], &[])).expect("three can vote");
        assert_eq!(set.nodes, [1, 2, 3]);
        apply(&mut catalogue, CommandBody::SetMetadataVoters(set));
        confirm(&mut catalogue);
        apply(&mut catalogue, CommandBody::AdmitNode(admit(4)));
        apply(&mut catalogue, CommandBody::AdmitNode(admit(5)));
        confirm(&mut catalogue);
        assert_eq!(
            improved(&catalogue, &[1, 2, 3, 4, 5], &[]),
            None,
            "who hasn't come doesn't count"
        );
        (4..6).for_each(|node| {
            drop(apply(&mut catalogue, CommandBody::RegisterNode(register(node, ""))))
        });
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), None, "nor does who isn't in sync");
        assert_eq!(
            improved(&catalogue, &[1, 2, 4], &[3]),
            Some(vec![1, 2, 4]),
            "a lost one is replaced all the same"
        );
    }

    #[test]
    fn a_lost_voter_is_replaced_in_its_rack_if_possible() {
        let catalogue = founded(&["a", "b", "c", "a", "c"]);
        assert_eq!(catalogue.metadata_voters().intended.len(), 5);
        let catalogue = founded(&["a", "b", "c", "a"]);
        assert_eq!(improved(&catalogue, &[2, 3, 4], &[1]), Some(vec![2, 3, 4]));
        assert_eq!(improved(&catalogue, &[2, 3], &[1]), None, "by nobody who isn't in sync");
    }

    #[test]
    fn voters_leave_racks_that_they_share_while_all_are_well() {
        let catalogue = founded(&["a", "a", "b", "c"]);
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), Some(vec![1, 3, 4]));
        assert_eq!(improved(&catalogue, &[1, 3, 4], &[]), None);
    }

    #[test]
    fn the_next_step_waits_for_the_last_one() {
        let mut catalogue = founded(&["a", "b", "c", "d"]);
        let set = improve(&catalogue, &observed(&[1, 2, 4], &[3])).expect("one is lost");
        apply(&mut catalogue, CommandBody::SetMetadataVoters(set));
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), None);
        assert_eq!(
            improved(&catalogue, &[1, 2, 3], &[4]),
            Some(vec![1, 2, 3]),
            "who was chosen is lost in turn"
        );
        confirm(&mut catalogue);
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), None);
    }

    #[test]
    fn a_voter_that_is_decommissioned_gives_its_place_away() {
        let mut catalogue = founded(&["", "", "", ""]);
        let set = |node: u32, state: NodeState| {
            CommandBody::SetNodeState(SetNodeState {
                node,
                state: state.number(),
                ..SetNodeState::default()
            })
        };
        apply(&mut catalogue, set(1, NodeState::Draining));
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), None, "it will be back");
        apply(&mut catalogue, set(1, NodeState::Decommissioning));
        assert_eq!(improved(&catalogue, &[1, 2, 3, 4], &[]), Some(vec![2, 3, 4]));
        assert_eq!(improved(&catalogue, &[1, 2, 3], &[]), None, "nobody is there to take it");
        apply(&mut catalogue, set(2, NodeState::Decommissioning));
        assert_eq!(
            improved(&catalogue, &[1, 2, 3, 4], &[]),
            Some(vec![1, 3]),
            "two nodes stay: one is to vote"
        );
    }

    proptest! {
        /// Whatever is lost and fit: a step changes at most one voter for another or brings two,
        /// names only known nodes, and steps come to an end.
        #[test]
        fn steps_are_small_and_end(racks in proptest::collection::vec("[a-c]?", 1..8), fit in any::<u8>(), lost in any::<u8>()) {
            let racks: Vec<&str> = racks.iter().map(String::as_str).collect();
            let mut catalogue = founded(&racks);
            let among = |bits: u8| (1..=racks.len() as u32).filter(move |node| bits & (1 << node) != 0).map(NodeId);
            let observed = Observed { fit: among(fit & !lost).collect(), lost: among(lost).collect() };
            for _ in 0..2 * racks.len() {
                let before: BTreeSet<NodeId> = catalogue.metadata_voters().intended.iter().copied().collect();
                let Some(set) = improve(&catalogue, &observed) else { return Ok(()) };
                let after: BTreeSet<NodeId> = set.nodes.iter().copied().map(NodeId).collect();
                let (gone, new) = (before.difference(&after).count(), after.difference(&before).count());
                prop_assert!(gone + new <= 2 && gone <= 1, "{:?} after {:?}", after, before);
                prop_assert!(after.difference(&before).all(|node| observed.fit.contains(node)));
                apply(&mut catalogue, CommandBody::SetMetadataVoters(set));
                confirm(&mut catalogue);
            }
            prop_assert!(false, "the set was changed for ever");
        }
    }
}
