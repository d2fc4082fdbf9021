//! Writes the index to its files in time, and erases from them what compaction has removed from the
//! logs.

use super::replicas_of_tables;
use crate::state::context::NodeContext;
use dlog_core::{Offset, ReplicaId};
use dlog_storage::state_store::key_index::KeyIndex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A crash loses no more of the index than the changes of this time.
const FLUSH_EVERY: Duration = Duration::from_secs(60);
/// The least time between two rewrites of a replica's files. It is well within the manual's 15
/// minutes.
const ERASE_EVERY: Duration = Duration::from_secs(300);

/// Runs while the index is open.
pub async fn run(context: Arc<NodeContext>) {
    // How far each log was compacted at its last rewrite, and when that was.
    let mut erased = BTreeMap::<ReplicaId, (Offset, Instant)>::new();
    let mut flushed_at = Instant::now();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if context.shards.iter().any(|shard| shard.disk_health.state().space.is_full()) {
            continue;
        }
        if flushed_at.elapsed() >= FLUSH_EVERY {
            context.tables.with(KeyIndex::flush).await;
            flushed_at = Instant::now();
        }
        let replicas = replicas_of_tables(&context, &context.catalogue());
        erased.retain(|replica, _| replicas.contains_key(replica));
        for handle in replicas.into_values().flatten() {
            let replica = handle.replica;
            let compacted_to = handle.compacted().to;
            let is_indexed =
                handle.indexed.borrow().is_some_and(|coverage| coverage.indexed_to >= compacted_to);
            let is_due = match erased.get(&replica) {
                Some((to, at)) => compacted_to > *to && at.elapsed() >= ERASE_EVERY,
                None => compacted_to > Offset::ZERO,
            };
            if is_due && is_indexed {
                context.tables.with(move |index| index.erase(replica)).await;
                erased.insert(replica, (compacted_to, Instant::now()));
            }
        }
    }
}
