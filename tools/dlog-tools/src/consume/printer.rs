//! [`Printer`]: prints the records of a source, and tells it which ones may be committed.

use super::decode::Decoder;
use super::outlet::Outlet;
use super::progress::{Mark, Progress};
use super::sink::{self, Sink};
use super::source::{Source, Step};
use dlog_client::encryption::is_sealed;
use dlog_client::{ConsumedRecord, Offset, Record, Selection};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::records::format::{Format, Medium, RecordView};
use dlog_format::records::framing::{Part, UsedSchemas, binary_format};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often a command that waits for records looks for warnings.
const WARNINGS_EVERY: Duration = Duration::from_secs(1);
/// No event tells a writer that its pipe is empty, so it looks at least this often.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// How long the reader of a pipe has after Ctrl-C to take the last records.
const LAST_WAIT: Duration = Duration::from_secs(2);

pub struct Printer {
    format: Format,
    medium: Medium,
    selection: Selection,
    sink: Sink<Outlet>,
    progress: Progress,
    /// Records still to print.
    left: u64,
    /// Whether the last record was taken from the source, but not handed to the sink.
    has_unprinted: bool,
    has_met_sealed: bool,
    /// Whether the user is still to be told of `--decode`.
    pub hints_at_decoding: bool,
}

impl Printer {
    pub fn new(format: Format, selection: Selection, out: Outlet, left: u64) -> Printer {
        Printer {
            format,
            medium: if out.is_terminal() { Medium::Terminal } else { Medium::Bytes },
            selection,
            sink: Sink::new(out),
            progress: Progress::default(),
            left,
            has_unprinted: false,
            has_met_sealed: false,
            hints_at_decoding: false,
        }
    }

    pub async fn print_all(
        &mut self,
        consumer: &mut Source,
        mut decoder: Option<&mut Decoder>,
        stop: &CancellationToken,
    ) -> anyhow::Result<Exit> {
        let mut interrupted = pin!(async {
            tokio::select! {
                () = stop.cancelled() => Ok(Exit::Interrupted),
                () = sink::reader_gone() => Err(out::Closed.into()),
            }
        });
        let mut no_waiting = Context::from_waker(Waker::noop());
        while self.left > 0 {
            if stop.is_cancelled() {
                return Ok(Exit::Interrupted);
            }
            let ready = pin!(consumer.next()).poll(&mut no_waiting);
            let next = match ready {
                Poll::Ready(next) => next,
                Poll::Pending => {
                    // With `--follow` a record is printed when it arrives, not when a buffer is
                    // full.
                    out::check(self.sink.flush())?;
                    self.mark_arrived(consumer, false)?;
                    consumer.warn();
                    let pause = if self.progress.is_empty() { WARNINGS_EVERY } else { LOOK_EVERY };
                    tokio::select! {
                        next = consumer.next() => next,
                        () = tokio::time::sleep(pause) => continue,
                        ended = &mut interrupted => return ended,
                    }
                }
            };
            match next.transpose()? {
                None => break,
                Some(Step::Flush) => {
                    out::check(self.sink.flush())?;
                    tokio::select! {
                        arrived = self.all_arrived(consumer) => arrived?,
                        ended = &mut interrupted => return ended,
                    }
                }
                Some(Step::Record(topic, mut record)) => {
                    self.has_unprinted = true;
                    let mut used = Some(UsedSchemas::default());
                    if let Some(decoder) = decoder.as_deref_mut() {
                        let mut decoding = pin!(decoder.decode(&topic, &mut record));
                        used = match decoding.as_mut().poll(&mut no_waiting) {
                            Poll::Ready(used) => used?,
                            Poll::Pending => {
                                out::check(self.sink.flush())?;
                                tokio::select! {
                                    used = decoding => used?,
                                    ended = &mut interrupted => return ended,
                                }
                            }
                        };
                    }
                    let partition = record.partition;
                    let next = record.offset.plus(1);
                    if let Some(used) = used {
                        self.print(&topic, record, used)?;
                    }
                    if consumer.commits() {
                        self.note_printed(topic, partition, next);
                    }
                    self.has_unprinted = false;
                    out::check(self.sink.settle())?;
                }
            }
            if !self.sink.is_dirty() {
                self.mark_arrived(consumer, false)?;
                consumer.warn();
            }
        }
        Ok(Exit::Done)
    }

    /// Writes the rest, and marks all that arrives. It waits for the reader of a pipe, as a larger
    /// output would.
    pub async fn finish(
        &mut self,
        consumer: &mut Source,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let flushed = out::check(self.sink.flush());
        let given_up = async {
            tokio::select! {
                () = async { stop.cancelled().await; tokio::time::sleep(LAST_WAIT).await } => {}
                () = sink::reader_gone() => {}
            }
        };
        tokio::select! {
            biased;
            arrived = self.all_arrived(consumer) => arrived?,
            () = given_up => self.mark_arrived(consumer, true).map(drop)?,
        }
        flushed
    }

    fn note_printed(&mut self, topic: Arc<str>, partition: u32, next: Offset) {
        let written = self.sink.out().written();
        let bytes = written + self.sink.buffer().len() as u64;
        // The reader of a pipe can stop after any record. Elsewhere a buffer arrives as a whole.
        let merge_from = if self.sink.out().is_pipe() { bytes } else { written + 1 };
        self.progress.push(Mark { topic, partition, next, bytes }, merge_from);
    }

    /// Lets the group commit the records that have arrived. Returns whether all written ones have.
    fn mark_arrived(&mut self, consumer: &mut Source, is_urgent: bool) -> anyhow::Result<bool> {
        let mut has_all = true;
        if !self.progress.is_empty() {
            let arrived = out::check(self.sink.out().arrived(is_urgent))?;
            has_all = arrived == self.sink.out().written() || !self.sink.out().is_pipe();
            while let Some(mark) = self.progress.pop(arrived) {
                consumer.mark(mark);
            }
        }
        if self.progress.is_empty() && !self.has_unprinted {
            consumer.mark_all();
        }
        Ok(has_all)
    }

    /// Returns once all that was written has arrived, and is marked.
    async fn all_arrived(&mut self, consumer: &mut Source) -> anyhow::Result<()> {
        let mut pause = Duration::from_millis(1);
        while !self.mark_arrived(consumer, true)? {
            tokio::time::sleep(pause).await;
            pause = LOOK_EVERY.min(2 * pause);
        }
        Ok(())
    }

    /// Says once each why values can't be read.
    fn hint(&mut self, topic: &str, record: &Record) {
        if !self.has_met_sealed && is_sealed(record) {
            self.has_met_sealed = true;
            out::note(format!(
                "warning: records of {topic} are encrypted, and stay sealed without --decrypt-with \
                 FILE"
            ));
        }
        if self.hints_at_decoding
            && let Some(format) = Part::Value.frame(record).as_ref().and_then(binary_format)
        {
            self.hints_at_decoding = false;
            out::note(format!(
                "warning: values of {topic} seem to be {format}; --decode prints them as JSON"
            ));
        }
    }

    fn print(
        &mut self,
        topic: &str,
        record: ConsumedRecord,
        schemas: UsedSchemas,
    ) -> anyhow::Result<()> {
        let ConsumedRecord { partition, offset, record } = record;
        self.hint(topic, &record);
        let omits_value = self.selection.omits_values;
        let view = RecordView {
            topic,
            partition,
            offset: offset.0,
            timestamp_ms: record.timestamp.0,
            key: record.key.as_ref(),
            value: if omits_value { None } else { record.value.as_ref() },
            headers: &record.headers,
            schemas,
        };
        self.left -= 1;
        let written = if omits_value {
            self.format.write_without_value(
                self.sink.buffer(),
                self.medium,
                &view,
                self.selection.value_bytes(&record),
            )
        } else {
            self.format.write(self.sink.buffer(), self.medium, &view)
        };
        out::check(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_printed_and_counted() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let out = file.reopen().and_then(Outlet::new).expect("our own file");
        let mut printer = Printer::new(Format::Raw, Selection::default(), out, 2);
        let record = Record { value: Some("v".into()), ..Default::default() };
        let record = ConsumedRecord { partition: 0, offset: Offset(1), record };
        printer.print("t", record, UsedSchemas::default()).expect("memory");
        assert_eq!(printer.left, 1);
        printer.sink.flush().expect("memory");
        assert_eq!(std::fs::read(file.path()).expect("our own file"), b"v\n");
    }
}
