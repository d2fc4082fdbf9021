//! Builds the responses of gRPC calls, so that an answer counts against the node's memory until it
//! is sent, and can be dropped if the client doesn't read it.

use super::messages::{PREFIX_BYTES, prefix};
use crate::grpc::status::to_status;
use bytes::{BufMut, Bytes};
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use dlog_memory::Reservation;
use dlog_memory::parts::{self, SMALL_PART_BYTES, Unsent};
use dlog_node::api::NodeContext;
use dlog_node_runtime::base::errors::{no_memory, too_slow};
use futures_util::TryStreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response, header};

/// How far the reader of a stream may fall behind while no other request is short of memory.
/// Consumers pause for as long as their programs work.
pub const STREAM_PATIENCE: Duration = Duration::from_secs(3600);
/// The same for the answer of a unary call.
const UNARY_PATIENCE: Duration = Duration::from_secs(30);

/// The next frame of a response's body.
type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

/// A stream of frames that a function polls for.
struct Frames<F>(F);

impl<F: FnMut(&mut Context<'_>) -> Polled + Unpin> futures_core::Stream for Frames<F> {
    type Item = Result<Frame<Bytes>, Status>;

    fn poll_next(mut self: std::pin::Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        (self.0)(context)
    }
}

/// A response whose body ends with its trailers.
fn response(
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<Frame<Bytes>> + Unpin + Send + 'static,
) -> Response<Body> {
    let mut has_ended = false;
    let frames = Frames(move |context: &mut Context<'_>| {
        if has_ended {
            return Poll::Ready(None);
        }
        let frame = ready!(poll(context));
        has_ended = frame.is_trailers();
        Poll::Ready(Some(Ok(frame)))
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

fn trailers(end: Result<(), Status>) -> Frame<Bytes> {
    let mut headers = HeaderMap::new();
    // It fails only for texts that no header can hold, and those are encoded first.
    let _ = end.err().unwrap_or_else(|| Status::ok("")).add_header(&mut headers);
    Frame::trailers(headers)
}

/// Appends a message with its prefix.
fn put(bytes: &mut Vec<u8>, message: &impl Message) {
    let length = message.encoded_len();
    bytes.reserve(PREFIX_BYTES + length);
    bytes.put_slice(&prefix(length));
    message.encode(bytes).expect("a vector grows");
}

/// A message with its prefix.
pub fn framed(message: &impl Message) -> Bytes {
    let mut bytes = Vec::new();
    put(&mut bytes, message);
    bytes.into()
}

/// The encoded answer of a unary call.
pub struct Unary {
    message: Bytes,
    header: Option<(&'static str, u64)>,
}

impl Unary {
    pub fn encode(message: &impl Message) -> Unary {
        Unary { message: framed(message), header: None }
    }

    pub fn with_header(self, name: &'static str, value: Option<u64>) -> Unary {
        Unary { header: value.map(|value| (name, value)), ..self }
    }

    /// # Errors
    /// If no client would accept it.
    pub fn within_limit(self) -> Result<Unary, Status> {
        let bytes = self.bytes() - PREFIX_BYTES;
        if bytes > GRPC_MESSAGE_BYTES_MAX {
            let text =
                format!("the answer has {bytes} bytes, the limit is {GRPC_MESSAGE_BYTES_MAX}");
            return Err(Status::out_of_range(text));
        }
        Ok(self)
    }

    pub fn bytes(&self) -> usize {
        self.message.len()
    }

    /// Whether it is so small that it needs no reservation.
    pub fn is_small(&self) -> bool {
        self.bytes() <= SMALL_PART_BYTES
    }

    /// The response. `memory` counts the answer unless it is small.
    pub fn send(self, context: &Arc<NodeContext>, mut memory: Reservation) -> Response<Body> {
        if self.is_small() {
            return self.uncounted();
        }
        let (sender, response) = Sender::new(context, UNARY_PATIENCE, ());
        tokio::spawn(async move {
            let sent = sender.send([self.message].into(), &mut memory).await;
            sender.end(sent);
        });
        add_header(response, self.header)
    }

    /// The response, for which nothing is reserved.
    pub fn uncounted(self) -> Response<Body> {
        let mut message = Some(self.message);
        let next = move |_: &mut Context<'_>| {
            Poll::Ready(message.take().map_or_else(|| trailers(Ok(())), Frame::data))
        };
        add_header(response(next), self.header)
    }
}

fn add_header(mut response: Response<Body>, header: Option<(&'static str, u64)>) -> Response<Body> {
    if let Some((name, value)) = header {
        response.headers_mut().insert(name, value.into());
    }
    response
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers)
        .filter(|status| status.code() != tonic::Code::Ok)
        .map_or(Ok(()), Err)
}

/// The next bytes of a response of tonic; `None` at its end.
async fn next_piece(body: &mut Body) -> Result<Option<Bytes>, Status> {
    match body.frame().await.transpose()?.map(Frame::into_data) {
        Some(Ok(piece)) => Ok(Some(piece)),
        Some(Err(frame)) => frame.trailers_ref().map_or(Ok(()), check_status).map(|()| None),
        None => Ok(None),
    }
}

/// The sending end of a response stream.
pub struct Sender {
    context: Arc<NodeContext>,
    parts: parts::Sender,
    end: oneshot::Sender<Result<(), Status>>,
}

impl Sender {
    /// A sender and its response, which keeps `kept` as long as the stream is open.
    pub fn new(
        context: &Arc<NodeContext>,
        patience: Duration,
        kept: impl Unpin + Send + 'static,
    ) -> (Sender, Response<Body>) {
        let (parts, mut receiver) = parts::channel(&context.memory().parts, patience);
        let (end, mut ended) = oneshot::channel();
        let response = response(move |context| {
            let _kept = &kept;
            if let Some(part) = ready!(receiver.poll_recv(context)) {
                return Poll::Ready(Frame::data(part));
            }
            let end = ready!(std::pin::Pin::new(&mut ended).poll(context));
            Poll::Ready(trailers(
                end.unwrap_or_else(|_| Err(Status::unavailable("the node has stopped"))),
            ))
        });
        (Sender { context: Arc::clone(context), parts, end }, response)
    }

    /// Sends encoded messages, which `memory` counts. After an error or a cancellation, a message
    /// may be cut off, so the stream must end with an error.
    ///
    /// # Errors
    /// If the client is gone or doesn't read.
    pub async fn send(
        &self,
        pieces: VecDeque<Bytes>,
        memory: &mut Reservation,
    ) -> Result<(), Status> {
        self.parts.send(pieces, memory).await.map_err(|why| match why {
            Unsent::Gone => Status::cancelled("the client is gone"),
            Unsent::TooSlow => to_status(&self.context, too_slow()),
        })
    }

    /// Completes when the client is gone.
    pub async fn closed(&self) {
        self.parts.closed().await;
    }

    /// Ends the stream after the messages that were sent.
    pub fn end(self, status: Result<(), Status>) {
        // Sending fails only if the client has disconnected.
        let _ = self.end.send(status);
    }
}

/// Passes on a response stream of tonic, and counts each of its answers until it is sent.
pub fn counted(context: &Arc<NodeContext>, response: Response<Body>) -> Response<Body> {
    if check_status(response.headers()).is_err() {
        return response;
    }
    let next = |mut body| async { Ok(next_piece(&mut body).await?.map(|piece| (piece, body))) };
    of_stream(context, futures_util::stream::try_unfold(response.into_body(), next))
}

/// A response of encoded messages, each of which counts until it is sent.
pub fn of_stream(
    context: &Arc<NodeContext>,
    pieces: impl futures_core::Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<Body> {
    let (sender, response) = Sender::new(context, UNARY_PATIENCE, ());
    tokio::spawn(async move {
        let all = async {
            let mut pieces = std::pin::pin!(pieces);
            while let Some(piece) = pieces.try_next().await? {
                let context = &sender.context;
                let bytes = piece.len();
                let mut memory = context.memory().answers.reservation();
                if bytes > SMALL_PART_BYTES {
                    memory.try_resize(bytes).map_err(|_| to_status(context, no_memory()))?;
                }
                sender.send([piece].into(), &mut memory).await?;
            }
            Ok(())
        };
        let status = tokio::select! {
            () = sender.closed() => return,
            status = all => status,
        };
        sender.end(status);
    });
    response
}

/// A response of small messages from a bounded channel. Those that are ready are sent together.
pub fn of_channel<T: Message + 'static>(
    mut messages: mpsc::Receiver<Result<T, Status>>,
) -> Response<Body> {
    let mut end = None;
    response(move |context| {
        let mut bytes = Vec::new();
        while end.is_none() && bytes.len() < SMALL_PART_BYTES {
            match messages.poll_recv(context) {
                Poll::Ready(Some(Ok(message))) => put(&mut bytes, &message),
                Poll::Ready(Some(Err(status))) => end = Some(Err(status)),
                Poll::Ready(None) => end = Some(Ok(())),
                Poll::Pending => break,
            }
        }
        if bytes.is_empty() {
            end.take().map_or(Poll::Pending, |end| Poll::Ready(trailers(end)))
        } else {
            Poll::Ready(Frame::data(bytes.into()))
        }
    })
}
