//! [`Upload`]: the body of a request, and the memory for it and its records.

mod gzip;

use super::header;
use super::problem::Problem;
use bytes::Bytes;
use dlog_core::error::ErrorCode;
use dlog_core::limits::{KIB, MIB};
use dlog_memory::{Arriving, NoMemory, Pool, Reservation};
use http_body_util::BodyExt;
use std::sync::Mutex;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{StatusCode, Version};

/// The most bytes of a body that is read as a whole, before and after it is unpacked.
const BYTES_MAX: usize = 16 * MIB;
/// How long one line of a longer body may take.
pub const TIME_MAX: Duration = Duration::from_secs(60);
/// The bytes of a longer body that need no reservation. A client that holds fewer may pause as long
/// as it likes, as `tail -f` does.
pub const UNCOUNTED_BYTES: usize = 8 * KIB;

pub struct Upload {
    /// Never locked: the mutex only lets tasks share references to a call.
    body: Mutex<Body>,
    /// 0 if the length isn't known.
    declared_bytes: usize,
    is_gzip: bool,
    /// Whether receiving may wait for memory. Over HTTP/2 it may not, because the library would
    /// meanwhile buffer a whole flow control window.
    may_wait: bool,
    /// A part that was received, and waits for its memory.
    uncounted: Option<Bytes>,
    /// The bytes that the caller has got and not released.
    held: usize,
    pool: Pool,
    memory: Reservation,
}

impl Upload {
    /// # Errors
    /// 415 if the body has another encoding than gzip.
    pub fn new(head: &Parts, body: Body, pool: &Pool) -> Result<Upload, Problem> {
        let encodings = head
            .headers
            .get_all("content-encoding")
            .iter()
            .map(|value| value.as_bytes().to_ascii_lowercase());
        let encodings =
            Vec::from_iter(encodings.filter(|name| !name.is_empty() && name != b"identity"));
        let is_gzip = match encodings.as_slice() {
            [] => false,
            [name] if name == b"gzip" || name == b"x-gzip" => true,
            _ => {
                return Err(Problem::unsupported_body(
                    "the only Content-Encoding that a request may have is gzip",
                ));
            }
        };
        let declared_bytes = header(&head.headers, "content-length")
            .and_then(|bytes| bytes.parse().ok())
            .unwrap_or(0);
        let body = Mutex::new(body);
        let may_wait = head.version < Version::HTTP_2;
        let mut memory = pool.reservation();
        memory.announce(declared_bytes.min(BYTES_MAX));
        Ok(Upload {
            body,
            declared_bytes,
            is_gzip,
            may_wait,
            uncounted: None,
            held: 0,
            pool: pool.clone(),
            memory,
        })
    }

    /// Whether the body can be read in parts. A compressed one can't: its checksum is at its end,
    /// and nothing damaged may be stored.
    pub fn has_parts(&self) -> bool {
        !self.is_gzip
    }

    /// The next bytes; `None` at the end. Safe to cancel.
    pub async fn part(&mut self) -> Result<Option<Bytes>, Problem> {
        if self.uncounted.is_none() {
            let next = next(&mut self.body);
            self.uncounted = if self.held < UNCOUNTED_BYTES {
                next.await?
            } else {
                self.memory
                    .wait_for_client_within(TIME_MAX, next)
                    .await
                    .map_err(|_| too_slow())??
            };
        }
        let Some(bytes) = self.uncounted.as_ref().map(Bytes::len) else { return Ok(None) };
        let counted = counted(self.held + bytes);
        if self.may_wait {
            self.memory.resize(counted).await
        } else {
            self.memory.try_resize(counted)
        }?;
        self.held += bytes;
        self.memory.transferred(bytes);
        Ok(self.uncounted.take())
    }

    /// Reserves memory for what the bytes that have arrived become when they are parsed and sent.
    pub async fn reserve_decoded(&mut self, bytes: usize) -> Result<(), Problem> {
        Ok(self.memory.resize(self.held + bytes).await?)
    }

    /// Releases all that was decoded, and all that has arrived except for these bytes.
    pub fn release_all_but(&mut self, bytes: usize) {
        self.held = bytes;
        self.memory.shrink_to(counted(self.held));
    }

    /// All of the body, unpacked.
    pub async fn whole(&mut self) -> Result<Bytes, Problem> {
        let too_large = || {
            Problem::too_large(
                "a request has at most 16 MiB; send several, or lines without compression or a \
                 sequence",
            )
        };
        let length = match self.declared_bytes {
            0 => BYTES_MAX,
            bytes if bytes <= BYTES_MAX => bytes,
            _ => return Err(too_large()),
        };
        let mut all = Arriving::new(length, self.pool.reservation());
        all.memory.announce(self.declared_bytes);
        while let Some(part) =
            all.memory.wait_for_client(next(&mut self.body)).await.map_err(|_| too_slow())??
        {
            if part.len() > all.missing() {
                return Err(too_large());
            }
            if self.may_wait {
                all.reserve(part.len()).await?;
            }
            all.try_push(&part)?;
        }
        let mut bytes;
        (bytes, self.memory) = all.finish();
        if self.is_gzip {
            bytes = gzip::unpack(bytes, &mut self.memory).await?;
        }
        self.held = self.memory.bytes();
        Ok(bytes)
    }
}

async fn next(body: &mut Mutex<Body>) -> Result<Option<Bytes>, Problem> {
    let Some(frame) = body.get_mut().expect("never locked").frame().await else { return Ok(None) };
    let frame = frame.map_err(|_| Problem::invalid("the request body is incomplete"))?;
    Ok(Some(frame.into_data().unwrap_or_default()))
}

fn counted(held: usize) -> usize {
    if held < UNCOUNTED_BYTES { 0 } else { held }
}

impl From<NoMemory> for Problem {
    fn from(_: NoMemory) -> Problem {
        Problem::busy("memory for requests and answers")
    }
}

pub fn too_slow() -> Problem {
    Problem::new(
        StatusCode::REQUEST_TIMEOUT,
        ErrorCode::InvalidArgument,
        "timed out waiting for the rest of the request body",
    )
}
