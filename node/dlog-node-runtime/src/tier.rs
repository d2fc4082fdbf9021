//! The node's side of tiered storage: its store, and the reading of old records from it.
//! `cluster/tiering.rs` runs the uploads.

mod cache;
mod flight;
pub mod objects;
mod parts;
pub mod remote;

use crate::base::config::NodeConfig;
use cache::Cache;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage, TIERED_STORAGE};
use dlog_core::{ClusterId, LogId};
use dlog_metrics::Metrics;
use dlog_tier::{Object, Origin, StoreError};
pub use flight::Flight;
pub use parts::Batches;
use parts::{FetchError, Parts};
use remote::Remote;
use std::fmt::Display;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// So many reads that no client has asked for run at once. More would crowd readers out of the
/// cache.
const BACKGROUND_READS: usize = 8;

/// The store of a node, if it has one.
#[derive(Default)]
pub struct Tier(Option<Arc<Parts>>);

impl Tier {
    /// Sends no request.
    pub fn start(
        config: &NodeConfig,
        cluster: ClusterId,
        metrics: &Arc<Metrics>,
    ) -> anyhow::Result<Tier> {
        let Some(config) = &config.tier else { return Ok(Tier(None)) };
        let remote = Remote::start(config, cluster, Arc::clone(metrics))?;
        let cache = Cache::new(config.cache_bytes);
        let background = Semaphore::new(BACKGROUND_READS);
        Ok(Tier(Some(Arc::new(Parts { remote, cluster, cache, background }))))
    }

    pub fn remote(&self) -> Option<&Arc<Remote>> {
        self.0.as_ref().map(|parts| &parts.remote)
    }

    /// Whose object this is; `None` if it doesn't say, or isn't of this log.
    pub async fn origin(&self, log: LogId, object: Object) -> Result<Option<Origin>, StoreError> {
        let Some(parts) = &self.0 else { return Ok(None) };
        match parts.summary(log, object).await {
            Ok(summary) => Ok(Some(summary.origin.clone())),
            Err(FetchError::Damaged(_)) => Ok(None),
            Err(FetchError::Unavailable(why)) => Err(StoreError::Failed(why)),
        }
    }

    fn parts(&self) -> Result<&Arc<Parts>, ErrorDetail> {
        self.0.as_ref().ok_or_else(|| unavailable("this node was started without --tier"))
    }
}

/// The error for a reader whose records are in a store that can't be used.
pub fn unavailable(reason: impl Display) -> ErrorDetail {
    let text =
        format!("the records are in {TIERED_STORAGE}, which can't be read at the moment: {reason}");
    ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Storage, text)
        .with_reason(ErrorReason::TieredStorage)
}
