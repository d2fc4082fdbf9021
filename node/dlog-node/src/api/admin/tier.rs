//! Checks and chooses the object store, and describes tiered partitions.

pub(super) mod first_store;
mod status;

pub use status::describe;
pub(crate) use status::report;

use super::barrier;
use crate::cluster::tier_check::{self, in_time, remote};
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::v1::{CheckTierRequest, CheckTierResponse};
use dlog_tier::{StoreError, keys};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for the list of nodes. Without a majority, the known ones are checked.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks the store on every node, and perhaps accepts a new one. The caller's role is checked by
/// the protocol.
///
/// # Errors
/// `unsafe_refused` for a reset, if this node can't use its store.
pub async fn check(
    context: &Arc<NodeContext>,
    request: CheckTierRequest,
) -> Result<CheckTierResponse, ErrorDetail> {
    if request.reset {
        context.confirmed_catalogue(Instant::now()).await?;
    } else {
        let _ = barrier(context, CATCH_UP_TIMEOUT).await;
    }
    let catalogue = context.catalogue();
    let mark = if request.reset && catalogue.has_tiered_topics() {
        catalogue.tier_store().map(keys::store)
    } else {
        None
    };
    let refused = |error: String| {
        ErrorDetail::rejected(
            ErrorCode::UnsafeRefused,
            Stage::Service,
            format!("node {} {error}", context.config.name),
        )
    };
    let missing_mark = match mark {
        Some(mark) if is_missing(context, &mark).await.map_err(refused)? => Some(mark),
        _ => None,
    };
    let is_new_store = missing_mark.is_some();
    // A node whose mount is missing fails this, since the others don't see its probe.
    let nodes = tier_check::run_for(context, is_new_store).await.nodes;
    if let Some(mark) = missing_mark
        && !request.dry_run
        && nodes.iter().all(|node| node.error.is_none())
    {
        in_time(remote(context).map_err(refused)?.put(&mark, Bytes::new()))
            .await
            .map_err(refused)?;
        tracing::warn!(
            "an operator has replaced the object store; records that only the old one had are lost"
        );
    }
    Ok(CheckTierResponse { nodes, is_new_store })
}

async fn is_missing(context: &NodeContext, key: &str) -> Result<bool, String> {
    let remote = remote(context)?;
    in_time(async {
        match remote.get(key, None).await {
            Err(StoreError::NotFound(_)) => Ok(true),
            result => result.map(|_| false),
        }
    })
    .await
}
