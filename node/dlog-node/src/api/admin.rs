//! Changes and describes topics, partitions and nodes. Every change is a command of group 0, which
//! any node can propose.

pub mod add_partitions;
mod alter;
mod batch;
mod change_node;
mod change_replicas;
mod compact;
pub mod create;
pub mod defaults;
mod delete;
pub mod deletion;
mod describe;
mod finish_upgrade;
pub mod group_session;
pub mod leaders;
mod node_risks;
mod partitioner;
pub mod reassign;
mod relocate;
mod room;
pub mod tier;
mod transfer;
pub mod trim;

pub use add_partitions::add_partitions;
pub use alter::alter;
pub use change_node::change as change_node;
pub use change_replicas::change_replicas;
pub use compact::compact_partition;
pub use create::{create, create_missing};
pub use delete::{delete, delete_all};
pub use describe::{describe, list_partitions, list_topics};
pub use finish_upgrade::finish as finish_upgrade;
pub use relocate::relocate;
pub use transfer::transfer;

use crate::cluster::audit;
use crate::cluster::registration::command;
pub(super) use crate::state::confirmed::COMMAND_TIMEOUT;
use crate::state::confirmed::ConfirmedCatalogue;
use crate::state::context::NodeContext;
use dlog_core::ProducerId;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_core::limits::PRODUCER_ID_BLOCK;
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_replication::command::{AllocateProducerIds, DeleteTopic};
use dlog_replication::settings::SettingError;
use dlog_replication::{
    Catalogue, Command, CommandBody, CommandId, CommandOutcome, Rejection, RejectionCode,
};
use std::time::Duration;

/// The pause after a failed request for the reserve of producer ids.
const RESERVE_BACKOFF: Duration = Duration::from_secs(2);

/// Converts the rejection of a command to an error for the client, with outcome rejected.
pub(super) fn rejection(rejection: &Rejection) -> ErrorDetail {
    let error =
        ErrorDetail::rejected(rejection.code.error_code(), Stage::Apply, rejection.message.clone());
    if rejection.code == RejectionCode::InvalidSetting {
        error.with_reason(ErrorReason::InvalidSetting)
    } else {
        error
    }
}

/// The error for an outcome that doesn't match the command.
pub(super) fn unexpected(outcome: &CommandOutcome) -> ErrorDetail {
    let text = format!(
        "unexpected response from the metadata group: {outcome:?}; check that all nodes run the \
         same version"
    );
    ErrorDetail::unknown(ErrorCode::Internal, Stage::Apply, text)
}

/// Applies a command to a copy of the catalogue. So a dry run is rejected for the same reasons as
/// the real command.
pub(super) fn dry_run(
    catalogue: &ConfirmedCatalogue,
    body: CommandBody,
) -> (CommandOutcome, Catalogue) {
    apply_to_copy(catalogue, body)
}

fn apply_to_copy(catalogue: &Catalogue, body: CommandBody) -> (CommandOutcome, Catalogue) {
    let mut copy = catalogue.clone();
    let outcome = copy.apply(catalogue.applied().next(), &command(body).encode()).outcome;
    (outcome, copy)
}

/// The error for a setting that is refused.
fn refuse_setting(error: SettingError) -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, error.to_string())
        .with_reason(ErrorReason::InvalidSetting)
}

/// Allocates consecutive unique producer ids. Returns the first id and the number of ids.
///
/// # Errors
/// As [`ProducerIds::take`](crate::state::producer_ids::ProducerIds::take) and group 0.
pub async fn allocate_producer_ids(
    context: &NodeContext,
    count: u32,
) -> Result<(ProducerId, u32), ErrorDetail> {
    context.producer_ids.take(count, || take_block(context)).await
}

/// Keeps a block of producer ids in reserve, so that producers can start while group 0 doesn't
/// answer. Runs until the node stops.
pub(crate) async fn keep_producer_ids(context: std::sync::Arc<NodeContext>) {
    let _ = context.registered.clone().wait_for(|registered| *registered).await;
    loop {
        context.producer_ids.lacks_reserve().await;
        match take_block(&context).await {
            Ok(block) => context.producer_ids.set_reserve(block),
            Err(_) => tokio::time::sleep(RESERVE_BACKOFF).await,
        }
    }
}

/// Allocates a block of producer ids in the catalogue.
async fn take_block(context: &NodeContext) -> Result<(ProducerId, u32), ErrorDetail> {
    context.check_reaches_metadata()?;
    let allocate =
        CommandBody::AllocateProducerIds(AllocateProducerIds { count: PRODUCER_ID_BLOCK });
    match context.group_zero.execute(&command(allocate), COMMAND_TIMEOUT).await? {
        CommandOutcome::ProducerIds { first, count } => Ok((first, count)),
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

/// The command id in a request.
///
/// # Errors
/// `invalid_argument` if it doesn't have 16 bytes, or if it is 0.
pub(super) fn request_id(given: Option<&[u8]>) -> Result<Option<CommandId>, ErrorDetail> {
    let Some(bytes) = given else { return Ok(None) };
    let id = <[u8; 16]>::try_from(bytes).map(u128::from_be_bytes).ok().filter(|id| *id != 0);
    let refused = || invalid_argument("request_id must be 16 random bytes, and not all zero");
    id.map(|id| Some(CommandId(id))).ok_or_else(refused)
}

/// Executes a command, and records the caller in the audit log. A command with the same `id` as an
/// earlier one isn't applied again. Without an id, the command gets a new one.
///
/// # Errors
/// As [`crate::state::group_zero::GroupZero::execute`].
pub async fn execute(
    context: &NodeContext,
    caller: &Caller,
    id: Option<CommandId>,
    body: CommandBody,
) -> Result<CommandOutcome, ErrorDetail> {
    context.check_reaches_metadata()?;
    let command = id.map_or_else(|| command(body.clone()), |id| Command::new(id, body.clone()));
    let what = audit::describe(&context.catalogue(), &body);
    let command = Command { audit: Some(audit::entry(context, caller, &what)), ..command };
    let mut line = audit::Line::begin(caller, what);
    let outcome = context
        .group_zero
        .execute(&command, COMMAND_TIMEOUT)
        .await
        .inspect_err(|error| line.failed(error))?;
    line.answered(!matches!(outcome, CommandOutcome::Rejected(_)));
    if outcome.answers(&body) {
        Ok(outcome)
    } else {
        Err(invalid_argument(
            "the request id was already used for a request of another kind; generate a new one",
        ))
    }
}

/// Executes a command that the audit log leaves out.
pub(super) async fn execute_unaudited(
    context: &NodeContext,
    body: CommandBody,
) -> Result<(), ErrorDetail> {
    match context.group_zero.execute(&command(body), COMMAND_TIMEOUT).await? {
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        _ => Ok(()),
    }
}

/// Waits until this node's catalogue has every command that was acked before the call. It proposes
/// a command that changes nothing. When the outcome of that command comes, this node has applied
/// all commands before it.
///
/// # Errors
/// As [`crate::state::group_zero::GroupZero::execute`].
pub(super) async fn barrier(context: &NodeContext, timeout: Duration) -> Result<(), ErrorDetail> {
    context.check_reaches_metadata()?;
    // No topic has an empty name, so the catalogue always rejects this.
    let nothing = command(CommandBody::DeleteTopic(DeleteTopic::default()));
    match context.group_zero.execute(&nothing, timeout).await? {
        CommandOutcome::Rejected(_) => Ok(()),
        other => Err(unexpected(&other)),
    }
}

/// Proposes a [`barrier`] whenever a read of the current catalogue needs one. Runs until the node
/// stops.
pub(crate) async fn propose_barriers(context: std::sync::Arc<NodeContext>) {
    loop {
        context.replicas.command_needed().await;
        // After a failure the read fails too, and the next one asks again.
        let _ = barrier(&context, dlog_node_runtime::shard::replicas::current::ROUND_TIMEOUT).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn a_dry_run_leaves_the_catalogue_alone() {
        let before = catalogue();
        let delete = |name: &str| {
            CommandBody::DeleteTopic(DeleteTopic { name: name.into(), ..DeleteTopic::default() })
        };
        let (outcome, after) = apply_to_copy(&before, delete("a"));
        assert!(matches!(outcome, CommandOutcome::TopicDeleted { .. }), "{outcome:?}");
        assert!(after.topic_by_name("a").is_none() && before.topic_by_name("a").is_some());
        let (outcome, _) = apply_to_copy(&before, delete("b"));
        let CommandOutcome::Rejected(why) = outcome else { panic!("{outcome:?}") };
        assert_eq!(rejection(&why).code, ErrorCode::UnknownTopic);
    }

    #[test]
    fn a_request_id_is_16_bytes() {
        assert_eq!(request_id(None), Ok(None));
        let id = [[0; 8], 7u64.to_be_bytes()].concat();
        assert_eq!(request_id(Some(&id)), Ok(Some(CommandId(7))));
        for wrong in [&[][..], &[1; 15], &[1; 17], &[0; 16]] {
            assert_eq!(
                request_id(Some(wrong)).expect_err("refused").code,
                ErrorCode::InvalidArgument
            );
        }
    }

    #[test]
    fn the_barrier_changes_nothing() {
        let before = catalogue();
        let (outcome, after) =
            apply_to_copy(&before, CommandBody::DeleteTopic(DeleteTopic::default()));
        assert!(matches!(outcome, CommandOutcome::Rejected(_)), "{outcome:?}");
        assert!(after.topics().eq(before.topics()) && after.partitions().eq(before.partitions()));
    }
}
