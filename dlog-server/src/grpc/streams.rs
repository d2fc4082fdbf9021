//! The handlers of the methods that count their own memory.

use super::calls::{Coordinators, Services, first_request};
use super::handler::{Api, Call, Streamed};
use super::messages::{Messages, decode};
use super::responses::{self, Unary};
use super::{consume, produce};
use dlog_core::limits::{GRPC_MESSAGE_BYTES_MAX, MIB};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// The largest request to join a group. A group stores no more of all its members.
const JOIN_BYTES_MAX: usize = MIB;

pub async fn produce(call: Call<Arc<Services>>, messages: Messages) -> Streamed {
    let answers = produce::start(call.api.log.clone(), call.connection, call.caller, messages);
    Ok(responses::of_channel(answers))
}

pub async fn consume(call: Call<Arc<Services>>, mut messages: Messages) -> Streamed {
    let request = first_request("Consume", &mut messages, GRPC_MESSAGE_BYTES_MAX).await?;
    consume::start(&call.api.log, call.caller, decode(request.message)?)
}

/// The jobs are locked, so their answer must not fail for want of memory.
pub async fn take(call: Call<Coordinators>, mut messages: Messages) -> Streamed {
    let request = first_request("Take", &mut messages, GRPC_MESSAGE_BYTES_MAX).await?;
    drop(messages);
    let taken = call.api.queues.take_jobs(&call.caller, decode(request.message)?).await;
    let (jobs, memory) = taken.map_err(|error| call.api.status(error))?;
    Ok(Unary::encode(&jobs).send(call.api.groups.context().node(), memory))
}

pub async fn join_group(call: Call<Coordinators>, mut messages: Messages) -> Streamed {
    let request = first_request("JoinGroup", &mut messages, JOIN_BYTES_MAX).await?;
    // The end of the requests says that the reader leaves. The HTTP/2 library keeps what isn't read,
    // so later messages are skipped.
    let (open, ended) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            () = open.closed() => {}
            () = messages.skip_to_end() => {}
        }
    });
    let Call { api, caller, .. } = call;
    let joined =
        api.groups.join(caller, decode(request.message)?, ReceiverStream::new(ended)).await;
    let answers = joined.map_err(|error| api.status(error))?;
    let context = Arc::clone(api.groups.context().node());
    let encode = move |answer: Result<_, _>| {
        answer.map(|message| responses::framed(&message)).map_err(|error| api.status(error))
    };
    Ok(responses::of_stream(&context, answers.map(encode)))
}
