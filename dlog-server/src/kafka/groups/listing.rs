//! ListGroups, DescribeGroups and DeleteGroups.

use super::ask;
use crate::kafka::Broker;
use dlog_groups::request::{Described, DescribedMember, Listed};
use dlog_groups::{Answer, Request};
use dlog_node::api::groups::finding::own_groups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    ListGroupsRequest, ListGroupsResponse,
};
use kafka_protocol::protocol::StrBytes;

/// From this version on, an unknown group is an error. Older versions get a group in the state
/// `Dead`.
const UNKNOWN_SINCE: i16 = 6;
/// Kafka's value for authorized operations that weren't requested.
const NO_OPERATIONS: i32 = i32::MIN;

/// Lists the groups that this node coordinates. Clients ask every node. The answer has an error
/// while some groups have no coordinator, since no node lists those.
pub async fn list(broker: &Broker, request: ListGroupsRequest) -> ListGroupsResponse {
    let (mut groups, is_complete) = own_groups(broker.context()).await;
    let error = if is_complete { 0 } else { ResponseError::CoordinatorNotAvailable.code() };
    broker.count_error(ApiKey::ListGroups, error);
    let is_one_of = |filter: &[StrBytes], name: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.as_str().eq_ignore_ascii_case(name))
    };
    groups.retain(|group| is_one_of(&request.states_filter, group.phase.name()));
    groups.retain(|_| is_one_of(&request.types_filter, "classic"));
    groups.retain(|group| broker.caller.sees_group(&group.group));
    let listed = |group: Listed| {
        ListedGroup::default()
            .with_group_id(StrBytes::from_string(group.group).into())
            .with_protocol_type(StrBytes::from_string(group.kind))
            .with_group_state(StrBytes::from_static_str(group.phase.name()))
            .with_group_type(StrBytes::from_static_str("classic"))
    };
    ListGroupsResponse::default().with_error_code(error).with_groups(groups.into_iter().map(listed).collect())
}

/// Describes groups and their members.
pub async fn describe(broker: &Broker, request: DescribeGroupsRequest, version: i16) -> DescribeGroupsResponse {
    let mut groups = Vec::new();
    for group in request.groups {
        let wish = Request::Describe { group: group.to_string() };
        let response = DescribedGroup::default().with_authorized_operations(NO_OPERATIONS);
        let response = match ask(broker, ApiKey::DescribeGroups, &group, wish).await {
            Ok(Answer::Described(described)) => describe_one(response, described),
            Ok(_) => response.with_error_code(ResponseError::UnknownServerError.code()),
            Err(ResponseError::GroupIdNotFound) if version < UNKNOWN_SINCE => {
                response.with_group_state(StrBytes::from_static_str("Dead"))
            }
            Err(error) => response.with_error_code(error.code()),
        };
        groups.push(response.with_group_id(group));
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

fn describe_one(response: DescribedGroup, group: Described) -> DescribedGroup {
    let member = |member: DescribedMember| {
        DescribedGroupMember::default()
            .with_member_id(StrBytes::from_string(member.member))
            .with_group_instance_id(member.instance.map(StrBytes::from_string))
            .with_client_id(StrBytes::from_string(member.client))
            .with_client_host(StrBytes::from_string(member.host))
            .with_member_metadata(member.metadata)
            .with_member_assignment(member.assignment)
    };
    response
        .with_group_state(StrBytes::from_static_str(group.phase.name()))
        .with_protocol_type(StrBytes::from_string(group.kind))
        .with_protocol_data(StrBytes::from_string(group.protocol))
        .with_members(group.members.into_iter().map(member).collect())
}

/// Deletes groups without members, and their committed offsets.
pub async fn delete(broker: &Broker, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    for group in request.groups_names {
        let error = ask(broker, ApiKey::DeleteGroups, &group, Request::Delete { group: group.to_string() }).await.err();
        let result = DeletableGroupResult::default().with_error_code(error.map_or(0, |error| error.code()));
        results.push(result.with_group_id(group));
    }
    DeleteGroupsResponse::default().with_results(results)
}
