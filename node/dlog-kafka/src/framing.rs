//! Reads requests from a socket and writes answers to it, within the memory and the deadlines of
//! [`dlog_memory`].

use super::request::{EncodedResponse, Fault};
use bytes::{Buf, Bytes};
use dlog_core::limits;
use dlog_memory::{Arriving, Reservation};
use dlog_node_runtime::auth::{Caller, Direction};
use kafka_protocol::messages::ApiKey;
use std::io::{self, IoSlice};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

/// How long a client may send no request before its connection is closed. This is Kafka's default,
/// which clients expect.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest request of a client that needs a login and has none yet.
const ANONYMOUS_BYTES_MAX: usize = 16 * 1024;
/// The most parts of an answer in one write.
const PARTS_AT_ONCE: usize = 64;

/// A request without its length, and its reservation.
pub struct Received {
    pub bytes: Bytes,
    pub memory: Reservation,
}

/// Whether these are the first bytes of such a request.
pub fn begins_with(bytes: &[u8], key: ApiKey) -> bool {
    bytes.starts_with(&(key as i16).to_be_bytes())
}

/// Waits for the next request, and returns its length.
pub async fn read_length(
    stream: &mut (impl AsyncRead + Unpin),
    closing: &CancellationToken,
) -> Result<u32, Fault> {
    let next =
        closing.run_until_cancelled(tokio::time::timeout(IDLE_TIMEOUT, stream.read_u32())).await;
    let next = next.ok_or(Fault::Later("the node is shutting down"))?;
    Ok(next.map_err(|_| Fault::Gone(io::ErrorKind::TimedOut.into()))??)
}

/// Reads a request after its length. It first waits until the caller's quota allows it.
pub async fn read_request(
    stream: &mut (impl AsyncRead + Unpin),
    length: u32,
    caller: Option<&Caller>,
    is_authenticated: bool,
    mut memory: Reservation,
) -> Result<Received, Fault> {
    let length = length as usize;
    let key = &mut [0; 2][..length.min(2)];
    memory.wait_for_client(stream.read_exact(key)).await??;
    let is_produce = begins_with(key, ApiKey::Produce);
    let is_fetch = begins_with(key, ApiKey::Fetch) || begins_with(key, ApiKey::ShareFetch);
    let max =
        if is_produce { limits::KAFKA_REQUEST_BYTES_MAX } else { limits::KAFKA_QUESTION_BYTES_MAX };
    if length > max {
        return Err(Fault::Refused(format!("a request of {length} bytes, but the limit is {max}")));
    }
    if length > ANONYMOUS_BYTES_MAX && !is_authenticated {
        return Err(Fault::NoLogin);
    }
    if let Some(caller) = caller
        && (is_produce || is_fetch)
    {
        caller.throttle(if is_fetch { Direction::Consume } else { Direction::Produce }, 0).await;
    }
    let mut request = Arriving::new(length, memory);
    request.reserve(key.len()).await?;
    request.try_push(key)?;
    read_rest(stream, &mut request).await?;
    let (bytes, memory) = request.finish();
    Ok(Received { bytes, memory })
}

async fn read_rest(
    stream: &mut (impl AsyncRead + Unpin),
    request: &mut Arriving,
) -> Result<(), Fault> {
    while request.missing() > 0 {
        request.reserve(1).await?;
        let (mut space, memory) = request.space();
        match memory.wait_for_client(stream.read_buf(&mut space)).await?? {
            0 => return Err(Fault::Gone(io::ErrorKind::UnexpectedEof.into())),
            bytes => memory.transferred(bytes),
        }
    }
    Ok(())
}

/// Writes an answer, unless the client has closed the connection. That is no fault, because the
/// requests that it sent before are still handled.
pub async fn write_if_open(
    stream: &mut (impl AsyncWrite + Unpin),
    is_closed: &mut bool,
    answer: EncodedResponse,
    memory: Reservation,
) -> Result<(), Fault> {
    if !*is_closed {
        match write(stream, answer, memory).await {
            Err(Fault::Gone(_)) => *is_closed = true,
            written => written?,
        }
    }
    Ok(())
}

/// `memory` counts the answer, and shrinks with each part that is sent.
async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    answer: EncodedResponse,
    mut memory: Reservation,
) -> Result<(), Fault> {
    let mut held = answer.bytes();
    let mut parts = answer.parts;
    // The first part stays in memory until all of it is sent.
    let mut first_bytes = parts.front().map_or(0, Bytes::len);
    while !parts.is_empty() {
        let slices: Vec<IoSlice<'_>> =
            parts.iter().take(PARTS_AT_ONCE).map(|part| IoSlice::new(part)).collect();
        let mut written = memory.wait_for_client(stream.write_vectored(&slices)).await??;
        if written == 0 {
            return Err(Fault::Gone(io::ErrorKind::WriteZero.into()));
        }
        memory.transferred(written);
        while let Some(part) = parts.front_mut() {
            if written < part.len() {
                part.advance(written);
                break;
            }
            written -= part.len();
            parts.pop_front();
            held -= std::mem::replace(&mut first_bytes, parts.front().map_or(0, Bytes::len));
        }
        memory.shrink_to(held);
    }
    Ok(memory.wait_for_client(stream.flush()).await??)
}
