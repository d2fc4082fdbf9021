//! [`Messages`]: receives the messages of a gRPC call within the memory for requests.
//!
//! tonic allocates the announced length of a message at once, and keeps that buffer as long as the
//! stream lives. So it receives no message of a client.
//!
//! Nothing waits for memory here. The HTTP/2 library would meanwhile buffer a whole flow control
//! window that nobody counts, and waiting streams could use up the window of their connection.

use crate::grpc::status::to_status;
use bytes::{Buf, Bytes};
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use dlog_memory::{Arriving, Reservation, TooSlow};
use dlog_node::api::NodeContext;
use dlog_node_runtime::base::errors::{no_memory, too_slow};
use http_body_util::BodyExt;
use std::sync::Arc;
use tonic::body::Body;
use tonic::{Code, Status};

/// The bytes before each message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;
/// The bytes that are kept of a refused message. A produce request has its id and topic in them.
const BEGINNING_BYTES: usize = 512;

/// The request stream of one call.
pub struct Messages {
    pub(super) context: Arc<NodeContext>,
    body: Body,
    /// What was received and belongs to no message yet.
    unread: Bytes,
}

/// The next message of a stream.
pub enum Received {
    Whole(Bytes, Reservation),
    /// The beginning of a message for which there was no memory. The rest was skipped.
    Refused(Bytes),
}

impl Messages {
    pub fn new(context: Arc<NodeContext>, body: Body) -> Messages {
        Messages { context, body, unread: Bytes::new() }
    }

    /// The message with which a call must begin at once.
    ///
    /// # Errors
    /// As [`Messages::next`], and if the message is missing or there is no memory for it.
    pub async fn first(&mut self, bytes_max: usize) -> Result<(Bytes, Reservation), Status> {
        let mut memory = self.context.memory().requests.reservation();
        if !memory.wait_for_client(self.fill()).await.map_err(|slow| self.too_slow(slow))?? {
            return Err(Status::internal("the call ended without a request"));
        }
        match self.receive(bytes_max, memory).await? {
            Received::Whole(bytes, memory) => Ok((bytes, memory)),
            Received::Refused(_) => Err(to_status(&self.context, no_memory())),
        }
    }

    /// The next message of a stream that may be idle; `None` at its end. Not safe to cancel.
    ///
    /// # Errors
    /// If the stream breaks, or a message is too large, compressed, or sent too slowly.
    pub async fn next(&mut self) -> Result<Option<Received>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        self.receive(GRPC_MESSAGE_BYTES_MAX, self.context.memory().requests.reservation())
            .await
            .map(Some)
    }

    /// Skips all further messages, until the client ends the stream.
    pub async fn skip_to_end(mut self) {
        self.unread = Bytes::new();
        while let Some(Ok(_)) = self.body.frame().await {}
    }

    async fn receive(
        &mut self,
        bytes_max: usize,
        mut memory: Reservation,
    ) -> Result<Received, Status> {
        let length = self.length(bytes_max, &mut memory).await?;
        let mut message = Arriving::new(length, memory);
        while message.missing() > 0 {
            let part = self.take(message.missing(), &mut message.memory).await?;
            if message.try_push(&part).is_err() {
                let beginning =
                    message.bytes().iter().chain(&part).take(BEGINNING_BYTES).copied().collect();
                let missing = message.missing() - part.len();
                drop((message, part));
                return self.skip(beginning, missing).await.map(Received::Refused);
            }
        }
        let (bytes, memory) = message.finish();
        Ok(Received::Whole(bytes, memory))
    }

    /// Reads the prefix of a message, and returns the length in it.
    async fn length(
        &mut self,
        bytes_max: usize,
        memory: &mut Reservation,
    ) -> Result<usize, Status> {
        let mut prefix = [0; PREFIX_BYTES];
        let mut has = 0;
        while has < PREFIX_BYTES {
            let part = self.take(PREFIX_BYTES - has, memory).await?;
            prefix[has..has + part.len()].copy_from_slice(&part);
            has += part.len();
        }
        let [is_compressed, length @ ..] = prefix;
        match u32::from_be_bytes(length) as usize {
            _ if is_compressed != 0 => {
                Err(Status::unimplemented("messages can't be compressed; compress the batches"))
            }
            length if length > bytes_max => Err(Status::out_of_range(format!(
                "the message is too large: {length} bytes, and the limit is {bytes_max}"
            ))),
            length => Ok(length),
        }
    }

    /// Skips the rest of a message, and returns its beginning.
    async fn skip(&mut self, mut beginning: Vec<u8>, mut missing: usize) -> Result<Bytes, Status> {
        let mut deadline = self.context.memory().requests.reservation();
        while missing > 0 {
            let part = self.take(missing, &mut deadline).await?;
            beginning.extend(part.iter().take(BEGINNING_BYTES - beginning.len()));
            deadline.transferred(part.len());
            missing -= part.len();
        }
        Ok(beginning.into())
    }

    /// The next bytes of a message that has begun, at most `bytes_max`.
    async fn take(&mut self, bytes_max: usize, memory: &mut Reservation) -> Result<Bytes, Status> {
        if self.unread.is_empty()
            && !memory.wait_for_client(self.fill()).await.map_err(|slow| self.too_slow(slow))??
        {
            return Err(Status::internal("the call ended in the middle of a message"));
        }
        // An empty slice would keep the buffer of the connection.
        Ok(if self.unread.len() > bytes_max {
            self.unread.copy_to_bytes(bytes_max)
        } else {
            std::mem::take(&mut self.unread)
        })
    }

    /// Waits until there are unread bytes. Returns `false` at the end of the stream.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.unread = frame.into_data().unwrap_or_default(),
                Some(Err(status)) if status.code() != Code::Cancelled => return Err(status),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    fn too_slow(&self, _: TooSlow) -> Status {
        to_status(&self.context, too_slow())
    }
}

/// Decodes a message. Its fields of bytes are slices of `bytes`.
///
/// # Errors
/// `INTERNAL`, as gRPC prescribes.
pub fn decode<T: prost::Message + Default>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// The prefix of a message of this length.
pub fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [0, a, b, c, d]
}
