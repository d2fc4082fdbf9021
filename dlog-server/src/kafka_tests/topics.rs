//! Tests the requests that create topics, and that change their partitions.

use super::{Client, batch_of, change_a, configs_of_a, produce, text, topic_a, versions};
use crate::testing::TestNode;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{
    ApiKey, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteRecordsRequest, DeleteRecordsResponse, DescribeConfigsResponse,
    IncrementalAlterConfigsResponse, ProduceResponse,
};

pub(super) fn partitions_for_a(count: i32) -> CreatePartitionsRequest {
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![1.into()]);
    let topic = CreatePartitionsTopic::default().with_name(topic_a()).with_count(count);
    CreatePartitionsRequest::default()
        .with_topics(vec![topic.with_assignments(Some(vec![assignment]))])
}

pub(super) fn records_of_a(up_to: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition::default().with_offset(up_to);
    let topic = DeleteRecordsTopic::default().with_name(topic_a()).with_partitions(vec![partition]);
    DeleteRecordsRequest::default().with_topics(vec![topic])
}

#[tokio::test]
async fn records_are_deleted_up_to_an_offset_or_to_the_end() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let _: ProduceResponse = client.ask(ApiKey::Produce, 9, &produce(9, batch_of(5, 1))).await;
    for version in versions(ApiKey::DeleteRecords) {
        let mut low_watermarks = Vec::new();
        for up_to in [2, 1, -1, -2] {
            let answer: DeleteRecordsResponse =
                client.ask(ApiKey::DeleteRecords, version, &records_of_a(up_to)).await;
            let partition = &answer.topics[0].partitions[0];
            low_watermarks.push((partition.low_watermark, partition.error_code));
        }
        let refused = (-1, ResponseError::OffsetOutOfRange.code());
        match version {
            0 => assert_eq!(low_watermarks, [(2, 0), (2, 0), (5, 0), refused]),
            _ => assert_eq!(low_watermarks, [(5, 0), (5, 0), (5, 0), refused], "they stay deleted"),
        }
    }
}

#[tokio::test]
async fn partitions_are_more_than_there_are_and_have_the_topics_replicas() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let plain = |count| {
        let mut request = partitions_for_a(count).with_validate_only(true);
        request.topics[0].assignments = None;
        request
    };
    let mut unknown = plain(3);
    unknown.topics[0].name = text("b").into();
    let mut found = Vec::new();
    for request in [plain(3), plain(2), plain(1), plain(0), unknown, partitions_for_a(3)] {
        let answer: CreatePartitionsResponse =
            client.ask(ApiKey::CreatePartitions, 3, &request).await;
        found.push(answer.results[0].error_code);
    }
    let [invalid, unknown, assigned] = [
        ResponseError::InvalidPartitions,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::InvalidReplicaAssignment,
    ]
    .map(|error| error.code());
    assert_eq!(found, [0, invalid, invalid, invalid, unknown, assigned]);
}

#[tokio::test]
async fn each_topic_of_a_request_is_checked_by_itself() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let topic = |name: &'static str, partitions, replicas| {
        let topic = CreatableTopic::default().with_name(text(name).into());
        topic.with_num_partitions(partitions).with_replication_factor(replicas)
    };
    let set = |topic: CreatableTopic, name: &'static str, value: &'static str| {
        topic.with_configs(vec![
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value))),
        ])
    };
    let assign = |topic: CreatableTopic, sets: &[(i32, [i32; 2])]| {
        let one = |(number, nodes): &(i32, [i32; 2])| {
            let assignment = CreatableReplicaAssignment::default().with_partition_index(*number);
            assignment.with_broker_ids(nodes.map(Into::into).into())
        };
        topic.with_assignments(sets.iter().map(one).collect())
    };
    let failed = |error: ResponseError| (error.code(), -1, -1);
    let (mut topics, expected): (Vec<_>, Vec<_>) = [
        (set(topic("plain", 4, -1), "segment.ms", "604800000"), (0, 4, 3)),
        (assign(topic("assigned", -1, -1), &[(1, [1, 2]), (0, [3, 2])]), (0, 2, 2)),
        (assign(topic("both", 1, 2), &[(0, [1, 2])]), failed(ResponseError::InvalidRequest)),
        (
            assign(topic("gap", -1, -1), &[(1, [1, 2])]),
            failed(ResponseError::InvalidReplicaAssignment),
        ),
        (
            assign(topic("stranger", -1, -1), &[(0, [1, -1])]),
            failed(ResponseError::InvalidReplicaAssignment),
        ),
        (set(topic("two", 1, 2), "min.insync.replicas", "1"), failed(ResponseError::InvalidConfig)),
        (
            set(topic("tiered", 1, 3), "remote.storage.enable", "maybe"),
            failed(ResponseError::InvalidConfig),
        ),
        (
            set(topic("uncompacted", 1, 3), "kv.partitioner", "murmur2"),
            failed(ResponseError::InvalidConfig),
        ),
        (topic("a", 1, 9), failed(ResponseError::TopicAlreadyExists)),
        (topic("twice", 1, 1), failed(ResponseError::InvalidRequest)),
    ]
    .into_iter()
    .unzip();
    topics.push(topic("twice", 1, 1));
    let request = CreateTopicsRequest::default().with_topics(topics).with_validate_only(true);
    let answer: CreateTopicsResponse = client.ask(ApiKey::CreateTopics, 7, &request).await;
    let told = answer
        .topics
        .iter()
        .map(|topic| (topic.error_code, topic.num_partitions, topic.replication_factor));
    assert_eq!(Vec::from_iter(told), expected, "{answer:?}");
    let own = answer.topics[0].configs.iter().flatten().filter(|config| config.config_source == 1);
    let own = Vec::from_iter(own.map(|config| (config.name.as_str(), config.value.as_deref())));
    assert_eq!(own, [("segment.ms", Some("604800000"))]);
}

#[tokio::test]
async fn an_empty_list_of_names_asks_for_all_settings() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    let mut request = configs_of_a();
    let mut answers: Vec<DescribeConfigsResponse> = Vec::new();
    for keys in [None, Some(Vec::new())] {
        request.resources[0].configuration_keys = keys;
        answers.push(client.ask(ApiKey::DescribeConfigs, 4, &request).await);
    }
    assert!(answers[0] == answers[1] && !answers[0].results[0].configs.is_empty());
}

#[tokio::test]
async fn a_nodes_setting_can_be_deleted_but_not_set() {
    let node = TestNode::start().await;
    let mut client = Client::of(&node).await;
    for (operation, error) in [(1, 0), (0, ResponseError::InvalidRequest.code())] {
        let mut request = change_a("leader.replication.throttled.rate", operation, Some("1"));
        (request.resources[0].resource_type, request.resources[0].resource_name) = (4, text("1"));
        let answer: IncrementalAlterConfigsResponse =
            client.ask(ApiKey::IncrementalAlterConfigs, 1, &request).await;
        assert_eq!(answer.responses[0].error_code, error);
    }
}

#[tokio::test]
async fn a_topic_that_is_named_twice_or_wrongly_is_not_altered() {
    let node = TestNode::start().await;
    let mut request = change_a("retention.ms", 0, Some("1"));
    let resource = request.resources[0].clone();
    request.resources.extend([resource.clone(), resource.with_resource_name(text("a b"))]);
    let answer: IncrementalAlterConfigsResponse =
        Client::of(&node).await.ask(ApiKey::IncrementalAlterConfigs, 1, &request).await;
    let [twice, name] =
        [ResponseError::InvalidRequest.code(), ResponseError::InvalidTopicException.code()];
    assert_eq!(
        Vec::from_iter(answer.responses.iter().map(|response| response.error_code)),
        [twice, twice, name]
    );
}
