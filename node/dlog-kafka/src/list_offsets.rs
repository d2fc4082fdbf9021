//! ListOffsets: finds the start and end of partitions, and offsets by time. Only the leader
//! answers, after a majority has confirmed it.

use super::{Broker, errors, fetch};
use dlog_core::error::ErrorDetail;
use dlog_core::{Offset, Term, TimestampMs};
use dlog_node::api::read::{PartitionReader, TimeQuery};
use dlog_node::api::{EndAsked, ReplicaHandle, each_partition};
use dlog_node_runtime::auth::Operation;
use dlog_protocol::Isolation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Asks for the end of the log, or for the last stable offset if the client reads committed
/// records.
const LATEST: i64 = -1;
/// Asks for the start of the log.
const EARLIEST: i64 = -2;
/// Asks for the record with the greatest time stamp.
const GREATEST_TIME: i64 = -3;
/// Asks for the start of what this node stores itself.
const EARLIEST_LOCAL: i64 = -4;
/// Asks for the last record in tiered storage.
const TIERED: i64 = -5;
/// From this version on, the answer has a leader epoch.
const EPOCHS_SINCE: i16 = 4;
/// The longest wait until a majority confirms the leader.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A request for one partition that waits for its answer.
struct Asked {
    replica: Arc<ReplicaHandle>,
    end: EndAsked,
    term: Term,
}

/// Handles each partition on its own: one may fail and another succeed.
pub async fn answer(
    broker: &Broker,
    request: ListOffsetsRequest,
    version: i16,
) -> ListOffsetsResponse {
    let deadline = Instant::now() + TIMEOUT;
    let isolation = fetch::isolation(request.isolation_level);
    // All requests start before the first is awaited. So one heartbeat of each Raft group can
    // confirm them together.
    let questions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|part| (&topic.name, part)));
    let visits = questions.map(|(topic, partition)| {
        let asked = ask(broker, topic, partition, version);
        let what = partition.timestamp;
        async move {
            asked?
                .find(what, isolation, deadline)
                .await
                .map_err(|error| broker.number_of_read(&error))
        }
    });
    let mut all_found = each_partition(visits.collect()).await.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (partition, found) in topic.partitions.iter().zip(&mut all_found) {
            let response = ListOffsetsPartitionResponse::default()
                .with_partition_index(partition.partition_index);
            partitions.push(match found {
                Ok(Some(TimedOffset { offset, time, term })) => {
                    let epoch =
                        if version >= EPOCHS_SINCE { term.map_or(-1, errors::epoch) } else { -1 };
                    response
                        .with_offset(offset.0 as i64)
                        .with_timestamp(time.0)
                        .with_leader_epoch(epoch)
                }
                // Kafka's values for "no such record".
                Ok(None) => response.with_offset(-1).with_timestamp(-1),
                Err(error) => {
                    broker.count_error(ApiKey::ListOffsets, error);
                    response.with_offset(-1).with_timestamp(-1).with_error_code(error)
                }
            });
        }
        topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions),
        );
    }
    ListOffsetsResponse::default().with_topics(topics)
}

fn ask(
    broker: &Broker,
    topic: &TopicName,
    partition: &ListOffsetsPartition,
    version: i16,
) -> Result<Asked, i16> {
    let since = match partition.timestamp {
        EARLIEST.. => 0,
        GREATEST_TIME => 7,
        EARLIEST_LOCAL => 8,
        TIERED => 9,
        _ => i16::MAX,
    };
    if version < since {
        return Err(ResponseError::UnsupportedVersion.code());
    }
    let (replica, term) = broker.leading(
        Operation::Describe,
        topic,
        partition.partition_index,
        partition.current_leader_epoch,
    )?;
    let end = replica.ask_for_end().map_err(|error| broker.number(&error))?;
    Ok(Asked { replica, end, term })
}

/// An offset in a log, with the record's time stamp if it is a record's.
struct TimedOffset {
    offset: Offset,
    time: TimestampMs,
    term: Option<Term>,
}

impl Asked {
    async fn find(
        self,
        what: i64,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<Option<TimedOffset>, ErrorDetail> {
        let Asked { replica, end, term } = self;
        let mut end = replica.end_as_leader(end, term, deadline).await?;
        // A new log has no term of its own until the leader's first entry is written.
        let first_term = (end == Offset(0)).then_some(term);
        if isolation == Isolation::Committed {
            end = replica.stable_end(end, deadline).await?;
        }
        let place = |offset, term| Ok(Some(TimedOffset { offset, time: TimestampMs::NONE, term }));
        let at =
            async |offset| place(offset, replica.term_of(offset, deadline).await?.or(first_term));
        let query = match what {
            LATEST => return place(end, Some(term)),
            TIERED if replica.tiered_offsets().is_empty() => return Ok(None),
            TIERED => return at(Offset(replica.tiered_offsets().end.0 - 1)).await,
            EARLIEST => return at(replica.committed_log_start()).await,
            EARLIEST_LOCAL => {
                return at(replica.local_start().max(replica.committed_log_start())).await;
            }
            GREATEST_TIME => TimeQuery::Greatest,
            time => TimeQuery::AtOrAfter(TimestampMs(time)),
        };
        // As in Kafka, a search may find an aborted record.
        let reader = PartitionReader::new(&replica, Isolation::Uncommitted);
        let Some(offset) = reader.find_time(query, end, deadline).await? else {
            let TimeQuery::AtOrAfter(at) = query else { return Ok(None) };
            // Kafka would find a marker of that time, and Spark fails without an offset.
            let marker = reader.last_marker_time(end).await?.filter(|time| *time >= at);
            return Ok(marker.map(|time| TimedOffset { offset: end, time, term: Some(term) }));
        };
        let (time, term) = reader.stamps_of(offset, end).await?.unzip();
        Ok(Some(TimedOffset { offset, time: time.unwrap_or(TimestampMs::NONE), term }))
    }
}
