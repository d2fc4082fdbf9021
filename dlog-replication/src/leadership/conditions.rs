//! [`Conditions`]: what a leader knows of each node, apart from the catalogue.

use crate::catalogue::Catalogue;
use crate::connectivity::{Check, Checks, Connectivity, PeerState};
use dlog_core::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The default is a node of which nothing bad is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    pub is_behind: bool,
    pub checks: Checks,
    /// The number of running nodes that it doesn't reach.
    pub missed_nodes: usize,
    /// How many of those lead partitions.
    pub missed_leaders: usize,
    /// Whether large messages to it have failed lately.
    pub is_blocked: bool,
}

/// The conditions of a node and of the peers that are connected to it.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    pub nodes: BTreeMap<NodeId, Condition>,
    /// The nodes that each of them reaches. Without an entry it reaches all.
    pub reaches: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// Whether the node has missed another for so long that a link is cut. Until then, its peers
    /// may only be the first to notice a start, or the last to notice an end.
    pub has_cut_link: bool,
}

impl Conditions {
    pub fn of(connectivity: &Connectivity, has_cut_link: bool, blocked: &[NodeId]) -> Conditions {
        let states = || connectivity.peers.values().chain([&connectivity.own]);
        let running = BTreeSet::from_iter(states().flat_map(|state| &state.reaches).copied());
        let running = &running & &connectivity.nodes;
        let leaders = BTreeSet::from_iter(states().flat_map(|state| &state.leaders).copied());
        let leaders = &leaders & &running;
        let condition = |node: NodeId, state: &PeerState| Condition {
            is_behind: state.is_behind,
            checks: state.checks,
            missed_nodes: running.difference(&state.reaches).count(),
            missed_leaders: leaders.difference(&state.reaches).count(),
            is_blocked: blocked.contains(&node),
        };
        let all = connectivity.peers.iter().chain([(&connectivity.node, &connectivity.own)]);
        let nodes = all.clone().map(|(node, state)| (*node, condition(*node, state))).collect();
        let reaches = all.map(|(node, state)| (*node, state.reaches.clone())).collect();
        Conditions { nodes, reaches, has_cut_link }
    }

    /// Only the faults that nodes have found in themselves. A forecast goes by these, since they
    /// last, and are the same for every leader.
    pub fn lasting(catalogue: &Catalogue, connectivity: &Connectivity) -> Conditions {
        let mut conditions = Conditions::well(catalogue);
        let certain = |check| if check == Check::Failed { check } else { Check::Passed };
        for (node, condition) in &mut conditions.nodes {
            let told = connectivity.state_of(*node).map(|state| state.checks);
            let Checks { index, store, clock } = told.unwrap_or_default();
            condition.checks =
                Checks { index: certain(index), store: certain(store), clock: certain(clock) };
        }
        conditions
    }

    /// All nodes without a fault, so that only the catalogue decides.
    pub fn well(catalogue: &Catalogue) -> Conditions {
        let nodes = catalogue.nodes().map(|info| (info.node, Condition::default())).collect();
        Conditions { nodes, ..Conditions::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_misses_a_leader_that_was_removed() {
        let state = |nodes: &[u32]| {
            let nodes = BTreeSet::from_iter(nodes.iter().copied().map(NodeId));
            PeerState { reaches: nodes.clone(), leaders: nodes, ..PeerState::default() }
        };
        let connectivity = Connectivity {
            node: NodeId(1),
            own: state(&[1, 2, 3]),
            peers: [(NodeId(2), state(&[1, 2]))].into(),
            nodes: [NodeId(1), NodeId(2)].into(),
        };
        assert_eq!(
            Conditions::of(&connectivity, false, &[]).nodes[&NodeId(2)],
            Condition::default()
        );
    }
}
