//! [`Answer`]: what a call returns, and how it is sent.

use super::problem::Problem;
use bytes::Bytes;
use dlog_core::Codec;
use dlog_core::limits::KIB;
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};

pub const JSON: &str = "application/json";
pub const LINES: &str = "application/x-ndjson";
pub const EVENTS: &str = "text/event-stream";
pub const BYTES: &str = "application/octet-stream";

/// Smaller answers aren't worth compressing.
const GZIP_ABOVE_BYTES: usize = KIB;
/// Larger answers are sent in parts of this size.
pub const PART_BYTES: usize = 32 * KIB;
/// How long a client may leave a part unread. Then its answer is given up, which frees the memory.
const UNREAD_MAX: Duration = Duration::from_secs(60);

pub type Answered = Result<Answer, Problem>;

pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub bytes: Bytes,
    /// The parts of an answer of unknown length, instead of `bytes`.
    parts: Option<mpsc::Receiver<Option<Bytes>>>,
}

/// Takes the parts of an answer. If it is dropped without [`Sink::finish`], the client sees a
/// broken answer and can't take it for a whole one.
pub struct Sink(mpsc::Sender<Option<Bytes>>);

impl Sink {
    /// Returns false if the client is gone or doesn't read.
    pub async fn send(&self, bytes: &[u8]) -> bool {
        for part in bytes.chunks(PART_BYTES) {
            // A slice would keep the whole answer in memory for a client that never reads.
            if self.0.send_timeout(Some(Bytes::copy_from_slice(part)), UNREAD_MAX).await.is_err() {
                return false;
            }
        }
        true
    }

    pub async fn finish(&self) {
        let _ = self.0.send_timeout(None, UNREAD_MAX).await;
    }

    /// Waits until the client is gone.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

fn body_of(parts: mpsc::Receiver<Option<Bytes>>) -> Body {
    let broken = tokio_stream::once(Some(Err(io::Error::other("the answer was given up"))));
    let frames = ReceiverStream::new(parts).map(|part| part.map(|part| Ok(Frame::data(part))));
    Body::new(StreamBody::new(frames.chain(broken).map_while(|frame| frame)))
}

impl Answer {
    pub fn whole(headers: HeaderMap, bytes: Bytes) -> Answer {
        Answer { status: StatusCode::OK, headers, bytes, parts: None }
    }

    pub fn new(kind: &'static str, bytes: impl Into<Bytes>) -> Answer {
        Answer::whole(HeaderMap::new(), bytes.into()).with("content-type", kind)
    }

    pub fn json(value: &serde_json::Value) -> Answer {
        Answer::new(JSON, format!("{value}\n"))
    }

    pub fn empty() -> Answer {
        Answer::whole(HeaderMap::new(), Bytes::new()).with_status(StatusCode::NO_CONTENT)
    }

    pub fn stream(kind: &'static str) -> (Answer, Sink) {
        let (sink, parts) = mpsc::channel(1);
        (Answer { parts: Some(parts), ..Answer::new(kind, "") }, Sink(sink))
    }

    pub fn with_status(self, status: StatusCode) -> Answer {
        Answer { status, ..self }
    }

    /// Adds a header, unless its value has control characters.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Answer {
        if let Ok(value) = HeaderValue::try_from(value.to_string()) {
            self.headers.append(name, value);
        }
        self
    }

    pub async fn into_response(mut self, request: &Parts) -> Response<Body> {
        // Browsers must not guess a type, since they might run a record as a script.
        self = self.with("x-content-type-options", "nosniff").with("vary", "accept-encoding");
        self.headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        let is_head = request.method == Method::HEAD;
        // It holds the room of a page until all is sent.
        let plain = self.bytes.clone();
        if !is_head
            && plain.len() > GZIP_ABOVE_BYTES
            && super::names(&request.headers, "accept-encoding", "gzip")
            && let Some(packed) = gzip(plain.clone()).await
        {
            self = Answer { bytes: packed, ..self }.with("content-encoding", "gzip");
        }
        let Answer { status, mut headers, bytes, parts } = self;
        if parts.is_none() && ![StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&status) {
            headers.insert(header::CONTENT_LENGTH, bytes.len().into());
        }
        let mut response = Response::new(match parts {
            _ if is_head => Body::empty(),
            Some(parts) => body_of(parts),
            None if bytes.len() <= PART_BYTES => Body::new(Full::new(bytes)),
            None => {
                let (sink, parts) = mpsc::channel(1);
                tokio::spawn(async move {
                    let (sink, _room) = (Sink(sink), plain);
                    if sink.send(&bytes).await {
                        sink.finish().await;
                    }
                });
                body_of(parts)
            }
        });
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        response
    }
}

async fn gzip(plain: Bytes) -> Option<Bytes> {
    let is_small = plain.len() <= PART_BYTES;
    let pack = move || {
        let mut packed = Vec::new();
        Codec::Gzip.compress(&plain, &mut packed).ok().map(|()| packed.into())
    };
    // A large one would delay the acks that this thread also sends.
    if is_small { pack() } else { tokio::task::spawn_blocking(pack).await.ok()? }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use tonic::codegen::http::Request;

    async fn sent(answer: Answer, encodings: &str) -> Option<Bytes> {
        let request = Request::get("/").header("accept-encoding", encodings).body(()).expect("a request");
        let body = answer.into_response(&request.into_parts().0).await.into_body();
        Some(body.collect().await.ok()?.to_bytes())
    }

    #[tokio::test]
    async fn only_large_answers_are_gzipped_and_only_if_asked() {
        let text = "x".repeat(5 * PART_BYTES);
        let packed = sent(Answer::new(JSON, text.clone()), "br, GZIP;q=0.5").await.expect("whole");
        assert_eq!(Codec::Gzip.decompress(&packed, text.len()).expect("gzip"), text.as_bytes());
        assert_eq!(sent(Answer::new(JSON, text.clone()), "gzip;q=0").await.expect("whole"), text);
        assert_eq!(sent(Answer::new(JSON, "small"), "gzip").await.expect("whole"), "small");
    }

    #[tokio::test]
    async fn a_stream_that_was_given_up_does_not_look_whole() {
        let (answer, sink) = Answer::stream(LINES);
        assert!(sink.send(b"half").await);
        drop(sink);
        assert_eq!(sent(answer, "").await, None);
    }
}
