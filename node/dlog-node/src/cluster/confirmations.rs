//! Proposes the confirmations of local leaders to the catalogue, which then knows that a membership
//! change is complete.

use super::registration::command;
use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_node_runtime::shard::confirmation::Confirmation;
use dlog_replication::{CommandBody, CommandOutcome, ConfirmReplicas, Intent};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The capacity of the queue. Leaders repeat the confirmations that don't fit. Each has a few dozen
/// bytes.
pub const QUEUE_MAX: usize = 4096;
/// The most concurrent proposals, so that thousands of moving partitions don't overload the
/// metadata group.
const IN_FLIGHT_MAX: usize = 16;
/// The timeout of one proposal. The leader repeats a confirmation that fails.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Proposes the confirmations until the shards are gone.
pub async fn propose(context: Arc<NodeContext>, mut confirmations: mpsc::Receiver<Confirmation>) {
    let mut in_flight: JoinSet<LogId> = JoinSet::new();
    let mut logs: BTreeSet<LogId> = BTreeSet::new();
    loop {
        tokio::select! {
            Some(done) = in_flight.join_next() => {
                if let Ok(log) = done {
                    logs.remove(&log);
                }
            }
            next = confirmations.recv(), if in_flight.len() < IN_FLIGHT_MAX => {
                let Some(confirmation) = next else { return };
                let newest = Intent::of(&context.catalogue(), confirmation.log);
                let is_news = newest.is_some_and(|now| now.version == confirmation.intent && !now.confirmed);
                if is_news && logs.insert(confirmation.log) {
                    in_flight.spawn(confirm(Arc::clone(&context), confirmation));
                }
            }
        }
    }
}

async fn confirm(context: Arc<NodeContext>, confirmation: Confirmation) -> LogId {
    let Confirmation { log, intent, membership_index, membership } = confirmation;
    let body = CommandBody::ConfirmReplicas(ConfirmReplicas {
        log: log.0,
        intent: intent.0,
        membership: membership_index.0,
        voters: membership.voters.iter().map(|voter| voter.0).collect(),
    });
    let command = command(body);
    let partition = context.replicas.names.of_log(log);
    match context.group_zero.execute(&command, TIMEOUT).await {
        Ok(CommandOutcome::Rejected(rejection)) => {
            tracing::debug!(
                partition,
                %intent,
                %rejection,
                "the metadata group rejected a membership confirmation"
            );
        }
        Ok(_) => {
            context.grouped_log.note("partitions have moved to the requested nodes", partition)
        }
        Err(error) => {
            tracing::debug!(
                partition,
                %intent,
                %error,
                "a membership confirmation failed; it will be retried"
            );
        }
    }
    log
}
