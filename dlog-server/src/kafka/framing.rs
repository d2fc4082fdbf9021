//! Reads requests from a socket and writes answers to it, within the memory and the deadlines of
//! [`dlog_memory`].

use super::request::{EncodedResponse, Fault};
use bytes::{Buf, Bytes};
use dlog_memory::{Arriving, Reservation};
use dlog_protocol::wire::Wire;
use std::io::{self, IoSlice};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The most parts of an answer in one write.
const PARTS_AT_ONCE: usize = 64;

/// Reads the rest of a request.
pub async fn read(stream: &mut Wire, request: &mut Arriving) -> Result<(), Fault> {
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

/// Writes an answer. `memory` counts it, and shrinks with each part that is sent.
pub async fn write(stream: &mut Wire, answer: EncodedResponse, mut memory: Reservation) -> Result<(), Fault> {
    let (mut held, mut parts) = (answer.bytes(), answer.parts);
    // The first part stays in memory until all of it is sent.
    let mut first_bytes = parts.front().map_or(0, Bytes::len);
    while !parts.is_empty() {
        let slices: Vec<IoSlice<'_>> = parts.iter().take(PARTS_AT_ONCE).map(|part| IoSlice::new(part)).collect();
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
