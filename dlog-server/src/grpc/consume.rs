//! The consume streams. They return complete batches that are committed and readable on this node's
//! replica, without the markers of transactions, and by default without aborted and open ones.
//! With conditions, they return the runs of matching records instead.
//!
//! Each stream is a task that reads a chunk, sends it, and reads the next. At the end of the log it
//! waits for the replica's progress. It does so only if it has read everything up to the last bound
//! that it saw, so it misses no record. The task ends when the client disconnects, loses its
//! permission or leaves a chunk unread for too long, the node stops, or the replica is deleted. A
//! following stream also ends when it has sent all, and its replica reaches no leader.

mod encoding;
mod outgoing;
mod start;

use super::log::LogService;
use super::responses::{STREAM_PATIENCE, Sender};
use crate::grpc::status::to_status;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{Offset, TopicName, limits, recovery_gaps};
use dlog_node::api::read::{Answer, Chunk, Filtering, PartitionReader, RecordOptions};
use dlog_node::api::{NodeContext, ReplicaProgress, lookup};
use dlog_node_runtime::auth::{Caller, Direction, Operation, Permission};
use dlog_node_runtime::base::errors::shutting_down;
use dlog_protocol::ConsumeInput;
use dlog_protocol::v1::{ConsumeRequest, ConsumeResponse};
use futures_util::FutureExt;
use outgoing::Outgoing;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Response;

/// How long a stream with an end waits for records that were just committed and aren't readable
/// yet. If the replica lacks records for another reason, the stream ends at its last readable one.
const JUST_COMMITTED: Duration = Duration::from_millis(20);

/// The longest silence of a stream that waits for its quota, for the object store or for a scan.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// How long a following stream waits for an election before it ends. With the wait for records
/// before it, that is less than the silence after which clients give up.
const ELECTION_WAIT: Duration = Duration::from_secs(2);

/// The request of one stream, and the replica that it reads.
struct Consumer {
    context: Arc<NodeContext>,
    input: ConsumeInput,
    caller: Caller,
    topic: TopicName,
    reader: PartitionReader,
    options: RecordOptions,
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
    request: ConsumeRequest,
) -> Result<Response<Body>, Status> {
    let context = &service.context;
    let consumer = open(context, caller, request).map_err(|error| to_status(context, error))?;
    let permit = Arc::clone(&service.consumers).try_acquire_owned().map_err(|_| {
        let text = format!(
            "{} consume streams are open on this node; try another replica",
            limits::CONSUME_STREAMS_MAX
        );
        to_status(context, ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Service, text))
    })?;
    let (answers, mut response) = Sender::new(context, STREAM_PATIENCE, permit);
    if let Some(partition) = context
        .catalogue()
        .partition_of_log(consumer.reader.replica.log)
        .filter(|it| !it.gaps.is_empty())
    {
        let gaps =
            partition.gaps.to_string().parse().expect("it has only digits, commas and hyphens");
        response.headers_mut().insert(recovery_gaps::HEADER, gaps);
    }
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
    let filtering = Filtering::of(&input);
    let context = Arc::clone(context);
    let topic = topic.name.clone();
    let open = input.cut.iter().flat_map(|cut| &cut.open_transactions);
    let open_at_cut = open.map(|open| (open.producer_id, Offset(open.first_offset))).collect();
    let options = RecordOptions { bytes_max: input.max_bytes, filtering, open_at_cut };
    Ok(Consumer {
        context,
        reader: PartitionReader::new(&handle, input.isolation),
        input,
        caller,
        topic,
        options,
    })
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
            let partition = self.context.name_of_log(self.reader.replica.log);
            tracing::error!(
                partition,
                error = error.message,
                times,
                "refused to serve damaged data"
            );
        }
        to_status(&self.context, error)
    }

    /// Sends all requested records.
    async fn serve(&self, answers: &Sender) -> Result<(), Ended> {
        let mut watch = self.reader.replica.watch();
        let confirmed = self.confirmed_end().await?;
        self.check_start(&mut watch, confirmed).await?;
        let mut until = self.input.until;
        let reads_to_the_end = until.is_none() && !self.input.follow;
        if reads_to_the_end {
            let all = watch.wait_for(|progress| progress.durable_bound >= progress.high_watermark);
            let _ = tokio::time::timeout(JUST_COMMITTED, all).await;
            until = Some(self.bound(&watch.borrow()));
        }
        let mut next = self.input.from;
        let mut outgoing = Outgoing::new(self.input.max_wait);
        let mut is_cached = false;
        loop {
            let progress = *watch.borrow_and_update();
            if self.reader.replica.is_gone() {
                return Err(self.gone().into());
            }
            self.reader.replica.note_reader(&progress);
            let bound = self.bound(&progress);
            match next_step(next, until, bound) {
                Step::End => return Ok(()),
                Step::Read => {
                    let chunk = self.read(next, until, is_cached, answers).await?;
                    let (chunk, throttled) = self.throttle(chunk, next, answers).await?;
                    let Chunk { read, mut memory, is_filtered, scanned_bytes, scanned_timestamp } =
                        chunk;
                    self.reader.count_sent(&read.batches, next, &self.context.metrics().consumed);
                    (next, is_cached) = (read.next, read.from_cache);
                    outgoing.note_scan(scanned_bytes, scanned_timestamp);
                    let answer = ConsumeResponse {
                        filtered: is_filtered,
                        throttled,
                        ..self.answer(read.batches, next)
                    };
                    self.check_cut(&answer)?;
                    if reads_to_the_end {
                        // A record that was missing may have been replaced by one after the end.
                        until = until.max(Some(Offset(answer.compacted_to)));
                    }
                    let goes_on = until.is_none_or(|until| next < until);
                    if scanned_bytes > 0 && answer.batches.is_empty() && goes_on && outgoing.hold()
                    {
                        continue;
                    }
                    answers
                        .send(encoding::pieces(outgoing.complete(answer)), &mut memory)
                        .await
                        .map_err(Ended::Unsent)?;
                    outgoing.sent();
                }
                Step::Wait => {
                    match tokio::time::timeout_at(outgoing.due(), watch.changed()).await {
                        Ok(Ok(())) => {}
                        Ok(Err(_)) => return Err(self.gone().into()),
                        Err(_) if self.input.follow || outgoing.is_holding() => {
                            if !outgoing.is_holding() {
                                self.check_reaches_leader(&mut watch).await?;
                            }
                            self.send_marks(
                                outgoing.complete(self.answer(Vec::new(), next)),
                                answers,
                            )
                            .await?;
                            outgoing.sent();
                        }
                        Err(_) if bound < progress.durable_bound => {
                            return Err(held_back(bound).into());
                        }
                        Err(_) => return Err(self.not_yet(next, progress.durable_bound).into()),
                    }
                }
            }
        }
    }

    /// Call it before an empty answer, which says that there are no new records. A replica without
    /// a leader can't know that. It sends no such answer on a new stream either, because a client
    /// that gets one begins its search for another replica anew.
    async fn check_reaches_leader(&self, watch: &mut Progress) -> Result<(), ErrorDetail> {
        let patience = if self.context.is_cut_off() { Duration::ZERO } else { ELECTION_WAIT };
        let elected = watch.wait_for(|progress| self.context.reaches_leader(progress));
        if tokio::time::timeout(patience, elected).await.is_ok() {
            return Ok(());
        }
        let text = "this replica reaches no leader, so it may be behind; continue at another node";
        Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, text))
    }

    /// The offset at which the stream's reads must stop.
    fn bound(&self, progress: &ReplicaProgress) -> Offset {
        // A replica that hasn't reached the end may lack the abort of a batch that it has.
        let knows_aborts = self.input.until.is_none_or(|until| until <= progress.durable_bound);
        if self.input.past_open_transactions && knows_aborts {
            progress.durable_bound
        } else {
            self.reader.bound(progress)
        }
    }

    /// Without transactions, a reader can go on to where compaction has come, and tears nothing.
    fn check_cut(&self, answer: &ConsumeResponse) -> Result<(), ErrorDetail> {
        let Some(cut) = &self.input.cut else { return Ok(()) };
        let has_transactions = self.reader.replica.progress().has_transactions;
        if answer.compacted_to <= cut.stable_end() || !has_transactions {
            return Ok(());
        }
        let text = format!(
            "compaction has replaced records of {}/{} while they were read; begin again",
            self.topic, self.input.partition
        );
        Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text))
    }

    /// Sends an answer without batches, which tells the client that the stream is alive.
    async fn send_marks(&self, answer: ConsumeResponse, answers: &Sender) -> Result<(), Ended> {
        let pieces = encoding::pieces(answer);
        answers
            .send(pieces, &mut self.context.memory().answers.reservation())
            .await
            .map_err(Ended::Unsent)
    }

    /// Waits for `work`, and keeps the stream alive meanwhile. All before `next` was sent.
    async fn alive<T>(
        &self,
        work: impl Future<Output = T>,
        next: Offset,
        answers: &Sender,
    ) -> Result<T, Ended> {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(SILENCE_MAX, &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) => self.send_marks(self.answer(Vec::new(), next), answers).await?,
            }
        }
    }

    /// Waits until the caller's quota allows a chunk that was read at `from`. If that takes long,
    /// the chunk is dropped and read again, so that it takes no memory meanwhile. Also returns
    /// whether it has waited.
    async fn throttle(
        &self,
        chunk: Chunk,
        from: Offset,
        answers: &Sender,
    ) -> Result<(Chunk, bool), Ended> {
        let bytes = chunk.charged_bytes();
        let end = chunk.read.next;
        let mut allowed = std::pin::pin!(self.caller.throttle(Direction::Consume, bytes));
        if allowed.as_mut().now_or_never().is_some() {
            return Ok((chunk, false));
        }
        let mut kept = Some(chunk);
        while tokio::time::timeout(SILENCE_MAX, &mut allowed).await.is_err() {
            kept = None;
            let marks = ConsumeResponse { throttled: true, ..self.answer(Vec::new(), from) };
            self.send_marks(marks, answers).await?;
        }
        match kept {
            Some(chunk) => Ok((chunk, true)),
            None => Ok((self.read(from, Some(end), false, answers).await?, true)),
        }
    }

    fn answer(&self, batches: Vec<Bytes>, next: Offset) -> ConsumeResponse {
        // Taken after the read, so that it covers every gap in the batches.
        let compacted = self.reader.replica.compacted();
        let progress = self.reader.replica.progress();
        ConsumeResponse {
            batches,
            next_offset: next.0,
            high_watermark: self.reader.end(&progress).0,
            log_start: self.reader.replica.log_start().0,
            compacted_to: compacted.to.0,
            tombstones_below: compacted.tombstones_below.0,
            uncommitted_end: progress.high_watermark.0,
            filtered: self.options.filtering.is_some(),
            ..ConsumeResponse::default()
        }
    }

    /// The next chunk, without the batches from `until` on. `is_cached` says that the last one came
    /// from memory.
    async fn read(
        &self,
        from: Offset,
        until: Option<Offset>,
        is_cached: bool,
        answers: &Sender,
    ) -> Result<Chunk, Ended> {
        while !self.reader.replica.is_gone() {
            let answer = Answer::new(self.context.memory(), is_cached);
            let bound = self.bound(&self.reader.replica.progress());
            let rest = self.reader.records(answer, from..bound, until, &self.options).await?;
            let chunk = self.alive(rest, from, answers).await??;
            if chunk.read.next > from {
                return Ok(chunk);
            }
        }
        Err(self.gone().into())
    }

    fn not_yet(&self, next: Offset, read_bound: Offset) -> ErrorDetail {
        let text = format!(
            "offset {next} is not readable at this replica yet (it has {read_bound}); try again, \
             or ask the partition's leader"
        );
        let leader = self.reader.replica.progress().leader.map(dlog_core::ReplicaId::node);
        ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text)
            .with_leader(leader.filter(|node| *node != self.context.node_id()), None)
    }

    /// The error for a replica that was removed while the stream read it.
    fn gone(&self) -> ErrorDetail {
        if self.context.is_stopping() {
            return shutting_down();
        }
        if self.context.catalogue().was_deleted(self.reader.replica.log) {
            return ErrorDetail::rejected(
                ErrorCode::UnknownTopic,
                Stage::Service,
                "the topic was deleted",
            );
        }
        let text = "the replica has moved off this node; continue at another node";
        ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Service, text)
    }
}

/// The error of a stream whose end is behind an open transaction.
fn held_back(last_stable: Offset) -> ErrorDetail {
    let text = format!(
        "an open transaction holds back the records from offset {last_stable} on; try again, or \
         see `dlog transaction list`"
    );
    ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Service, text)
}

/// A receiver of one replica's progress.
type Progress = watch::Receiver<ReplicaProgress>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_until_the_bound_and_waits_there() {
        assert_eq!(next_step(Offset(3), None, Offset(5)), Step::Read);
        assert_eq!(next_step(Offset(5), None, Offset(5)), Step::Wait);
        // A replica that this client moved to may be behind the client.
        assert_eq!(next_step(Offset(7), None, Offset(5)), Step::Wait);
        assert_eq!(next_step(Offset(5), Some(Offset(5)), Offset(9)), Step::End);
        assert_eq!(next_step(Offset(4), Some(Offset(5)), Offset(4)), Step::Wait);
        assert_eq!(next_step(Offset(4), Some(Offset(5)), Offset(5)), Step::Read);
    }
}
