//! Changes and describes topics, partitions and nodes. Every change is a command of group 0, which
//! any node can propose.

pub mod add_partitions;
mod alter;
mod change_node;
pub mod create;
mod describe;
mod finish_upgrade;
mod node_risks;
mod relocate;
mod transfer;
pub mod trim;

pub use add_partitions::add_partitions;
pub use alter::alter;
pub use change_node::change as change_node;
pub use create::{create, create_missing};
pub use describe::{describe, list_partitions, list_topics};
pub use finish_upgrade::finish as finish_upgrade;
pub use relocate::relocate;
pub use transfer::transfer;

use super::lookup;
use crate::auth::{Caller, Operation};
use crate::base::errors::invalid_argument;
use crate::cluster::registration::command;
use crate::cluster::{audit, report};
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::PRODUCER_ID_BLOCK;
use dlog_core::{LogId, ProducerId, TopicId};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{self, NodeReportRequest};
use dlog_replication::command::{AllocateProducerIds, DeleteTopic};
use dlog_replication::{Catalogue, Command, CommandBody, CommandId, CommandOutcome, Rejection};
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for group 0, whatever the caller's own deadline.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// Converts the rejection of a command to an error for the client, with outcome rejected.
pub(super) fn rejection(rejection: &Rejection) -> ErrorDetail {
    ErrorDetail::rejected(rejection.code.error_code(), Stage::Apply, rejection.message.clone())
}

/// The error for an outcome that doesn't match the command.
pub(super) fn unexpected(outcome: &CommandOutcome) -> ErrorDetail {
    let text =
        format!("unexpected response from the metadata group: {outcome:?}; check that all nodes run the same version");
    ErrorDetail::unknown(ErrorCode::Internal, Stage::Apply, text)
}

/// Applies a command to a copy of the catalogue. So a dry run is rejected for the same reasons as
/// the real command.
pub(super) fn dry_run(catalogue: &Catalogue, body: CommandBody) -> (CommandOutcome, Catalogue) {
    let mut copy = catalogue.clone();
    let outcome = copy.apply(catalogue.applied().next(), &command(body).encode()).outcome;
    (outcome, copy)
}

/// Deletes a topic.
///
/// # Errors
/// `unknown_topic`; the rejection by the catalogue; `timeout` and other errors of group 0.
pub async fn delete(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: v1::DeleteTopicRequest,
) -> Result<v1::DeleteTopicResponse, ErrorDetail> {
    let wanted = TopicRef::try_from(request.topic)?;
    let mut catalogue = context.catalogue();
    if matches!(wanted, TopicRef::Name(_)) {
        lookup::check_permission(caller, Operation::Delete, &catalogue, &wanted)?;
    }
    if !request.dry_run && lookup::topic(&catalogue, &wanted).is_err() {
        // A node that lags may not know the topic yet, and so can't ask its replicas for their
        // terms.
        barrier(context, COMMAND_TIMEOUT).await?;
        catalogue = context.catalogue();
    }
    let known = lookup::topic_for(caller, Operation::Delete, &catalogue, &wanted);
    let mut delete = match (&wanted, &known) {
        // If the topic is selected by name, the leader of group 0 finds it, even if this node
        // doesn't know it yet.
        (TopicRef::Name(name), _) => DeleteTopic { name: name.to_string(), ..DeleteTopic::default() },
        (TopicRef::Id(id), Ok(info)) => {
            DeleteTopic { name: info.name.to_string(), topic: id.0, ..DeleteTopic::default() }
        }
        (TopicRef::Id(_), Err(error)) => return Err(error.clone()),
    };
    let name = delete.name.clone();
    let id = request_id(request.request_id.as_deref())?;
    if let Ok(info) = &known {
        delete.greatest_term = greatest_term(context, &catalogue, info.topic).await;
        if CommandBody::DeleteTopic(delete.clone()).level() > catalogue.level() {
            // During an upgrade, nodes of the older version would ignore this field and get another
            // catalogue.
            delete.greatest_term = 0;
        }
    }
    let outcome = match request.dry_run {
        true => dry_run(&catalogue, CommandBody::DeleteTopic(delete)).0,
        false => execute(context, caller, id, CommandBody::DeleteTopic(delete)).await?,
    };
    match outcome {
        CommandOutcome::TopicDeleted { topic } => {
            let partitions = known.ok().filter(|info| info.topic == topic).map_or(0, |info| info.partitions);
            Ok(v1::DeleteTopicResponse { topic_id: topic.0, name, partitions })
        }
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

/// The greatest term that any replica of a topic reports.
async fn greatest_term(context: &Arc<NodeContext>, catalogue: &Catalogue, topic: TopicId) -> u64 {
    let logs: Vec<LogId> = catalogue.partitions_of(topic).map(|partition| partition.log).collect();
    let asked = NodeReportRequest { logs: logs.iter().map(|log| log.0).collect(), ..NodeReportRequest::default() };
    let view = ClusterView::new(report::gather(context, &asked).await, catalogue);
    logs.into_iter().map(|log| view.term(log)).max().unwrap_or_default()
}

/// Allocates consecutive unique producer ids. Returns the first id and the number of ids.
///
/// # Errors
/// As [`ProducerIds::take`](crate::state::producer_ids::ProducerIds::take) and group 0.
pub async fn allocate_producer_ids(context: &NodeContext, count: u32) -> Result<(ProducerId, u32), ErrorDetail> {
    context.producer_ids.take(count, || take_block(context)).await
}

/// Allocates a block of producer ids in the catalogue.
async fn take_block(context: &NodeContext) -> Result<(ProducerId, u32), ErrorDetail> {
    let allocate = CommandBody::AllocateProducerIds(AllocateProducerIds { count: PRODUCER_ID_BLOCK });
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
pub(crate) async fn execute(
    context: &NodeContext,
    caller: &Caller,
    id: Option<CommandId>,
    body: CommandBody,
) -> Result<CommandOutcome, ErrorDetail> {
    let command = id.map_or_else(|| command(body.clone()), |id| Command::new(id, body.clone()));
    let what = audit::describe(&context.catalogue(), &body);
    let command = Command { audit: audit::entry(context, caller, &what), ..command };
    let mut line = audit::Line::begin(caller, what);
    let outcome =
        context.group_zero.execute(&command, COMMAND_TIMEOUT).await.inspect_err(|error| line.failed(error))?;
    line.answered(!matches!(outcome, CommandOutcome::Rejected(_)));
    match outcome.answers(&body) {
        true => Ok(outcome),
        false => {
            Err(invalid_argument("the request id was already used for a request of another kind; generate a new one"))
        }
    }
}

/// Waits until this node's catalogue has every command that was acked before the call. It proposes
/// a command that changes nothing. When the outcome of that command comes, this node has applied
/// all commands before it.
///
/// # Errors
/// As [`crate::state::group_zero::GroupZero::execute`].
pub(super) async fn barrier(context: &NodeContext, timeout: Duration) -> Result<(), ErrorDetail> {
    // No topic has an empty name, so the catalogue always rejects this.
    let nothing = command(CommandBody::DeleteTopic(DeleteTopic::default()));
    match context.group_zero.execute(&nothing, timeout).await? {
        CommandOutcome::Rejected(_) => Ok(()),
        other => Err(unexpected(&other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn a_dry_run_leaves_the_catalogue_alone() {
        let before = catalogue();
        let delete = |name: &str| CommandBody::DeleteTopic(DeleteTopic { name: name.into(), ..DeleteTopic::default() });
        let (outcome, after) = dry_run(&before, delete("a"));
        assert!(matches!(outcome, CommandOutcome::TopicDeleted { .. }), "{outcome:?}");
        assert!(after.topic_by_name("a").is_none() && before.topic_by_name("a").is_some());
        let (outcome, _) = dry_run(&before, delete("b"));
        let CommandOutcome::Rejected(why) = outcome else { panic!("{outcome:?}") };
        assert_eq!(rejection(&why).code, ErrorCode::UnknownTopic);
    }

    #[test]
    fn a_request_id_is_16_bytes() {
        assert_eq!(request_id(None), Ok(None));
        let id = [[0; 8], 7u64.to_be_bytes()].concat();
        assert_eq!(request_id(Some(&id)), Ok(Some(CommandId(7))));
        for wrong in [&[][..], &[1; 15], &[1; 17], &[0; 16]] {
            assert_eq!(request_id(Some(wrong)).expect_err("refused").code, ErrorCode::InvalidArgument);
        }
    }

    #[test]
    fn the_barrier_changes_nothing() {
        let before = catalogue();
        let (outcome, after) = dry_run(&before, CommandBody::DeleteTopic(DeleteTopic::default()));
        assert!(matches!(outcome, CommandOutcome::Rejected(_)), "{outcome:?}");
        assert!(after.topics().eq(before.topics()) && after.partitions().eq(before.partitions()));
    }
}
