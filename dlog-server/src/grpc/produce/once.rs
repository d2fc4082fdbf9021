//! The unary produce call, with one batch, or with records that the server encodes.

use crate::grpc::log::LogService;
use bytes::Bytes;
use dlog_consensus::Role;
use dlog_core::error::{ErrorDetail, Stage};
use dlog_core::partitioner::Partitioner;
use dlog_core::{BatchBuilder, Codec, PartitionIndex, Record};
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::append::{Acked, AppendError, Submission, submit};
use dlog_node::api::{NodeContext, kv, lookup, successor};
use dlog_node_runtime::auth::{Caller, Direction, Operation};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::{OnceBody, ProduceOnceInput, TopicRef, v1};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait of a unary produce, whatever the caller's own deadline.
const ONCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Appends one batch, and answers once it is as durable as `acks` requires.
///
/// # Errors
/// Those of a produce request.
pub async fn once(
    service: &LogService,
    connection: &ConnectionInfo,
    caller: &Caller,
    request: v1::ProduceOnceRequest,
) -> Result<v1::ProduceOnceResponse, ErrorDetail> {
    let submission = submission(service, caller, request)?;
    let partition = submission.partition;
    let submitted = match submit(&service.context, &connection.in_flight, caller, submission).await
    {
        Ok(submitted) => submitted,
        Err(AppendError { log: Some(log), error }) => {
            return Err(successor::named(&service.context, log, error).await);
        }
        Err(AppendError { log: None, error }) => return Err(error),
    };
    let log = submitted.log();
    match submitted.acked().await {
        Ok(acked) => Ok(response(partition, acked)),
        Err(error) => Err(successor::named(&service.context, log, error).await),
    }
}

/// Appends one batch if its condition holds.
///
/// # Errors
/// Those of [`kv::append_if`].
pub async fn append_if(
    service: &LogService,
    caller: &Caller,
    request: v1::AppendIfRequest,
) -> Result<v1::AppendIfResponse, ErrorDetail> {
    let (Some(write), Some(condition)) = (request.write, request.condition) else {
        return Err(invalid_argument("the request needs a write and a condition"));
    };
    if !write.transactional_id.is_empty() {
        return Err(invalid_argument("a write with a condition can't be part of a transaction"));
    }
    let submission = submission(service, caller, write)?;
    let decide_by = kv::deadline(request.timeout_ms);
    let partition = submission.partition;
    let condition = (condition.into(), request.is_retry);
    Ok(match kv::append_if(&service.context, caller, submission, condition, decide_by).await? {
        Ok(acked) => v1::AppendIfResponse {
            appended: Some(response(partition, acked)),
            ..Default::default()
        },
        Err(seen) => v1::AppendIfResponse {
            appended: None,
            revision: seen.revision.map(|at| at.0),
            end: seen.end.0,
        },
    })
}

fn submission(
    service: &LogService,
    caller: &Caller,
    mut request: v1::ProduceOnceRequest,
) -> Result<Submission, ErrorDetail> {
    let transactional_id = std::mem::take(&mut request.transactional_id);
    let deadline = Instant::now() + ONCE_TIMEOUT;
    let ProduceOnceInput { topic, partition, body, acks } =
        ProduceOnceInput::from_request(request, wall_clock())?;
    lookup::check_permission(caller, Operation::Write, &service.context.catalogue(), &topic)?;
    caller.check_quota(Direction::Produce)?;
    let (partition, batch) = match body {
        OnceBody::Batch(batch) => {
            let partition =
                partition.ok_or_else(|| invalid_argument("a batch needs a partition number"))?;
            (partition, batch)
        }
        OnceBody::Records(records, codec) => {
            let partition = match partition {
                Some(partition) => partition,
                None => choose(&service.context, &topic, &records)?,
            };
            (partition, encode(&records, codec)?)
        }
    };
    let transaction = super::transaction(&transactional_id, &batch)?;
    Ok(Submission { topic, partition, batch, acks, transaction, deadline })
}

fn response(partition: PartitionIndex, acked: Acked) -> v1::ProduceOnceResponse {
    v1::ProduceOnceResponse {
        partition: partition.0,
        base_offset: acked.base_offset.0,
        last_offset: acked.last_offset.0,
        duplicate: acked.duplicate,
    }
}

/// Chooses the partition for records without one.
fn choose(
    context: &NodeContext,
    topic: &TopicRef,
    records: &[Record],
) -> Result<PartitionIndex, ErrorDetail> {
    let catalogue = context.catalogue();
    let topic = lookup::topic(&catalogue, topic)?;
    let chosen = match partition_of_keys(
        topic.settings.partitioner().unwrap_or_default(),
        records,
        topic.partitions,
    )? {
        Some(partition) => partition,
        None => any_partition(context, &catalogue, topic),
    };
    Ok(PartitionIndex(chosen))
}

/// The partition to which all keys belong; `None` if no record has a key.
fn partition_of_keys(
    partitioner: Partitioner,
    records: &[Record],
    partitions: u32,
) -> Result<Option<u32>, ErrorDetail> {
    let mut found = None;
    for (number, record) in records.iter().enumerate() {
        let Some(key) = &record.key else { continue };
        let partition = partitioner.partition(key, partitions);
        match found {
            None => found = Some(partition),
            Some(first) if first != partition => {
                return Err(invalid_argument(format!(
                    "the key of record {number} belongs to partition {partition}, but an earlier \
                     key to partition {first}; send them in separate requests, or specify the \
                     partition"
                )));
            }
            Some(_) => {}
        }
    }
    Ok(found)
}

/// A partition that this node leads, chosen by the present time. If there is none, partition 0,
/// whose refusal names its leader.
fn any_partition(context: &NodeContext, catalogue: &Catalogue, topic: &TopicInfo) -> u32 {
    let leads = |log| {
        context.find_replica(log).is_some_and(|replica| replica.progress().role == Role::Leader)
    };
    let led: Vec<u32> =
        catalogue.partitions_of(topic.topic).filter(|p| leads(p.log)).map(|p| p.index.0).collect();
    // The microseconds of the clock distribute the requests well enough.
    let turn = (context.clock().now().0 / 1000) as usize;
    led.get(turn.checked_rem(led.len()).unwrap_or(0)).copied().unwrap_or(0)
}

/// Encodes the records into one batch.
fn encode(records: &[Record], codec: Codec) -> Result<Bytes, ErrorDetail> {
    let mut builder = BatchBuilder::new(codec);
    for record in records {
        builder.push(record).map_err(|e| e.to_detail(Stage::Admission))?;
    }
    builder.build().map_err(|e| e.to_detail(Stage::Admission))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::ErrorCode;
    use dlog_core::TimestampMs;
    use dlog_core::batch::decode_records;
    use dlog_core::partitioner::partition_for_key;

    fn keyed(key: Option<&'static str>) -> Record {
        let record = Record::new(TimestampMs(5), &b"value"[..]);
        match key {
            Some(key) => record.with_key(key.as_bytes()),
            None => record,
        }
    }

    #[test]
    fn keys_choose_one_partition() {
        assert_eq!(
            partition_of_keys(Partitioner::Murmur2, &[keyed(None), keyed(None)], 8),
            Ok(None)
        );
        let alone =
            partition_of_keys(Partitioner::Murmur2, &[keyed(Some("a"))], 8).expect("one key");
        assert_eq!(alone, Some(partition_for_key(b"a", 8)));
        assert_eq!(
            partition_of_keys(
                Partitioner::Murmur2,
                &[keyed(Some("a")), keyed(None), keyed(Some("a"))],
                8
            ),
            Ok(alone)
        );
        let names: &[&'static str] = &["a", "b", "c", "d", "e", "f", "g", "h"];
        let all: Vec<Record> = names.iter().map(|n| keyed(Some(n))).collect();
        assert_eq!(
            partition_of_keys(Partitioner::Murmur2, &all, 8).expect_err("spread").code,
            ErrorCode::InvalidArgument
        );
        assert_eq!(partition_of_keys(Partitioner::Murmur2, &all, 1), Ok(Some(0)));
    }

    #[test]
    fn records_become_one_batch() {
        let sent = [keyed(Some("k")).with_header("h", Some(Bytes::from_static(b"v"))), keyed(None)];
        for codec in Codec::ALL {
            let bytes = encode(&sent, codec).expect("valid");
            let records: Vec<Record> = decode_records(&bytes)
                .expect("a batch")
                .map(|r| r.expect("a record").record)
                .collect();
            assert_eq!(records, sent, "{codec}");
        }
    }
}
