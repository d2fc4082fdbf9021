//! [`Services`]: runs the gRPC calls of clients, within the memory that they may use.

use super::fields::{decoded_bytes, fields};
use super::handler::{Api, Call, Handler, Streamed};
use super::log::LogService;
use super::messages::Messages;
use super::methods::{Method, Target};
use super::responses::Unary;
use super::status::to_status;
use bytes::Bytes;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use dlog_memory::{ELEMENT_BYTES, RESERVATION_BYTES_MAX, Reservation, heavy};
use dlog_node::api::NodeContext;
use dlog_node::api::cluster::metadata::{self, Metadata};
use dlog_node::api::diagnostics::Diagnostics;
use dlog_node_coordinator::CoordinatorContext;
use dlog_node_coordinator::api::groups::GroupApi;
use dlog_node_coordinator::api::queues::QueueApi;
use dlog_node_coordinator::api::transactions::service::TransactionApi;
use dlog_node_runtime::base::errors::{invalid_argument, no_memory};
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;

/// The services of a running node for clients of one listener.
pub(crate) struct Services {
    pub(super) log: LogService,
    pub(super) metadata: Arc<Metadata>,
    pub(super) diagnostics: Arc<Diagnostics>,
    coordinators: Coordinators,
}

/// The services of groups, transactions and queues.
#[derive(Clone)]
pub(crate) struct Coordinators {
    pub groups: GroupApi,
    pub transactions: TransactionApi,
    pub queues: Arc<QueueApi>,
}

impl Coordinators {
    pub fn new(groups: GroupApi) -> Coordinators {
        let queues = QueueApi::new(groups.clone());
        Coordinators { transactions: TransactionApi::new(groups.clone()), groups, queues }
    }
}

/// A call's first message.
pub(super) struct FirstRequest {
    pub message: Bytes,
    /// What it takes beyond its own bytes while it is decoded and handled.
    decoded_bytes: usize,
    /// Counts all that.
    memory: Reservation,
}

impl Services {
    pub(crate) fn new(
        log: LogService,
        context: Arc<CoordinatorContext>,
        metadata: Arc<Metadata>,
        diagnostics: Arc<Diagnostics>,
    ) -> Services {
        let groups = GroupApi::for_clients(context, Arc::clone(&metadata), log.closing.clone());
        let coordinators = Coordinators::new(groups);
        Services { log, metadata, diagnostics, coordinators }
    }

    pub(crate) fn context(&self) -> &Arc<NodeContext> {
        &self.log.context
    }
}

/// Answers a client's call.
pub(crate) async fn answer(
    method: &'static Method,
    call: Call<Arc<Services>>,
    body: Body,
) -> Streamed {
    let context = Arc::clone(call.context());
    match &method.target {
        Target::Services(handler) => run(context, method, handler, call, body).await,
        Target::Coordinators(handler) => {
            let coordinators = call.api.coordinators.clone();
            run(context, method, handler, call.to(coordinators), body).await
        }
        Target::Peers(_) => unreachable!("no method for clients has this target"),
    }
}

async fn run<A: Api + Sync>(
    context: Arc<NodeContext>,
    method: &'static Method,
    handler: &'static Handler<A>,
    call: Call<A>,
    body: Body,
) -> Streamed {
    let mut messages = Messages::new(Arc::clone(&context), body);
    let answer = match handler {
        Handler::Stream(answer) => return answer(call, messages).await,
        Handler::Unary(answer, ..) => answer,
    };
    let (_, name) = method.parts();
    let request = first_request(name, &mut messages, GRPC_MESSAGE_BYTES_MAX).await?;
    // The HTTP/2 library keeps what isn't read, so later messages are not accepted.
    drop(messages);
    let described = described_partitions(&context, method, &request.message);
    heavy::run_if(heavy::is_heavy(request.decoded_bytes + described * ELEMENT_BYTES), async move {
        let answer = || answer(call.clone(), request.message.clone());
        counted(&context, method, &request.memory, answer).await
    })
    .await
}

/// Receives the message with which a call of this method begins, and reserves what it will take.
pub(super) async fn first_request(
    method: &str,
    messages: &mut Messages,
    bytes_max: usize,
) -> Result<FirstRequest, Status> {
    let (message, mut memory) = messages.first(bytes_max).await?;
    let decoded_bytes = decoded_bytes(method, &message).await;
    // Decoding copies the texts in a message.
    let bytes = decoded_bytes + 2 * message.len();
    if bytes > RESERVATION_BYTES_MAX {
        let text = "the request has too many list elements; split it into several requests";
        return Err(to_status(&messages.context, invalid_argument(text)));
    }
    memory.resize(bytes).await.map_err(|_| to_status(&messages.context, no_memory()))?;
    Ok(FirstRequest { message, decoded_bytes, memory })
}

/// The number of partitions that a small request may ask about.
fn described_partitions(context: &NodeContext, method: &Method, message: &[u8]) -> usize {
    let named_topics = || fields(message).filter(|field| field.number == 1).count();
    let may_describe_all = method.lists_partitions
        || (method.parts().1 == "Metadata" && metadata::may_describe_all(named_topics()));
    if may_describe_all { context.catalogue().partitions().len() } else { 0 }
}

/// Runs a unary call, and reserves memory for its answer. `request` counts the decoded request.
async fn counted<F: Future<Output = Result<Unary, Status>>>(
    context: &Arc<NodeContext>,
    method: &Method,
    request: &Reservation,
    run: impl Fn() -> F,
) -> Streamed {
    let mut memory = context.memory().answers.reservation();
    let outcome = if method.only_reads { Outcome::Rejected } else { Outcome::Unknown };
    let refused = |_| to_status(context, ErrorDetail { outcome, ..no_memory() });
    loop {
        let answer = run().await?;
        let bytes = if answer.is_small() { 0 } else { answer.bytes() };
        // An answer may wait for memory only while other reservations cover it.
        if bytes <= memory.bytes() + request.bytes() {
            memory.resize(bytes).await.map_err(refused)?;
        } else if let Err(error) = memory.try_resize(bytes) {
            if !method.only_reads {
                return Err(refused(error));
            }
            drop(answer);
            memory.resize(bytes).await.map_err(refused)?;
            continue;
        }
        return Ok(answer.send(context, memory));
    }
}
