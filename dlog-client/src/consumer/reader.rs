//! [`Reader`]: reads one partition to its end, and changes to another replica after a failure.

mod stream;

use super::position::{Position, Unreadable};
use super::range::Range;
use super::turns::{Choice, Turns};
use super::{ConsumedRecord, ConsumerOptions, OnGap, jumped};
use crate::backoff::random_seed;
use crate::client::{Client, Retry};
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use crate::offsets::{Marks, OffsetsQuery};
use crate::retry::{Next, Tries};
use bytes::Bytes;
use dlog_core::batch::OffsetRecord;
use dlog_core::limits::{CONSUME_ANSWER_BYTES_MAX, MIB};
use dlog_core::{BatchHeader, ErrorCode, Header, Offset, PartitionIndex, Record};
use dlog_protocol::v1;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use stream::{Ahead, RecordStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

/// The longest search for the leader. After it the known replicas are asked.
const FINDING: Duration = Duration::from_secs(3);
/// How long records may wait for the caller before the reader considers ending their stream.
const UNREAD: Duration = Duration::from_secs(1);
/// Bytes of decoded records after which they are passed on before the next batch is decoded. A
/// response may have thousands of batches that each decompress to megabytes.
const CHUNK_BYTES: usize = 8 * MIB;

/// Records of one response.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) records: VecDeque<ConsumedRecord>,
    /// A warning for the caller's user about an event before these records.
    pub(crate) warning: Option<String>,
    /// Only without records: a partition, and the offset to which a gap or a filter has moved its position.
    pub(crate) passed: Option<(u32, Offset)>,
    /// A partition, and the offset at which it is read from now on: after a jump, or once it is added.
    pub(crate) moved: Option<(u32, Offset)>,
}

/// One partition's reading.
///
/// Invariant: everything before `position.next` (and at or after the start) was passed on, in
/// order, once.
pub(crate) struct Reader {
    client: Client,
    topic: Arc<Topic>,
    partition: PartitionIndex,
    position: Position,
    node: Option<NodeInfo>,
    options: Arc<ConsumerOptions>,
    clock: Clock,
    turns: Turns,
    deadline: Deadline,
    tries: Tries,
    stale_since: Option<Instant>,
    /// Whether more records were left than fit into one response, as of the last response.
    is_behind: bool,
}

/// How a try ended.
enum Ended {
    /// Everything was read, or the consumer is gone.
    Done,
    Failed(Error),
    /// No error: the reader continues on another stream.
    Again,
}

impl Reader {
    pub(crate) fn new(
        client: Client,
        topic: Arc<Topic>,
        partition: PartitionIndex,
        range: Range,
        node: Option<NodeInfo>,
        options: Arc<ConsumerOptions>,
    ) -> Reader {
        let deadline = Deadline::after(options.timeout);
        let mut tries = Tries::new(Retry::Always, random_seed());
        // Another replica may have an intact copy of a damaged batch.
        tries.set_elsewhere(node.is_none());
        Reader {
            client,
            topic,
            partition,
            position: range.position,
            node,
            options,
            clock: Clock::new(),
            turns: Turns::default(),
            deadline,
            tries,
            stale_since: None,
            is_behind: range.is_behind,
        }
    }

    /// Reads until the end, until an error that a retry can't help, or until the consumer is gone.
    /// `ahead` has a permit for each partition whose backlog may be read at the same time.
    pub(crate) async fn run(mut self, ahead: Arc<Semaphore>, chunks: mpsc::Sender<Result<Chunk, Error>>) {
        loop {
            let error = match self.try_one(&ahead, &chunks).await {
                Ended::Done => return,
                Ended::Again => continue,
                Ended::Failed(error) => error,
            };
            if let Err(error) = self.recover(error, &chunks).await {
                // If the consumer is gone, no caller needs the error.
                chunks.send(Err(error.of_read())).await.unwrap_or(());
                return;
            }
        }
    }

    /// Decides whether to continue after an error, and waits before the next attempt.
    async fn recover(&mut self, error: Error, chunks: &mpsc::Sender<Result<Chunk, Error>>) -> Result<(), Error> {
        let failed_at = Instant::now();
        let error = match error.code() {
            ErrorCode::OffsetOutOfRange => self.jump(error, chunks).await?,
            _ => self.tries.judge(error)?,
        };
        let hinted = self.client.take_hint(&self.topic.name, self.partition, &error);
        let what = format!("reading {}/{} from offset {}", self.topic.name, self.partition, self.position.next);
        let next = self.tries.pause(error, hinted, &what, self.deadline).await?;
        if next == Next::Ask {
            self.stale_since = Some(failed_at);
        }
        self.turns.failed();
        Ok(())
    }

    /// Handles a next offset that can't be read: continues where [`OnGap`] says, with a warning.
    async fn jump(&mut self, error: Error, chunks: &mpsc::Sender<Result<Chunk, Error>>) -> Result<Error, Error> {
        if self.options.on_gap == OnGap::Fail {
            return Err(error);
        }
        let partitions = [self.partition];
        let deadline = Deadline::after(self.options.timeout);
        let query = OffsetsQuery::default();
        let (client, topic) = (&self.client, &self.topic);
        let marks = match &self.node {
            Some(node) => client.replica_offsets(node, Marks::Local, topic, &partitions, query, deadline).await?,
            None => client.leader_offsets(topic, &partitions, query, deadline).await?,
        };
        let Some(marks) = marks.first() else { return Err(error) };
        let next = Offset(if self.options.on_gap == OnGap::Latest { marks.high_watermark } else { marks.log_start });
        if next != self.position.next {
            let warning = jumped(self.topic.name.as_str(), self.partition, self.position.next, next);
            self.position.next = next;
            let chunk = Chunk { warning: Some(warning), moved: Some((self.partition.0, next)), ..Chunk::default() };
            // If the consumer is gone, sending the next chunk fails and ends the reader.
            chunks.send(Ok(chunk)).await.unwrap_or(());
        }
        Ok(error)
    }

    /// The replica to ask now: the chosen one, otherwise the next in turn.
    async fn replica(&mut self) -> Result<NodeInfo, Error> {
        let (topic, partition) = (&self.topic, self.partition);
        let within = Deadline::after(self.deadline.remaining(FINDING.min(self.options.timeout)));
        if let Some(node) = &mut self.node {
            // The node may have moved. If no other can say so, it is tried where it was.
            if let Some(since) = self.stale_since.take()
                && self.client.refresh(&topic.name, false, since, within).await.is_ok()
                && let Some(known) = self.client.node_by_id(node.id)
            {
                *node = known;
            }
            return Ok(node.clone());
        }
        let leader = self.client.leader(&topic.name, topic.id, partition, self.stale_since.take(), within).await;
        let leader = match leader {
            Err(error) if !error.is_retryable() => return Err(error),
            leader => leader,
        };
        let current = self.client.topic(&topic.name, false, within).await?;
        let replicas: Vec<NodeInfo> =
            current.route(partition)?.replicas.iter().filter_map(|id| self.client.node_by_id(*id)).collect();
        let in_rack = |node: &NodeInfo| self.options.prefer_rack.as_ref().is_some_and(|rack| node.rack == *rack);
        let choices: Vec<Choice> =
            replicas.iter().map(|node| Choice { node: node.id, in_rack: in_rack(node) }).collect();
        let leads = leader.as_ref().ok().map(|leader| leader.id);
        let chosen = self.turns.choose(self.clock.now(), &choices, leads);
        let chosen = chosen.and_then(|id| replicas.into_iter().find(|node| node.id == id));
        // If no replica's address is known, use the leader that an error named, or return the error
        // of the search for the leader.
        chosen.map_or(leader, Ok)
    }

    async fn try_one(&mut self, ahead: &Arc<Semaphore>, chunks: &mpsc::Sender<Result<Chunk, Error>>) -> Ended {
        if self.position.is_at_end() {
            return Ended::Done;
        }
        let mut ahead = Ahead::new(ahead);
        if self.is_behind {
            let asked_at = Instant::now();
            ahead.wait().await;
            self.deadline = self.deadline.later_by(asked_at.elapsed());
        }
        let stream_end = self.position.until;
        let mut stream = match self.open().await {
            Ok(stream) => Some(stream),
            Err(error) => return Ended::Failed(error),
        };
        while let Some(open) = &mut stream {
            let answer = match open.next(self.deadline).await {
                Ok(answer) => answer,
                Err(error) => return Ended::Failed(error),
            };
            if let Err(error) = self.begin(&answer) {
                return Ended::Failed(error);
            }
            if let Some(ended) = self.take_answer(&answer, &ahead, &mut stream, chunks).await {
                return ended;
            }
            // The reader's own end may have moved further.
            if stream_end.is_some_and(|end| self.position.next >= end) {
                return Ended::Again;
            }
            if self.turns.goes_back(self.clock.now(), self.options.rack_recheck) {
                return Ended::Again;
            }
            if !ahead.goes_on(self.is_behind) || stream.as_ref().is_some_and(RecordStream::is_wanted) {
                return Ended::Again;
            }
        }
        Ended::Again
    }

    /// Passes on the records of a response, and the gap after them. `None` if there is more to read.
    async fn take_answer(
        &mut self,
        answer: &v1::ConsumeResponse,
        ahead: &Ahead,
        stream: &mut Option<RecordStream>,
        chunks: &mpsc::Sender<Result<Chunk, Error>>,
    ) -> Option<Ended> {
        let (mut batches, mut handed_on) = (&answer.batches[..], self.position.next);
        let advances = answer.next_offset > handed_on.0;
        loop {
            let mut chunk = Chunk::default();
            let taken = self.take(&mut batches, answer.filtered, &mut chunk.records);
            let end = chunk.records.back().map(|last| last.offset.plus(1));
            // Intact records are passed on even if damaged ones follow. The next attempt begins
            // after them.
            if end.is_some() && !self.hand_on(chunk, ahead, stream, chunks).await {
                return Some(Ended::Done);
            }
            handed_on = end.unwrap_or(handed_on);
            if end.is_some() || taken.is_ok() {
                self.progress(advances);
            }
            match taken {
                Err(error) => return Some(Ended::Failed(error)),
                Ok(()) if batches.is_empty() || self.position.is_at_end() => break,
                Ok(()) => {}
            }
        }
        self.position.skip_to(Offset(answer.next_offset));
        if self.position.next > handed_on {
            // A group commits this offset, since retention may delete those before it.
            let chunk = Chunk { passed: Some((self.partition.0, self.position.next)), ..Chunk::default() };
            if !self.hand_on(chunk, ahead, stream, chunks).await {
                return Some(Ended::Done);
            }
            self.progress(advances);
        }
        self.position.is_at_end().then_some(Ended::Done)
    }

    /// Takes what a response says besides its records.
    fn begin(&mut self, answer: &v1::ConsumeResponse) -> Result<(), Error> {
        // No CRC covers a batch's offset, and one that is too great would look like a gap.
        let end = answer.batches.last().and_then(|last| BatchHeader::decode(last).ok()).map(|last| last.next_offset());
        if let Some(end) = end.filter(|end| end.0 > answer.next_offset) {
            let text = format!("a batch ends at offset {end}, but its response at {}", answer.next_offset);
            return Err(self.unreadable(Unreadable::Damaged(text)));
        }
        self.is_behind = self.has_more(answer);
        if !self.options.follow && self.options.to.is_none() {
            // A record that is missing may have been replaced by one after the end.
            self.position.until = self.position.until.max(Some(Offset(answer.compacted_to)));
        }
        Ok(())
    }

    /// Passes a chunk to the consumer, and waits as long as it takes. `false` if the consumer is
    /// gone. If the wait is long, the stream ends when another reader needs its permit, or when
    /// there is no room for further records.
    async fn hand_on(
        &mut self,
        chunk: Chunk,
        ahead: &Ahead,
        stream: &mut Option<RecordStream>,
        chunks: &mpsc::Sender<Result<Chunk, Error>>,
    ) -> bool {
        let mut room = pin!(chunks.reserve());
        loop {
            match tokio::time::timeout(UNREAD, &mut room).await {
                Ok(Ok(room)) => {
                    room.send(Ok(chunk));
                    return true;
                }
                Ok(Err(_)) => return false,
                Err(_) if !ahead.is_held() || stream.as_ref().is_some_and(RecordStream::is_wanted) => {
                    *stream = None;
                    self.is_behind = true;
                }
                Err(_) => {}
            }
        }
    }

    /// Whether there was more to read than the answer holds.
    fn has_more(&self, answer: &v1::ConsumeResponse) -> bool {
        let bytes = answer.batches.iter().map(Bytes::len).sum::<usize>().max(answer.scanned_bytes as usize);
        // The next batch, which didn't fit into the answer, may be as large as this one.
        answer.next_offset < answer.high_watermark
            && bytes >= self.options.max_bytes.min(CONSUME_ANSWER_BYTES_MAX).div_ceil(2)
    }

    /// A response was passed on, so the wait for the next one begins. With `follow`, that wait is
    /// unbounded. `advances` is false if the response only showed that the stream is alive.
    fn progress(&mut self, advances: bool) {
        if self.options.follow {
            self.deadline = Deadline::never();
        } else if advances {
            self.deadline = Deadline::after(self.options.timeout);
        }
        if self.options.follow || advances {
            self.tries.reset();
            self.turns.succeeded();
        }
    }

    /// Takes the new records of the first batches, about [`CHUNK_BYTES`] at most, and removes those
    /// batches. On an error the records before the bad one were taken. Applies the client's selection
    /// unless the node has.
    fn take(
        &mut self,
        batches: &mut &[Bytes],
        is_filtered: bool,
        records: &mut VecDeque<ConsumedRecord>,
    ) -> Result<(), Error> {
        let (partition, mut found, mut bytes) = (self.partition.0, Vec::new(), 0);
        let selection = Some(self.client.selection()).filter(|selection| !is_filtered && !selection.is_everything());
        while bytes < CHUNK_BYTES
            && let Some(batch) = batches.split_off(..1)
        {
            let taken = self.position.take(batch, &mut found);
            for OffsetRecord { offset, record } in found.drain(..) {
                // Records that are left out count too: they share a buffer with the others.
                bytes += decoded_bytes(&record);
                let record = match selection {
                    Some(selection) => selection.apply(record),
                    None => Some(record),
                };
                records.extend(record.map(|record| ConsumedRecord { partition, offset, record }));
            }
            taken.map_err(|error| self.unreadable(error))?;
        }
        Ok(())
    }

    fn unreadable(&self, error: Unreadable) -> Error {
        let (topic, partition, at) = (&self.topic.name, self.partition, self.position.next);
        match error {
            Unreadable::Damaged(text) => {
                let message = format!("what was read of {topic}/{partition} at offset {at} is damaged: {text}");
                Error::rejected(ErrorCode::CorruptData, message)
            }
            Unreadable::Undecodable(record) => {
                let next = record.next;
                let message = format!(
                    "{topic}/{partition}: {record}. Go on there with `dlog consume {topic} -p {partition} --from {next}`, \
                     or move a group there with `dlog group seek GROUP --topic {topic}:{partition} --to {next}`"
                );
                Error::rejected(ErrorCode::InvalidBatch, message)
            }
        }
    }
}

/// About the memory that a decoded record holds.
fn decoded_bytes(record: &Record) -> usize {
    let bytes = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let of_header = |header: &Header| size_of::<Header>() + header.key.len() + bytes(&header.value);
    size_of::<Record>()
        + bytes(&record.key)
        + bytes(&record.value)
        + record.headers.iter().map(of_header).sum::<usize>()
}
