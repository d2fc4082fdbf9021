//! Lets the partitions that are led here forget their silent producers, once group 0 has confirmed
//! the cluster's `producer.id.expiration.ms`.

use dlog_core::{LogId, LogIndex};
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_node_runtime::shard::replicas::Replicas;
use dlog_node_runtime::shard::replicas::deletions::Confirmed;
use dlog_replication::Catalogue;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;

/// What one search has found.
pub struct Sweep {
    /// The setting that it has used.
    pub expiry: Duration,
    /// For each log, the index at or below which a producer's last batch has expired.
    pub bounds: Vec<(LogId, LogIndex)>,
}

/// Runs until the searches end.
pub async fn run(replicas: &Replicas, mut sweeps: mpsc::Receiver<Sweep>) {
    // An idle log has the same bound in each sweep, and so needs no new confirmation.
    let mut confirmed: BTreeMap<LogId, Confirmed<LogIndex>> = BTreeMap::new();
    while let Some(Sweep { expiry, bounds }) = sweeps.recv().await {
        let mut new = BTreeMap::from_iter(bounds);
        confirmed.retain(|log, through| new.get(log) == Some(through.bound()));
        new.retain(|log, _| !confirmed.contains_key(log));
        if !new.is_empty() {
            let read = |catalogue: &Catalogue| Some(catalogue.expirations().of_producers());
            if let Ok(new) = replicas.confirm_unchanged(Vec::from_iter(new), expiry, read).await {
                confirmed.extend(new.each());
            }
        }
        for (log, through) in &confirmed {
            if let Some(handle) = replicas.get(*log) {
                handle.inbox.send(ShardMessage::ExpireProducers(handle.replica, through.clone()));
            }
        }
    }
}
