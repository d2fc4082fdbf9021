//! [`Reader`]: turns one partition's batches into records for the consumer.

use super::ahead::Ahead;
use super::position::{OpenBatch, Position};
use super::range::Range;
use super::{ConsumedRecord, ConsumerOptions, OnGap, ReadLevel, jumped};
use crate::batch_stream::{BatchStream, CheckedBatches};
use crate::client::Client;
use crate::cut::Cut;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use crate::offsets::{Marks, OffsetsQuery};
use bytes::Bytes;
use dlog_core::batch::{OffsetRecord, Undecodable};
use dlog_core::limits::{CONSUME_ANSWER_BYTES_MAX, MIB};
use dlog_core::recovery_gaps::lost_text;
use dlog_core::{BatchHeader, ErrorCode, Header, Offset, PartitionIndex, Record};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

/// How long records may wait for the caller before the reader considers ending their stream.
const UNREAD: Duration = Duration::from_secs(1);
/// The readers of a consumer notice one outage within this time of each other.
const SAME_OUTAGE: Duration = Duration::from_secs(30);
/// Bytes of decoded records after which they are passed on before more are decoded. A response
/// may have thousands of batches that each decompress to megabytes.
const CHUNK_BYTES: usize = 8 * MIB;

/// Records of one response.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) records: VecDeque<ConsumedRecord>,
    /// A warning for the caller's user about an event before these records.
    pub(crate) warning: Option<String>,
    /// Whether the warning says that the reader may be behind.
    pub(crate) is_outage: bool,
    /// Only without records: a partition, and the offset to which a gap or a filter has moved its
    /// position.
    pub(crate) passed: Option<(u32, Offset)>,
    /// A partition, and the offset at which it is read from now on: after a jump, or once it is
    /// added.
    pub(crate) moved: Option<(u32, Offset)>,
    /// The [`Reader::number`] of its reader.
    pub(crate) reader: u64,
    /// For a shared consumer, and only without records: how that reader has ended.
    pub(crate) end: Option<Result<(), Error>>,
    /// A partition, and where its read ends. Compaction can move that.
    pub(crate) until: Option<(u32, Offset)>,
    /// Only without records.
    pub(crate) added: Option<NewPartitions>,
}

/// Passes on one warning of an outage, although the readers of all partitions notice it.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    warned_at: Option<Instant>,
}

impl Outages {
    /// The warning of a chunk, unless it repeats another reader's.
    pub(crate) fn take_warning(&mut self, chunk: &mut Chunk) -> Option<String> {
        let warning = chunk.warning.take()?;
        if chunk.is_outage {
            if self.warned_at.is_some_and(|at| at.elapsed() < SAME_OUTAGE) {
                return None;
            }
            self.warned_at = Some(Instant::now());
        }
        Some(warning)
    }
}

/// Partitions that were added to a topic, with its newer metadata.
#[derive(Debug)]
pub(crate) struct NewPartitions {
    pub(super) topic: Arc<Topic>,
    pub(super) ranges: Vec<(PartitionIndex, Range)>,
}

/// One partition's reading.
///
/// Invariant: everything before `position.next` (and at or after the start) was passed on, in
/// order, once.
pub(crate) struct Reader {
    client: Client,
    topic: Arc<Topic>,
    partition: PartitionIndex,
    pub(crate) position: Position,
    /// A shared consumer tells its readers' chunks apart by this.
    pub(crate) number: u64,
    options: Arc<ConsumerOptions>,
    stream: BatchStream,
    /// Whether more records were left than fit into one response, as of the last response.
    is_behind: bool,
}

type Chunks = mpsc::Sender<Result<Chunk, Error>>;

impl Reader {
    pub(crate) fn new(
        client: Client,
        topic: Arc<Topic>,
        partition: PartitionIndex,
        range: Range,
        node: Option<NodeInfo>,
        options: Arc<ConsumerOptions>,
    ) -> Reader {
        let Range { position, is_behind, .. } = range;
        let mut stream =
            BatchStream::new(&client, topic.name.clone(), topic.id, partition.0, options.timeout);
        (stream.node, stream.rack) = (node, options.prefer_rack.clone());
        stream.request.follow = options.follow;
        stream.request.max_bytes = u32::try_from(options.max_bytes).unwrap_or(u32::MAX);
        // A read without `follow` already knows its end, so the replica needn't ask its leader.
        stream.request.linearizable = options.follow && options.read == ReadLevel::Linearizable;
        stream.request.stop_timestamp_ms = position.until_time.map(|at| at.0);
        stream.request.select(client.selection());
        let part =
            |cut: &Cut| cut.partition((topic.name.as_str(), topic.id), partition).ok().cloned();
        stream.request.cut = client.cut.as_deref().and_then(part);
        Reader { client, topic, partition, position, number: 0, options, stream, is_behind }
    }

    /// Reads until the end, until an error that a retry can't help, or until the consumer is gone.
    /// `ahead` has a permit for each partition whose backlog may be read at the same time.
    pub(crate) async fn run(mut self, ahead: Arc<Semaphore>, chunks: Chunks) {
        if let Err(error) = self.read(&ahead, &chunks).await {
            // If the consumer is gone, no caller needs the error.
            chunks.send(Err(error)).await.unwrap_or(());
        }
    }

    /// As [`Reader::run`], and returns the error.
    pub(crate) async fn read(
        &mut self,
        ahead: &Arc<Semaphore>,
        chunks: &Chunks,
    ) -> Result<(), Error> {
        let mut has_warned = false;
        while !self.position.is_at_end() && !chunks.is_closed() {
            let recovered = match self.read_call(ahead, chunks).await {
                Err(error) if error.code() == ErrorCode::OffsetOutOfRange => {
                    self.jump(error, chunks).await
                }
                Err(error) => self.stream.recover(error).await,
                Ok(()) => Ok(()),
            };
            recovered.map_err(Error::of_read)?;
            let may_be_behind = self.stream.may_be_behind();
            if may_be_behind && !has_warned {
                self.warn_of_outage(chunks).await;
            }
            has_warned = may_be_behind;
        }
        Ok(())
    }

    async fn warn_of_outage(&self, chunks: &Chunks) {
        let warning = format!(
            "no replica of {}/{} that has a leader can be read, so this reader may be behind; it \
             keeps trying",
            self.topic.name, self.partition
        );
        let chunk = Chunk { warning: Some(warning), is_outage: true, ..Chunk::default() };
        chunks.send(Ok(Chunk { reader: self.number, ..chunk })).await.unwrap_or(());
    }

    /// Handles a next offset that can't be read: continues where [`OnGap`] says, with a warning.
    async fn jump(&mut self, error: Error, chunks: &Chunks) -> Result<(), Error> {
        if self.options.on_gap == OnGap::Fail {
            return Err(error);
        }
        let partitions = [self.partition];
        let deadline = Deadline::after(self.options.timeout);
        let query = OffsetsQuery::default();
        let client = &self.client;
        let topic = &self.topic;
        let marks = match &self.stream.node {
            Some(node) => {
                client
                    .replica_offsets(node, Marks::Local, topic, &partitions, query, deadline)
                    .await?
            }
            None => client.leader_offsets(topic, &partitions, query, deadline).await?,
        };
        let Some(marks) = marks.first() else { return Err(error) };
        let next = Offset(if self.options.on_gap == OnGap::Latest {
            marks.high_watermark
        } else {
            marks.log_start
        });
        if next != self.position.next {
            let warning =
                jumped(self.topic.name.as_str(), self.partition, self.position.next, next);
            self.position.next = next;
            let chunk = Chunk {
                warning: Some(warning),
                moved: Some((self.partition.0, next)),
                ..Chunk::default()
            };
            chunks.send(Ok(Chunk { reader: self.number, ..chunk })).await.unwrap_or(());
        }
        self.stream.pause(error).await
    }

    /// Passes on the responses of one call to one replica.
    async fn read_call(&mut self, ahead: &Arc<Semaphore>, chunks: &Chunks) -> Result<(), Error> {
        self.stream.seek(self.position.next.0, self.position.until.map(|until| until.0));
        let mut ahead = Ahead::new(ahead);
        if self.is_behind {
            ahead.wait().await;
        }
        while let Some(answer) = self.stream.attempt().await? {
            self.is_behind = self.has_more(&answer);
            if !self.options.follow && self.options.to.is_none() {
                // A record that is missing may have been replaced by one after the end.
                self.position.until =
                    self.position.until.max(Some(Offset(answer.marks.compacted_to)));
            }
            self.warn_of_loss(&answer, &ahead, chunks).await;
            self.take_answer(&answer, &ahead, chunks).await?;
            let is_over =
                self.position.is_at_end() || self.stream.is_at_end() || chunks.is_closed();
            let moves = self.stream.returns_to_rack(self.options.rack_recheck)
                || self.stream.should_yield();
            if is_over || moves || !ahead.goes_on(self.is_behind) {
                break;
            }
        }
        Ok(())
    }

    /// Tells a reader that has got records which a recovery has lost, when it goes on after them.
    async fn warn_of_loss(&mut self, answer: &CheckedBatches, ahead: &Ahead, chunks: &Chunks) {
        let next = self.position.next.0;
        if let Some(lost) = self.stream.gaps.lost_before(next)
            && answer.marks.next_offset > next
        {
            let what = lost_text(self.topic.name.as_str(), self.partition.0, &lost);
            let warning =
                Some(format!("{what}, and this reader was past them; it goes on after the gap"));
            self.hand_on(Chunk { warning, ..Chunk::default() }, ahead, chunks).await;
        }
    }

    /// Passes on the records of a response, and the gap after them.
    async fn take_answer(
        &mut self,
        answer: &CheckedBatches,
        ahead: &Ahead,
        chunks: &Chunks,
    ) -> Result<(), Error> {
        let mut batches = &answer.batches[..];
        let mut handed_on = self.position.next;
        let mut open = None;
        while open.is_some() || !batches.is_empty() {
            let mut chunk = Chunk::default();
            let is_filtered = answer.marks.filtered;
            let taken = self.take(&mut open, &mut batches, is_filtered, &mut chunk.records);
            if let Some(last) = chunk.records.back() {
                handed_on = last.offset.plus(1);
                self.hand_on(chunk, ahead, chunks).await;
            }
            taken.map_err(|record| self.undecodable(&record))?;
        }
        self.position.skip_to(Offset(answer.marks.next_offset));
        if self.position.next > handed_on {
            // A group commits this offset, since retention may delete those before it.
            let chunk =
                Chunk { passed: Some((self.partition.0, self.position.next)), ..Chunk::default() };
            self.hand_on(chunk, ahead, chunks).await;
        }
        Ok(())
    }

    /// Passes a chunk to the consumer, and waits as long as it takes. If the wait is long, the call
    /// ends when another reader needs its permit, or when there is no room for further records.
    async fn hand_on(&mut self, chunk: Chunk, ahead: &Ahead, chunks: &Chunks) {
        let until = self.position.until.map(|until| (self.partition.0, until));
        let mut sent = pin!(chunks.send(Ok(Chunk { reader: self.number, until, ..chunk })));
        while tokio::time::timeout(UNREAD, &mut sent).await.is_err() {
            if !ahead.is_held() || self.stream.should_yield() {
                self.stream.close();
                self.is_behind = true;
            }
        }
    }

    /// Whether there was more to read than the answer holds.
    fn has_more(&self, CheckedBatches { batches, marks }: &CheckedBatches) -> bool {
        let bytes = batches
            .iter()
            .map(|(_, batch)| batch.len())
            .sum::<usize>()
            .max(marks.scanned_bytes as usize);
        // The next batch, which didn't fit into the answer, may be as large as this one.
        marks.next_offset < marks.high_watermark
            && bytes >= self.options.max_bytes.min(CONSUME_ANSWER_BYTES_MAX).div_ceil(2)
    }

    /// Takes about [`CHUNK_BYTES`] of new records: those of the `open` batch, and then of the first
    /// `batches`, which it removes. On an error the records before the bad one were taken. Applies
    /// the client's selection unless the node has.
    fn take(
        &mut self,
        open: &mut Option<OpenBatch>,
        batches: &mut &[(BatchHeader, Bytes)],
        is_filtered: bool,
        records: &mut VecDeque<ConsumedRecord>,
    ) -> Result<(), Undecodable> {
        let partition = self.partition.0;
        let mut bytes = 0;
        let selection = Some(self.client.selection())
            .filter(|selection| !is_filtered && !selection.is_everything());
        while bytes < CHUNK_BYTES {
            let Some(batch) = open else {
                let Some((header, batch)) = batches.split_off_first() else { break };
                *open = self.position.open(header, batch)?;
                continue;
            };
            let Some(OffsetRecord { offset, record }) = self.position.next_record(batch)? else {
                *open = None;
                continue;
            };
            // Records that are left out count too: they share a buffer with the others.
            bytes += decoded_bytes(&record);
            let record = match selection {
                Some(selection) => selection.apply(record),
                None => Some(record),
            };
            records.extend(record.map(|record| ConsumedRecord { partition, offset, record }));
        }
        Ok(())
    }

    /// The record is as its producer sent it, so another attempt can't help.
    fn undecodable(&self, record: &Undecodable) -> Error {
        let topic = &self.topic.name;
        let partition = self.partition;
        let next = record.next;
        let message = format!(
            "{topic}/{partition}: {record}. Go on there with `dlog consume {topic} -p {partition} \
             --from {next}`, or move a group there with `dlog group seek GROUP --topic \
             {topic}:{partition} --to {next}`"
        );
        Error::rejected(ErrorCode::InvalidBatch, message)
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
