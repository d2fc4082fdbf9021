//! ListGroups, DescribeGroups and DeleteGroups.

use super::ask;
use crate::{Broker, authorized};
use bytes::Bytes;
use dlog_groups::group::SOLE_READER;
use dlog_groups::request::{Described, DescribedMember, Listed, PhaseName};
use dlog_groups::{Answer, Request};
use dlog_node_coordinator::api::groups::finding::own_groups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse,
};
use kafka_protocol::protocol::StrBytes;

/// From this version on, an unknown group is an error, besides being in the state `Dead`.
const UNKNOWN_SINCE: i16 = 6;
/// Kafka's value for authorized operations that weren't requested.
const NO_OPERATIONS: i32 = i32::MIN;
/// The type, and the protocol type, of a queue.
const SHARE: &str = "share";

/// Lists the groups that this node coordinates. Clients ask every node. The answer has an error
/// while some groups have no coordinator, since no node lists those.
pub async fn list(broker: &Broker, request: ListGroupsRequest) -> ListGroupsResponse {
    let (mut groups, is_complete) = own_groups(&broker.coordinators).await;
    let error = if is_complete { 0 } else { ResponseError::CoordinatorNotAvailable.code() };
    broker.count_error(ApiKey::ListGroups, error);
    let is_one_of = |filter: &[StrBytes], name: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
    };
    groups.retain(|group| {
        is_one_of(&request.states_filter, state(group.phase, group.has_new_protocol))
    });
    groups.retain(|group| is_one_of(&request.types_filter, group_type(group)));
    groups.retain(|group| broker.caller.sees_group(&group.group));
    let listed = |group: Listed| {
        ListedGroup::default()
            .with_group_type(group_type(&group).into())
            .with_group_id(StrBytes::from_string(group.group).into())
            .with_protocol_type(if group.is_queue {
                SHARE.into()
            } else {
                protocol_type(group.kind, group.phase)
            })
            .with_group_state(state(group.phase, group.has_new_protocol).into())
    };
    ListGroupsResponse::default()
        .with_error_code(error)
        .with_groups(groups.into_iter().map(listed).collect())
}

fn group_type(group: &Listed) -> &'static str {
    match group {
        Listed { is_queue: true, .. } => SHARE,
        Listed { has_new_protocol: true, .. } => "consumer",
        _ => "classic",
    }
}

pub(super) fn state(phase: PhaseName, has_new_protocol: bool) -> &'static str {
    if has_new_protocol && phase == PhaseName::Preparing { "Reconciling" } else { phase.name() }
}

/// Kafka's tools show only groups of consumers and groups without a type. When dlog's own reader
/// has left, its group is one of the latter: it has nothing but committed offsets.
fn protocol_type(kind: String, phase: PhaseName) -> StrBytes {
    if kind == SOLE_READER && phase == PhaseName::Empty {
        StrBytes::default()
    } else {
        StrBytes::from_string(kind)
    }
}

/// Describes groups and their members.
pub async fn describe(
    broker: &Broker,
    request: DescribeGroupsRequest,
    version: i16,
) -> DescribeGroupsResponse {
    let mut groups = Vec::new();
    for group in request.groups {
        let wish = Request::Describe { group: group.to_string() };
        let response = DescribedGroup::default();
        let answer = match ask(broker, ApiKey::DescribeGroups, &group, wish).await {
            Ok(Answer::Described(Described { queue_topics: Some(_), .. })) => {
                Err(ResponseError::GroupIdNotFound)
            }
            answer => answer,
        };
        let response = match answer {
            Ok(Answer::Described(described)) => describe_one(response, described),
            Ok(_) => response.with_error_code(ResponseError::UnknownServerError.code()),
            Err(error @ ResponseError::GroupIdNotFound) => response
                .with_group_state(StrBytes::from_static_str("Dead"))
                .with_error_code(if version < UNKNOWN_SINCE { 0 } else { error.code() }),
            Err(error) => response.with_error_code(error.code()),
        };
        let has_operations = request.include_authorized_operations && response.error_code == 0;
        let operations =
            if has_operations { authorized::on_group(broker, &group) } else { NO_OPERATIONS };
        groups.push(response.with_group_id(group).with_authorized_operations(operations));
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

fn describe_one(response: DescribedGroup, group: Described) -> DescribedGroup {
    // In a rebalance the protocol may change, and with it the members' metadata.
    let is_stable = group.phase == PhaseName::Stable;
    let member = |member: DescribedMember| {
        DescribedGroupMember::default()
            .with_member_id(StrBytes::from_string(member.member))
            .with_group_instance_id(member.instance.map(StrBytes::from_string))
            .with_client_id(StrBytes::from_string(member.client))
            .with_client_host(StrBytes::from_string(member.host))
            .with_member_metadata(if is_stable { member.metadata } else { Bytes::new() })
            .with_member_assignment(member.assignment)
    };
    response
        .with_group_state(StrBytes::from_static_str(group.phase.name()))
        .with_protocol_type(protocol_type(group.kind, group.phase))
        .with_protocol_data(if is_stable {
            StrBytes::from_string(group.protocol)
        } else {
            StrBytes::default()
        })
        .with_members(group.members.into_iter().map(member).collect())
}

/// Deletes groups without members, and their committed offsets.
pub async fn delete(broker: &Broker, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    for group in request.groups_names {
        let delete = Request::Delete { group: group.to_string(), keeps_settings: true };
        let error = ask(broker, ApiKey::DeleteGroups, &group, delete).await.err();
        let result =
            DeletableGroupResult::default().with_error_code(error.map_or(0, |error| error.code()));
        results.push(result.with_group_id(group));
    }
    DeleteGroupsResponse::default().with_results(results)
}
