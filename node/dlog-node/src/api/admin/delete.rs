//! Deletes topics.

use super::batch::{self, Prepared};
use super::{request_id, unexpected};
use crate::api::lookup;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::TopicId;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{DeleteTopicRequest, DeleteTopicResponse};
use dlog_replication::command::DeleteTopic;
use dlog_replication::{Catalogue, CommandBody, CommandId, CommandOutcome};
use std::sync::Arc;
use tokio::time::Instant;

/// Deletes a topic.
///
/// # Errors
/// `unknown_topic`; the rejection by the catalogue; `timeout` and other errors of group 0.
pub async fn delete(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: DeleteTopicRequest,
) -> Result<DeleteTopicResponse, ErrorDetail> {
    let wanted = (request_id(request.request_id.as_deref())?, TopicRef::try_from(request.topic)?);
    batch::only(run(context, caller, vec![wanted], request.dry_run).await)
}

/// Deletes topics at the same time. Returns the result of [`delete`] for each.
pub async fn delete_all(
    context: &Arc<NodeContext>,
    caller: &Caller,
    topics: Vec<TopicRef>,
) -> Vec<Result<DeleteTopicResponse, ErrorDetail>> {
    run(context, caller, topics.into_iter().map(|topic| (None, topic)).collect(), false).await
}

async fn run(
    context: &Arc<NodeContext>,
    caller: &Caller,
    wanted: Vec<(Option<CommandId>, TopicRef)>,
    is_dry_run: bool,
) -> Vec<Result<DeleteTopicResponse, ErrorDetail>> {
    let find = |catalogue: &Catalogue, topic: &TopicRef| {
        lookup::topic_for(caller, Operation::Delete, catalogue, topic).map(|info| info.topic)
    };
    let catalogue = match context.confirmed_catalogue(Instant::now()).await {
        Ok(catalogue) => catalogue,
        Err(error) => return wanted.iter().map(|_| Err(error.clone())).collect(),
    };
    let known = Vec::from_iter(wanted.iter().map(|(_, topic)| find(&catalogue, topic)));
    let view = view_of(context, &catalogue, known.iter().flatten().copied()).await;
    let prepare = |((id, topic), known): (
        &(Option<CommandId>, TopicRef),
        Result<TopicId, ErrorDetail>,
    )|
     -> Prepared {
        let mut delete = match (topic, &known) {
            (_, Err(error)) if error.code != ErrorCode::UnknownTopic => return Err(error.clone()),
            // Group 0 decides, since a repeated request gets the outcome of the first time.
            (TopicRef::Name(name), _) => {
                DeleteTopic { name: name.to_string(), ..DeleteTopic::default() }
            }
            (TopicRef::Id(_), Err(error)) => return Err(error.clone()),
            (TopicRef::Id(id), Ok(_)) => DeleteTopic {
                name: lookup::topic(&catalogue, topic)?.name.to_string(),
                topic: id.0,
                ..Default::default()
            },
        };
        let partitions = known.iter().flat_map(|topic| catalogue.partitions_of(*topic));
        delete.greatest_term =
            partitions.map(|partition| view.term(partition.log)).max().unwrap_or_default();
        Ok((*id, CommandBody::DeleteTopic(delete)))
    };
    let commands = wanted.iter().zip(known).map(prepare).collect();
    let (outcomes, _) = batch::run(context, caller, &catalogue, commands, is_dry_run).await;
    let response = |(done, (_, wanted)): (batch::Done, &(_, TopicRef))| match done? {
        CommandOutcome::TopicDeleted { topic } => {
            let info = catalogue.topic(topic);
            let name = match wanted {
                TopicRef::Name(name) => name.to_string(),
                TopicRef::Id(_) => info.map(|info| info.name.to_string()).unwrap_or_default(),
            };
            Ok(DeleteTopicResponse {
                topic_id: topic.0,
                name,
                partitions: info.map_or(0, |info| info.partitions),
            })
        }
        other => Err(unexpected(&other)),
    };
    outcomes.into_iter().zip(&wanted).map(response).collect()
}

/// What the replicas of these topics report.
pub(super) async fn view_of(
    context: &Arc<NodeContext>,
    catalogue: &Catalogue,
    topics: impl Iterator<Item = TopicId>,
) -> ClusterView {
    let logs = Vec::from_iter(
        topics.flat_map(|topic| catalogue.partitions_of(topic)).map(|partition| partition.log.0),
    );
    if logs.is_empty() {
        // An empty list would ask for all logs.
        return ClusterView::default();
    }
    ClusterView::new(report::gather(context, &report::of_logs(logs)).await, catalogue)
}
