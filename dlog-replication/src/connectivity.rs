//! [`Connectivity`]: which nodes reach each other and how current their catalogues are, as one node
//! knows it from its peers.
//!
//! A leader needs only a majority, so a cut link alone deposes nobody. But the node at its other
//! end then gets no entries, and no calls pass between coordinators and partitions. So what the
//! peers tell here counts for their [`Fitness`](crate::leadership::Fitness).

use dlog_core::{LogIndex, MonotonicTime, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node is behind once it has lacked a peer's change for this long.
pub const BEHIND_AFTER: Duration = Duration::from_secs(3);
/// A node that misses group 0's leader may lack changes at any moment. It is behind after this
/// time, within which that leader usually gives way.
const WITHOUT_LEADER_MAX: Duration = Duration::from_secs(6);

/// What a node tells its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerState {
    /// The last command that its catalogue has.
    pub catalogue: LogIndex,
    /// The nodes to which it is connected, and itself.
    pub reaches: BTreeSet<NodeId>,
    /// The leader of group 0, if it reaches one.
    pub metadata_leader: Option<NodeId>,
    pub is_behind: bool,
    /// Those of `reaches` that lead partitions.
    pub leaders: BTreeSet<NodeId>,
    pub checks: Checks,
}

/// What a node has found out about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checks {
    /// Whether its tables have an index.
    pub index: Check,
    /// Whether it reaches the object store.
    pub store: Check,
    /// Whether a majority of the nodes has its time.
    pub clock: Check,
}

/// The result of a check, from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Check {
    #[default]
    Passed,
    Unknown,
    Failed,
}

#[derive(Clone, Debug, Default)]
pub struct Connectivity {
    pub node: NodeId,
    pub own: PeerState,
    /// The connected peers that have told their state.
    pub peers: BTreeMap<NodeId, PeerState>,
    /// The nodes of the cluster.
    pub nodes: BTreeSet<NodeId>,
}

impl Connectivity {
    pub fn state_of(&self, node: NodeId) -> Option<&PeerState> {
        if node == self.node { Some(&self.own) } else { self.peers.get(&node) }
    }

    /// The nodes that a peer reaches, and this node doesn't.
    pub fn missed(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().copied().filter(|node| self.relay_to(*node).is_some()).collect()
    }

    /// A peer that reaches a node which this one doesn't.
    pub fn relay_to(&self, node: NodeId) -> Option<NodeId> {
        if self.own.reaches.contains(&node) {
            return None;
        }
        self.peers.iter().find(|(_, state)| state.reaches.contains(&node)).map(|(peer, _)| *peer)
    }

    /// Whether a node says that it is behind. One that says nothing is, if group 0's leader misses
    /// it.
    pub fn is_behind(&self, node: NodeId) -> bool {
        let misses_leader =
            self.own.metadata_leader.is_some_and(|leader| self.is_cut(leader, node));
        self.state_of(node).map_or(misses_leader, |state| state.is_behind)
    }

    /// Whether nothing known keeps a node from starting a new replica, and following this leader.
    pub fn can_follow(&self, node: NodeId, leader: NodeId) -> bool {
        !self.is_behind(node) && !self.is_cut(node, leader)
    }

    /// The pairs of running nodes that don't reach each other, apart from those with `spared`.
    pub fn cut_links_without(&self, spared: NodeId) -> Vec<(NodeId, NodeId)> {
        let runs =
            |node: &NodeId| self.own.reaches.contains(node) || self.relay_to(*node).is_some();
        let others =
            Vec::from_iter(self.nodes.iter().copied().filter(runs).filter(|node| *node != spared));
        let mut cut = Vec::new();
        for (at, one) in others.iter().enumerate() {
            let missed = others[at + 1..].iter().filter(|other| self.is_cut(*one, **other));
            cut.extend(missed.map(|other| (*one, *other)));
        }
        cut
    }

    fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        let misses =
            |from, to| self.state_of(from).is_some_and(|state| !state.reaches.contains(&to));
        misses(one, other) || misses(other, one)
    }

    /// The last command that a peer's catalogue has.
    pub fn newest_catalogue(&self) -> LogIndex {
        self.peers.values().map(|state| state.catalogue).max().unwrap_or_default()
    }

    /// The peer that should answer the clients of a node that is behind.
    pub fn best_peer(&self) -> Option<NodeId> {
        self.peers
            .iter()
            .max_by_key(|(_, state)| (!state.is_behind, state.catalogue))
            .map(|(peer, _)| *peer)
    }

    /// Whether this node reaches neither most nodes nor a leader of group 0.
    pub fn is_in_minority(&self) -> bool {
        let reached = self.own.reaches.intersection(&self.nodes).count();
        !self.nodes.is_empty()
            && reached <= self.nodes.len() / 2
            && self.own.metadata_leader.is_none()
    }

    fn misses_metadata_leader(&self) -> bool {
        let mut leaders = self.peers.values().filter_map(|state| state.metadata_leader);
        self.own.metadata_leader.is_none()
            && leaders.any(|leader| !self.own.reaches.contains(&leader))
    }

    /// Whether this node knows no more than a peer that is behind, as at the far end of a chain.
    /// Only a peer with more links counts, so that two nodes never keep each other behind.
    fn trails_a_peer_that_is_behind(&self) -> bool {
        let own = &self.own;
        let is_ahead = |peer: &PeerState| {
            peer.catalogue >= own.catalogue && peer.reaches.len() > own.reaches.len()
        };
        own.metadata_leader.is_none() && self.peers.values().any(|it| it.is_behind && is_ahead(it))
    }
}

/// Decides whether a node has stayed behind its peers. If no connected peer knows more, it hasn't,
/// so an outage of all of group 0 changes nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatalogueLag {
    /// The oldest change that the node is known to lack, and since when.
    lacks: Option<(LogIndex, MonotonicTime)>,
    misses_leader_since: Option<MonotonicTime>,
}

impl CatalogueLag {
    /// Returns whether the node is behind.
    pub fn update(&mut self, connectivity: &Connectivity, now: MonotonicTime) -> bool {
        let own = connectivity.own.catalogue;
        let newest = connectivity.newest_catalogue();
        // A node that follows a stream of changes lacks one at most looks, but never the same.
        let earlier = self.lacks.filter(|(index, _)| own < *index);
        self.lacks = (own < newest).then(|| earlier.unwrap_or((newest, now)));
        self.misses_leader_since =
            connectivity.misses_metadata_leader().then(|| self.misses_leader_since.unwrap_or(now));
        self.lacks.is_some_and(|(_, since)| now.since(since) >= BEHIND_AFTER)
            || self.misses_leader_since.is_some_and(|since| now.since(since) >= WITHOUT_LEADER_MAX)
            || connectivity.trails_a_peer_that_is_behind()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `node` knows of `count` nodes with these cut links. Node 1 leads group 0.
    fn seen_by(node: u32, count: u32, cuts: &[(u32, u32)]) -> Connectivity {
        let is_linked = |one, other| !cuts.contains(&(one, other)) && !cuts.contains(&(other, one));
        let state = |of: u32| PeerState {
            reaches: (1..=count).filter(|other| is_linked(of, *other)).map(NodeId).collect(),
            metadata_leader: is_linked(of, 1).then_some(NodeId(1)),
            ..PeerState::default()
        };
        let peers = (1..=count).filter(|peer| *peer != node && is_linked(node, *peer));
        Connectivity {
            node: NodeId(node),
            own: state(node),
            peers: peers.map(|peer| (NodeId(peer), state(peer))).collect(),
            nodes: (1..=count).map(NodeId).collect(),
        }
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(0).plus(Duration::from_secs(seconds))
    }

    #[test]
    fn both_ends_of_a_cut_link_find_the_node_between() {
        for (end, other) in [(1, 3), (3, 1)] {
            let seen = seen_by(end, 3, &[(1, 3)]);
            assert_eq!(
                (seen.missed(), seen.relay_to(NodeId(other))),
                ([NodeId(other)].into(), Some(NodeId(2)))
            );
            assert!(!seen.is_in_minority());
        }
        let between = seen_by(2, 3, &[(1, 3)]);
        assert!(between.missed().is_empty() && !between.can_follow(NodeId(1), NodeId(3)));
    }

    #[test]
    fn only_an_end_of_a_cut_link_can_be_spared() {
        for asked in 1..=3 {
            let cut = |spared| seen_by(asked, 3, &[(1, 3)]).cut_links_without(NodeId(spared));
            assert_eq!([1, 2, 3].map(cut), [vec![], vec![(NodeId(1), NodeId(3))], vec![]]);
        }
        let one_is_down = seen_by(1, 4, &[(1, 4), (2, 4), (3, 4)]);
        assert_eq!(one_is_down.cut_links_without(NodeId(2)), []);
    }

    #[test]
    fn a_node_that_nobody_reaches_is_not_missed() {
        let cuts = [(1, 3), (2, 3)];
        let seen = seen_by(1, 3, &cuts);
        assert!(seen.missed().is_empty());
        assert!(!seen.is_in_minority() && seen_by(3, 3, &cuts).is_in_minority());
    }

    #[test]
    fn a_node_is_behind_only_while_it_lacks_the_same_change() {
        let (mut seen, mut lag) = (seen_by(3, 3, &[]), CatalogueLag::default());
        let mut is_behind = |second, own, of_peer| {
            seen.own.catalogue = LogIndex(own);
            seen.peers.entry(NodeId(2)).and_modify(|peer| peer.catalogue = LogIndex(of_peer));
            lag.update(&seen, at(second))
        };
        assert!((0..10).all(|second| !is_behind(second, second, second + 1)), "it follows");
        assert!(!is_behind(11, 9, 11) && is_behind(12, 9, 12));
        assert!(!is_behind(13, 9, 0), "the peer that knew more is gone");
    }

    #[test]
    fn the_far_end_of_a_chain_is_behind_with_its_neighbour_but_not_the_reverse() {
        let is_behind_with = |node, peer| {
            let mut seen = seen_by(node, 4, &[(1, 3), (1, 4), (2, 4)]);
            seen.peers.entry(NodeId(peer)).and_modify(|peer| peer.is_behind = true);
            CatalogueLag::default().update(&seen, at(0))
        };
        assert!(is_behind_with(4, 3) && !is_behind_with(3, 4));
    }

    #[test]
    fn a_node_that_misses_the_leader_is_behind_unless_all_do() {
        let (mut seen, mut lag) = (seen_by(3, 3, &[(1, 3)]), CatalogueLag::default());
        assert_eq!([0, 5, 6].map(|second| lag.update(&seen, at(second))), [false, false, true]);
        seen.peers.values_mut().for_each(|peer| peer.metadata_leader = None);
        assert!(!lag.update(&seen, at(7)));
    }
}
