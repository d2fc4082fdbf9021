//! Describes topics and partitions, from the catalogue and the reports of the leaders.

use crate::api::lookup;
use crate::cluster::health_issues::fullness::Fullness;
use crate::cluster::{report, snapshots};
use crate::state::context::NodeContext;
use crate::state::view::ClusterView;
use dlog_core::ReplicaId;
use dlog_core::error::ErrorDetail;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{
    DescribeTopicResponse, ListPartitionsRequest, ListPartitionsResponse, ListTopicsRequest,
    ListTopicsResponse, PartitionDescription, PartitionMove, TopicDescription, TopicSelector,
    TopicSummary,
};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::{PartitionInfo, TopicInfo};
use dlog_replication::leader_racks::LeaderRacks;
use dlog_replication::settings::{LEADER_RACKS, Setting};
use std::cmp::Reverse;
use std::sync::Arc;

/// Describes a topic.
///
/// # Errors
/// If it isn't known.
pub async fn describe(
    context: &Arc<NodeContext>,
    caller: &Caller,
    selector: Option<TopicSelector>,
) -> Result<DescribeTopicResponse, ErrorDetail> {
    let wanted = TopicRef::try_from(selector)?;
    lookup::check_can_know(context, caller, &wanted).await?;
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(caller, Operation::Describe, &catalogue, &wanted)?;
    let view = snapshots::at_topic(context, topic.topic).await.view;
    let partitions = catalogue.partitions_of(topic.topic);
    Ok(DescribeTopicResponse { topic: Some(description(&catalogue, topic, partitions, &view)) })
}

/// The topics that a request selects.
///
/// # Errors
/// As [`snapshots::for_list`].
pub async fn list_topics(
    context: &Arc<NodeContext>,
    caller: &Caller,
    request: ListTopicsRequest,
) -> Result<ListTopicsResponse, ErrorDetail> {
    let snapshot = snapshots::for_list(context, request.max_age_ms).await?;
    let shown =
        snapshot.topics().iter().filter(|(name, _)| request.internal || !name.is_reserved());
    let mut topics: Vec<&TopicSummary> = shown
        .map(|(_, topic)| topic)
        .filter(|topic| topic.name.starts_with(&request.prefix))
        .collect();
    topics.retain(|topic| caller.sees_topic(&topic.name));
    let total = topics.len() as u32;
    topics.retain(|topic| topic.name > request.after);
    if request.by_size {
        topics.sort_by_key(|topic| Reverse(topic.bytes));
    }
    Ok(ListTopicsResponse {
        topics: topics.into_iter().take(at_most(request.limit)).cloned().collect(),
        total,
    })
}

fn at_most(limit: u32) -> usize {
    if limit == 0 { usize::MAX } else { limit as usize }
}

/// The partitions that a request selects, of one topic or of all except dlog's internal ones.
///
/// # Errors
/// If the topic isn't known.
pub async fn list_partitions(
    context: &Arc<NodeContext>,
    caller: &Caller,
    mut request: ListPartitionsRequest,
) -> Result<ListPartitionsResponse, ErrorDetail> {
    let wanted =
        request.topic.take().map(|selector| TopicRef::try_from(Some(selector))).transpose()?;
    let snapshot = match &wanted {
        Some(wanted) if request.max_age_ms == 0 => {
            lookup::check_can_know(context, caller, wanted).await?;
            let topic =
                lookup::topic_for(caller, Operation::Describe, &context.catalogue(), wanted)?.topic;
            Arc::new(snapshots::at_topic(context, topic).await)
        }
        _ => snapshots::for_list(context, request.max_age_ms).await?,
    };
    let catalogue = &*snapshot.catalogue;
    let view = &snapshot.view;
    let mut topics: Vec<&TopicInfo> = match &wanted {
        Some(wanted) => vec![lookup::topic_for(caller, Operation::Describe, catalogue, wanted)?],
        None => catalogue.topics().filter(|info| !info.name.is_reserved()).collect(),
    };
    topics.retain(|info| caller.sees_topic(info.name.as_str()));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let mut answer = ListPartitionsResponse::default();
    let mut room = at_most(request.limit);
    for topic in topics {
        let mut found: Vec<&PartitionInfo> = catalogue.partitions_of(topic.topic).collect();
        found.retain(|info| !request.moving || !info.is_confirmed());
        let replicas = catalogue.replicas_wanted(topic) as usize;
        found.retain(|info| !request.troubled || view.in_sync(info.log) < replicas);
        let page = found
            .iter()
            .copied()
            .skip(request.skip.saturating_sub(answer.total) as usize)
            .take(room);
        answer.total += found.len() as u32;
        if page.len() > 0 {
            room -= page.len();
            answer.topics.push(description(catalogue, topic, page, view));
        }
    }
    Ok(answer)
}

fn description<'a>(
    catalogue: &Catalogue,
    topic: &TopicInfo,
    partitions: impl Iterator<Item = &'a PartitionInfo>,
    view: &ClusterView,
) -> TopicDescription {
    let config = topic.settings.listed();
    let is_own = |key: &&String| {
        Setting::named(key).is_ok_and(|setting| topic.settings.own(setting).is_some())
    };
    let mut config_notes = topic.settings.notes();
    let racks = LeaderRacks::new(catalogue, topic.settings.leader_racks());
    config_notes.extend(racks.note().map(|note| (LEADER_RACKS.to_owned(), note)));
    TopicDescription {
        name: topic.name.to_string(),
        id: topic.topic.0,
        config_defaults: config.keys().filter(|key| !is_own(key)).cloned().collect(),
        config_notes,
        config,
        partitions: partitions.map(|p| partition(catalogue, p, view)).collect(),
    }
}

fn partition(
    catalogue: &Catalogue,
    info: &PartitionInfo,
    view: &ClusterView,
) -> PartitionDescription {
    let name = |replica: ReplicaId| catalogue.node_name(replica.node());
    let leader = view.leader(info.log);
    let best = view.best(info.log);
    let held_bytes = leader.and_then(|replica| replica.held_bytes);
    PartitionDescription {
        partition: info.index.0,
        leader: leader.map(|replica| name(ReplicaId(replica.replica))),
        replicas: info.intended.iter().map(|replica| name(*replica)).collect(),
        in_sync: leader.map_or(Vec::new(), |l| {
            l.in_sync.iter().map(|replica| name(ReplicaId(*replica))).collect()
        }),
        log_start: best.map_or(0, |replica| replica.log_start),
        high_watermark: best.map_or(0, |replica| replica.high_watermark),
        term: leader.map_or_else(|| view.term(info.log), |replica| replica.term),
        bytes: best.map_or(0, |replica| replica.bytes),
        held_bytes,
        held_percent: Fullness::of(catalogue, info.log, held_bytes)
            .map(|fullness| fullness.percent()),
        compaction: report::compacts(catalogue, info.log)
            .then(|| best.and_then(|replica| replica.compaction.clone()).unwrap_or_default()),
        moving: (!info.is_confirmed()).then(|| moving(catalogue, info, view)),
    }
}

/// The progress of a partition's move to other nodes.
fn moving(catalogue: &Catalogue, info: &PartitionInfo, view: &ClusterView) -> PartitionMove {
    let names =
        |ids: &[u64]| ids.iter().map(|id| catalogue.node_name(ReplicaId(*id).node())).collect();
    let leader = view.leader(info.log);
    let whole = leader.map_or(0, |leader| leader.bytes);
    let pending_max = info.intended.iter().filter(|replica| !info.confirmed.contains(replica));
    let there = |replica: &ReplicaId| {
        view.replica(info.log, *replica).map_or(0, |report| report.bytes.min(whole))
    };
    PartitionMove {
        voters: leader.map_or_else(Vec::new, |leader| names(&leader.voters)),
        waits_for: leader.map_or_else(Vec::new, |leader| names(&leader.waits_for)),
        bytes_done: pending_max.clone().map(there).sum(),
        bytes_total: pending_max.count() as u64 * whole,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::NodeId;
    use dlog_protocol::v1::{NodeReportResponse, ReplicaReport};
    use std::collections::BTreeMap;

    #[test]
    fn leaders_speak_for_their_partition() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made");
        let info = catalogue.partitions_of(topic.topic).next().expect("two partitions");
        let mut nodes: BTreeMap<NodeId, Option<NodeReportResponse>> = BTreeMap::new();
        for (replica, high_watermark) in info.intended.iter().zip([40, 41, 42]) {
            let report = ReplicaReport {
                log: info.log.0,
                replica: replica.0,
                term: 6,
                leader: Some(info.preferred.0),
                high_watermark,
                voters: info.intended.iter().map(|r| r.0).collect(),
                in_sync: vec![info.preferred.0],
                bytes: 7,
                ..ReplicaReport::default()
            };
            let report =
                NodeReportResponse { replicas: vec![report], ..NodeReportResponse::default() };
            nodes.insert(replica.node(), Some(report));
        }
        let leader = catalogue.node_name(info.preferred.node());
        let led =
            info.intended.iter().position(|r| *r == info.preferred).expect("a replica") as u64 + 40;
        let view = ClusterView::new(nodes.clone(), &catalogue);
        let described = description(&catalogue, topic, catalogue.partitions_of(topic.topic), &view);
        assert_eq!(described.config["timestamp.type"], "create");
        let first = &described.partitions[0];
        assert_eq!(
            (first.leader.as_deref(), &first.in_sync),
            (Some(leader.as_str()), &vec![leader.clone()])
        );
        assert_eq!((first.high_watermark, first.term, first.bytes), (led, 6, 7));
        assert_eq!(first.replicas.len(), 3);
        assert_eq!(described.partitions[1].leader, None, "nobody reports it");

        nodes.insert(info.preferred.node(), None);
        let first = partition(&catalogue, info, &ClusterView::new(nodes, &catalogue));
        assert_eq!(
            (first.leader, first.in_sync.len(), first.term),
            (None, 0, 6),
            "the leader doesn't answer"
        );
        assert!(first.high_watermark >= 41, "the best that a replica knows");
    }
}
