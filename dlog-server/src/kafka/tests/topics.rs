//! Tests the requests that change topics' partitions.

use super::{Client, batch_of, produce, text, topic_a, versions};
use crate::testing::TestNode;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{
    ApiKey, CreatePartitionsRequest, CreatePartitionsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    ProduceResponse,
};

pub(super) fn partitions_for_a(count: i32) -> CreatePartitionsRequest {
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![1.into()]);
    let topic = CreatePartitionsTopic::default().with_name(topic_a()).with_count(count);
    CreatePartitionsRequest::default().with_topics(vec![topic.with_assignments(Some(vec![assignment]))])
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
            let answer: DeleteRecordsResponse = client.ask(ApiKey::DeleteRecords, version, &records_of_a(up_to)).await;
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
async fn partitions_are_more_than_there_are_and_placed_by_dlog() {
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
        let answer: CreatePartitionsResponse = client.ask(ApiKey::CreatePartitions, 3, &request).await;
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
