//! [`Layout`]: where the replicas of all logs are, and which of them the loss of a rack would stop.

use dlog_client::v1::{NodeStatus, TopicDescription};
use dlog_client::{Admin, Error, ErrorCode};
use dlog_core::limits::{COORDINATOR_TOPIC, voter_count};
use dlog_core::racks::{Addition, RackNode, Racks, fits_three_racks};
use dlog_core::{LogKind, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for a node that was removed. No node has this id.
const REMOVED: NodeId = NodeId(0);

#[derive(Debug, Default)]
pub struct Layout {
    racks: Racks,
    ids: BTreeMap<String, NodeId>,
    /// The metadata group is missing if no leader has named its voters.
    logs: Vec<Log>,
}

#[derive(Debug)]
struct Log {
    kind: LogKind,
    topic: String,
    nodes: Vec<NodeId>,
    /// The voters while it moves to `nodes`. Both need a majority on the way.
    moving_from: Option<Vec<NodeId>>,
}

impl Log {
    fn sets(&self) -> impl Iterator<Item = &Vec<NodeId>> {
        self.moving_from.iter().chain([&self.nodes])
    }

    fn survives_any_rack(&self, racks: &Racks) -> bool {
        self.sets().all(|set| racks.stopping(set).is_empty())
    }
}

/// Some of a cluster's logs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Logs {
    pub metadata: bool,
    pub coordinators: usize,
    pub partitions: usize,
    pub topics: BTreeSet<String>,
}

impl Logs {
    fn of<'a>(logs: impl Iterator<Item = &'a Log>) -> Logs {
        let mut all = Logs::default();
        for log in logs {
            match log.kind {
                LogKind::Metadata => all.metadata = true,
                LogKind::Coordinator => all.coordinators += 1,
                LogKind::Records => {
                    all.partitions += 1;
                    all.topics.insert(log.topic.clone());
                }
            }
        }
        all
    }
}

/// What the loss of one rack would stop.
#[derive(Debug)]
pub struct RackLoss {
    pub rack: String,
    pub nodes: Vec<String>,
    pub stopped: Logs,
}

/// What is missing for every log to survive the loss of any rack.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Missing {
    pub nodes: Vec<Addition>,
    /// The topics whose number of replicas doesn't allow it.
    pub replicas: BTreeSet<String>,
    /// Whether moves among the present nodes would protect more logs.
    pub moves: bool,
}

impl Layout {
    /// Asks the cluster. The result is empty if no node has a rack.
    ///
    /// # Errors
    /// Those of the calls, which need the role `viewer`.
    pub async fn ask(admin: &Admin) -> Result<Layout, Error> {
        if admin.metadata(&[], false).await?.nodes.iter().all(|node| node.rack.is_empty()) {
            return Ok(Layout::default());
        }
        let coordinators = async {
            match admin.list_partitions(Some(COORDINATOR_TOPIC), Default::default()).await {
                // The first group or transaction creates them.
                Err(error) if error.code() == ErrorCode::UnknownTopic => Ok(Vec::new()),
                other => other.map(|listed| listed.topics),
            }
        };
        let (nodes, topics, coordinators) = tokio::try_join!(
            admin.nodes(),
            admin.list_partitions(None, Default::default()),
            coordinators
        )?;
        Ok(Layout::new(&nodes, &[topics.topics, coordinators].concat()))
    }

    pub fn new(nodes: &[NodeStatus], topics: &[TopicDescription]) -> Layout {
        let mut layout = Layout::default();
        let mut racks = Vec::new();
        let mut voters = Vec::new();
        for (status, node) in
            nodes.iter().filter_map(|status| Some((status, status.node.as_ref()?)))
        {
            let rack = Some(node.rack.clone()).filter(|rack| !rack.is_empty());
            racks.push((
                NodeId(node.id),
                RackNode { rack, takes_replicas: status.state != "decommissioning" },
            ));
            layout.ids.insert(node.name.clone(), NodeId(node.id));
            if ["leader", "voter"].contains(&status.role.as_str()) {
                voters.push(NodeId(node.id));
            }
        }
        layout.racks = racks.into_iter().collect();
        if !voters.is_empty() {
            layout.logs.push(Log {
                kind: LogKind::Metadata,
                topic: String::new(),
                nodes: voters,
                moving_from: None,
            });
        }
        for topic in topics {
            let kind = if topic.name == COORDINATOR_TOPIC {
                LogKind::Coordinator
            } else {
                LogKind::Records
            };
            for partition in &topic.partitions {
                let voters = partition.moving.as_ref().map(|moving| layout.ids_of(&moving.voters));
                let nodes = layout.ids_of(&partition.replicas);
                let moving_from = voters.filter(|set| !set.is_empty());
                layout.logs.push(Log { kind, topic: topic.name.clone(), nodes, moving_from });
            }
        }
        layout
    }

    fn id_of(&self, name: &str) -> NodeId {
        self.ids.get(name).copied().unwrap_or(REMOVED)
    }

    fn ids_of(&self, names: &[String]) -> Vec<NodeId> {
        names.iter().map(|name| self.id_of(name)).collect()
    }

    pub fn knows_voters(&self) -> bool {
        self.logs.iter().any(|log| log.kind == LogKind::Metadata)
    }

    pub fn losses(&self) -> Vec<RackLoss> {
        let loss = |(rack, members): (&str, Vec<NodeId>)| {
            let nodes = self
                .ids
                .iter()
                .filter(|(_, id)| members.contains(id))
                .map(|(name, _)| name.clone());
            let stopped = self
                .logs
                .iter()
                .filter(|log| log.sets().any(|set| self.racks.stops_without(rack, set)));
            RackLoss { rack: rack.to_owned(), nodes: nodes.collect(), stopped: Logs::of(stopped) }
        };
        self.racks.members().into_iter().map(loss).collect()
    }

    pub fn missing(&self) -> Missing {
        if self.racks.members().is_empty() {
            return Missing::default();
        }
        let counts = BTreeSet::from_iter(self.logs.iter().map(|log| log.nodes.len()));
        let protectable = BTreeSet::from_iter(
            counts.iter().copied().filter(|count| can_survive(&self.racks, *count)),
        );
        let mut missing =
            Missing { nodes: self.racks.additions(&Vec::from_iter(counts)), ..Missing::default() };
        for log in self.logs.iter().filter(|log| !log.survives_any_rack(&self.racks)) {
            if protectable.contains(&log.nodes.len()) {
                missing.moves = true;
            } else if log.kind == LogKind::Records && !fits_three_racks(log.nodes.len()) {
                missing.replicas.insert(log.topic.clone());
            }
        }
        missing
    }

    /// The logs that survive the loss of any rack now, but not while this node is stopped.
    pub fn exposed_while_stopped(&self, node: &str) -> Logs {
        let after = self.racks.without(self.id_of(node));
        Logs::of(self.protected().filter(|log| !log.survives_any_rack(&after)))
    }

    /// The logs that survive the loss of any rack now, but can't once this node has left for good.
    pub fn exposed_without(&self, node: &str) -> Logs {
        let after = self.racks.without(self.id_of(node));
        let voters = voter_count(after.takers().count());
        let count = |log: &Log| if log.kind == LogKind::Records { log.nodes.len() } else { voters };
        let counts = BTreeSet::from_iter(self.protected().map(count));
        let exposed =
            BTreeSet::from_iter(counts.into_iter().filter(|count| !can_survive(&after, *count)));
        Logs::of(self.protected().filter(|log| exposed.contains(&count(log))))
    }

    /// The racks whose loss would stop a log on these nodes.
    pub fn stopping(&self, nodes: &[String]) -> Vec<&str> {
        self.racks.stopping(&self.ids_of(nodes))
    }

    fn protected(&self) -> impl Iterator<Item = &Log> {
        self.logs.iter().filter(|log| log.survives_any_rack(&self.racks))
    }
}

/// Whether some set of this many nodes survives the loss of any rack.
fn can_survive(racks: &Racks, count: usize) -> bool {
    let best = racks.best_set(count);
    best.len() == count && racks.stopping(&best).is_empty()
}
