//! The cluster's health, computed from the catalogue and the nodes' reports. Each reason against it
//! has a detail and the next step for the operator.
//!
//! A cluster is healthy if there is no reason against it. Warnings are reported too, but don't make
//! it unhealthy.

mod leaving;
mod lost_majority;
mod moves;
mod partitions;
mod racks;
mod topics;

use crate::catalogue::{Catalogue, NodeInfo};
use crate::level::LEVEL_BEFORE;
use crate::migration::{self, Obstacle};
use crate::quorum::majority;
use dlog_core::limits::voter_count;
use dlog_core::text;
use dlog_core::{LogId, NodeId, Offset, ReplicaId, Term};
use lost_majority::LostMajority;
use std::collections::{BTreeMap, BTreeSet};

/// The most reasons that are listed for one code. If there are more, one further reason says how
/// many aren't shown.
pub const REASONS_PER_CODE_MAX: usize = 20;

/// A node's report about itself, or the fact that it doesn't answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// Whether it answered in time. If not, all other fields are empty.
    pub alive: bool,
    /// The version of its software.
    pub version: String,
    /// The greatest level of the catalogue that it supports.
    pub level: u32,
    /// Its replicas, including that of group 0.
    pub replicas: Vec<ReplicaReport>,
    /// Its own problems, such as a full disk, a retired replica or damaged data.
    pub problems: Vec<Reason>,
    /// Conditions that may become problems, such as a disk that is nearly full or ports that are
    /// open to all networks.
    pub warnings: Vec<Reason>,
}

/// A node's report about one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    pub replica: ReplicaId,
    pub log: LogId,
    pub term: Term,
    /// The leader in that term, as far as the replica knows.
    pub leader: Option<ReplicaId>,
    pub high_watermark: Offset,
    /// A leader's view of its voters; empty from others.
    pub voters: Vec<ReplicaId>,
    /// A leader's view of its learners; empty from others.
    pub learners: Vec<ReplicaId>,
    /// A leader's view of the voters in sync, including itself; empty from others.
    pub in_sync: Vec<ReplicaId>,
    /// Whether a change of membership is running, as the leader knows it; `false` from others.
    pub changing: bool,
    /// The replicas for which that change waits; empty from others.
    pub waits_for: Vec<ReplicaId>,
}

/// One reason why the cluster isn't healthy, or one warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// A stable word in snake_case.
    pub code: String,
    /// The subject: a node's name, `topic/partition`, or `group 0`.
    pub subject: String,
    /// What is wrong.
    pub detail: String,
    /// What to do next.
    pub next: String,
}

impl Reason {
    /// A reason.
    pub fn new(
        code: impl Into<String>,
        subject: impl Into<String>,
        detail: impl Into<String>,
        next: impl Into<String>,
    ) -> Reason {
        Reason {
            code: code.into(),
            subject: subject.into(),
            detail: detail.into(),
            next: next.into(),
        }
    }
}

/// A node's part in group 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// It leads group 0.
    Leader,
    /// It votes there.
    Voter,
    /// It only follows.
    Learner,
    /// No leader has reported.
    Unknown,
}

impl NodeRole {
    /// The role's name.
    pub const fn name(self) -> &'static str {
        match self {
            NodeRole::Leader => "leader",
            NodeRole::Voter => "voter",
            NodeRole::Learner => "learner",
            NodeRole::Unknown => "unknown",
        }
    }
}

/// The health of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeHealth {
    pub name: String,
    /// Its id.
    pub node: NodeId,
    /// Whether it answered.
    pub alive: bool,
    /// Its part in group 0.
    pub role: NodeRole,
    /// Its address for clients; empty if it never registered.
    pub address: String,
    pub rack: Option<String>,
    /// The version of its software, from its report or else from its registration.
    pub version: String,
}

/// The numbers of partitions by condition. A partition without a leader also counts as
/// under-replicated, since only a leader knows which replicas are in sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// All partitions of all topics.
    pub total: usize,
    /// Partitions without a leader.
    pub without_leader: usize,
    /// Partitions with fewer voters in sync than their topic has replicas.
    pub under_replicated: usize,
}

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The reasons why the cluster isn't healthy: first about nodes, then about group 0, then about
    /// partitions.
    pub reasons: Vec<Reason>,
    /// Conditions that an operator should know, but that don't make the cluster unhealthy.
    pub warnings: Vec<Reason>,
    /// All nodes, by id.
    pub nodes: Vec<NodeHealth>,
    pub partitions: PartitionCounts,
}

impl Health {
    /// Whether there is no reason against it.
    pub fn is_healthy(&self) -> bool {
        self.reasons.is_empty()
    }
}

/// The leader of one log, as found in the reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership<'a> {
    /// The leader.
    pub leader: ReplicaId,
    /// Its report.
    pub report: &'a ReplicaReport,
}

/// The leaders of all logs for which one was reported. If several replicas report that they lead,
/// the one with the highest term counts. If a majority of that leader's voters report a higher
/// term, the leader has been replaced and doesn't count.
pub fn leaders<'a>(reports: &'a BTreeMap<NodeId, NodeReport>) -> BTreeMap<LogId, Leadership<'a>> {
    let mut by_log: BTreeMap<LogId, Vec<&ReplicaReport>> = BTreeMap::new();
    for report in reports.values().filter(|report| report.alive) {
        report
            .replicas
            .iter()
            .for_each(|replica| by_log.entry(replica.log).or_default().push(replica));
    }
    by_log.into_iter().filter_map(|(log, replicas)| Some((log, leader_of(&replicas)?))).collect()
}

fn leader_of<'a>(replicas: &[&'a ReplicaReport]) -> Option<Leadership<'a>> {
    let claims = replicas.iter().filter(|report| report.leader == Some(report.replica));
    let report = *claims.max_by_key(|report| report.term)?;
    let beyond = |voter: &&ReplicaId| {
        replicas.iter().any(|other| other.replica == **voter && other.term > report.term)
    };
    let contradicted = report.voters.iter().filter(beyond).count();
    let is_past = contradicted >= majority(report.voters.len());
    (!is_past).then_some(Leadership { leader: report.replica, report })
}

/// Computes the cluster's health. A node without a report counts as not alive.
pub fn health(catalogue: &Catalogue, reports: &BTreeMap<NodeId, NodeReport>) -> Health {
    let leaders = leaders(reports);
    let group_zero = leaders.get(&LogId::GROUP_ZERO);
    let mut reasons = Reasons::default();
    check_migration(catalogue, reports, &mut reasons);
    let mut nodes = Vec::new();
    for info in catalogue.nodes() {
        let report = reports.get(&info.node).filter(|report| report.alive);
        let version = report.map_or(&info.version, |report| &report.version);
        nodes.push(NodeHealth {
            name: info.name.clone(),
            node: info.node,
            alive: report.is_some(),
            role: role(info.node, group_zero),
            address: info.client_address.clone(),
            rack: info.rack.clone(),
            version: version.clone(),
        });
        check_node(info, report, &mut reasons);
    }
    check_group_zero(catalogue, reports, group_zero, &mut reasons);
    leaving::check(catalogue, reports, &mut reasons);
    let mut lost = LostMajority::new(catalogue, reports, group_zero.is_some());
    let partitions = partitions::check(catalogue, reports, &leaders, &mut lost, &mut reasons);
    lost.add_to(&mut reasons);
    let mut warnings = warnings(catalogue, &nodes, reports);
    warnings.extend(leaving::drained(catalogue));
    warnings.extend(racks::crowded(catalogue));
    warnings.extend(topics::not_compacted(catalogue));
    warnings.extend(topics::inactive_settings(catalogue));
    warnings.extend(topics::single_replica(catalogue));
    Health { reasons: reasons.finish(), warnings, nodes, partitions }
}

/// It comes first, since it explains why no partition has a leader.
fn check_migration(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    reasons: &mut Reasons,
) {
    if !catalogue.needs_migration() {
        return;
    }
    let levels = reports.iter().map(|(node, report)| (*node, report.alive.then_some(report.level)));
    let Obstacle { detail, next } = match migration::check(catalogue, &levels.collect()) {
        Err(obstacle) => obstacle,
        Ok(()) => Obstacle {
            detail: "nothing is in the way".to_owned(),
            next: "wait a moment: dlog cluster health --wait".to_owned(),
        },
    };
    let detail = format!(
        "nodes of this version serve no client until the cluster is at feature level \
         {LEVEL_BEFORE}; {detail}"
    );
    reasons.add(Reason::new("migration_waiting", "cluster", detail, next));
}

fn role(node: NodeId, group_zero: Option<&Leadership<'_>>) -> NodeRole {
    let Some(leadership) = group_zero else { return NodeRole::Unknown };
    let on_node = |replicas: &[ReplicaId]| replicas.iter().any(|replica| replica.node() == node);
    if leadership.leader.node() == node {
        NodeRole::Leader
    } else if on_node(&leadership.report.voters) {
        NodeRole::Voter
    } else if on_node(&leadership.report.learners) {
        NodeRole::Learner
    } else {
        NodeRole::Unknown
    }
}

fn check_node(info: &NodeInfo, report: Option<&NodeReport>, reasons: &mut Reasons) {
    let name = info.name.as_str();
    let Some(report) = report else {
        if info.is_awaited {
            let detail = "the node was admitted to the cluster but hasn't connected yet";
            let next = format!(
                "wait, or start it again with the same flags (dlog serve {} --join …); if it will \
                 never join: {}",
                text::flag("--name", name),
                text::command("dlog node remove", &[name], "--force")
            );
            reasons.add(Reason::new("node_joining", name, detail, next));
            return;
        }
        let detail = if info.is_registered() {
            format!("the node does not answer at {}", info.peer_address)
        } else {
            "the node is part of the cluster but has never registered".to_owned()
        };
        let named = text::flag("--name", name);
        let next = format!(
            "if it doesn't run, start it again (dlog serve {named} with all its usual settings); \
             otherwise check its log and its network"
        );
        reasons.add(Reason::new("node_down", name, detail, next));
        return;
    };
    if !info.is_registered() {
        let next = "wait a moment; if it persists, check the node's log";
        reasons.add(Reason::new(
            "node_not_registered",
            name,
            "the node answers but has not registered yet",
            next,
        ));
    }
    for problem in &report.problems {
        // Both ends of a link report it.
        if !reasons.reasons.contains(problem) {
            reasons.add(problem.clone());
        }
    }
}

fn check_group_zero(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    leadership: Option<&Leadership<'_>>,
    reasons: &mut Reasons,
) {
    const SUBJECT: &str = "group 0";
    let nodes = catalogue.nodes().filter(|info| info.takes_replicas()).count();
    let Some(Leadership { report, .. }) = leadership else {
        reasons.add(without_quorum(catalogue, reports, SUBJECT));
        return;
    };
    if catalogue.nodes().next().is_none() {
        let detail = "the node that answers doesn't know the cluster's nodes yet";
        reasons.add(Reason::new(
            "metadata_not_loaded",
            SUBJECT,
            detail,
            "wait a moment: dlog cluster health --wait",
        ));
        return;
    }
    let voters: BTreeSet<ReplicaId> = report.voters.iter().copied().collect();
    let in_sync = report.in_sync.iter().filter(|replica| voters.contains(replica)).count();
    let wanted = voter_count(nodes).max(voters.len());
    if in_sync < wanted {
        let detail = format!("{in_sync} of {wanted} voters of the metadata group are in sync");
        let next = "wait if a node has just started, else deal with the nodes and links above; see \
                    dlog cluster status";
        reasons.add(Reason::new("metadata_under_replicated", SUBJECT, detail, next));
    }
    if report.changing {
        let detail = "the voters of the metadata group are changing".to_owned();
        reasons.add(moves::reason(catalogue, reports, report, SUBJECT.to_owned(), detail));
    }
}

/// The reason if the metadata group has no leader: its missing voters, as far as this node's
/// catalogue knows them.
fn without_quorum(
    catalogue: &Catalogue,
    reports: &BTreeMap<NodeId, NodeReport>,
    subject: &str,
) -> Reason {
    let voters = &catalogue.metadata_voters().intended;
    let is_down = |node: &&NodeId| !reports.get(node).is_some_and(|report| report.alive);
    let down: Vec<String> =
        voters.iter().filter(is_down).map(|node| catalogue.node_name(*node)).collect();
    let up = voters.len() - down.len();
    let mut detail =
        "the metadata group has no leader: topics can't be created or changed".to_owned();
    // A node that never had the catalogue doesn't know the voters.
    if !voters.is_empty() {
        detail += &format!("; {up} of its {} voters answer", voters.len());
    }
    let next = if down.is_empty() || up >= majority(voters.len()) {
        "wait for an election (dlog cluster health --wait); if it persists, check the logs of its \
         nodes"
            .to_owned()
    } else {
        format!(
            "start {} again, or repair the network: a majority of the voters must be up",
            down.join(", ")
        )
    };
    Reason::new("metadata_without_leader", subject, detail, next)
}

fn warnings(
    catalogue: &Catalogue,
    nodes: &[NodeHealth],
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<Reason> {
    let mut warnings = Vec::new();
    let alive = || nodes.iter().filter(|node| node.alive);
    let versions: BTreeSet<&str> = alive().map(|node| node.version.as_str()).collect();
    if versions.len() > 1 {
        let detail = format!(
            "the nodes run {} versions: {}",
            versions.len(),
            Vec::from_iter(versions).join(", ")
        );
        warnings.push(Reason::new(
            "versions_differ",
            "cluster",
            detail,
            "continue the upgrade: start the same version on every node",
        ));
    }
    let newest = reports.values().map(|report| report.level).max().unwrap_or_default();
    if !nodes.is_empty() && newest > catalogue.level() && !catalogue.needs_migration() {
        let detail = "a rollback to the previous version is still possible, and features that need \
                      new formats are refused";
        let next = "once every node runs the new version and you don't plan to roll back: dlog \
                    cluster finish-upgrade";
        warnings.push(Reason::new("upgrade_unfinished", "cluster", detail, next));
    }
    // Several nodes may report the same about a third.
    let mut seen = BTreeSet::new();
    let reported = alive().filter_map(|node| reports.get(&node.node)).flat_map(|it| &it.warnings);
    warnings
        .extend(reported.filter(|it| seen.insert((&it.code, &it.subject, &it.detail))).cloned());
    warnings
}

/// Reasons in order, with a limit for each code, so that one cause doesn't hide the others.
#[derive(Default)]
struct Reasons {
    reasons: Vec<Reason>,
    counts: BTreeMap<String, usize>,
}

impl Reasons {
    fn add(&mut self, reason: Reason) {
        let count = self.counts.entry(reason.code.clone()).or_default();
        *count += 1;
        if *count <= REASONS_PER_CODE_MAX {
            self.reasons.push(reason);
        }
    }

    fn finish(mut self) -> Vec<Reason> {
        for (code, count) in self.counts {
            if let Some(more) = count.checked_sub(REASONS_PER_CODE_MAX).filter(|&more| more > 0) {
                let detail = format!("{more} more of these are not shown");
                self.reasons.push(Reason::new(code, "more", detail, "deal with those above first"));
            }
        }
        self.reasons
    }
}

#[cfg(test)]
mod tests;
