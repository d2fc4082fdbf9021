//! Requests of Kafka's clients, as they come out of a socket behind their length.

use crate::target::{Fix, Target};
use bytes::Bytes;
use dlog_kafka::request::{Parsed, Request};
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::incremental_alter_configs_request as incremental;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AlterClientQuotasRequest,
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterShareGroupOffsetsRequest,
    AlterUserScramCredentialsRequest, ApiKey, ApiVersionsRequest, ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupOffsetsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeShareGroupOffsetsRequest,
    DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndTxnRequest, FetchRequest,
    FindCoordinatorRequest, HeartbeatRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest,
    ListOffsetsRequest, ListPartitionReassignmentsRequest, ListTransactionsRequest,
    MetadataRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest, ProduceRequest, RequestHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest, SyncGroupRequest, TopicName, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

pub(super) const KAFKA: Target =
    Target { name: "kafka", seeds, fix: Fix::Nothing, check, memory: 64 << 10, runs: 32_000 };

fn request(key: ApiKey, version: i16, body: &impl Encodable) -> Vec<u8> {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("c")));
    let mut bytes = Vec::new();
    header.encode(&mut bytes, key.request_header_version(version)).expect("a header");
    body.encode(&mut bytes, version).expect("a request");
    bytes
}

/// The last version before lengths became compact, and the newest one, with something in each list.
fn seeds() -> Vec<Vec<u8>> {
    let name = || TopicName(StrBytes::from_static_str("t"));
    let produce = |topic: TopicProduceData| {
        let partition =
            PartitionProduceData::default().with_records(Some(Bytes::from_static(b"batch")));
        ProduceRequest::default().with_topic_data(vec![topic.with_partition_data(vec![partition])])
    };
    let fetch = |topic: FetchTopic, forgotten: ForgottenTopic| {
        FetchRequest::default()
            .with_topics(vec![topic.with_partitions(vec![FetchPartition::default()])])
            .with_forgotten_topics_data(vec![forgotten.with_partitions(vec![1, 2])])
    };
    let mut tagged = fetch(FetchTopic::default(), ForgottenTopic::default());
    tagged.replica_state.replica_epoch = 1;
    tagged.topics[0].partitions[0].high_watermark = 1;
    let offsets = ListOffsetsTopic::default()
        .with_name(name())
        .with_partitions(vec![ListOffsetsPartition::default()]);
    let offsets = ListOffsetsRequest::default().with_topics(vec![offsets]);
    let topic = MetadataRequestTopic::default().with_name(Some(name()));
    let metadata = MetadataRequest::default().with_topics(Some(vec![topic.clone(), topic]));
    let epochs = OffsetForLeaderTopic::default()
        .with_topic(name())
        .with_partitions(vec![OffsetForLeaderPartition::default()]);
    let epochs = OffsetForLeaderEpochRequest::default().with_topics(vec![epochs]);
    let versions =
        ApiVersionsRequest::default().with_client_software_name(StrBytes::from_static_str("s"));
    let setting = CreatableTopicConfig::default().with_name(StrBytes::from_static_str("k"));
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into()]);
    let made = CreatableTopic::default().with_name(name()).with_configs(vec![setting]);
    let create =
        CreateTopicsRequest::default().with_topics(vec![made.with_assignments(vec![assignment])]);
    let deleted = DeleteTopicState::default().with_name(Some(name()));
    let stored = DescribableLogDirTopic::default().with_topic(name()).with_partitions(vec![0, 1]);
    let stored = DescribeLogDirsRequest::default().with_topics(Some(vec![stored]));
    let partitions = DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(name())])
        .with_cursor(Some(Cursor::default().with_topic_name(name())));
    vec![
        request(ApiKey::CreateTopics, 4, &create),
        request(ApiKey::CreateTopics, 7, &create),
        request(
            ApiKey::DeleteTopics,
            3,
            &DeleteTopicsRequest::default().with_topic_names(vec![name()]),
        ),
        request(
            ApiKey::DeleteTopics,
            6,
            &DeleteTopicsRequest::default().with_topics(vec![deleted]),
        ),
        request(ApiKey::DescribeLogDirs, 1, &stored),
        request(ApiKey::DescribeLogDirs, 4, &stored),
        request(ApiKey::DescribeCluster, 2, &DescribeClusterRequest::default()),
        request(ApiKey::DescribeTopicPartitions, 0, &partitions),
        request(ApiKey::Produce, 8, &produce(TopicProduceData::default().with_name(name()))),
        request(ApiKey::Produce, 13, &produce(TopicProduceData::default())),
        request(
            ApiKey::Fetch,
            11,
            &fetch(FetchTopic::default().with_topic(name()), ForgottenTopic::default()),
        ),
        request(ApiKey::Fetch, 16, &fetch(FetchTopic::default(), ForgottenTopic::default())),
        request(ApiKey::Fetch, 18, &tagged),
        request(ApiKey::ListOffsets, 5, &offsets),
        request(ApiKey::ListOffsets, 9, &offsets),
        request(ApiKey::Metadata, 7, &metadata),
        request(ApiKey::Metadata, 13, &metadata),
        request(ApiKey::OffsetForLeaderEpoch, 3, &epochs),
        request(ApiKey::OffsetForLeaderEpoch, 4, &epochs),
        request(ApiKey::InitProducerId, 1, &InitProducerIdRequest::default()),
        request(ApiKey::InitProducerId, 5, &InitProducerIdRequest::default()),
        request(ApiKey::ApiVersions, 3, &versions),
    ]
    .into_iter()
    .chain(config_seeds())
    .chain(partition_seeds())
    .chain(group_seeds())
    .chain(queue_seeds())
    .chain(security_seeds())
    .chain(cluster_seeds())
    .chain(dropped_seeds(&create))
    .chain(transaction_seeds())
    .collect()
}

/// Versions that the encoder lacks. The bodies of later versions begin with theirs.
fn dropped_seeds(create: &CreateTopicsRequest) -> [Vec<u8>; 2] {
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![TopicName::default()]);
    [request(ApiKey::CreateTopics, 2, create), request(ApiKey::DeleteTopics, 1, &delete)].map(
        |mut bytes| {
            bytes[3] = 0;
            bytes
        },
    )
}

/// Reassignments, elections, the quorum and quotas.
fn cluster_seeds() -> Vec<Vec<u8>> {
    let mut alter =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![Default::default()]);
    alter.topics[0].partitions.push(Default::default());
    alter.topics[0].partitions[0].replicas = Some(vec![1.into()]);
    let list =
        ListPartitionReassignmentsRequest::default().with_topics(Some(vec![Default::default()]));
    let elect =
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![Default::default()]));
    let mut quorum = DescribeQuorumRequest::default().with_topics(vec![Default::default()]);
    quorum.topics[0].partitions.push(Default::default());
    let filter = DescribeClientQuotasRequest::default().with_components(vec![Default::default()]);
    let mut quotas = AlterClientQuotasRequest::default().with_entries(vec![Default::default()]);
    quotas.entries[0].entity.push(Default::default());
    quotas.entries[0].ops.push(Default::default());
    let passwords =
        AlterUserScramCredentialsRequest::default().with_upsertions(vec![Default::default()]);
    vec![
        request(ApiKey::AlterPartitionReassignments, 1, &alter),
        request(ApiKey::ListPartitionReassignments, 0, &list),
        request(ApiKey::ElectLeaders, 1, &elect),
        request(ApiKey::ElectLeaders, 2, &elect),
        request(ApiKey::DescribeQuorum, 2, &quorum),
        request(ApiKey::DescribeClientQuotas, 0, &filter),
        request(ApiKey::DescribeClientQuotas, 1, &filter),
        request(ApiKey::AlterClientQuotas, 0, &quotas),
        request(ApiKey::AlterClientQuotas, 1, &quotas),
        request(
            ApiKey::DescribeUserScramCredentials,
            0,
            &DescribeUserScramCredentialsRequest::default(),
        ),
        request(ApiKey::AlterUserScramCredentials, 0, &passwords),
    ]
}

/// Logins and ACLs.
fn security_seeds() -> impl Iterator<Item = Vec<u8>> {
    let password =
        SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from_static(b"\0u\0p"));
    [1, 2].into_iter().flat_map(move |version| {
        [
            request(ApiKey::SaslHandshake, version - 1, &SaslHandshakeRequest::default()),
            request(ApiKey::SaslAuthenticate, version, &password),
            request(ApiKey::DescribeAcls, version, &DescribeAclsRequest::default()),
            request(
                ApiKey::CreateAcls,
                version,
                &CreateAclsRequest::default().with_creations(vec![Default::default()]),
            ),
            request(
                ApiKey::DeleteAcls,
                version,
                &DeleteAclsRequest::default().with_filters(vec![Default::default()]),
            ),
        ]
    })
}

/// Questions about settings, and changes of them.
fn config_seeds() -> Vec<Vec<u8>> {
    let resource = DescribeConfigsResource::default()
        .with_configuration_keys(Some(vec![StrBytes::from_static_str("k")]));
    let configs = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let setting = AlterableConfig::default().with_name(StrBytes::from_static_str("k"));
    let alter = AlterConfigsRequest::default()
        .with_resources(vec![AlterConfigsResource::default().with_configs(vec![setting])]);
    let setting = incremental::AlterableConfig::default().with_name(StrBytes::from_static_str("k"));
    let change = IncrementalAlterConfigsRequest::default().with_resources(vec![
        incremental::AlterConfigsResource::default().with_configs(vec![setting]),
    ]);
    vec![
        request(ApiKey::DescribeConfigs, 2, &configs),
        request(ApiKey::DescribeConfigs, 4, &configs),
        request(ApiKey::AlterConfigs, 1, &alter),
        request(ApiKey::AlterConfigs, 2, &alter),
        request(ApiKey::IncrementalAlterConfigs, 0, &change),
        request(ApiKey::IncrementalAlterConfigs, 1, &change),
    ]
}

/// What changes partitions.
fn partition_seeds() -> Vec<Vec<u8>> {
    let name = || TopicName(StrBytes::from_static_str("t"));
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![1.into()]);
    let more =
        CreatePartitionsTopic::default().with_name(name()).with_assignments(Some(vec![assignment]));
    let more = CreatePartitionsRequest::default().with_topics(vec![more]);
    let records = DeleteRecordsTopic::default()
        .with_name(name())
        .with_partitions(vec![DeleteRecordsPartition::default()]);
    let records = DeleteRecordsRequest::default().with_topics(vec![records]);
    vec![
        request(ApiKey::CreatePartitions, 1, &more),
        request(ApiKey::CreatePartitions, 3, &more),
        request(ApiKey::DeleteRecords, 1, &records),
        request(ApiKey::DeleteRecords, 2, &records),
    ]
}

/// What share consumers and their tools ask.
fn queue_seeds() -> Vec<Vec<u8>> {
    let mut fetch = ShareFetchRequest::default().with_topics(vec![Default::default()]);
    fetch.forgotten_topics_data.push(Default::default());
    fetch.topics[0].partitions.push(Default::default());
    fetch.topics[0].partitions[0].acknowledgement_batches.push(Default::default());
    let mut acknowledge = ShareAcknowledgeRequest::default().with_topics(vec![Default::default()]);
    acknowledge.topics[0].partitions.push(Default::default());
    acknowledge.topics[0].partitions[0].acknowledgement_batches.push(Default::default());
    let beat = ShareGroupHeartbeatRequest::default()
        .with_subscribed_topic_names(Some(vec![Default::default()]));
    let describe =
        DescribeShareGroupOffsetsRequest::default().with_groups(vec![Default::default()]);
    let mut alter = AlterShareGroupOffsetsRequest::default().with_topics(vec![Default::default()]);
    alter.topics[0].partitions.push(Default::default());
    let delete = DeleteShareGroupOffsetsRequest::default().with_topics(vec![Default::default()]);
    vec![
        request(ApiKey::ShareFetch, 1, &fetch),
        request(ApiKey::ShareFetch, 2, &fetch.with_is_renew_ack(true)),
        request(ApiKey::ShareAcknowledge, 1, &acknowledge),
        request(ApiKey::ShareAcknowledge, 2, &acknowledge.with_is_renew_ack(true)),
        request(ApiKey::ShareGroupHeartbeat, 1, &beat),
        request(ApiKey::ShareGroupDescribe, 1, &ShareGroupDescribeRequest::default()),
        request(ApiKey::DescribeShareGroupOffsets, 0, &describe),
        request(ApiKey::AlterShareGroupOffsets, 0, &alter),
        request(ApiKey::DeleteShareGroupOffsets, 0, &delete),
    ]
}

/// What members of consumer groups ask.
fn group_seeds() -> Vec<Vec<u8>> {
    let (text, blob) = (StrBytes::from_static_str, Bytes::from_static(b"opaque"));
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(blob.clone());
    let join =
        JoinGroupRequest::default().with_group_id(text("g").into()).with_protocols(vec![protocol]);
    let assignment =
        SyncGroupRequestAssignment::default().with_member_id(text("m")).with_assignment(blob);
    let sync = SyncGroupRequest::default().with_assignments(vec![assignment]);
    let heartbeat = HeartbeatRequest::default().with_member_id(text("m"));
    let leave = LeaveGroupRequest::default().with_members(vec![MemberIdentity::default()]);
    let topic = OffsetCommitRequestTopic::default()
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let commit = OffsetCommitRequest::default().with_topics(vec![topic]);
    let topic = OffsetFetchRequestTopic::default().with_partition_indexes(vec![1, 2]);
    let old_fetch = OffsetFetchRequest::default().with_topics(Some(vec![topic]));
    let topic = OffsetFetchRequestTopics::default().with_partition_indexes(vec![1, 2]);
    let group = OffsetFetchRequestGroup::default().with_topics(Some(vec![topic]));
    let fetch = OffsetFetchRequest::default().with_groups(vec![group]);
    let topic = OffsetDeleteRequestTopic::default()
        .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
    let delete = OffsetDeleteRequest::default().with_topics(vec![topic]);
    let beat = ConsumerGroupHeartbeatRequest::default()
        .with_topic_partitions(Some(vec![Default::default()]));
    let list = ListGroupsRequest::default().with_states_filter(vec![text("Stable")]);
    vec![
        request(ApiKey::FindCoordinator, 2, &FindCoordinatorRequest::default().with_key(text("g"))),
        request(
            ApiKey::FindCoordinator,
            5,
            &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]),
        ),
        request(ApiKey::JoinGroup, 5, &join),
        request(ApiKey::JoinGroup, 9, &join),
        request(ApiKey::SyncGroup, 3, &sync),
        request(ApiKey::SyncGroup, 5, &sync),
        request(ApiKey::Heartbeat, 4, &heartbeat),
        request(ApiKey::ConsumerGroupHeartbeat, 1, &beat),
        request(ApiKey::ConsumerGroupDescribe, 1, &ConsumerGroupDescribeRequest::default()),
        request(ApiKey::LeaveGroup, 5, &leave),
        request(ApiKey::OffsetCommit, 7, &commit),
        request(ApiKey::OffsetCommit, 9, &commit),
        request(ApiKey::OffsetFetch, 5, &old_fetch),
        request(ApiKey::OffsetFetch, 9, &fetch),
        request(ApiKey::OffsetDelete, 0, &delete),
        request(ApiKey::ListGroups, 5, &list),
        request(
            ApiKey::DescribeGroups,
            6,
            &DescribeGroupsRequest::default().with_groups(vec![text("g").into()]),
        ),
        request(
            ApiKey::DeleteGroups,
            2,
            &DeleteGroupsRequest::default().with_groups_names(vec![text("g").into()]),
        ),
    ]
}

fn transaction_seeds() -> Vec<Vec<u8>> {
    let mut add =
        AddPartitionsToTxnRequest::default().with_v3_and_below_topics(vec![Default::default()]);
    add.v3_and_below_topics[0].partitions.push(1);
    let mut commit = TxnOffsetCommitRequest::default().with_topics(vec![Default::default()]);
    commit.topics[0].partitions.push(Default::default());
    let producers = DescribeProducersRequest::default().with_topics(vec![Default::default()]);
    let describe =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![Default::default()]);
    let list = ListTransactionsRequest::default()
        .with_state_filters(vec![StrBytes::from_static_str("Ongoing")]);
    vec![
        request(ApiKey::AddPartitionsToTxn, 2, &add),
        request(ApiKey::AddPartitionsToTxn, 3, &add),
        request(ApiKey::AddOffsetsToTxn, 4, &AddOffsetsToTxnRequest::default()),
        request(ApiKey::EndTxn, 5, &EndTxnRequest::default()),
        request(ApiKey::TxnOffsetCommit, 2, &commit),
        request(ApiKey::TxnOffsetCommit, 5, &commit),
        request(ApiKey::DescribeProducers, 0, &producers),
        request(ApiKey::DescribeTransactions, 0, &describe),
        request(ApiKey::ListTransactions, 1, &list),
    ]
}

fn check(input: &[u8]) -> bool {
    let Ok(Parsed::Known(mut request)) = Request::parse(Bytes::copy_from_slice(input)) else {
        return false;
    };
    match request.key() {
        ApiKey::Produce => request.decode::<ProduceRequest>().is_ok(),
        ApiKey::Fetch => request.decode::<FetchRequest>().is_ok(),
        ApiKey::ListOffsets => request.decode::<ListOffsetsRequest>().is_ok(),
        ApiKey::Metadata => request.decode::<MetadataRequest>().is_ok(),
        ApiKey::OffsetForLeaderEpoch => request.decode::<OffsetForLeaderEpochRequest>().is_ok(),
        ApiKey::InitProducerId => request.decode::<InitProducerIdRequest>().is_ok(),
        ApiKey::ApiVersions => request.decode::<ApiVersionsRequest>().is_ok(),
        ApiKey::CreateTopics => request.decode::<CreateTopicsRequest>().is_ok(),
        ApiKey::CreatePartitions => request.decode::<CreatePartitionsRequest>().is_ok(),
        ApiKey::DeleteRecords => request.decode::<DeleteRecordsRequest>().is_ok(),
        ApiKey::DeleteTopics => request.decode::<DeleteTopicsRequest>().is_ok(),
        ApiKey::DescribeConfigs => request.decode::<DescribeConfigsRequest>().is_ok(),
        ApiKey::AlterConfigs => request.decode::<AlterConfigsRequest>().is_ok(),
        ApiKey::IncrementalAlterConfigs => {
            request.decode::<IncrementalAlterConfigsRequest>().is_ok()
        }
        ApiKey::DescribeLogDirs => request.decode::<DescribeLogDirsRequest>().is_ok(),
        ApiKey::DescribeCluster => request.decode::<DescribeClusterRequest>().is_ok(),
        ApiKey::DescribeTopicPartitions => {
            request.decode::<DescribeTopicPartitionsRequest>().is_ok()
        }
        ApiKey::FindCoordinator => request.decode::<FindCoordinatorRequest>().is_ok(),
        ApiKey::JoinGroup => request.decode::<JoinGroupRequest>().is_ok(),
        ApiKey::SyncGroup => request.decode::<SyncGroupRequest>().is_ok(),
        ApiKey::Heartbeat => request.decode::<HeartbeatRequest>().is_ok(),
        ApiKey::ConsumerGroupHeartbeat => request.decode::<ConsumerGroupHeartbeatRequest>().is_ok(),
        ApiKey::ConsumerGroupDescribe => request.decode::<ConsumerGroupDescribeRequest>().is_ok(),
        ApiKey::LeaveGroup => request.decode::<LeaveGroupRequest>().is_ok(),
        ApiKey::OffsetCommit => request.decode::<OffsetCommitRequest>().is_ok(),
        ApiKey::OffsetFetch => request.decode::<OffsetFetchRequest>().is_ok(),
        ApiKey::OffsetDelete => request.decode::<OffsetDeleteRequest>().is_ok(),
        ApiKey::ListGroups => request.decode::<ListGroupsRequest>().is_ok(),
        ApiKey::DescribeGroups => request.decode::<DescribeGroupsRequest>().is_ok(),
        ApiKey::DeleteGroups => request.decode::<DeleteGroupsRequest>().is_ok(),
        ApiKey::SaslHandshake => request.decode::<SaslHandshakeRequest>().is_ok(),
        ApiKey::SaslAuthenticate => request.decode::<SaslAuthenticateRequest>().is_ok(),
        ApiKey::DescribeAcls => request.decode::<DescribeAclsRequest>().is_ok(),
        ApiKey::CreateAcls => request.decode::<CreateAclsRequest>().is_ok(),
        ApiKey::DeleteAcls => request.decode::<DeleteAclsRequest>().is_ok(),
        ApiKey::AlterPartitionReassignments => {
            request.decode::<AlterPartitionReassignmentsRequest>().is_ok()
        }
        ApiKey::ListPartitionReassignments => {
            request.decode::<ListPartitionReassignmentsRequest>().is_ok()
        }
        ApiKey::ElectLeaders => request.decode::<ElectLeadersRequest>().is_ok(),
        ApiKey::DescribeQuorum => request.decode::<DescribeQuorumRequest>().is_ok(),
        ApiKey::DescribeClientQuotas => request.decode::<DescribeClientQuotasRequest>().is_ok(),
        ApiKey::AlterClientQuotas => request.decode::<AlterClientQuotasRequest>().is_ok(),
        ApiKey::DescribeUserScramCredentials => {
            request.decode::<DescribeUserScramCredentialsRequest>().is_ok()
        }
        ApiKey::AlterUserScramCredentials => {
            request.decode::<AlterUserScramCredentialsRequest>().is_ok()
        }
        ApiKey::AddPartitionsToTxn => request.decode::<AddPartitionsToTxnRequest>().is_ok(),
        ApiKey::AddOffsetsToTxn => request.decode::<AddOffsetsToTxnRequest>().is_ok(),
        ApiKey::EndTxn => request.decode::<EndTxnRequest>().is_ok(),
        ApiKey::TxnOffsetCommit => request.decode::<TxnOffsetCommitRequest>().is_ok(),
        ApiKey::DescribeProducers => request.decode::<DescribeProducersRequest>().is_ok(),
        ApiKey::DescribeTransactions => request.decode::<DescribeTransactionsRequest>().is_ok(),
        ApiKey::ListTransactions => request.decode::<ListTransactionsRequest>().is_ok(),
        ApiKey::ShareFetch => request.decode::<ShareFetchRequest>().is_ok(),
        ApiKey::ShareAcknowledge => request.decode::<ShareAcknowledgeRequest>().is_ok(),
        ApiKey::ShareGroupHeartbeat => request.decode::<ShareGroupHeartbeatRequest>().is_ok(),
        ApiKey::ShareGroupDescribe => request.decode::<ShareGroupDescribeRequest>().is_ok(),
        ApiKey::DescribeShareGroupOffsets => {
            request.decode::<DescribeShareGroupOffsetsRequest>().is_ok()
        }
        ApiKey::AlterShareGroupOffsets => request.decode::<AlterShareGroupOffsetsRequest>().is_ok(),
        ApiKey::DeleteShareGroupOffsets => {
            request.decode::<DeleteShareGroupOffsetsRequest>().is_ok()
        }
        other => panic!("{other:?} is answered and has no place here"),
    }
}
