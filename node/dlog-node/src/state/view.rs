//! The state of the cluster according to the reports of all nodes: leaders and progress.

use super::open_listeners;
use dlog_core::{LogId, LogIndex, NodeId, Offset, ReplicaId, Term};
use dlog_node_runtime::base::names::name_of_log;
use dlog_protocol::v1::{NodeReportResponse, NodeTrouble, ReplicaReport};
use dlog_replication::health::{self, NodeReport, Reason};
use dlog_replication::leadership::{Conditions, Fitness, Follower, Leadership, Transfer};
use dlog_replication::planner::{Led, Room, Seen};
use dlog_replication::{Catalogue, health::Health};
use std::collections::{BTreeMap, BTreeSet};

/// The code for a listener beyond loopback without logins. It is only a warning, but versions
/// without the field `warning` send it as a problem.
pub const INSECURE: &str = "insecure";

/// Health's codes for a replica that may not have the right records although it is in sync. Their
/// subjects are `topic/partition`, or that and ` on node`.
pub const DAMAGE: [&str; 2] = ["replica_damaged", "replicas_differ"];

/// Reports of one round, indexed by log.
///
/// Invariants: a replica is listed under its own node (reports about another node's replicas are
/// ignored); every replica in `leaders` is also in `by_log`.
#[derive(Default)]
pub struct ClusterView {
    nodes: BTreeMap<NodeId, Option<NodeReportResponse>>,
    by_log: BTreeMap<LogId, Vec<ReplicaReport>>,
    leaders: BTreeMap<LogId, ReplicaId>,
    health_reports: BTreeMap<NodeId, NodeReport>,
    damaged: BTreeSet<LogId>,
}

impl ClusterView {
    /// The view of these reports; `None` is a node that didn't answer.
    pub fn new(
        mut nodes: BTreeMap<NodeId, Option<NodeReportResponse>>,
        catalogue: &Catalogue,
    ) -> ClusterView {
        let mut by_log: BTreeMap<LogId, Vec<ReplicaReport>> = BTreeMap::new();
        let mut health_reports = BTreeMap::new();
        for (node, report) in &mut nodes {
            let Some(report) = report else {
                health_reports.insert(*node, NodeReport::default());
                continue;
            };
            report.replicas.retain(|replica| ReplicaId(replica.replica).node() == *node);
            let version =
                catalogue.node(*node).map(|info| info.version.clone()).unwrap_or_default();
            health_reports.insert(*node, health_report(report, version));
            for replica in &report.replicas {
                by_log.entry(LogId(replica.log)).or_default().push(replica.clone());
            }
        }
        for (node, warning) in open_listeners::differences(&nodes, catalogue) {
            health_reports.entry(node).or_default().warnings.push(warning);
        }
        let leaders = health::leaders(&health_reports)
            .into_iter()
            .map(|(log, found)| (log, found.leader))
            .collect();
        let damaged =
            damaged_logs(nodes.values().flatten().flat_map(|report| &report.troubles), catalogue);
        ClusterView { nodes, by_log, leaders, health_reports, damaged }
    }

    /// A node's report; `None` if it didn't answer.
    pub fn node(&self, node: NodeId) -> Option<&NodeReportResponse> {
        self.nodes.get(&node)?.as_ref()
    }

    /// The transfer that a log's leader would want, by its report.
    pub fn transfer(
        &self,
        catalogue: &Catalogue,
        conditions: &Conditions,
        log: LogId,
    ) -> Option<Transfer> {
        let report = self.leader(log)?;
        let follower = |replica: &u64| Follower {
            replica: ReplicaId(*replica),
            in_sync: true,
            has_room: true,
            matched: LogIndex(report.commit),
        };
        let others = report.in_sync.iter().filter(|replica| **replica != report.replica);
        let leadership = Leadership {
            log,
            leader: ReplicaId(report.replica),
            term: Term(report.term),
            followers: others.map(follower).collect(),
        };
        Fitness::of(catalogue, conditions, &leadership)?.transfer()
    }

    /// The leader's report of a log.
    pub fn leader(&self, log: LogId) -> Option<&ReplicaReport> {
        let leader = self.leaders.get(&log)?;
        self.by_log.get(&log)?.iter().find(|replica| replica.replica == leader.0)
    }

    /// The leader of a log: a replica that reports itself as the leader, otherwise one that another
    /// replica names. Also returns the term of that report.
    pub fn leader_hint(&self, log: LogId) -> Option<(NodeId, Term)> {
        if let Some(leader) = self.leader(log) {
            return Some((ReplicaId(leader.replica).node(), Term(leader.term)));
        }
        let named = self
            .by_log
            .get(&log)?
            .iter()
            .filter_map(|r| Some((Term(r.term), ReplicaId(r.leader?).node())));
        named.max_by_key(|(term, _)| *term).map(|(term, node)| (node, term))
    }

    /// The leader's report. Without a leader, the report of the replica with the highest high
    /// watermark.
    pub fn best(&self, log: LogId) -> Option<&ReplicaReport> {
        let furthest =
            || self.by_log.get(&log)?.iter().max_by_key(|replica| replica.high_watermark);
        self.leader(log).or_else(furthest)
    }

    /// The number of a log's replicas that its leader calls in sync; 0 without a leader.
    pub fn in_sync(&self, log: LogId) -> usize {
        self.leader(log).map_or(0, |leader| leader.in_sync.len())
    }

    /// The highest term that any replica of a log reports.
    pub fn term(&self, log: LogId) -> u64 {
        self.by_log.get(&log).into_iter().flatten().map(|replica| replica.term).max().unwrap_or(0)
    }

    /// A replica's report about itself, if there is one.
    pub fn replica(&self, log: LogId, replica: ReplicaId) -> Option<&ReplicaReport> {
        self.by_log.get(&log)?.iter().find(|report| report.replica == replica.0)
    }

    /// The nodes that answered.
    pub fn alive(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, report)| report.is_some()).map(|(node, _)| *node).collect()
    }

    /// The reports of the nodes that have answered.
    pub fn reports(&self) -> impl Iterator<Item = &NodeReportResponse> {
        self.alive().into_iter().filter_map(|node| self.node(node))
    }

    /// The planner's view of partitions and nodes. The caller passes the nodes that are `away`,
    /// since one round of reports can't show that.
    pub fn seen(&self, away: BTreeSet<NodeId>) -> Seen {
        let led = self.leaders.keys().filter_map(|log| {
            let leader = self.leader(*log)?;
            let in_sync = leader.in_sync.iter().copied().map(ReplicaId).collect();
            Some((*log, Led { in_sync, bytes: leader.bytes }))
        });
        let room = |report: &NodeReportResponse| {
            let room = Room { bytes: report.room_bytes, replicas_max: report.replicas_max };
            (NodeId(report.node_id), room)
        };
        let rooms = self.reports().map(room).collect();
        Seen { alive: self.alive(), away, led: led.collect(), damaged: self.damaged.clone(), rooms }
    }

    /// The cluster's health, according to these reports.
    pub fn health(&self, catalogue: &Catalogue) -> Health {
        health::health(catalogue, &self.health_reports)
    }
}

/// The partitions that these troubles call damaged.
fn damaged_logs<'a>(
    troubles: impl Iterator<Item = &'a NodeTrouble>,
    catalogue: &Catalogue,
) -> BTreeSet<LogId> {
    let damage = troubles.filter(|trouble| DAMAGE.contains(&trouble.code.as_str()));
    let names: BTreeSet<&str> =
        damage.filter_map(|trouble| trouble.subject.split(' ').next()).collect();
    if names.is_empty() {
        return BTreeSet::new();
    }
    let logs = catalogue.partitions().map(|partition| partition.log);
    logs.filter(|log| names.contains(name_of_log(catalogue, *log).as_str())).collect()
}

fn health_report(report: &NodeReportResponse, version: String) -> NodeReport {
    let is_warning = |issue: &&NodeTrouble| issue.warning;
    let reason = |t: &NodeTrouble| Reason::new(&t.code, &t.subject, &t.detail, &t.next);
    NodeReport {
        alive: true,
        version,
        level: report.level,
        replicas: report.replicas.iter().map(health_replica).collect(),
        problems: report.troubles.iter().filter(|issue| !is_warning(issue)).map(reason).collect(),
        warnings: report.troubles.iter().filter(is_warning).map(reason).collect(),
    }
}

fn health_replica(replica: &ReplicaReport) -> health::ReplicaReport {
    let leads = replica.leader == Some(replica.replica);
    let replicas =
        |ids: &[u64]| if leads { ids.iter().copied().map(ReplicaId).collect() } else { Vec::new() };
    health::ReplicaReport {
        replica: ReplicaId(replica.replica),
        log: LogId(replica.log),
        term: Term(replica.term),
        leader: replica.leader.map(ReplicaId),
        high_watermark: Offset(replica.high_watermark),
        voters: replicas(&replica.voters),
        learners: replicas(&replica.learners),
        in_sync: replicas(&replica.in_sync),
        changing: leads && replica.changing,
        waits_for: replicas(&replica.waits_for),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    fn replica(
        log: u64,
        node: u32,
        term: u64,
        leader: Option<u32>,
        high_watermark: u64,
    ) -> ReplicaReport {
        let id = |node| ReplicaId::new(NodeId(node), 2).0;
        ReplicaReport {
            log,
            replica: id(node),
            term,
            leader: leader.map(id),
            high_watermark,
            voters: vec![id(1), id(2), id(3)],
            in_sync: vec![id(node)],
            ..ReplicaReport::default()
        }
    }

    fn view(replicas: Vec<ReplicaReport>) -> ClusterView {
        let mut nodes: BTreeMap<NodeId, Option<NodeReportResponse>> =
            (1..=3).map(|n| (NodeId(n), None)).collect();
        for replica in replicas {
            let node = ReplicaId(replica.replica).node();
            nodes
                .get_mut(&node)
                .expect("one of three")
                .get_or_insert_default()
                .replicas
                .push(replica);
        }
        ClusterView::new(nodes, &catalogue())
    }

    #[test]
    fn the_leader_of_the_highest_term_counts() {
        let view = view(vec![
            replica(7, 1, 4, Some(1), 90),
            replica(7, 2, 5, Some(2), 80),
            replica(7, 3, 5, Some(2), 70),
        ]);
        let leader = view.leader(LogId(7)).expect("one leads");
        assert_eq!(ReplicaId(leader.replica).node(), NodeId(2));
        assert_eq!(view.leader_hint(LogId(7)), Some((NodeId(2), Term(5))));
        assert_eq!(
            view.best(LogId(7)).map(|r| r.high_watermark),
            Some(80),
            "the leader's, not the highest"
        );
        assert_eq!(view.term(LogId(7)), 5);
    }

    #[test]
    fn a_leader_that_does_not_answer_is_still_a_hint() {
        let view = view(vec![replica(7, 1, 4, None, 10), replica(7, 3, 5, Some(2), 70)]);
        assert!(view.leader(LogId(7)).is_none());
        assert_eq!(view.leader_hint(LogId(7)), Some((NodeId(2), Term(5))));
        assert_eq!(view.best(LogId(7)).map(|r| r.high_watermark), Some(70));
        assert!(view.node(NodeId(2)).is_none());
        assert!(view.best(LogId(8)).is_none());
    }

    #[test]
    fn a_node_speaks_only_for_its_own_replicas() {
        let mut nodes = BTreeMap::new();
        let report = NodeReportResponse {
            replicas: vec![replica(7, 2, 9, Some(2), 5)],
            ..NodeReportResponse::default()
        };
        nodes.insert(NodeId(1), Some(report));
        assert!(ClusterView::new(nodes, &catalogue()).best(LogId(7)).is_none());
    }

    #[test]
    fn silence_and_troubles_reach_health() {
        let troubles =
            [("disk_full", false), (INSECURE, true), ("disk_slow", true)].map(|(code, warning)| {
                NodeTrouble { code: code.into(), warning, ..NodeTrouble::default() }
            });
        let report =
            NodeReportResponse { troubles: troubles.into(), ..NodeReportResponse::default() };
        let nodes = BTreeMap::from([(NodeId(1), Some(report)), (NodeId(2), None)]);
        let catalogue = catalogue();
        let health = ClusterView::new(nodes, &catalogue).health(&catalogue);
        let codes: Vec<&str> = health.reasons.iter().map(|r| r.code.as_str()).collect();
        assert!(
            codes.contains(&"disk_full")
                && !codes.contains(&INSECURE)
                && !codes.contains(&"disk_slow"),
            "{codes:?}"
        );
        assert_eq!(
            codes.iter().filter(|c| **c == "node_down").count(),
            2,
            "2 and 3 don't answer: {codes:?}"
        );
        let warned: Vec<&str> = health.warnings.iter().map(|w| w.code.as_str()).collect();
        assert_eq!(warned, [INSECURE, "disk_slow"]);
    }
}
