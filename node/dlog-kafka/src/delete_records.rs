//! DeleteRecords: deletes the oldest records of partitions. Each partition's leader does it.

use super::Broker;
use dlog_core::Offset;
use dlog_node::api::admin::trim::{self, Trimming};
use dlog_node_runtime::auth::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use std::time::Duration;
use tokio::time::Instant;

/// Delete all records up to the high watermark.
const ALL: i64 = -1;
/// The longest wait for the transactions among the records. A client may have committed one just
/// now, and then its marker is still on its way.
const MARKERS_WAIT: Duration = Duration::from_secs(1);

/// Handles each partition on its own: one may fail and another succeed.
pub async fn answer(broker: &Broker, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    // All deletions start before the first one is awaited, so they run in parallel.
    let mut begun = Vec::new();
    let deadline = Instant::now() + MARKERS_WAIT;
    for topic in &request.topics {
        for partition in &topic.partitions {
            begun.push(begin(broker, &topic.name, partition, deadline).await);
        }
    }
    let mut begun = begun.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (partition, begun) in topic.partitions.iter().zip(&mut begun) {
            let log_start = match begun {
                Ok(trimming) => trimming.log_start().await.map_err(|error| broker.number(&error)),
                Err(error) => Err(error),
            };
            let result = DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index);
            partitions.push(match log_start {
                Ok(log_start) => result.with_low_watermark(log_start.0 as i64),
                Err(error) => {
                    broker.count_error(ApiKey::DeleteRecords, error);
                    result.with_low_watermark(-1).with_error_code(error)
                }
            });
        }
        topics.push(
            DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions),
        );
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

async fn begin(
    broker: &Broker,
    topic: &TopicName,
    partition: &DeleteRecordsPartition,
    deadline: Instant,
) -> Result<Trimming, i16> {
    // The request has no leader epoch.
    let (replica, _) = broker.leading(Operation::Delete, topic, partition.partition_index, -1)?;
    let to = match partition.offset {
        ALL => None,
        offset => {
            Some(Offset(u64::try_from(offset).map_err(|_| ResponseError::OffsetOutOfRange.code())?))
        }
    };
    // Clients know this error from elections.
    let progress = replica
        .leader_progress(deadline)
        .await
        .map_err(|_| ResponseError::NotLeaderOrFollower.code())?;
    let mut watch = replica.watch();
    let end = to.unwrap_or(progress.high_watermark);
    let ended = watch.wait_for(|progress| progress.open_from.is_none_or(|first| first >= end));
    // After the deadline, the trim stops at the open transaction, or is refused.
    drop(tokio::time::timeout_at(deadline, ended).await);
    trim::begin(broker.context(), &broker.caller, &replica, to, false)
        .map_err(|error| broker.number(&error))
}
