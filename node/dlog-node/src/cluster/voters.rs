//! Keeps group 0's voters healthy. If this node leads group 0, it watches the other replicas, and
//! replaces a voter that has been lost for long by one that is in sync.

use super::registration::command;
use crate::state::context::NodeContext;
use dlog_consensus::{Role, Status};
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::shard::shard_of;
use dlog_replication::voters::{Observed, improve};
use dlog_replication::{CommandBody, CommandOutcome};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// How often the node checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A voter that was out of sync for this time is lost. It is far longer than the restart of a
/// machine, so a short absence never changes the voters.
const LOST_AFTER: Duration = Duration::from_secs(300);
/// The timeout of one attempt. The next check retries.
const TIMEOUT: Duration = Duration::from_secs(5);
const _: () = assert!(CHECK_INTERVAL.as_secs() * 10 < LOST_AFTER.as_secs());

/// Runs until the node stops.
pub async fn keep_healthy(context: Arc<NodeContext>) {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut absences = Absences::default();
    let mut changes = context.catalogue.clone();
    while !context.is_stopping() {
        tokio::select! {
            _ = checks.tick() => {}
            // The last change may have been confirmed, or a node may be leaving.
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
        let Some(status) = led_here(&context) else {
            absences.forget();
            continue;
        };
        let observed = absences.update(&status, Instant::now());
        let Some(set) = improve(&context.catalogue(), &observed) else { continue };
        let name = |node| context.replicas.names.of_node(node);
        let voters =
            set.nodes.iter().map(|node| name(NodeId(*node))).collect::<Vec<_>>().join(", ");
        let lost = observed.lost.iter().map(|node| name(*node)).collect::<Vec<_>>().join(", ");
        tracing::info!(voters, lost, "changing the voters of the metadata group");
        let command = command(CommandBody::SetMetadataVoters(set));
        match context.group_zero.execute(&command, TIMEOUT).await {
            Ok(CommandOutcome::Rejected(rejection)) => {
                tracing::debug!(%rejection, "a change of voters was rejected")
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "a change of voters failed; it will be retried"),
        }
    }
}

/// Group 0's replica here, if it leads.
fn led_here(context: &NodeContext) -> Option<Status> {
    let replica = context.replicas.get(LogId::GROUP_ZERO)?.replica;
    let shard = &context.shards[shard_of(replica, context.shards.len())];
    let statuses = shard.status.lock().expect("no holder panics");
    statuses.get(&replica).filter(|status| status.progress.role == Role::Leader).cloned()
}

/// Since when each node has been out of sync, as observed by the current leader.
#[derive(Default)]
struct Absences(BTreeMap<NodeId, Instant>);

impl Absences {
    fn forget(&mut self) {
        self.0.clear();
    }

    fn update(&mut self, status: &Status, now: Instant) -> Observed {
        let mut observed = Observed::default();
        for peer in &status.peers {
            let node = peer.replica.node();
            if peer.in_sync || peer.replica == status.replica {
                self.0.remove(&node);
                observed.fit.insert(node);
            } else if now.duration_since(*self.0.entry(node).or_insert(now)) >= LOST_AFTER {
                observed.lost.insert(node);
            }
        }
        observed
    }
}
