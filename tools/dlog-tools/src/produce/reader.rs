//! The thread that reads the input: splits it into lines, takes those that were requested, and
//! makes records of them.

use super::files::FileStarts;
use super::input::{Chunk, InputOptions, Lines};
use super::line::{Line, LineFormat};
use bytes::Bytes;
use dlog_client::Record;
use dlog_format::records::ranges::Ranges;
use std::collections::VecDeque;
use std::io::Read;
use tokio::sync::{mpsc, oneshot};

/// Lines that were read and understood. Few at a time: what one read of the input gave.
#[derive(Debug, Default)]
pub struct Records {
    /// One for each record.
    pub sources: Vec<Source>,
    /// Each with the partition that it has to go to.
    pub records: VecDeque<(Option<u32>, Record)>,
}

/// What the report needs of a record.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    pub line: u64,
    /// Of its key and its value.
    pub bytes: u64,
}

impl Records {
    fn with_capacity(count: usize) -> Records {
        Records { sources: Vec::with_capacity(count), records: VecDeque::with_capacity(count) }
    }

    fn push(&mut self, line: u64, Line { partition, record }: Line) {
        let bytes = record.key.iter().chain(&record.value).map(Bytes::len).sum::<usize>() as u64;
        self.sources.push(Source { line, bytes });
        self.records.push_back((partition, record));
    }
}

/// An input error. No later line is sent.
#[derive(Debug)]
pub struct BadInput {
    pub line: u64,
    pub error: anyhow::Error,
}

/// The part of the input to send.
pub struct Plan {
    pub format: LineFormat,
    /// How the text is split into lines.
    pub reading: InputOptions,
    /// Which lines.
    pub asked: Ranges,
    /// How many files the input has.
    pub files: usize,
    /// The first line of each file, set as they are read.
    pub starts: FileStarts,
}

impl Plan {
    /// Passes the lines on, and then sends the number of the last one to `end`, so that missing
    /// lines can be named. For that it reads the input to its end, even after an error, and even if
    /// nobody takes lines any more. If the input can't be read to its end, `end` gets nothing.
    pub fn read(
        &self,
        mut input: impl Read,
        chunks: mpsc::Sender<Result<Records, BadInput>>,
        end: oneshot::Sender<u64>,
    ) {
        let mut next_line = 1;
        // None: no further line is taken.
        let mut chunks = Some(chunks);
        for _ in 0..self.files {
            self.starts.begin(next_line);
            let mut lines = Lines::new(&mut input, self.reading, next_line);
            if let Some(to) = &chunks
                && let Err(bad) = self.hand_over(&mut lines, to)
            {
                // The receiver may be gone.
                bad.map_or(Ok(()), |bad| to.blocking_send(Err(bad))).unwrap_or(());
                chunks = None;
            }
            if let Some(last) = self.asked.last().filter(|last| *last < lines.next_line()) {
                drop(chunks);
                return end.send(last).unwrap_or(());
            }
            let Ok(last) = lines.last_line() else { return };
            next_line = last + 1;
        }
        if let Some((to, asked)) = chunks.zip(self.asked.last()) {
            let error = anyhow::anyhow!(
                "line {asked} was requested, but the input has {} lines",
                next_line - 1
            );
            to.blocking_send(Err(BadInput { line: next_line, error })).unwrap_or(());
        }
        end.send(next_line - 1).unwrap_or(());
    }

    /// Returns at the end of the file, or after the last line that was asked for.
    ///
    /// # Errors
    /// The input's error; `None` if the receiver is gone.
    fn hand_over(
        &self,
        lines: &mut Lines<impl Read>,
        chunks: &mpsc::Sender<Result<Records, BadInput>>,
    ) -> Result<(), Option<BadInput>> {
        // A blank line, which is a record only if a non-blank line follows.
        let mut held = None;
        while held.is_some() || self.asked.last().is_none_or(|last| last >= lines.next_line()) {
            let next = lines
                .next_chunk()
                .map_err(|error| BadInput { line: lines.next_line(), error: error.into() })?;
            let Some(chunk) = next else { break };
            let Chunk { first_line, lines: mut texts } = chunk;
            let end = texts.split_off(texts.len() - self.format.blank_end(&texts));
            let blank = end.into_iter().next().map(|text| (first_line + texts.len() as u64, text));
            if texts.is_empty() && self.format.needs_content() {
                held = held.or(blank);
                continue;
            }
            let before = std::mem::replace(&mut held, blank);
            let mut parsed = Records::with_capacity(texts.len() + 1);
            let mut bad = None;
            let numbered = before.into_iter().chain((first_line..).zip(texts));
            for (line, text) in numbered
                .filter(|(line, text)| self.asked.contains(*line) && !self.format.skips(text))
            {
                match self.format.parse(text) {
                    Ok(record) => parsed.push(line, record),
                    Err(why) => {
                        let sent = if line == 1 {
                            "nothing was sent"
                        } else {
                            "the lines before it were sent, none after it"
                        };
                        let error = anyhow::anyhow!("line {line}: {why}; {sent}");
                        bad = Some(BadInput { line, error });
                        break;
                    }
                }
            }
            if !parsed.records.is_empty() {
                chunks.blocking_send(Ok(parsed)).map_err(|_| None)?;
            }
            if bad.is_some() {
                return Err(bad);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::line::KeySource;
    use dlog_format::records::pick::Pointer;

    /// Lines that were handed over, the line of the error with its text, and the end.
    fn read(
        key: KeySource,
        asked: &str,
        input: &'static [u8],
    ) -> (Vec<u64>, Option<(u64, String)>, Option<u64>) {
        let (chunks, mut parsed) = mpsc::channel(8);
        let (told, mut end) = oneshot::channel();
        let format = LineFormat { key, ..LineFormat::default() };
        let (asked, starts) = (Ranges::parse(asked).expect("ranges"), FileStarts::default());
        Plan { format, reading: InputOptions::default(), asked, files: 1, starts }
            .read(input, chunks, told);
        let (mut good, mut bad) = (Vec::new(), None);
        while let Some(chunk) = parsed.blocking_recv() {
            match chunk {
                Ok(chunk) => good.extend(chunk.sources.iter().map(|source| source.line)),
                Err(error) => bad = Some((error.line, error.error.to_string())),
            }
        }
        (good, bad, end.try_recv().ok())
    }

    #[test]
    fn a_bad_line_is_named_and_those_before_it_are_kept() {
        let (good, bad, end) =
            read(KeySource::Separator(":".into()), "1-", b"a:1\nb:2\nnothing\nc:3\nd");
        assert_eq!((good, end), (vec![1, 2], Some(5)));
        let (line, text) = bad.expect("a bad line");
        assert!(line == 3 && text.starts_with("line 3: no key separator"), "{text}");
        assert_eq!(read(KeySource::None, "1-", b"x\n\n"), (vec![1, 2], None, Some(2)));
        let (good, bad, end) = read(KeySource::None, "1-", b"\x1f\x8b\x08\n\n");
        assert_eq!(
            (good, bad.map(|(line, _)| line), end),
            (vec![], Some(1), None),
            "packed lines can't be counted"
        );
    }

    #[test]
    fn an_empty_last_line_has_no_key() {
        let colon = || KeySource::Separator(":".into());
        for asked in ["1-", "1-2"] {
            assert_eq!(read(colon(), asked, b"a:1\n\n"), (vec![1], None, Some(2)));
            assert_eq!(
                read(KeySource::Fixed(Bytes::new()), asked, b"a\n\n"),
                (vec![1], None, Some(2))
            );
            let (good, bad, _) = read(colon(), asked, b"a:1\n\nb:2\n");
            assert_eq!(
                (good, bad.map(|(line, _)| line)),
                (vec![1], Some(2)),
                "an empty line in between is an error"
            );
        }
        assert_eq!(
            read(colon(), "1-", b"a:1\n\n  \n\n"),
            (vec![1], None, Some(4)),
            "nor have several"
        );
    }

    #[test]
    fn blank_lines_between_json_are_left_out() {
        let by_id = KeySource::Json(Pointer::new("/id").expect("a pointer"));
        assert_eq!(
            read(by_id, "1-", b"\n{\"id\":1}\n  \n\n{\"id\":2}\n"),
            (vec![2, 5], None, Some(5))
        );
    }

    #[test]
    fn only_what_was_asked_for() {
        let input = b"1\n2\n3\n4\n5\n6\n";
        assert_eq!(read(KeySource::None, "2,4-5", input), (vec![2, 4, 5], None, Some(5)));
        // A bad line that nobody asked for.
        assert_eq!(
            read(KeySource::Separator(":".into()), "2-", b"a\nb:1\n"),
            (vec![2], None, Some(2))
        );
        let (good, bad, end) = read(KeySource::None, "6,9", input);
        assert_eq!((good, end), (vec![6], Some(6)));
        assert_eq!(
            bad.expect("there is no line 9"),
            (7, "line 9 was requested, but the input has 6 lines".to_owned())
        );
    }
}
