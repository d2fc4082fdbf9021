//! Lines of a file or of standard input, in chunks: what one read gave, up to its last newline.
//! Memory is bounded by the longest line allowed and by how many chunks the caller keeps.

use bytes::{Bytes, BytesMut};
use dlog_core::limits::RECORD_VALUE_BYTES_MAX;
use dlog_format::out;
use dlog_format::records::text::{self, Decoder, Encoded};
use std::io::{self, Read};

/// Bytes asked for in one read. Large enough that a fast producer is not slowed by system calls,
/// small enough that a few chunks in flight cost little.
const READ_BYTES: usize = 128 << 10;
/// Bytes of a line: what a record of its own batch may hold. Whatever the topic allows is checked
/// when it is sent.
pub const LINE_BYTES_MAX: usize = RECORD_VALUE_BYTES_MAX;

/// Some lines in order, without their newlines.
#[derive(Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The number of the first line, from 1.
    pub first_line: u64,
    /// The lines. They share one buffer.
    pub lines: Vec<Bytes>,
}

/// Options for splitting the input into lines.
#[derive(Clone, Copy, Debug, Default)]
pub struct InputOptions {
    /// Strip and reject nothing: every byte except a newline belongs to a line.
    pub any_bytes: bool,
    /// Carriage returns belong to the line.
    pub keep_cr: bool,
}

/// Why the next line can't be read.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The line doesn't fit into any batch.
    #[error(
        "line {line} is longer than {LINE_BYTES_MAX} bytes, the most that a batch can hold; the \
         lines before it were sent"
    )]
    TooLong { line: u64 },
    #[error("the input is {}, not lines of text", what.facts().0)]
    Encoded {
        /// The kind of its first bytes.
        what: Encoded,
    },
    #[error("line {line} can't be read: {source}")]
    Io {
        /// The line that was being read, from 1.
        line: u64,
        /// The operating system's answer.
        source: io::Error,
    },
}

/// Cuts what a reader gives into lines. A newline ends a line, with a carriage return before it or
/// without; neither is part of it. The last line needs none. [`Decoder`] deals with other line
/// ends.
///
/// Invariant: `buffer` holds no newline before `searched`.
pub struct Lines<R> {
    input: R,
    reading: InputOptions,
    /// What the last read gave.
    part: Vec<u8>,
    /// The error is kept, because nothing more may be read after it.
    decoder: Result<Decoder, Encoded>,
    buffer: BytesMut,
    searched: usize,
    next_line: u64,
    /// Nothing more can be read.
    ended: bool,
    /// The line `next_line` was too long and was discarded. No further lines are returned.
    too_long: bool,
    /// The newlines that were discarded with it.
    skipped: u64,
    /// Whether carriage returns within a line were pointed out.
    has_warned: bool,
}

impl<R: Read> Lines<R> {
    /// The lines of `input`, the first of which has the number `next_line`.
    pub fn new(input: R, reading: InputOptions, next_line: u64) -> Lines<R> {
        let decoder = match reading {
            InputOptions { any_bytes: true, .. } => Decoder::of_any_bytes(),
            InputOptions { keep_cr: true, .. } => Decoder::keeping_returns(),
            _ => Decoder::prompt(),
        };
        Lines {
            input,
            reading,
            part: vec![0; READ_BYTES],
            decoder: Ok(decoder),
            buffer: BytesMut::new(),
            searched: 0,
            next_line,
            ended: false,
            too_long: false,
            skipped: 0,
            has_warned: false,
        }
    }

    /// The next lines, at least one; `None` at the end. Returns as soon as there is a whole line,
    /// so that lines typed by hand are sent at once.
    ///
    /// # Errors
    /// [`InputError`]; the lines before the one named were all given.
    pub fn next_chunk(&mut self) -> Result<Option<Chunk>, InputError> {
        loop {
            if !self.too_long
                && let Some(chunk) = self.take_lines()
            {
                return Ok(Some(chunk));
            }
            if self.too_long || self.buffer.len() > LINE_BYTES_MAX {
                return Err(InputError::TooLong { line: self.next_line });
            }
            if self.ended {
                return Ok(self.take_rest());
            }
            self.read()?;
        }
    }

    /// The number of the next line, or of the one that an error named.
    pub fn next_line(&self) -> u64 {
        self.next_line
    }

    /// The number of the last line. Reads the input to its end, keeping nothing.
    ///
    /// # Errors
    /// It can't be read, or isn't text.
    pub fn last_line(mut self) -> Result<u64, InputError> {
        let mut newlines = self.skipped;
        let mut open = false;
        loop {
            newlines += self.buffer.iter().filter(|byte| **byte == b'\n').count() as u64;
            open = self.buffer.last().map_or(open, |last| *last != b'\n');
            if self.ended {
                return Ok(self.next_line - 1 + newlines + u64::from(open));
            }
            self.buffer.clear();
            self.read()?;
        }
    }

    fn read(&mut self) -> Result<(), InputError> {
        let decoder = self.decoder.as_mut().map_err(|what| InputError::Encoded { what: *what })?;
        let count = loop {
            match self.input.read(&mut self.part) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => {
                    break result
                        .map_err(|source| InputError::Io { line: self.next_line, source })?;
                }
            }
        };
        let decoded = match count {
            0 => decoder.finish(&mut self.buffer),
            _ => decoder.push(&self.part[..count], &mut self.buffer),
        };
        if let Err(what) = decoded {
            self.decoder = Err(what);
            return Err(InputError::Encoded { what });
        }
        self.ended = count == 0;
        Ok(())
    }

    /// All whole lines in the buffer, up to one that is too long.
    fn take_lines(&mut self) -> Option<Chunk> {
        let last = memchr::memrchr(b'\n', &self.buffer[self.searched..]);
        let Some(last) = last.map(|at| self.searched + at) else {
            self.searched = self.buffer.len();
            return None;
        };
        let block = self.buffer.split_to(last + 1).freeze();
        self.searched = 0;
        let mut lines = Vec::with_capacity(block.len() / 64 + 1);
        let mut start = 0;
        for at in memchr::memchr_iter(b'\n', &block) {
            if at - start > LINE_BYTES_MAX {
                self.too_long = true;
                self.skipped = block[start..].iter().filter(|byte| **byte == b'\n').count() as u64;
                break;
            }
            let cr = !self.reading.any_bytes
                && !self.reading.keep_cr
                && block[start..at].last() == Some(&b'\r');
            lines.push(block.slice(start..at - usize::from(cr)));
            start = at + 1;
        }
        self.chunk_of(lines)
    }

    fn take_rest(&mut self) -> Option<Chunk> {
        let rest = self.buffer.split().freeze();
        self.searched = 0;
        self.chunk_of(Vec::from_iter((!rest.is_empty()).then_some(rest)))
    }

    /// Numbers the lines, and warns of the first that may be several.
    fn chunk_of(&mut self, lines: Vec<Bytes>) -> Option<Chunk> {
        let first_line = self.next_line;
        self.next_line += lines.len() as u64;
        if !(self.has_warned || self.reading.any_bytes || self.reading.keep_cr)
            && let Some(at) = lines.iter().position(|line| text::has_return_inside(line))
        {
            self.has_warned = true;
            let line = first_line + at as u64;
            out::note(format!(
                "line {line} has carriage returns inside; if they are line endings, use `tr '\\r' \
                 '\\n'`"
            ));
        }
        (!lines.is_empty()).then_some(Chunk { first_line, lines })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A reader that returns at most this many bytes at a time.
    struct Drip<'a>(&'a [u8], usize);

    impl Read for Drip<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let n = self.0.len().min(self.1).min(out.len());
            out[..n].copy_from_slice(&self.0[..n]);
            self.0 = &self.0[n..];
            Ok(n)
        }
    }

    const AS_IT_IS: InputOptions = InputOptions { any_bytes: true, keep_cr: false };

    fn all(text: &[u8], step: usize) -> Vec<Vec<u8>> {
        all_as(text, step, AS_IT_IS)
    }

    fn all_as(text: &[u8], step: usize, reading: InputOptions) -> Vec<Vec<u8>> {
        let mut lines = Lines::new(Drip(text, step), reading, 1);
        let mut found: Vec<Vec<u8>> = Vec::new();
        while let Some(chunk) = lines.next_chunk().expect("good input") {
            assert_eq!(chunk.first_line, found.len() as u64 + 1);
            assert!(!chunk.lines.is_empty());
            found.extend(chunk.lines.iter().map(|line| line.to_vec()));
        }
        found
    }

    #[test]
    fn what_a_line_is() {
        assert!(all(b"", 9).is_empty());
        assert_eq!(all(b"\n", 9), [b""]);
        assert_eq!(all(b"a\r\n\nb", 9), [&b"a\r"[..], b"", b"b"]);
        assert_eq!(all(b"a\nb\n", 1), [b"a", b"b"]);
    }

    #[test]
    fn a_file_as_people_save_it() {
        let text = b"\xef\xbb\xbfa\r\n\r\nb\rc\n\xef\xbb\xbf\r";
        for step in [1, 99] {
            let clean = all_as(text, step, InputOptions::default());
            assert_eq!(clean, [&b"a"[..], b"", b"b\rc", b"\xef\xbb\xbf\r"]);
            let kept =
                all_as(text, step, InputOptions { keep_cr: true, ..InputOptions::default() });
            assert_eq!(kept[..2], [&b"a\r"[..], b"\r"]);
            assert_eq!(all(text, step)[0], b"\xef\xbb\xbfa\r");
            assert_eq!(
                all_as(b"PK", step, InputOptions::default()),
                [b"PK"],
                "only the beginning of a beginning"
            );
            assert_eq!(all_as(b"a\rb\r", step, InputOptions::default()), [b"a", b"b"]);
            assert_eq!(
                all_as(b"a\rb", step, InputOptions { keep_cr: true, ..InputOptions::default() }),
                [b"a\rb"]
            );
        }
        for (bytes, expected) in [
            (&b"\xff\xfe{\0"[..], Encoded::Utf16),
            (b"\x1f\x8b\x08", Encoded::Gzip),
            (b"\x28\xb5\x2f\xfd", Encoded::Zstd),
            (b"\xfd7zXZ\0", Encoded::Xz),
            (b"BZh91AY&SY", Encoded::Bzip2),
            (b"\x04\x22\x4d\x18", Encoded::Lz4),
            (b"PK\x03\x04", Encoded::Zip),
        ] {
            let error = Lines::new(Drip(bytes, 1), InputOptions::default(), 1)
                .next_chunk()
                .expect_err("no text");
            assert!(matches!(error, InputError::Encoded { what } if what == expected), "{error}");
            assert_eq!(all(bytes, 1).len(), 1);
        }
    }

    #[test]
    fn a_first_line_with_carriage_returns_does_not_wait_for_the_next() {
        let mut input = Drip(b"10%\r20%\ndone\n", 1);
        let chunk = Lines::new(&mut input, InputOptions::default(), 1)
            .next_chunk()
            .expect("text")
            .expect("a line");
        assert_eq!(chunk.lines, [Bytes::from_static(b"10%\r20%")]);
        assert_eq!(input.0, &b"done\n"[..]);
    }

    #[test]
    fn a_line_too_long_is_named_after_those_before_it() {
        for end in ["", "\nlast\n"] {
            let mut text = b"one\ntwo\n".to_vec();
            text.resize(text.len() + LINE_BYTES_MAX + 1, b'x');
            text.extend_from_slice(end.as_bytes());
            let mut lines = Lines::new(&text[..], AS_IT_IS, 1);
            let mut before = 0;
            let error = loop {
                match lines.next_chunk() {
                    Ok(Some(chunk)) => before += chunk.lines.len(),
                    Ok(None) => unreachable!("the input has a bad line"),
                    Err(error) => break error,
                }
            };
            assert_eq!(before, 2);
            assert!(matches!(error, InputError::TooLong { line: 3 }), "{error}");
            assert_eq!(lines.last_line().expect("memory"), if end.is_empty() { 3 } else { 4 });
        }
        let mut longest = vec![b'x'; LINE_BYTES_MAX];
        longest.push(b'\n');
        assert_eq!(all(&longest, 1 << 20)[0].len(), LINE_BYTES_MAX);
    }

    proptest! {
        #[test]
        fn lines_do_not_depend_on_reads(text in "[ab\r\n]{0,60}", step in 1usize..20, given in 0..9) {
            let mut expected: Vec<&str> = text.split('\n').collect();
            if expected.last() == Some(&"") {
                expected.pop();
            }
            let found = all(text.as_bytes(), step);
            let mut lines = Lines::new(Drip(text.as_bytes(), step), AS_IT_IS, 1);
            for _ in 0..given {
                lines.next_chunk().expect("good input");
            }
            prop_assert_eq!(lines.last_line().expect("memory"), expected.len() as u64);
            prop_assert_eq!(found, expected.iter().map(|line| line.as_bytes().to_vec()).collect::<Vec<_>>());
        }
    }
}
