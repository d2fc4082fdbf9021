//! Decides whether a Kafka producer that a partition doesn't know may begin with any sequence
//! number.
//!
//! It usually may: the partition has forgotten it, or it has outlived an earlier topic or cluster.
//! But just after an election, its first batch may still be on the way to the old leader. The
//! second one would then shut the first out. So it waits, if nothing else can explain its sequence
//! number.

use crate::state::context::NodeContext;
use dlog_core::batch::ProducerSequence;
use dlog_core::limits::PRODUCERS_PER_PARTITION_MAX;
use dlog_core::{LogId, LogIndex, Term};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_node_runtime::shard::shard_of;
use std::time::Duration;

/// Clients give up a request to the old leader within this time. After it, a batch that hasn't come
/// never will, as when its producer has dropped it.
const FIRST_BATCH_WITHIN: Duration = Duration::from_secs(65);

/// Whether the batch must wait for an earlier one, should the log not know its producer.
pub fn awaits_first_batch(context: &NodeContext, log: LogId, batch: ProducerSequence) -> bool {
    let Some(replica) = context.replicas.get(log) else { return false };
    if batch.base_sequence == 0 {
        return false;
    }
    let term = replica.progress().term;
    // The first term has no earlier leader.
    term > Term(1)
        && replica.note_term(term).elapsed() < FIRST_BATCH_WITHIN
        && context.catalogue().has_had_all_batches(log, batch.id)
        && !may_have_forgotten(context, &replica)
}

/// Whether a producer may have expired, or have been pushed out of a full table.
fn may_have_forgotten(context: &NodeContext, replica: &ReplicaHandle) -> bool {
    let expiry = context.catalogue().expirations().of_producers();
    let now = context.clock.now();
    let expired = context
        .replicas
        .timers
        .lock()
        .replicas
        .get(&replica.replica.0)
        .map(|it| it.producers.before(expiry, now));
    let shard = &context.shards[shard_of(replica.replica, context.shards.len())];
    let known = shard
        .status
        .lock()
        .expect("no holder panics")
        .get(&replica.replica)
        .map(|status| status.producers);
    expired.map(LogIndex) > Some(LogIndex::ZERO) || known >= Some(PRODUCERS_PER_PARTITION_MAX)
}
