//! Moves replicas and leaderships according to the nodes' states and their load. If this node leads
//! group 0, it asks all others for their state and carries out the planner's next steps.

use super::leads_here;
use super::registration::command;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::{NodeId, PartitionIndex, TopicId};
use dlog_protocol::v1::NodeReportRequest;
use dlog_replication::level::LEVEL_OF_SHARES;
use dlog_replication::planner::{self, Seen};
use dlog_replication::{Catalogue, CommandBody, CommandOutcome};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// How often the node checks even if the catalogue hasn't changed, since nodes come and go without
/// a change there.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Pause after a change. Changes often come together, and each check asks every node.
const SETTLE: Duration = Duration::from_millis(200);
/// A check looks at all partitions. After one that found nothing to do, the pause is at least this
/// many times as long as it took.
const PAUSE_PER_CHECK: u32 = 50;
/// A node that has been unreachable for this time no longer gets the replicas that are moving to
/// it. A restart takes less.
const AWAY_AFTER: Duration = Duration::from_secs(60);
/// How often the nodes are asked for their bytes while nothing moves.
const BYTES_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout of one attempt. The next check retries.
const TIMEOUT: Duration = Duration::from_secs(5);
const _: () = assert!(CHECK_INTERVAL.as_secs() * 5 < AWAY_AFTER.as_secs());

/// Runs until the node stops.
pub async fn keep_placed(context: Arc<NodeContext>) {
    let mut changes = context.catalogue.clone();
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut silences = Silences::default();
    let mut bytes_due = Instant::now();
    let mut busy_at = None;
    // The index of the last catalogue that was checked, if it was settled.
    let mut settled_at = None;
    let mut pause = SETTLE;
    while !context.is_stopping() {
        tokio::select! {
            _ = checks.tick() => {}
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                tokio::time::sleep(pause).await;
            }
        }
        let catalogue = Arc::clone(&changes.borrow_and_update());
        if !leads_here(&context) {
            silences = Silences::default();
            continue;
        }
        if settled_at != Some(catalogue.applied()) {
            let began = Instant::now();
            settled_at = is_settled(&catalogue).then(|| catalogue.applied());
            pause = match settled_at {
                Some(_) => (began.elapsed() * PAUSE_PER_CHECK).clamp(SETTLE, CHECK_INTERVAL),
                None => SETTLE,
            };
        }
        if settled_at.is_some() {
            let was_busy = busy_at.is_some_and(|at: Instant| at.elapsed() < BYTES_INTERVAL);
            if Instant::now() < bytes_due && !was_busy {
                continue;
            }
            bytes_due = Instant::now() + BYTES_INTERVAL;
            if !may_move_bytes(&catalogue) {
                continue;
            }
        }
        let reports = report::gather(&context, &NodeReportRequest::default()).await;
        let view = ClusterView::new(reports, &catalogue);
        let away = silences.update(&catalogue, &view.alive(), Instant::now());
        let steps = planner::next_steps(&catalogue, &view.seen(away));
        if !steps.is_empty() {
            // A new replica needs a moment to count as in sync, so one look would be too few.
            busy_at = Some(Instant::now());
        }
        for step in steps {
            take(&context, step).await;
        }
    }
}

/// Whether the planner would do nothing even in a healthy cluster, unless for the nodes' bytes.
fn is_settled(catalogue: &Catalogue) -> bool {
    let is_idle = catalogue.partitions().all(|partition| partition.is_confirmed());
    is_idle && planner::next_steps(catalogue, &Seen::well(catalogue)).is_empty()
}

/// Whether some partition has a node that it could move to.
fn may_move_bytes(catalogue: &Catalogue) -> bool {
    let nodes = catalogue.nodes().len();
    catalogue.level() >= LEVEL_OF_SHARES
        && catalogue.partitions().any(|it| !it.chosen && it.intended.len() < nodes)
}

async fn take(context: &NodeContext, step: CommandBody) {
    tracing::debug!(?step, "the placement changes");
    let names = &context.replicas.names;
    match &step {
        CommandBody::Rearrange(step) => {
            let topic = TopicId(step.topic);
            let index = PartitionIndex(step.partition);
            if let Some(partition) = context.catalogue().partition(topic, index) {
                context.grouped_log.note(
                    "moving replicas or leadership of partitions to other nodes",
                    names.of_log(partition.log),
                );
            }
        }
        CommandBody::SetNodeState(step) => {
            tracing::info!(
                node = names.of_node(NodeId(step.node)),
                "removed a decommissioned node, which has no replicas left"
            );
        }
        _ => {}
    }
    match context.group_zero.execute(&command(step), TIMEOUT).await {
        Ok(CommandOutcome::Rejected(rejection)) => {
            tracing::debug!(%rejection, "a placement change was rejected")
        }
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "a placement change failed; it will be retried"),
    }
}

/// Since when each node has been unreachable, as observed by the current leader.
#[derive(Default)]
struct Silences(BTreeMap<NodeId, Instant>);

impl Silences {
    /// Updates the times, and returns the nodes that have been unreachable for too long.
    fn update(
        &mut self,
        catalogue: &Catalogue,
        alive: &BTreeSet<NodeId>,
        now: Instant,
    ) -> BTreeSet<NodeId> {
        self.0.retain(|node, _| !alive.contains(node));
        let silent = catalogue.nodes().map(|info| info.node).filter(|node| !alive.contains(node));
        let since = |node: &NodeId, silences: &mut BTreeMap<NodeId, Instant>| {
            *silences.entry(*node).or_insert(now)
        };
        silent.filter(|node| now.duration_since(since(node, &mut self.0)) >= AWAY_AFTER).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, catalogue};
    use dlog_replication::{NodeState, SetNodeState};

    #[test]
    fn a_node_is_away_when_it_was_silent_for_long() {
        let (catalogue, began) = (catalogue(), Instant::now());
        let mut silences = Silences::default();
        let alive = |nodes: &[u32]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        assert!(silences.update(&catalogue, &alive(&[1, 2]), began).is_empty());
        assert!(silences.update(&catalogue, &alive(&[1, 2, 3]), began + AWAY_AFTER / 2).is_empty());
        assert!(
            silences.update(&catalogue, &alive(&[1, 2]), began + AWAY_AFTER).is_empty(),
            "it begins anew"
        );
        assert_eq!(
            silences.update(&catalogue, &alive(&[1, 2]), began + AWAY_AFTER * 2),
            alive(&[3])
        );
    }

    #[test]
    fn nobody_is_asked_while_all_is_in_its_place() {
        let mut catalogue = catalogue();
        assert!(is_settled(&catalogue));
        let state = NodeState::Removed.number();
        apply(
            &mut catalogue,
            CommandBody::SetNodeState(SetNodeState { node: 3, state, from: None, lost: true }),
        );
        assert!(is_settled(&catalogue), "nobody could take what it held");
        let register = dlog_replication::RegisterNode {
            node: 4,
            name: "n4".into(),
            client_address: "n4:1".into(),
            peer_address: "n4:2".into(),
            version: "0".into(),
            shards: 1,
            boot: 1,
            ..Default::default()
        };
        apply(&mut catalogue, CommandBody::RegisterNode(register));
        assert!(!is_settled(&catalogue));
    }
}
