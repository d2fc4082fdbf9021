//! Creates topics, on request or on first use if the node is configured for that (`dlog dev`).

use super::{dry_run, execute, invalid_argument, rejection, request_id, unexpected};
use crate::auth::{Caller, Operation, Permission};
use crate::base::clock::wall_clock;
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{TopicId, TopicName};
use dlog_protocol::v1::{CreateTopicRequest, CreateTopicResponse, NodeReportRequest, Placement};
use dlog_replication::catalogue::PartitionInfo;
use dlog_replication::command::CreateTopic;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, TopicSettings};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the answer waits until the new partitions have leaders and followers in sync, so that
/// the client can use them at once. The topic exists in any case.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two checks.
const LEADERS_CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// Creates a topic. With `dry_run`, only returns its placement.
///
/// # Errors
/// The rejection by the catalogue; `timeout` and other errors of group 0.
pub async fn create(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: CreateTopicRequest,
) -> Result<CreateTopicResponse, ErrorDetail> {
    caller.may(Permission::topic(Operation::Create, &request.name))?;
    let id = request_id(request.request_id.as_deref())?;
    let mut settings = TopicSettings::default();
    for (key, value) in &request.config {
        settings.set(key, value).map_err(|error| invalid_argument(error.to_string()))?;
    }
    let mut create = CreateTopic {
        name: request.name,
        partitions: request.partitions,
        replicas: request.replicas,
        settings: Some(settings.for_level(context.catalogue().level())),
        if_not_exists: request.if_not_exists,
        requested_at_ms: wall_clock().0,
        namespace: String::new(),
        avoid: silent_nodes(context).await,
    };
    if CommandBody::CreateTopic(create.clone()).level() > context.catalogue().level() {
        // During an upgrade, nodes of the older version would ignore this field and place the topic
        // differently.
        create.avoid.clear();
    }
    if request.dry_run {
        let (outcome, plan) = dry_run(&context.catalogue(), CommandBody::CreateTopic(create));
        let (topic, created) = made(outcome)?;
        // The id of an existing topic is valid, but that of a planned topic isn't assigned yet.
        let topic_id = if created { 0 } else { topic.0 };
        return Ok(CreateTopicResponse { topic_id, created: false, placements: placements(&plan, topic) });
    }
    let (topic, created) = made(execute(context, caller, id, CommandBody::CreateTopic(create)).await?)?;
    if created {
        wait_for_leaders(context, topic).await;
    }
    Ok(CreateTopicResponse { topic_id: topic.0, created, placements: placements(&context.catalogue(), topic) })
}

/// The nodes that don't answer. New partitions should avoid them, since a partition with its only
/// replica on such a node would have no leader.
pub(super) async fn silent_nodes(context: &Arc<NodeContext>) -> Vec<u32> {
    let asked = NodeReportRequest { totals_only: true, ..NodeReportRequest::default() };
    let answers = report::gather(context, &asked).await;
    answers.into_iter().filter(|(_, report)| report.is_none()).map(|(node, _)| node.0).collect()
}

fn made(outcome: CommandOutcome) -> Result<(TopicId, bool), ErrorDetail> {
    match outcome {
        CommandOutcome::TopicCreated { topic, created, .. } => Ok((topic, created)),
        CommandOutcome::Rejected(why) => Err(rejection(&why)),
        other => Err(unexpected(&other)),
    }
}

/// The names of each partition's nodes, with the preferred leader first.
pub(super) fn placements(catalogue: &Catalogue, topic: TopicId) -> Vec<Placement> {
    let placement = |partition: &PartitionInfo| {
        let mut replicas = partition.intended.clone();
        // The sort is stable, so the other replicas keep their order.
        replicas.sort_by_key(|replica| *replica != partition.preferred);
        Placement {
            partition: partition.index.0,
            nodes: replicas.iter().map(|replica| catalogue.node_name(replica.node())).collect(),
        }
    };
    catalogue.partitions_of(topic).map(placement).collect()
}

/// Waits until every partition of a topic has a leader, and all its replicas on answering nodes are
/// in sync. Waits at most [`LEADERS_TIMEOUT`].
pub(super) async fn wait_for_leaders(context: &Arc<NodeContext>, topic: TopicId) {
    let deadline = Instant::now() + LEADERS_TIMEOUT;
    loop {
        let catalogue = context.catalogue();
        let logs = catalogue.partitions_of(topic).map(|partition| partition.log.0).collect();
        let request = NodeReportRequest { logs, ..NodeReportRequest::default() };
        let view = ClusterView::new(report::gather(context, &request).await, &catalogue);
        let settled = catalogue.partitions_of(topic).all(|partition| is_settled(partition, &view));
        if settled || Instant::now() >= deadline {
            return;
        }
        tokio::time::sleep(LEADERS_CHECK_INTERVAL).await;
    }
}

/// Whether a new partition has a leader, and every replica whose node answers is in sync.
fn is_settled(partition: &PartitionInfo, view: &ClusterView) -> bool {
    let up = partition.intended.iter().filter(|replica| view.node(replica.node()).is_some()).count();
    view.leader(partition.log).is_some_and(|leader| leader.in_sync.len() >= up)
}

/// Creates a missing topic on first use, with the number of partitions from this node's
/// configuration. An existing topic stays as it is.
///
/// # Errors
/// As [`create`].
pub async fn create_missing(context: &Arc<NodeContext>, caller: &Caller, name: &TopicName) -> Result<(), ErrorDetail> {
    let partitions = context.config.auto_create_topics.unwrap_or_default();
    let name = name.to_string();
    let request = CreateTopicRequest { name, partitions, if_not_exists: true, ..CreateTopicRequest::default() };
    match create(context, caller, request).await {
        // For a caller that may only use it, the topic stays unknown.
        Err(error) if error.code == ErrorCode::PermissionDenied => Ok(()),
        created => created.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::error::ErrorCode;
    use dlog_protocol::v1::{NodeReportResponse, ReplicaReport};
    use std::collections::BTreeMap;

    #[test]
    fn a_plan_names_the_nodes_leaders_first() {
        let before = catalogue();
        let create = CreateTopic { name: "new".into(), partitions: 3, replicas: 2, ..CreateTopic::default() };
        let (outcome, plan) = dry_run(&before, CommandBody::CreateTopic(create));
        let (topic, created) = made(outcome).expect("possible");
        assert!(created);
        let placements = placements(&plan, topic);
        assert_eq!(placements.iter().map(|p| p.partition).collect::<Vec<_>>(), [0, 1, 2]);
        for placement in &placements {
            let partition = plan.partition(topic, dlog_core::PartitionIndex(placement.partition)).expect("planned");
            assert_eq!(placement.nodes.len(), 2);
            assert_eq!(placement.nodes[0], plan.node_name(partition.preferred.node()));
        }
    }

    #[test]
    fn a_partition_is_settled_without_nodes_that_are_down() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made").topic;
        let partition = catalogue.partitions_of(topic).next().expect("two");
        let settled = |in_sync: usize, down: usize| {
            let mut nodes = BTreeMap::new();
            for (number, replica) in partition.intended.iter().enumerate() {
                let report = ReplicaReport {
                    log: partition.log.0,
                    replica: replica.0,
                    term: 1,
                    leader: Some(partition.intended[0].0),
                    voters: partition.intended.iter().map(|r| r.0).collect(),
                    in_sync: partition.intended.iter().take(in_sync).map(|r| r.0).collect(),
                    ..ReplicaReport::default()
                };
                let report = NodeReportResponse { replicas: vec![report], ..NodeReportResponse::default() };
                nodes.insert(replica.node(), (number < 3 - down).then_some(report));
            }
            is_settled(partition, &ClusterView::new(nodes, &catalogue))
        };
        assert!(settled(3, 0) && settled(2, 1));
        assert!(!settled(2, 0) && !settled(0, 0));
        assert!(!settled(3, 3), "nobody leads");
    }

    #[test]
    fn what_the_catalogue_refuses_is_the_clients_error() {
        let catalogue = catalogue();
        let code = |create: CreateTopic| {
            made(dry_run(&catalogue, CommandBody::CreateTopic(create)).0).expect_err("refused").code
        };
        let named = |name: &str| CreateTopic { name: name.into(), ..CreateTopic::default() };
        assert_eq!(code(named("a")), ErrorCode::TopicExists);
        assert_eq!(code(named("..")), ErrorCode::InvalidTopicName);
        assert_eq!(code(CreateTopic { replicas: 4, ..named("b") }), ErrorCode::InvalidArgument);
        let again = CreateTopic { if_not_exists: true, ..named("a") };
        assert_eq!(made(dry_run(&catalogue, CommandBody::CreateTopic(again)).0), Ok((TopicId(2), false)));
    }
}
