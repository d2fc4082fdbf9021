//! The consume streams. They return whole batches that are committed and readable on this node's
//! replica.
//!
//! Each stream is a task that reads chunks and passes them to the transport through a channel for
//! one chunk. At the end of the log it waits for the replica's progress. It does so only if it has
//! read everything up to the last bound that it saw, so it misses no record. The task ends when the
//! client disconnects or loses its right, the node stops, or the replica is deleted.

mod start;

use super::errors::{from_storage, shutting_down, to_status};
use super::log::LogService;
use super::lookup;
use crate::context::NodeContext;
use crate::gate::{Caller, Direction, Need, Operation};
use crate::replicas::{ReplicaHandle, ReplicaProgress};
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{BatchHeader, Offset, TopicName, limits};
use dlog_protocol::ConsumeInput;
use dlog_protocol::v1::{ConsumeRequest, ConsumeResponse};
use dlog_storage::{BatchRead, StorageError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Answers that are read ahead of the client. Together with the answer in the transport they take
/// at most [`limits::CONSUME_WINDOW_BYTES_MAX`], unless each has a batch of the greatest size.
const ANSWERS_AHEAD: usize = 1;
/// Pause before another read if the bound says that there are more records, but the list of
/// segments doesn't have them yet. The writer updates the two one after the other.
const BETWEEN: Duration = Duration::from_millis(2);

/// How long a stream with an end waits for records that were just committed and aren't readable
/// yet. If the replica lacks records for another reason, the stream ends at its last readable one.
const JUST_COMMITTED: Duration = Duration::from_millis(20);

/// The longest silence of a stream that waits for its quota.
const THROTTLED_SILENCE: Duration = Duration::from_millis(500);

/// The request of one stream, and the replica that it reads.
struct Consumer {
    context: Arc<NodeContext>,
    handle: Arc<ReplicaHandle>,
    input: ConsumeInput,
    caller: Caller,
    topic: TopicName,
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
    request: ConsumeRequest,
) -> Result<ReceiverStream<Result<ConsumeResponse, Status>>, Status> {
    let context = &service.context;
    let consumer = open(context, caller, request).map_err(|error| to_status(context, error))?;
    let permit = Arc::clone(&service.consumers).try_acquire_owned().map_err(|_| {
        let text =
            format!("{} consume streams are open on this node; try another replica", limits::CONSUME_STREAMS_MAX);
        to_status(context, ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Service, text))
    })?;
    let (answers, receiver) = mpsc::channel(ANSWERS_AHEAD);
    let closing = service.closing.clone();
    tokio::spawn(async move {
        let need = Need::topic(Operation::Read, consumer.topic.as_str());
        let result = tokio::select! {
            biased;
            () = answers.closed() => Ok(()),
            () = closing.cancelled() => Err(shutting_down()),
            error = consumer.caller.loses(Some(need)) => Err(error),
            result = consumer.serve(&answers) => result,
        };
        if let Err(error) = result {
            if error.code == ErrorCode::CorruptData
                && let Some(times) = consumer.context.grouped_log.warns(&error.message)
            {
                let partition = consumer.context.replicas.names.of_log(consumer.handle.log);
                tracing::error!(partition, error = error.message, times, "damaged data was not served");
            }
            // Sending fails only if the client has disconnected.
            let _ = answers.send(Err(to_status(&consumer.context, error))).await;
        }
        drop(permit);
    });
    Ok(ReceiverStream::new(receiver))
}

fn open(context: &Arc<NodeContext>, caller: Caller, request: ConsumeRequest) -> Result<Consumer, ErrorDetail> {
    let input = ConsumeInput::try_from(request)?;
    if context.is_stopping() {
        return Err(shutting_down());
    }
    let catalogue = context.catalogue();
    let topic = lookup::topic_for(&caller, Operation::Read, &catalogue, &input.topic)?;
    let partition = lookup::partition(&catalogue, topic, input.partition)?;
    let handle = context.replica(partition.log)?;
    Ok(Consumer { context: Arc::clone(context), handle, input, caller, topic: topic.name.clone() })
}

fn next_step(next: Offset, until: Option<Offset>, read_bound: Offset) -> Step {
    match until {
        Some(end) if next >= end => Step::End,
        _ if next < read_bound => Step::Read,
        _ => Step::Wait,
    }
}

impl Consumer {
    /// Sends all requested records.
    async fn serve(&self, answers: &mpsc::Sender<Result<ConsumeResponse, Status>>) -> Result<(), ErrorDetail> {
        let _awaiting = self.handle.inbox.await_news();
        let mut watch = self.handle.watch();
        let confirmed = self.confirmed_end().await?;
        self.check_start(&mut watch, confirmed).await?;
        let until = match (self.input.until, self.input.follow) {
            (None, false) => {
                let all = watch.wait_for(|progress| progress.read_bound >= progress.high_watermark);
                let _ = tokio::time::timeout(JUST_COMMITTED, all).await;
                Some(watch.borrow().read_bound)
            }
            (until, _) => until,
        };
        let mut next = self.input.from;
        let mut silent_until = Instant::now() + self.input.max_wait;
        let mut inline = false;
        loop {
            let progress = *watch.borrow_and_update();
            if watch.has_changed().is_err() {
                return Err(self.gone());
            }
            match next_step(next, until, progress.read_bound) {
                Step::End => return Ok(()),
                Step::Read => {
                    let read = self.read(next, progress.read_bound, inline).await?;
                    if read.batches.is_empty() {
                        tokio::time::sleep(BETWEEN).await;
                        continue;
                    }
                    inline = read.from_cache;
                    let (batches, after) = trim(read, until);
                    self.throttle(&batches, next, answers).await;
                    self.count(&batches, after.0.saturating_sub(next.0));
                    next = after;
                    let Ok(()) = answers.send(Ok(self.answer(batches, next, &progress))).await else { return Ok(()) };
                    silent_until = Instant::now() + self.input.max_wait;
                }
                Step::Wait => match tokio::time::timeout_at(silent_until, watch.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Err(self.gone()),
                    Err(_) if self.input.follow => {
                        let marks = self.answer(Vec::new(), next, &progress);
                        let Ok(()) = answers.send(Ok(marks)).await else { return Ok(()) };
                        silent_until = Instant::now() + self.input.max_wait;
                    }
                    Err(_) => return Err(self.not_yet(next, progress.read_bound)),
                },
            }
        }
    }

    /// Waits until the caller's quota allows these batches. Empty answers tell the client meanwhile
    /// that the stream lives.
    async fn throttle(&self, batches: &[Bytes], next: Offset, answers: &mpsc::Sender<Result<ConsumeResponse, Status>>) {
        let mut allowed =
            std::pin::pin!(self.caller.throttle(Direction::Consume, batches.iter().map(Bytes::len).sum()));
        while tokio::time::timeout(THROTTLED_SILENCE, &mut allowed).await.is_err() {
            let _ = answers.try_send(Ok(self.answer(Vec::new(), next, &self.handle.progress())));
        }
    }

    /// Counts batches before they are sent. `records` counts from the first requested one on.
    fn count(&self, batches: &[Bytes], records: u64) {
        let bytes = batches.iter().map(Bytes::len).sum::<usize>() as u64;
        for traffic in [&self.context.metrics.consumed, &self.handle.reads] {
            traffic.add(batches.len() as u64, records, bytes);
        }
    }

    fn answer(&self, batches: Vec<Bytes>, next: Offset, progress: &ReplicaProgress) -> ConsumeResponse {
        ConsumeResponse {
            batches,
            next_offset: next.0,
            high_watermark: progress.high_watermark.0,
            log_start: self.handle.log_start().0,
        }
    }

    /// The next chunk. It has no batches if they aren't readable yet. `inline` says that the last
    /// chunk came from memory, so this one is read directly on this task. If it needs the disk
    /// after all, the following chunks are read on a thread that may block.
    async fn read(&self, from: Offset, bound: Offset, inline: bool) -> Result<BatchRead, ErrorDetail> {
        let none = BatchRead { batches: Vec::new(), next: from, from_cache: inline };
        let Some(reader) = self.handle.reader() else { return Ok(none) };
        let result = if inline {
            reader.read_batches(from, bound, self.input.max_bytes)
        } else {
            let (reader, max_bytes) = (reader.clone(), self.input.max_bytes);
            tokio::task::spawn_blocking(move || reader.read_batches(from, bound, max_bytes)).await.map_err(|_| {
                let text = "the read was given up because the node goes down; go on at another one";
                ErrorDetail::rejected(ErrorCode::ShuttingDown, Stage::Storage, text)
            })?
        };
        match result {
            Ok(read) => Ok(read),
            Err(StorageError::OutOfRange { log_start, .. }) if from >= log_start => Ok(none),
            Err(StorageError::OutOfRange { log_start, .. }) => Err(self.out_of_range(from, log_start, bound)),
            Err(error) => {
                self.handle.report(&error);
                Err(from_storage(&error))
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
            "offset {next} is not readable at this replica yet (it has {read_bound}); ask again, or the partition's leader"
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
        let text = "the replica has left this node; go on at another one";
        ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
    }
}

/// Drops the batches that begin at or after `until`. Returns the others and the offset after them.
fn trim(read: BatchRead, until: Option<Offset>) -> (Vec<Bytes>, Offset) {
    let BatchRead { mut batches, next, .. } = read;
    let Some(until) = until.filter(|until| next > *until) else { return (batches, next) };
    let mut next = next;
    // The first batch always stays, since it has the requested offset, which is below `until`.
    while let [_, .., last] = &batches[..] {
        let base = BatchHeader::decode(last).map_or(Offset::ZERO, |header| header.base_offset);
        if base < until {
            break;
        }
        next = base;
        batches.pop();
    }
    (batches, next)
}

/// A receiver of one replica's progress.
type Progress = watch::Receiver<ReplicaProgress>;

#[cfg(test)]
mod tests;
