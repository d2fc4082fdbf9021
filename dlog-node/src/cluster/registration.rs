//! Registers this node's addresses in the catalogue at each start. A founding node first
//! initializes the catalogue, unless another one has.

use super::upgrade;
use crate::base::random::random;
use crate::base::version;
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_replication::level::LEVEL_OF_ACCESS;
use dlog_replication::{Command, CommandBody, CommandId, CommandOutcome, FoundCluster, RegisterNode, Rejection};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The timeout of one attempt. The task retries without limit, so a node can wait hours for a
/// majority.
const TRY_FOR: Duration = Duration::from_secs(5);

/// A command with a fresh random id.
pub fn command(body: CommandBody) -> Command {
    // 0 is "no id".
    let id = random().u128(1..);
    Command::new(CommandId(id), body)
}

/// Registers this node, trying until it succeeds, and notes in `registered` that it has. Addresses
/// that older nodes of the cluster wouldn't know follow once its upgrade is finished.
///
/// # Errors
/// The catalogue's refusal: this node can't be part of the cluster as it is.
pub async fn register(context: &Arc<NodeContext>, registered: &watch::Sender<bool>) -> Result<(), Rejection> {
    let identity = &context.identity;
    // A node that joined later isn't in the founders' set.
    let founders =
        crate::cluster::bootstrap::set_of(identity).ok().filter(|set| set.names_directory(identity.directory.0));
    let mut addresses = context.config.clients.iter().map(|client| client.advertise.clone());
    let register = RegisterNode {
        node: identity.node.0,
        name: identity.name.clone(),
        rack: context.config.rack.clone(),
        client_address: addresses.next().unwrap_or_default(),
        peer_address: context.config.peer_advertise.clone(),
        version: version::VERSION.to_string(),
        shards: u32::from(identity.shards),
        boot: identity.boot.number,
        directory: identity.directory.0.to_vec(),
        further_client_addresses: addresses.collect(),
    };
    if context.catalogue().cluster().is_none()
        && let Some(founders) = founders
    {
        let level = upgrade::founding_level(context, founders.members().map(|member| member.node)).await;
        // Founders with certificates have connected with TLS, so none runs an older version.
        let closed = context.config.certificates.is_some();
        let level = if closed { level.max(LEVEL_OF_ACCESS) } else { level };
        let found = FoundCluster { level, closed, ..founders.found_command() };
        execute_until_applied(context, &command(CommandBody::FoundCluster(found))).await?;
    }
    let whole = CommandBody::RegisterNode(register.clone());
    if context.catalogue().level() < whole.level() {
        let known_to_all = RegisterNode { further_client_addresses: Vec::new(), ..register };
        execute_until_applied(context, &command(CommandBody::RegisterNode(known_to_all))).await?;
        registered.send_replace(true);
        if context.catalogue.clone().wait_for(|catalogue| catalogue.level() >= whole.level()).await.is_err() {
            return Ok(());
        }
    }
    execute_until_applied(context, &command(whole)).await?;
    registered.send_replace(true);
    Ok(())
}

async fn execute_until_applied(context: &Arc<NodeContext>, command: &Command) -> Result<(), Rejection> {
    let mut is_logged = false;
    loop {
        match context.group_zero.execute(command, TRY_FOR).await {
            Ok(CommandOutcome::Rejected(rejection)) => return Err(rejection),
            Ok(_) => return Ok(()),
            Err(error) => log_once(&mut is_logged, &error),
        }
        if context.is_stopping() {
            return Ok(());
        }
    }
}

fn log_once(is_logged: &mut bool, error: &ErrorDetail) {
    if !std::mem::replace(is_logged, true) {
        tracing::info!(error = error.message, "waiting for a majority of the metadata group");
    }
}
