//! Finishes an upgrade: raises the catalogue's level to that of the new version. Older versions
//! can't run in the cluster after that.

use super::{execute, rejection, unexpected};
use crate::cluster::upgrade::{finished_level, levels};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_node_runtime::auth::Caller;
use dlog_protocol::v1::{FinishUpgradeRequest, FinishUpgradeResponse};
use dlog_replication::level::LEVEL_OF_CERTIFICATE_USERS;
use dlog_replication::{CommandBody, CommandOutcome, RaiseLevel};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// Finishes the upgrade. With `dry_run`, only returns the new level.
///
/// # Errors
/// `unsafe_refused`, with the name of the node that prevents it; those of group 0.
pub async fn finish(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: FinishUpgradeRequest,
) -> Result<FinishUpgradeResponse, ErrorDetail> {
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let levels = levels(context).await;
    let before = catalogue.level();
    let level = finished_level(&catalogue, &levels)?;
    if level > before && !request.dry_run {
        match execute(context, caller, None, CommandBody::RaiseLevel(RaiseLevel { level })).await? {
            CommandOutcome::LevelRaised { .. } => {}
            CommandOutcome::Rejected(why) => return Err(rejection(&why)),
            other => return Err(unexpected(&other)),
        }
    }
    let versions: BTreeSet<String> = catalogue.nodes().map(|info| info.version.clone()).collect();
    let mut users_without_certificate = Vec::new();
    if (before + 1..=level).contains(&LEVEL_OF_CERTIFICATE_USERS) {
        (_, users_without_certificate) = catalogue.access().role_holders_by_login();
    }
    Ok(FinishUpgradeResponse {
        before,
        level,
        versions: Vec::from_iter(versions),
        compacted_topics: catalogue.topics_awaiting_compaction(),
        users_without_certificate,
    })
}
