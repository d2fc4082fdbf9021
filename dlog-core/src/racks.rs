//! [`Racks`]: the one rule by which the replicas of every log are spread over racks.
//!
//! The best spread is the most even one that the nodes allow. It has the fewest pairs of replicas
//! that share a rack, and no other survives more lost racks. A worse set can always lower its pairs
//! by moving one replica, and a move that adds no pair never makes a log survive fewer lost racks.

use crate::NodeId;
use crate::limits::voter_count;
use std::collections::BTreeMap;

/// With fewer racks, one of them always has half of a log's replicas.
const RACKS_MIN: usize = 3;

/// A node, as far as racks are concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RackNode {
    /// A node without one is a rack of its own.
    pub rack: Option<String>,
    pub takes_replicas: bool,
}

/// Nodes that the cluster needs in one rack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addition {
    /// `None` for a rack that has no node yet.
    pub rack: Option<String>,
    pub nodes: usize,
}

/// The nodes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Racks(BTreeMap<NodeId, RackNode>);

impl FromIterator<(NodeId, RackNode)> for Racks {
    fn from_iter<I: IntoIterator<Item = (NodeId, RackNode)>>(nodes: I) -> Racks {
        Racks(nodes.into_iter().collect())
    }
}

impl Racks {
    pub fn rack_of(&self, node: NodeId) -> Option<&str> {
        self.0.get(&node)?.rack.as_deref()
    }

    /// The nodes of each rack.
    pub fn members(&self) -> BTreeMap<&str, Vec<NodeId>> {
        let mut members: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for (node, rack) in self.0.keys().filter_map(|node| Some((*node, self.rack_of(*node)?))) {
            members.entry(rack).or_default().push(node);
        }
        members
    }

    /// The same cluster once a node is gone.
    pub fn without(&self, gone: NodeId) -> Racks {
        self.0
            .iter()
            .filter(|(node, _)| **node != gone)
            .map(|(node, info)| (*node, info.clone()))
            .collect()
    }

    /// How many other nodes of `set` are in the rack of `node`.
    pub fn beside(&self, node: NodeId, set: &[NodeId]) -> usize {
        let Some(rack) = self.rack_of(node) else { return 0 };
        set.iter().filter(|other| **other != node && self.rack_of(**other) == Some(rack)).count()
    }

    /// How many pairs of these nodes share a rack.
    pub fn shared(&self, set: &[NodeId]) -> usize {
        (0..set.len()).map(|at| self.beside(set[at], &set[..at])).sum()
    }

    /// The nodes that take replicas.
    pub fn takers(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(|(_, info)| info.takes_replicas).map(|(node, _)| *node)
    }

    /// One set of `count` nodes with the best spread. It is smaller if there are too few nodes.
    pub fn best_set(&self, count: usize) -> Vec<NodeId> {
        let mut set = Vec::new();
        for _ in 0..count {
            let best = self
                .takers()
                .filter(|node| !set.contains(node))
                .min_by_key(|node| self.beside(*node, &set));
            set.extend(best);
        }
        set
    }

    /// Whether a log with these replicas has no majority without a rack. Those on nodes that are
    /// no longer in the cluster are lost already.
    pub fn stops_without(&self, rack: &str, set: &[NodeId]) -> bool {
        let is_left =
            |node: &&NodeId| self.0.contains_key(node) && self.rack_of(**node) != Some(rack);
        set.iter().filter(is_left).count() * 2 <= set.len()
    }

    /// The racks of a log's replicas whose loss stops it.
    pub fn stopping(&self, set: &[NodeId]) -> Vec<&str> {
        let mut racks = Vec::from_iter(set.iter().filter_map(|node| self.rack_of(*node)));
        racks.sort_unstable();
        racks.dedup();
        racks.retain(|rack| self.stops_without(rack, set));
        racks
    }

    /// The fewest nodes with which the metadata group, the coordinators, and logs with these
    /// numbers of replicas survive the loss of any rack. Numbers that three racks can't protect are
    /// ignored.
    pub fn additions(&self, replicas: &[usize]) -> Vec<Addition> {
        // Each rack's nodes that take replicas, and those to add.
        let mut racks: Vec<(usize, Addition)> = Vec::new();
        for (rack, nodes) in self.members() {
            let takers = nodes.iter().filter(|node| self.0[*node].takes_replicas).count();
            racks.push((takers, Addition { rack: Some(rack.to_owned()), nodes: 0 }));
        }
        racks.resize(racks.len().max(RACKS_MIN), (0, Addition { rack: None, nodes: 0 }));
        let without_rack = self.takers().filter(|node| self.rack_of(*node).is_none()).count();
        loop {
            let sizes = racks.iter().map(|(takers, added)| takers + added.nodes);
            let sizes = Vec::from_iter(sizes.chain(std::iter::repeat_n(1, without_rack)));
            // Added nodes can raise the number of voters, and then more of them are needed.
            let voters = voter_count(sizes.iter().sum()).max(RACKS_MIN);
            let mut wanted =
                replicas.iter().copied().filter(|count| fits_three_racks(*count)).chain([voters]);
            if wanted.all(|count| {
                sizes.iter().map(|size| losable(count).min(*size)).sum::<usize>() >= count
            }) {
                return racks
                    .into_iter()
                    .map(|(_, added)| added)
                    .filter(|added| added.nodes > 0)
                    .collect();
            }
            let smallest = racks.iter_mut().min_by_key(|(takers, added)| takers + added.nodes);
            smallest.expect("there are three racks").1.nodes += 1;
        }
    }
}

/// How many of its replicas a log can lose.
const fn losable(replicas: usize) -> usize {
    replicas.saturating_sub(1) / 2
}

/// Whether a log with this many replicas can survive the loss of any of three racks. One with 1, 2
/// or 4 can't.
pub const fn fits_three_racks(replicas: usize) -> bool {
    losable(replicas) * RACKS_MIN >= replicas
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a node's rack, and a dash is a node without one.
    fn racks(letters: &str) -> Racks {
        let node = |letter: char| RackNode {
            rack: (letter != '-').then(|| letter.to_string()),
            takes_replicas: true,
        };
        (1..).map(NodeId).zip(letters.chars().map(node)).collect()
    }

    fn set(nodes: &[u32]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_rack_with_half_of_the_replicas_stops_a_log() {
        let racks = racks("aabbc-");
        assert_eq!(racks.stopping(&set(&[1, 2, 3])), ["a"]);
        assert_eq!(racks.stopping(&set(&[1, 2, 3, 4])), ["a", "b"]);
        assert!(
            racks.stopping(&set(&[1, 3, 6])).is_empty()
                && racks.stopping(&set(&[1, 2, 3, 4, 5])).is_empty()
        );
        assert_eq!(
            racks.without(NodeId(5)).stopping(&set(&[1, 3, 5])),
            ["a", "b"],
            "one is lost already"
        );
    }

    #[test]
    fn the_best_set_is_as_even_as_the_nodes_allow() {
        let least = |letters, count| racks(letters).shared(&racks(letters).best_set(count));
        assert_eq!(
            [least("aaabbbccc", 3), least("aaabbbccc", 5), least("aaaab", 5), least("aa--", 3)],
            [0, 2, 6, 0]
        );
        assert_eq!(racks("ab").best_set(3).len(), 2);
    }

    #[test]
    fn the_additions_count_the_voters_of_the_larger_cluster() {
        let added = |letters, replicas: &[usize]| {
            let name = |one: Addition| one.rack.unwrap_or_else(|| "?".to_owned()).repeat(one.nodes);
            String::from_iter(racks(letters).additions(replicas).into_iter().map(name))
        };
        assert_eq!(
            [added("abc", &[1, 2, 3, 4]), added("aabbc", &[5]), added("a--", &[3])],
            ["", "", ""]
        );
        assert_eq!([added("aab", &[3]), added("abc", &[5])], ["?", "ab"]);
        assert_eq!(
            [added("aaabc", &[3]), added("aaa", &[3])],
            ["b", "???"],
            "five nodes have five voters"
        );
    }
}
