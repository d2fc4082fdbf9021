//! [`Source`]: a partition from which this node can hand out jobs.

use dlog_core::error::ErrorDetail;
use dlog_groups::queue::exchange::{Offer, Span};
use dlog_groups::request::Partition;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use futures_util::future::select_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a take waits for acknowledged records that can't be read yet. Other nodes may have
/// jobs.
const READABLE_WITHIN: Duration = Duration::from_millis(100);
/// How long a take that has found no job waits until a majority confirms the end of a log.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

/// A partition that this node leads.
#[derive(Clone)]
pub struct Source {
    /// The topic's name.
    pub name: String,
    pub partition: Partition,
    pub replica: Arc<ReplicaHandle>,
}

impl Source {
    pub(super) fn offer(&self) -> Offer {
        let log_start = self.replica.log_start();
        let progress = self.replica.progress();
        Offer {
            name: self.name.clone(),
            span: Span::new(self.partition, log_start.0..progress.durable_bound.0),
            stable_end: progress.committed_bound().0,
            hidden: self.replica.hidden_below(log_start),
        }
    }

    /// Waits until it can offer all records that are acknowledged now, and returns their end. It
    /// may lack some if it is a new or a deposed leader, or if its followers have synced them
    /// first.
    pub(super) async fn catch_up(&self) -> Result<u64, ErrorDetail> {
        let end = self.replica.confirmed_end(Instant::now() + CONFIRMED_WITHIN).await?;
        self.replica.readable(end, Instant::now() + READABLE_WITHIN).await.map(|()| end.0)
    }

    pub(super) fn unreadable(&self, error: ErrorDetail) -> ErrorDetail {
        ErrorDetail {
            message: format!("{}/{} can't be read: {}", self.name, self.partition.1, error.message),
            ..error
        }
    }

    /// Completes when one of them can offer more.
    pub(super) async fn any_grows(sources: &[Source], offered: Vec<Offer>) {
        if sources.is_empty() {
            return std::future::pending().await;
        }
        let grown = sources.iter().zip(offered).map(|(it, offer)| Box::pin(it.grows(offer)));
        select_all(grown).await;
    }

    async fn grows(&self, offered: Offer) {
        let mut progress = self.replica.watch();
        let grown = progress.wait_for(|now| {
            now.durable_bound.0 > offered.span.end || now.committed_bound().0 > offered.stable_end
        });
        if grown.await.is_err() {
            std::future::pending().await
        }
    }
}
