//! The pipeline of the lines: a thread reads and splits them, a task passes them to the producer,
//! further tasks wait for the acks (one for each chunk of lines, whatever its partitions), and the
//! caller counts the results. The producer bounds the lines in flight, and a channel those that are
//! read ahead.

use super::limit::Limit;
use super::reader::{BadInput, Plan, Records, Source};
use crate::consume::sink::Sink;
use dlog_client::partitioner::partition_for_key_by_crc32;
use dlog_client::{BatchResult, Deliveries, Error, Outcome, Producer, Record};
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::progress::Progress;
use dlog_format::records::ranges::Ranges;
use dlog_format::records::report::Tally;
use std::collections::VecDeque;
use std::future::Future;
use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Chunks read ahead of the producer. A chunk is what one read of the input gave.
const CHUNKS_AHEAD: usize = 2;
/// After a failure the rest of the input is read to count its lines. This is the limit in seconds;
/// it ends earlier if no more input arrives.
const COUNT_SECONDS: usize = 10;

/// Takes the records: a producer, or a transaction.
pub trait Outlet {
    fn send_some(
        &mut self,
        topic: &str,
        records: &mut VecDeque<(Option<u32>, Record)>,
    ) -> impl Future<Output = Result<Deliveries, Error>> + Send;
    fn flush(&mut self) -> impl Future<Output = ()> + Send;
}

impl Outlet for Producer {
    async fn send_some(
        &mut self,
        topic: &str,
        records: &mut VecDeque<(Option<u32>, Record)>,
    ) -> Result<Deliveries, Error> {
        Producer::send_some(self, topic, records).await
    }

    fn flush(&mut self) -> impl Future<Output = ()> + Send {
        Producer::flush(self)
    }
}

/// Where the records go.
pub struct Target {
    pub topic: String,
    /// The partition, if it was chosen.
    pub partition: Option<u32>,
    /// The number of partitions, if keys are partitioned by CRC-32 as in librdkafka.
    pub by_crc32: Option<u32>,
    /// The largest batch.
    pub limit: Limit,
}

impl Target {
    /// Gives the records the partition that the flags choose.
    fn assign(&self, records: &mut VecDeque<(Option<u32>, Record)>) {
        if self.partition.is_none() && self.by_crc32.is_none() {
            return;
        }
        for (partition, record) in records {
            *partition = self.partition.or(*partition).or_else(|| self.partition_by_crc32(record));
        }
    }

    fn partition_by_crc32(&self, record: &Record) -> Option<u32> {
        let key = record.key.as_ref().filter(|key| !key.is_empty())?;
        Some(partition_for_key_by_crc32(key, self.by_crc32?))
    }
}

/// An event for the caller.
enum Event {
    /// The result of some of these lines.
    Completed(Arc<[Source]>, BatchResult),
    /// The caller gave up waiting for these lines.
    GivenUp(Vec<u64>),
    /// A record was rejected before it was sent.
    Rejected { line: u64, error: Error },
    /// The input is wrong; nothing after this is sent.
    BadInput(BadInput),
    /// Sending ended early, before the line `first`.
    Unsent { first: u64 },
}

/// The progress of reading, and its display.
pub struct ReadProgress {
    pub progress: Progress,
    /// Bytes read.
    pub read: Arc<AtomicU64>,
}

/// Lines on their way.
pub struct Pipeline {
    events: mpsc::UnboundedReceiver<Event>,
    /// No further line is to be sent.
    stop: CancellationToken,
    /// Nobody waits for acks any more.
    give_up: CancellationToken,
    /// The input's last line.
    last_line: oneshot::Receiver<u64>,
    asked: Ranges,
}

/// The result of a run.
///
/// Invariant: every requested line is in the tally.
#[derive(Default)]
pub struct RunResult {
    /// The results of the records.
    pub tally: Tally,
    /// The error of the earliest failed line, with its number. Line 0 stands for standard output.
    pub error: Option<(u64, anyhow::Error)>,
    /// That line has to be corrected.
    pub bad_line: Option<u64>,
    /// The last line that was passed to the producer; 0 if none was.
    pub last_sent: u64,
    /// Ctrl-C ended it.
    pub interrupted: bool,
}

impl RunResult {
    pub fn exit(&self) -> Exit {
        match &self.error {
            _ if self.interrupted => Exit::Interrupted,
            _ if self.tally.unknown_count() > 0 => Exit::OutcomeUnknown,
            Some((_, error)) => match Exit::of_error(error) {
                known @ (Exit::Unsafe | Exit::Usage) => known,
                _ => Exit::Failed,
            },
            None if !self.tally.missing().is_empty() => Exit::Failed,
            None => Exit::Done,
        }
    }
}

impl RunResult {
    /// Keeps the error of the first line that has one.
    fn note(&mut self, line: u64, error: anyhow::Error) {
        if self.error.as_ref().is_none_or(|(first, _)| line < *first) {
            self.error = Some((line, error));
        }
    }
}

impl Pipeline {
    /// Starts to read. The caller runs both results at the same time.
    pub fn start(
        to: Target,
        plan: Plan,
        input: impl Read + Send + 'static,
    ) -> (Pipeline, SendTask) {
        let (chunks, parsed) = mpsc::channel(CHUNKS_AHEAD);
        let (last_line_to, last_line) = oneshot::channel();
        let asked = plan.asked.clone();
        // Not a task: a read of standard input may never return.
        std::thread::spawn(move || plan.read(input, chunks, last_line_to));
        let (events_to, events) = mpsc::unbounded_channel();
        let stop = CancellationToken::new();
        let give_up = CancellationToken::new();
        let task = SendTask {
            to,
            parsed,
            events: events_to,
            stop: stop.clone(),
            give_up: give_up.clone(),
        };
        (Pipeline { events, stop, give_up, last_line, asked }, task)
    }

    /// Counts until everything is settled. The first Ctrl-C or error stops the sending, a second
    /// Ctrl-C the waiting.
    pub async fn run(mut self, verbose: bool, mut reading: ReadProgress) -> RunResult {
        let mut ended = RunResult::default();
        let mut sink = Sink::new(std::io::stdout());
        let mut unsent = None;
        let mut interrupt = Box::pin(runtime::interrupted());
        loop {
            if self.events.is_empty()
                && sink.is_dirty()
                && let Err(error) = out::check(sink.flush())
            {
                self.stop.cancel();
                ended.note(0, error);
            }
            reading.progress.at(reading.read.load(Ordering::Relaxed));
            tokio::select! {
                event = self.events.recv() => match event {
                    None => break,
                    Some(Event::Unsent { first }) => unsent = Some(first),
                    Some(event) => {
                        if self.take(&mut ended, verbose.then_some(&mut sink), event) {
                            self.stop.cancel();
                        }
                    }
                },
                () = &mut interrupt => {
                    if ended.interrupted {
                        self.give_up.cancel();
                    }
                    ended.interrupted = true;
                    self.stop.cancel();
                    interrupt = Box::pin(runtime::interrupted());
                }
            }
        }
        if let Some(first) = unsent {
            let last = tokio::select! {
                last = end_of_input(&mut self.last_line, &reading.read, !ended.interrupted) => last,
                () = &mut interrupt => None,
            };
            ended.tally.unsent(&self.asked, first, last);
        }
        reading.progress.finish();
        ended
    }

    /// Counts what an event says; `true` if something went wrong.
    fn take(
        &self,
        ended: &mut RunResult,
        sink: Option<&mut Sink<std::io::Stdout>>,
        event: Event,
    ) -> bool {
        match event {
            Event::Completed(sources, result) => {
                let last = result.places.last().map_or(0, |place| sources[*place].line);
                ended.last_sent = ended.last_sent.max(last);
                match count(&mut ended.tally, sink, &sources, result) {
                    Ok(()) => return false,
                    Err((line, error)) => ended.note(line, error),
                }
            }
            Event::GivenUp(lines) => {
                ended.last_sent = lines.iter().copied().fold(ended.last_sent, u64::max);
                lines.into_iter().for_each(|line| ended.tally.unknown(line));
            }
            Event::Rejected { line, error } => {
                ended.tally.rejected(line);
                ended.note(
                    line,
                    anyhow::Error::new(error).context(format!("line {line} was not sent")),
                );
            }
            Event::BadInput(BadInput { line, error }) => {
                ended.bad_line = Some(line);
                ended.note(line, error);
            }
            Event::Unsent { .. } => {}
        }
        true
    }
}

/// Counts the records of a batch, and prints their acks if requested.
///
/// # Errors
/// The first line and its error, or line 0 if standard output can't be written.
fn count(
    tally: &mut Tally,
    sink: Option<&mut Sink<std::io::Stdout>>,
    sources: &[Source],
    BatchResult { partition, places, first_offset, .. }: BatchResult,
) -> Result<(), (u64, anyhow::Error)> {
    let own = || places.iter().map(|place| sources[*place]);
    let error = match first_offset {
        Ok(first) => {
            let offsets = first.0..first.0 + places.len() as u64;
            tally.acked_all(partition, offsets.clone(), own().map(|source| source.bytes).sum());
            let Some(sink) = sink else { return Ok(()) };
            let printed = offsets.zip(own()).try_for_each(|(offset, Source { line, .. })| {
                writeln!(sink.buffer(), "{partition} {offset} {line}").and_then(|()| sink.settle())
            });
            return out::check(printed).map_err(|error| (0, error));
        }
        Err(error) => error,
    };
    let line = sources[places[0]].line;
    let text = match error.outcome() {
        Outcome::Unknown => {
            own().for_each(|source| tally.unknown(source.line));
            format!("line {line} may or may not have been appended")
        }
        Outcome::Rejected => {
            own().for_each(|source| tally.rejected(source.line));
            format!("line {line} was not appended")
        }
    };
    Err((line, anyhow::Error::new(error).context(text)))
}

/// The number of the input's last line. Waits only while input arrives, and not for long unless the
/// caller is `patient`.
async fn end_of_input(
    last: &mut oneshot::Receiver<u64>,
    read: &AtomicU64,
    patient: bool,
) -> Option<u64> {
    let mut before = read.load(Ordering::Relaxed);
    for _ in 0..if patient { COUNT_SECONDS } else { 1 } {
        if let Ok(last) = tokio::time::timeout(Duration::from_secs(1), &mut *last).await {
            return last.ok();
        }
        let so_far = read.load(Ordering::Relaxed);
        if so_far == before {
            return None;
        }
        before = so_far;
    }
    None
}

/// Passes the lines to an [`Outlet`].
pub struct SendTask {
    to: Target,
    parsed: mpsc::Receiver<Result<Records, BadInput>>,
    events: mpsc::UnboundedSender<Event>,
    stop: CancellationToken,
    give_up: CancellationToken,
}

impl SendTask {
    /// Ends with the last line, with a refusal, or when it is stopped.
    pub async fn run(mut self, outlet: &mut impl Outlet) {
        let mut next = 1;
        let ended_early = loop {
            let chunk = tokio::select! {
                biased;
                () = self.stop.cancelled() => break true,
                chunk = self.parsed.recv() => chunk,
            };
            match chunk {
                None => break false,
                Some(Ok(chunk)) => {
                    let last = chunk.sources.last().map_or(next, |source| source.line);
                    let unsent = self.send_chunk(outlet, chunk).await;
                    next = unsent.unwrap_or(last + 1);
                    if unsent.is_some() {
                        break true;
                    }
                }
                Some(Err(bad)) => {
                    self.emit(Event::BadInput(bad));
                    break true;
                }
            }
        };
        if ended_early {
            self.emit(Event::Unsent { first: next });
        }
        // The reader then only counts.
        drop(self.parsed);
        tokio::select! {
            // Send the batches that are still lingering.
            () = outlet.flush() => {}
            () = self.give_up.cancelled() => {}
        }
    }

    fn emit(&self, event: Event) {
        self.events.send(event).unwrap_or(());
    }

    /// Sends a chunk. Returns the first unsent line, if it had to stop early.
    async fn send_chunk(&mut self, outlet: &mut impl Outlet, chunk: Records) -> Option<u64> {
        let Records { sources, mut records } = chunk;
        self.to.assign(&mut records);
        let (fitting, too_large) = self.to.limit.count_fitting(&records).await;
        records.truncate(fitting);
        let mut sent = 0;
        let mut refusal = too_large;
        while !records.is_empty() {
            let result = tokio::select! {
                biased;
                result = outlet.send_some(&self.to.topic, &mut records) => result,
                () = self.stop.cancelled() => return Some(sources[sent].line),
            };
            match result {
                Ok(deliveries) => {
                    let own = sources[sent..fitting - records.len()].into();
                    sent = fitting - records.len();
                    tokio::spawn(settle(
                        own,
                        deliveries,
                        self.events.clone(),
                        self.give_up.clone(),
                    ));
                }
                Err(error) => {
                    refusal = Some(error);
                    break;
                }
            }
        }
        let error = self.to.limit.explain(refusal?).await;
        let line = sources[sent].line;
        self.emit(Event::Rejected { line, error });
        Some(line)
    }
}

/// Waits for the acks of one call, and passes them on as they arrive, in any order of partitions.
async fn settle(
    sources: Arc<[Source]>,
    mut deliveries: Deliveries,
    events: mpsc::UnboundedSender<Event>,
    give_up: CancellationToken,
) {
    let mut is_settled = vec![false; sources.len()];
    loop {
        let result = tokio::select! {
            biased;
            result = deliveries.next_batch() => result,
            () = give_up.cancelled() => break,
        };
        let Some(result) = result else { return };
        result.places.iter().for_each(|place| is_settled[*place] = true);
        events.send(Event::Completed(Arc::clone(&sources), result)).unwrap_or(());
    }
    let waiting = sources.iter().zip(is_settled).filter(|(_, is_settled)| !is_settled);
    events.send(Event::GivenUp(waiting.map(|(source, _)| source.line).collect())).unwrap_or(());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes() {
        let end = |unknown: bool, missing: bool, bad: bool, interrupted| {
            let mut ended = RunResult { interrupted, ..RunResult::default() };
            (0..u64::from(unknown)).for_each(|_| ended.tally.unknown(1));
            (0..u64::from(missing)).for_each(|_| ended.tally.rejected(2));
            (0..u64::from(bad)).for_each(|_| ended.note(3, anyhow::anyhow!("bad line")));
            ended.exit()
        };
        assert_eq!(end(false, false, false, false), Exit::Done);
        assert_eq!(end(false, true, false, false), Exit::Failed);
        assert_eq!(end(false, false, true, false), Exit::Failed);
        assert_eq!(end(true, true, true, false), Exit::OutcomeUnknown);
        assert_eq!(end(true, false, false, true), Exit::Interrupted);
    }

    #[test]
    fn the_first_line_with_a_fault_is_told() {
        let mut ended = RunResult::default();
        for line in [7, 3, 5] {
            ended.note(line, anyhow::anyhow!("line {line}"));
        }
        assert_eq!(ended.error.expect("an error").0, 3);
    }
}
