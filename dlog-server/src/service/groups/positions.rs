//! Commits and deletes positions. Clients send topic names, but groups store topic ids. So if a
//! topic is deleted and created again, it begins without positions.

use super::{GroupsService, refusal, unexpected};
use crate::groups::catalogue_for;
use crate::service::{errors, lookup};
use dlog_core::PartitionIndex;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_groups::coordinator::outside;
use dlog_groups::request::{Commit, Membership, Partition, Position};
use dlog_groups::{Answer, Request};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{self, GroupPosition};
use dlog_replication::Catalogue;

/// The partition of a topic by name.
fn partition_of(catalogue: &Catalogue, topic: &str, index: u32) -> Result<Partition, ErrorDetail> {
    let name = topic.parse().map_err(|error| errors::invalid_argument(format!("{topic:?}: {error}")))?;
    let info = lookup::topic(catalogue, &TopicRef::Name(name))?;
    lookup::partition(catalogue, info, PartitionIndex(index)).map(|found| (found.topic, found.index))
}

/// Converts a position to the coordinator's form.
fn position(said: &GroupPosition) -> Result<Position, ErrorDetail> {
    let offset = i64::try_from(said.offset).map_err(|_| errors::invalid_argument("an offset is above the greatest"))?;
    Ok(Position { offset, epoch: -1, metadata: said.metadata.clone(), at_ms: 0 })
}

/// Converts positions to the form for clients, by topic and partition. Positions of deleted topics
/// are left out.
pub(super) fn named(catalogue: &Catalogue, known: Vec<(Partition, Position)>) -> Vec<(GroupPosition, Partition, i64)> {
    let mut named: Vec<_> = known
        .into_iter()
        .filter_map(|(partition, position)| {
            let said = GroupPosition {
                topic: catalogue.topic(partition.0)?.name.to_string(),
                partition: partition.1.0,
                offset: crate::groups::lag::offset_of(&position).0,
                metadata: position.metadata,
            };
            Some((said, partition, position.at_ms))
        })
        .collect();
    named.sort_by(|(a, ..), (b, ..)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    named
}

/// Commits positions.
pub(super) async fn commit(
    service: &GroupsService,
    request: v1::CommitPositionsRequest,
) -> Result<v1::CommitPositionsResponse, ErrorDetail> {
    let resolve = |catalogue: &Catalogue| -> Result<Vec<(Partition, Position)>, ErrorDetail> {
        let one = |said: &GroupPosition| Ok((partition_of(catalogue, &said.topic, said.partition)?, position(said)?));
        request.positions.iter().map(one).collect()
    };
    // A topic may have just been created through another node.
    let is_unknown = |error: ErrorDetail| matches!(error.code, ErrorCode::UnknownTopic | ErrorCode::UnknownPartition);
    let knows_all = |catalogue: &Catalogue| !resolve(catalogue).is_err_and(is_unknown);
    let catalogue = catalogue_for(&service.context, &service.metadata, &request.group, knows_all).await?;
    let positions = resolve(&catalogue)?;
    let from = match request.membership {
        Some(v1::GroupMembership { member, generation }) => {
            Membership { group: request.group.clone(), generation, member, instance: None }
        }
        None => outside(&request.group),
    };
    let Answer::Committed(results) = service.ask(&request.group, Request::Commit(Commit { from, positions })).await?
    else {
        return Err(unexpected());
    };
    match results.iter().find_map(|result| result.as_ref().err()) {
        Some(error) => Err(refusal(error)),
        None => Ok(v1::CommitPositionsResponse {}),
    }
}

/// All positions of a group.
pub(super) async fn of_group(
    service: &GroupsService,
    group: &str,
) -> Result<Vec<(GroupPosition, Partition, i64)>, ErrorDetail> {
    let catalogue = catalogue_for(&service.context, &service.metadata, group, |_| true).await?;
    let request = Request::Positions { group: group.to_owned(), partitions: None };
    match service.ask(group, request).await? {
        Answer::Positions(known) => Ok(named(&catalogue, known)),
        _ => Err(unexpected()),
    }
}

/// Deletes a group, or its positions in some topics.
pub(super) async fn delete(
    service: &GroupsService,
    request: v1::DeleteGroupRequest,
) -> Result<v1::DeleteGroupResponse, ErrorDetail> {
    let v1::DeleteGroupRequest { group, topics } = request;
    let known = of_group(service, &group).await?;
    let of_topics = known.iter().filter(|(said, ..)| topics.is_empty() || topics.contains(&said.topic));
    let partitions: Vec<Partition> = of_topics.map(|(_, partition, _)| *partition).collect();
    let positions = partitions.len() as u32;
    let wish = match topics.is_empty() {
        true => Request::Delete { group: group.clone() },
        false => Request::DeletePositions { group: group.clone(), partitions, topics },
    };
    service.ask(&group, wish).await?;
    Ok(v1::DeleteGroupResponse { positions })
}
