//! DescribeProducers: the producers that a partition's leader knows, and where their open
//! transactions begin.

use super::Broker;
use dlog_node::api::read::PartitionReader;
use dlog_node_runtime::auth::Operation;
use dlog_protocol::Isolation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    ApiKey, DescribeProducersRequest, DescribeProducersResponse, TopicName,
};

/// The memory of one producer in an answer.
const PRODUCER_BYTES: usize = 128;

pub async fn answer(
    broker: &Broker,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in topic.partition_indexes {
            let response = PartitionResponse::default().with_partition_index(index);
            partitions.push(match producers(broker, &topic.name, index).await {
                Ok(producers) => response.with_active_producers(producers),
                Err(error) => {
                    broker.count_error(ApiKey::DescribeProducers, error);
                    response.with_error_code(error)
                }
            });
        }
        topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn producers(
    broker: &Broker,
    topic: &TopicName,
    index: i32,
) -> Result<Vec<ProducerState>, i16> {
    let (replica, _) = broker.leading(Operation::Read, topic, index, -1)?;
    let known = replica.producers().await;
    let reader = PartitionReader::new(&replica, Isolation::Uncommitted);
    broker
        .budget
        .add(known.len() * PRODUCER_BYTES)
        .await
        .map_err(|_| ResponseError::RequestTimedOut.code())?;
    let mut states = Vec::with_capacity(known.len());
    for status in known {
        // The time takes a read of the log. Tools need it only to find transactions that hang.
        let stamps = match status.open_from {
            Some(_) => reader.stamps_of(status.last_offset, status.last_offset.plus(1)).await,
            None => Ok(None),
        };
        let time = stamps.map_err(|error| broker.number(&error))?.map_or(-1, |(time, _)| time.0);
        states.push(
            ProducerState::default()
                .with_producer_id(status.producer.id.0.into())
                .with_producer_epoch(status.producer.epoch.into())
                .with_last_sequence(status.last_sequence)
                .with_last_timestamp(time)
                // Markers are fenced by the number of their transaction instead.
                .with_coordinator_epoch(-1)
                .with_current_txn_start_offset(
                    status.open_from.map_or(-1, |offset| offset.0 as i64),
                ),
        );
    }
    Ok(states)
}
