//! Raises a cluster of version 0.8 or older to the level of the release before, as soon as that is
//! safe. Until then this node replicates and votes, but leads no partition and serves no client.
//!
//! Every such node tries it, since a node of the release before may lead group 0. A node that only
//! lags, or has just joined, finds the level raised once it has caught up.

use super::readiness::Readiness;
use super::{audit, registration, upgrade};
use crate::state::context::NodeContext;
use dlog_node_runtime::auth::Caller;
use dlog_replication::{Command, CommandBody, LEVEL_BEFORE, RaiseLevel, migration};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns once the cluster has the level. Meanwhile `readiness` says what the node waits for.
pub async fn run(context: Arc<NodeContext>, readiness: Arc<Readiness>) {
    let say = |why: &dyn std::fmt::Display| {
        readiness.waits(format!(
            "this node serves no client until the cluster is at feature level {LEVEL_BEFORE}; {why}"
        ))
    };
    say(&"it is asking the other nodes");
    while timeout(RETRY_INTERVAL, until_done(&context)).await.is_err() {
        if context.catalogue().needs_migration()
            && let Err(why) = raise_level(&context).await
        {
            say(&why);
        }
    }
}

/// Waits until this node's catalogue has the level.
pub async fn until_done(context: &NodeContext) {
    let mut catalogue = context.catalogue.clone();
    if catalogue.wait_for(|catalogue| catalogue.level() >= LEVEL_BEFORE).await.is_err() {
        // The node is stopping.
        std::future::pending().await
    }
}

async fn raise_level(context: &Arc<NodeContext>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let levels = upgrade::levels(context).await;
    // Without a majority, only the node's own catalogue can tell who is missing.
    migration::check_members(&context.catalogue(), &levels, LEVEL_BEFORE)?;
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    if !catalogue.needs_migration() {
        return Ok(());
    }
    migration::check(&catalogue, &levels)?;
    tracing::warn!(
        from = catalogue.level(),
        to = LEVEL_BEFORE,
        "raising the cluster's feature level for good; replicas and leaders may then move once"
    );
    let raise = CommandBody::RaiseLevel(RaiseLevel { level: LEVEL_BEFORE });
    let what = audit::describe(&catalogue, &raise);
    let audit = Some(audit::entry(context, &Caller::node(&context.auth), &what));
    let command = Command { audit, ..registration::command(raise) };
    context.group_zero.execute(&command, COMMAND_TIMEOUT).await?;
    Ok(())
}
