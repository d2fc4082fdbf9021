//! The risk of a placement: with how many other nodes each node shares data, and how likely the
//! loss of several nodes loses a partition.
//!
//! It is computed from the present replicas of all partitions, and so includes the effects of moves
//! and of operators' choices.

use crate::catalogue::Catalogue;
use dlog_core::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The most combinations of failed nodes that are checked one by one. If there are more, the result
/// is an upper bound of the probability.
const CHOICES_MAX: f64 = 100_000.0;

/// The risk of a placement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Risk {
    /// Nodes of the cluster.
    pub nodes: usize,
    /// The most replicas that a partition has.
    pub replicas: usize,
    /// For each node, the number of other nodes with which it shares a partition.
    pub scatter_width: BTreeMap<NodeId, usize>,
    /// The number of different node sets that hold a partition.
    pub copysets: usize,
    /// The probability, 0 to 1, that some partition loses all its replicas if 1, 2, … random nodes
    /// fail for good.
    pub loss: Vec<f64>,
}

/// The risk of the catalogue's placement.
pub fn risk(catalogue: &Catalogue) -> Risk {
    let nodes: Vec<NodeId> = catalogue.nodes().map(|info| info.node).collect();
    let mut sets: BTreeSet<BTreeSet<NodeId>> = BTreeSet::new();
    for partition in catalogue.partitions() {
        let set = partition.intended.iter().map(|replica| replica.node());
        // Replicas on a removed node are lost already.
        sets.insert(set.filter(|node| catalogue.node(*node).is_some()).collect());
    }
    let width = |node: &NodeId| {
        let together =
            sets.iter().filter(|set| set.contains(node)).flatten().filter(|other| *other != node);
        (*node, together.collect::<BTreeSet<_>>().len())
    };
    let replicas = sets.iter().map(BTreeSet::len).max().unwrap_or_default();
    Risk {
        nodes: nodes.len(),
        replicas,
        scatter_width: nodes.iter().map(width).collect(),
        copysets: sets.len(),
        loss: (1..=replicas).map(|failed| loss(&nodes, &sets, failed)).collect(),
    }
}

/// The probability that `failed` random nodes include all nodes of some set.
fn loss(nodes: &[NodeId], sets: &BTreeSet<BTreeSet<NodeId>>, failed: usize) -> f64 {
    let choices = choose(nodes.len(), failed);
    let small = || sets.iter().filter(|set| set.len() <= failed);
    if choices > CHOICES_MAX {
        // Combinations that include two sets are counted twice, so the result is an upper bound.
        let hit: f64 = small().map(|set| choose(nodes.len() - set.len(), failed - set.len())).sum();
        return (hit / choices).min(1.0);
    }
    let mut hit = 0u32;
    let mut picked: Vec<usize> = (0..failed).collect();
    loop {
        let gone = |node: &NodeId| picked.iter().any(|at| nodes[*at] == *node);
        hit += u32::from(small().any(|set| set.iter().all(gone)));
        // Go to the next combination: advance the last position that can advance, and put the
        // positions after it directly behind it.
        let Some(at) = (0..failed).rev().find(|at| picked[*at] < nodes.len() - failed + at) else {
            break;
        };
        picked[at] += 1;
        (at + 1..failed).for_each(|behind| picked[behind] = picked[behind - 1] + 1);
    }
    f64::from(hit) / choices
}

/// The number of ways to choose `count` of `all`.
fn choose(all: usize, count: usize) -> f64 {
    (0..count).map(|at| (all - at) as f64 / (at + 1) as f64).product()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{CommandBody, SetReplicas};
    use crate::support_tests::{apply, cluster, create_topic};

    #[test]
    fn few_sets_are_rarely_lost() {
        let mut catalogue = cluster(&[""; 6]);
        assert_eq!(risk(&catalogue).loss, [0.0; 0]);
        create_topic(&mut catalogue, "a", 2, 3);
        for (partition, nodes) in [(0, [1, 2, 3]), (1, [3, 4, 5])] {
            let set = SetReplicas { topic: 1, partition, nodes: nodes.to_vec(), intent: 0 };
            apply(&mut catalogue, CommandBody::SetReplicas(set));
        }
        let risk = risk(&catalogue);
        assert_eq!((risk.nodes, risk.replicas, risk.copysets), (6, 3, 2));
        assert_eq!(risk.scatter_width.values().copied().collect::<Vec<_>>(), [2, 2, 4, 2, 2, 0]);
        assert_eq!(risk.loss, [0.0, 0.0, 0.1], "2 of 20 choices");
    }

    #[test]
    fn a_smaller_set_is_lost_sooner() {
        let set = |nodes: &[u32]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let nodes: Vec<NodeId> = (1..=4).map(NodeId).collect();
        let sets = BTreeSet::from([set(&[1]), set(&[1, 2]), set(&[2, 3, 4])]);
        let told: Vec<f64> = (1..=4).map(|failed| loss(&nodes, &sets, failed)).collect();
        assert_eq!(told, [0.25, 0.5, 1.0, 1.0], "those with node 1, and at last the three others");
    }

    #[test]
    fn many_nodes_have_a_bound() {
        let nodes: Vec<NodeId> = (1..=200).map(NodeId).collect();
        let sets = (0..100u32)
            .map(|at| (1..=3).map(|node| NodeId(2 * at.min(98) + node)).collect())
            .collect();
        let chance = loss(&nodes, &sets, 3);
        assert!((chance - 99.0 / choose(200, 3)).abs() < 1e-12, "{chance}");
    }
}
