//! A catalogue that has every change which was acknowledged before it was asked for. The node's own
//! copy may be of any age: it stands still while the link to group 0's leader is cut.

use super::Replicas;
use crate::shard::inbox::ShardMessage;
use dlog_consensus::Reply;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, LogIndex};
use dlog_replication::Catalogue;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

/// The longest round. It covers an election.
pub const ROUND_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause between two questions while group 0 has no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A command is usually applied this soon after its commit.
const APPLY_TIME: Duration = Duration::from_millis(100);

/// This node's copy of the catalogue, and the last round that asked how far it must be.
pub struct CatalogueReads {
    catalogue: watch::Receiver<Arc<Catalogue>>,
    /// The last applied command.
    applied: watch::Receiver<LogIndex>,
    /// The lock is held during a round.
    last: Mutex<Option<Round>>,
    needs_command: Notify,
}

#[derive(Clone, Copy)]
enum Round {
    Succeeded { began: Instant },
    Failed { ended: Instant },
}

impl CatalogueReads {
    pub fn new(
        catalogue: watch::Receiver<Arc<Catalogue>>,
        applied: watch::Receiver<LogIndex>,
    ) -> CatalogueReads {
        CatalogueReads { catalogue, applied, last: Mutex::default(), needs_command: Notify::new() }
    }
}

impl Default for CatalogueReads {
    fn default() -> CatalogueReads {
        CatalogueReads::new(watch::channel(Arc::default()).1, watch::channel(LogIndex::ZERO).1)
    }
}

impl Replicas {
    /// The catalogue with all changes that were acknowledged before `asked`. It costs a read index
    /// of group 0, and an entry only after an election. Callers that wait together share a round,
    /// also one that fails.
    ///
    /// # Errors
    /// `timeout` if group 0 has no majority, or its leader doesn't reach this node.
    pub async fn current_catalogue(&self, asked: Instant) -> Result<Arc<Catalogue>, ErrorDetail> {
        let mut last = self.catalogue_reads.last.lock().await;
        let round = match *last {
            // A round that began earlier may have missed a change.
            Some(round @ Round::Succeeded { began }) if began > asked => round,
            Some(round @ Round::Failed { ended }) if ended > asked => round,
            _ => *last.insert(self.round().await),
        };
        if let Round::Failed { .. } = round {
            let text = "the metadata group did not confirm this node's copy of the metadata in \
                        time; `dlog cluster health` shows what is wrong";
            return Err(ErrorDetail::rejected(ErrorCode::Timeout, Stage::Service, text));
        }
        Ok(Arc::clone(&self.catalogue_reads.catalogue.borrow()))
    }

    /// Waits until a round needs a command after its read index. The catalogue never gets the
    /// entries of an election or of a change of voters, so only a later command shows that it is
    /// past them.
    pub async fn command_needed(&self) {
        self.catalogue_reads.needs_command.notified().await;
    }

    async fn round(&self) -> Round {
        let began = Instant::now();
        let mut applied = self.catalogue_reads.applied.clone();
        let catch_up = async {
            let index = loop {
                match self.read_index_of_group_zero().await {
                    Some(index) => break index,
                    None => sleep(RETRY_PAUSE).await,
                }
            };
            if timeout(APPLY_TIME, applied.wait_for(|applied| *applied >= index)).await.is_err() {
                self.catalogue_reads.needs_command.notify_one();
            }
            applied.wait_for(|applied| *applied >= index).await.is_ok()
        };
        match timeout(ROUND_TIMEOUT, catch_up).await {
            Ok(true) => Round::Succeeded { began },
            Ok(false) | Err(_) => Round::Failed { ended: Instant::now() },
        }
    }

    async fn read_index_of_group_zero(&self) -> Option<LogIndex> {
        let handle = self.get(LogId::GROUP_ZERO)?;
        let (reply, answer) = oneshot::channel();
        handle.inbox.send(ShardMessage::ReadIndex { replica: handle.replica, reply });
        let Ok(Ok(Reply::ReadIndex { index, .. })) = answer.await else { return None };
        Some(index)
    }
}
