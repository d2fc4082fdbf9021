//! Connections that speak HTTP/1. tonic could serve them, but with 408 KiB of buffer for each.

use super::Phase;
use super::authenticator::Authenticator;
use hyper::Request;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

/// The first four bytes of HTTP/1 requests.
const METHODS: [&[u8]; 9] =
    [b"GET ", b"HEAD", b"POST", b"PUT ", b"PATC", b"DELE", b"OPTI", b"TRAC", b"QUER"];
/// The most bytes that a connection buffers for headers and parts of bodies.
const BUFFER_BYTES: usize = 16 * 1024;
/// How long a client may take to send its headers. An idle connection is closed after the same
/// time.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the rest of a refused body is read, at most.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(30);
/// The pause after which its sender is taken to have stopped.
const DISCARD_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Whether a connection's first bytes are those of an HTTP/1 request.
pub fn begins_request(first: &[u8]) -> bool {
    METHODS.contains(&first)
}

/// Answers the requests of a connection until it ends. Returns false if a response may have been
/// cut short.
pub async fn serve(
    authenticator: Arc<dyn Authenticator>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    phase: impl Fn() -> Phase,
    closing: CancellationToken,
) -> bool {
    let last_had_body = &AtomicBool::new(false);
    let service = service_fn(move |request: Request<Incoming>| {
        last_had_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
        let may_drop = request.method().is_safe() || super::queues::is_take(request.uri().path());
        let answer = super::answer(phase(), Arc::clone(&authenticator), request);
        // hyper drops the answer's future when the client disconnects, maybe before its first poll.
        // A change that has arrived whole is made anyway, so its task starts here.
        let answer =
            if may_drop { Either::Left(answer) } else { Either::Right(tokio::spawn(answer)) };
        async move {
            match answer {
                Either::Left(answer) => Ok(answer.await),
                Either::Right(task) => task.await,
            }
        }
    });
    let ended = {
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADERS_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            .serve_connection(TokioIo::new(&mut stream), service);
        tokio::pin!(serving);
        tokio::select! {
            ended = serving.as_mut() => ended,
            () = closing.cancelled() => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection over HTTP has ended");
        // These happen between responses.
        return error.is_timeout() || error.is_parse();
    }
    if last_had_body.load(Ordering::Relaxed) {
        closing.run_until_cancelled(timeout(DISCARD_TIME_MAX, discard_rest(stream))).await;
    }
    true
}

/// Reads what a client still sends after the last response. Many clients read the response only
/// once they have sent the whole body. If the socket were closed before, they would see a broken
/// pipe instead of the refusal.
async fn discard_rest(mut stream: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(Ok(1..)) = timeout(DISCARD_PAUSE_MAX, stream.read(&mut buffer)).await {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_known_by_four_bytes_and_nothing_else_is_one() {
        for first in ["GET ", "POST", "DELE", "HEAD"] {
            assert!(begins_request(first.as_bytes()));
        }
        for other in [&b"PRI "[..], b"\0\0\0\x10", b"\x16\x03\x01\x02", b"get ", b"GET", b""] {
            assert!(!begins_request(other), "{other:?}");
        }
    }
}
