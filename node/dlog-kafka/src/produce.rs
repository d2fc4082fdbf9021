//! Produce: appends a batch to each partition. [`admit`] passes all batches to their shards, and
//! [`Admitted::answer`] waits for the acks.

use super::connection::Session;
use super::fetch::other_leader;
use super::metadata::{broker_id, endpoint};
use super::order::Order;
use super::request::Fault;
use super::{Broker, errors, topic_ids, transactions};
use dlog_core::SizeClass;
use dlog_core::batch::{self, BatchError, BatchHeader, BatchLimits, ProducerSequence};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::transaction::InTransaction;
use dlog_core::{Codec, LogId, NodeId, Offset, PartitionIndex, RecordError, Term};
use dlog_node::api::admission::{NotAdmitted, Origin};
use dlog_node::api::append::{
    Acked, AppendError, Checked, Submission, Submitted, check, hand_over,
};
use dlog_node::api::first_batches::awaits_first_batch;
use dlog_node::api::successor;
use dlog_node_runtime::auth::{Direction, Operation};
use dlog_protocol::{Acks, TopicRef};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for an acknowledgement, even if the client allows more.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// The wait for the leader's own sync, unless the client allows more. In Kafka, a request's timeout
/// limits only the wait for other replicas.
const LEADER_WAIT_MIN: Duration = Duration::from_secs(30);
/// A batch may wait this long for the check of its records even if the request's timeout is 0.
const CHECK_WAIT_MIN: Duration = Duration::from_secs(1);
/// From this version on, a batch may be compressed with zstd.
const ZSTD_SINCE: i16 = 7;
/// From this version on, the answer has a text for each error.
const TEXTS_SINCE: i16 = 8;
/// From this version on, the answer names the new leader.
const LEADERS_SINCE: i16 = 10;
/// From this version on, a transactional batch adds its partition to the transaction.
const REGISTERS_SINCE: i16 = 12;
/// The pause before a batch is sent again to a shard that had no capacity for it.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(5);

/// A request whose batches are with their shards, or were refused.
pub struct Admitted {
    request: ProduceRequest,
    version: i16,
    parts: Vec<Part>,
}

/// The batch of one partition, while it is being appended.
struct Part {
    /// The log to whose run in [`Order`] it belongs.
    log: Option<LogId>,
    producer: Option<ProducerSequence>,
    /// The error to return if the log doesn't know the producer, because an earlier batch must come
    /// first.
    waits: Option<i16>,
    state: BatchPhase,
}

#[expect(
    clippy::large_enum_variant,
    reason = "nearly every batch is sent, and a box would cost each an allocation"
)]
enum BatchPhase {
    Refused(Refusal),
    /// The batch, and whether its shard accepted it.
    Sent(Submission, Checked, Result<Submitted, ErrorDetail>),
}

/// Why a batch wasn't appended, as it is returned to the client.
struct Refusal {
    error: i16,
    text: String,
    /// The partition's current leader.
    leader: Option<(NodeId, Term)>,
}

impl Refusal {
    fn new(error: ResponseError, text: impl Into<String>) -> Refusal {
        Refusal { error: error.code(), text: text.into(), leader: None }
    }

    fn of(broker: &Broker, log: Option<LogId>, error: &ErrorDetail) -> Refusal {
        broker.context().metrics().error(error.code);
        let number = errors::number(error);
        let leader = if number == ResponseError::NotLeaderOrFollower.code() {
            log.and_then(|log| other_leader(broker, log))
        } else {
            None
        };
        Refusal { error: number, text: error.message.clone(), leader }
    }

    /// Whether the client will send the same batch again.
    fn is_retryable(&self) -> bool {
        ResponseError::try_from_code(self.error).is_some_and(|error| error.is_retriable())
    }
}

/// Handles a request that doesn't overlap with others.
///
/// # Errors
/// As [`Admitted::answer`].
pub async fn answer(
    broker: &Broker,
    session: &Session,
    request: ProduceRequest,
    version: i16,
) -> Result<Option<ProduceResponse>, Fault> {
    admit(broker, &session.order, request, version).await.answer(broker, &session.order).await
}

/// Passes the batches of a request to their shards. The requests of a connection must be admitted
/// one after the other, and answered in the same order.
pub async fn admit(
    broker: &Broker,
    order: &Order,
    request: ProduceRequest,
    version: i16,
) -> Admitted {
    let acks = match request.acks {
        -1 => Ok(Acks::Quorum),
        0 | 1 => Ok(Acks::Leader),
        _ => Err(ResponseError::InvalidRequiredAcks),
    };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or_default());
    let least = if acks == Ok(Acks::Leader) { LEADER_WAIT_MIN } else { Duration::ZERO };
    let deadline = Instant::now() + timeout.clamp(least, TIMEOUT_MAX);
    let cluster = broker.context().cluster_id();
    let in_transaction =
        |id: &str| InTransaction { id: id.into(), registers: version >= REGISTERS_SINCE };
    let transaction = request.transactional_id.as_ref().map(|id| in_transaction(id));
    let mut parts =
        Vec::with_capacity(request.topic_data.iter().map(|topic| topic.partition_data.len()).sum());
    for topic in &request.topic_data {
        let named = match version {
            13.. => topic_ids::topic_of(cluster, topic.topic_id)
                .map(TopicRef::Id)
                .ok_or(ResponseError::UnknownTopicId),
            _ => topic
                .name
                .parse()
                .map(TopicRef::Name)
                .map_err(|_| ResponseError::UnknownTopicOrPartition),
        };
        for partition in &topic.partition_data {
            parts.push(match (named.clone(), acks) {
                (Ok(topic), Ok(acks)) => {
                    let batch = partition.records.clone().unwrap_or_default();
                    let partition =
                        PartitionIndex(u32::try_from(partition.index).unwrap_or(u32::MAX));
                    let transaction = transaction.clone();
                    let submission =
                        Submission { topic, partition, batch, acks, deadline, transaction };
                    send(broker, order, version, submission).await
                }
                (Err(error), _) | (_, Err(error)) => Part::refused(Refusal::new(error, "")),
            });
        }
    }
    Admitted { request, version, parts }
}

impl Admitted {
    /// Answers once the batches are as durable as the client wants. Returns `None` if the client
    /// wants no answer.
    ///
    /// # Errors
    /// If a batch fails and the client wants no answer. Only a closed connection tells such a
    /// client of the failure.
    pub async fn answer(
        self,
        broker: &Broker,
        order: &Order,
    ) -> Result<Option<ProduceResponse>, Fault> {
        let Admitted { request, version, parts } = self;
        let mut parts = parts.into_iter();
        let mut leaders = BTreeSet::new();
        let mut response = ProduceResponse::default();
        for topic in request.topic_data {
            let mut partitions = Vec::with_capacity(topic.partition_data.len());
            for (partition, part) in topic.partition_data.iter().zip(&mut parts) {
                let log = part.log;
                let answer = part.answer(broker, order, version).await;
                if let Err(refusal) = &answer {
                    broker.count_error(ApiKey::Produce, refusal.error);
                    if request.acks == 0 {
                        tracing::debug!(refusal.text, "refused a batch that was sent with acks=0");
                        return Err(Fault::Later("refused a batch that was sent with acks=0"));
                    }
                    leaders.extend(refusal.leader.map(|(node, _)| node));
                }
                partitions.push(message(broker, version, partition.index, log, answer));
            }
            let topic =
                TopicProduceResponse::default().with_name(topic.name).with_topic_id(topic.topic_id);
            response.responses.push(topic.with_partition_responses(partitions));
        }
        if version >= LEADERS_SINCE {
            response.node_endpoints =
                leaders.into_iter().filter_map(|node| node_endpoint(broker, node)).collect();
        }
        response.throttle_time_ms = broker.throttle_ms(Direction::Produce, 0);
        Ok((request.acks != 0).then_some(response))
    }
}

/// Sends a batch to its shard, or returns it as refused.
async fn send(broker: &Broker, order: &Order, version: i16, mut submission: Submission) -> Part {
    let producer = match check_header(broker, &mut submission, version).await {
        Ok(header) => header.producer(),
        Err(refusal) => return Part::refused(refusal),
    };
    let refused = |log: Option<LogId>, error: &ErrorDetail, refusal| {
        if let Some(log) = log
            && order.join(log).is_ok()
        {
            order.stop(log, error);
        }
        Part { log, producer, ..Part::refused(refusal) }
    };
    let (mut checked, header) = match check(broker.context(), &broker.caller, &submission) {
        Ok(checked) => checked,
        Err(AppendError { log, error }) => {
            let mut refusal = Refusal::of(broker, log, &error);
            if error.code == ErrorCode::InvalidBatch && is_damaged(&submission.batch) {
                refusal.error = ResponseError::CorruptMessage.code();
            }
            if error.code == ErrorCode::UnknownTopic && matches!(submission.topic, TopicRef::Id(_))
            {
                refusal.error = ResponseError::UnknownTopicId.code();
            }
            return refused(log, &error, refusal);
        }
    };
    let log = checked.log;
    let deadline = submission.deadline.max(Instant::now() + CHECK_WAIT_MIN);
    checked.origin = Origin::Producer;
    submission.batch = match checked
        .admit(broker.context(), header, submission.batch, deadline)
        .await
        .inspect_err(|error| warn_of_key(broker, error))
    {
        Ok(batch) => batch,
        Err(error) => {
            let is_invalid = is_invalid_record(&error);
            let error = ErrorDetail::from(error);
            let mut refusal = Refusal::of(broker, Some(log), &error);
            if is_invalid {
                refusal.error = ResponseError::InvalidRecord.code();
            }
            return refused(Some(log), &error, refusal);
        }
    };
    let waits = producer.and_then(|producer| {
        let awaits_first =
            || !registers(&submission) && awaits_first_batch(broker.context(), log, producer);
        // Every client sends a batch again after this error, with the same sequence number.
        order
            .waits(log, producer)
            .or_else(|| awaits_first().then(|| ResponseError::NotEnoughReplicas.code()))
    });
    // As in Kafka, a producer that was silent for a day may go on with its next sequence number. An
    // error would end the producer. In the new protocol, every transaction begins with 0.
    checked.any_first_sequence = waits.is_none() && !registers(&submission);
    let sent = order.join(log).and_then(|chain| {
        let sent =
            hand_over(broker.context(), submission.clone(), checked.clone(), None, Some(chain));
        sent.inspect_err(|error| order.stop(log, error))
    });
    Part { log: Some(log), producer, waits, state: BatchPhase::Sent(submission, checked, sent) }
}

/// Returns the batch's header. A transactional batch must come with an id that the caller may use.
/// Other batches ignore the id of their request.
async fn check_header(
    broker: &Broker,
    submission: &mut Submission,
    version: i16,
) -> Result<BatchHeader, Refusal> {
    let header = one_batch(&submission.batch, version)?;
    if !header.is_transactional() {
        submission.transaction = None;
        return Ok(header);
    }
    let Some(transaction) = &submission.transaction else {
        let text = "a transactional batch needs a transactional id";
        return Err(Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, text));
    };
    transactions::check_id(broker, Operation::Write, &transaction.id)
        .await
        .map(|()| header)
        .map_err(|error| {
            let text =
                if error == ResponseError::InvalidRequest { transactions::NOT_ENABLED } else { "" };
            Refusal::new(transactions::in_version(ApiKey::Produce, version, error), text)
        })
}

fn registers(submission: &Submission) -> bool {
    submission.transaction.as_ref().is_some_and(|transaction| transaction.registers)
}

/// The error for a batch that doesn't fit the state of its producer's transaction.
fn transaction_error(submission: &Submission, error: &ErrorDetail) -> Option<ResponseError> {
    match (error.stage, error.code) {
        (Stage::Apply, ErrorCode::UnknownProducerId) => {
            Some(ResponseError::InvalidProducerIdMapping)
        }
        (Stage::Apply, ErrorCode::InvalidArgument) if submission.transaction.is_none() => {
            Some(ResponseError::InvalidTxnState)
        }
        (Stage::Apply, ErrorCode::InvalidArgument) => Some(ResponseError::TransactionAbortable),
        (Stage::Apply, ErrorCode::PermissionDenied) => {
            Some(ResponseError::TransactionalIdAuthorizationFailed)
        }
        (_, ErrorCode::UnknownProducerId) if registers(submission) => {
            Some(ResponseError::OutOfOrderSequenceNumber)
        }
        _ => None,
    }
}

/// librdkafka shows no reason for a refused record, so the log has to.
fn warn_of_key(broker: &Broker, error: &NotAdmitted) {
    if let NotAdmitted::Key(reason) = error
        && let Some(times) = broker.context().warns("a table has refused a key")
    {
        tracing::warn!(times, reason, "a table has refused a batch of a Kafka producer");
    }
}

/// Java's producer splits a batch that is too large, and sends the parts. That helps only against
/// limits on the size of a batch, so a record above another limit is invalid.
fn is_invalid_record(error: &NotAdmitted) -> bool {
    match error {
        NotAdmitted::Invalid(BatchError::Record {
            error: RecordError::TooLarge { size, .. },
            ..
        }) => *size <= SizeClass::Standard.content_bytes_max(),
        NotAdmitted::Key(_) => true,
        _ => false,
    }
}

/// Returns the header of a partition's records, which must be a single batch that Kafka would take
/// from a client in this version.
fn one_batch(records: &[u8], version: i16) -> Result<BatchHeader, Refusal> {
    let invalid = |text: &str| Refusal::new(ResponseError::InvalidRecord, text);
    let header = BatchHeader::decode(records).map_err(|error| invalid(&error.to_string()))?;
    if header.total_bytes() < records.len() {
        Err(invalid("the records of a partition must be one batch"))
    } else if header.attributes.control {
        Err(invalid("clients can't write control batches"))
    } else if header.base_offset != Offset::ZERO {
        Err(invalid("the base offset of a producer's batch must be 0"))
    } else if header.codec() == Codec::Zstd && version < ZSTD_SINCE {
        Err(Refusal::new(ResponseError::UnsupportedCompressionType, ""))
    } else {
        Ok(header)
    }
}

/// Whether a batch was damaged on its way. The client then sends it again.
fn is_damaged(batch: &[u8]) -> bool {
    matches!(batch::validate(batch, BatchLimits::HARD), Err(BatchError::Checksum { .. }))
}

impl Part {
    fn refused(refusal: Refusal) -> Part {
        Part { log: None, producer: None, waits: None, state: BatchPhase::Refused(refusal) }
    }

    async fn answer(self, broker: &Broker, order: &Order, version: i16) -> Result<Acked, Refusal> {
        let log = self.log;
        let producer = self.producer;
        let mut answer = match self.state {
            BatchPhase::Refused(refusal) => Err(refusal),
            BatchPhase::Sent(submission, checked, sent) => {
                acked(broker, order, version, submission, checked, sent).await
            }
        };
        if let (Err(refusal), Some(error)) = (&mut answer, self.waits)
            && refusal.error == ResponseError::UnknownProducerId.code()
        {
            refusal.error = error;
        }
        if let Some(log) = log {
            let retryable = answer.as_ref().err().filter(|refusal| refusal.is_retryable());
            order.answered(log, producer, retryable.map(|refusal| refusal.error));
        }
        answer
    }
}

/// Waits for the shard's answer. If the shard has no capacity, the batch is sent again until its
/// time is up. The later batches of its run were refused too, and each is sent again in its turn.
async fn acked(
    broker: &Broker,
    order: &Order,
    version: i16,
    submission: Submission,
    checked: Checked,
    mut sent: Result<Submitted, ErrorDetail>,
) -> Result<Acked, Refusal> {
    let context = broker.context();
    loop {
        let answer = match sent {
            Ok(submitted) => submitted.acked().await,
            Err(error) => Err(error),
        };
        let error = match answer {
            Ok(acked) => return Ok(acked),
            Err(error) => error,
        };
        if let Some(kafka) = transaction_error(&submission, &error) {
            let number = transactions::in_version(ApiKey::Produce, version, kafka).code();
            return Err(Refusal {
                error: number,
                ..Refusal::of(broker, Some(checked.log), &error)
            });
        }
        if order.has_failed(checked.log) {
            return Err(Refusal::of(broker, Some(checked.log), &error));
        }
        let is_overloaded =
            error.code == ErrorCode::Overloaded && error.outcome == Outcome::Rejected;
        if !is_overloaded || Instant::now() >= submission.deadline {
            let error = successor::named(context, checked.log, error).await;
            return Err(Refusal::of(broker, Some(checked.log), &error));
        }
        order.interrupt();
        tokio::time::sleep(OVERLOAD_PAUSE).await;
        sent = hand_over(context, submission.clone(), checked.clone(), None, None);
    }
}

fn message(
    broker: &Broker,
    version: i16,
    index: i32,
    log: Option<LogId>,
    answer: Result<Acked, Refusal>,
) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    // Kafka names no log start with these errors.
    let without_start =
        [ResponseError::MessageTooLarge.code(), ResponseError::NotLeaderOrFollower.code()];
    let has_no_start = answer.as_ref().is_err_and(|refusal| without_start.contains(&refusal.error));
    let log = if has_no_start { None } else { log };
    // If the producer is unknown and the log start is missing, Kafka's Java client repeats the
    // request forever.
    let log_start = log
        .and_then(|log| broker.context().find_replica(log))
        .map_or(-1, |replica| replica.log_start().0 as i64);
    let response = response.with_log_start_offset(log_start).with_log_append_time_ms(-1);
    match answer {
        Ok(acked) => response
            .with_base_offset(acked.base_offset.0 as i64)
            .with_log_append_time_ms(acked.append_time.map_or(-1, |time| time.0)),
        Err(Refusal { error, text, leader }) => {
            let text =
                (version >= TEXTS_SINCE && !text.is_empty()).then(|| StrBytes::from_string(text));
            let response =
                response.with_error_code(error).with_base_offset(-1).with_error_message(text);
            let Some((node, term)) = leader else { return response };
            if version < LEADERS_SINCE {
                return response;
            }
            let leader = LeaderIdAndEpoch::default()
                .with_leader_id(broker_id(node))
                .with_leader_epoch(errors::epoch(term));
            response.with_current_leader(leader)
        }
    }
}

fn node_endpoint(broker: &Broker, node: NodeId) -> Option<NodeEndpoint> {
    let (host, port) = endpoint(broker.context(), node)?;
    Some(
        NodeEndpoint::default()
            .with_node_id(broker_id(node))
            .with_host(StrBytes::from_string(host))
            .with_port(port),
    )
}
