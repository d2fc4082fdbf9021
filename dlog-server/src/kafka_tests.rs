//! Sends the requests of Kafka clients over a real connection to a node with a simulated shard.
//! Also tests that malformed requests are refused.

use crate::testing::TestNode;
use bytes::{BufMut, Bytes, BytesMut};
use dlog_kafka::apis::APIS;
use dlog_kafka::shape::{self, ELEMENTS_MAX};
use dlog_node::testing::batch_of;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, ApiVersionsRequest, ApiVersionsResponse,
    CreateTopicsRequest, DeleteTopicsRequest, DescribeClusterRequest, DescribeClusterResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    InitProducerIdRequest, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
    MetadataResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest,
    ProduceResponse, RequestHeader, ResponseHeader, TopicName,
    incremental_alter_configs_request as incremental,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::ops::RangeInclusive;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use uuid::Uuid;

/// The supported versions of a request.
fn versions(key: ApiKey) -> RangeInclusive<i16> {
    APIS.iter().find(|api| api.key == key).expect("answered").versions.clone()
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

fn topic_a() -> TopicName {
    text("a").into()
}

/// The UUID of topic `a` in the test's cluster.
fn id_of_a() -> Uuid {
    dlog_kafka::topic_ids::uuid_of(dlog_node::testing::CLUSTER, dlog_core::TopicId(2))
}

/// A topic has a name or an id, depending on the version.
fn named(version: i16, ids_since: i16) -> (TopicName, Uuid) {
    if version >= ids_since { (TopicName::default(), id_of_a()) } else { (topic_a(), Uuid::nil()) }
}

fn produce(version: i16, batch: Bytes) -> ProduceRequest {
    let (name, id) = named(version, 13);
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(name)
        .with_topic_id(id)
        .with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

fn fetch(version: i16, from: i64) -> FetchRequest {
    let (name, id) = named(version, 13);
    let partition =
        FetchPartition::default().with_fetch_offset(from).with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(name).with_topic_id(id).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_bytes(50 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(20_000)
        .with_topics(vec![topic])
}

fn list_offsets(time: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default().with_timestamp(time);
    let topic = ListOffsetsTopic::default().with_name(topic_a()).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
}

fn epochs(epoch: i32) -> OffsetForLeaderEpochRequest {
    let partition =
        OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(epoch);
    let topic =
        OffsetForLeaderTopic::default().with_topic(topic_a()).with_partitions(vec![partition]);
    OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
}

fn delete_a(version: i16) -> DeleteTopicsRequest {
    match version {
        6.. => DeleteTopicsRequest::default()
            .with_topics(vec![DeleteTopicState::default().with_name(Some(topic_a()))]),
        _ => DeleteTopicsRequest::default().with_topic_names(vec![topic_a()]),
    }
}

fn configs_of_a() -> DescribeConfigsRequest {
    let resource =
        DescribeConfigsResource::default().with_resource_type(2).with_resource_name(text("a"));
    let resource =
        resource.with_configuration_keys(Some(vec![text("retention.ms"), text("cleanup.policy")]));
    DescribeConfigsRequest::default().with_resources(vec![resource])
}

mod cluster;
mod groups;
mod manual;
mod memory;
mod old_clients;
mod overlap;
mod permissions;
mod queues;
mod racks;
mod refused_batches;
mod sessions;
mod topics;
mod transactions;

fn alter_a(name: &str, value: Option<&str>) -> AlterConfigsRequest {
    let config = AlterableConfig::default().with_name(text(name)).with_value(value.map(text));
    let resource =
        AlterConfigsResource::default().with_resource_type(2).with_resource_name(text("a"));
    AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])])
}

fn change_a(name: &str, operation: i8, value: Option<&str>) -> IncrementalAlterConfigsRequest {
    let config = incremental::AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation);
    let resource = incremental::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("a"));
    let resource = resource.with_configs(vec![config.with_value(value.map(text))]);
    IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(true)
}

fn partitions_of_a(from: i32) -> DescribeTopicPartitionsRequest {
    DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(topic_a())])
        .with_cursor(Some(Cursor::default().with_topic_name(topic_a()).with_partition_index(from)))
}

fn stored_of_a(partitions: Vec<i32>) -> DescribeLogDirsRequest {
    let topic = DescribableLogDirTopic::default().with_topic(topic_a()).with_partitions(partitions);
    DescribeLogDirsRequest::default().with_topics(Some(vec![topic]))
}

/// A request whose lists all have an element.
fn sample(key: ApiKey, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    let encoded = match key {
        ApiKey::Produce => produce(version, batch_of(3, 1)).encode(&mut bytes, version),
        ApiKey::Fetch => {
            let (name, id) = named(version, 13);
            let mut request = fetch(version, 7);
            if version >= 7 {
                let forgotten = ForgottenTopic::default()
                    .with_topic(name)
                    .with_topic_id(id)
                    .with_partitions(vec![1, 2]);
                request = request.with_forgotten_topics_data(vec![forgotten]);
            }
            request.encode(&mut bytes, version)
        }
        ApiKey::ListOffsets => list_offsets(5).encode(&mut bytes, version),
        ApiKey::Metadata => {
            let topic = MetadataRequestTopic::default().with_name(Some(topic_a()));
            MetadataRequest::default()
                .with_topics(Some(vec![topic.clone(), topic]))
                .encode(&mut bytes, version)
        }
        ApiKey::ApiVersions => {
            let request = ApiVersionsRequest::default();
            let named = request
                .with_client_software_name(text("test"))
                .with_client_software_version(text("1.2"));
            named.encode(&mut bytes, version)
        }
        ApiKey::InitProducerId => InitProducerIdRequest::default()
            .with_transactional_id(Some(text("t").into()))
            .encode(&mut bytes, version),
        ApiKey::OffsetForLeaderEpoch => epochs(3).encode(&mut bytes, version),
        ApiKey::CreateTopics => {
            let config = CreatableTopicConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("9")));
            let topic = CreatableTopic::default().with_name(topic_a()).with_configs(vec![config]);
            let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into()]);
            let topic = topic.with_assignments(vec![assignment]);
            CreateTopicsRequest::default().with_topics(vec![topic]).encode(&mut bytes, version)
        }
        ApiKey::DeleteTopics => delete_a(version).encode(&mut bytes, version),
        ApiKey::DescribeConfigs => configs_of_a().encode(&mut bytes, version),
        ApiKey::AlterConfigs => alter_a("retention.ms", Some("9")).encode(&mut bytes, version),
        ApiKey::IncrementalAlterConfigs => {
            change_a("retention.ms", 0, Some("9")).encode(&mut bytes, version)
        }
        ApiKey::DescribeLogDirs => stored_of_a(vec![0, 1]).encode(&mut bytes, version),
        ApiKey::DescribeCluster => DescribeClusterRequest::default().encode(&mut bytes, version),
        ApiKey::DescribeTopicPartitions => partitions_of_a(1).encode(&mut bytes, version),
        ApiKey::CreatePartitions => topics::partitions_for_a(3).encode(&mut bytes, version),
        ApiKey::DeleteRecords => topics::records_of_a(1).encode(&mut bytes, version),
        other => {
            return permissions::sample(other, version)
                .unwrap_or_else(|| groups::sample(other, version));
        }
    };
    encoded.unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
    bytes.freeze()
}

#[test]
fn the_guard_knows_every_request_to_its_last_byte() {
    for api in APIS {
        for version in api.versions.clone() {
            let body = sample(api.key, version);
            let flexible = api.key.request_header_version(version) >= 2;
            let check = |bytes: &[u8]| {
                shape::check(api.fields, version, flexible, api.brokers_tags, ELEMENTS_MAX, bytes)
            };
            assert_eq!(check(&body).err(), None, "{:?} {version}", api.key);
            for length in 0..body.len() {
                assert!(
                    check(&body[..length]).is_err(),
                    "{:?} {version} of {length} bytes",
                    api.key
                );
            }
        }
    }
}

#[test]
fn no_list_is_longer_than_its_bytes() {
    let api = APIS.iter().find(|api| api.key == ApiKey::Metadata).expect("answered");
    let promises = |version: i16, count: &[u8]| {
        let flexible = version >= 9;
        shape::check(api.fields, version, flexible, 0, ELEMENTS_MAX, &[count, &[0; 64]].concat())
    };
    assert!(promises(1, &i32::MAX.to_be_bytes()).is_err());
    assert!(promises(1, &(-2i32).to_be_bytes()).is_err());
    assert!(promises(9, &[0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
    // Decoding a request of 4 MiB with as many empty topics as possible would take a hundred times
    // as much memory.
    let many = [&[0xff, 0xff, 0x7f][..], &vec![1; 4 << 20]].concat();
    assert_eq!(
        shape::check(api.fields, 9, true, 0, ELEMENTS_MAX, &many),
        Err(shape::Malformed::Elements)
    );
}

/// Versions that clients test for. Never remove one of them.
#[test]
fn single_versions_stay_announced() {
    for (key, version) in [
        (ApiKey::Produce, 0),
        (ApiKey::Produce, 3),
        (ApiKey::Produce, 7),
        (ApiKey::Fetch, 4),
        (ApiKey::Fetch, 10),
        (ApiKey::ListOffsets, 1),
        (ApiKey::InitProducerId, 0),
        (ApiKey::Metadata, 0),
        (ApiKey::ApiVersions, 0),
        (ApiKey::JoinGroup, 0),
        (ApiKey::SyncGroup, 0),
        (ApiKey::Heartbeat, 0),
        (ApiKey::LeaveGroup, 0),
        (ApiKey::FindCoordinator, 0),
        // Clients that are configured for a version of Kafka send its highest versions without
        // asking.
        (ApiKey::FindCoordinator, 6),
        (ApiKey::OffsetFetch, 1),
        (ApiKey::OffsetCommit, 2),
    ] {
        let api = APIS.iter().find(|api| api.key == key).expect("answered");
        assert!((api.announced_from..=*api.versions.end()).contains(&version), "{key:?} {version}");
    }
}

struct Client {
    stream: dlog_protocol::wire::Wire,
}

impl Client {
    async fn of(node: &TestNode) -> Client {
        Client { stream: TcpStream::connect(node.address(0)).await.expect("it listens").into() }
    }

    async fn send(&mut self, key: i16, version: i16, body: &[u8]) {
        let header = RequestHeader::default()
            .with_request_api_key(key)
            .with_request_api_version(version)
            .with_correlation_id(77)
            .with_client_id(Some(text("tests")));
        let header_version =
            ApiKey::try_from(key).map_or(1, |key| key.request_header_version(version));
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, header_version).expect("a header");
        bytes.put_slice(body);
        self.stream.write_u32(bytes.len() as u32).await.expect("open");
        self.stream.write_all(&bytes).await.expect("open");
    }

    /// Reads the next answer; `None` if the connection was closed.
    async fn answer<R: Decodable>(&mut self, version: i16, header_version: i16) -> Option<R> {
        let length = self.stream.read_u32().await.ok()?;
        let mut bytes = vec![0; length as usize];
        self.stream.read_exact(&mut bytes).await.expect("as long as it says");
        let mut bytes = Bytes::from(bytes);
        let header = ResponseHeader::decode(&mut bytes, header_version).expect("a header");
        assert_eq!(header.correlation_id, 77);
        let answer = R::decode(&mut bytes, version).expect("an answer");
        assert!(bytes.is_empty(), "{} bytes are left", bytes.len());
        Some(answer)
    }

    async fn ask<R: Decodable>(&mut self, key: ApiKey, version: i16, body: &impl Encodable) -> R {
        let mut bytes = BytesMut::new();
        body.encode(&mut bytes, version).expect("a request");
        self.send(key as i16, version, &bytes).await;
        self.answer(version, key.response_header_version(version)).await.expect("an answer")
    }
}

#[tokio::test]
async fn every_version_writes_and_reads_the_same_bytes() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let mut written = 0;
    for version in versions(ApiKey::Produce) {
        let answer: ProduceResponse = client
            .ask(
                ApiKey::Produce,
                version,
                &produce(version, batch_of(3, 1000 + i64::from(version))),
            )
            .await;
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, written), "{version}");
        written += 3;
    }
    for version in versions(ApiKey::Fetch) {
        let answer: FetchResponse = client.ask(ApiKey::Fetch, version, &fetch(version, 4)).await;
        let partition = &answer.responses[0].partitions[0];
        assert_eq!(
            (partition.error_code, partition.high_watermark, partition.log_start_offset.max(0)),
            (0, written, 0)
        );
        let records = partition.records.clone().expect("records");
        let stored = node.stored(dlog_core::Offset(4), dlog_core::Offset(written as u64));
        assert_eq!(records, stored.concat(), "whole batches, from the one that holds the offset");
    }
}

#[tokio::test]
async fn a_reader_at_the_end_waits_for_the_next_record() {
    let node = TestNode::start().await;
    let (mut reader, mut writer) = (Client::of(&node).await, Client::of(&node).await);
    let asked = tokio::spawn(async move {
        let answer: FetchResponse = reader.ask(ApiKey::Fetch, 12, &fetch(12, 0)).await;
        answer.responses[0].partitions[0].records.clone().expect("records").len()
    });
    while node.watching() < 2 {
        tokio::task::yield_now().await;
    }
    let batch = batch_of(1, 1);
    let _: ProduceResponse = writer.ask(ApiKey::Produce, 9, &produce(9, batch.clone())).await;
    assert_eq!(asked.await.expect("answered"), batch.len());
}

#[tokio::test]
async fn what_is_read_while_more_is_awaited_counts_once() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch_of(3, 1))).await;
    let patient = fetch(12, 0).with_min_bytes(1 << 20).with_max_wait_ms(20);
    let answer: FetchResponse = client.ask(ApiKey::Fetch, 12, &patient).await;
    assert!(answer.responses[0].partitions[0].records.is_some());
    let consumed = &node.context.metrics().consumed;
    assert_eq!((consumed.batches.get(), consumed.records.get()), (1, 3));
}

#[tokio::test]
async fn errors_have_kafkas_numbers() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let mut damaged = batch_of(1, 1).to_vec();
    *damaged.last_mut().expect("not empty") ^= 1;
    let two = [batch_of(1, 1), batch_of(1, 2)].concat();
    for (records, error) in [
        (Bytes::from(damaged), ResponseError::CorruptMessage),
        (Bytes::from(two), ResponseError::InvalidRecord),
        (Bytes::new(), ResponseError::InvalidRecord),
    ] {
        let answer: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, records)).await;
        assert_eq!(answer.responses[0].partition_responses[0].error_code, error.code());
    }
    let answer: FetchResponse = client.ask(ApiKey::Fetch, 12, &fetch(12, 5)).await;
    assert_eq!(
        answer.responses[0].partitions[0].error_code,
        ResponseError::OffsetOutOfRange.code()
    );
    let old = |epoch| {
        let mut request = fetch(12, 0).with_max_wait_ms(0);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        request
    };
    for (epoch, error) in [
        (2, ResponseError::FencedLeaderEpoch.code()),
        (3, 0),
        (4, ResponseError::UnknownLeaderEpoch.code()),
    ] {
        let answer: FetchResponse = client.ask(ApiKey::Fetch, 12, &old(epoch)).await;
        assert_eq!(answer.responses[0].partitions[0].error_code, error, "epoch {epoch}");
    }
    node.follow();
    for version in versions(ApiKey::Produce) {
        let answer: ProduceResponse =
            client.ask(ApiKey::Produce, version, &produce(version, batch_of(1, 1))).await;
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, ResponseError::NotLeaderOrFollower.code(), "{version}");
    }
    let answer: ProduceResponse =
        client.ask(ApiKey::Produce, 10, &produce(10, batch_of(1, 1))).await;
    let partition = &answer.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, ResponseError::NotLeaderOrFollower.code());
    assert_eq!(
        (partition.current_leader.leader_id.0, partition.current_leader.leader_epoch),
        (2, 3)
    );
    assert_eq!(
        (answer.node_endpoints[0].host.as_str(), answer.node_endpoints[0].port),
        ("127.0.0.1", 7002)
    );
    let answer: FetchResponse = client.ask(ApiKey::Fetch, 16, &fetch(16, 0)).await;
    let partition = &answer.responses[0].partitions[0];
    assert_eq!(partition.error_code, ResponseError::NotLeaderOrFollower.code());
    assert_eq!(
        (answer.node_endpoints[0].host.as_str(), answer.node_endpoints[0].port),
        ("127.0.0.1", 7002)
    );
    assert_eq!(
        (partition.current_leader.leader_id.0, partition.current_leader.leader_epoch),
        (2, 3)
    );
}

#[tokio::test]
async fn who_wants_no_answer_gets_none() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let mut body = BytesMut::new();
    produce(9, batch_of(2, 1)).with_acks(0).encode(&mut body, 9).expect("a request");
    client.send(ApiKey::Produce as i16, 9, &body).await;
    // The first answer belongs to the second request.
    let answer: ListOffsetsResponse = client.ask(ApiKey::ListOffsets, 7, &list_offsets(-1)).await;
    assert_eq!(answer.topics[0].partitions[0].offset, 2);
    let mut body = BytesMut::new();
    produce(9, Bytes::new()).with_acks(0).encode(&mut body, 9).expect("a request");
    client.send(ApiKey::Produce as i16, 9, &body).await;
    assert!(client.answer::<ProduceResponse>(9, 1).await.is_none(), "an error ends the connection");
}

#[tokio::test]
async fn times_and_terms_are_found() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    for time in [1000, 3000, 2000] {
        let _: ProduceResponse =
            client.ask(ApiKey::Produce, 9, &produce(9, batch_of(2, time))).await;
    }
    for version in versions(ApiKey::ListOffsets) {
        for (asked, offset, time) in [
            (-1, 6, -1),
            (-2, 0, -1),
            (-3, 2, 3000),
            (-5, -1, -1),
            (0, 0, 1000),
            (1001, 2, 3000),
            (3001, -1, -1),
        ] {
            let answer: ListOffsetsResponse =
                client.ask(ApiKey::ListOffsets, version, &list_offsets(asked)).await;
            let found = &answer.topics[0].partitions[0];
            let is_too_new = matches!((asked, version), (-3, ..7) | (-5, ..9));
            let expected = if is_too_new { (35, -1, -1) } else { (0, offset, time) };
            assert_eq!(
                (found.error_code, found.offset, found.timestamp),
                expected,
                "{asked} in {version}"
            );
        }
    }
    for version in versions(ApiKey::OffsetForLeaderEpoch) {
        for (epoch, answer) in [(2, (2, 0)), (3, (3, 6)), (4, (-1, -1))] {
            let ends: OffsetForLeaderEpochResponse =
                client.ask(ApiKey::OffsetForLeaderEpoch, version, &epochs(epoch)).await;
            let found = &ends.topics[0].partitions[0];
            assert_eq!((found.leader_epoch, found.end_offset), answer, "{epoch} in {version}");
        }
    }
}

#[tokio::test]
async fn metadata_says_where_everything_is() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    for version in versions(ApiKey::Metadata) {
        let names: &[&str] = if version == 12 { &["a", "gone"] } else { &["a"] };
        let topics = names
            .iter()
            .map(|name| MetadataRequestTopic::default().with_name(Some(text(name).into())));
        let request = MetadataRequest::default().with_topics(Some(topics.collect()));
        let answer: MetadataResponse = client.ask(ApiKey::Metadata, version, &request).await;
        let brokers: Vec<(i32, i32)> =
            answer.brokers.iter().map(|broker| (broker.node_id.0, broker.port)).collect();
        assert_eq!(brokers, [(1, 7001), (2, 7002), (3, 7003)]);
        let errors: Vec<i16> = answer.topics.iter().map(|topic| topic.error_code).collect();
        assert_eq!(errors, [0, ResponseError::UnknownTopicOrPartition.code()][..names.len()]);
        let partition = &answer.topics[0].partitions[0];
        assert_eq!((partition.leader_id.0, partition.replica_nodes.len()), (1, 3));
        // The leader of the other partition isn't known.
        assert_eq!(
            answer.topics[0].partitions[1].error_code,
            ResponseError::LeaderNotAvailable.code()
        );
    }
}

#[tokio::test]
async fn settings_are_told_by_kafkas_names() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    for version in versions(ApiKey::DescribeConfigs) {
        let answer: DescribeConfigsResponse =
            client.ask(ApiKey::DescribeConfigs, version, &configs_of_a()).await;
        let told = answer.results[0]
            .configs
            .iter()
            .map(|config| (config.name.as_str(), config.value.as_deref()));
        assert_eq!(
            told.collect::<Vec<_>>(),
            [("cleanup.policy", Some("delete")), ("retention.ms", Some("-1"))]
        );
    }
}

#[tokio::test]
async fn settings_that_can_not_be_are_refused_before_group_0_is_asked() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let (config, request) =
        (ResponseError::InvalidConfig.code(), ResponseError::InvalidRequest.code());
    for version in versions(ApiKey::IncrementalAlterConfigs) {
        for (name, operation, value, error) in [
            ("retention.ms", 0, Some("60000"), 0),
            ("cleanup.policy", 2, Some("compact"), 0),
            // Deleting a setting that isn't set changes nothing.
            ("retention.ms", 1, None, 0),
            ("compression.type", 1, None, 0),
            ("cleanup.policy", 2, Some("nonsense"), config),
            ("min.insync.replicas", 0, Some("3"), config),
            ("retention.ms", 2, Some("1"), config),
            ("retention.ms", 0, Some("7d"), config),
            ("nonsense", 1, None, 0),
            ("nonsense", 0, Some("1"), config),
            ("retention.ms", 0, None, request),
            ("retention.ms", 9, Some("1"), request),
        ] {
            let asked = change_a(name, operation, value);
            let answer: IncrementalAlterConfigsResponse =
                client.ask(ApiKey::IncrementalAlterConfigs, version, &asked).await;
            let told = &answer.responses[0];
            assert_eq!(
                told.error_code, error,
                "{name} {operation} {value:?}: {:?}",
                told.error_message
            );
            assert_eq!(told.error_message.is_some(), error != 0);
        }
    }
    for version in versions(ApiKey::AlterConfigs) {
        for (name, error) in [("preallocate", 0), ("segment.bytes", config)] {
            let asked = alter_a(name, Some("false")).with_validate_only(true);
            let answer: AlterConfigsResponse =
                client.ask(ApiKey::AlterConfigs, version, &asked).await;
            assert_eq!(answer.responses[0].error_code, error, "{name}");
        }
    }
}

#[tokio::test]
async fn tools_see_nodes_partitions_and_sizes() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch_of(3, 1))).await;
    for version in versions(ApiKey::DescribeCluster) {
        let answer: DescribeClusterResponse =
            client.ask(ApiKey::DescribeCluster, version, &DescribeClusterRequest::default()).await;
        let brokers: Vec<(i32, i32)> =
            answer.brokers.iter().map(|broker| (broker.broker_id.0, broker.port)).collect();
        assert_eq!((answer.error_code, brokers), (0, vec![(1, 7001), (2, 7002), (3, 7003)]));
        assert_eq!((answer.cluster_id.len(), answer.controller_id.0), (22, 1));
    }
    let controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    let answer: DescribeClusterResponse =
        client.ask(ApiKey::DescribeCluster, 1, &controllers).await;
    assert_eq!(answer.error_code, ResponseError::MismatchedEndpointType.code());
    for version in versions(ApiKey::DescribeLogDirs) {
        for (asked, found) in [
            (DescribeLogDirsRequest::default().with_topics(None), 1),
            (stored_of_a(vec![0]), 1),
            (stored_of_a(vec![7]), 0),
        ] {
            let answer: DescribeLogDirsResponse =
                client.ask(ApiKey::DescribeLogDirs, version, &asked).await;
            let dir = &answer.results[0];
            assert_eq!((answer.results.len(), dir.error_code, dir.topics.len()), (1, 0, found));
            let sizes = dir
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .map(|partition| partition.partition_size);
            assert!(sizes.sum::<i64>() > 0 || found == 0);
            assert!(version < 4 || dir.total_bytes > dir.usable_bytes);
        }
    }
    let answer: DescribeTopicPartitionsResponse = client
        .ask(
            ApiKey::DescribeTopicPartitions,
            0,
            &partitions_of_a(0).with_response_partition_limit(1),
        )
        .await;
    let topic = &answer.topics[0];
    assert_eq!((topic.error_code, topic.topic_id, topic.partitions.len()), (0, id_of_a(), 1));
    assert_eq!((topic.partitions[0].leader_id.0, topic.partitions[0].replica_nodes.len()), (1, 3));
    let next = answer.next_cursor.expect("there is one more");
    assert_eq!((next.topic_name, next.partition_index), (topic_a(), 1));
}

#[tokio::test]
async fn versions_are_negotiated() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    client.send(ApiKey::ApiVersions as i16, 99, &[0; 8]).await;
    let answer: ApiVersionsResponse = client.answer(0, 0).await.expect("in the first version");
    assert_eq!(answer.error_code, ResponseError::UnsupportedVersion.code());
    assert_eq!(answer.api_keys.len(), 1);
    for version in versions(ApiKey::ApiVersions) {
        let answer: ApiVersionsResponse =
            client.ask(ApiKey::ApiVersions, version, &ApiVersionsRequest::default()).await;
        assert_eq!((answer.error_code, answer.api_keys.len()), (0, APIS.len()));
    }
    for (key, version) in [(ApiKey::Fetch as i16, 99), (ApiKey::AddRaftVoter as i16, 0), (999, 0)] {
        let mut client = Client::of(&node).await;
        client.send(key, version, &[0; 8]).await;
        assert!(
            client.answer::<ApiVersionsResponse>(0, 0).await.is_none(),
            "{key} in {version} ends the connection"
        );
    }
}
