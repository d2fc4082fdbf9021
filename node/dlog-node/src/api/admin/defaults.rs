//! Reads and changes the cluster's defaults for new topics, for every protocol.

use super::{batch, refuse_setting, request_id};
use crate::state::context::NodeContext;
use dlog_core::{ErrorDetail, ErrorReason};
use dlog_node_runtime::auth::{Caller, Permission};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::settings::LEADER_RACKS;
use dlog_replication::{Catalogue, CommandBody};
use std::sync::Arc;
use tokio::time::Instant;

/// # Errors
/// Those of group 0, unless the request is local.
pub async fn describe(
    context: &Arc<NodeContext>,
    request: v1::DescribeDefaultsRequest,
) -> Result<v1::TopicDefaults, ErrorDetail> {
    if request.local {
        return Ok(message(&context.catalogue()));
    }
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    Ok(message(&catalogue))
}

/// # Errors
/// If no topic could be created with the new defaults, or the upgrade isn't finished; those of
/// group 0.
pub async fn alter(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: v1::AlterDefaultsRequest,
) -> Result<v1::TopicDefaults, ErrorDetail> {
    caller.may(Permission::OPERATOR)?;
    if request.config.is_empty() {
        return describe(context, v1::DescribeDefaultsRequest::default()).await;
    }
    let id = request_id(request.request_id.as_deref())?;
    let set = SetTopicDefaults::requested(&request.config).map_err(refuse_setting)?;
    // This node may not know yet of a new node, or of the end of an upgrade.
    let catalogue = context.confirmed_catalogue(Instant::now()).await?;
    let nodes = catalogue.nodes().filter(|info| info.takes_replicas()).count();
    let refused =
        |text: String| Err(invalid_argument(text).with_reason(ErrorReason::InvalidSetting));
    if let Some(replicas) = set.replicas.filter(|replicas| *replicas as usize > nodes) {
        return refused(format!("replicas can't be {replicas}: only {nodes} nodes take replicas"));
    }
    if set.settings.remote_storage() && context.config.tier.is_none() {
        return refused(
            "remote.storage.enable can't be true: start the nodes with --tier first".to_owned(),
        );
    }
    let commands = vec![Ok((id, CommandBody::SetTopicDefaults(set)))];
    let (outcomes, after) =
        batch::run(context, caller, &catalogue, commands, request.dry_run).await;
    batch::only(outcomes)?;
    Ok(message(&after))
}

fn message(catalogue: &Catalogue) -> v1::TopicDefaults {
    let defaults = catalogue.topic_defaults().cloned().unwrap_or_default();
    let mut notes = defaults.settings.notes();
    notes.extend(
        LeaderRacks::of_cluster(catalogue).note().map(|note| (LEADER_RACKS.to_owned(), note)),
    );
    v1::TopicDefaults { config: defaults.listed(), notes }
}
