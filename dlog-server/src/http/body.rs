//! [`Upload`]: the body of a request. Its bytes take room as they arrive, so a client that only
//! announces a large body keeps nobody out.

use super::header;
use super::problem::Problem;
use bytes::Bytes;
use dlog_core::error::ErrorCode;
use dlog_core::limits::MIB;
use http_body_util::BodyExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, StatusCode};

/// The most bytes of a body that is read as a whole.
const BYTES_MAX: usize = 16 * MIB;
/// How long such a body may take, or one line of a longer one.
pub const TIME_MAX: Duration = Duration::from_secs(60);

pub struct Upload {
    /// Never locked: the mutex only lets tasks share references to a call.
    body: Mutex<Body>,
    declared_bytes: usize,
    room: OwnedSemaphorePermit,
}

impl Upload {
    /// # Errors
    /// 415 if the body is compressed: it could unpack to any size.
    pub fn new(headers: &HeaderMap, body: Body, all: &Arc<Semaphore>) -> Result<Upload, Problem> {
        if headers.get("content-encoding").is_some_and(|encoding| encoding != "identity") {
            let text = "a request can't be compressed; send it without Content-Encoding";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::Unsupported, text));
        }
        let declared_bytes = header(headers, "content-length").and_then(|bytes| bytes.parse().ok()).unwrap_or(0);
        Ok(Upload { body: Mutex::new(body), declared_bytes, room: take(all, 0)? })
    }

    /// The next bytes; `None` at the end. Safe to cancel.
    pub async fn part(&mut self) -> Result<Option<Bytes>, Problem> {
        let Some(frame) = self.body.get_mut().expect("never locked").frame().await else { return Ok(None) };
        let frame = frame.map_err(|_| Problem::wrong("the request's body broke off"))?;
        let bytes = frame.into_data().unwrap_or_default();
        self.room.merge(take(self.room.semaphore(), bytes.len())?);
        Ok(Some(bytes))
    }

    /// Gives back the room of bytes that are no longer in memory.
    pub fn release(&mut self, bytes: usize) {
        drop(self.room.split(bytes.min(self.room.num_permits())));
    }

    pub async fn whole(&mut self) -> Result<Bytes, Problem> {
        let read = async {
            let mut all = Vec::new();
            while all.len().max(self.declared_bytes) <= BYTES_MAX {
                let Some(part) = self.part().await? else { return Ok(all.into()) };
                all.extend_from_slice(&part);
            }
            Err(Problem::too_large("a request has at most 16 MiB; send several, or application/x-ndjson"))
        };
        tokio::time::timeout(TIME_MAX, read).await.unwrap_or_else(|_| Err(too_slow()))
    }
}

fn take(all: &Arc<Semaphore>, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    Arc::clone(all).try_acquire_many_owned(bytes).map_err(|_| Problem::busy("bytes in requests"))
}

pub fn too_slow() -> Problem {
    Problem::new(
        StatusCode::REQUEST_TIMEOUT,
        ErrorCode::InvalidArgument,
        "the rest of the body didn't come in a minute",
    )
}
