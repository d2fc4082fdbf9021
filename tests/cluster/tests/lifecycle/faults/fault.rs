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
}

impl Kind {
    pub const ALL: [Kind; 5] = [Kind::Link, Kind::Isolation, Kind::Kill, Kind::OneWay, Kind::Pause];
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
            Kind::Link | Kind::OneWay => *other == self.other,
            Kind::Isolation => *other != self.node,
            Kind::Kill | Kind::Pause => false,
        });
        for other in others {
            hosts.cut(self.node, other);
            if self.kind != Kind::OneWay {
                hosts.cut(other, self.node);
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
            .filter(|node| *node != self.node || self.kind != Kind::Isolation)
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
        }
    }
}
