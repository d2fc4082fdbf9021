//! [`Printer`]: prints the records of a source, and tells it which ones may be committed.

use super::decode::Decoder;
use super::sink::{self, Sink};
use super::source::{Source, Step};
use dlog_client::encryption::is_sealed;
use dlog_client::{ConsumedRecord, Offset, Record, Selection};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::records::format::{Format, RecordView};
use dlog_format::records::framing::{Part, UsedSchemas, binary_format};
use std::io::Write;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;

/// How often a command that waits for records looks for warnings.
const WARNINGS_EVERY: Duration = Duration::from_secs(1);

pub struct Printer<W: Write> {
    format: Format,
    selection: Selection,
    pub sink: Sink<W>,
    /// Records still to print.
    left: u64,
    /// The partition and offset of a record that was taken from the source, but not printed.
    pub unprinted: Option<(u32, Offset)>,
    has_met_sealed: bool,
    /// Whether the user is still to be told of `--decode`.
    pub hints_at_decoding: bool,
}

/// Prints the warnings.
pub fn warn(consumer: &mut Source) {
    for warning in consumer.take_warnings() {
        out::note(format!("warning: {warning}"));
    }
}

impl<W: Write> Printer<W> {
    pub fn new(format: Format, selection: Selection, out: W, left: u64) -> Printer<W> {
        let sink = Sink::new(out);
        Printer {
            format,
            selection,
            sink,
            left,
            unprinted: None,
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
            let next = match Pin::new(&mut *consumer).poll_next(&mut no_waiting) {
                Poll::Ready(next) => next,
                Poll::Pending => {
                    // With `--follow` a record is printed when it arrives, not when a buffer is
                    // full.
                    out::check(self.sink.flush())?;
                    consumer.mark_printed();
                    warn(consumer);
                    tokio::select! {
                        next = consumer.next() => next,
                        () = tokio::time::sleep(WARNINGS_EVERY) => continue,
                        ended = &mut interrupted => return ended,
                    }
                }
            };
            match (next.transpose()?, decoder.as_deref_mut()) {
                (None, _) => break,
                (Some(Step::Flush), _) => out::check(self.sink.flush())?,
                (Some(Step::Record(topic, record)), None) => {
                    self.print(&topic, record, UsedSchemas::default())?
                }
                (Some(Step::Record(topic, mut record)), Some(decoder)) => {
                    self.unprinted = Some((record.partition, record.offset));
                    let used = {
                        let mut decoding = pin!(decoder.decode(&topic, &mut record));
                        match decoding.as_mut().poll(&mut no_waiting) {
                            Poll::Ready(used) => used?,
                            Poll::Pending => {
                                out::check(self.sink.flush())?;
                                tokio::select! {
                                    used = decoding => used?,
                                    ended = &mut interrupted => return ended,
                                }
                            }
                        }
                    };
                    if let Some(used) = used {
                        self.print(&topic, record, used)?;
                    }
                    self.unprinted = None;
                }
            }
            if !self.sink.is_dirty() {
                consumer.mark_printed();
                warn(consumer);
            }
        }
        Ok(Exit::Done)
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
                &view,
                self.selection.value_bytes(&record),
            )
        } else {
            self.format.write(self.sink.buffer(), &view)
        };
        out::check(written.and_then(|()| self.sink.settle()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_printed_and_counted() {
        let mut written = Vec::new();
        let mut printer = Printer::new(Format::Raw, Selection::default(), &mut written, 2);
        let record = Record { value: Some("v".into()), ..Default::default() };
        let record = ConsumedRecord { partition: 0, offset: Offset(1), record };
        printer.print("t", record, UsedSchemas::default()).expect("memory");
        assert_eq!(printer.left, 1);
        printer.sink.flush().expect("memory");
        assert_eq!(written, b"v\n");
    }
}
