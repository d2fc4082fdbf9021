//! A shard of a node, and the handle with which the rest of the node uses it.
//!
//! The three loops are implemented in [`dlog_shard`]. Each file named `…_thread` is a thread.
//! [`replicator`] is a state that a thread and a task share, and [`inbox`] has its messages.

pub mod apply;
pub mod committer_thread;
pub mod confirmation;
pub mod convert;
pub mod disk_health;
pub mod errands;
pub mod flusher_thread;
pub mod heartbeats;
pub mod inbox;
pub mod outbox;
mod queue;
pub mod read;
pub mod read_thread;
pub mod repair;
pub mod replicas;
pub mod replicator;
pub mod restore;
pub mod retention;
pub mod scrub;
mod stalls;
pub mod start;
pub mod sync_times;
pub mod synced;
pub mod throttle;

use disk_health::DiskHealth;
use dlog_core::ReplicaId;
use dlog_shard::CommitterMessage;
use inbox::{Inbox, ShardMessage};
use replicator::ShardStatus;
use std::sync::Arc;
use std::time::Duration;
use sync_times::SyncTimes;
use tokio::sync::oneshot;

/// The longest wait for a new status of all replicas. For a shard that is busier than that, the
/// last status is used.
const CHECK_TIMEOUT: Duration = Duration::from_millis(300);

/// The handle of one shard, for services.
#[derive(Clone)]
pub struct ShardHandle {
    pub inbox: Inbox,
    /// The status of its replicas, at most a second old. [`ShardHandle::refresh_status`] updates
    /// it.
    pub status: ShardStatus,
    /// The queue of its committer.
    pub disk: std::sync::mpsc::Sender<CommitterMessage>,
    /// Its journal's sync times.
    pub sync_times: Arc<SyncTimes>,
    /// The state of its disk.
    pub disk_health: Arc<DiskHealth>,
}

impl ShardHandle {
    /// Updates `status`, and waits until that is done, at most [`CHECK_TIMEOUT`].
    pub async fn refresh_status(&self) {
        self.refresh_status_of(None).await;
    }

    /// As [`ShardHandle::refresh_status`], but only for these replicas if some are given.
    pub async fn refresh_status_of(&self, only: Option<Vec<ReplicaId>>) {
        let (done, looked) = oneshot::channel();
        self.inbox.send(ShardMessage::RefreshStatus { only, done });
        let _ = tokio::time::timeout(CHECK_TIMEOUT, looked).await;
    }
}

/// The share of its usual rate that background work may have on the disk of these shards.
pub fn background_share(shards: &[ShardHandle]) -> f64 {
    shards.iter().map(|shard| shard.disk_health.load().background).fold(1.0, f64::min)
}

pub use dlog_shard::shard_of;
