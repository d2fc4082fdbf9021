//! Registers this node's addresses in the catalogue at each start. A founding node first
//! initializes the catalogue, unless another one has.

use super::bootstrap::{self, BootstrapState};
use super::upgrade;
use crate::base::random::random;
use crate::base::version;
use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_core::error::ErrorDetail;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::level::LEVEL_OF_ACCESS;
use dlog_replication::{
    Catalogue, Command, CommandBody, CommandId, CommandOutcome, FoundCluster, RegisterNode,
    Rejection,
};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The timeout of one attempt. The task retries without limit, so a node can wait hours for a
/// majority.
const TRY_FOR: Duration = Duration::from_secs(5);
/// How often a moved node that hears from no leader offers its registration, and how long it waits
/// for each answer.
const OFFER_INTERVAL: Duration = Duration::from_secs(1);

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
        // Founders with certificates have connected with TLS, so none runs an older version.
        let closed = context.config.certificates.is_some();
        let level = if closed { level.max(LEVEL_OF_ACCESS) } else { level };
        let found = FoundCluster { level, closed, ..founders.found_command() };
        execute_until_applied(context, &command(CommandBody::FoundCluster(found))).await?;
    }
    let whole = CommandBody::RegisterNode(register.clone());
    if context.catalogue().level() < whole.level() {
        let known_to_all = RegisterNode { further_client_addresses: Vec::new(), ..register };
        enter(context, &command(CommandBody::RegisterNode(known_to_all))).await?;
        registered.send_replace(true);
        if context
            .catalogue
            .clone()
            .wait_for(|catalogue| catalogue.level() >= whole.level())
            .await
            .is_err()
        {
            return Ok(());
        }
    }
    enter(context, &command(whole)).await?;
    let level = context
        .config
        .topic_defaults
        .clone()
        .map_or(0, |set| CommandBody::SetTopicDefaults(set).level());
    let has_level = |catalogue: &Arc<Catalogue>| catalogue.level() >= level;
    if !has_level(&context.catalogue()) {
        tracing::warn!("--topic-defaults takes effect after `dlog cluster finish-upgrade`");
        registered.send_replace(true);
        if context.catalogue.clone().wait_for(has_level).await.is_err() {
            return Ok(());
        }
    }
    // Except during an upgrade, clients still wait, so their first topics get the defaults.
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

/// Applies a registration.
async fn enter(context: &Arc<NodeContext>, registration: &Command) -> Result<(), Rejection> {
    tokio::select! {
        applied = execute_until_applied(context, registration) => applied,
        never = offer_while_moved(context, registration) => match never {},
    }
}

/// A leader of version 0.2 looks for a node only at the catalogue's address, so a moved node never
/// hears who leads. It therefore offers its registration to every node that has admitted it.
async fn offer_while_moved(context: &NodeContext, registration: &Command) -> Infallible {
    let own = context.node_id();
    loop {
        tokio::time::sleep(OFFER_INTERVAL).await;
        let knows_leader = context
            .replicas
            .get(LogId::GROUP_ZERO)
            .is_some_and(|zero| zero.progress().leader.is_some());
        if knows_leader || !has_left_its_address(context).await {
            continue;
        }
        for (node, _) in
            context.peers.book().connections().into_iter().filter(|(node, _)| *node != own)
        {
            // Only the leader takes it. The outcome arrives here with the log.
            let _ = context.peers.forward(node, registration.encode(), OFFER_INTERVAL).await;
        }
    }
}

/// Whether the catalogue has another address for this node, and the node isn't there any more. If
/// it is, this process runs on a copy of its directory, which version 0.2 may have admitted.
async fn has_left_its_address(context: &NodeContext) -> bool {
    let registered =
        context.catalogue().node(context.node_id()).map(|info| info.peer_address.clone());
    let Some(old) =
        registered.filter(|old| !old.is_empty() && *old != context.config.peer_advertise)
    else {
        return false;
    };
    let asker =
        BootstrapState::new(&context.identity, &BTreeMap::new(), context.auth.tls_to_peers());
    !bootstrap::ask(&asker, &old).await.is_ok_and(|answer| asker.is_own(&answer))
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
