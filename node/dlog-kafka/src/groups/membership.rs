//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the members of a group and their assignments.

use super::ask;
use crate::Broker;
use dlog_groups::request::{Join, Joined, Leaver, Membership, Rights, Sync};
use dlog_groups::{Answer, GroupError, Request, consumer_format};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    ApiKey, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use uuid::Uuid;

/// From this version on, a new member first gets an id and has to join again with it. Older clients
/// would retry forever.
const NAMES_ID_SINCE: i16 = 4;
/// From this version on, a leader can be told to keep the current assignment.
const SKIPS_SINCE: i16 = 9;
/// From this version on, an answer may have no protocol.
const NO_PROTOCOL_SINCE: i16 = 7;
/// From this version on, a member must name the protocol when it asks for its assignment.
const SYNC_NAMES_PROTOCOL_SINCE: i16 = 5;
/// From this version on, a request can remove several members.
const SEVERAL_LEAVE_SINCE: i16 = 3;

/// The client that sends a request.
pub struct Client<'a> {
    /// The client id.
    pub name: &'a str,
    pub address: Option<IpAddr>,
}

impl Client<'_> {
    pub fn host(&self) -> String {
        self.address.map(|address| format!("/{}", address.to_canonical())).unwrap_or_default()
    }

    /// A unique id for a new member.
    pub(super) fn fresh_id(&self) -> String {
        format!(
            "{}-{}",
            self.name,
            Uuid::from_u128(dlog_node_runtime::base::random::random().u128(..))
        )
    }
}

/// Adds a member to its group. Waits until all other members have joined as well.
pub async fn join(
    broker: &Broker,
    client: Client<'_>,
    request: JoinGroupRequest,
    version: i16,
) -> JoinGroupResponse {
    let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    let session = millis(request.session_timeout_ms);
    let group = request.group_id.to_string();
    let metadata = request.protocols.first().map(|protocol| &protocol.metadata[..]);
    let subscribed = metadata.and_then(consumer_format::subscription).unwrap_or_default();
    let join = Join {
        group: group.clone(),
        member: request.member_id.to_string(),
        instance: request.group_instance_id.map(|id| id.to_string()),
        client: client.name.to_owned(),
        host: client.host(),
        session,
        rebalance: if version >= 1 { millis(request.rebalance_timeout_ms) } else { session },
        kind: request.protocol_type.to_string(),
        protocols: request
            .protocols
            .into_iter()
            .map(|known| (known.name.to_string(), known.metadata))
            .collect(),
        names_id_first: version >= NAMES_ID_SINCE,
        fresh_id: client.fresh_id(),
        forbidden: forbidden(broker, subscribed.topics),
    };
    let member = request.member_id;
    let refused = |error: ResponseError, member: StrBytes| {
        broker.count_error(ApiKey::JoinGroup, error.code());
        let protocol = (version < NO_PROTOCOL_SINCE).then(StrBytes::default);
        JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_generation_id(-1)
            .with_protocol_name(protocol)
            .with_member_id(member)
    };
    if let Err(error) = super::check_permission(broker, ApiKey::JoinGroup, &group) {
        return refused(error, StrBytes::default());
    }
    match broker.coordinators.ask_group(&group, Request::Join(join)).await {
        Ok(Ok(Answer::Joined(joined))) => joined_response(joined, version),
        Ok(Err(GroupError::IdRequired(id))) => {
            refused(ResponseError::MemberIdRequired, StrBytes::from_string(id))
        }
        Ok(Err(GroupError::Queue)) => refused(ResponseError::InconsistentGroupProtocol, member),
        Ok(Err(error)) => refused(super::refusal_of_join(broker, &group, &error), member),
        Ok(Ok(_)) => refused(ResponseError::UnknownServerError, member),
        Err(error) => refused(super::not_here(&error), member),
    }
}

/// The topics that the client may not read. A partition of these would stall with this member.
fn forbidden(broker: &Broker, topics: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    topics.into_iter().filter(|name| !broker.caller.reads_topic(name)).collect()
}

fn joined_response(joined: Joined, version: i16) -> JoinGroupResponse {
    let member = |member: dlog_groups::request::JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(StrBytes::from_string(member.member))
            .with_group_instance_id(member.instance.map(StrBytes::from_string))
            .with_metadata(member.metadata)
    };
    // An older client that learns that it leads would send a new assignment, which nobody expects.
    // So the answer doesn't name it as the leader.
    let follows = joined.skips_assignment && version < SKIPS_SINCE;
    let (leader, members) =
        if follows { (String::new(), Vec::new()) } else { (joined.leader, joined.members) };
    JoinGroupResponse::default()
        .with_generation_id(joined.generation)
        .with_protocol_type(Some(StrBytes::from_string(joined.kind)))
        .with_protocol_name(Some(StrBytes::from_string(joined.protocol)))
        .with_leader(StrBytes::from_string(leader))
        .with_skip_assignment(joined.skips_assignment && !follows)
        .with_member_id(StrBytes::from_string(joined.member))
        .with_members(members.into_iter().map(member).collect())
}

/// Returns a member's assignment. Waits until the group's leader has sent it.
pub async fn sync(broker: &Broker, request: SyncGroupRequest, version: i16) -> SyncGroupResponse {
    let from = Membership {
        group: request.group_id.to_string(),
        generation: request.generation_id,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.map(|id| id.to_string()),
    };
    let group = from.group.clone();
    // A missing name becomes the empty one, which is no protocol of any group.
    let text = |text: Option<StrBytes>| {
        (version >= SYNC_NAMES_PROTOCOL_SINCE).then(|| text.unwrap_or_default().to_string())
    };
    let given = request
        .assignments
        .into_iter()
        .map(|given| (given.member_id.to_string(), given.assignment));
    let protocol = (text(request.protocol_type), text(request.protocol_name));
    let sync = Sync { from, protocol, assignments: given.collect() };
    let response = SyncGroupResponse::default();
    match ask(broker, ApiKey::SyncGroup, &group, Request::Sync(sync)).await {
        Ok(Answer::Assigned { kind, protocol, assignment }) => response
            .with_protocol_type(Some(StrBytes::from_string(kind)))
            .with_protocol_name(Some(StrBytes::from_string(protocol)))
            .with_assignment(assignment),
        Ok(_) => response.with_error_code(ResponseError::UnknownServerError.code()),
        Err(error) => response.with_error_code(error.code()),
    }
}

/// Extends a member's session.
pub async fn heartbeat(broker: &Broker, request: HeartbeatRequest) -> HeartbeatResponse {
    let from = Membership {
        group: request.group_id.to_string(),
        generation: request.generation_id,
        member: request.member_id.to_string(),
        instance: request.group_instance_id.map(|id| id.to_string()),
    };
    let group = from.group.clone();
    let member = from.member.clone();
    let mut answer = ask(broker, ApiKey::Heartbeat, &group, Request::Heartbeat(from)).await;
    if let Ok(Answer::Outdated(subscription)) = answer {
        let as_of = broker.context().catalogue().applied();
        let forbidden = forbidden(broker, subscription.names);
        let rights = Rights { group: group.clone(), member, forbidden, as_of };
        answer = ask(broker, ApiKey::Heartbeat, &group, Request::Rights(rights)).await;
    }
    HeartbeatResponse::default().with_error_code(answer.err().map_or(0, |error| error.code()))
}

/// Removes members from their group.
pub async fn leave(
    broker: &Broker,
    request: LeaveGroupRequest,
    version: i16,
) -> LeaveGroupResponse {
    let group = request.group_id.to_string();
    let leavers = if version >= SEVERAL_LEAVE_SINCE {
        request.members
    } else {
        vec![MemberIdentity::default().with_member_id(request.member_id)]
    };
    let leaver = |member: &MemberIdentity| Leaver {
        member: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(|id| id.to_string()),
    };
    let wish =
        Request::Leave { group: group.clone(), members: leavers.iter().map(leaver).collect() };
    let response = LeaveGroupResponse::default();
    let results = match ask(broker, ApiKey::LeaveGroup, &group, wish).await {
        Ok(Answer::Left(results)) => results,
        Ok(_) => return response.with_error_code(ResponseError::UnknownServerError.code()),
        Err(error) => return response.with_error_code(error.code()),
    };
    let code = |result: &Result<(), GroupError>| {
        result.as_ref().err().map_or(0, |error| super::number(error).code())
    };
    if version < SEVERAL_LEAVE_SINCE {
        return response.with_error_code(results.first().map_or(0, code));
    }
    let member = |(leaver, result): (MemberIdentity, &Result<(), GroupError>)| {
        MemberResponse::default()
            .with_member_id(leaver.member_id)
            .with_group_instance_id(leaver.group_instance_id)
            .with_error_code(code(result))
    };
    response.with_members(leavers.into_iter().zip(&results).map(member).collect())
}
