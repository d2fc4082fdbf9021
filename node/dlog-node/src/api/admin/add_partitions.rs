//! Adds partitions to a topic.

use super::batch::{self, Prepared};
use super::create::{place, placements, wait_for_leaders};
use super::{request_id, unexpected};
use crate::api::lookup;
use crate::state::context::NodeContext;
use dlog_core::TopicId;
use dlog_core::error::ErrorDetail;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{AddPartitionsRequest, AddPartitionsResponse};
use dlog_replication::command::{AddPartitions, NodeSet};
use dlog_replication::{Catalogue, CommandBody, CommandOutcome};
use std::sync::Arc;
use tokio::time::Instant;

/// Partitions to add to one topic.
pub struct NewPartitions {
    /// Its `dry_run` is ignored.
    pub request: AddPartitionsRequest,
    /// The nodes of each new partition; empty if dlog chooses them.
    pub assignment: Vec<NodeSet>,
}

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
    let is_dry_run = request.dry_run;
    batch::only(
        add_to_all(
            context,
            caller,
            vec![NewPartitions { request, assignment: Vec::new() }],
            is_dry_run,
        )
        .await,
    )
}

/// Adds partitions to several topics at the same time, as [`add_partitions`] does.
pub async fn add_to_all(
    context: &Arc<NodeContext>,
    caller: &Caller,
    wanted: Vec<NewPartitions>,
    is_dry_run: bool,
) -> Vec<Result<AddPartitionsResponse, ErrorDetail>> {
    let catalogue = match context.confirmed_catalogue(Instant::now()).await {
        Ok(catalogue) => catalogue,
        Err(error) => return wanted.iter().map(|_| Err(error.clone())).collect(),
    };
    let mut commands =
        Vec::from_iter(wanted.into_iter().map(|new| prepare(&catalogue, caller, new)));
    let turn = place(context, &mut commands).await;
    let (outcomes, after) = batch::run(context, caller, &catalogue, commands, is_dry_run).await;
    drop(turn);
    let outcomes = Vec::from_iter(outcomes.into_iter().map(|done| added(done?)));
    if !is_dry_run {
        let has_grown = |(topic, before): &&(TopicId, u32)| {
            after.topic(*topic).is_some_and(|t| t.partitions > *before)
        };
        wait_for_leaders(
            context,
            outcomes.iter().flatten().filter(has_grown).map(|(topic, _)| *topic).collect(),
        )
        .await;
    }
    outcomes
        .into_iter()
        .map(|outcome| outcome.map(|(topic, before)| response(&after, topic, before)))
        .collect()
}

fn prepare(
    catalogue: &Catalogue,
    caller: &Caller,
    NewPartitions { request, assignment }: NewPartitions,
) -> Prepared {
    let id = request_id(request.request_id.as_deref())?;
    let topic = TopicRef::try_from(request.topic)?;
    lookup::check_permission(caller, Operation::Alter, catalogue, &topic)?;
    let add = AddPartitions {
        partitions: request.partitions,
        assignment,
        ..of_topic(catalogue, &topic)?
    };
    Ok((id, CommandBody::AddPartitions(add)))
}

fn of_topic(catalogue: &Catalogue, topic: &TopicRef) -> Result<AddPartitions, ErrorDetail> {
    match topic {
        // If the topic is selected by name, the leader of group 0 finds it, even if this node
        // doesn't know it yet.
        TopicRef::Name(name) => {
            Ok(AddPartitions { name: name.to_string(), ..AddPartitions::default() })
        }
        TopicRef::Id(id) => {
            let name = lookup::topic(catalogue, topic)?.name.to_string();
            Ok(AddPartitions { name, topic: id.0, ..AddPartitions::default() })
        }
    }
}

fn added(outcome: CommandOutcome) -> Result<(TopicId, u32), ErrorDetail> {
    match outcome {
        CommandOutcome::PartitionsAdded { topic, before } => Ok((topic, before)),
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
            let mut plan = catalogue.clone();
            let outcome = batch::try_out(
                &mut plan,
                CommandBody::AddPartitions(AddPartitions { partitions, ..add }),
            )?;
            added(outcome).map(|(topic, before)| response(&plan, topic, before))
        };
        let more = plan("a", 4).expect("possible");
        assert_eq!(more.before, 2);
        assert_eq!(
            more.placements.iter().map(|placement| placement.partition).collect::<Vec<_>>(),
            [2, 3]
        );
        assert_eq!(plan("a", 2).expect("as many as there are").placements, []);
        assert_eq!(plan("a", 1).expect_err("fewer").code, ErrorCode::InvalidArgument);
        assert_eq!(plan("b", 4).expect_err("unknown").code, ErrorCode::UnknownTopic);
    }
}
