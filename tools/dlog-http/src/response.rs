//! [`HttpResponse`]: what a call returns, and how it is sent.

use super::problem::Problem;
use bytes::Bytes;
use dlog_core::Codec;
use dlog_core::limits::KIB;
use dlog_memory::parts::{self, SMALL_PART_BYTES};
use dlog_memory::{Memory, NoMemory, Pool, Reservation, heavy};
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use serde::Serialize;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};

pub const JSON: &str = "application/json";
pub const PROBLEM: &str = "application/problem+json";
pub const LINES: &str = "application/x-ndjson";
pub const EVENTS: &str = "text/event-stream";
pub const BYTES: &str = "application/octet-stream";

/// Smaller answers aren't worth compressing.
const GZIP_ABOVE_BYTES: usize = KIB;
/// Larger answers are compressed on another thread, so that they don't delay acks.
const GZIP_HERE_BYTES_MAX: usize = 32 * KIB;
/// How far a client may fall behind in reading while nobody lacks memory. Then its answer is given
/// up.
const UNREAD_MAX: Duration = Duration::from_secs(60);

pub type HttpResult = Result<HttpResponse, Problem>;

pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub bytes: Bytes,
    /// Counts `bytes` until they are sent. Small answers need none.
    memory: Option<Reservation>,
    /// An answer of unknown length, instead of `bytes`.
    stream: Option<Body>,
}

/// Bytes of an answer, and their reservation unless they are few.
#[derive(Default)]
pub struct Text {
    pub bytes: Bytes,
    pub memory: Option<Reservation>,
}

impl From<String> for Text {
    fn from(short: String) -> Text {
        Text { bytes: short.into(), memory: None }
    }
}

/// Takes the parts of an answer. If it is dropped without [`Sink::finish`], the client sees a
/// broken answer and can't take it for a whole one.
pub struct Sink {
    parts: parts::Sender,
    answers: Pool,
    is_finished: Arc<AtomicBool>,
}

impl Sink {
    /// A sink, and the body that has what it takes.
    fn new(memory: &Memory) -> (Sink, Body) {
        let (parts, receiver) = parts::channel(&memory.parts, UNREAD_MAX);
        let is_finished = Arc::<AtomicBool>::default();
        let sink =
            Sink { parts, answers: memory.answers.clone(), is_finished: Arc::clone(&is_finished) };
        let end = tokio_stream::once(()).filter_map(move |()| {
            (!is_finished.load(Ordering::Acquire))
                .then(|| Err(io::Error::other("the response was aborted")))
        });
        let frames = UnboundedReceiverStream::new(receiver).map(|part| Ok(Frame::data(part)));
        (sink, Body::new(StreamBody::new(frames.chain(end))))
    }

    /// Returns false if the client is gone or doesn't read.
    pub async fn send(&self, text: impl Into<Text>) -> bool {
        let Text { bytes, memory } = text.into();
        let mut memory = memory.unwrap_or_else(|| self.answers.reservation());
        self.parts.send([bytes].into(), &mut memory).await.is_ok()
    }

    /// Marks the answer as whole. It ends when the sink is dropped.
    pub fn finish(&self) {
        self.is_finished.store(true, Ordering::Release);
    }

    /// Waits until the client is gone.
    pub async fn closed(&self) {
        self.parts.closed().await;
    }
}

impl HttpResponse {
    pub fn whole(headers: HeaderMap, bytes: Bytes) -> HttpResponse {
        HttpResponse { status: StatusCode::OK, headers, bytes, memory: None, stream: None }
    }

    pub fn of_text(kind: &'static str, Text { bytes, memory }: Text) -> HttpResponse {
        HttpResponse { memory, ..HttpResponse::new(kind, bytes) }
    }

    pub fn new(kind: &'static str, bytes: impl Into<Bytes>) -> HttpResponse {
        HttpResponse::whole(HeaderMap::new(), bytes.into()).with("content-type", kind)
    }

    pub fn json(document: &impl Serialize) -> HttpResponse {
        HttpResponse::new(JSON, json_line(document))
    }

    pub fn empty() -> HttpResponse {
        HttpResponse::whole(HeaderMap::new(), Bytes::new()).with_status(StatusCode::NO_CONTENT)
    }

    pub fn stream(kind: &'static str, memory: &Memory) -> (HttpResponse, Sink) {
        let (sink, body) = Sink::new(memory);
        // Otherwise nginx holds the parts back until its buffer is full.
        let head = HttpResponse::new(kind, "").with("x-accel-buffering", "no");
        (HttpResponse { stream: Some(body), ..head }, sink)
    }

    fn needs_memory(&self) -> bool {
        self.memory.is_none() && self.bytes.len() > SMALL_PART_BYTES
    }

    /// Reserves memory for the answer to a change, and waits for it. The client must learn what was
    /// changed, so at the deadline the answer is sent without a reservation.
    pub async fn counted(mut self, answers: &Pool) -> HttpResponse {
        if self.needs_memory() {
            let _ = self.memory.insert(answers.reservation()).resize(self.bytes.len()).await;
        }
        self
    }

    /// Reserves memory for an answer that the client can ask for again.
    pub fn try_counted(mut self, answers: &Pool) -> Result<HttpResponse, NoMemory> {
        if self.needs_memory() {
            self.memory.insert(answers.reservation()).try_resize(self.bytes.len())?;
        }
        Ok(self)
    }

    pub fn with_status(self, status: StatusCode) -> HttpResponse {
        HttpResponse { status, ..self }
    }

    /// Adds a header, if its value is printable ASCII.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> HttpResponse {
        if let Ok(value) = HeaderValue::try_from(value.to_string()) {
            self.headers.append(name, value);
        }
        self
    }

    /// `memory` is `None` until the node runs.
    pub async fn into_http(mut self, request: &Parts, memory: Option<&Memory>) -> Response<Body> {
        // Browsers must not guess a type, since they might run a record as a script.
        self = self.with("x-content-type-options", "nosniff").with("vary", "accept-encoding");
        self.headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        let is_head = request.method == Method::HEAD;
        if !is_head
            && self.bytes.len() > GZIP_ABOVE_BYTES
            && super::names(&request.headers, "accept-encoding", "gzip")
            && let Some(packed) = gzip(self.bytes.clone()).await
        {
            self = HttpResponse { bytes: packed, ..self }.with("content-encoding", "gzip");
        }
        let HttpResponse { status, mut headers, bytes, memory: counted, stream } = self;
        if stream.is_none() && ![StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&status)
        {
            headers.insert(header::CONTENT_LENGTH, bytes.len().into());
        }
        let mut response = Response::new(match (stream, memory) {
            _ if is_head => Body::empty(),
            (Some(stream), _) => stream,
            (None, Some(memory)) if bytes.len() > SMALL_PART_BYTES => {
                let (sink, body) = Sink::new(memory);
                tokio::spawn(async move {
                    if sink.send(Text { bytes, memory: counted }).await {
                        sink.finish();
                    }
                });
                body
            }
            (None, _) => Body::new(Full::new(bytes)),
        });
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        response
    }
}

/// A JSON document and a newline.
pub fn json_line(document: &impl Serialize) -> String {
    serde_json::to_string(document).expect("all keys are strings") + "\n"
}

/// The event that gives warnings to the reader of an event stream.
pub fn warning_event(warnings: &[String]) -> String {
    format!("event: warning\ndata: {}\n", json_line(&warnings))
}

async fn gzip(plain: Bytes) -> Option<Bytes> {
    let is_heavy = plain.len() > GZIP_HERE_BYTES_MAX;
    let pack = async move {
        let mut packed = Vec::new();
        Codec::Gzip.compress(&plain, &mut packed).ok().map(|()| packed.into())
    };
    heavy::run_if(is_heavy, pack).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use tonic::codegen::http::Request;

    async fn sent(answer: HttpResponse, encodings: &str) -> Option<Bytes> {
        let request =
            Request::get("/").header("accept-encoding", encodings).body(()).expect("a request");
        let body =
            answer.into_http(&request.into_parts().0, Some(&Memory::new(1))).await.into_body();
        Some(body.collect().await.ok()?.to_bytes())
    }

    #[tokio::test]
    async fn only_large_answers_are_gzipped_and_only_if_asked() {
        let text = "x".repeat(5 * GZIP_HERE_BYTES_MAX);
        let packed =
            sent(HttpResponse::new(JSON, text.clone()), "br, GZIP;q=0.5").await.expect("whole");
        assert_eq!(Codec::Gzip.decompress(&packed, text.len()).expect("gzip"), text.as_bytes());
        assert_eq!(
            sent(HttpResponse::new(JSON, text.clone()), "gzip;q=0").await.expect("whole"),
            text
        );
        assert_eq!(sent(HttpResponse::new(JSON, "small"), "gzip").await.expect("whole"), "small");
    }

    #[tokio::test]
    async fn a_stream_that_was_given_up_does_not_look_whole() {
        let (answer, sink) = HttpResponse::stream(LINES, &Memory::new(1));
        assert!(sink.send("half".to_owned()).await);
        drop(sink);
        assert_eq!(sent(answer, "").await, None);
    }
}
