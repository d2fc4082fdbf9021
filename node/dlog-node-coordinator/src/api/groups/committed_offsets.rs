//! Commits and deletes offsets. Clients send topic names, but groups store topic ids. So if a topic
//! is deleted and created again, it has no committed offsets.

use super::{GroupApi, refusal, unexpected};
use crate::api::groups::finding::catalogue_for;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::{InTransaction, ProducerEpoch};
use dlog_core::{PartitionIndex, TopicId, TopicName};
use dlog_groups::committed_offsets::mark_of;
use dlog_groups::coordinator::outside;
use dlog_groups::request::{Commit, CommittedOffset, METADATA_BYTES_MAX, Membership, Partition};
use dlog_groups::{Answer, GroupError, Request, queue};
use dlog_node::api::lookup;
use dlog_node_runtime::base::errors;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{self, GroupPosition};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ids that a client expects topics to have, by name.
pub(super) type TopicIds = BTreeMap<String, u64>;

pub(in crate::api) fn topic_name(topic: &str) -> Result<TopicName, ErrorDetail> {
    topic.parse().map_err(|error| errors::invalid_argument(format!("{topic:?}: {error}")))
}

/// The partition of a topic by name.
fn partition_of(catalogue: &Catalogue, topic: &str, index: u32) -> Result<Partition, ErrorDetail> {
    let info = lookup::topic(catalogue, &TopicRef::Name(topic_name(topic)?))?;
    lookup::partition(catalogue, info, PartitionIndex(index))
        .map(|found| (found.topic, found.index))
}

/// Checks that the names still mean the topics that the client has read.
fn check_ids(catalogue: &Catalogue, ids: &TopicIds) -> Result<(), ErrorDetail> {
    let is_gone = |(name, id): &(&String, &u64)| {
        catalogue.topic_by_name(name).is_none_or(|info| info.topic.0 != **id)
    };
    let Some((name, _)) = ids.iter().find(is_gone) else { return Ok(()) };
    let text = format!(
        "topic {} was deleted since it was opened, together with its committed offsets",
        topic_name(name)?
    );
    Err(ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Service, text))
}

/// Makes sure that the coordinator knows the topics by the same ids as the client.
pub(super) async fn confirm_ids(
    service: &GroupApi,
    group: &str,
    ids: &TopicIds,
) -> Result<(), ErrorDetail> {
    let agrees = |catalogue: &Catalogue| check_ids(catalogue, ids).is_ok();
    let catalogue = catalogue_for(&service.context, &service.metadata, group, agrees).await?;
    check_ids(&catalogue, ids)
}

/// Converts a committed offset to the coordinator's form.
fn position(requested: &GroupPosition) -> Result<CommittedOffset, ErrorDetail> {
    let offset = i64::try_from(requested.offset)
        .map_err(|_| errors::invalid_argument("an offset is too large"))?;
    // The coordinator would refuse only this offset, and store the others.
    if requested.metadata.len() > METADATA_BYTES_MAX {
        return Err(refusal(&GroupError::Metadata));
    }
    Ok(CommittedOffset {
        offset,
        epoch: -1,
        metadata: requested.metadata.clone(),
        ..CommittedOffset::default()
    })
}

/// Converts committed offsets to the form for clients, by topic and partition. Empty ones and those
/// of deleted topics are left out.
fn named(
    catalogue: &Catalogue,
    known: Vec<(Partition, CommittedOffset)>,
) -> Vec<(GroupPosition, Partition, i64)> {
    let mut named: Vec<_> = known
        .into_iter()
        .filter_map(|(partition, position)| {
            let requested = GroupPosition {
                topic: catalogue.topic(partition.0)?.name.to_string(),
                partition: partition.1.0,
                offset: position.next_offset()?.0,
                metadata: position.metadata,
            };
            Some((requested, partition, position.at_ms))
        })
        .collect();
    named.sort_by(|(a, ..), (b, ..)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    named
}

pub(super) async fn commit(
    service: &GroupApi,
    request: v1::CommitPositionsRequest,
) -> Result<v1::CommitPositionsResponse, ErrorDetail> {
    store(service, request, Request::Commit).await.map(|()| v1::CommitPositionsResponse {})
}

/// Commits offsets that a mirror has read at its source.
pub(super) async fn commit_copied(
    service: &GroupApi,
    request: v1::CommitPositionsRequest,
) -> Result<v1::CommitPositionsResponse, ErrorDetail> {
    let as_copied = |mut commit: Commit| {
        let mark = |(partition, position): &(Partition, CommittedOffset)| {
            (mark_of(*partition), CommittedOffset { metadata: String::new(), ..*position })
        };
        commit.positions.extend(Vec::from_iter(commit.positions.iter().map(mark)));
        Request::Commit(commit)
    };
    store(service, request, as_copied).await.map(|()| v1::CommitPositionsResponse {})
}

/// A group's offsets, each with the one that a mirror has committed last.
pub(super) async fn describe_copied(
    service: &GroupApi,
    group: &str,
) -> Result<v1::DescribeCopiedResponse, ErrorDetail> {
    let Answer::Described(described) =
        service.ask(group, Request::Describe { group: group.to_owned() }).await?
    else {
        return Err(unexpected());
    };
    let (catalogue, known) = stored(service, group).await?;
    // Offsets and marks are read at one time, so that no commit of a mirror comes between them.
    let partitions =
        Some(known.iter().flat_map(|(partition, _)| [*partition, mark_of(*partition)]).collect());
    let Answer::Offsets(both) =
        service.ask(group, Request::Offsets { group: group.to_owned(), partitions }).await?
    else {
        return Err(unexpected());
    };
    let both = BTreeMap::from_iter(both);
    let known = known
        .iter()
        .filter_map(|(partition, _)| Some((*partition, both.get(partition)?.clone())))
        .collect();
    let positions =
        named(&catalogue, known).into_iter().map(|(position, partition, _)| v1::CopiedPosition {
            position: Some(position),
            copied_offset: both
                .get(&mark_of(partition))
                .and_then(|mark| Some(mark.next_offset()?.0)),
        });
    Ok(v1::DescribeCopiedResponse {
        has_members: !described.members.is_empty(),
        positions: positions.collect(),
    })
}

/// Stores offsets that are committed if their transaction is.
pub(super) async fn stage(
    service: &GroupApi,
    producer: ProducerEpoch,
    request: v1::AddPositionsRequest,
) -> Result<(), ErrorDetail> {
    let v1::AddPositionsRequest {
        transactional_id, group, membership, positions, topic_ids, ..
    } = request;
    let transaction = InTransaction { id: transactional_id.into(), registers: true };
    let request = v1::CommitPositionsRequest { group, membership, positions, topic_ids };
    store(service, request, |commit| Request::Stage {
        commit,
        transaction,
        producer,
        connected: None,
    })
    .await
}

async fn store(
    service: &GroupApi,
    request: v1::CommitPositionsRequest,
    as_request: impl FnOnce(Commit) -> Request,
) -> Result<(), ErrorDetail> {
    let resolve =
        |catalogue: &Catalogue| -> Result<Vec<(Partition, CommittedOffset)>, ErrorDetail> {
            check_ids(catalogue, &request.topic_ids)?;
            let one = |requested: &GroupPosition| {
                Ok((
                    partition_of(catalogue, &requested.topic, requested.partition)?,
                    position(requested)?,
                ))
            };
            request.positions.iter().map(one).collect()
        };
    // A topic may have just been created through another node.
    let is_unknown = |error: ErrorDetail| {
        matches!(error.code, ErrorCode::UnknownTopic | ErrorCode::UnknownPartition)
    };
    let knows_all = |catalogue: &Catalogue| !resolve(catalogue).is_err_and(is_unknown);
    let catalogue =
        catalogue_for(&service.context, &service.metadata, &request.group, knows_all).await?;
    let positions = resolve(&catalogue)?;
    let from = match request.membership {
        Some(v1::GroupMembership { member, generation }) => {
            Membership { group: request.group.clone(), generation, member, instance: None }
        }
        None => outside(&request.group),
    };
    let asked = as_request(Commit { from, positions });
    let seek = match &asked {
        Request::Commit(commit) if commit.from.generation < 0 => Some(commit.positions.clone()),
        _ => None,
    };
    let results = match (service.context.ask_group(&request.group, asked).await?, seek) {
        (Ok(Answer::Committed(results)), _) => results,
        // Only dlog's own clients move a queue by a commit. One of Kafka's would be a consumer of
        // its name.
        (Err(GroupError::Queue), Some(positions)) => {
            let topics = request.positions.into_iter().map(|position| position.topic).collect();
            let seek = queue::Request::Seek { queue: request.group.clone(), topics, positions };
            return service.ask(&request.group, Request::Queue(Box::new(seek))).await.map(drop);
        }
        (answer, _) => return Err(answer.map_or_else(|error| refusal(&error), |_| unexpected())),
    };
    match results.iter().find_map(|result| result.as_ref().err()) {
        Some(error) => Err(refusal(error)),
        None => Ok(()),
    }
}

/// All that a group has committed, and the catalogue that has the topics' names.
async fn stored(
    service: &GroupApi,
    group: &str,
) -> Result<(Arc<Catalogue>, Vec<(Partition, CommittedOffset)>), ErrorDetail> {
    let catalogue = catalogue_for(&service.context, &service.metadata, group, |_| true).await?;
    let request = Request::Offsets { group: group.to_owned(), partitions: None };
    match service.ask(group, request).await? {
        Answer::Offsets(known) => Ok((catalogue, known)),
        _ => Err(unexpected()),
    }
}

/// All committed offsets of a group, each with its partition and the time of its commit.
pub(super) async fn of_group(
    service: &GroupApi,
    group: &str,
) -> Result<Vec<(GroupPosition, Partition, i64)>, ErrorDetail> {
    stored(service, group).await.map(|(catalogue, known)| named(&catalogue, known))
}

/// The committed offsets of a group in these topics.
///
/// # Errors
/// `not_yet_available` while a transaction has offsets there: a reader that began at the older ones
/// would process records again.
pub(super) async fn stable(
    service: &GroupApi,
    group: &str,
    topics: &[String],
) -> Result<Vec<GroupPosition>, ErrorDetail> {
    let catalogue = catalogue_for(&service.context, &service.metadata, group, |_| true).await?;
    let request = Request::StableOffsets { group: group.to_owned(), partitions: None };
    let Answer::StableOffsets { offsets, unstable } = service.ask(group, request).await? else {
        return Err(unexpected());
    };
    let is_read = |(topic, _): &Partition| {
        catalogue.topic(*topic).is_some_and(|it| topics.contains(&it.name.to_string()))
    };
    if unstable.iter().any(is_read) {
        let text = "the group has offsets in a transaction that hasn't ended; `dlog transaction \
                    list` shows it";
        return Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text));
    }
    let offsets = offsets.into_iter().filter(|(partition, _)| is_read(partition)).collect();
    Ok(named(&catalogue, offsets).into_iter().map(|(position, ..)| position).collect())
}

/// The committed offsets in some partitions, and which of them a transaction may still change.
/// Unlike [`stable`] it refuses nothing: other members of a group of the new protocol may always
/// have a transaction open.
pub(super) async fn fetch(
    service: &GroupApi,
    group: &str,
    wanted: v1::TopicPartitions,
) -> Result<v1::FetchPositionsResponse, ErrorDetail> {
    confirm_ids(service, group, &[(wanted.topic, wanted.topic_id)].into()).await?;
    let catalogue = service.context.node.catalogue();
    // A repeated partition would repeat its metadata in the answer.
    let indexes = BTreeSet::from_iter(wanted.partitions).into_iter();
    let partitions =
        Some(indexes.map(|index| (TopicId(wanted.topic_id), PartitionIndex(index))).collect());
    match service.ask(group, Request::StableOffsets { group: group.to_owned(), partitions }).await?
    {
        Answer::StableOffsets { offsets, unstable } => Ok(v1::FetchPositionsResponse {
            positions: named(&catalogue, offsets)
                .into_iter()
                .map(|(position, ..)| position)
                .collect(),
            unstable: unstable.into_iter().map(|(_, index)| index.0).collect(),
        }),
        _ => Err(unexpected()),
    }
}

/// Deletes a group, or its committed offsets in some topics.
pub(super) async fn delete(
    service: &GroupApi,
    request: v1::DeleteGroupRequest,
) -> Result<v1::DeleteGroupResponse, ErrorDetail> {
    let v1::DeleteGroupRequest { group, topics } = request;
    let (catalogue, known) = stored(service, &group).await?;
    let is_chosen = |(topic, _): &Partition| {
        catalogue
            .topic(*topic)
            .is_some_and(|info| topics.is_empty() || topics.contains(&info.name.to_string()))
    };
    let partitions: Vec<Partition> =
        known.into_iter().map(|(partition, _)| partition).filter(is_chosen).collect();
    let positions = partitions.len() as u32;
    let wish = if topics.is_empty() {
        Request::Delete { group: group.clone(), keeps_settings: false }
    } else {
        Request::DeleteOffsets { group: group.clone(), partitions, topics }
    };
    service.ask(&group, wish).await?;
    Ok(v1::DeleteGroupResponse { positions })
}
