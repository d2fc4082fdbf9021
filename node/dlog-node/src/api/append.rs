//! Appends a producer's batch, for every protocol: [`check`] finds its log, [`hand_over`] passes it
//! to the shard, and [`Submitted::acked`] waits for the result. [`submit`] does the first two.

use super::admission::{self, NotAdmitted, Origin};
use super::lookup;
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_consensus::{Appended, Proposal, Reply, SizeLimit};
use dlog_core::batch::{BatchHeader, TimestampType};
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_core::table::{Guard, KeyRule};
use dlog_core::transaction::InTransaction;
use dlog_core::{Codec, LogId, Offset, PartitionIndex, RequestId, SizeClass, TimestampMs, TopicId};
use dlog_metrics::Metrics;
use dlog_node_runtime::auth::{Caller, Direction, Operation, Permission};
use dlog_node_runtime::base::errors::{invalid_argument, shutting_down};
use dlog_node_runtime::shard::inbox::{ReplyResult, ShardMessage};
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::{Acks, TopicRef};
use dlog_replication::catalogue::{Catalogue, TopicInfo};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

pub use dlog_consensus::Chain;

/// The least number of bytes in flight that a request counts as. It is the cost of a request
/// without its batch.
const REQUEST_BYTES_MIN: usize = 512;

/// The limit on the bytes that one connection has in flight. Clones share it.
#[derive(Clone)]
pub struct InFlight(Arc<Semaphore>);

impl Default for InFlight {
    fn default() -> InFlight {
        InFlight(Arc::new(Semaphore::new(dlog_core::limits::CONNECTION_IN_FLIGHT_BYTES_MAX)))
    }
}

/// A batch to append, with the options of its request.
#[derive(Clone)]
pub struct Submission {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The batch as received.
    pub batch: Bytes,
    /// How durable the batch must be before the answer.
    pub acks: Acks,
    /// The request's transactional id. A transactional batch needs one.
    pub transaction: Option<InTransaction>,
    /// The time until which the producer waits for the answer.
    pub deadline: Instant,
}

/// A batch that was passed to a shard.
pub struct Submitted {
    handle: Arc<ReplicaHandle>,
    reply: oneshot::Receiver<ReplyResult>,
    append_time: Option<TimestampMs>,
    deadline: Instant,
    arrived: Instant,
    acks: Acks,
    bytes: usize,
    metrics: Arc<Metrics>,
    /// Released once the answer is known.
    _in_flight: Option<OwnedSemaphorePermit>,
}

/// The target of a batch that passed all checks.
#[derive(Clone, Debug)]
pub struct Checked {
    pub log: LogId,
    /// Whether a producer that the log doesn't know may begin with any sequence number. [`check`]
    /// sets it to `false`, because dlog's own clients need the error.
    pub any_first_sequence: bool,
    pub origin: Origin,
    topic: TopicId,
    pub(super) class: SizeClass,
    /// The codec for a producer's uncompressed batch.
    codec: Codec,
    bound: SizeLimit,
    append_time: Option<TimestampMs>,
    /// For a table: which keys the partition takes, and the hashes of the batch's.
    rule: Option<KeyRule>,
    keys: Option<Arc<[u32]>>,
    pub(super) guard: Option<Guard>,
    /// See [`Proposal::after`].
    pub(super) after: Option<Offset>,
}

impl Checked {
    pub(super) fn new(
        catalogue: &Catalogue,
        topic: &TopicInfo,
        log: LogId,
        origin: Origin,
    ) -> Checked {
        let bound = SizeLimit { as_of: catalogue.applied(), bytes: topic.settings.bound_bytes() };
        let (append_time, rule, keys, guard, after) = Default::default();
        let class = topic.settings.size_class();
        let codec = topic.settings.compression();
        let topic = topic.topic;
        Checked {
            log,
            any_first_sequence: false,
            origin,
            topic,
            class,
            codec,
            bound,
            append_time,
            rule,
            keys,
            guard,
            after,
        }
    }

    /// Checks the records, and returns the batch as it is to be stored.
    ///
    /// # Errors
    /// Why the records are refused.
    pub async fn admit(
        &mut self,
        context: &NodeContext,
        mut header: BatchHeader,
        batch: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, NotAdmitted> {
        let batch =
            self.check_records(&mut header, batch, deadline).await.inspect_err(|error| {
                if let Some(bytes) = error.needed_bytes()
                    && let Some(topic) = context.catalogue().topic(self.topic)
                {
                    context.note_oversized(topic, bytes);
                }
            })?;
        if self.origin == Origin::Backup {
            Ok(batch)
        } else if header.codec() == Codec::None {
            admission::compress(header, batch, self.codec, deadline).await
        } else {
            admission::make_portable(header, batch, self.class, deadline).await
        }
    }

    /// Runs [`admission::check_records`]. For a table, it also checks the keys.
    async fn check_records(
        &mut self,
        header: &mut BatchHeader,
        batch: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, NotAdmitted> {
        let rule = if self.origin == Origin::Producer { self.rule } else { None };
        let Some(rule) = rule else {
            return admission::check_records(header, batch, self.origin, self.class, deadline)
                .await;
        };
        let (batch, keys) =
            admission::check_table_records(header, batch, rule, self.class, deadline).await?;
        self.keys = Some(keys.into());
        Ok(batch)
    }
}

/// The result of an acked batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acked {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// Whether the log already had the batch.
    pub duplicate: bool,
    /// The present high watermark of this replica.
    pub high_watermark: Offset,
    /// The append time that the leader stamped.
    pub append_time: Option<TimestampMs>,
}

/// The refusal of a batch. `log` is the log in whose order the answer must be sent; `None` if the
/// partition doesn't exist.
pub struct AppendError {
    pub log: Option<LogId>,
    pub error: ErrorDetail,
}

impl From<ErrorDetail> for AppendError {
    fn from(error: ErrorDetail) -> AppendError {
        AppendError { log: None, error }
    }
}

/// Checks a batch and passes it to its shard.
///
/// # Errors
/// The reason for the refusal, with outcome rejected.
pub async fn submit(
    context: &NodeContext,
    connection: &InFlight,
    caller: &Caller,
    mut submission: Submission,
) -> Result<Submitted, AppendError> {
    let (mut checked, header) = check(context, caller, &submission)?;
    let log = Some(checked.log);
    let refused = |error| AppendError { log, error };
    let bytes = submission.batch.len().max(REQUEST_BYTES_MIN);
    let in_flight =
        reserve_in_flight(connection, bytes, submission.deadline).await.map_err(refused)?;
    let admitted = checked.admit(context, header, submission.batch, submission.deadline).await;
    submission.batch = admitted.map_err(|error| refused(error.into()))?;
    hand_over(context, submission, checked, Some(in_flight), None).map_err(refused)
}

/// Checks the caller's permission and the batch's header, and finds its log. The batch then counts
/// against the caller's quota. [`Checked::admit`] must follow.
///
/// # Errors
/// The reason for the refusal, with outcome rejected.
pub fn check(
    context: &NodeContext,
    caller: &Caller,
    submission: &Submission,
) -> Result<(Checked, BatchHeader), AppendError> {
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(caller, Operation::Write, &catalogue, &submission.topic)?;
    let log = lookup::partition(&catalogue, topic, submission.partition)?.log;
    let refused = |error| AppendError { log: Some(log), error };
    check_leader(context, &catalogue, log).map_err(refused)?;
    if topic.settings.mirrors().is_some() {
        let text = format!("{} is a mirror, and takes no records until it is promoted", topic.name);
        let error = ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Admission, text);
        return Err(refused(error.with_reason(ErrorReason::MirrorTopic)));
    }
    let may_restore = || {
        context.auth.is_open()
            || caller.has(Permission::topic(Operation::AlterConfigs, topic.name.as_str()))
    };
    let checked = admission::check_batch(&submission.batch, topic, may_restore);
    let (header, origin) = checked
        .inspect_err(|_| context.note_oversized(topic, submission.batch.len()))
        .map_err(refused)?;
    check_producer(&catalogue, topic, &header).map_err(refused)?;
    if header.is_transactional() {
        check_transaction(caller, submission).map_err(refused)?;
    }
    caller.charge(Direction::Produce, submission.batch.len());
    let append_time = append_time(context, topic);
    let rule = lookup::key_rule(topic, submission.partition);
    Ok((Checked { append_time, rule, ..Checked::new(&catalogue, topic, log, origin) }, header))
}

/// Passes a batch to its shard that a node has built itself. Only the hard limits apply to it.
pub async fn submit_own(
    context: &NodeContext,
    topic: &TopicInfo,
    partition: PartitionIndex,
    batch: Bytes,
    deadline: Instant,
) -> Result<Submitted, ErrorDetail> {
    let catalogue = context.catalogue();
    let log = lookup::partition(&catalogue, topic, partition)?.log;
    check_leader(context, &catalogue, log)?;
    let header = dlog_core::batch::validate_records(&batch)
        .map_err(|error| invalid_argument(error.to_string()))?;
    let append_time = append_time(context, topic);
    let checked = Checked { append_time, ..Checked::new(&catalogue, topic, log, Origin::Producer) };
    let batch = admission::compress(header, batch, checked.codec, deadline).await?;
    let topic = TopicRef::Id(topic.topic);
    let submission =
        Submission { topic, partition, batch, acks: Acks::Quorum, transaction: None, deadline };
    hand_over(context, submission, checked, None, None)
}

/// Checks that this node takes records for a log. It comes before a batch is hashed, so that a
/// request to the wrong node costs little.
pub(super) fn check_leader(
    context: &NodeContext,
    catalogue: &Catalogue,
    log: LogId,
) -> Result<(), ErrorDetail> {
    if context.is_stopping() {
        return Err(transferring_leadership(context, log));
    }
    context.config.single_node_rule(catalogue.nodes_ever())?;
    context.leading_replica(log).map(drop)
}

/// Refuses a producer that may come from the cluster that the topic was copied from. No client
/// retries after this error; after `unknown_producer_id` they would, with the same id.
fn check_producer(
    catalogue: &Catalogue,
    topic: &TopicInfo,
    header: &BatchHeader,
) -> Result<(), ErrorDetail> {
    let producer = header.producer();
    let Some(producer) = producer.filter(|producer| catalogue.is_ambiguous(producer.id, topic))
    else {
        return Ok(());
    };
    let text = format!(
        "restart this producer: {} was copied from another cluster, and its id {} may be of that \
         one",
        topic.name, producer.id.0
    );
    Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Admission, text))
}

/// Checks that a transactional batch names an id that the caller may use.
fn check_transaction(caller: &Caller, submission: &Submission) -> Result<(), ErrorDetail> {
    let Some(transaction) = &submission.transaction else {
        let text = "the batch is part of a transaction, and the request names no transactional id";
        return Err(ErrorDetail::rejected(ErrorCode::Unsupported, Stage::Admission, text));
    };
    let may = caller.may(Permission::transactional_id(Operation::Write, &transaction.id));
    may.map_err(|error| ErrorDetail { stage: Stage::Apply, ..error })
}

/// Passes a checked batch to its shard. `in_flight` is released when the answer is known. If it is
/// `None`, the caller counts the bytes itself. The batch doesn't overtake earlier ones of `chain`.
///
/// # Errors
/// The reason for the refusal, with outcome rejected.
pub fn hand_over(
    context: &NodeContext,
    submission: Submission,
    Checked { log, any_first_sequence, bound, append_time, rule, keys, guard, after, .. }: Checked,
    in_flight: Option<OwnedSemaphorePermit>,
    chain: Option<Chain>,
) -> Result<Submitted, ErrorDetail> {
    let arrived = Instant::now();
    // A read of a table must find every write that was acknowledged, and a condition must stay
    // decided.
    let needs_majority = (rule.is_some() || guard.is_some()) && submission.acks == Acks::Leader;
    let acks = if needs_majority { Acks::Quorum } else { submission.acks };
    // Look up the leader again, since the batch may have waited for capacity after the check.
    let (handle, _) = context.leading_replica(log)?;
    let permit = handle.inbox.admit(submission.batch.len().max(REQUEST_BYTES_MIN))?;
    let (reply, answer) = oneshot::channel();
    let sent = submission.batch.len();
    // The replicator numbers the request.
    let Submission { batch, transaction, .. } = submission;
    let proposal = Proposal {
        request: RequestId(0),
        batch,
        append_time,
        any_first_sequence,
        chain,
        transaction,
        bound,
        keys,
        guard,
        after,
        acks,
    };
    if !handle.inbox.send(ShardMessage::Propose {
        replica: handle.replica,
        proposal,
        permit,
        reply,
    }) {
        return Err(shutting_down());
    }
    Ok(Submitted {
        handle,
        reply: answer,
        append_time,
        deadline: submission.deadline,
        arrived,
        acks,
        bytes: sent,
        metrics: Arc::clone(&context.metrics),
        _in_flight: in_flight,
    })
}

/// The error of a node that hands its leaderships over. It is the same as for any change of leader,
/// so that clients search for the new one instead of waiting for this node.
fn transferring_leadership(context: &NodeContext, log: LogId) -> ErrorDetail {
    let leader = context
        .replica(log)
        .ok()
        .and_then(|handle| handle.progress().other_leader(context.node_id()));
    let text = "this node is shutting down and transferring its leaderships; look up the \
                partition's leader again";
    ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
        .with_leader(leader, None)
        .with_retry_after_ms(50)
}

/// Waits until the connection's in-flight bytes are below the limit. Its stream isn't read
/// meanwhile.
async fn reserve_in_flight(
    connection: &InFlight,
    bytes: usize,
    deadline: Instant,
) -> Result<OwnedSemaphorePermit, ErrorDetail> {
    let permits = u32::try_from(bytes)
        .map_err(|_| invalid_argument("the batch is too large to be counted"))?;
    let wait = Arc::clone(&connection.0).acquire_many_owned(permits);
    let own = tokio::time::timeout_at(deadline, wait).await.map_err(|_| {
        let text = "the connection had too many bytes in flight until the deadline; read the \
                    responses, or send less at once";
        ErrorDetail::rejected(ErrorCode::Timeout, Stage::Admission, text)
    })?;
    own.map_err(|_| shutting_down())
}

impl Submitted {
    pub fn log(&self) -> LogId {
        self.handle.log
    }

    /// Waits for the ack that was requested.
    ///
    /// # Errors
    /// The shard's error; `timeout` with outcome unknown when the deadline passes first.
    pub async fn acked(self) -> Result<Acked, ErrorDetail> {
        self.decided().await?.map_err(|look_to| unexpected(Reply::NotAppended { look_to }))
    }

    /// The same for a batch with a guard. The offset is that of [`Reply::NotAppended`].
    pub(super) async fn decided(self) -> Result<Result<Acked, Offset>, ErrorDetail> {
        let reply = match tokio::time::timeout_at(self.deadline, self.reply).await {
            Ok(Ok(reply)) => reply?,
            Ok(Err(_)) => {
                let text =
                    "the node stopped before it could confirm whether the batch was appended";
                return Err(ErrorDetail::unknown(
                    ErrorCode::ShuttingDown,
                    Stage::Replication,
                    text,
                ));
            }
            Err(_) => {
                let text = "no quorum confirmed the batch in time; it may still be appended. `dlog \
                            cluster health` shows whether replicas are missing";
                return Err(ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, text));
            }
        };
        match reply {
            Reply::Appended(Appended { base_offset, last_offset, duplicate }) => {
                let records = last_offset.0.saturating_sub(base_offset.0) + 1;
                self.metrics.acked(
                    self.acks,
                    self.arrived.elapsed(),
                    records,
                    self.bytes as u64,
                    duplicate,
                );
                Ok(Ok(Acked {
                    base_offset,
                    last_offset,
                    duplicate,
                    high_watermark: self.handle.progress().high_watermark,
                    // A duplicate keeps the time of its first append, which isn't known here.
                    append_time: if duplicate { None } else { self.append_time },
                }))
            }
            Reply::NotAppended { look_to } => Ok(Err(look_to)),
            other => Err(unexpected(other)),
        }
    }
}

fn unexpected(reply: Reply) -> ErrorDetail {
    let text = format!(
        "unexpected reply from the shard to a batch: {reply:?}; this is a bug in dlog, please \
         report it"
    );
    ErrorDetail::unknown(ErrorCode::Internal, Stage::Replication, text)
}

/// The leader's own clock may be wrong, and the next leader's times would then go back.
fn append_time(context: &NodeContext, topic: &TopicInfo) -> Option<TimestampMs> {
    let is_stamped = topic.settings.timestamp_type() == TimestampType::Append;
    is_stamped.then(|| context.clock_agreement.best_guess())
}
