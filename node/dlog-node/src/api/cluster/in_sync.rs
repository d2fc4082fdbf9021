//! Says which replicas of a partition are in sync and which are offline, cheaply enough for every
//! metadata request.
//!
//! Only a leader knows who is in sync. So this node asks the leaders' nodes for the exceptions: the
//! logs in which a voter lags. A healthy cluster has none, however many partitions it has.

use super::metadata::Leaders;
use crate::cluster::report;
use crate::state::context::NodeContext;
use dlog_core::{LogId, NodeId, ReplicaId, Term};
use dlog_protocol::v1::{NodeReportRequest, ReplicaReport};
use dlog_replication::catalogue::PartitionInfo;
use dlog_replication::{Catalogue, leadership};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// For this long, all requests share a node's answer.
const AGE_MAX: Duration = Duration::from_secs(1);
/// The longest wait for a node's answer. A later one serves the next requests.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// For this long after a node has failed to answer, no request waits for it.
const SILENCE: Duration = Duration::from_secs(10);

/// The logs of one node in which a voter lags, each with its term and the replicas in sync.
type Lagging = BTreeMap<LogId, (Term, Vec<ReplicaId>)>;

/// The last answer of one node.
#[derive(Default)]
struct Answer {
    lagging: Arc<Lagging>,
    /// When the last call ended.
    at: Option<Instant>,
    has_failed: bool,
    /// While a call is under way: until when requests wait for it.
    awaited_until: Option<Instant>,
}

impl Answer {
    /// Notes the beginning of a call, if one is due.
    fn begin(&mut self, now: Instant) -> bool {
        let is_within = |age| self.at.is_some_and(|at| now.duration_since(at) <= age);
        let is_due = self.awaited_until.is_none() && !is_within(AGE_MAX);
        if is_due {
            self.awaited_until =
                Some(if self.has_failed && is_within(SILENCE) { now } else { now + WAIT_MAX });
        }
        is_due
    }
}

/// The nodes' answers. A node is asked only when a request needs it.
#[derive(Default)]
pub(super) struct Answers(Mutex<BTreeMap<NodeId, watch::Sender<Answer>>>);

impl Answers {
    /// Asks these nodes in parallel, unless their answers are recent.
    async fn of(
        &self,
        context: &Arc<NodeContext>,
        nodes: BTreeSet<NodeId>,
    ) -> BTreeMap<NodeId, Arc<Lagging>> {
        let asked: Vec<_> =
            nodes.into_iter().map(|node| (node, self.refresh(context, node))).collect();
        let mut found = BTreeMap::new();
        for (node, mut answer) in asked {
            let awaited_until = answer.borrow().awaited_until;
            if let Some(deadline) = awaited_until.filter(|deadline| *deadline > Instant::now()) {
                let _ =
                    timeout_at(deadline, answer.wait_for(|answer| answer.awaited_until.is_none()))
                        .await;
            }
            found.insert(node, Arc::clone(&answer.borrow().lagging));
        }
        found
    }

    fn refresh(&self, context: &Arc<NodeContext>, node: NodeId) -> watch::Receiver<Answer> {
        let answer = self.0.lock().expect("no holder panics").entry(node).or_default().clone();
        let changes = answer.subscribe();
        if answer.send_if_modified(|answer| answer.begin(Instant::now())) {
            let context = Arc::clone(context);
            tokio::spawn(async move {
                let replicas = ask(&context, node).await;
                let has_failed = replicas.is_none();
                let lagging = Arc::new(lagging(replicas.unwrap_or_default()));
                answer.send_replace(Answer {
                    lagging,
                    at: Some(Instant::now()),
                    has_failed,
                    awaited_until: None,
                });
            });
        }
        changes
    }
}

async fn ask(context: &NodeContext, node: NodeId) -> Option<Vec<ReplicaReport>> {
    let request = NodeReportRequest { lagging_only: true, ..NodeReportRequest::default() };
    if node == context.node_id() {
        return Some(report::local_report(context, &request).await.replicas);
    }
    let report = report::ask(context, node, request).await.ok()?;
    (report.node_id == node.0).then_some(report.replicas)
}

fn lagging(replicas: Vec<ReplicaReport>) -> Lagging {
    // Only a leader lists replicas in sync.
    let lags = |report: &ReplicaReport| (1..report.voters.len()).contains(&report.in_sync.len());
    let entry = |report: ReplicaReport| {
        (
            LogId(report.log),
            (Term(report.term), report.in_sync.into_iter().map(ReplicaId).collect()),
        )
    };
    replicas.into_iter().filter(lags).map(entry).collect()
}

/// A partition's replicas, by their nodes.
#[derive(Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: Option<(NodeId, Term)>,
    /// As [`replica_nodes`] returns them.
    pub replicas: Vec<NodeId>,
    /// The leader and the replicas that keep up with it. Empty without a leader.
    pub in_sync: Vec<NodeId>,
    /// The replicas whose nodes this one doesn't hear from.
    pub offline: Vec<NodeId>,
}

/// The state of some topics' partitions.
pub struct Replication<'a> {
    leaders: Leaders<'a>,
    heard: BTreeSet<NodeId>,
    lagging: BTreeMap<NodeId, Arc<Lagging>>,
}

impl<'a> Replication<'a> {
    pub(super) async fn gather(
        context: &Arc<NodeContext>,
        answers: &Answers,
        leaders: Leaders<'a>,
        leading: BTreeSet<NodeId>,
    ) -> Replication<'a> {
        let others: Vec<NodeId> = context.catalogue().nodes().map(|info| info.node).collect();
        let heard: BTreeSet<NodeId> = others
            .into_iter()
            .filter(|node| context.may_be_up(*node))
            .chain([context.node_id()])
            .collect();
        let lagging = answers.of(context, &leading & &heard).await;
        Replication { leaders, heard, lagging }
    }

    pub fn of(&self, catalogue: &Catalogue, partition: &PartitionInfo) -> PartitionState {
        let leader = self.leaders.of(partition.log);
        let reported = leader.and_then(|(node, term)| {
            let (reported_term, in_sync) = self.lagging.get(&node)?.get(&partition.log)?;
            (*reported_term >= term).then_some(in_sync.as_slice())
        });
        state(catalogue, partition, leader, reported, &self.heard)
    }
}

/// `reported` are the replicas in sync, if the leader has said that some aren't.
fn state(
    catalogue: &Catalogue,
    partition: &PartitionInfo,
    leader: Option<(NodeId, Term)>,
    reported: Option<&[ReplicaId]>,
    heard: &BTreeSet<NodeId>,
) -> PartitionState {
    let replicas = replica_nodes(catalogue, partition);
    let leads = |node: NodeId| leader.is_some_and(|(leader, _)| leader == node);
    let keeps_up = |node: NodeId| {
        let in_sync = reported.unwrap_or(&partition.confirmed);
        leader.is_some()
            && heard.contains(&node)
            && in_sync.iter().any(|replica| replica.node() == node)
    };
    let in_sync = replicas.iter().copied().filter(|node| leads(*node) || keeps_up(*node)).collect();
    let offline =
        replicas.iter().copied().filter(|node| !leads(*node) && !heard.contains(node)).collect();
    PartitionState { leader, replicas, in_sync, offline }
}

/// The nodes that should hold a partition, beginning with the preferred leader. During a move,
/// those that it leaves follow.
pub fn replica_nodes(catalogue: &Catalogue, partition: &PartitionInfo) -> Vec<NodeId> {
    let preferred = leadership::preferred(catalogue, partition);
    let mut nodes: Vec<NodeId> = partition.intended.iter().map(|replica| replica.node()).collect();
    nodes.rotate_left(
        partition.intended.iter().position(|replica| *replica == preferred).unwrap_or(0),
    );
    let confirmed = partition.confirmed.iter().map(|replica| replica.node());
    nodes.extend(confirmed.filter(|node| partition.replica_on(*node).is_none()));
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    fn on(nodes: &[u32]) -> Vec<ReplicaId> {
        nodes.iter().map(|node| ReplicaId::new(NodeId(*node), 7)).collect()
    }

    fn partition(intended: &[u32], confirmed: &[u32], preferred: u32) -> PartitionInfo {
        let any = catalogue().partitions().next().expect("two partitions").clone();
        PartitionInfo {
            intended: on(intended),
            confirmed: on(confirmed),
            preferred: on(&[preferred])[0],
            ..any
        }
    }

    /// The replicas, those in sync, and those that are offline.
    fn lists(
        partition: &PartitionInfo,
        leader: Option<u32>,
        reported: Option<&[u32]>,
        heard: &[u32],
    ) -> [Vec<u32>; 3] {
        let (leader, heard) = (
            leader.map(|node| (NodeId(node), Term(1))),
            heard.iter().copied().map(NodeId).collect(),
        );
        let found = state(&catalogue(), partition, leader, reported.map(on).as_deref(), &heard);
        [found.replicas, found.in_sync, found.offline]
            .map(|nodes| nodes.into_iter().map(|node| node.0).collect())
    }

    #[test]
    fn a_replica_is_in_sync_if_it_is_heard_and_its_leader_has_no_complaint() {
        let (all, partition) = ([1, 2, 3], partition(&[1, 2, 3], &[1, 2, 3], 2));
        assert_eq!(lists(&partition, Some(1), None, &all), [vec![2, 3, 1], vec![2, 3, 1], vec![]]);
        assert_eq!(lists(&partition, Some(1), Some(&[1, 3]), &all)[1..], [vec![3, 1], vec![]]);
        assert_eq!(lists(&partition, Some(1), None, &[1, 2])[1..], [vec![2, 1], vec![3]]);
        assert_eq!(
            lists(&partition, Some(1), Some(&[2]), &[2, 3])[1..],
            [vec![2, 1], vec![]],
            "the leader always is"
        );
        assert_eq!(lists(&partition, None, None, &[2])[1..], [vec![], vec![3, 1]]);
    }

    #[test]
    fn a_move_lists_old_and_new_replicas_and_only_the_old_ones_in_sync() {
        let moving = partition(&[4, 1, 2], &[1, 2, 3], 4);
        assert_eq!(
            lists(&moving, Some(3), None, &[1, 2, 3, 4]),
            [vec![4, 1, 2, 3], vec![1, 2, 3], vec![]]
        );
    }

    #[test]
    fn of_a_full_report_only_the_exceptions_are_kept() {
        let report = |(log, in_sync): (u64, &[u64])| ReplicaReport {
            log,
            term: 4,
            voters: vec![1, 2, 3],
            in_sync: in_sync.to_vec(),
            ..ReplicaReport::default()
        };
        let reports = [(7, &[1, 2, 3][..]), (8, &[1, 3]), (9, &[])].map(report);
        assert_eq!(
            lagging(reports.into()),
            Lagging::from([(LogId(8), (Term(4), vec![ReplicaId(1), ReplicaId(3)]))])
        );
    }

    #[test]
    fn a_node_is_asked_once_a_second_and_a_silent_one_is_not_awaited() {
        let start = Instant::now();
        let ended = |has_failed| Answer { at: Some(start), has_failed, ..Answer::default() };
        let (mut answer, soon, late) = (ended(false), start + 2 * AGE_MAX, start + 2 * SILENCE);
        assert!(!answer.begin(start + AGE_MAX));
        assert!(answer.begin(soon) && !answer.begin(late), "one call at a time");
        assert_eq!(answer.awaited_until, Some(soon + WAIT_MAX));
        for (now, until) in [(soon, soon), (late, late + WAIT_MAX)] {
            let mut silent = ended(true);
            assert!(silent.begin(now));
            assert_eq!(silent.awaited_until, Some(until));
        }
    }
}
