//! Standard output and standard error. A closed pipe is no failure: it ends the command silently
//! with 0. Text for humans is escaped here, so that no name can send commands to a terminal.

use anyhow::Context;
use dlog_core::text::{escape_json, escape_lines};
use std::cell::RefCell;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

/// Bytes of rows that are collected for one system call.
const BUFFER_BYTES: usize = 64 << 10;

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
static OUTLIVES_READER: AtomicBool = AtomicBool::new(false);

thread_local! {
    static BUFFER: RefCell<Buffer> = RefCell::default();
}

/// What a thread has printed and not yet written.
#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// Rows may stay only while [`with_buffer`] will write them.
    keeps_rows: bool,
}

/// The reader of standard output has gone.
#[derive(Debug, thiserror::Error)]
#[error("standard output was closed")]
pub struct Closed;

/// Converts the result of a write to standard output.
///
/// # Errors
/// [`Closed`] for a closed pipe, except after [`outlive_reader`]; or else the I/O error.
pub fn check<T: Default>(result: io::Result<T>) -> anyhow::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            if OUTLIVES_READER.load(Ordering::Relaxed) {
                Ok(T::default())
            } else {
                Err(Closed.into())
            }
        }
        result => result.context("can't write to standard output"),
    }
}

/// From now on, output for a closed pipe is dropped. A command that changes something must not end
/// with its reader, since exit code 0 would say that its work is done.
pub fn outlive_reader() {
    OUTLIVES_READER.store(true, Ordering::Relaxed);
}

/// Prints text for humans on standard output.
///
/// # Errors
/// See [`check`].
pub fn print(text: &str) -> anyhow::Result<()> {
    raw(&escape_lines(text))
}

/// Prints `text` as it is on standard output.
///
/// # Errors
/// See [`check`].
pub fn raw(text: &str) -> anyhow::Result<()> {
    row(text).and_then(|()| flush())
}

/// Prints one of many rows, as it is. It may be written, and fail, as late as when the command next
/// waits or ends. So nothing must depend on its having been printed.
///
/// # Errors
/// See [`check`].
pub fn row(text: &str) -> anyhow::Result<()> {
    add(|bytes| {
        bytes.extend_from_slice(text.as_bytes());
        Ok(())
    })
}

/// As [`row`], for one JSON document on a line of its own.
///
/// # Errors
/// See [`check`].
pub fn json_row(value: &impl serde::Serialize) -> anyhow::Result<()> {
    add(|bytes| {
        let start = bytes.len();
        let written = serde_json::to_writer(&mut *bytes, value);
        written.inspect_err(|_| bytes.truncate(start)).context("can't write the result as JSON")?;
        bytes.push(b'\n');
        if *IS_TERMINAL {
            let line = bytes.split_off(start);
            bytes.extend_from_slice(escape_json(&line).as_bytes());
        }
        Ok(())
    })
}

fn add(print: impl FnOnce(&mut Vec<u8>) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let may_stay = BUFFER.with_borrow_mut(|buffer| {
        print(&mut buffer.bytes).map(|()| buffer.keeps_rows && buffer.bytes.len() < BUFFER_BYTES)
    })?;
    if may_stay { Ok(()) } else { flush() }
}

/// Writes the rows so far.
///
/// # Errors
/// See [`check`].
pub fn flush() -> anyhow::Result<()> {
    BUFFER.with_borrow_mut(|Buffer { bytes, .. }| {
        if bytes.is_empty() {
            return Ok(());
        }
        let mut out = io::stdout().lock();
        let result = out.write_all(bytes).and_then(|()| out.flush());
        bytes.clear();
        check(result)
    })
}

/// Runs a command, and writes its rows whenever it waits, and at its end.
///
/// # Errors
/// The command's, or see [`check`].
pub async fn with_buffer<T>(
    mut command: impl Future<Output = anyhow::Result<T>> + Unpin,
) -> anyhow::Result<T> {
    std::future::poll_fn(|context| {
        BUFFER.with_borrow_mut(|buffer| buffer.keeps_rows = true);
        let polled = std::pin::Pin::new(&mut command).poll(context);
        BUFFER.with_borrow_mut(|buffer| buffer.keeps_rows = false);
        match (polled, flush()) {
            (Poll::Ready(Ok(_)) | Poll::Pending, Err(error)) => Poll::Ready(Err(error)),
            (polled, _) => polled,
        }
    })
    .await
}

/// Prints a line on standard output.
///
/// # Errors
/// See [`check`].
pub fn line(text: &str) -> anyhow::Result<()> {
    print(&format!("{text}\n"))
}

/// Prints one JSON document on a line of its own.
///
/// # Errors
/// See [`check`].
pub fn json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    json_row(value).and_then(|()| flush())
}

/// Prints a line on standard error. If nobody reads it, it is lost.
pub fn note(text: impl AsRef<str>) {
    let _ = writeln!(io::stderr(), "{}", escape_lines(text.as_ref()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_pipe_is_told_apart() {
        let closed = check::<()>(Err(io::ErrorKind::BrokenPipe.into())).expect_err("an error");
        assert!(closed.is::<Closed>());
        let full = check::<()>(Err(io::ErrorKind::StorageFull.into())).expect_err("an error");
        assert!(!full.is::<Closed>());
    }
}
