//! Connections that speak HTTP/1. tonic could serve them, but with 408 KiB of buffer for each.

use super::Gateway;
use super::authenticator::Authenticator;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

/// The first four bytes of HTTP/1 requests.
const METHODS: [&[u8]; 9] = [b"GET ", b"HEAD", b"POST", b"PUT ", b"PATC", b"DELE", b"OPTI", b"TRAC", b"QUER"];
/// The most bytes that a connection buffers for headers and parts of bodies.
const BUFFER_BYTES: usize = 16 * 1024;
/// How long a client may take to send its headers. An idle connection is closed after the same
/// time.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether a connection's first bytes are those of an HTTP/1 request.
pub fn begins_request(first: &[u8]) -> bool {
    METHODS.contains(&first)
}

/// Answers the requests of a connection until it ends. `gateway` gives `None` until the node runs.
pub async fn serve(
    authenticator: Arc<dyn Authenticator>,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    gateway: impl Fn() -> Option<Arc<Gateway>>,
    closing: CancellationToken,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let is_safe = request.method().is_safe();
        let answer = super::answer(gateway(), Arc::clone(&authenticator), request);
        // hyper drops the answer's future when the client disconnects, maybe before its first poll.
        // A change that has arrived whole is made anyway, so its task starts here.
        let answer = if is_safe { Either::Left(answer) } else { Either::Right(tokio::spawn(answer)) };
        async move {
            match answer {
                Either::Left(answer) => Ok(answer.await),
                Either::Right(task) => task.await,
            }
        }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIMEOUT)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => ended,
        () = closing.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection over HTTP has ended");
    }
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
