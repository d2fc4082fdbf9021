//! What the rest of the node asks a partition's replica about transactions.

use super::ReplicaHandle;
use crate::base::clock::wall_clock;
use crate::base::errors::shutting_down;
use crate::shard::inbox::ShardMessage;
use dlog_consensus::{OpenTransaction, ProducerStatus};
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::{AbortIndex, CheckId, Marker};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The pause before a replica is asked again that has yet to apply what it has written.
const APPLIED_SOON: Duration = Duration::from_millis(1);

impl ReplicaHandle {
    /// The aborted transactions. They are complete below every last stable offset that
    /// [`ReplicaHandle::progress`] has returned before.
    pub fn aborts(&self) -> Arc<AbortIndex> {
        Arc::clone(&self.aborts.lock().expect("no holder panics"))
    }

    pub(crate) fn set_aborts(&self, aborts: Arc<AbortIndex>) {
        *self.aborts.lock().expect("no holder panics") = aborts;
    }

    /// See [`AbortIndex::hidden_below`].
    pub fn hidden_below(&self, log_start: Offset) -> u64 {
        self.aborts().hidden_below(log_start)
    }

    /// Whether a record was deleted that a reader at `next` has yet to read.
    pub fn has_lost(&self, next: Offset, log_start: Offset) -> bool {
        next < log_start && log_start.since(next) > self.hidden_below(log_start)
    }

    /// The producers that the partition remembers, by their ids.
    pub async fn producers(&self) -> Vec<ProducerStatus> {
        let (reply, answer) = oneshot::channel();
        self.inbox.send(ShardMessage::Producers { replica: self.replica, reply });
        answer.await.unwrap_or_default()
    }

    /// An end of the log that is at least `confirmed`, and the transactions that are open there.
    pub async fn cut(
        &self,
        confirmed: Offset,
        deadline: Instant,
    ) -> Result<(Offset, Vec<OpenTransaction>), ErrorDetail> {
        if !self.progress().has_transactions {
            return Ok((confirmed, Vec::new()));
        }
        self.readable(confirmed, deadline).await?;
        while Instant::now() < deadline {
            let (reply, answer) = oneshot::channel();
            self.inbox.send(ShardMessage::Cut { replica: self.replica, reply });
            match answer.await.map_err(|_| shutting_down())? {
                Some((end, open)) if end >= confirmed => return Ok((end, open)),
                _ => tokio::time::sleep(APPLIED_SOON).await,
            }
        }
        let text = "the replica hasn't applied its log in time";
        Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Replication, text))
    }

    /// Returns once the log has the marker, or is known to need none.
    pub async fn write_marker(&self, marker: Marker) -> Result<(), ErrorDetail> {
        let (reply, answer) = oneshot::channel();
        self.inbox.send(ShardMessage::Marker {
            replica: self.replica,
            marker,
            at: wall_clock(),
            reply,
        });
        answer.await.map_err(|_| shutting_down())?.map(drop)
    }

    /// Passes on the answer for which the replica holds batches.
    pub fn checked(&self, check: CheckId, result: Result<u64, ErrorDetail>) {
        self.inbox.send(ShardMessage::Checked { replica: self.replica, check, result });
    }
}
