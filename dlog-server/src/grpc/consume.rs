//! The consume streams. They return complete batches that are committed and readable on this node's
//! replica, without the markers of transactions, and by default without aborted and open ones.
//! With conditions, they return the runs of matching records instead.
//!
//! Each stream is a task that reads a chunk, sends it, and reads the next. At the end of the log it
//! waits for the replica's progress. It does so only if it has read everything up to the last bound
//! that it saw, so it misses no record. The task ends when the client disconnects, loses its
//! permission or leaves a chunk unread for too long, the node stops, or the replica is deleted.

mod encoding;
mod filling;
mod outgoing;
mod start;

use super::log::LogService;
use super::responses::{STREAM_PATIENCE, Sender};
use crate::grpc::status::to_status;
use bytes::Bytes;
use dlog_core::batch::BATCH_HEADER_BYTES;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{BatchHeader, Offset, TopicName, limits};
use dlog_node::api::filtering::{Chunk, Filtering};
use dlog_node::api::reading::{self, Read, Reading};
use dlog_node::api::{NodeContext, ReplicaHandle, ReplicaProgress, lookup};
use dlog_node::auth::{Caller, Direction, Operation, Permission};
use dlog_node::base::errors::{no_memory, shutting_down};
use dlog_protocol::cluster_id::CLUSTER_ID_HEADER;
use dlog_protocol::v1::{ConsumeRequest, ConsumeResponse};
use dlog_protocol::{ConsumeInput, gaps};
use dlog_storage::BatchRead;
use outgoing::Outgoing;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response};

/// Pause before another read if the bound says that there are more records, but the list of
/// segments doesn't have them yet. The writer updates the two one after the other.
const BETWEEN: Duration = Duration::from_millis(2);

/// How long a stream with an end waits for records that were just committed and aren't readable
/// yet. If the replica lacks records for another reason, the stream ends at its last readable one.
const JUST_COMMITTED: Duration = Duration::from_millis(20);

/// The longest silence of a stream that waits for its quota, for the object store or for a scan.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// The request of one stream, and the replica that it reads.
struct Consumer {
    context: Arc<NodeContext>,
    handle: Arc<ReplicaHandle>,
    input: ConsumeInput,
    caller: Caller,
    topic: TopicName,
    /// Whether the client takes a gap for damage.
    needs_fillers: bool,
    filtering: Option<Filtering>,
}

/// Why a stream ends early.
enum Ended {
    Failed(ErrorDetail),
    /// The client is gone or doesn't read.
    Unsent(Status),
}

impl From<ErrorDetail> for Ended {
    fn from(error: ErrorDetail) -> Ended {
        Ended::Failed(error)
    }
}

/// The next action of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Read up to the bound.
    Read,
    /// All readable records were sent: wait for progress.
    Wait,
    /// All requested records were sent.
    End,
}

/// Opens a stream.
///
/// # Errors
/// A status with details, if this node doesn't have the topic, the partition or the replica, or if
/// too many streams are open.
pub fn start(
    service: &LogService,
    caller: Caller,
    headers: &HeaderMap,
    request: ConsumeRequest,
) -> Result<Response<Body>, Status> {
    let context = &service.context;
    let consumer = open(context, caller, headers, request).map_err(|error| to_status(context, error))?;
    let permit = Arc::clone(&service.consumers).try_acquire_owned().map_err(|_| {
        let text =
            format!("{} consume streams are open on this node; try another replica", limits::CONSUME_STREAMS_MAX);
        to_status(context, ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Service, text))
    })?;
    let (answers, response) = Sender::new(context, STREAM_PATIENCE, permit);
    let closing = service.closing.clone();
    tokio::spawn(async move {
        let permission = Permission::topic(Operation::Read, consumer.topic.as_str());
        let result = tokio::select! {
            biased;
            () = answers.closed() => Ok(()),
            () = closing.cancelled() => Err(shutting_down().into()),
            error = consumer.caller.loses(Some(permission)) => Err(error.into()),
            result = consumer.serve(&answers) => result,
        };
        answers.end(result.map_err(|ended| consumer.status(ended)));
    });
    Ok(response)
}

fn open(
    context: &Arc<NodeContext>,
    caller: Caller,
    headers: &HeaderMap,
    request: ConsumeRequest,
) -> Result<Consumer, ErrorDetail> {
    let input = ConsumeInput::try_from(request)?;
    if context.is_stopping() {
        return Err(shutting_down());
    }
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(&caller, Operation::Read, &catalogue, &input.topic)?;
    let partition = lookup::partition(&catalogue, topic, input.partition)?;
    let handle = context.replica(partition.log)?;
    // Every released `dlog-client` sends this header. Other clients follow `next_offset`, and their
    // Kafka libraries would fail on a filler.
    let filtering = Filtering::of(&input);
    let needs_fillers = !input.accepts_gaps && filtering.is_none() && headers.contains_key(CLUSTER_ID_HEADER);
    let (context, topic) = (Arc::clone(context), topic.name.clone());
    Ok(Consumer { context, handle, input, caller, topic, needs_fillers, filtering })
}

fn next_step(next: Offset, until: Option<Offset>, read_bound: Offset) -> Step {
    match until {
        Some(end) if next >= end => Step::End,
        _ if next < read_bound => Step::Read,
        _ => Step::Wait,
    }
}

impl Consumer {
    /// The status with which the stream ends.
    fn status(&self, ended: Ended) -> Status {
        let error = match ended {
            Ended::Failed(error) => error,
            Ended::Unsent(status) => return status,
        };
        if error.code == ErrorCode::CorruptData
            && let Some(times) = self.context.warns(&error.message)
        {
            let partition = self.context.name_of_log(self.handle.log);
            tracing::error!(partition, error = error.message, times, "refused to serve damaged data");
        }
        to_status(&self.context, error)
    }

    /// Sends all requested records.
    async fn serve(&self, answers: &Sender) -> Result<(), Ended> {
        let _awaiting = self.handle.await_news();
        let mut watch = self.handle.watch();
        let confirmed = self.confirmed_end().await?;
        self.check_start(&mut watch, confirmed).await?;
        let mut until = self.input.until;
        let reads_to_the_end = until.is_none() && !self.input.follow;
        if reads_to_the_end {
            let all = watch.wait_for(|progress| progress.read_bound >= progress.high_watermark);
            let _ = tokio::time::timeout(JUST_COMMITTED, all).await;
            until = Some(self.bound(&watch.borrow()));
        }
        let mut next = self.input.from;
        let mut outgoing = Outgoing::new(self.input.max_wait);
        let mut inline = false;
        loop {
            let progress = *watch.borrow_and_update();
            if watch.has_changed().is_err() {
                return Err(self.gone().into());
            }
            let bound = self.bound(&progress);
            match next_step(next, until, bound) {
                Step::End => return Ok(()),
                Step::Read => {
                    let chunk = self.read(next..bound, until, inline, answers).await?;
                    let Chunk { read, mut memory, is_filtered, scanned_bytes, scanned_timestamp } =
                        self.throttle(chunk, next..bound, answers).await?;
                    if read.next <= next {
                        tokio::time::sleep(BETWEEN).await;
                        continue;
                    }
                    self.count(&read.batches, next);
                    (next, inline) = (read.next, read.from_cache);
                    outgoing.note_scan(scanned_bytes, scanned_timestamp);
                    let answer =
                        ConsumeResponse { filtered: is_filtered, ..self.answer(read.batches, next, &progress) };
                    if reads_to_the_end {
                        // A record that was missing may have been replaced by one after the end.
                        until = until.max(Some(Offset(answer.compacted_to)));
                    }
                    let goes_on = until.is_none_or(|until| next < until);
                    if scanned_bytes > 0 && answer.batches.is_empty() && goes_on && outgoing.hold() {
                        continue;
                    }
                    answers
                        .send(encoding::pieces(outgoing.complete(answer)), &mut memory)
                        .await
                        .map_err(Ended::Unsent)?;
                    outgoing.sent();
                }
                Step::Wait => match tokio::time::timeout_at(outgoing.due(), watch.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Err(self.gone().into()),
                    Err(_) if self.input.follow || outgoing.is_holding() => {
                        self.send_marks(outgoing.complete(self.answer(Vec::new(), next, &progress)), answers).await?;
                        outgoing.sent();
                    }
                    Err(_) if bound < progress.read_bound => return Err(held_back(bound).into()),
                    Err(_) => return Err(self.not_yet(next, progress.read_bound).into()),
                },
            }
        }
    }

    /// The offset at which the stream's reads must stop.
    fn bound(&self, progress: &ReplicaProgress) -> Offset {
        match self.input.past_open_transactions {
            true => progress.read_bound,
            false => reading::bound(progress, self.input.isolation),
        }
    }

    /// Sends an answer without batches, which tells the client that the stream is alive.
    async fn send_marks(&self, answer: ConsumeResponse, answers: &Sender) -> Result<(), Ended> {
        let pieces = encoding::pieces(answer);
        answers.send(pieces, &mut self.context.memory().answers.reservation()).await.map_err(Ended::Unsent)
    }

    /// Waits for `work`, and keeps the stream alive meanwhile. All before `next` was sent.
    async fn alive<T>(&self, work: impl Future<Output = T>, next: Offset, answers: &Sender) -> Result<T, Ended> {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(SILENCE_MAX, &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) => self.send_marks(self.answer(Vec::new(), next, &self.handle.progress()), answers).await?,
            }
        }
    }

    /// Waits until the caller's quota allows a chunk that was read from `range`. If that takes long,
    /// the chunk is dropped and read again, so that it takes no memory meanwhile.
    async fn throttle(&self, chunk: Chunk, range: Range<Offset>, answers: &Sender) -> Result<Chunk, Ended> {
        let ((_, bytes), end) = (stored(&chunk.read.batches), chunk.read.next);
        let mut allowed = std::pin::pin!(self.caller.throttle(Direction::Consume, bytes.max(chunk.scanned_bytes)));
        if tokio::time::timeout(SILENCE_MAX, &mut allowed).await.is_ok() {
            return Ok(chunk);
        }
        drop(chunk);
        self.send_marks(self.answer(Vec::new(), range.start, &self.handle.progress()), answers).await?;
        self.alive(allowed, range.start, answers).await?;
        self.read(range, Some(end), false, answers).await
    }

    /// Counts batches before they are sent, and their records from `from` on.
    fn count(&self, batches: &[Bytes], from: Offset) {
        let ((count, bytes), records) = (stored(batches), gaps::records_from(batches, from));
        for traffic in [&self.context.metrics().consumed, &self.handle.reads] {
            traffic.add(count, records, bytes as u64);
        }
    }

    fn answer(&self, batches: Vec<Bytes>, next: Offset, progress: &ReplicaProgress) -> ConsumeResponse {
        // Taken after the read, so that it covers every gap in the batches.
        let compacted = self.handle.compacted();
        ConsumeResponse {
            batches,
            next_offset: next.0,
            high_watermark: reading::end(progress, self.input.isolation).0,
            log_start: self.handle.log_start().0,
            compacted_to: compacted.to.0,
            tombstones_below: compacted.tombstones_below.0,
            uncommitted_end: progress.high_watermark.0,
            filtered: self.filtering.is_some(),
            ..ConsumeResponse::default()
        }
    }

    /// The next chunk below `bound`, without the batches from `until` on. It ends at `from` if they
    /// aren't readable yet. `inline` says that the last chunk came from memory.
    async fn read(
        &self,
        Range { start: from, end: bound }: Range<Offset>,
        until: Option<Offset>,
        inline: bool,
        answers: &Sender,
    ) -> Result<Chunk, Ended> {
        if self.input.selection.is_offsets_only {
            return Ok(Chunk::passing(until.map_or(bound, |until| until.min(bound)), self.context.memory()));
        }
        let mut reading = Reading::new(self.context.memory(), inline).with_isolation(self.input.isolation);
        loop {
            match reading.read(&self.handle, from..bound, self.input.max_bytes).await?.or_hidden(&self.handle, from) {
                Read::Batches(read) => {
                    let (mut read, mut memory) = (trim(read, until), reading.finish());
                    let has_transactions = self.handle.progress().has_transactions;
                    if has_transactions {
                        reading::drop_hidden(&mut read);
                    }
                    if self.needs_fillers && (has_transactions || from < self.handle.compacted().to) {
                        read = filling::fill(read, from, self.input.max_bytes, &mut memory);
                    }
                    let chunk = Chunk::stored(read, memory);
                    let Some(filtering) = &self.filtering else { return Ok(chunk) };
                    return Ok(self.alive(filtering.apply(chunk, from), from, answers).await??);
                }
                Read::Lacks(bytes) if reading.wait_for(bytes).await => {}
                Read::Lacks(_) => return Err(no_memory().into()),
                Read::Fetching(fetching) => self.alive(fetching.wait(), from, answers).await?,
                Read::BeforeStart(log_start) => return Err(self.out_of_range(from, log_start, bound).into()),
            }
        }
    }

    fn out_of_range(&self, from: Offset, log_start: Offset, end: Offset) -> ErrorDetail {
        let text = format!(
            "offset {from} is out of range: the partition begins at {log_start} and ends before {end}; \
             start at one of these two"
        );
        ErrorDetail::rejected(ErrorCode::OffsetOutOfRange, Stage::Service, text)
    }

    fn not_yet(&self, next: Offset, read_bound: Offset) -> ErrorDetail {
        let text = format!(
            "offset {next} is not readable at this replica yet (it has {read_bound}); try again, or ask the \
             partition's leader"
        );
        let leader = self.handle.progress().leader.map(dlog_core::ReplicaId::node);
        ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text)
            .with_leader(leader.filter(|node| *node != self.context.node_id()), None)
    }

    /// The error for a replica that was removed while the stream read it.
    fn gone(&self) -> ErrorDetail {
        if self.context.is_stopping() {
            return shutting_down();
        }
        if self.context.catalogue().was_deleted(self.handle.log) {
            return ErrorDetail::rejected(ErrorCode::UnknownTopic, Stage::Service, "the topic was deleted");
        }
        let text = "the replica has moved off this node; continue at another node";
        ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
    }
}

/// The error of a stream whose end is behind an open transaction.
fn held_back(last_stable: Offset) -> ErrorDetail {
    let text = format!(
        "an open transaction holds back the records from offset {last_stable} on; try again, or see `dlog \
         transaction list`"
    );
    ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text)
}

/// Drops the batches that begin at or after `until`. If that offset is in a gap, the read ends there.
fn trim(mut read: BatchRead, until: Option<Offset>) -> BatchRead {
    let Some(until) = until.filter(|until| read.next > *until) else { return read };
    let header = |batch: &Bytes| BatchHeader::decode(batch).ok();
    while read.batches.pop_if(|last| header(last).is_some_and(|last| last.base_offset >= until)).is_some() {}
    read.next = read.batches.last().and_then(header).map_or(until, |last| last.next_offset().max(until));
    read
}

/// The number and the bytes of the batches that come from the log, and are no fillers.
fn stored(batches: &[Bytes]) -> (u64, usize) {
    let lengths = batches.iter().map(Bytes::len).filter(|bytes| *bytes > BATCH_HEADER_BYTES);
    lengths.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes))
}

/// A receiver of one replica's progress.
type Progress = watch::Receiver<ReplicaProgress>;

#[cfg(test)]
mod tests;
