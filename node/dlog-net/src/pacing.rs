//! [`Pacing`]: keeps the buffers of the HTTP libraries small, which no reservation counts.

use dlog_core::limits::KIB;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// The bytes that a connection reads before other tasks get a turn. The HTTP/2 library would read
/// up to a whole flow control window before the calls can count, or refuse, what has arrived.
const TURN_BYTES: usize = 256 * KIB;
/// How long a client may accept no bytes at all before its connection is closed.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Pacing {
    /// The bytes that were read since the connection last gave up its turn.
    read: usize,
    /// Runs while a write waits.
    blocked: Option<Pin<Box<Sleep>>>,
}

impl Pacing {
    /// Whether the connection may read now. If not, its task is scheduled again behind the others.
    pub(super) fn may_read(&mut self, context: &Context<'_>) -> bool {
        if self.read < TURN_BYTES {
            return true;
        }
        self.read = 0;
        context.waker().wake_by_ref();
        false
    }

    pub(super) fn count_read(&mut self, bytes: usize) {
        self.read += bytes;
    }

    /// Passes on the result of a write, or an error once it has waited too long.
    pub(super) fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.blocked = None;
            return written;
        }
        let blocked = self.blocked.get_or_insert_with(|| Box::pin(sleep(WRITE_TIMEOUT)));
        blocked.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}
