//! The faults. Under each, every log keeps a connected majority.

use crate::lifecycle::life::Life;
use dlog_cluster_tests::{Hosts, Node};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Link,
    Isolation,
    Kill,
    /// Only one direction of a link is cut.
    OneWay,
    Pause,
    /// An isolation by a firewall that answers.
    Reject,
    /// A link is cut and restored in turn.
    Flapping,
    /// The node's clock is an hour behind, or ahead.
    Clock,
    /// Only this node can't reach the object store.
    Store,
    /// A link is cut, and an operator tries to drain a node.
    Drain,
}

impl Kind {
    pub const ALL: [Kind; 10] = [
        Kind::Link,
        Kind::Isolation,
        Kind::Kill,
        Kind::OneWay,
        Kind::Pause,
        Kind::Reject,
        Kind::Flapping,
        Kind::Clock,
        Kind::Store,
        Kind::Drain,
    ];

    pub fn isolates(self) -> bool {
        matches!(self, Kind::Isolation | Kind::Reject)
    }
}

pub struct Fault {
    pub kind: Kind,
    pub node: usize,
    /// The other end of a link.
    pub other: usize,
    pub nodes: usize,
}

impl Fault {
    /// It mostly hits the metadata group's leader, whose loss the others feel most.
    pub fn draw(life: &mut Life, kind: Kind) -> Fault {
        let nodes = life.cluster().nodes.len();
        let status = life.admin("cluster status -o json").ok().json();
        let leader = status["metadata_leader"].as_str().map(|name| life.cluster().index_of(name));
        let node =
            leader.filter(|_| life.random.below(3) > 0).unwrap_or_else(|| life.random.below(nodes));
        Fault { kind, node, other: (node + 1 + life.random.below(nodes - 1)) % nodes, nodes }
    }

    /// Changes the network, if the fault is one of the network.
    pub fn cut(&self, hosts: &Hosts) {
        let others = (0..self.nodes).filter(|other| match self.kind {
            Kind::Link | Kind::OneWay | Kind::Flapping | Kind::Drain => *other == self.other,
            Kind::Isolation | Kind::Reject => *other != self.node,
            Kind::Kill | Kind::Pause | Kind::Clock | Kind::Store => false,
        });
        let cut = if self.kind == Kind::Reject { Hosts::reject } else { Hosts::cut };
        for other in others {
            cut(hosts, self.node, other);
            if self.kind != Kind::OneWay {
                cut(hosts, other, self.node);
            }
        }
    }

    pub fn begin(&self, hosts: &Hosts, nodes: &mut [Node]) {
        match self.kind {
            Kind::Kill => nodes[self.node].kill(),
            Kind::Pause => nodes[self.node].pause(),
            _ => self.cut(hosts),
        }
    }

    pub fn end(&self, hosts: &Hosts, nodes: &mut [Node]) {
        match self.kind {
            Kind::Kill => nodes[self.node].start(),
            Kind::Pause => nodes[self.node].resume(),
            _ => hosts.heal(),
        }
    }

    /// The nodes that answer clients.
    pub fn running(&self) -> Vec<usize> {
        let is_silent = |node| node == self.node && matches!(self.kind, Kind::Kill | Kind::Pause);
        (0..self.nodes).filter(|node| !is_silent(*node)).collect()
    }

    /// The nodes that can learn of a change.
    pub fn connected(&self) -> Vec<usize> {
        self.running()
            .into_iter()
            .filter(|node| *node != self.node || !self.kind.isolates())
            .collect()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, other) = (self.node + 1, self.other + 1);
        match self.kind {
            Kind::Link => write!(f, "a cut between n{node} and n{other}"),
            Kind::OneWay => write!(f, "a cut from n{node} to n{other}"),
            Kind::Isolation => write!(f, "the isolation of n{node}"),
            Kind::Kill => write!(f, "the death of n{node}"),
            Kind::Pause => write!(f, "a pause of n{node}"),
            Kind::Reject => write!(f, "the isolation of n{node} by rejects"),
            Kind::Flapping => write!(f, "a flapping link between n{node} and n{other}"),
            Kind::Clock => write!(f, "a wrong clock of n{node}"),
            Kind::Store => write!(f, "the loss of the store at n{node}"),
            Kind::Drain => write!(f, "a drain during a cut between n{node} and n{other}"),
        }
    }
}
