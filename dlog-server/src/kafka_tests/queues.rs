//! Samples of the requests about queues. `tests/interop/differential` compares their answers with
//! Kafka's.

use super::permissions::encode;
use super::{text, topic_a};
use bytes::Bytes;
use kafka_protocol::messages::*;

/// A request about the queue `q` whose lists all have an element.
pub(super) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    let group = || GroupId(text("q"));
    Some(match key {
        ApiKey::ShareGroupHeartbeat => {
            let request = ShareGroupHeartbeatRequest::default()
                .with_group_id(group())
                .with_member_id(text("m"));
            encode(&request.with_subscribed_topic_names(Some(vec![topic_a()])), version)
        }
        ApiKey::ShareGroupDescribe => encode(
            &ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("idle"))]),
            version,
        ),
        ApiKey::ShareFetch => {
            use share_fetch_request::{
                AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
            };
            let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![1]);
            let topic = FetchTopic::default().with_partitions(vec![
                FetchPartition::default().with_acknowledgement_batches(vec![batch]),
            ]);
            let request = ShareFetchRequest::default()
                .with_group_id(Some(group()))
                .with_member_id(Some(text("m")));
            let forgotten = ForgottenTopic::default().with_partitions(vec![0]);
            encode(
                &request.with_topics(vec![topic]).with_forgotten_topics_data(vec![forgotten]),
                version,
            )
        }
        ApiKey::ShareAcknowledge => {
            use share_acknowledge_request::{
                AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
            };
            let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![1]);
            let partition =
                AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
            let request = ShareAcknowledgeRequest::default()
                .with_group_id(Some(group()))
                .with_member_id(Some(text("m")));
            encode(
                &request.with_topics(vec![
                    AcknowledgeTopic::default().with_partitions(vec![partition]),
                ]),
                version,
            )
        }
        ApiKey::DescribeShareGroupOffsets => {
            use describe_share_group_offsets_request::{
                DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
            };
            let topic = DescribeShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic_a())
                .with_partitions(vec![0]);
            let group = DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(group())
                .with_topics(Some(vec![topic]));
            encode(&DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]), version)
        }
        ApiKey::AlterShareGroupOffsets => {
            let topic =
                alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default();
            let topic = topic.with_topic_name(topic_a()).with_partitions(vec![Default::default()]);
            encode(
                &AlterShareGroupOffsetsRequest::default()
                    .with_group_id(GroupId(text("idle")))
                    .with_topics(vec![topic]),
                version,
            )
        }
        ApiKey::DeleteShareGroupOffsets => {
            let topic =
                delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic::default();
            let request =
                DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text("idle")));
            encode(&request.with_topics(vec![topic.with_topic_name(topic_a())]), version)
        }
        _ => return None,
    })
}
