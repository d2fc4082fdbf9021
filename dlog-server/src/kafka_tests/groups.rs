//! Requests about consumer groups whose lists all have an element.

mod behind;

use super::text;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Encodable;

fn find_coordinator(version: i16) -> FindCoordinatorRequest {
    let request = FindCoordinatorRequest::default();
    match version {
        4.. => request.with_coordinator_keys(vec![text("g"), text("h")]),
        _ => request.with_key(text("g")),
    }
}

fn join(version: i16) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(Bytes::from_static(b"m"));
    let request = JoinGroupRequest::default()
        .with_group_id(text("g").into())
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    if version >= 5 { request.with_group_instance_id(Some(text("i"))) } else { request }
}

fn leave(version: i16) -> LeaveGroupRequest {
    let request = LeaveGroupRequest::default().with_group_id(text("g").into());
    match version {
        3.. => request.with_members(vec![MemberIdentity::default().with_member_id(text("m"))]),
        _ => request.with_member_id(text("m")),
    }
}

fn fetch(version: i16) -> OffsetFetchRequest {
    let request = OffsetFetchRequest::default();
    if version >= 8 {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(text("a").into())
            .with_partition_indexes(vec![0, 1]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text("g").into())
            .with_topics(Some(vec![topic]));
        return request.with_groups(vec![group]);
    }
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text("a").into())
        .with_partition_indexes(vec![0, 1]);
    request.with_group_id(text("g").into()).with_topics(Some(vec![topic]))
}

pub(super) fn sample(key: ApiKey, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    let encoded = match key {
        ApiKey::FindCoordinator => find_coordinator(version).encode(&mut bytes, version),
        ApiKey::JoinGroup => join(version).encode(&mut bytes, version),
        ApiKey::SyncGroup => {
            let assignment = SyncGroupRequestAssignment::default().with_member_id(text("m"));
            let assignments = vec![assignment.with_assignment(Bytes::from_static(b"a"))];
            SyncGroupRequest::default().with_assignments(assignments).encode(&mut bytes, version)
        }
        ApiKey::Heartbeat => {
            HeartbeatRequest::default().with_member_id(text("m")).encode(&mut bytes, version)
        }
        ApiKey::ConsumerGroupHeartbeat => ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_subscribed_topic_names(Some(vec![text("a").into()]))
            .with_topic_partitions(Some(vec![TopicPartitions::default().with_partitions(vec![0])]))
            .encode(&mut bytes, version),
        ApiKey::ConsumerGroupDescribe => ConsumerGroupDescribeRequest::default()
            .with_group_ids(vec![text("g").into()])
            .encode(&mut bytes, version),
        ApiKey::LeaveGroup => leave(version).encode(&mut bytes, version),
        ApiKey::OffsetCommit => {
            let partition =
                OffsetCommitRequestPartition::default().with_committed_metadata(Some(text("m")));
            let topic = OffsetCommitRequestTopic::default().with_name(text("a").into());
            let topics = vec![topic.with_partitions(vec![partition])];
            OffsetCommitRequest::default().with_topics(topics).encode(&mut bytes, version)
        }
        ApiKey::OffsetFetch => fetch(version).encode(&mut bytes, version),
        ApiKey::OffsetDelete => {
            let partitions = vec![OffsetDeleteRequestPartition::default()];
            let topic = OffsetDeleteRequestTopic::default()
                .with_name(text("a").into())
                .with_partitions(partitions);
            let request = OffsetDeleteRequest::default().with_group_id(text("g").into());
            request.with_topics(vec![topic]).encode(&mut bytes, version)
        }
        ApiKey::ListGroups => {
            let mut request = ListGroupsRequest::default();
            if version >= 4 {
                request = request.with_states_filter(vec![text("Stable")]);
            }
            if version >= 5 {
                request = request.with_types_filter(vec![text("classic")]);
            }
            request.encode(&mut bytes, version)
        }
        ApiKey::DescribeGroups => DescribeGroupsRequest::default()
            .with_groups(vec![text("g").into()])
            .encode(&mut bytes, version),
        ApiKey::DeleteGroups => DeleteGroupsRequest::default()
            .with_groups_names(vec![text("g").into()])
            .encode(&mut bytes, version),
        other => panic!("{other:?} needs a sample"),
    };
    encoded.unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
    bytes.freeze()
}
