//! Standard output with a large buffer, which is flushed whenever no further record is ready.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, Write};
use tokio::sync::oneshot;

/// Bytes that are collected for one system call.
const BUFFER_BYTES: usize = 256 << 10;

/// A writer that keeps what it gets until it is full or flushed.
pub struct Sink<W: Write> {
    out: W,
    buffer: Vec<u8>,
}

impl<W: Write> Sink<W> {
    pub fn new(out: W) -> Sink<W> {
        Sink { out, buffer: Vec::with_capacity(BUFFER_BYTES + (64 << 10)) }
    }

    /// Where a record is printed to. Call [`Sink::settle`] after each.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    pub fn out(&mut self) -> &mut W {
        &mut self.out
    }

    /// Whether something waits to be written.
    pub fn is_dirty(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Flushes if the buffer is full.
    pub fn settle(&mut self) -> io::Result<()> {
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Flushes the buffer. After an error its bytes are discarded, because it is unknown how many
    /// were written.
    pub fn flush(&mut self) -> io::Result<()> {
        let result = self.out.write_all(&self.buffer).and_then(|()| self.out.flush());
        self.buffer.clear();
        // Release the memory that a very large record needed.
        self.buffer.shrink_to(4 * BUFFER_BYTES);
        result
    }
}

/// Whether the reader of standard output or of standard error has closed it.
pub fn is_reader_gone() -> bool {
    let out = io::stdout();
    let err = io::stderr();
    let mut watched =
        [PollFd::new(&out, PollFlags::empty()), PollFd::new(&err, PollFlags::empty())];
    poll(&mut watched, Some(&Timespec::default())).is_ok_and(|count| count > 0)
}

/// Returns when the reader of standard output has closed it. An idle `--follow` would not notice
/// that otherwise. Never returns for a file.
pub async fn reader_gone() {
    let (gone, closed) = oneshot::channel();
    // Blocks while the reader exists. The thread ends with the process.
    let watch = move || {
        let out = io::stdout();
        // Errors and hang-ups are always reported, so no event is requested.
        let mut watched = [PollFd::new(&out, PollFlags::empty())];
        if poll(&mut watched, None).is_ok_and(|count| count > 0) {
            gone.send(()).unwrap_or(());
        }
    };
    let watches = std::thread::Builder::new().name("stdout".into()).spawn(watch).is_ok();
    if !watches || closed.await.is_err() {
        // If standard output can't be watched, the next write detects that it is closed.
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_when_full_or_flushed() {
        let mut written = Vec::new();
        let mut sink = Sink::new(&mut written);
        sink.buffer().extend_from_slice(b"one");
        sink.settle().expect("memory");
        assert!(sink.is_dirty());
        sink.buffer().resize(BUFFER_BYTES, b'x');
        sink.settle().expect("memory");
        assert!(!sink.is_dirty());
        sink.buffer().extend_from_slice(b"end");
        sink.flush().expect("memory");
        assert_eq!(written.len(), BUFFER_BYTES + 3);
        assert!(written.starts_with(b"one") && written.ends_with(b"end"));
    }
}
