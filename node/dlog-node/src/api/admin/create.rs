//! Creates topics, on request or on first use if the node is configured for that.

use super::batch::{self, Prepared};
use super::delete::view_of;
use super::room::Rooms;
use super::{refuse_setting, request_id, unexpected};
use crate::cluster::report;
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::ReplicaId;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::inherited;
use dlog_core::{TopicId, TopicName};
use dlog_node_runtime::auth::{Caller, Operation, Permission};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::{CreateTopicRequest, CreateTopicResponse, Placement};
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_replication::command::{CreateTopic, NodeSet};
use dlog_replication::connectivity::Connectivity;
use dlog_replication::leadership;
use dlog_replication::settings::REMOTE_STORAGE;
use dlog_replication::{Catalogue, CommandBody, CommandOutcome, TopicSettings};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// How long the answer waits until the new partitions have leaders and followers in sync, so that
/// the client can use them at once. The topic exists in any case.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two checks.
const LEADERS_CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Pause after a declared topic was refused.
const DECLARED_BACKOFF: Duration = Duration::from_secs(5);

/// A topic to create.
pub struct NewTopic {
    /// Its `dry_run` is ignored.
    pub request: CreateTopicRequest,
    /// The nodes of each partition; empty if dlog chooses them.
    pub assignment: Vec<NodeSet>,
}

/// A topic that was created or planned, or that existed.
pub struct Created {
    pub response: CreateTopicResponse,
    /// `None` if it was deleted at once.
    pub info: Option<TopicInfo>,
}

/// Creates a topic. With `dry_run`, only returns its placement.
///
/// # Errors
/// The rejection by the catalogue; `timeout` and other errors of group 0.
pub async fn create(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: CreateTopicRequest,
) -> Result<CreateTopicResponse, ErrorDetail> {
    let is_dry_run = request.dry_run;
    let topic = NewTopic { request, assignment: Vec::new() };
    batch::only(create_all(context, caller, vec![topic], is_dry_run).await)
        .map(|created| created.response)
}

/// Creates topics at the same time, each as [`create`] does.
pub async fn create_all(
    context: &Arc<NodeContext>,
    caller: &Caller,
    topics: Vec<NewTopic>,
    is_dry_run: bool,
) -> Vec<Result<Created, ErrorDetail>> {
    let before = match context.confirmed_catalogue(Instant::now()).await {
        Ok(catalogue) => catalogue,
        Err(error) => return topics.iter().map(|_| Err(error.clone())).collect(),
    };
    let mut commands =
        Vec::from_iter(topics.into_iter().map(|topic| prepare(&before, caller, topic)));
    let turn = place(context, &mut commands).await;
    let (outcomes, after) = batch::run(context, caller, &before, commands, is_dry_run).await;
    drop(turn);
    let outcomes = Vec::from_iter(outcomes.into_iter().map(|done| made(done?)));
    if !is_dry_run {
        let new = outcomes.iter().flatten().filter(|(_, is_new)| *is_new);
        wait_for_leaders(context, new.map(|(topic, _)| *topic).collect()).await;
    }
    let created = |(topic, is_new): (TopicId, bool)| {
        // The id of a planned topic isn't assigned yet.
        let topic_id = if is_new && is_dry_run { 0 } else { topic.0 };
        let placements = placements(&after, topic);
        let response = CreateTopicResponse { topic_id, created: is_new && !is_dry_run, placements };
        Created { response, info: after.topic(topic).cloned() }
    };
    outcomes.into_iter().map(|outcome| outcome.map(created)).collect()
}

fn prepare(
    catalogue: &Catalogue,
    caller: &Caller,
    NewTopic { request, assignment }: NewTopic,
) -> Prepared {
    caller.may(Permission::topic(Operation::Create, &request.name))?;
    let id = request_id(request.request_id.as_deref())?;
    let parse =
        |replicas| TopicSettings::requested(&request.config, replicas).map_err(refuse_setting);
    // The catalogue adds the defaults itself. Two checks here need to know them beforehand.
    let name = request.name.clone();
    let replicas = request.replicas;
    let whole = catalogue.with_defaults(&CreateTopic {
        name,
        replicas,
        settings: Some(parse(1)?),
        ..Default::default()
    });
    let mut settings =
        parse(if whole.replicas == 0 { catalogue.replicas_default() } else { whole.replicas })?;
    if whole.settings.is_some_and(|whole| whole.remote_storage()) && !settings.remote_storage() {
        settings.set(REMOTE_STORAGE, "true").map_err(refuse_setting)?;
        if !request.config.contains_key(inherited::KEYS) {
            settings.set(inherited::KEYS, REMOTE_STORAGE).map_err(refuse_setting)?;
        }
    }
    let create = CreateTopic {
        name: request.name,
        partitions: request.partitions,
        replicas: request.replicas,
        settings: Some(settings),
        if_not_exists: request.if_not_exists,
        requested_at_ms: wall_clock().0,
        assignment,
        id_seed: dlog_node_runtime::base::random::random().u64(1..),
        ..CreateTopic::default()
    };
    Ok((id, CommandBody::CreateTopic(create)))
}

/// Lets new partitions avoid the nodes that don't answer, since a partition with its only replica
/// on such a node would have no leader. Refuses those that a node has no room for, as
/// [`Rooms::refuse_unfit`] does.
pub(super) async fn place(
    context: &Arc<NodeContext>,
    commands: &mut [Prepared],
) -> Option<OwnedMutexGuard<()>> {
    if commands.iter().all(Result::is_err) {
        return None;
    }
    let answers = report::gather(context, &report::of_node()).await;
    let rooms = Rooms::of(answers.values().flatten());
    // A node that is behind would not learn of its new replicas.
    let connectivity = context.connectivity();
    let avoided = answers
        .into_iter()
        .filter(|(node, report)| report.is_none() || connectivity.is_behind(*node));
    let silent = Vec::from_iter(avoided.map(|(node, _)| node.0));
    for (_, body) in commands.iter_mut().flatten() {
        match body {
            CommandBody::CreateTopic(create) => create.avoid.clone_from(&silent),
            CommandBody::AddPartitions(add) => add.avoid.clone_from(&silent),
            _ => {}
        }
    }
    rooms.refuse_unfit(context, commands).await
}

fn made(outcome: CommandOutcome) -> Result<(TopicId, bool), ErrorDetail> {
    match outcome {
        CommandOutcome::TopicCreated { topic, created, .. } => Ok((topic, created)),
        other => Err(unexpected(&other)),
    }
}

/// The names of each partition's nodes, with the preferred leader first.
pub(super) fn placements(catalogue: &Catalogue, topic: TopicId) -> Vec<Placement> {
    let placement = |partition: &PartitionInfo| {
        let mut replicas = partition.intended.clone();
        let preferred = leadership::preferred(catalogue, partition);
        // The sort is stable, so the other replicas keep their order.
        replicas.sort_by_key(|replica| *replica != preferred);
        Placement {
            partition: partition.index.0,
            nodes: replicas.iter().map(|replica| catalogue.node_name(replica.node())).collect(),
        }
    };
    catalogue.partitions_of(topic).map(placement).collect()
}

/// Waits until every partition of these topics has a leader, and all its replicas on answering
/// nodes are in sync. Waits at most [`LEADERS_TIMEOUT`].
pub(super) async fn wait_for_leaders(context: &Arc<NodeContext>, mut topics: Vec<TopicId>) {
    let deadline = Instant::now() + LEADERS_TIMEOUT;
    loop {
        let catalogue = context.catalogue();
        let view = view_of(context, &catalogue, topics.iter().copied()).await;
        let connectivity = context.connectivity();
        let is_settled = |partition| is_settled(partition, &view, &connectivity);
        topics.retain(|topic| !catalogue.partitions_of(*topic).all(is_settled));
        if topics.is_empty() || Instant::now() >= deadline {
            return;
        }
        tokio::time::sleep(LEADERS_CHECK_INTERVAL).await;
    }
}

/// Whether a new partition has a leader, and every replica is in sync whose node answers and can
/// follow.
fn is_settled(partition: &PartitionInfo, view: &ClusterView, connectivity: &Connectivity) -> bool {
    let Some(leader) = view.leader(partition.log) else { return false };
    let is_awaited = |node| {
        view.node(node).is_some() && connectivity.can_follow(node, ReplicaId(leader.replica).node())
    };
    leader.in_sync.len()
        >= partition.intended.iter().filter(|replica| is_awaited(replica.node())).count()
}

/// Creates missing topics on first use, with the number of partitions from this node's
/// configuration. An existing topic stays as it is.
///
/// # Errors
/// The first error of [`create`].
pub async fn create_missing(
    context: &Arc<NodeContext>,
    caller: &Caller,
    names: &[TopicName],
) -> Result<(), ErrorDetail> {
    // Producers ask for this with every refresh, and must not depend on group 0.
    if names.is_empty() {
        return Ok(());
    }
    let results = create_unless_there(context, caller, names).await;
    // For a caller that may only use a topic, it stays unknown.
    let mut errors = results.into_iter().filter_map(Result::err);
    errors.find(|error| error.code != ErrorCode::PermissionDenied).map_or(Ok(()), Err)
}

async fn create_unless_there(
    context: &Arc<NodeContext>,
    caller: &Caller,
    names: &[TopicName],
) -> Vec<Result<Created, ErrorDetail>> {
    let topic = |name: &TopicName| {
        // A client may ask for a declared topic before the node has created it.
        let partitions =
            context.config.create_topics.get(name).copied().or(context.config.auto_create_topics);
        let name = name.to_string();
        let partitions = partitions.unwrap_or_default();
        let request =
            CreateTopicRequest { name, partitions, if_not_exists: true, ..Default::default() };
        NewTopic { request, assignment: Vec::new() }
    };
    create_all(context, caller, names.iter().map(topic).collect(), false).await
}

/// Creates the missing topics of `--create-topics`, and tries until they exist. The node must keep
/// running meanwhile, since an operator may have to make room for them.
pub async fn create_declared(context: &Arc<NodeContext>) {
    loop {
        let missing = context.missing_topics();
        if missing.is_empty() {
            return;
        }
        let results = create_unless_there(context, &Caller::node(&context.auth), &missing).await;
        let Some((name, error)) =
            missing.iter().zip(results).find_map(|(name, done)| Some((name, done.err()?)))
        else {
            return;
        };
        tracing::warn!(
            "the node is not ready: it can't create the topic {name} of --create-topics: {}",
            error.message
        );
        tokio::time::sleep(DECLARED_BACKOFF).await;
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
        let mut plan = catalogue();
        let create = CreateTopic {
            name: "new".into(),
            partitions: 3,
            replicas: 2,
            ..CreateTopic::default()
        };
        let outcome =
            batch::try_out(&mut plan, CommandBody::CreateTopic(create)).expect("possible");
        let (topic, created) = made(outcome).expect("possible");
        assert!(created);
        let placements = placements(&plan, topic);
        assert_eq!(placements.iter().map(|p| p.partition).collect::<Vec<_>>(), [0, 1, 2]);
        for placement in &placements {
            let partition = plan
                .partition(topic, dlog_core::PartitionIndex(placement.partition))
                .expect("planned");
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
                let report =
                    NodeReportResponse { replicas: vec![report], ..NodeReportResponse::default() };
                nodes.insert(replica.node(), (number < 3 - down).then_some(report));
            }
            is_settled(partition, &ClusterView::new(nodes, &catalogue), &Connectivity::default())
        };
        assert!(settled(3, 0) && settled(2, 1));
        assert!(!settled(2, 0) && !settled(0, 0));
        assert!(!settled(3, 3), "nobody leads");
    }

    #[test]
    fn what_the_catalogue_refuses_is_the_clients_error() {
        let plan = |create| {
            batch::try_out(&mut catalogue(), CommandBody::CreateTopic(create)).and_then(made)
        };
        let code = |create| plan(create).expect_err("refused").code;
        let named = |name: &str| CreateTopic { name: name.into(), ..CreateTopic::default() };
        assert_eq!(code(named("a")), ErrorCode::TopicExists);
        assert_eq!(code(named("..")), ErrorCode::InvalidTopicName);
        assert_eq!(code(CreateTopic { replicas: 4, ..named("b") }), ErrorCode::InvalidArgument);
        let again = CreateTopic { if_not_exists: true, ..named("a") };
        assert_eq!(plan(again), Ok((TopicId(2), false)));
    }
}
