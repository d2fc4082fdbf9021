//! Accepts batches from producers. The requests of a stream are handled in order, and each is
//! admitted or refused at once. Answers are sent in the order of their partition
//! ([`answer_order`]), when the shard has replied.
//!
//! Each request has three limits: the connection's bytes in flight (above the limit, the stream
//! isn't read), the node's memory for requests and the shard's bytes in flight (above them, the
//! producer gets `overloaded`), and its own deadline. The stream isn't read either while its user
//! is over its quota, or while the client doesn't read the answers.

pub mod answer_order;
mod once;
mod receiving;
mod throttling;

use dlog_node::api::successor;
pub use once::{append_if, once};

use super::log::LogService;
use super::messages::Messages;
use crate::grpc::status::to_status;
use answer_order::AnswerOrder;
use dlog_core::error::ErrorDetail;
use dlog_core::transaction::{InTransaction, TRANSACTIONAL_ID_BYTES_MAX};
use dlog_core::{BatchHeader, LogId, PartitionIndex};
use dlog_net::incoming::ConnectionInfo;
use dlog_node::api::append::{Acked, AppendError, Submission, submit};
use dlog_node::api::{NodeContext, lookup};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::errors::{invalid_argument, no_memory, shutting_down};
use dlog_protocol::v1::{ProduceRequest, ProduceResponse, TopicSelector};
use dlog_protocol::{ProduceInput, TopicRef};
use receiving::Next;
use std::sync::Arc;
use throttling::Throttling;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

/// Answers of one stream that wait for the client to read them; about 100 bytes each.
const ANSWERS_QUEUED: usize = 256;

/// Starts a produce stream and returns its answers.
pub fn start(
    service: LogService,
    connection: ConnectionInfo,
    caller: Caller,
    requests: Messages,
) -> mpsc::Receiver<Result<ProduceResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWERS_QUEUED);
    tokio::spawn(run(service, connection, caller, requests, answers));
    receiver
}

/// Reads requests until the client ends the stream, then waits for the requests in flight.
async fn run(
    service: LogService,
    connection: ConnectionInfo,
    caller: Caller,
    mut requests: Messages,
    answers: mpsc::Sender<Result<ProduceResponse, Status>>,
) {
    let mut answer_order = AnswerOrder::new(answers.clone());
    let mut logged_out = std::pin::pin!(caller.loses(None));
    let mut throttling = Throttling::default();
    let end = loop {
        let reading = throttling.next(&service.context, &caller, &mut requests, &answers);
        let next = tokio::select! {
            biased;
            () = answers.closed() => return,
            () = service.closing.cancelled() => break Some(to_status(&service.context, shutting_down())),
            error = &mut logged_out => break Some(to_status(&service.context, error)),
            next = reading => next,
        };
        match next {
            Ok(Some(request)) => {
                take(&service, &connection, &caller, &mut answer_order, &answers, request).await
            }
            Ok(None) => break None,
            Err(status) => break Some(status),
        }
    };
    // The HTTP/2 library keeps what arrives for a stream that exists and isn't read.
    drop(requests);
    answer_order.finish().await;
    if let Some(status) = end {
        // Sending fails only if the client has disconnected.
        let _ = answers.send(Err(status)).await;
    }
}

/// Admits or refuses one request. The answer is sent in the order of its partition.
async fn take(
    service: &LogService,
    connection: &ConnectionInfo,
    caller: &Caller,
    answer_order: &mut AnswerOrder,
    answers: &mpsc::Sender<Result<ProduceResponse, Status>>,
    Next { request, is_refused }: Next,
) {
    let id = request.request_id;
    let named = (request.topic.clone(), request.partition);
    let submitted = match if is_refused { Err(no_memory()) } else { submission(request) } {
        Ok(submission) => submit(&service.context, &connection.in_flight, caller, submission).await,
        Err(error) => Err(AppendError { log: log_of(&service.context, named), error }),
    };
    match submitted {
        Ok(submitted) => {
            let context = Arc::clone(&service.context);
            let log = submitted.log();
            let answer = async move {
                match submitted.acked().await {
                    Ok(acked) => acked_response(id, &acked),
                    Err(error) => {
                        refusal(&context, id, successor::named(&context, log, error).await)
                    }
                }
            };
            answer_order.push(log, Box::pin(answer));
        }
        // The refusal waits in its partition's queue, so that it doesn't delay other partitions of
        // the stream.
        Err(AppendError { log: Some(log), error })
            if answer_order.is_busy(log) || successor::is_leaderless(&error) =>
        {
            let context = Arc::clone(&service.context);
            let answer =
                async move { refusal(&context, id, successor::named(&context, log, error).await) };
            answer_order.push(log, Box::pin(answer));
        }
        Err(AppendError { error, .. }) => {
            drop(answers.send(Ok(refusal(&service.context, id, error))).await)
        }
    }
}

fn submission(mut request: ProduceRequest) -> Result<Submission, ErrorDetail> {
    let transactional_id = std::mem::take(&mut request.transactional_id);
    let ProduceInput { topic, partition, batch, acks, timeout, .. } =
        ProduceInput::try_from(request)?;
    let transaction = transaction(&transactional_id, &batch)?;
    Ok(Submission {
        topic,
        partition,
        batch,
        acks,
        transaction,
        deadline: Instant::now() + timeout,
    })
}

/// The transaction that a request names, if any.
///
/// # Errors
/// `invalid_argument` if the batch isn't transactional, since it would then stay after an abort.
fn transaction(id: &str, batch: &[u8]) -> Result<Option<InTransaction>, ErrorDetail> {
    if id.is_empty() {
        return Ok(None);
    }
    if id.len() > TRANSACTIONAL_ID_BYTES_MAX {
        return Err(invalid_argument(format!(
            "`transactional_id` has more than {TRANSACTIONAL_ID_BYTES_MAX} bytes"
        )));
    }
    if BatchHeader::decode(batch).is_ok_and(|header| !header.is_transactional()) {
        return Err(invalid_argument(
            "`transactional_id` needs a `batch` with the transactional flag",
        ));
    }
    Ok(Some(InTransaction { id: id.into(), registers: true }))
}

/// The log of a malformed request, if it named one. Its refusal is sent in that log's order.
fn log_of(
    context: &NodeContext,
    (topic, partition): (Option<TopicSelector>, u32),
) -> Option<LogId> {
    let catalogue = context.catalogue();
    let topic = lookup::topic(&catalogue, &TopicRef::try_from(topic).ok()?).ok()?;
    Some(lookup::partition(&catalogue, topic, PartitionIndex(partition)).ok()?.log)
}

fn refusal(context: &NodeContext, request_id: u64, error: ErrorDetail) -> ProduceResponse {
    ProduceResponse { request_id, error: Some(context.error_message(error)), ..Default::default() }
}

fn acked_response(request_id: u64, acked: &Acked) -> ProduceResponse {
    ProduceResponse {
        request_id,
        base_offset: acked.base_offset.0,
        last_offset: acked.last_offset.0,
        throttled: false,
        high_watermark: Some(acked.high_watermark.0),
        duplicate: acked.duplicate,
        error: None,
        append_time_ms: acked.append_time.map(|t| t.0),
    }
}
