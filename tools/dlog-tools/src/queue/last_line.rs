//! [`LastLine`]: passes on a command's standard error, and keeps its last line as the reason of a
//! failure.

use dlog_core::queue::REASON_BYTES_MAX;
use std::io::{self, PipeWriter, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long the output may go on after the command. A process that it has left behind keeps the
/// pipe open.
const END_WITHIN: Duration = Duration::from_secs(1);

pub struct LastLine {
    lines: Arc<Mutex<Lines>>,
    /// It is closed at the end of the output.
    ended: oneshot::Receiver<()>,
}

/// The beginnings of the last line that isn't blank, and of the unfinished one.
#[derive(Default)]
struct Lines {
    last: Vec<u8>,
    open: Vec<u8>,
}

impl LastLine {
    /// Also returns the command's end of the pipe.
    pub fn listen() -> io::Result<(LastLine, PipeWriter)> {
        let (mut reader, writer) = io::pipe()?;
        let (open, ended) = oneshot::channel();
        let lines = Arc::new(Mutex::new(Lines::default()));
        let shared = Arc::clone(&lines);
        std::thread::Builder::new().spawn(move || {
            let mut buffer = [0; 8192];
            loop {
                let bytes = match reader.read(&mut buffer) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Ok(0) | Err(_) => return drop(open),
                    Ok(count) => &buffer[..count],
                };
                shared.lock().unwrap_or_else(PoisonError::into_inner).add(bytes);
                // The command goes on even if nobody reads its messages.
                let _ = io::stderr().write_all(bytes);
            }
        })?;
        Ok((LastLine { lines, ended }, writer))
    }

    /// For a command that has ended. `None` if it has printed nothing.
    pub async fn take(self) -> Option<String> {
        let _ = tokio::time::timeout(END_WITHIN, self.ended).await;
        self.lines.lock().unwrap_or_else(PoisonError::into_inner).finish()
    }
}

impl Lines {
    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if matches!(byte, b'\n' | b'\r') {
                self.end_line();
            } else if self.open.len() < REASON_BYTES_MAX
                && !(self.open.is_empty() && byte.is_ascii_whitespace())
            {
                self.open.push(*byte);
            }
        }
    }

    fn end_line(&mut self) {
        if !self.open.is_empty() {
            self.last = std::mem::take(&mut self.open);
        }
    }

    fn finish(&mut self) -> Option<String> {
        self.end_line();
        // No argument can hold a NUL, and a reason is given to `--reason` again.
        let text = String::from_utf8_lossy(self.last.trim_ascii_end()).replace(['\0', '\t'], " ");
        (!text.is_empty()).then(|| text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(output: &[u8]) -> Option<String> {
        let mut lines = Lines::default();
        output.chunks(3).for_each(|bytes| lines.add(bytes));
        lines.finish()
    }

    #[test]
    fn it_is_the_last_that_is_not_blank_and_fits_a_reason() {
        assert_eq!(
            last(b"one\n  mailbox unavailable \r\n \n\n").as_deref(),
            Some("mailbox unavailable")
        );
        assert_eq!(last(b"10%\r20%\rno end").as_deref(), Some("no end"));
        assert_eq!(last(b" \n"), None);
        assert_eq!(
            last(format!("a{}", "é".repeat(999)).as_bytes()),
            Some(format!("a{}", "é".repeat(127)))
        );
        assert_eq!(last(&[0xff; 999]), Some("\u{fffd}".repeat(85)));
    }
}
