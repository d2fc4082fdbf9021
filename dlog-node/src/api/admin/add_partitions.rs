//! Adds partitions to a topic.

use super::create::{placements, silent_nodes, wait_for_leaders};
use super::{dry_run, execute, rejection, request_id, unexpected};
use crate::api::lookup;
use crate::auth::{Caller, Operation};
use crate::state::context::NodeContext;
use crate::state::group_zero::check_level;
use dlog_core::TopicId;
use dlog_core::error::ErrorDetail;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{AddPartitionsRequest, AddPartitionsResponse};
use dlog_replication::command::AddPartitions;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome};
use std::sync::Arc;

/// Adds partitions to a topic until it has the requested number. With `dry_run`, only returns their
/// placement.
///
/// # Errors
/// The rejection by the catalogue; `unsupported` until the upgrade is finished; `timeout` and other
/// errors of group 0.
pub async fn add_partitions(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: AddPartitionsRequest,
) -> Result<AddPartitionsResponse, ErrorDetail> {
    let id = request_id(request.request_id.as_deref())?;
    let catalogue = context.catalogue();
    let topic = TopicRef::try_from(request.topic)?;
    lookup::check_permission(caller, Operation::Alter, &catalogue, &topic)?;
    let add = AddPartitions {
        partitions: request.partitions,
        avoid: silent_nodes(context).await,
        ..of_topic(&catalogue, &topic)?
    };
    let body = CommandBody::AddPartitions(add);
    if request.dry_run {
        check_level(&catalogue, &body)?;
        let (outcome, plan) = dry_run(&catalogue, body);
        let (topic, before) = added(outcome)?;
        return Ok(response(&plan, topic, before));
    }
    let (topic, before) = added(execute(context, caller, id, body).await?)?;
    if before < request.partitions {
        wait_for_leaders(context, topic).await;
    }
    Ok(response(&context.catalogue(), topic, before))
}

fn of_topic(catalogue: &Catalogue, topic: &TopicRef) -> Result<AddPartitions, ErrorDetail> {
    match topic {
        // If the topic is selected by name, the leader of group 0 finds it, even if this node
        // doesn't know it yet.
        TopicRef::Name(name) => Ok(AddPartitions { name: name.to_string(), ..AddPartitions::default() }),
        TopicRef::Id(id) => {
            let name = lookup::topic(catalogue, topic)?.name.to_string();
            Ok(AddPartitions { name, topic: id.0, ..AddPartitions::default() })
        }
    }
}

fn added(outcome: CommandOutcome) -> Result<(TopicId, u32), ErrorDetail> {
    match outcome {
        CommandOutcome::PartitionsAdded { topic, before } => Ok((topic, before)),
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

fn response(catalogue: &Catalogue, topic: TopicId, before: u32) -> AddPartitionsResponse {
    let mut placements = placements(catalogue, topic);
    placements.retain(|placement| placement.partition >= before);
    AddPartitionsResponse { before, placements }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::error::ErrorCode;

    #[test]
    fn only_new_partitions_are_told() {
        let catalogue = catalogue();
        let plan = |name: &str, partitions| {
            let add = of_topic(&catalogue, &TopicRef::Name(name.parse().expect("a name")))?;
            let (outcome, plan) = dry_run(&catalogue, CommandBody::AddPartitions(AddPartitions { partitions, ..add }));
            added(outcome).map(|(topic, before)| response(&plan, topic, before))
        };
        let more = plan("a", 4).expect("possible");
        assert_eq!(more.before, 2);
        assert_eq!(more.placements.iter().map(|placement| placement.partition).collect::<Vec<_>>(), [2, 3]);
        assert_eq!(plan("a", 2).expect("as many as there are").placements, []);
        assert_eq!(plan("a", 1).expect_err("fewer").code, ErrorCode::InvalidArgument);
        assert_eq!(plan("b", 4).expect_err("unknown").code, ErrorCode::UnknownTopic);
    }
}
