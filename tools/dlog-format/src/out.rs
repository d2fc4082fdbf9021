//! Standard output and standard error. A closed pipe is no failure: it ends the command silently
//! with 0. Text for humans is escaped here, so that no name can send commands to a terminal.

use anyhow::Context;
use dlog_core::text::{escape_json, escape_lines};
use std::io::{self, IsTerminal, Write};

/// The reader of standard output has gone.
#[derive(Debug, thiserror::Error)]
#[error("standard output was closed")]
pub struct Closed;

/// Converts the result of a write to standard output.
///
/// # Errors
/// [`Closed`] for a closed pipe, or else the I/O error.
pub fn check<T>(result: io::Result<T>) -> anyhow::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Closed.into()),
        result => result.context("can't write to standard output"),
    }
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
    let mut out = io::stdout().lock();
    check(out.write_all(text.as_bytes()).and_then(|()| out.flush()))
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
    let line = serde_json::to_string(value).context("can't write the result as JSON")? + "\n";
    if io::stdout().is_terminal() { raw(&escape_json(line.as_bytes())) } else { raw(&line) }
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
