//! The member of a share group, which accepts its records with the next fetch.

use super::brokers::{Brokers, KeyType, Refused, check};
use super::progress::Progress;
use dlog_cluster_tests::kafka::text;
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{GroupId, ShareFetchRequest, ShareGroupHeartbeatRequest};

const GROUP: &str = "share-workers";
const ACCEPT: i8 = 1;
const RECORDS_MAX: i32 = 500;

pub fn consume(brokers: &mut Brokers, node: usize, progress: &Progress) -> Result<(), Refused> {
    let group = GroupId(text(GROUP));
    let member = text(&format!("worker-{}", fastrand::u32(..)));
    let coordinator = brokers.coordinator(KeyType::Group, GROUP)?;
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(group.clone())
        .with_member_id(member.clone())
        .with_subscribed_topic_names(Some(vec![brokers.topic.clone()]));
    check("ShareGroupHeartbeat", brokers.connections[coordinator].ask(1, &join).error_code)?;
    let mut request = ShareFetchRequest::default()
        .with_group_id(Some(group))
        .with_member_id(Some(member))
        .with_max_wait_ms(200)
        .with_min_bytes(1)
        .with_max_records(RECORDS_MAX)
        .with_batch_size(RECORDS_MAX);
    let led = brokers.partitions[node].iter();
    let mut partitions =
        Vec::from_iter(led.map(|it| FetchPartition::default().with_partition_index(*it)));
    while !progress.is_done() {
        let topic = FetchTopic::default().with_topic_id(brokers.topic_id);
        request.topics = vec![topic.with_partitions(std::mem::take(&mut partitions))];
        let answer = brokers.connections[node].ask(1, &request);
        check("ShareFetch", answer.error_code)?;
        request.share_session_epoch += 1;
        for partition in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            check("ShareFetch", partition.error_code)?;
            if !partition.acquired_records.is_empty() {
                partitions.push(accepted(partition));
                progress.note_read();
            }
        }
    }
    Ok(())
}

fn accepted(partition: &PartitionData) -> FetchPartition {
    let batches = partition.acquired_records.iter().map(|records| {
        AcknowledgementBatch::default()
            .with_first_offset(records.first_offset)
            .with_last_offset(records.last_offset)
            .with_acknowledge_types(vec![ACCEPT])
    });
    FetchPartition::default()
        .with_partition_index(partition.partition_index)
        .with_acknowledgement_batches(batches.collect())
}
