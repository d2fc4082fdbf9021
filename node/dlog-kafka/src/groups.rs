//! Requests about consumer groups. This node must be the group's coordinator.

pub mod commits;
pub mod committed_offsets;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod find_coordinator;
pub mod listing;
pub mod membership;
mod pattern;

use super::{Broker, transactions};
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_groups::request::{CommittedOffset, Partition};
use dlog_groups::{Answer, GroupError};
use dlog_memory::ELEMENT_BYTES;
use dlog_node_coordinator::api::groups::add_classic_format;
use dlog_node_runtime::auth::{Operation, Permission};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

/// The memory of one committed offset in an answer, without its metadata.
const OFFSET_BYTES: usize = 128;

/// Checks the permission on a group that a kind of request needs, and that members name a group.
fn check_permission(broker: &Broker, key: ApiKey, group: &str) -> Result<(), ResponseError> {
    let operation = match key {
        ApiKey::FindCoordinator
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::OffsetFetch => Operation::Describe,
        ApiKey::ShareGroupDescribe => Operation::Describe,
        ApiKey::DeleteGroups | ApiKey::OffsetDelete | ApiKey::DeleteShareGroupOffsets => {
            Operation::Delete
        }
        _ => Operation::Read,
    };
    broker
        .may(Permission::group(operation, group))
        .map_err(|_| ResponseError::GroupAuthorizationFailed)?;
    let needs_name = matches!(
        key,
        ApiKey::SyncGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup | ApiKey::OffsetDelete
    );
    if needs_name && group.is_empty() { Err(ResponseError::InvalidGroupId) } else { Ok(()) }
}

/// Sends a request to a group's coordinator, if the caller may.
///
/// # Errors
/// Kafka's error code.
pub(super) async fn ask(
    broker: &Broker,
    key: ApiKey,
    group: &str,
    request: dlog_groups::Request,
) -> Result<Answer, ResponseError> {
    check_permission(broker, key, group)
        .inspect_err(|error| broker.count_error(key, error.code()))?;
    let context = broker.context();
    let answer = match broker.queues.ask_group_for(&broker.caller, group, request).await {
        Ok(Ok(mut answer)) => {
            if let Answer::Described(group) = &mut answer {
                add_classic_format(&context.catalogue(), group);
            }
            match broker.budget.add(description_bytes(&answer)).await {
                Ok(()) => return Ok(answer),
                Err(_) => ResponseError::CoordinatorNotAvailable,
            }
        }
        Ok(Err(GroupError::Transaction(error))) => {
            broker.age.note(&error);
            transactions::number(&error)
        }
        Ok(Err(GroupError::OldEpoch)) if key == ApiKey::OffsetCommit => {
            ResponseError::StaleMemberEpoch
        }
        Ok(Err(GroupError::OldEpoch)) => ResponseError::IllegalGeneration,
        Ok(Err(error)) => number(&error),
        Err(error) => not_here(&error),
    };
    broker.count_error(key, answer.code());
    Err(answer)
}

/// The memory that the description of a group or its committed offsets takes until it is encoded.
/// One request may ask for those of many groups.
fn description_bytes(answer: &Answer) -> usize {
    match answer {
        Answer::Described(group) => {
            let texts =
                group.members.iter().map(|member| member.member.len() + member.client.len());
            let blobs =
                group.members.iter().map(|member| member.metadata.len() + member.assignment.len());
            let assigned =
                group.members.iter().flat_map(|member| &member.new_protocol).map(|member| {
                    let elements =
                        member.subscription.names.len() + member.owned.len() + member.target.len();
                    member.subscription.pattern.len() + elements * OFFSET_BYTES
                });
            group.members.len() * ELEMENT_BYTES + texts.chain(blobs).chain(assigned).sum::<usize>()
        }
        Answer::Offsets(offsets) => offsets_bytes(offsets),
        Answer::StableOffsets { offsets, unstable } => {
            offsets_bytes(offsets) + unstable.len() * OFFSET_BYTES
        }
        _ => 0,
    }
}

fn offsets_bytes(offsets: &[(Partition, CommittedOffset)]) -> usize {
    offsets.iter().map(|(_, position)| OFFSET_BYTES + 2 * position.metadata.len()).sum()
}

/// The error for a client whose coordinator isn't here. It makes the client search for the
/// coordinator again.
pub(super) fn not_here(error: &ErrorDetail) -> ResponseError {
    match error.code {
        ErrorCode::Unsupported => ResponseError::UnsupportedVersion,
        ErrorCode::PermissionDenied => ResponseError::GroupAuthorizationFailed,
        // `CoordinatorLoadInProgress` would end members of aiokafka whose heartbeat gets it.
        _ => ResponseError::NotCoordinator,
    }
}

/// As [`number`]. A member that waits for those of the other protocol says nothing, so the log
/// does.
fn refusal_of_join(broker: &Broker, group: &str, error: &GroupError) -> ResponseError {
    if matches!(error, GroupError::NewProtocol | GroupError::ClassicProtocol)
        && let Some(times) = broker.context().warns(&format!("a member of {group} waits"))
    {
        let group = &*dlog_core::text::escape(group);
        tracing::warn!(
            times,
            group,
            "a consumer waits until the members with another group.protocol have left"
        );
    }
    number(error)
}

/// Kafka's error code for a coordinator's refusal.
pub(super) fn number(error: &GroupError) -> ResponseError {
    match error {
        GroupError::InvalidName => ResponseError::InvalidGroupId,
        GroupError::UnknownGroup => ResponseError::GroupIdNotFound,
        // Every library tries again, so a member takes over when the last of the other protocol has
        // left.
        GroupError::NewProtocol | GroupError::ClassicProtocol => {
            ResponseError::CoordinatorLoadInProgress
        }
        GroupError::UnknownMember => ResponseError::UnknownMemberId,
        GroupError::IdRequired(_) => ResponseError::MemberIdRequired,
        GroupError::Fenced => ResponseError::FencedInstanceId,
        GroupError::OldGeneration | GroupError::NotOwner => ResponseError::IllegalGeneration,
        GroupError::OldEpoch => ResponseError::FencedMemberEpoch,
        GroupError::InstanceInUse => ResponseError::UnreleasedInstanceId,
        GroupError::Rebalancing => ResponseError::RebalanceInProgress,
        GroupError::Protocol | GroupError::InUse(_) => ResponseError::InconsistentGroupProtocol,
        GroupError::Session => ResponseError::InvalidSessionTimeout,
        GroupError::Full => ResponseError::GroupMaxSizeReached,
        GroupError::HasMembers | GroupError::InTransaction => ResponseError::NonEmptyGroup,
        GroupError::Subscribed => ResponseError::GroupSubscribedToTopic,
        GroupError::Queue | GroupError::NotAQueue | GroupError::QueueExists => {
            ResponseError::GroupIdNotFound
        }
        GroupError::HasLocks(_) => ResponseError::NonEmptyGroup,
        GroupError::Crowded | GroupError::NoRoom(_) => ResponseError::GroupMaxSizeReached,
        GroupError::Setting(_) => ResponseError::InvalidRequest,
        GroupError::Metadata => ResponseError::OffsetMetadataTooLarge,
        GroupError::Transaction(error) => transactions::number(error),
    }
}
