//! Registers this node's addresses in the catalogue at each start. A founding node first
//! initializes the catalogue, unless another one has.

use super::{bootstrap, migration, upgrade};
use crate::state::context::NodeContext;
use dlog_core::error::ErrorDetail;
use dlog_node_runtime::base::random::random;
use dlog_node_runtime::base::version;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::{
    Command, CommandBody, CommandId, CommandOutcome, FoundCluster, RegisterNode, Rejection,
};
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

/// Registers this node, trying until it succeeds, and notes in `registered` that it has, once the
/// cluster needs no migration.
///
/// # Errors
/// The catalogue's refusal: this node can't be part of the cluster as it is.
pub async fn register(
    context: &Arc<NodeContext>,
    registered: &watch::Sender<bool>,
) -> Result<(), Rejection> {
    let identity = &context.identity;
    // A node that joined later isn't in the founders' set.
    let founders =
        bootstrap::set_of(identity).ok().filter(|set| set.names_directory(identity.directory.0));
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
        let level =
            upgrade::founding_level(context, founders.members().map(|member| member.node)).await;
        let closed = context.config.certificates.is_some();
        let found = FoundCluster { level, closed, ..founders.found_command() };
        execute_until_applied(context, &command(CommandBody::FoundCluster(found))).await?;
    }
    execute_until_applied(context, &command(CommandBody::RegisterNode(register))).await?;
    migration::until_done(context).await;
    // Clients still wait, so their first topics get the defaults.
    set_first_defaults(context).await;
    registered.send_replace(true);
    Ok(())
}

/// Applies `--topic-defaults`, unless the cluster has had defaults: a restart must not undo an
/// operator's change.
async fn set_first_defaults(context: &Arc<NodeContext>) {
    let Some(set) = &context.config.topic_defaults else { return };
    if context.catalogue().topic_defaults().is_none() {
        let first =
            CommandBody::SetTopicDefaults(SetTopicDefaults { only_first: true, ..set.clone() });
        if let Err(why) = execute_until_applied(context, &command(first)).await {
            tracing::warn!("--topic-defaults is refused: {}", why.message);
        }
    }
    if context
        .catalogue()
        .topic_defaults()
        .is_some_and(|now| now.changed(set, 1).ok().as_ref() != Some(now))
    {
        tracing::warn!(
            "--topic-defaults is ignored, since the cluster has others; `dlog cluster defaults` \
             changes those"
        );
    }
}

async fn execute_until_applied(
    context: &Arc<NodeContext>,
    command: &Command,
) -> Result<(), Rejection> {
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
