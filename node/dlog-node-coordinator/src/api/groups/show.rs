//! Lists and describes groups.

use super::gathering::Part;
use super::{GroupApi, assignment, committed_offsets, unexpected};
use crate::monitoring::{lag, queues};
use crate::state::context::CoordinatorContext;
use crate::state::{Groups, Lags};
use dlog_core::error::ErrorDetail;
use dlog_core::limits::COORDINATORS;
use dlog_core::{Offset, TopicId};
use dlog_groups::queue::Progress;
use dlog_groups::request::{DescribedMember, Listed, Partition, PhaseName};
use dlog_groups::{Answer, Request};
use dlog_node::api::coordinators::unread;
use dlog_protocol::v1::{self, GroupLag, GroupMember, GroupPosition, GroupState, GroupSummary};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait of a list for a measurement. The node that gathers the lists waits longer.
const MEASURED_WITHIN: Duration = Duration::from_secs(2);

fn state(phase: PhaseName) -> GroupState {
    match phase {
        PhaseName::Empty => GroupState::Empty,
        PhaseName::Preparing => GroupState::Preparing,
        PhaseName::Completing => GroupState::Completing,
        PhaseName::Stable => GroupState::Stable,
    }
}

/// The groups whose coordinators are on this node. If the request has a topic, only those that read
/// it, and their lag there.
pub(super) async fn list_here(
    service: &GroupApi,
    request: &v1::ListGroupsRequest,
) -> v1::ListGroupsResponse {
    let context = &service.context;
    let lists = Groups::list_here(context, None).await;
    let coordinators = lists.keys().copied().collect();
    let summary = |group: Listed| GroupSummary {
        kind: group.kind,
        state: state(group.phase).into(),
        members: group.members as u32,
        group: group.group,
        topic: request.topic.clone(),
        shared: group.has_new_protocol,
        ..GroupSummary::default()
    };
    let mut groups = Vec::from_iter(lists.into_values().flatten().map(summary));
    let topic = context.node.catalogue().topic_by_name(&request.topic).map(|info| info.topic);
    match (topic, request.without_lag) {
        _ if groups.is_empty() => {}
        (None, _) if !request.topic.is_empty() => groups.clear(),
        (None, true) => {}
        (None, false) => add_lag_of_all_topics(context, &mut groups).await,
        (Some(topic), true) => {
            let readers = lag::readers_of(context, topic).await;
            groups.retain(|it| readers.contains(&it.group));
        }
        (Some(topic), false) => {
            let sums = sums(&lag::in_topic(context, topic).await);
            groups.retain(|it| sums.contains_key(&it.group));
            groups.iter_mut().for_each(|it| it.lag_records = sums[&it.group]);
        }
    }
    v1::ListGroupsResponse { groups, coordinators }
}

/// If a measurement takes too long, the lag is that of the last one.
async fn add_lag_of_all_topics(context: &Arc<CoordinatorContext>, groups: &mut [GroupSummary]) {
    let measuring = tokio::spawn(lag::of_all_topics(Arc::clone(context)));
    let fresh = tokio::time::timeout(MEASURED_WITHIN, measuring).await.ok().and_then(Result::ok);
    let of_others = fresh.as_ref().map(|_| 0);
    let sums = sums(&fresh.unwrap_or_else(|| context.groups.measurement()));
    let summaries = lag::summaries(context).await;
    let idle = BTreeMap::from_iter(summaries.iter().flat_map(|it| it.idle_since_ms()));
    for it in groups {
        it.lag_records = sums.get(&it.group).copied().unwrap_or(of_others);
        if it.members == 0 && it.kind != dlog_core::queue::KIND {
            it.idle_since_ms = idle.get(&it.group).copied();
        }
    }
}

/// Each group's lag, if it is known.
fn sums(lags: &Lags) -> BTreeMap<String, Option<u64>> {
    let mut sums = BTreeMap::from_iter(lags.unknown.iter().map(|group| (group.clone(), None)));
    for lag in lags.by_topic.iter() {
        let sum = sums.entry(lag.group.clone()).or_insert(Some(0));
        *sum = if lag.is_partial { None } else { sum.map(|sum| sum + lag.records) };
    }
    sums
}

/// As [`list_here`], for the whole cluster.
///
/// # Errors
/// `no_leader` if a coordinator has no leader.
pub(super) async fn list_all(
    service: &GroupApi,
    request: &v1::ListGroupsRequest,
) -> Result<v1::ListGroupsResponse, ErrorDetail> {
    let list = |context: Arc<CoordinatorContext>, node| {
        let service = service.clone();
        let request = request.clone();
        async move {
            let listed = if node == context.node.node_id() {
                list_here(&service, &request).await
            } else {
                let request = context.node.peers().request(request);
                context
                    .node
                    .peers()
                    .groups(node)
                    .ok()?
                    .list_groups(request)
                    .await
                    .ok()?
                    .into_inner()
            };
            Some(Part { items: listed.groups, coordinators: listed.coordinators })
        }
    };
    let by_name = BTreeMap::from_iter(
        service.gather(list).await?.into_iter().map(|it| (it.group.clone(), it)),
    );
    Ok(v1::ListGroupsResponse {
        groups: by_name.into_values().collect(),
        coordinators: (0..COORDINATORS).collect(),
    })
}

fn member(catalogue: &Catalogue, member: DescribedMember) -> GroupMember {
    let [assignments, target] = match member.new_protocol {
        Some(state) => [state.owned, state.target]
            .map(|partitions| assignment::by_name(catalogue, &partitions)),
        None => [assignment::assigned(member.assignment), Vec::new()],
    };
    GroupMember {
        member: member.member,
        instance: member.instance.unwrap_or_default(),
        client: member.client,
        // Kafka's clients expect a slash before the address.
        host: member.host.trim_start_matches('/').to_owned(),
        assignments,
        target,
    }
}

/// The full description of one group.
///
/// # Errors
/// `unknown_group`, and those of the coordinator.
pub(super) async fn describe(
    service: &GroupApi,
    request: v1::DescribeGroupRequest,
) -> Result<v1::DescribeGroupResponse, ErrorDetail> {
    let group = request.group;
    let Answer::Described(described) =
        service.ask(&group, Request::Describe { group: group.clone() }).await?
    else {
        return Err(unexpected());
    };
    let known = committed_offsets::of_group(service, &group).await?;
    let status = if described.queue_topics.is_some() {
        queues::status(&service.context, &group).await
    } else {
        None
    };
    let jobs = status.map(|status| status.partitions).unwrap_or_default();
    let (positions, unstarted) = lags(service, known, &described.topics(), &jobs).await;
    let lag = |of: &GroupLag| {
        let offset = of.position.as_ref()?.offset.max(of.log_start?);
        Some(of.high_watermark?.saturating_sub(offset).saturating_sub(of.removed))
    };
    let summary = GroupSummary {
        group,
        shared: described.has_new_protocol(),
        kind: described.kind,
        state: state(described.phase).into(),
        members: described.members.len() as u32,
        lag_records: positions.iter().chain(&unstarted).map(lag).sum(),
        ..GroupSummary::default()
    };
    let catalogue = service.context.node.catalogue();
    let members = described.members.into_iter().map(|one| member(&catalogue, one)).collect();
    Ok(v1::DescribeGroupResponse { summary: Some(summary), members, positions, unstarted })
}

/// The lag in each partition of a group's topics: those with a committed offset, and those without.
/// A queue's finished `jobs` count as removed.
async fn lags(
    service: &GroupApi,
    known: Vec<(GroupPosition, Partition, i64)>,
    subscribed: &BTreeSet<String>,
    jobs: &BTreeMap<Partition, Progress>,
) -> (Vec<GroupLag>, Vec<GroupLag>) {
    let catalogue = service.context.node.catalogue();
    let started: BTreeSet<Partition> = known.iter().map(|(_, partition, _)| *partition).collect();
    let mut topics: BTreeMap<&String, TopicId> = known
        .iter()
        .map(|(committed_offset, (topic, _), _)| (&committed_offset.topic, *topic))
        .collect();
    topics.extend(
        subscribed.iter().filter_map(|name| Some((name, catalogue.topic_by_name(name)?.topic))),
    );
    let mut unstarted = Vec::new();
    for (name, topic) in topics {
        for info in
            catalogue.partitions_of(topic).filter(|info| !started.contains(&(topic, info.index)))
        {
            let committed_offset = GroupPosition {
                topic: name.clone(),
                partition: info.index.0,
                ..GroupPosition::default()
            };
            unstarted.push((committed_offset, (topic, info.index), 0));
        }
    }
    let place = |(committed_offset, (topic, index), _): &(GroupPosition, Partition, i64)| {
        let next =
            jobs.get(&(*topic, *index)).map_or(committed_offset.offset, |progress| progress.next);
        Some((catalogue.partition(*topic, *index)?.log, Offset(next)))
    };
    let found = unread::find(
        &service.context.node,
        known.iter().chain(&unstarted).filter_map(place).collect(),
    )
    .await;
    let lag = |known: (GroupPosition, Partition, i64)| {
        let unread = place(&known).and_then(|place| found.get(&place));
        let progress = jobs.get(&known.1);
        let first = known.0.offset.max(unread.map_or(0, |unread| unread.log_start));
        let finished =
            progress.map_or(0, |it| it.next.saturating_sub(first).saturating_sub(it.unfinished()));
        GroupLag {
            position: Some(known.0),
            committed_ms: known.2,
            log_start: unread.map(|unread| unread.log_start),
            high_watermark: unread.map(|unread| unread.high_watermark),
            unread_since_ms: progress
                .map_or(unread.and_then(|it| it.since_ms), |it| queues::ready_since_ms(it, unread)),
            removed: finished + unread.map_or(0, |unread| unread.removed),
            hidden_below_start: unread.map_or(0, |unread| unread.hidden_below_start),
        }
    };
    let at_log_start = |mut lag: GroupLag| {
        lag.position.get_or_insert_default().offset = lag.log_start.unwrap_or(0);
        lag
    };
    (
        known.into_iter().map(lag).collect(),
        unstarted.into_iter().map(lag).map(at_log_start).collect(),
    )
}
