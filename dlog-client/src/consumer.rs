//! [`Consumer`]: a stream of a topic's records.
//!
//! Each partition has a reader: a task that reads from a replica, checks the batches, and passes
//! the records on in order. The order between partitions is undefined. After a failure a reader
//! continues at the next offset, if necessary on another replica.

mod added;
mod advancing;
mod ahead;
mod decrypting;
pub(crate) mod position;
pub(crate) mod range;
pub(crate) mod reader;
mod steering;

use crate::admin::topic_name;
use crate::client::Client;
pub use crate::consumed::ConsumedRecord;
use crate::deadline::Deadline;
use crate::encryption::Opener;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
pub(crate) use decrypting::check_decryption;
use dlog_core::limits::{CONSUME_ANSWER_BYTES_MAX, PARTITIONS_PER_TOPIC_MAX};
use dlog_core::{ErrorCode, NodeId, Offset, PartitionIndex, TimestampMs, TopicId};
use reader::{Chunk, Outages};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use steering::Plan;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::Stream;

/// Number of responses that are read ahead of the caller, for all partitions together. The records
/// of each are held decompressed.
pub(crate) const CHUNKS_AHEAD: usize = 4;

/// Number of partitions whose backlogs are read at the same time. Each has a stream that buffers up
/// to one flow control window of records. Further partitions wait for their turn, so that the
/// memory stays bounded while the caller pauses.
pub(crate) const PARTITIONS_AHEAD: usize = 16;

/// Where a consumer begins to read. While a transaction is open, the last stable offset takes the
/// place of the high watermark; see [`Client::with_isolation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Start {
    /// At the log start: the oldest record that has not been deleted.
    #[default]
    Earliest,
    /// At the high watermark: reads only records that are committed later.
    Latest,
    /// At this offset of each partition, or at the next record if that offset is in a gap.
    Offset(Offset),
    /// This many existing records before the high watermark of each partition.
    Last(u64),
    /// At the first record whose timestamp is at or after this, else at the high watermark.
    Time(TimestampMs),
}

/// Where a consumer stops reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Before this offset of each partition.
    Offset(Offset),
    /// Before the first record whose timestamp is at or after this.
    Time(TimestampMs),
}

/// What a consumer does if the next offset is below the log start or above the log's end. Offsets
/// that compaction has removed, and those of markers and aborted records, are always passed,
/// without a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum OnGap {
    /// Fail with `offset_out_of_range`.
    #[default]
    Fail,
    /// Continue at the log start, with a warning.
    Earliest,
    /// Continue at the high watermark, with a warning. This skips all existing records.
    Latest,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadLevel {
    /// Returns only committed records. The newest ones may be missing, since a replica may not know
    /// yet that they are committed.
    #[default]
    Committed,
    /// Returns every record that was acknowledged before the read began, whichever replica it
    /// reads. For this the consumer first asks each partition's leader where the log ends. A read
    /// without [`ConsumerOptions::follow`] ends there. With it, each replica first confirms that it
    /// has all records that were acknowledged by then. If an open transaction holds such records
    /// back, a read without `follow` waits for its timeout, and then fails with
    /// `not_yet_available`.
    Linearizable,
}

/// What a consumer reads, and from which replicas. [`ConsumerOptions::new`] reads all existing
/// records of a topic once; change fields with struct update syntax.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// The topic must exist; a consumer never creates it.
    pub topic: String,
    /// The partitions to read. If empty, the consumer reads all partitions that exist at the start.
    /// With `follow` and without `to` it then also reads partitions that are added later, each from
    /// its first record.
    pub partitions: Vec<u32>,
    /// Where to begin. Default: earliest.
    pub from: Start,
    /// Where to end. Without `follow`, each partition ends at the latest at its high watermark as
    /// of the start. That is also the default, unless compaction passes that offset during the
    /// read: the read then goes on to the end of the compacted records, so that it misses no key.
    /// If an open transaction holds records back for more than a second, the read ends before it,
    /// with a warning.
    pub to: Option<End>,
    /// Whether to wait for new records at the end of the log. Default: no.
    pub follow: bool,
    /// The name of the only node to read from. Default: the leader, or another replica if the
    /// leader doesn't answer. If no leader answers within a third of the timeout, a committed read
    /// uses the log start and high watermark that the chosen node knows, and gives a warning.
    pub node: Option<String>,
    /// The rack to read from. Partitions without a replica that answers in this rack are read from
    /// any replica. Default: none. Can't be combined with `node`.
    pub prefer_rack: Option<String>,
    /// How long a partition is read elsewhere before its replicas in the preferred rack are tried
    /// again. Default 30 s.
    pub rack_recheck: Duration,
    /// Whether the read must include every record acknowledged before it began. Default:
    /// [`ReadLevel::Committed`], which doesn't promise that.
    pub read: ReadLevel,
    /// What to do if the next offset doesn't exist, for example because retention has deleted it.
    /// Default: [`OnGap::Fail`].
    pub on_gap: OnGap,
    /// The maximum bytes of batches in one response; a larger batch is still delivered. Default
    /// 1 MiB, which is also the upper limit.
    pub max_bytes: usize,
    /// The longest wait for each response, not for the whole read. With `follow` it limits only the
    /// wait for each partition's first response. Default 10 s.
    pub timeout: Duration,
}

impl ConsumerOptions {
    /// Options that read all partitions of `topic` from the oldest record to the current end.
    pub fn new(topic: impl Into<String>) -> ConsumerOptions {
        ConsumerOptions {
            topic: topic.into(),
            partitions: Vec::new(),
            from: Start::Earliest,
            to: None,
            follow: false,
            node: None,
            prefer_rack: None,
            rack_recheck: Duration::from_secs(30),
            read: ReadLevel::Committed,
            on_gap: OnGap::Fail,
            max_bytes: CONSUME_ANSWER_BYTES_MAX,
            timeout: Duration::from_secs(10),
        }
    }
}

/// A stream of records. Each partition's records come in order, and each of them once. The stream
/// ends after the last record, or after the first error. The consumer reads ahead a few megabytes
/// of each of up to 16 partitions that have a backlog, and one response (see
/// [`ConsumerOptions::max_bytes`]) of each other partition. While the caller asks for no records,
/// the consumer reads no further; the caller may pause for any time. Dropping the consumer ends the
/// reading.
#[derive(Debug)]
pub struct Consumer {
    plan: Plan,
    /// Whether a partition was paused or resumed since the last poll.
    is_steered: bool,
    chunks: mpsc::Receiver<Result<Chunk, Error>>,
    current: VecDeque<ConsumedRecord>,
    pub(crate) warnings: Vec<String>,
    outages: Outages,
    failed: bool,
    /// The next offset of each partition, as of the chunk before the current one.
    positions: BTreeMap<u32, Offset>,
    /// The current chunk's partition, and the offset after it.
    chunk_end: Option<(u32, Offset)>,
    /// The positions that gaps have moved since a group last took them.
    pub(crate) passed: BTreeMap<u32, Offset>,
    /// Whether the client's selection leaves out records or values.
    is_selective: bool,
    opener: Option<Box<Opener>>,
    readers: JoinSet<()>,
}

impl Consumer {
    /// `starts` has the start offsets of partitions that don't begin where the options say.
    pub(crate) async fn open(
        client: Client,
        options: ConsumerOptions,
        starts: &BTreeMap<u32, Offset>,
    ) -> Result<Consumer, Error> {
        let deadline = Deadline::after(options.timeout);
        let topic = Consumer::find_topic(&client, &options, deadline).await?;
        Consumer::of_topic(client, topic, options, starts, deadline).await
    }

    /// Checks the options, and asks a node for their topic. Cached metadata may lack added
    /// partitions, or be that of a deleted topic with the same name.
    pub(crate) async fn find_topic(
        client: &Client,
        options: &ConsumerOptions,
        deadline: Deadline,
    ) -> Result<Arc<Topic>, Error> {
        let name = topic_name(&options.topic)?;
        options.check()?;
        client.refresh(&name, false, Instant::now(), deadline).await.map_err(Error::of_read)
    }

    /// As [`Consumer::open`], for the result of [`Consumer::find_topic`].
    pub(crate) async fn of_topic(
        client: Client,
        topic: Arc<Topic>,
        options: ConsumerOptions,
        starts: &BTreeMap<u32, Offset>,
        deadline: Deadline,
    ) -> Result<Consumer, Error> {
        let mut partitions = options.partitions.clone();
        if partitions.is_empty() {
            partitions = (0..topic.partitions.len() as u32).collect();
        }
        partitions.sort_unstable();
        partitions.dedup();
        debug_assert!(partitions.len() <= PARTITIONS_PER_TOPIC_MAX as usize);
        let partitions: Vec<_> = partitions.into_iter().map(PartitionIndex).collect();
        for partition in &partitions {
            topic.route(*partition)?;
        }
        let node = match &options.node {
            Some(name) => Some(chosen(&client, name, &topic, &partitions, deadline).await?),
            None => None,
        };
        let mut warnings = Vec::new();
        warnings.extend(
            options
                .prefer_rack
                .as_ref()
                .and_then(|rack| empty_rack(&client, rack, &topic, &partitions)),
        );
        let wanted =
            range::Wanted { partitions: &partitions, starts, ends: None, options: &options };
        let ranges =
            range::find(&client, &topic, wanted, node.as_ref(), deadline, &mut warnings).await?;
        let ranges =
            BTreeMap::from_iter(partitions.iter().map(|partition| partition.0).zip(ranges));
        let positions =
            ranges.iter().map(|(partition, range)| (*partition, range.position.next)).collect();
        let is_selective = !client.selection().is_everything();
        let (paused, left_out) = Default::default();
        let mut plan =
            Plan { client, topic, node, options: Arc::new(options), ranges, paused, left_out };
        let (chunks, readers) = plan.start();
        Ok(Consumer {
            plan,
            is_steered: false,
            chunks,
            current: VecDeque::new(),
            warnings,
            outages: Outages::default(),
            failed: false,
            positions,
            chunk_end: None,
            passed: BTreeMap::new(),
            is_selective,
            opener: None,
            readers,
        })
    }

    pub(crate) fn topic_name(&self) -> &str {
        self.plan.topic.name.as_str()
    }

    /// The id of the topic that it reads. A topic that is deleted and created again gets another
    /// id, and the consumer then fails with `unknown_topic`.
    pub fn topic_id(&self) -> TopicId {
        self.plan.topic.id
    }

    /// Returns the warnings for the caller's user since the last call, such as offsets skipped
    /// because of [`OnGap`]. Warnings can come before the first record and after each record.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// The next offset of each partition. [`Client::consumer_at`] continues from there.
    pub fn positions(&self) -> BTreeMap<u32, Offset> {
        let mut positions = self.positions.clone();
        positions.extend(
            self.current.front().map(|next| (next.partition, next.offset)).or(self.chunk_end),
        );
        positions
    }

    /// The next record; `None` after the last, and after an error.
    ///
    /// Safe to cancel: a future that is dropped before it returns loses no record.
    ///
    /// # Errors
    /// `offset_out_of_range` as [`OnGap::Fail`] says; `corrupt_data` if the record is
    /// damaged on every replica that was asked; `unknown_topic` if the topic was deleted; `timeout`
    /// if nothing was read within the timeout. Always with outcome rejected: a read changes
    /// nothing.
    pub async fn next(&mut self) -> Option<Result<ConsumedRecord, Error>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumedRecord, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.follow_pauses();
        loop {
            if let Some(next) = self.next_of_chunk() {
                return Poll::Ready(Some(next));
            }
            if self.failed {
                return Poll::Ready(None);
            }
            match ready!(self.chunks.poll_recv(context)) {
                Some(Ok(mut chunk)) => {
                    let warning = self.outages.take_warning(&mut chunk);
                    self.warnings.extend(warning);
                    self.note_move(chunk.moved);
                    let end =
                        chunk.records.back().map(|last| (last.partition, last.offset.plus(1)));
                    let end = end.or(chunk.passed);
                    self.passed.extend(chunk.passed);
                    if let Some((partition, next)) = std::mem::replace(&mut self.chunk_end, end) {
                        self.positions.insert(partition, next);
                    }
                    self.current = chunk.records;
                    self.note_plan(chunk.until, chunk.added);
                }
                Some(Err(error)) => {
                    self.failed = true;
                    return Poll::Ready(Some(Err(error)));
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

impl ConsumerOptions {
    fn check(&self) -> Result<(), Error> {
        let refuse = |message: &str| Err(Error::rejected(ErrorCode::InvalidArgument, message));
        if self.node.is_some() && self.prefer_rack.is_some() {
            return refuse("a node and a preferred rack contradict each other; give one");
        }
        if self.timeout.is_zero() {
            return refuse("the timeout is 0; give the wait for one answer");
        }
        Ok(())
    }
}

/// The node of this name, if it has a replica of each of these partitions.
async fn chosen(
    client: &Client,
    name: &str,
    topic: &Topic,
    partitions: &[PartitionIndex],
    deadline: Deadline,
) -> Result<NodeInfo, Error> {
    let node = client.node(name, deadline).await.map_err(Error::of_read)?;
    for partition in partitions {
        let mut replicas = topic.route(*partition)?.replicas.clone();
        if !replicas.contains(&node.id) {
            // The replica may have moved to this node since the metadata was cached.
            let newer = client
                .refresh(&topic.name, false, Instant::now(), deadline)
                .await
                .map_err(Error::of_read)?;
            replicas = newer.route(*partition)?.replicas.clone();
        }
        if !replicas.contains(&node.id) {
            let names: Vec<String> = replicas
                .iter()
                .filter_map(|id| client.node_by_id(*id))
                .map(|node| node.name)
                .collect();
            let permit = format!("{}/{partition}", topic.name);
            let message = format!(
                "node {name} has no replica of {permit}; there is one on {}",
                names.join(", ")
            );
            return Err(Error::rejected(ErrorCode::InvalidArgument, message));
        }
    }
    Ok(node)
}

/// The warning if some partitions have no replica in the preferred rack.
fn empty_rack(
    client: &Client,
    rack: &str,
    topic: &Topic,
    partitions: &[PartitionIndex],
) -> Option<String> {
    let stands_there = |id: &NodeId| client.node_by_id(*id).is_some_and(|node| node.rack == rack);
    let without = |partition: &&PartitionIndex| {
        topic.route(**partition).is_ok_and(|route| !route.replicas.iter().any(stands_there))
    };
    let empty: Vec<String> =
        partitions.iter().filter(without).map(PartitionIndex::to_string).collect();
    if empty.is_empty() {
        return None;
    }
    let name = &topic.name;
    let which = empty.join(", ");
    Some(format!(
        "no replica of partition {which} of {name} stands in rack {rack}: other replicas are read"
    ))
}

/// The warning for offsets that were skipped.
fn jumped(topic: &str, partition: PartitionIndex, from: Offset, to: Offset) -> String {
    format!("offset {from} of {topic}/{partition} can't be read: reading goes on at {to}")
}

/// The error for an offset that can't be read.
fn out_of_range(
    topic: &str,
    partition: PartitionIndex,
    offset: Offset,
    log_start: Offset,
    end: Offset,
) -> Error {
    let message = format!(
        "offset {offset} of {topic}/{partition} can't be read; there are {log_start} to {end}, \
         exclusive"
    );
    Error::rejected(ErrorCode::OffsetOutOfRange, message)
}
