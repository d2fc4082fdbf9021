//! Takes the next request from a produce stream, as far as the node has memory for it.

use crate::grpc::fields::fields;
use crate::grpc::messages::{Messages, Received, decode};
use crate::grpc::status::to_status;
use bytes::Bytes;
use dlog_core::limits::GRPC_STREAM_WINDOW_BYTES;
use dlog_node::api::NodeContext;
use dlog_node_runtime::base::errors::{no_memory, too_slow};
use dlog_protocol::v1::{ProduceRequest, ProduceResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;

/// How long the answers of a stream may stay queued if there is no memory for a longer wait.
const QUEUED_WITHOUT_MEMORY: Duration = Duration::from_millis(100);

/// The queue of a stream's answers.
pub type Answers = mpsc::Sender<Result<ProduceResponse, Status>>;

pub struct Next {
    /// Its memory stays reserved until the batch is dropped, which the shard does when it has made
    /// its own copy.
    pub request: ProduceRequest,
    /// Whether there was no memory for it. It then has only its id, topic and partition.
    pub is_refused: bool,
}

/// The next request; `None` if the client has ended the stream.
///
/// # Errors
/// If the stream has to end.
pub async fn next(
    context: &NodeContext,
    requests: &mut Messages,
    answers: &Answers,
) -> Result<Option<Next>, Status> {
    if answers.capacity() == 0 {
        wait_for_reader(context, answers).await?;
    }
    Ok(match requests.next().await? {
        Some(Received::Whole(bytes, memory)) => {
            Some(Next { request: decode(memory.attach(bytes))?, is_refused: false })
        }
        Some(Received::Refused(beginning)) => {
            let request = before_batch(beginning).ok_or_else(|| to_status(context, no_memory()))?;
            Some(Next { request, is_refused: true })
        }
        None => None,
    })
}

/// Waits until the client has read some answers. The HTTP/2 library meanwhile buffers up to a
/// window of requests, so that much is reserved.
async fn wait_for_reader(context: &NodeContext, answers: &Answers) -> Result<(), Status> {
    let mut memory = context.memory().requests.reservation();
    let waited = match memory.try_resize(GRPC_STREAM_WINDOW_BYTES as usize) {
        Ok(()) => memory.wait_for_client(answers.reserve()).await,
        Err(_) => memory.wait_for_client_within(QUEUED_WITHOUT_MEMORY, answers.reserve()).await,
    };
    waited.map(drop).map_err(|_| to_status(context, too_slow()))
}

/// Decodes the whole fields at the beginning of a request. Encoders write fields in the order of
/// their numbers, so these include all that a refusal needs; `None` if they don't.
fn before_batch(beginning: Bytes) -> Option<ProduceRequest> {
    let whole = beginning.len() - fields(&beginning).last()?.behind;
    decode(beginning.slice(..whole)).ok().filter(|request: &ProduceRequest| request.topic.is_some())
}
