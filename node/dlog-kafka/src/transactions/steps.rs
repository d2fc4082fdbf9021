//! InitProducerId with a transactional id, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

use super::{Call, check_id, not_asked, producer};
use crate::partitions::partition_of;
use crate::producer_id;
use dlog_core::transaction::ProducerEpoch;
use dlog_groups::request::{NAME_BYTES_MAX, Partition};
use dlog_groups::transactions::{Answer, Protocol, Request, Target};
use dlog_node_coordinator::api::groups::finding::catalogue_for;
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_replication::Catalogue;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse,
};
use std::time::Duration;

/// From this version of EndTxn on, each transaction has an epoch of its own.
const NEW_PROTOCOL_SINCE: i16 = 5;

pub async fn init(call: &Call<'_>, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    let Some(id) = request.transactional_id.as_ref().map(|id| id.as_str()) else {
        return producer_id::answer(call.broker, request).await;
    };
    let result = next_epoch(call, id, request).await;
    let (id, epoch) = result.map_or((-1, -1), |next| (next.id.0, next.epoch));
    let response = InitProducerIdResponse::default().with_error_code(call.code(&result));
    response.with_producer_id(id.into()).with_producer_epoch(epoch)
}

async fn next_epoch(
    call: &Call<'_>,
    id: &str,
    request: &InitProducerIdRequest,
) -> Result<ProducerEpoch, ResponseError> {
    check_id(call.broker, Operation::Write, id).await?;
    let init = Request::Init {
        id: id.to_owned(),
        timeout: Duration::from_millis(
            u64::try_from(request.transaction_timeout_ms).unwrap_or_default(),
        ),
        producer: producer_id::present(request)?,
        connected: Some(call.connected()),
        spare: None,
    };
    match call.ask(init).await? {
        Answer::Producer(next) => Ok(next),
        _ => Err(ResponseError::UnknownServerError),
    }
}

/// Adds all partitions of the request, or none.
pub async fn add_partitions(
    call: &Call<'_>,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let id = request.v3_and_below_transactional_id.as_str();
    let topics = request.v3_and_below_topics;
    let found = resolve(call, id, &topics).await;
    let added = match found.iter().map(|found| found.map(Target::Partition)).collect() {
        Ok(targets) => {
            let producer =
                producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
            register(call, id, producer, targets).await
        }
        Err(_) => Err(ResponseError::OperationNotAttempted),
    };
    let mut found = found.into_iter();
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut found).map(|(index, found)| {
            let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
            result.with_partition_error_code(call.code(&found.and(added)))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_results_by_partition(partitions.collect())
            .with_name(topic.name)
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}

/// Finds each partition of the request, if the caller may write to it.
async fn resolve(
    call: &Call<'_>,
    id: &str,
    topics: &[AddPartitionsToTxnTopic],
) -> Vec<Result<Partition, ResponseError>> {
    let broker = call.broker;
    let knows_all = |catalogue: &Catalogue| {
        let knows = |topic: &AddPartitionsToTxnTopic| {
            topic
                .partitions
                .iter()
                .all(|index| partition_of(catalogue, &topic.name, *index).is_some())
        };
        topics.iter().all(knows)
    };
    let catalogue = match check_id(broker, Operation::Write, id).await {
        Ok(()) => catalogue_for(&broker.coordinators, &broker.metadata, id, knows_all)
            .await
            .map_err(|e| not_asked(&e)),
        Err(error) => Err(error),
    };
    let mut found = Vec::new();
    for topic in topics {
        let allowed = catalogue.as_deref().map_err(|error| *error).and_then(|catalogue| {
            let allowed = broker.may(Permission::topic(Operation::Write, &topic.name));
            allowed.map(|()| catalogue).map_err(|_| ResponseError::TopicAuthorizationFailed)
        });
        let find = |index| {
            partition_of(allowed?, &topic.name, index).ok_or(ResponseError::UnknownTopicOrPartition)
        };
        found.extend(topic.partitions.iter().copied().map(find));
    }
    found
}

pub async fn add_group(
    call: &Call<'_>,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let id = request.transactional_id.as_str();
    let group = request.group_id.as_str();
    let mut result = check_id(call.broker, Operation::Write, id).await.and_then(|()| {
        let allowed = call.broker.may(Permission::group(Operation::Read, group));
        allowed.map_err(|_| ResponseError::GroupAuthorizationFailed)?;
        if (1..=NAME_BYTES_MAX).contains(&group.len()) {
            Ok(())
        } else {
            Err(ResponseError::InvalidGroupId)
        }
    });
    if result.is_ok() {
        let producer = producer(request.producer_id, request.producer_epoch);
        result = register(call, id, producer, vec![Target::Group(group.to_owned())]).await;
    }
    AddOffsetsToTxnResponse::default().with_error_code(call.code(&result))
}

async fn register(
    call: &Call<'_>,
    id: &str,
    producer: ProducerEpoch,
    targets: Vec<Target>,
) -> Result<(), ResponseError> {
    // In the new protocol, partitions and groups register themselves.
    let protocol = Protocol::Old { connected: call.connected() };
    call.ask(Request::Register { id: id.to_owned(), producer, targets, protocol }).await.map(drop)
}

/// Answers once the decision is committed. The markers follow, as in Kafka.
pub async fn end(call: &Call<'_>, request: EndTxnRequest) -> EndTxnResponse {
    let is_new = call.version >= NEW_PROTOCOL_SINCE;
    let end = Request::End {
        id: request.transactional_id.to_string(),
        producer: producer(request.producer_id, request.producer_epoch),
        commits: request.committed,
        protocol: if is_new {
            Protocol::New
        } else {
            Protocol::Old { connected: call.connected() }
        },
        awaits_markers: false,
        spare: None,
    };
    let result = call.ask(end).await;
    let response = EndTxnResponse::default().with_error_code(call.code(&result));
    match result {
        Ok(Answer::Ended { next, .. }) if is_new => {
            response.with_producer_id(next.id.0.into()).with_producer_epoch(next.epoch)
        }
        _ => response,
    }
}
