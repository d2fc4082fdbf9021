//! OffsetForLeaderEpoch: tells where a term of a log ends. Clients check their position with it
//! after a change of leader.

use super::{Broker, errors};
use dlog_core::{Offset, Term};
use dlog_node_runtime::auth::Operation;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{
    ApiKey, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, TopicName,
};
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait until a majority confirms the leader.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Handles each partition on its own: one may fail and another succeed.
pub async fn answer(
    broker: &Broker,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let deadline = Instant::now() + TIMEOUT;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let response = EpochEndOffset::default().with_partition(partition.partition);
            partitions.push(match end_of(broker, &topic.topic, partition, deadline).await {
                Ok(Some((term, end))) => {
                    response.with_leader_epoch(errors::epoch(term)).with_end_offset(end.0 as i64)
                }
                Ok(None) => response.with_leader_epoch(-1).with_end_offset(-1),
                Err(error) => {
                    broker.count_error(ApiKey::OffsetForLeaderEpoch, error);
                    response.with_error_code(error).with_leader_epoch(-1).with_end_offset(-1)
                }
            });
        }
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic)
                .with_partitions(partitions),
        );
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}

/// Returns the greatest term up to the requested one, and where it ends. Returns `None` for a term
/// that hasn't begun. A client resets its position on that answer, so an old term never gets it.
async fn end_of(
    broker: &Broker,
    topic: &TopicName,
    asked: &OffsetForLeaderPartition,
    deadline: Instant,
) -> Result<Option<(Term, Offset)>, i16> {
    let (replica, current) =
        broker.leading(Operation::Describe, topic, asked.partition, asked.current_leader_epoch)?;
    let to_kafka = |error| broker.number(&error);
    let wanted = u64::try_from(asked.leader_epoch).ok().map(Term).filter(|term| *term <= current);
    // Only a confirmed leader knows that a term hasn't begun.
    let asked = replica.ask_for_end().map_err(to_kafka)?;
    let end = replica.end_as_leader(asked, current, deadline).await.map_err(to_kafka)?;
    let Some(wanted) = wanted else { return Ok(None) };
    // The answer must not be below what the client has read. The last entries may not be in their
    // segment yet.
    replica.in_segments(end, deadline).await.map_err(to_kafka)?;
    // The first entry of the current term may not be in a segment yet.
    let found = if wanted < current { replica.term_end(wanted) } else { None };
    let (term, next) = found.unwrap_or((wanted, None));
    Ok(Some((term, next.map_or(end, |next| next.min(end)))))
}
